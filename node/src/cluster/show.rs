//! A cluster as text.

use std::collections::BTreeMap;
use std::fmt::Write;

use ingester::control_plane::overview::{
    ForwardingOverview, GatewayOverview, NodeOverview, Overview, PartitionOverview,
    ReplicaOverview, ReplicaState, RulerOverview, Task, Unit,
};

use super::problems;
use crate::cli::output::table;

/// A remote storage may be this far behind without anything being amiss: requests wait to be filled, and are tried again.
const BEHIND_MAX_MS: u64 = 60_000;

/// One line about all, then the nodes, then what is amiss.
pub(super) fn status(overview: &Overview) -> String {
    let Overview { cluster, level, replication_factor, nodes, partitions, .. } = overview;
    let amiss = amiss(overview);
    let advice = || [one_copy, unscraped, unevaluated].into_iter().filter_map(|it| it(overview));
    let lags = |storage: &ForwardingOverview| storage.behind_ms > BEHIND_MAX_MS;
    let is_well = amiss.is_empty()
        && overview.problems.is_empty()
        && advice().next().is_none()
        && !overview.forwarding.iter().any(|it| lags(it) || it.trouble.is_some());
    let verdict = if is_well { "all is well" } else { "see below" };
    let mut text = format!(
        "cluster {cluster}, feature level {level}: {} nodes, {} partitions, {replication_factor} replicas \
         each; {verdict}\n\n{}",
        nodes.len(),
        partitions.len(),
        self::nodes(nodes),
    );
    // It is no reason to wait with anything, so it is not amiss.
    let others = problems::others(overview).into_iter().chain(advice());
    let others = others.chain(few_partitions(overview));
    for line in amiss.into_iter().chain(others).chain(forwarded(overview)) {
        // Writing to a string cannot fail.
        _ = write!(text, "\n{line}");
    }
    text
}

/// What keeps a cluster from being as it should, a line each.
pub(super) fn amiss(overview: &Overview) -> Vec<String> {
    let mut lines = problems::of_availability(overview);
    for node in &overview.nodes {
        if !node.answers {
            lines.push(format!("node {} does not answer", node.node));
        }
        if node.drains {
            lines.push(format!("node {} gives its replicas away", node.node));
        }
        if let Some(ahead_s) = node.clock_ahead_s {
            let (id, seconds) = (node.node, ahead_s.unsigned_abs());
            let side = if ahead_s < 0 { "behind" } else { "ahead of" };
            lines.push(format!(
                "the clock of node {id} is {seconds} s {side} most others; the node leads nothing \
                 until the clock is corrected"
            ));
        }
    }
    for partition in &overview.partitions {
        let id = partition.partition;
        if let Some(origin) = partition.made_from {
            lines.push(format!("half of partition {origin} becomes partition {id}"));
            continue;
        }
        if partition.replicas.iter().all(|replica| replica.state != ReplicaState::Leads) {
            lines.push(format!("partition {id} has no leader"));
        }
        if partition.is_moving() {
            lines.push(format!("partition {id} is being copied"));
        }
        for ReplicaOverview { node, .. } in partition.replicas.iter().filter(|it| it.has_reverted) {
            lines.push(format!(
                "node {node} has lost entries of partition {id} that it had acknowledged; its \
                 replica is replaced by a new copy"
            ));
        }
        let lags = |replica: &&ReplicaOverview| replica.state == ReplicaState::Lags;
        for ReplicaOverview { node, is_straggler, .. } in partition.replicas.iter().filter(lags) {
            lines.push(if *is_straggler {
                format!(
                    "node {node} has long been behind with partition {id}; if this lasts, add a \
                     node that can take it"
                )
            } else {
                format!("node {node} is getting what it lacks of partition {id}")
            });
        }
    }
    lines.extend(too_few(overview));
    lines
}

/// What there is to say when the archive is in the folder of one of several nodes.
pub(super) fn one_copy(overview: &Overview) -> Option<String> {
    overview.lone_archive_node().map(|node| {
        format!(
            "the archive has one copy, in the folder of node {node}, and no more samples leave for it; bring it to a \
             store that all nodes reach: varve archive move URL"
        )
    })
}

/// What there is to say when gateways have scrape jobs that are not executed, or not by all.
pub(super) fn unscraped(overview: &Overview) -> Option<String> {
    let scraping = overview.scraping.as_ref()?;
    if !scraping.is_enabled {
        let gateways = names(&scraping.gateways);
        return Some(format!(
            "the cluster does not execute the scrape jobs of {gateways}: an older version created it, and others may \
             have its targets. To begin: varve cluster enable scraping"
        ));
    }
    (!scraping.agrees()).then(|| {
        let mut jobs: BTreeMap<&str, Vec<GatewayOverview>> = BTreeMap::new();
        for gateway in &scraping.gateways {
            jobs.entry(&gateway.jobs).or_default().push(gateway.clone());
        }
        let sets: Vec<String> = jobs.values().map(|gateways| names(gateways)).collect();
        format!(
            "gateways have different scrape jobs, and some targets may not be scraped: {}. Give them the same \
             configuration files",
            sets.join("; ")
        )
    })
}

/// What there is to say when there are rules that nobody evaluates.
pub(super) fn unevaluated(overview: &Overview) -> Option<String> {
    let rules = overview.rules.as_ref().filter(|rules| !rules.is_enabled)?;
    let rulers: Vec<&str> = rules.rulers.iter().map(|ruler| &*ruler.name).collect();
    let rulers = if rulers.is_empty() { "its nodes".to_owned() } else { rulers.join(", ") };
    Some(format!(
        "the cluster does not evaluate the rules of {rulers}: an older version created it, and others may evaluate them. \
         To begin: varve cluster enable rules"
    ))
}

/// A hint for a cluster that has outgrown its partitions. It is healthy all the same.
fn few_partitions(overview: &Overview) -> Option<String> {
    let nodes = overview.nodes.iter().filter(|node| node.answers && !node.drains).count();
    let (partitions, wanted) =
        (overview.partitions.len(), ingester::Config::default_partitions(nodes));
    (1..nodes).contains(&partitions).then(|| {
        format!(
            "hint: the cluster has more nodes ({nodes}) than partitions ({partitions}), so some nodes lead none. To \
             spread the load: varve cluster split --to={wanted}"
        )
    })
}

/// Who evaluates rules, now that the cluster does.
pub(super) fn rules(overview: &Overview) -> String {
    let ruler = |ruler: &RulerOverview| format!("{} ({})", ruler.name, ruler.units);
    let rulers = overview.rules.iter().flat_map(|rules| &rules.rulers);
    let rulers: Vec<String> = rulers.map(ruler).collect();
    if rulers.is_empty() {
        return "no ruler has rules in its configuration file yet".to_owned();
    }
    format!("rule groups are shared by {}", rulers.join(", "))
}

/// Who scrapes, now that the cluster does.
pub(super) fn scraping(overview: &Overview) -> String {
    match &overview.scraping {
        None => "no gateway has scrape jobs in its configuration file yet".to_owned(),
        Some(scraping) => {
            format!("targets are shared by {}", names(&scraping.gateways))
        }
    }
}

/// A line for each remote storage: how far behind it is, and why.
fn forwarded(overview: &Overview) -> impl Iterator<Item = String> {
    overview.forwarding.iter().map(|ForwardingOverview { storage, behind_ms, trouble }| {
        match (behind_ms / 1_000, trouble) {
            (0, None) => format!("the remote storage {storage} has got everything"),
            (seconds, None) => format!("the remote storage {storage} is {seconds} s behind"),
            (seconds, Some(trouble)) => {
                format!("the remote storage {storage} is {seconds} s behind: {trouble}")
            }
        }
    })
}

/// Who gets a copy, now that the cluster forwards.
pub(super) fn forwarding(overview: &Overview) -> String {
    let storages = overview.forwarding.iter().map(|it| &*it.storage).collect::<Vec<_>>();
    match storages.is_empty() {
        true => "no ingester has remote_write in its configuration file yet".to_owned(),
        false => format!("samples are forwarded to {}", storages.join(", ")),
    }
}

fn names(gateways: &[GatewayOverview]) -> String {
    gateways.iter().map(|gateway| &*gateway.name).collect::<Vec<_>>().join(", ")
}

/// What there is to say when partitions have fewer replicas than they should. Those on a node that was given up do
/// not count.
fn too_few(overview: &Overview) -> Option<String> {
    let wanted = usize::from(overview.replication_factor);
    let counts = |replica: &&ReplicaOverview| {
        replica.state != ReplicaState::Leaves
            && overview.nodes.iter().any(|node| node.node == replica.node)
    };
    let lacks = |partition: &&PartitionOverview| {
        partition.made_from.is_none() && partition.replicas.iter().filter(counts).count() < wanted
    };
    let lacking = overview.partitions.iter().filter(lacks).count();
    (lacking > 0).then(|| {
        format!(
            "{lacking} partitions have fewer than {wanted} replicas; if this lasts, add a node, or \
             keep fewer replicas: varve cluster set-replication"
        )
    })
}

/// A line for each node.
pub(super) fn nodes(nodes: &[NodeOverview]) -> String {
    let row = |node: &NodeOverview| {
        let state = match node {
            NodeOverview { answers: false, .. } => "silent",
            NodeOverview { drains: true, .. } => "drains",
            _ => "serves",
        };
        let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
        vec![
            node.node.to_string(),
            or_dash(&node.address),
            or_dash(&node.zone),
            if node.answers { node.level.to_string() } else { "-".to_owned() },
            state.to_owned(),
            node.replicas.to_string(),
            node.leads.to_string(),
        ]
    };
    let heads = ["NODE", "ADDRESS", "ZONE", "LEVEL", "STATE", "REPLICAS", "LEADS"];
    table(&heads, nodes.iter().map(row))
}

/// A line for each partition.
pub(super) fn partitions(partitions: &[PartitionOverview]) -> String {
    let row = |partition: &PartitionOverview| {
        let replicas = partition.replicas.iter().map(|replica| {
            let word = match replica.state {
                ReplicaState::Leads => return format!("{}*", replica.node),
                ReplicaState::Follows => return replica.node.to_string(),
                ReplicaState::Lags => "lags",
                ReplicaState::Joins => "joins",
                ReplicaState::Leaves => "leaves",
                ReplicaState::Silent => "silent",
            };
            let percent = replica.copied_percent.map(|percent| format!(", {percent} % copied"));
            format!("{} ({word}{})", replica.node, percent.unwrap_or_default())
        });
        let replicas = replicas.collect::<Vec<_>>().join(", ");
        vec![partition.partition.to_string(), partition.series.to_string(), replicas]
    };
    table(&["PARTITION", "SERIES", "NODES"], partitions.iter().map(row))
}

/// A line for each thing that takes a while.
pub(super) fn tasks(tasks: &[Task]) -> String {
    let row = |Task { task, unit, done, total, .. }: &Task| {
        let unit = match unit {
            Unit::Entries => "entries",
            Unit::Partitions => "partitions",
            Unit::Bytes => "bytes",
        };
        vec![task.clone(), format!("{done} of {total} {unit}")]
    };
    table(&["TASK", "DONE"], tasks.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use ingester::control_plane::overview::{ArchiveOverview, RulesOverview, ScrapingOverview};

    use super::*;
    use crate::cluster::tests::{cluster, partition};

    fn overview() -> Overview {
        let node = |node, answers| NodeOverview {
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
        let line = "\nthe archive has one copy, in the folder of node 12, and no more samples leave for it;";
        assert!(status(&overview).contains(line), "{}", status(&overview));
        overview.nodes.truncate(1);
        assert!(!status(&overview).contains(line), "a node alone has no other place");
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
        let lines = "\nthe remote storage a has got everything\nthe remote storage b is 5 s behind";
        assert!(text.contains("all is well") && text.ends_with(lines), "{text}");
        overview.forwarding = vec![storage("a", 0, Some("no route to host"))];
        let text = status(&overview);
        let line = "\nthe remote storage a is 0 s behind: no route to host";
        assert!(text.contains("see below") && text.ends_with(line), "{text}");
        assert_eq!(forwarding(&overview), "samples are forwarded to a");
    }

    #[test]
    fn a_cluster_is_shown_with_what_is_amiss() {
        expect![[r#"
            cluster 7e0c, feature level 2: 2 nodes, 1 partitions, 2 replicas each; see below

            NODE  ADDRESS   ZONE  LEVEL  STATE   REPLICAS  LEADS
            1     n1:9095   -     2      serves  1         1
            12    n12:9095  -     -      silent  1         0
            node 12 does not answer"#]]
        .assert_eq(&status(&overview()));
    }

    #[test]
    fn a_cluster_with_more_nodes_than_partitions_is_well_and_gets_a_hint() {
        let mut overview = Overview { replication_factor: 1, ..overview() };
        overview.partitions[0].replicas.pop();
        assert_eq!(few_partitions(&overview), None, "a silent node does not count");
        overview.nodes[1].answers = true;
        let text = status(&overview);
        assert!(text.contains("all is well") && text.ends_with("cluster split --to=4"), "{text}");
        assert!(amiss(&overview).is_empty(), "--wait does not wait for it");
        overview.nodes[1].drains = true;
        assert_eq!(few_partitions(&overview), None, "nor does a draining one");
    }

    #[test]
    fn a_clock_that_is_wrong_is_named() {
        let mut overview = overview();
        overview.nodes.truncate(1);
        overview.nodes[0].clock_ahead_s = Some(-540);
        let text = "the clock of node 1 is 540 s behind most others; the node leads nothing until \
             the clock is corrected";
        assert_eq!(amiss(&overview)[0], text);
    }

    #[test]
    fn a_partition_is_shown_with_its_nodes() {
        expect![[r#"
            PARTITION  SERIES  NODES
            0          1000    1*, 12 (silent)"#]]
        .assert_eq(&partitions(&overview().partitions));
        let mut partition = overview().partitions.remove(0);
        let copy = &mut partition.replicas[1];
        (copy.state, copy.copied_percent) = (ReplicaState::Joins, Some(38));
        assert!(partitions(&[partition]).ends_with("1*, 12 (joins, 38 % copied)"));
    }

    #[test]
    fn nothing_is_well_before_all_replicas_are_there_and_have_everything() {
        let mut overview = overview();
        overview.nodes[1].answers = true;
        overview.partitions[0].replicas[1].state = ReplicaState::Lags;
        assert_eq!(amiss(&overview), ["node 12 is getting what it lacks of partition 0"]);
        overview.partitions[0].replicas[1].is_straggler = true;
        let text = "node 12 has long been behind with partition 0; if this lasts, add a node that \
             can take it";
        assert_eq!(amiss(&overview), [text]);
        overview.partitions[0].replicas[1].state = ReplicaState::Follows;
        assert!(amiss(&overview).is_empty());
        overview.partitions[0].replicas[1].has_reverted = true;
        let text = "node 12 has lost entries of partition 0 that it had acknowledged; its replica \
             is replaced by a new copy";
        assert_eq!(amiss(&overview), [text]);
        overview.partitions[0].replicas[1].has_reverted = false;
        // As after `varve cluster forget 12`: first it is off the list, then the partition gives it up.
        overview.nodes.pop();
        let text = "1 partitions have fewer than 2 replicas; if this lasts, add a node, or keep \
             fewer replicas: varve cluster set-replication";
        assert_eq!(amiss(&overview), [text]);
        overview.partitions[0].replicas.pop();
        assert_eq!(amiss(&overview), [text]);
        overview.replication_factor = 1;
        assert!(amiss(&overview).is_empty());
    }
}
