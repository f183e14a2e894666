//! Three processes form a cluster; whatever happens to them under load, nobody misses a sample.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;

use cluster::overview::PartitionOverview;
use loadtest::chaos::ChaosArgs;
use loadtest::small_load::{assert_all_there, blast};
use regex::Regex;
use testkit::clock::pause;
use testkit::command::{program, varve};
use testkit::trio::form;
use testkit::varve::Varve;
use testkit::wait::await_for;

#[path = "three_nodes/long_lists.rs"]
mod long_lists;
#[path = "three_nodes/short_lived_pods.rs"]
mod short_lived_pods;
#[path = "three_nodes/usage_report.rs"]
mod usage_report;

const TIMEOUT: Duration = Duration::from_secs(60);

/// An import sends such requests too, one for each day.
#[test]
#[ignore = "slow"]
fn concurrent_requests_for_a_feature_level_succeed_on_every_node() {
    let folder = tempfile::tempdir().expect("there is room");
    let nodes = form(folder.path(), &[]);
    for feature in ["scraping", "rules", "forwarding"] {
        thread::scope(|scope| {
            for url in nodes.iter().map(Varve::url).cycle().take(18) {
                scope.spawn(move || varve(&["cluster", "enable", feature, "--url", &url]));
            }
        });
    }
}

#[test]
fn a_killed_node_costs_no_acked_sample() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[]);
    let ledger = folder.path().join("ledger");
    let load = blast(&nodes[0].url(), 2, 400, &ledger);
    thread::scope(|scope| {
        let load = scope.spawn(|| load.run(&AtomicBool::new(false)));
        pause(Duration::from_millis(300));
        nodes[1].kill();
        let report = load.join().expect("the load ends").expect("the cluster takes the load");
        assert_eq!(report.samples_acked, 800_000);
        // Where the next leader takes longer than a write may, senders hear that, and try again.
        assert!(report.unacked.keys().all(|status| *status == 503), "{:?}", report.unacked);
    });
    assert_all_there(&nodes[2].url(), &ledger);
    nodes[1].start();
    assert_all_there(&nodes[1].url(), &ledger);
    let url = nodes[0].url();
    varve(&["cluster", "status", "--wait=1m", "--url", &url]);
    nodes[0].await_status("3 replicas each; all is well");
    // A gateway and a querier without samples of their own serve the same ones, and are trusted with no more.
    let front = folder.path().join("front");
    std::fs::create_dir(&front).expect("there is room");
    let [authority, own] = [folder.path().join("certificates"), front.join("certificates")];
    let [authority, own] = [authority, own].map(|path| path.display().to_string());
    varve(&[
        "cluster",
        "certificates",
        &own,
        "--target=gateway,querier",
        "--authority",
        &authority,
    ]);
    let beside =
        |target| nodes[0].beside(&front, target).with_variable("VARVE_CLUSTER_CERTIFICATES", &own);
    let refused = beside("gateway,ruler").start_in_vain(&[]);
    assert!(refused.log.contains("is for gateway, querier, but this process runs as ruler"));
    let mut front = beside("gateway,querier");
    front.start();
    assert_all_there(&front.url(), &ledger);
    // It sees the cluster as well, and names those who can change it.
    let status = varve(&["cluster", "status", "--wait=1m", "--url", &front.url()]);
    assert!(status.contains("3 nodes"), "{status}");
    let refusal = front.command(&["cluster", "resume", "1"]).expect_err("it cannot");
    assert!(refusal.contains("this process has no ingester"), "{refusal}");
    assert!(refusal.contains("node 1 on 127.0.0.1"), "{refusal}");
    front.stop();
    assert_foreign_certificate_is_explained(&nodes[0], &folder.path().join("foreign"));
    for node in &mut nodes {
        assert_no_debug_output(&node.stop().log);
    }
}

fn assert_foreign_certificate_is_explained(node: &Varve, folder: &Path) {
    let certificates = folder.join("certificates").display().to_string();
    std::fs::create_dir(folder).expect("there is room");
    varve(&["cluster", "certificates", &certificates]);
    let mut foreign =
        node.beside(folder, "querier").with_variable("VARVE_CLUSTER_CERTIFICATES", &certificates);
    foreign.spawn(&[]);
    let logged = || foreign.log().contains("signed by another authority").then_some(());
    await_for("the cause to be logged", TIMEOUT, logged).expect("it is");
    foreign.kill();
}

/// Finds what `{:?}` prints for options, structs and collections.
#[track_caller]
fn assert_no_debug_output(log: &str) {
    let pattern =
        Regex::new(r#"\b(Some|Ok|Err)\(|=None\b|\b[A-Z]\w+ \{ \w+: |="?[\[{]\d+(, |[\]}])"#);
    let pattern = pattern.expect("it is valid");
    assert_eq!(log.lines().find(|line| pattern.is_match(line)), None);
}

/// A partition that can move without the cluster wanting it back, from the node that has the most to the one that
/// has the fewest; `None` while something moves anyway, or is about to.
fn movable(partitions: &[PartitionOverview]) -> Option<(u32, u64, u64)> {
    let has = |partition: &PartitionOverview, node: u64| {
        partition.replicas.iter().any(|replica| replica.node == node)
    };
    let count = |node: &u64| partitions.iter().filter(|partition| has(partition, *node)).count();
    let (most, least) = ((1..=3).max_by_key(count)?, (1..=3).min_by_key(count)?);
    let is_settled = !partitions.iter().any(PartitionOverview::is_moving);
    let is_even = count(&most) <= count(&least) + 1;
    let movable = partitions.iter().find(|it| has(it, most) && !has(it, least));
    movable.filter(|_| is_settled && is_even).map(|it| (it.partition, most, least))
}

#[test]
#[ignore = "slow"]
fn partitions_are_placed_by_hand_and_programs_are_told_when_it_is_done() {
    let folder = tempfile::tempdir().expect("there is room");
    // Three nodes cannot share 32 replicas evenly, so one can move without being moved back.
    let mut nodes = form(folder.path(), &[("VARVE_INGESTER_PARTITIONS", "16")]);
    let url = nodes[0].url();
    let cluster = |arguments: &[&str]| {
        varve(&[&["cluster"][..], arguments, &["-o", "json", "--url", &url]].concat())
    };
    let said = cluster(&["set-replication", "2"]);
    assert!(said.starts_with(r#"{"has_changed":true,"is_done":true,"#), "{said}");
    let look = || {
        let partitions = serde_json::from_str::<Vec<PartitionOverview>>(&cluster(&["partitions"]));
        movable(&partitions.expect("it is a list of them"))
    };
    let movable = await_for("partitions to be settled", TIMEOUT, look);
    let (id, from, to) = movable.expect("an uneven number of nodes has one more or less");
    let (id, flags) = (id.to_string(), [format!("--from={from}"), format!("--to={to}")]);
    let said = cluster(&["move", &id, &flags[0], &flags[1], "--watch"]);
    let steps = said.lines().map(|line| line.contains(r#""is_done":true"#));
    assert_eq!(steps.filter(|is_done| *is_done).count(), 1, "{said}");
    let end = format!(r#""text":"partition {id} has moved from node {from} to node {to}""#);
    assert!(said.lines().last().is_some_and(|last| last.contains(&end)), "{said}");
    for node in &mut nodes {
        node.stop();
    }
}

/// As `cargo xtask campaign chaos` has it run for hours, with seeds that anybody may draw.
#[test]
#[ignore = "slow"]
fn a_cluster_that_suffers_loses_no_acked_sample() {
    let folder = tempfile::tempdir().expect("there is room");
    let chaos = ChaosArgs {
        varve: program(),
        varve_before: None,
        folder: folder.path().to_owned(),
        schedules: 1,
        // A disk is emptied, nodes are cut off, frozen and killed, and a bit flips. One clock is wrong by seconds.
        seed: Some(18_542),
        nodes: 3,
        faults: 5,
        only: None,
        calm: false,
        tls: true,
        rate: 30_000,
    };
    let mut said = Vec::new();
    let passed = chaos.run(&mut said).expect("the cluster forms, and takes the load");
    assert!(passed, "{}", String::from_utf8_lossy(&said));
}
