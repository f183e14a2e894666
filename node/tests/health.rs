//! Probes and the cluster status say what is true of real processes, and guards fail closed.

#[path = "health/guards.rs"]
mod guards;
#[path = "health/request_ids.rs"]
mod request_ids;
#[path = "health/silent_faults.rs"]
mod silent_faults;
#[path = "health/startup.rs"]
mod startup;
#[path = "health/versions.rs"]
mod versions;

use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use cluster::overview::{NodeOverview, Overview};
use loadtest::small_load;
use testkit::command::{ask, copy_directory, varve};
use testkit::ports::free_address;
use testkit::trio::{form, start_together};
use testkit::varve::Varve;
use testkit::wait::await_for;

const TIMEOUT: Duration = Duration::from_secs(90);

const PARTITIONS: (&str, &str) = ("VARVE_INGESTER_PARTITIONS", "4");

fn await_problem(node: &Varve, kind: &str, is_set: bool) {
    let series = format!("varve_problem{{kind=\"{kind}\"}} {}", u8::from(is_set));
    node.await_text(&series, || {
        let metrics = node.get("/metrics").1;
        metrics.lines().filter(|line| line.starts_with("varve_problem")).collect()
    });
}

/// The only ingester of a cluster that other processes can use. It is not started.
fn only_ingester(folder: &Path) -> Varve {
    let address = free_address();
    Varve::new(folder)
        .with_variable(PARTITIONS.0, PARTITIONS.1)
        .listening(&address)
        .with_variable("VARVE_CLUSTER_PEERS", &address)
        .with_variable("VARVE_CLUSTER_REPLICATION_FACTOR", "1")
}

/// A process with the settings of `node` that plays only the role `target`, running.
fn standalone(node: &Varve, folder: &Path, target: &str) -> Varve {
    node.beside(&folder.join(target), target).started()
}

/// The id and the cluster address of `node`.
fn identify(node: &Varve) -> NodeOverview {
    let overview: Overview =
        node.client().data("/api/v1/status/cluster", &[]).expect("the node answers");
    overview.nodes.into_iter().find(|known| known.node == overview.node).expect("it is listed")
}

#[test]
#[ignore = "slow"]
fn no_process_is_ready_before_it_has_seen_a_quorum() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[PARTITIONS]);
    nodes[0].await_status("all is well");
    nodes.iter_mut().for_each(Varve::kill);
    nodes[0].start();
    let gateway = standalone(&nodes[0], folder.path(), "gateway");
    for process in [&nodes[0], &gateway] {
        let (status, text) = process.get("/-/ready");
        assert!(status == 503 && text.contains("waiting for a quorum"), "{status} {text}");
        assert_eq!(process.get("/-/healthy").0, 200);
        await_problem(process, "quorum_lost", true);
    }
    nodes[0].await_status("no quorum for partitions 0, 1, 2, 3");
    nodes[1].start();
    for process in [&nodes[0], &nodes[1], &gateway] {
        process.await_ready();
        await_problem(process, "quorum_lost", false);
    }
    nodes[1].kill();
    await_problem(&nodes[0], "quorum_lost", true);
    assert_eq!(nodes[0].get("/-/ready").0, 200, "it stays in service, to say what is wrong");
}

#[test]
#[ignore = "slow"]
fn nodes_with_new_addresses_rejoin() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[PARTITIONS]);
    nodes[0].await_status("all is well");
    let addresses = [free_address(), free_address()];
    let peers = format!("{},{}", addresses.join(","), identify(&nodes[2]).address);
    let relocate = |(mut node, address): (Varve, &String)| {
        node.stop();
        node.with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", address)
            .with_variable("VARVE_CLUSTER_PEERS", &peers)
    };
    let mut moved: Vec<Varve> = nodes.drain(..2).zip(&addresses).map(relocate).collect();
    start_together(&mut moved);
    for node in moved.iter().chain(&nodes) {
        let status = node.await_status("all is well");
        assert!(addresses.iter().all(|address| status.contains(address)), "{status}");
        node.await_ready();
    }
}

#[test]
#[ignore = "slow"]
fn a_node_of_a_cluster_does_not_start_without_its_cluster_flags() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[PARTITIONS]);
    nodes[0].await_status("all is well");
    let mut node = nodes.remove(2);
    node.stop();
    let flags = ["LISTEN_ADDRESS", "PEERS", "CERTIFICATES"].map(|it| format!("VARVE_CLUSTER_{it}"));
    let mut node = flags.iter().fold(node, |node, flag| node.without_variable(flag));
    let exit = node.try_start().expect_err("it could not reach the others");
    assert!(exit.log.contains("--cluster.listen-address is not set"), "{}", exit.log);
}

#[test]
#[ignore = "slow"]
fn a_forgotten_node_is_not_ready_and_says_why() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[PARTITIONS]);
    let (url, id) = (nodes[0].url(), identify(&nodes[2]).node.to_string());
    nodes[0].await_status("all is well");
    varve(&["cluster", "set-replication", "2", "--url", &url]);
    varve(&["cluster", "drain", &id, "--url", &url]);
    nodes[2].stop();
    let forget = || ask(&["cluster", "forget", &id, "--url", &url]).ok();
    await_for("the node to be forgotten", TIMEOUT, forget).expect("the meta group has a leader");
    nodes[0].await_status("2 nodes, 4 partitions, 2 replicas each; all is well");
    nodes[2].start();
    nodes[2].await_text("the node was forgotten", || nodes[2].get("/-/ready").1);
    assert_eq!(nodes[2].get("/-/ready").0, 503);
    await_problem(&nodes[2], "node_forgotten", true);
    nodes[2].await_text("this node evaluates no rules", || nodes[2].log());
    for node in [&nodes[0], &nodes[2]] {
        let status = node.await_status(&format!("node {id}: the node was forgotten"));
        assert!(!status.contains("all is well"), "{status}");
    }
    // As the message advises.
    nodes[2].stop();
    fs::rename(&nodes[2].data, folder.path().join("forgotten")).expect("the folder is there");
    nodes[2].start();
    nodes[2].await_ready();
    nodes[0].await_status("3 nodes, 4 partitions, 2 replicas each");
}

#[test]
#[ignore = "slow"]
fn refused_writes_are_a_problem_of_every_process() {
    let folder = tempfile::tempdir().expect("there is room");
    let address = free_address();
    let mut node = Varve::new(folder.path())
        .with_variable(PARTITIONS.0, PARTITIONS.1)
        .listening(&address)
        .with_variable("VARVE_CLUSTER_PEERS", &address)
        .with_variable("VARVE_CLUSTER_REPLICATION_FACTOR", "1")
        .with_variable("VARVE_INGESTER_MEMORY_LIMIT", "1048576");
    node.start();
    let ruler = standalone(&node, folder.path(), "ruler");
    let status = node.await_status(": writes to partitions 0, 1, 2, 3 are rejected: on node 1");
    assert!(status.contains("--ingester.memory-limit"), "{status}");
    assert!(!status.contains("all is well"), "{status}");
    await_problem(&node, "writes_refused", true);
    await_problem(&ruler, "writes_refused", true);
    let json = || varve(&["cluster", "status", "-o", "json", "--url", &node.url()]);
    node.await_text(r#"{"process":"ruler at "#, json);
    node.stop();
    let mut node = node.with_variable("VARVE_INGESTER_MEMORY_LIMIT", "0");
    node.start();
    await_problem(&ruler, "writes_refused", false);
    node.await_status("all is well");
}

#[test]
#[ignore = "slow"]
fn an_archive_that_cannot_be_used_is_a_problem() {
    let folder = tempfile::tempdir().expect("there is room");
    let archive = folder.path().join("archive").display().to_string();
    let start = |name: &str| {
        Varve::new(&folder.path().join(name))
            .with_variable(PARTITIONS.0, PARTITIONS.1)
            .with_variable("VARVE_ARCHIVE_URL", &archive)
            .started()
    };
    let owner = start("owner");
    owner.await_text(r#""state":"used""#, || owner.get("/api/v1/status/archive").1);
    let other = start("other");
    let status = other.await_status("node 1: the archive cannot be used");
    assert!(!status.contains("all is well"), "{status}");
    await_problem(&other, "archive_failing", true);
    await_problem(&owner, "archive_failing", false);
}

#[test]
#[ignore = "slow"]
fn writes_that_a_restored_volume_has_lost_are_reported() {
    lose_writes(|node| _ = node.stop());
}

#[test]
#[ignore = "slow"]
fn lost_writes_are_reported_although_the_node_that_had_them_has_crashed() {
    lose_writes(Varve::kill);
}

/// Has a restored node form a quorum with one that was down, after `end` has ended the only node with the newest writes.
fn lose_writes(end: fn(&mut Varve)) {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[PARTITIONS]);
    nodes[0].await_status("all is well");
    nodes[0].stop();
    nodes[1].stop();
    let backup = folder.path().join("backup");
    copy_directory(&nodes[1].data, &backup);
    nodes[1].start();
    nodes[1].await_ready();
    let ledger = folder.path().join("ledger");
    let load = small_load::blast(&nodes[2].url(), 1, 5, &ledger);
    load.run(&AtomicBool::new(false)).expect("two nodes accept the load");
    small_load::assert_all_there(&nodes[2].url(), &ledger);
    end(&mut nodes[2]);
    nodes[1].kill();
    fs::remove_dir_all(&nodes[1].data).expect("the folder is there");
    fs::rename(&backup, &nodes[1].data).expect("the copy is there");
    start_together(&mut nodes[..2]);
    nodes[0].await_ready();
    nodes[2].start();
    let status = nodes[0].await_status("acknowledged writes were lost");
    assert!(!status.contains("all is well"), "{status}");
    nodes[2].stop();
    assert!(nodes[2].data.join("writes-lost").exists(), "the problem outlasts a restart");
}

#[test]
fn probes_answer_at_the_root_under_a_route_prefix() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path())
        .with_variable("VARVE_WEB_EXTERNAL_URL", "https://metrics.example.org/varve");
    node.start();
    for path in ["/-/healthy", "/-/ready", "/varve/-/healthy", "/varve/-/ready"] {
        assert_eq!(node.get(path).0, 200, "{path}");
    }
    assert_eq!(node.get("/api/v1/labels").0, 404);
}

#[test]
fn a_route_prefix_opens_with_a_trailing_slash_and_may_be_the_path_of_a_route() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path()).with_variable("VARVE_WEB_ROUTE_PREFIX", "/status");
    node.start();
    for path in ["/", "/status/", "/status"] {
        let (status, text) = node.get(path);
        assert!(status == 200 && text.starts_with("Varve, "), "{path}: {status} {text}");
        assert!(text.contains("remote write 1.0 and 2.0"), "{text}");
    }
}
