//! Forwarding to a Prometheus, which rejects a whole request for one out-of-order sample, while partitions change owners.

use std::fs;
use std::path::Path;
use std::time::Duration;

use testkit::clock::this_second_ms;
use testkit::peer::PeerServer;
use testkit::ports::free_address;
use testkit::query::milliseconds;
use testkit::samples;
use testkit::varve::Varve;
use testkit::wait::{await_true, eventually};

const SERIES: usize = 60;
/// Samples per series between two events. Prometheus accepts a repetition of the newest one.
const ROUNDS: usize = 5;
/// The metrics that count lost samples.
const LOSSES: [&str; 3] = [
    "prometheus_remote_storage_samples_failed_total",
    "prometheus_remote_storage_samples_dropped_total",
    "varve_remote_storage_skipped_entries_total",
];

/// Writes a sample of each series per round, and checks what Prometheus has received.
struct Workload {
    prometheus: PeerServer,
    /// The timestamp of the last round.
    time_ms: i64,
    /// The timestamps of the rounds that must arrive.
    expected_ms: Vec<i64>,
}

impl Workload {
    fn new(folder: &Path) -> Self {
        fs::write(folder.join("prometheus.yml"), "{}").expect("the folder is writable");
        let flags = ["--web.enable-remote-write-receiver"];
        let prometheus = PeerServer::prometheus(folder, &free_address(), &flags);
        Self { prometheus, time_ms: this_second_ms() - 1_800_000, expected_ms: Vec::new() }
    }

    fn write_round(&mut self, node: &Varve) {
        self.time_ms += 1_000;
        let series = |number: usize| {
            let name = format!("metric{number}");
            samples::series(&[("__name__", &name), ("job", "test")], [self.time_ms])
        };
        node.await_that("a write", || node.write((0..SERIES).map(series).collect()).0 == 204);
    }

    /// Writes until samples arrive: a new endpoint receives only those after its partition has recorded it.
    fn await_forwarding(&mut self, node: &Varve) {
        node.await_that("forwarding to begin", || {
            self.write_round(node);
            self.arrived().len() == SERIES
        });
    }

    fn write(&mut self, node: &Varve) {
        for _ in 0..ROUNDS {
            self.write_round(node);
            self.expected_ms.push(self.time_ms);
        }
    }

    /// The number of expected samples of each series that has arrived.
    fn arrived(&self) -> Vec<usize> {
        let found = self.prometheus.client().matrix("{job=\"test\"}[1h]", self.time_ms);
        let counts = found.expect("Prometheus responds").into_iter().map(|series| {
            let times = series.values.into_iter().map(|(time, _)| milliseconds(time));
            times.filter(|time_ms| self.expected_ms.contains(time_ms)).count()
        });
        counts.collect()
    }

    fn assert_complete(&self, nodes: &[Varve], event: &str) {
        let expected = vec![self.expected_ms.len(); SERIES];
        await_true(Duration::from_secs(60), || self.arrived() == expected);
        assert_eq!(self.arrived(), expected, "after {event}:\n{}", nodes[0].log());
        for node in nodes {
            let page = node.get("/metrics").1;
            let is_loss = |line: &&str| {
                LOSSES.iter().any(|name| line.starts_with(name)) && !line.ends_with(" 0")
            };
            assert_eq!(page.lines().find(is_loss), None, "after {event}:\n{}", node.log());
        }
    }
}

#[test]
#[ignore = "needs prometheus"]
fn prometheus_receives_every_sample_across_splits_moves_an_outage_and_a_crash() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut workload = Workload::new(folder.path());
    let url = workload.prometheus.url();
    let text = format!("remote_write: [{{url: '{url}/api/v1/write', {}}}]", super::QUEUE);
    let peer = free_address();
    let start = |name: &str, address: &str| {
        Varve::new(&folder.path().join(name))
            .listening(address)
            .with_configuration(&text)
            .with_variable("VARVE_CLUSTER_PEERS", &peer)
            .with_variable("VARVE_INGESTER_PARTITIONS", "1")
            .with_variable("VARVE_ARCHIVE_URL", "none")
            .started()
    };
    let split_to = |node: &Varve, count: &str| {
        eventually("a split", || node.command(&["cluster", "split", "--to", count]));
    };
    let mut nodes = vec![start("first", &peer)];
    workload.await_forwarding(&nodes[0]);

    workload.write(&nodes[0]);
    split_to(&nodes[0], "2");
    workload.write(&nodes[0]);
    workload.assert_complete(&nodes, "a split");

    workload.prometheus.stop();
    workload.write(&nodes[0]);
    split_to(&nodes[0], "3");
    workload.write(&nodes[0]);
    nodes.extend(["second", "third"].map(|name| start(name, &free_address())));
    for node in &nodes {
        node.await_text("\"leads\":true", || node.get("/api/v1/status/ingester").1);
    }
    workload.write(&nodes[0]);
    workload.prometheus.restart();
    workload.assert_complete(&nodes, "a split and moves during an outage");

    eventually("all replicas", || nodes[0].command(&["cluster", "status", "--wait=1m"]));
    workload.write(&nodes[0]);
    workload.assert_complete(&nodes[..1], "the outage");
    // Its latest progress is probably not committed yet.
    nodes.remove(2).kill();
    workload.write(&nodes[0]);
    workload.assert_complete(&nodes, "a crash");
}

#[test]
#[ignore = "needs prometheus"]
fn samples_that_prometheus_rejects_for_their_age_after_a_split_are_reported() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut workload = Workload::new(folder.path());
    let url = workload.prometheus.url();
    let text = format!("remote_write: [{{url: '{url}/api/v1/write', {}}}]", super::QUEUE);
    let node = Varve::new(&folder.path().join("node"))
        .with_configuration(&text)
        .with_variable("VARVE_INGESTER_PARTITIONS", "1")
        .with_variable("VARVE_ARCHIVE_URL", "none")
        .started();
    workload.await_forwarding(&node);

    workload.prometheus.stop();
    // Prometheus accepts samples up to an hour behind its newest, and Varve up to two.
    workload.time_ms -= 70 * 60_000;
    workload.write_round(&node);
    eventually("a split", || node.command(&["cluster", "split", "--to", "2"]));
    workload.prometheus.restart();
    node.await_status("out of bounds");
}
