//! Faults that leave all nodes and replicas healthy appear in the status, without holding up readiness or `--wait`.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use testkit::clock::now_ms;
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_address;
use testkit::samples::series;
use testkit::varve::Varve;

use super::{await_problem, standalone};

/// A cluster of one node, which standalone processes can join.
fn single_node(folder: &Path) -> Varve {
    let address = free_address();
    Varve::new(folder).listening(&address).with_variables(&[
        ("VARVE_CLUSTER_PEERS", address.as_str()),
        ("VARVE_CLUSTER_REPLICATION_FACTOR", "1"),
        ("VARVE_INGESTER_PARTITIONS", "1"),
        ("VARVE_WEB_ENABLE_LIFECYCLE", "true"),
    ])
}

/// Reloads the process in `folder` with an empty configuration.
fn remove_configuration(process: &Varve, folder: &Path) {
    fs::write(folder.join("prometheus.yml"), "{}").expect("the folder is writable");
    assert_eq!(process.request("POST /-/reload", "", &[]).status, 200);
}

/// Checks that the status of `node` shows a problem of `process`, and that nothing waits for it.
fn assert_only_reported(node: &Varve, process: &Varve, kind: &str, text: &str) {
    node.await_status(text);
    let status = node.command(&["cluster", "status", "--wait=10s"]).expect("--wait succeeds");
    assert!(status.contains(text) && !status.contains("all is well"), "{status}");
    let json = node.command_output(&["cluster", "status", "-o", "json"]);
    assert!(json.contains(&format!(r#""kind":"{kind}""#)), "{json}");
    await_problem(process, kind, true);
    assert_eq!(process.get("/-/ready").0, 200);
}

#[test]
#[ignore = "slow"]
fn dropped_samples_are_a_problem_although_later_ones_are_forwarded() {
    let is_accepting = Arc::new(AtomicBool::new(false));
    let has_accepted = Arc::new(AtomicBool::new(false));
    let accepts = Arc::clone(&is_accepting);
    let accepted = Arc::clone(&has_accepted);
    let address = free_address().parse().expect("it is an address");
    let receiver = PageListener::start(vec![address], move |_, _| {
        if !accepts.load(Ordering::Relaxed) {
            return ServedPage::new("400 Bad Request", "text/plain", "too many labels");
        }
        accepted.store(true, Ordering::Relaxed);
        ServedPage::new("200 OK", "text/plain", "")
    });
    let receiver = receiver.expect("a port is free");
    let configuration = format!(
        "remote_write: [{{name: backup, url: 'http://{}/', metadata_config: {{send: false}}, \
         queue_config: {{batch_send_deadline: 50ms, sample_age_limit: 1m}}}}]",
        receiver.addresses[0]
    );
    let folder = tempfile::tempdir().expect("there is room");
    let node = single_node(folder.path()).with_configuration(&configuration).started();
    node.await_ready();
    let write = |name: &str, age_ms: i64| {
        node.write(vec![series(&[("__name__", name)], [now_ms() - age_ms])]).0 == 204
    };
    node.await_that("a rejection", || write("new", 0) && node.log().contains("too many labels"));
    is_accepting.store(true, Ordering::Relaxed);
    node.await_that("a delivery", || write("new", 0) && has_accepted.load(Ordering::Relaxed));
    assert_only_reported(&node, &node, "forwarding_drops_samples", "too many labels");
    assert!(write("old", 120_000));
    node.await_status("older than sample_age_limit");
    remove_configuration(&node, folder.path());
    node.await_status("all is well");
}

#[test]
#[ignore = "slow"]
fn a_required_source_of_a_standalone_querier_is_a_problem_while_it_is_down() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = single_node(folder.path()).started();
    let configuration = format!(
        "query: {{labels: {{region: eu}}, sources: [{{name: us, type: varve, urls: ['http://{}'], labels: {{region: us}}}}]}}",
        free_address()
    );
    let querier_folder = folder.path().join("querier");
    let querier =
        node.beside(&querier_folder, "querier").with_configuration(&configuration).started();
    querier.await_ready();
    assert_only_reported(&node, &querier, "source_down", "the required source us is down");
    remove_configuration(&querier, &querier_folder);
    node.await_status("all is well");
}

#[test]
#[ignore = "slow"]
fn writes_that_time_out_are_a_problem_although_the_partition_has_a_quorum() {
    const WRITE_TIMEOUT: &str = "VARVE_INGESTER_WRITE_TIMEOUT_MS";
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = single_node(folder.path()).with_variable(WRITE_TIMEOUT, "1").started();
    let gateway = standalone(&node, folder.path(), "gateway");
    gateway.await_ready();
    // Storing so many series takes more than a millisecond.
    let write = || {
        let time_ms = now_ms();
        let one = |id: u32| series(&[("__name__", "up"), ("id", &id.to_string())], [time_ms]);
        gateway.write((0..2_000).map(one).collect()).0
    };
    gateway.await_that("failing writes to be reported", || {
        write() == 503 && gateway.own_metric(r#"varve_problem{kind="writes_failing"}"#) == 1
    });
    assert_only_reported(&node, &gateway, "writes_failing", "writes to partition 0 fail");
    node.stop();
    let node = node.without_variable(WRITE_TIMEOUT).started();
    gateway.await_that("a successful write", || write() == 204);
    assert_eq!(gateway.own_metric(r#"varve_problem{kind="writes_failing"}"#), 0);
    node.await_status("all is well");
}
