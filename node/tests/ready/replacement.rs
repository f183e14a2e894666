//! Disks are replaced one after the other, waiting only for `/-/ready`.

use std::fs;
use std::sync::atomic::AtomicBool;

use cluster::overview::{Overview, ReplicaState};
use loadtest::small_load;
use testkit::trio::form;
use testkit::varve::Varve;

use crate::{PARTITIONS, get};

fn replace_disk(node: &mut Varve) {
    node.kill();
    fs::remove_dir_all(&node.data).expect("the directory exists");
    node.start();
}

#[test]
#[ignore = "slow"]
fn all_disks_can_be_replaced_in_turn() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[PARTITIONS]);
    nodes[0].await_status("all is well");
    let ledger = folder.path().join("ledger");
    let load = small_load::blast(&nodes[0].url(), 24, 3, &ledger);
    load.run(&AtomicBool::new(false)).expect("the cluster accepts the load");
    for (at, node) in nodes.iter_mut().enumerate() {
        replace_disk(node);
        if at == 1 {
            node.kill();
            node.start();
        }
        node.await_ready();
        let overview: Overview =
            node.client().data("/api/v1/status/cluster", &[]).expect("it answers");
        let mut replicas = overview.partitions.iter().flat_map(|partition| &partition.replicas);
        let is_member = |node: u64| overview.nodes.iter().any(|it| it.node == node);
        assert!(
            replicas.all(|it| is_member(it.node) && it.state != ReplicaState::Joins),
            "{overview:#?}"
        );
    }
    nodes[0].await_status("all is well");
    small_load::assert_all_there(&nodes[0].url(), &ledger);
}

#[test]
#[ignore = "slow"]
fn a_quorum_that_was_on_a_replaced_disk_is_reported_with_its_remedy() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut nodes = form(folder.path(), &[PARTITIONS, ("VARVE_CLUSTER_REPLICATION_FACTOR", "1")]);
    nodes[0].await_status("all is well");
    replace_disk(&mut nodes[2]);
    let status = nodes[0].await_status("was on disks that were replaced");
    assert!(status.contains("varve cluster remove") && !status.contains("network"), "{status}");
    let readiness = get(&nodes[2], "/-/ready");
    assert!(
        readiness.starts_with("503") && readiness.contains("varve cluster remove"),
        "{readiness}"
    );
}
