//! An operator removes nodes, dead or alive, and runs only the commands that Varve prints.

use std::path::{Path, PathBuf};

use cluster::overview::{Overview, PartitionOverview, ReplicaState, remove_command};
use testkit::command::varve;
use testkit::ports::free_address;
use testkit::samples;
use testkit::trio::start_together;
use testkit::varve::Varve;
use testkit::wait::{await_eq, eventually};

use crate::older_data::assert_complete_or_warns;
use crate::{
    CONFIGURATION_PATH, KEY_VARIABLE, SERIES, Site, count, has_problem, silence, silences,
    upload_configuration,
};

const NO_ARCHIVE: (&str, &str) = ("VARVE_ARCHIVE_URL", "none");

fn overview(node: &Varve) -> Overview {
    node.await_for("an overview", || node.client().data("/api/v1/status/cluster", &[]).ok())
}

/// Waits until no partition moves, and all replicas of each have applied the same entries.
fn await_replicated(node: &Varve) -> Overview {
    let is_replicated = |it: &PartitionOverview| {
        it.has_quorum()
            && !it.is_moving()
            && it.replicas.iter().all(|replica| replica.applied == it.replicas[0].applied)
    };
    node.await_for("equal replicas", || {
        Some(overview(node)).filter(|now| now.partitions.iter().all(is_replicated))
    })
}

/// Runs the first command in `text` that starts with `varve cluster {name}`, and returns all its output.
fn follow_advice(node: &Varve, text: &str, name: &str) -> String {
    let start = text.find(&format!("varve cluster {name} ")).expect(text);
    let command = text[start..].split(['`', '\n']).next().expect(text);
    node.command_output(&command.split(' ').skip(1).collect::<Vec<_>>())
}

/// Removes the `lost` nodes as the status advises: first the preview, then the confirmation. Returns the output of both.
fn remove_as_advised(node: &Varve, lost: &[u64]) -> String {
    let advice = format!("`{}`", remove_command(lost));
    // On a busy machine, a live node can miss a report, which changes the advice for a moment.
    let status = node.await_for(&advice, || {
        Some(node.await_status("no quorum for partition"))
            .filter(|status| status.contains(&advice) && !status.contains("cluster recover"))
    });
    assert!(status.contains("start or reconnect"), "{status}");
    assert!(lost.len() == 1 || status.contains("none is replaced automatically"), "{status}");
    let members = overview(node).nodes.len();
    let preview = follow_advice(node, &advice, "remove");
    assert!(preview.contains("nothing was changed"), "{preview}");
    assert_eq!(overview(node).nodes.len(), members);
    let result = follow_advice(node, &preview, "remove");
    assert!(result.contains("was recovered at"), "{result}");
    format!("{preview}{result}")
}

#[test]
#[ignore = "slow"]
fn two_lost_nodes_cost_no_sample_that_a_survivor_has() {
    let site = Site::new();
    let mut nodes = site.cluster("first", &[NO_ARCHIVE]);
    for name in ["fourth", "fifth"] {
        let added = nodes[0].beside(Path::new(&site.path(name)), "all");
        nodes.push(added.with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", &free_address()).started());
    }
    nodes.sort_by_cached_key(|node| overview(node).node);
    let refusal = nodes[0].command_output(&["cluster", "remove", "5", "--permanently-stopped"]);
    assert!(refusal.contains("node 5 responds"), "{refusal}");
    nodes[0].await_that("five voters", || overview(&nodes[0]).meta_voters.len() == 5);
    // The status does not show moves that have not begun.
    nodes[0].await_that("balanced replicas", || {
        overview(&nodes[0]).nodes.iter().all(|it| (1..=2).contains(&it.replicas))
    });
    nodes[0].await_status("all is well");
    site.write(&nodes[0], "kept", 0..4);
    let before = await_replicated(&nodes[0]);
    let largest = before.partitions.iter().max_by_key(|it| it.series).expect("there are some");
    let mut ids = [largest.replicas[0].node, largest.replicas[1].node];
    ids.sort_unstable();
    let mut lost =
        [ids[1], ids[0]].map(|id| nodes.remove(usize::try_from(id - 1).expect("it is small")));
    lost.iter_mut().for_each(Varve::kill);

    let node = &nodes[0];
    let printed = remove_as_advised(node, &ids);
    let line = format!(
        "partition {} would continue from node {};",
        largest.partition, largest.replicas[2].node
    );
    assert!(printed.contains(&line), "{printed}");
    let status = node.await_status("all is well");
    assert!(status.contains("may be lost"), "{status}");
    assert_eq!(count(node, "kept"), 4 * SERIES);

    // Together, they are a quorum of the old generation.
    start_together(&mut lost);
    for returned in &lost {
        assert_eq!(returned.get("/api/v1/query?query=kept").0, 503);
        let series = (0..SERIES)
            .map(|id| samples::read(&format!("__name__=kept id={id} 1@{}", site.now_ms + 1)));
        assert_eq!(returned.write(series.collect()).0, 503);
    }
    site.write(node, "later", 0..1);
    assert_eq!([count(node, "kept"), count(node, "later")], [4 * SERIES, SERIES]);

    lost[0].await_status("the node was forgotten");
    nodes.iter_mut().chain(&mut lost).for_each(Varve::kill);
    assert_remembers_removal(&site, &mut lost[0]);
}

/// Restarts `removed` while no other node runs, and then serves its directory as for an import.
fn assert_remembers_removal(site: &Site, removed: &mut Varve) {
    removed.start();
    let status = removed.command_output(&["cluster", "status"]);
    assert!(status.contains("this node was removed"), "{status}");
    assert!(!status.contains("varve cluster"), "{status}");
    let own = format!("node {} was removed", overview(removed).node);
    let query = removed.get("/api/v1/query?query=kept").1;
    assert!(query.contains(&own), "{query}");
    let write = removed.write(vec![samples::read(&format!("__name__=new 1@{}", site.now_ms))]).1;
    assert!(write.contains(&own), "{write}");
    removed.kill();

    let path = format!("--storage.path={}", removed.data.display());
    let preview = varve(&["cluster", "recover", &path]);
    assert!(preview.contains("this node was removed"), "{preview}");
    varve(&["cluster", "recover", &path, "--apply"]);
    let variables = [("VARVE_ARCHIVE_READ_ONLY", "true"), ("VARVE_TARGET", "ingester,querier")];
    let source = site.node("source", &variables).on_data_of(removed).started();
    assert!(count(&source, "kept") > 0, "{}", source.log());
}

#[test]
#[ignore = "slow"]
fn an_empty_founder_joins_a_recovered_node_or_is_reported_as_another_cluster() {
    let site = Site::new();
    let certificates = site.path("certificates");
    varve(&["cluster", "certificates", &certificates]);
    let first = free_address();
    let second = free_address();
    let start = |name: &str, address: &str, peers: &str| {
        let variables = [
            NO_ARCHIVE,
            ("VARVE_CLUSTER_REPLICATION_FACTOR", "1"),
            ("VARVE_CLUSTER_CERTIFICATES", certificates.as_str()),
            ("VARVE_CLUSTER_LISTEN_ADDRESS", address),
            ("VARVE_CLUSTER_PEERS", peers),
        ];
        site.node(name, &variables).started()
    };
    let mut founder = start("founder", &first, &first);
    let mut survivor = start("survivor", &second, &first);
    await_replicated(&survivor);
    founder.kill();
    survivor.kill();
    let path = format!("--storage.path={}", survivor.data.display());
    let advice = varve(&["cluster", "recover", &path, "--apply"]);
    assert!(advice.contains(&format!("add {second} to its --cluster.peers")), "{advice}");

    let mut unchanged = start("unchanged", &first, &first);
    survivor.start();
    survivor.await_status(&format!("{first} in --cluster.peers belongs to another cluster"));
    unchanged.kill();

    let joined = start("joined", &first, &format!("{first},{second}"));
    assert_eq!(overview(&joined).cluster, overview(&survivor).cluster);
    survivor.await_status("all is well");
}

/// Three nodes with one replica of each partition, and frequent recovery copies.
fn unreplicated_cluster(site: &Site) -> Vec<Varve> {
    let archive = site.path("archive");
    let variables = [
        ("VARVE_ARCHIVE_URL", archive.as_str()),
        ("VARVE_ARCHIVE_COPY_INTERVAL", "1s"),
        ("VARVE_CLUSTER_REPLICATION_FACTOR", "1"),
    ];
    let nodes = site.cluster("first", &variables);
    nodes[0].await_that("three voters", || overview(&nodes[0]).meta_voters.len() == 3);
    nodes.iter().for_each(|node| node.await_archive("used"));
    nodes
}

/// Kills and removes the node with the only replica of partition 0.
fn remove_node_of_partition_0(nodes: &mut Vec<Varve>) {
    let before = await_replicated(&nodes[0]);
    let leader = before.partitions[0].replicas.iter().find(|it| it.state == ReplicaState::Leads);
    let id = leader.expect("it has a quorum").node;
    let at = nodes.iter().position(|node| overview(node).node == id).expect("it runs");
    nodes.remove(at).kill();
    let printed = remove_as_advised(&nodes[0], &[id]);
    assert!(printed.contains("partition 0 has no surviving replica"), "{printed}");
}

#[test]
#[ignore = "slow"]
fn recovery_copies_fill_a_partition_without_survivors() {
    let site = Site::new();
    let mut nodes = unreplicated_cluster(&site);
    site.write(&nodes[0], "kept", 0..4);
    silence(&nodes[0], "earlier");
    site.await_copies(1);

    remove_node_of_partition_0(&mut nodes);
    let node = &nodes[0];
    await_eq("the samples", &(4 * SERIES), || {
        nodes.iter().for_each(|node| assert_complete_or_warns(node, 4 * SERIES));
        count(node, "kept")
    });
    await_eq("the silence", &vec!["earlier".to_owned()], || silences(node));
    node.await_status("all is well");
}

/// Moves the only replica of partition 0 to `node`, unless it is there.
fn move_partition_0_to(node: &Varve) {
    eventually("the move", || {
        let now = await_replicated(node);
        let from = now.partitions[0].replicas[0].node.to_string();
        let to = now.node.to_string();
        if from == to {
            return Ok(());
        }
        Err(node.command_output(&["cluster", "move", "0", "--from", &from, "--to", &to]))
    });
}

#[test]
#[ignore = "slow"]
fn a_former_leader_keeps_a_recovery_copy_that_it_cannot_decrypt() {
    let site = Site::new();
    let key = site.path("key");
    std::fs::write(&key, "f".repeat(64)).unwrap();
    let with_key = |mut node: Varve| {
        node.stop();
        node.with_variable(KEY_VARIABLE, &key)
    };
    let mut nodes = unreplicated_cluster(&site);
    let last = with_key(nodes.remove(2)).started();
    nodes.push(last);
    // Each node writes a copy of the state. Only the third node has the key.
    upload_configuration(&nodes[0], "on-call");
    for node in &nodes[..2] {
        move_partition_0_to(node);
        node.await_log("recovery copies leave out Alertmanager configurations");
    }
    move_partition_0_to(&nodes[2]);
    nodes[2].await_text("encrypted", || nodes[2].get("/api/v1/status/archive").1);

    remove_node_of_partition_0(&mut nodes);
    nodes[0].await_status("--archive.secrets-key-file");
    for node in &nodes {
        move_partition_0_to(node);
        await_eq("the problem about the key", &true, || has_problem(node, "config_invalid"));
    }

    let mut nodes: Vec<Varve> = nodes.into_iter().map(with_key).collect();
    start_together(&mut nodes);
    await_eq("the configuration", &true, || nodes[0].get(CONFIGURATION_PATH).1.contains("on-call"));
}

#[test]
#[ignore = "slow"]
fn the_rules_of_a_lost_node_stay_active_after_a_recovery() {
    let site = Site::new();
    let mut nodes = unreplicated_cluster(&site);
    nodes.iter_mut().for_each(Varve::kill);
    let with_own_file = |(at, node): (usize, Varve)| {
        let path = site.path(&format!("rules-{at}.yml"));
        let rules = "groups: [{name: g, rules: [{alert: Never, expr: missing}]}]";
        std::fs::write(&path, rules).expect("there is room");
        node.with_configuration(&format!("rule_files: ['{path}']"))
    };
    let mut nodes: Vec<Varve> = nodes.into_iter().enumerate().map(with_own_file).collect();
    start_together(&mut nodes);
    let groups = |node: &Varve| node.get("/api/v1/rules").1.matches("Never").count();
    nodes.iter().for_each(|node| await_eq("the groups", &3, || groups(node)));
    nodes[0].await_that("a copy with all holders of files", || {
        let list = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten();
        let lineages = list(site.path("archive/copies/state").into());
        let copies = lineages.flat_map(|it| list(it.path()));
        let mut texts = copies.filter_map(|it| std::fs::read_to_string(it.path()).ok());
        texts.any(|text| text.matches("\"holder/").count() == 3)
    });

    remove_node_of_partition_0(&mut nodes);
    nodes[0].await_status("rules stay active although no running node has their file");
    await_eq("the groups", &3, || groups(&nodes[0]));
}

#[test]
#[ignore = "slow"]
fn remove_shrinks_a_cluster_to_one_node() {
    let site = Site::new();
    let mut nodes = site.cluster("first", &[NO_ARCHIVE]);
    nodes.sort_by_cached_key(|node| overview(node).node);
    let node = nodes.remove(2);
    node.await_status("all is well");
    site.write(&node, "kept", 0..4);
    // The founder leads the meta group, unless there was an election.
    let remove = ["cluster", "remove", "1", "2"];
    let refusal = node.command(&remove).expect_err("each partition has three replicas");
    let lowered = follow_advice(&node, &refusal, "set-replication");
    assert!(lowered.contains("each partition has 1 replicas"), "{lowered}");
    node.command(&remove).expect("one node is enough");
    nodes.iter_mut().for_each(Varve::kill);

    // This needs a leader of the meta group.
    node.await_text("nothing was changed", || node.command_output(&["cluster", "resume", "3"]));
    site.write(&node, "later", 0..1);
    assert_eq!([count(&node, "kept"), count(&node, "later")], [4 * SERIES, SERIES]);
    node.await_status("1 replicas each; all is well");
}
