//! The text for clusters in various states.

use expect_test::expect;

use cluster::overview::{ArchiveOverview, RulesOverview, ScrapingOverview};

use super::*;
use crate::commands::cluster::tests::{cluster, partition};

fn overview() -> Overview {
    let node = |node, answers: bool| NodeOverview {
        node,
        address: format!("n{node}:9095"),
        zone: String::new(),
        level: 2,
        answers,
        drains: false,
        replicas: 1,
        leads: usize::from(answers),
        clock_ahead_s: None,
        shortage: None,
        version: answers.then(|| "1.2.3".to_owned()),
    };
    let replicas = [(1, ReplicaState::Leads), (12, ReplicaState::Silent)];
    Overview {
        replication_factor: 2,
        nodes: vec![node(1, true), node(12, false)],
        ..cluster(vec![partition(0, &replicas)])
    }
}

#[test]
fn an_archive_with_one_copy_is_shown() {
    let archive = Some(ArchiveOverview { node: Some(12), ..ArchiveOverview::default() });
    let mut overview = Overview { archive, ..overview() };
    let line =
        "\nthe archive has one copy, in the data directory of node 12, and archiving is paused;";
    assert!(status(&overview).contains(line), "{}", status(&overview));
    assert!(status(&overview).contains("queries that read the archive fail"));
    overview.nodes.truncate(1);
    assert!(status(&overview).contains("varve archive release"), "{}", status(&overview));
    overview.nodes[0].node = 12;
    assert!(!status(&overview).contains(line), "a node alone has no other place");
}

#[test]
fn an_abandoned_archive_needs_no_second_release() {
    let archive =
        ArchiveOverview { node: Some(0), is_released: true, ..ArchiveOverview::default() };
    let text = status(&Overview { archive: Some(archive), ..overview() });
    assert!(text.contains("being given up") && !text.contains("archive release"), "{text}");
}

#[test]
fn scrape_jobs_that_are_not_executed_are_shown_with_the_remedy() {
    let gateway = |(name, jobs): (&str, &str)| GatewayOverview {
        name: name.to_owned(),
        jobs: jobs.to_owned(),
    };
    let shown = |is_enabled, jobs: [&str; 3]| {
        let gateways = ["a:9009", "b:9009", "c:9009"].into_iter().zip(jobs).map(gateway);
        let scraping = ScrapingOverview { is_enabled, gateways: gateways.collect() };
        unscraped(&Overview { scraping: Some(scraping), ..overview() })
    };
    assert_eq!(shown(true, ["1", "1", "1"]), None);
    let text = shown(false, ["1", "1", "1"]).unwrap();
    assert!(text.contains("the scrape jobs of a:9009, b:9009, c:9009: an older"), "{text}");
    assert!(text.ends_with("varve cluster enable scraping"), "{text}");
    let text = shown(true, ["1", "2", "1"]).unwrap();
    assert!(text.contains("scraped: a:9009, c:9009; b:9009. Give"), "{text}");
    assert_eq!(unscraped(&overview()), None, "nobody has any");
}

#[test]
fn rules_that_nobody_evaluates_are_shown_with_the_remedy() {
    let with = |is_enabled, names: &[&str]| {
        let ruler = |name: &&str| RulerOverview { name: (*name).to_owned(), units: 3 };
        let rulers = names.iter().map(ruler).collect();
        Overview { rules: Some(RulesOverview { is_enabled, rulers }), ..overview() }
    };
    let shown = with(true, &["a:9009", "b:9009"]);
    assert_eq!(unevaluated(&shown), None);
    assert_eq!(rules(&shown), "rule groups are shared by a:9009 (3), b:9009 (3)");
    let text = status(&with(false, &["a:9009"]));
    assert!(text.contains("does not evaluate the rules of a:9009: an older version"), "{text}");
    assert!(text.ends_with("varve cluster enable rules"), "{text}");
    assert_eq!(unevaluated(&overview()), None, "nobody has any");
}

#[test]
fn remote_storages_are_shown_with_what_keeps_them() {
    let storage = |storage: &str, behind_ms, trouble: Option<&str>| ForwardingOverview {
        storage: storage.to_owned(),
        behind_ms,
        trouble: trouble.map(str::to_owned),
    };
    let mut overview = overview();
    (overview.nodes, overview.partitions) = (Vec::new(), Vec::new());
    overview.forwarding = vec![storage("a", 900, None), storage("b", 5_900, None)];
    let text = status(&overview);
    let lines = "\nthe remote storage a is up to date\nthe remote storage b is 5 s behind";
    assert!(text.contains("all is well") && text.ends_with(lines), "{text}");
    overview.forwarding = vec![storage("a", 0, Some("no route to host"))];
    let text = status(&overview);
    let line = "\nthe remote storage a has a problem: no route to host";
    assert!(text.contains("see below") && text.ends_with(line), "{text}");
    assert_eq!(forwarding(&overview), "samples are forwarded to a");
}

#[test]
fn a_cluster_is_shown_with_what_is_amiss() {
    expect![[r#"
        cluster 7e0c, feature level 2: 2 nodes, 1 partitions, 2 replicas each; see below

        NODE  ADDRESS   ZONE  LEVEL  STATE  REPLICAS  LEADS  VERSION
        1     n1:9095   -     2      up     1         1      1.2.3
        12    n12:9095  -     -      down   1         0      -
        the oldest version that this cluster can go back to is 0.1.0
        node 12 is not responding; start or reconnect node 12 at n12:9095; if it is permanently lost, run `varve cluster remove 12`"#]]
    .assert_eq(&status(&Overview { oldest_version: Some("0.1.0".to_owned()), ..overview() }));
}

#[test]
fn a_cluster_with_more_nodes_than_partitions_is_well_and_gets_a_hint() {
    let mut overview = Overview { replication_factor: 1, ..overview() };
    overview.partitions[0].replicas.pop();
    assert_eq!(few_partitions(&overview), None, "a silent node does not count");
    overview.nodes[1].answers = true;
    let text = status(&overview);
    assert!(text.contains("all is well") && text.ends_with("cluster enable scaling"), "{text}");
    assert!(amiss(&overview).is_empty(), "--wait does not wait for it");
    assert_eq!(few_partitions(&Overview { scales: true, ..overview.clone() }), None);
    overview.nodes[1].drains = true;
    assert_eq!(few_partitions(&overview), None, "nor does a draining one");
}

#[test]
fn the_status_has_the_load_of_each_partition_that_reports_one() {
    let with = |(id, load_ppm)| PartitionOverview { load_ppm, ..partition(id, &[]) };
    let partitions = [(0, Some(875_000)), (1, Some(125_000)), (2, None)].map(with);
    assert_eq!(loads(&partitions), ["load of partition 0: 87.5 %, 1: 12.5 %"]);
    assert!(loads(&partitions[2..]).is_empty());
}

#[test]
fn a_split_names_the_node_that_it_waits_for() {
    let mut new = partition(1, &[(1, ReplicaState::Joins), (2, ReplicaState::Joins)]);
    new.made_from = Some(0);
    new.replicas[0].applied = Some(7);
    let line =
        "half of partition 0 is moving to partition 1; the copy on node 2 is furthest behind";
    assert_eq!(amiss(&cluster(vec![new])), [format!("{line}; {WAIT}")]);
}

#[test]
fn regions_are_listed_once_a_partition_has_a_key_range() {
    let whole = PartitionOverview { slots: 8, ..partition(0, &[(1, ReplicaState::Leads)]) };
    let part = PartitionOverview { partition: 1, keys: Some("00-7f".to_owned()), ..whole.clone() };
    expect![[r#"
        PARTITION  SERIES  NODES  SLOTS  KEYS
        0          1000    1*     8      all
        1          1000    1*     8      00-7f"#]]
    .assert_eq(&partitions(&[whole, part]));
}

#[test]
fn the_hint_starts_below_three_partitions_for_two_nodes() {
    let has_hint = |nodes: usize, partitions: u32| {
        let partitions = (0..partitions).map(|id| partition(id, &[])).collect();
        let nodes = vec![overview().nodes.remove(0); nodes];
        few_partitions(&Overview { nodes, ..cluster(partitions) }).is_some()
    };
    assert_eq!([3, 4, 5, 6].map(|nodes| has_hint(nodes, 6)), [false, false, true, true]);
    assert!(!has_hint(1, 1), "a single node has nothing to balance");
}

#[test]
fn a_silent_node_does_not_lower_the_level_in_the_headline() {
    let mut overview = overview();
    overview.nodes[0].level = 10;
    assert!(status(&overview).contains("feature level 10 on responding nodes: "));
    overview.nodes[1].answers = true;
    assert!(status(&overview).contains("feature level 2: "), "an older node does");
}

#[test]
fn a_drained_node_is_shown_with_the_next_step() {
    let mut overview = Overview { replication_factor: 1, ..overview() };
    (overview.nodes[1].drains, overview.nodes[1].replicas) = (true, 0);
    assert_eq!(amiss(&overview)[1], format!("node 12 is draining; {WAIT}"));
    let blocked = Overview { replication_factor: 2, ..overview.clone() };
    assert!(amiss(&blocked)[1].ends_with("`varve cluster resume 12`"));
    overview.partitions[0].replicas.pop();
    let text = "node 12 is drained; to remove it, run `varve cluster remove 12`";
    assert_eq!(amiss(&overview)[1], text);
    overview.nodes[1].answers = true;
    assert_eq!(amiss(&overview), [text]);
}

#[test]
fn the_node_that_is_asked_does_not_blame_an_address_that_may_be_outdated() {
    let mut overview = overview();
    overview.nodes[1].answers = true;
    assert!(amiss(&overview)[0].contains("cannot reach it at n12:9095;"));
    overview.node = 12;
    assert!(amiss(&overview)[0].contains("cannot reach it at its advertised address"));
}

#[test]
fn a_clock_that_is_wrong_is_named() {
    let mut overview = overview();
    overview.nodes.truncate(1);
    overview.nodes[0].clock_ahead_s = Some(-540);
    let text = "the clock of node 1 is 540 s behind most others; other nodes do its work until \
         the clock is corrected; synchronize it with NTP";
    assert_eq!(amiss(&overview)[0], text);
}

#[test]
fn a_partition_is_shown_with_its_nodes() {
    expect![[r#"
        PARTITION  SERIES  NODES
        0          1000    1*, 12 (down)"#]]
    .assert_eq(&partitions(&overview().partitions));
    let mut partition = overview().partitions.remove(0);
    let copy = &mut partition.replicas[1];
    (copy.state, copy.copied_percent) = (ReplicaState::Joins, Some(38));
    assert!(partitions(&[partition]).ends_with("1*, 12 (joining, 38 % copied)"));
}

#[test]
fn nothing_is_well_before_all_replicas_are_there_and_have_everything() {
    let mut overview = overview();
    overview.nodes[1].answers = true;
    overview.partitions[0].replicas[1].state = ReplicaState::Lags;
    assert_eq!(amiss(&overview), [format!("node 12 is catching up on partition 0; {WAIT}")]);
    overview.partitions[0].replicas[1].is_straggler = true;
    let text = "node 12 has been lagging on partition 0 for a long time; if this persists, add a node that \
         can host it";
    assert_eq!(amiss(&overview), [text]);
    overview.partitions[0].replicas[1].state = ReplicaState::Follows;
    assert!(amiss(&overview).is_empty());
    overview.partitions[0].replicas[1].has_reverted = true;
    let text = "node 12 has lost entries of partition 0 that it had acknowledged; its replica \
         is replaced by a new copy";
    assert_eq!(amiss(&overview), [format!("{text}; {WAIT}")]);
    overview.partitions[0].replicas[1].has_reverted = false;
    // As after `varve cluster forget 12`: first it is off the list, then the partition gives it up.
    overview.nodes.pop();
    let text = "1 partitions have fewer than 2 replicas; add a node, or keep fewer replicas: \
         varve cluster set-replication 1";
    assert_eq!(amiss(&overview), [text]);
    overview.partitions[0].replicas.pop();
    assert_eq!(amiss(&overview), [text]);
    overview.replication_factor = 1;
    assert!(amiss(&overview).is_empty());
}

#[test]
fn a_partition_without_a_leader_reports_no_progress() {
    let shown = |state: ReplicaState| {
        let replicas = [(1, state), (2, ReplicaState::Follows), (3, ReplicaState::Joins)];
        let storage = ForwardingOverview { storage: "a".to_owned(), behind_ms: 0, trouble: None };
        status(&Overview { forwarding: vec![storage], ..cluster(vec![partition(0, &replicas)]) })
    };
    let text = shown(ReplicaState::Leads);
    assert!(text.contains("is being copied") && text.ends_with("a is up to date"), "{text}");
    let text = shown(ReplicaState::Silent);
    assert!(!text.contains("is being copied") && text.contains("a has an unknown delay"), "{text}");
}

#[test]
fn the_advice_to_recover_the_cluster_warns_of_removed_nodes() {
    assert!(!status(&overview()).contains(AVOID_REMOVED));
    let text = status(&Overview { lacks_meta_quorum: true, ..overview() });
    assert!(text.contains(AVOID_REMOVED), "{text}");
}
