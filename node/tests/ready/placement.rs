//! Replicas and meta voters follow zones, drains and joins, and a split survives a stopped node.

use std::path::Path;
use std::time::Duration;

use cluster::overview::{Overview, PartitionOverview};
use testkit::clock::{Stopwatch, now_ms};
use testkit::ports::free_address;
use testkit::process::signal;
use testkit::samples;
use testkit::trio::start_together;
use testkit::varve::Varve;
use testkit::wait::{TIMEOUT, await_for};

use crate::PARTITIONS;

const REPLICATION: &str = "VARVE_CLUSTER_REPLICATION_FACTOR";
const TWO_PARTITIONS: (&str, &str) = (PARTITIONS.0, "2");
const SPLIT_SERIES_MIN: (&str, &str) = ("VARVE_CLUSTER_SPLIT_SERIES_MIN", "200");
/// Enough series for every partition to have some.
const SERIES: u32 = 128;
/// Twice the guaranteed time, for a busy machine. The simulation checks the exact bound.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Starts a cluster with one node for each of `zones`.
fn form(folder: &Path, zones: &[&str], variables: &[(&str, &str)]) -> Vec<Varve> {
    let peers: Vec<String> = zones.iter().map(|_| free_address()).collect();
    let node = |at: usize| {
        Varve::new(&folder.join(at.to_string()))
            .listening(&peers[at])
            .with_variable("VARVE_CLUSTER_PEERS", &peers.join(","))
            .with_variable("VARVE_CLUSTER_ZONE", zones[at])
            .with_variable("VARVE_ARCHIVE_URL", "none")
            .with_variables(variables)
    };
    let mut nodes: Vec<Varve> = (0..zones.len()).map(node).collect();
    start_together(&mut nodes);
    nodes[0].await_status("all is well");
    nodes
}

fn join(nodes: &mut Vec<Varve>, zone: &str) {
    let folder = nodes[0].folder.with_file_name(nodes.len().to_string());
    let node = nodes[0].beside(&folder, "all").listening(&free_address());
    nodes.push(node.with_variable("VARVE_CLUSTER_ZONE", zone).started());
}

fn overview(node: &Varve) -> Overview {
    node.await_for("an overview", || node.client().data("/api/v1/status/cluster", &[]).ok())
}

/// Runs `varve cluster` until it succeeds, because a request can time out on a busy machine.
fn run(node: &Varve, arguments: &[&str]) -> String {
    node.await_for(arguments[0], || node.command(&[&["cluster"], arguments].concat()).ok())
}

/// Sends a sample of `count` series until it is acknowledged.
fn write(node: &Varve, count: u32) {
    let at_ms = now_ms();
    let series = |id: u32| samples::read(&format!("__name__=x id={id} 1@{at_ms}"));
    node.await_that("a write", || node.write((0..count).map(series).collect()).0 == 204);
}

/// Waits until node `id` has `count` replicas, and none is moving.
fn await_replicas(node: &Varve, id: u64, count: usize) {
    node.await_that("the replicas to move", || {
        let now = overview(node);
        now.nodes.iter().any(|it| it.node == id && it.replicas == count)
            && !now.partitions.iter().any(PartitionOverview::is_moving)
    });
}

/// Waits until the meta group has three voters, including the nodes `ids`. The status learns of a zone's majority only later.
fn await_voters(node: &Varve, ids: &[u64]) {
    node.await_that("the votes to move", || {
        let voters = overview(node).meta_voters;
        voters.len() == 3 && ids.iter().all(|id| voters.contains(id))
    });
}

/// Waits until the meta group commits a command, which changes nothing.
fn await_meta_quorum(node: &Varve) {
    run(node, &["resume", &overview(node).node.to_string()]);
}

#[test]
#[ignore = "slow"]
fn replicas_move_to_a_third_zone_when_it_is_added() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &["a", "a", "b"], &[PARTITIONS]);
    join(&mut nodes, "c");
    await_replicas(&nodes[2], 4, 4);
    await_voters(&nodes[2], &[4]);
    nodes[2].await_status("all is well");
    nodes[..2].iter_mut().for_each(Varve::kill);
    write(&nodes[2], SERIES);
    await_meta_quorum(&nodes[2]);
}

#[test]
#[ignore = "slow"]
fn zones_hold_after_nodes_restart_in_other_zones_and_after_a_zone_is_drained_and_resumed() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &["a"; 4], &[PARTITIONS]);
    let ids = ["b", "c"].map(|zone| {
        let mut node = nodes.remove(2);
        let id = overview(&node).node;
        node.stop();
        nodes.push(node.with_variable("VARVE_CLUSTER_ZONE", zone).started());
        id
    });
    let await_spread = |node: &Varve| {
        for id in ids {
            await_replicas(node, id, 4);
        }
        await_voters(node, &ids);
        node.await_status("all is well");
    };
    await_spread(&nodes[2]);
    for name in ["drain", "resume"] {
        run(&nodes[2], &[name, &ids[1].to_string()]);
    }
    await_spread(&nodes[2]);
    nodes[..2].iter_mut().for_each(Varve::kill);
    write(&nodes[2], SERIES);
    await_meta_quorum(&nodes[2]);
}

#[test]
#[ignore = "slow"]
fn the_meta_group_survives_the_largest_zone_and_the_status_names_partitions_that_do_not() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &["a", "b", "c"], &[TWO_PARTITIONS]);
    join(&mut nodes, "a");
    join(&mut nodes, "a");
    run(&nodes[1], &["set-replication", "5"]);
    // The problem arrives with the meta leader's next health report, for which `--wait` does not wait.
    let status = nodes[1].await_text("zone a has a majority of partitions 0, 1", || {
        run(&nodes[1], &["status", "--wait=1m"])
    });
    nodes.iter().for_each(Varve::await_ready);
    for at in [0, 3, 4] {
        nodes[at].kill();
    }
    await_meta_quorum(&nodes[1]);
    assert!(!status.contains("all is well"), "{status}");
}

#[test]
#[ignore = "slow"]
fn drained_nodes_can_be_stopped_down_to_one_node() {
    for count in [2, 3] {
        let folder = tempfile::tempdir().expect("there is room");
        let zones = vec!["a"; count];
        let mut nodes = form(folder.path(), &zones, &[TWO_PARTITIONS, (REPLICATION, "1")]);
        let last = nodes.pop().expect("there are several");
        let ids: Vec<String> = nodes.iter().map(|node| overview(node).node.to_string()).collect();
        for id in &ids {
            run(&last, &["drain", id]);
        }
        nodes.iter_mut().for_each(Varve::kill);
        for id in &ids {
            run(&last, &["forget", id]);
        }
        last.await_status("all is well");
        write(&last, SERIES);
    }
}

#[test]
#[ignore = "slow"]
fn splits_do_not_wait_after_a_join_although_no_node_is_empty() {
    let folder = tempfile::tempdir().expect("there is room");
    let variables = [TWO_PARTITIONS, SPLIT_SERIES_MIN, (REPLICATION, "1")];
    let mut nodes = form(folder.path(), &["a"], &variables);
    write(&nodes[0], 250);
    join(&mut nodes, "a");
    await_replicas(&nodes[0], 2, 1);
    write(&nodes[0], 600);
    nodes[0].await_that("two splits", || overview(&nodes[0]).partitions.len() >= 4);
}

#[test]
#[ignore = "slow"]
fn splits_do_not_wait_although_the_meta_leader_has_not_seen_the_join() {
    let folder = tempfile::tempdir().expect("there is room");
    let variables = [PARTITIONS, SPLIT_SERIES_MIN, (REPLICATION, "2")];
    let mut nodes = form(folder.path(), &["a", "b"], &variables);
    write(&nodes[0], 500);
    // The node in zone a keeps all four replicas, so the cluster still looks as it does during a join.
    join(&mut nodes, "b");
    await_replicas(&nodes[0], 3, 2);
    for node in &mut nodes {
        node.stop();
    }
    start_together(&mut nodes);
    write(&nodes[0], 1_200);
    nodes[0].await_that("a split", || overview(&nodes[0]).partitions.len() > 4);
}

#[test]
#[ignore = "slow"]
fn the_status_says_that_balancing_waits_for_a_split() {
    let folder = tempfile::tempdir().expect("there is room");
    let variables = [TWO_PARTITIONS, SPLIT_SERIES_MIN, (REPLICATION, "2")];
    let nodes = form(folder.path(), &["a", "a"], &variables);
    write(&nodes[0], 600);
    // Leaders are balanced again until the nodes have reported the series.
    nodes[0].await_text("balancing is deferred", || {
        for partition in ["0", "1"] {
            run(&nodes[0], &["transfer-leader", partition, "1"]);
        }
        run(&nodes[0], &["status", "--wait=1m"])
    });
}

#[test]
#[ignore = "slow"]
fn a_node_that_stops_during_a_split_pauses_writes_only_briefly() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &["a", "b", "c"], &[TWO_PARTITIONS]);
    let ids: Vec<u64> = nodes.iter().map(|node| overview(node).node).collect();
    for (old, stop) in ["-TERM", "-STOP"].into_iter().enumerate() {
        let new = old + 2;
        run(&nodes[0], &["split", &old.to_string(), "--no-wait"]);
        // The split depends on the new partition's leader for the longest time.
        let leader = nodes[0].await_for("the new partition", || {
            Some(overview(&nodes[0]).partitions.get(new)?.replicas[0].node)
        });
        let stopped = ids.iter().position(|id| *id == leader).expect("it is a node");
        let field = format!("new={new}");
        let begins = |line: &str| line.contains("splitting a partition") && line.contains(&field);
        let has_begun = || nodes.iter().any(|node| node.log().lines().any(begins)).then_some(());
        await_for("the split", TIMEOUT, has_begun).expect("it begins");
        signal(nodes[stopped].pid(), stop).expect("it runs");

        let watch = Stopwatch::start();
        // The first write may precede the entry that begins the split.
        for _ in 0..2 {
            write(&nodes[(stopped + 1) % 3], SERIES);
        }
        assert!(watch.elapsed() < PAUSE_MAX, "{stop}: {:?}", watch.elapsed());
        nodes[stopped].kill();
        nodes[stopped].start();
        nodes[0].await_status("all is well");
    }
}
