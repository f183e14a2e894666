//! Two real Prometheus servers that scrape the same targets: the samples of one are stored, whichever of them dies.
//!
//! ```text
//!                 ┌── scrape every second ── Prometheus r1 ── remote write ──┐
//!  node_exporter ◀┤                                                          ├──▶ Varve
//!                 └── scrape every second ── Prometheus r2 ── remote write ──┘
//! ```
//!
//! Needs the packages `prometheus` and `prometheus-node-exporter`; a machine without them fails.
//! `cargo xtask campaign ha-pairs` runs the same for ten minutes, with the timeouts that a node has by default.

#![expect(clippy::print_stdout, reason = "the figures belong into the test's output")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use proto::remote_write::{Sample, TimeSeries};
use serde_json::Value as Json;
use testkit::clock::this_second_ms;
use testkit::peer::PeerServer;
use testkit::ports::free_address;
use testkit::query::{QueryClient, milliseconds};
use testkit::samples;
use testkit::trio::{form, start_together};
use testkit::varve::Varve;
use testkit::wait::await_for;

/// Longest wait for a server to be elected, and for its samples.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Set by `cargo xtask campaign ha-pairs`.
const CAMPAIGN: &str = "HA_PAIRS_CAMPAIGN";

/// How long everything takes.
struct Pace {
    update_timeout: &'static str,
    failover_ms: i64,
    /// Between two faults.
    calm_s: i64,
}

const QUICK: Pace = Pace { update_timeout: "2s", failover_ms: 8_000, calm_s: 10 };
const USUAL: Pace = Pace { update_timeout: "15s", failover_ms: 30_000, calm_s: 180 };

/// One of the two.
struct Replica {
    name: &'static str,
    server: PeerServer,
}

impl Replica {
    fn start(name: &'static str, folder: &Path, exporter: &str, varve: &str) -> Self {
        let folder = folder.join(name);
        fs::create_dir(&folder).expect("there is room");
        let config = format!(
            "global:
  scrape_interval: 1s
  scrape_timeout: 1s
  external_labels: {{cluster: a, __replica__: {name}}}
remote_write: [{{url: '{varve}/api/v1/write'}}]
scrape_configs: [{{job_name: node, static_configs: [{{targets: ['{exporter}']}}]}}]
"
        );
        fs::write(folder.join("prometheus.yml"), config).expect("the folder is writable");
        Self { name, server: PeerServer::prometheus(&folder, &free_address(), &[]) }
    }
}

/// Whose samples are stored.
fn elected(client: &QueryClient) -> Option<String> {
    let status: Json = client.data("/api/v1/status/ha", &[]).ok()?;
    Some(status["pairs"][0]["replica"].as_str()?.to_owned())
}

fn await_election(node: &Varve, replica: &str) {
    let client = node.client();
    let is_elected = || (elected(&client)? == replica).then_some(());
    let is_elected = await_for("the other one to be elected", TIMEOUT, is_elected);
    assert!(is_elected.is_some(), "{replica}:\n{}", node.log());
}

/// Waits until the stored samples reach some seconds further than now.
fn await_samples(node: &Varve, seconds: i64) {
    let (client, until_ms) = (node.client(), this_second_ms() + seconds * 1_000);
    let arrived =
        await_for("samples", TIMEOUT + Duration::from_secs(seconds.unsigned_abs()), || {
            let newest =
                client.vector("max(timestamp(up))", this_second_ms() + 1_000).ok()?.pop()?;
            let newest_ms = milliseconds(newest.value.1.parse().ok()?);
            (newest_ms >= until_ms).then_some(())
        });
    assert!(arrived.is_some(), "{}", node.log());
}

#[test]
#[ignore = "needs node_exporter"]
fn each_sample_is_stored_once_whichever_server_dies() {
    let Pace { update_timeout, failover_ms, calm_s } =
        std::env::var_os(CAMPAIGN).map_or(QUICK, |_| USUAL);
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path())
        .with_variable("VARVE_HA_TRACKER_ENABLE", "true")
        .with_variable("VARVE_HA_TRACKER_UPDATE_TIMEOUT_MS", update_timeout)
        .with_variable("VARVE_HA_TRACKER_FAILOVER_TIMEOUT_MS", &failover_ms.to_string());
    node.start();
    let exporter = PeerServer::node_exporter(folder.path());
    let start = |name| Replica::start(name, folder.path(), &exporter.address, &node.url());
    let [mut first, mut second] = ["r1", "r2"].map(start);
    await_samples(&node, calm_s);
    if elected(&node.client()).as_deref() == Some(second.name) {
        std::mem::swap(&mut first, &mut second);
    }
    first.server.process.kill();
    await_election(&node, second.name);
    await_samples(&node, calm_s / 2);
    first.server.restart();
    await_samples(&node, calm_s);
    second.server.process.kill();
    await_election(&node, first.name);
    await_samples(&node, calm_s / 2);

    let series = node.client().matrix("{job=\"node\"}[1h]", this_second_ms() + 1_000);
    let series = series.expect("the node answers queries");
    let up = series.iter().filter(|series| series.metric["__name__"] == "up");
    assert_eq!(up.count(), 1, "both servers have the same series");
    let (mut longest_ms, mut samples) = (0, 0);
    for series in &series {
        assert!(!series.metric.contains_key("__replica__"), "{:?}", series.metric);
        let times: Vec<i64> = series.values.iter().map(|(at, _)| milliseconds(*at)).collect();
        let distances: Vec<i64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
        // Servers scrape at instants of their own, so two samples may be close where one takes over. Doubles would be
        // at most half an interval apart; a late scrape is not.
        let close = distances.iter().filter(|distance_ms| **distance_ms <= 500).count();
        assert!(close <= 2, "{:?} has doubles: {distances:?}", series.metric);
        longest_ms = longest_ms.max(distances.into_iter().max().unwrap_or(0));
        samples += times.len();
    }
    println!("{} series, {samples} samples, longest gap {longest_ms} ms", series.len());
    // A failover also skips five seconds of each series.
    assert!(longest_ms <= failover_ms + 5_000, "{longest_ms} ms are missing");
}

#[test]
#[ignore = "slow"]
fn a_standby_is_told_to_retry_until_a_due_failover_is_decided() {
    let folder = tempfile::tempdir().expect("there is room");
    let variables = [
        ("VARVE_INGESTER_PARTITIONS", "3"),
        ("VARVE_HA_TRACKER_ENABLE", "true"),
        ("VARVE_HA_TRACKER_UPDATE_TIMEOUT_MS", "1s"),
        ("VARVE_HA_TRACKER_FAILOVER_TIMEOUT_MS", "4s"),
    ];
    let mut others = form(folder.path(), &variables);
    let node = others.remove(0);
    let write = |replica: &str| {
        let labels = [("__name__", "up"), ("__replica__", replica), ("cluster", "a")];
        node.write(vec![samples::series(&labels, [this_second_ms()])])
    };
    node.await_that("an election", || write("r1").0 == 204 && elected(&node.client()).is_some());
    others.iter_mut().for_each(Varve::kill);

    let refusal = node.await_for("a refusal", || Some(write("r2")).filter(|it| it.0 != 204));
    assert!(refusal.0 == 503 && refusal.1.contains("cannot fail over"), "{refusal:?}");

    start_together(&mut others);
    node.await_that("an acknowledgement", || write("r2").0 == 204);
    assert_eq!(node.await_for("the status", || elected(&node.client())), "r2");
}

/// A node that deduplicates by the labels of the Prometheus Operator. It does not run yet.
fn operator_node(folder: &Path, failover_timeout: &str) -> Varve {
    let variables = [
        ("VARVE_HA_TRACKER_ENABLE", "true"),
        ("VARVE_HA_TRACKER_CLUSTER", "prometheus"),
        ("VARVE_HA_TRACKER_REPLICA", "prometheus_replica"),
        ("VARVE_HA_TRACKER_UPDATE_TIMEOUT_MS", "100ms"),
        ("VARVE_HA_TRACKER_FAILOVER_TIMEOUT_MS", failover_timeout),
    ];
    Varve::new(folder).with_variables(&variables)
}

fn hits(replica: &str, label: (&str, &str), sample: (i64, f64)) -> TimeSeries {
    let labels =
        [("__name__", "hits_total"), label, ("prometheus", "k8s"), ("prometheus_replica", replica)];
    let samples = vec![Sample { timestamp: sample.0, value: sample.1 }];
    TimeSeries { samples, ..samples::series(&labels, []) }
}

#[test]
fn a_failover_to_a_clock_that_is_ahead_resets_no_counter() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = operator_node(folder.path(), "1s").started();
    let start_ms = this_second_ms() - 60_000;
    let write = |replica: &str, second: i32, value: i32| {
        let sample = (start_ms + i64::from(second) * 1_000, f64::from(value));
        node.write(vec![hits(replica, ("job", "a"), sample)]).0 == 204
    };
    node.await_that("the first write", || write("k8s-0", 0, 100));
    // The counter grows by one a second, and the standby's clock is five seconds ahead.
    node.await_that("the failover", || {
        write("k8s-1", 1, 96) && elected(&node.client()).as_deref() == Some("k8s-1")
    });
    for second in 2..10 {
        node.await_that("a write", || write("k8s-1", second, 95 + second));
    }
    let values = node.await_for("the last sample", || {
        let series = node.client().matrix("hits_total[1h]", this_second_ms()).ok()?.pop()?;
        let values: Vec<String> = series.values.into_iter().map(|(_, value)| value).collect();
        (values.last()? == "104").then_some(values)
    });
    assert_eq!(values, ["100", "101", "102", "103", "104"]);
}

#[test]
fn the_backlog_of_a_newly_elected_replica_fills_an_outage() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = operator_node(folder.path(), "1s").started();
    let now_ms = this_second_ms();
    let write = |replica: &str, age_minutes: i64| {
        node.write(vec![hits(replica, ("job", "a"), (now_ms - age_minutes * 60_000, 1.0))]).0 == 204
    };
    node.await_that("the first writes", || write("k8s-0", 20) && write("k8s-0", 1));
    node.await_that("the failover", || {
        write("k8s-1", 0) && elected(&node.client()).as_deref() == Some("k8s-1")
    });
    for age_minutes in std::iter::once(0).chain((2..20).rev()) {
        node.await_that("a write", || write("k8s-1", age_minutes));
    }
    node.await_that("a sample for each minute", || {
        let series = node.client().matrix("hits_total[1h]", now_ms);
        series.is_ok_and(|series| series.first().is_some_and(|it| it.values.len() == 21))
    });
}

#[test]
fn the_status_reports_a_relay_that_mixes_senders() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = operator_node(folder.path(), "1m").started();
    let mixed = ["k8s-0", "k8s-1"].map(|it| hits(it, ("job", it), (this_second_ms(), 1.0)));
    node.await_text("through its own relay", || {
        node.write(mixed.to_vec());
        node.command_output(&["cluster", "status"])
    });
    node.await_text("replica `k8s-0` of HA cluster `k8s` and replica `k8s-1`", || node.log());
}

#[test]
fn the_first_election_and_a_restart_skip_no_samples() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = operator_node(folder.path(), "5m").started();
    let start_ms = this_second_ms() - 60_000;
    for second in 0..4 {
        if second == 2 {
            node.kill();
            node.start();
        }
        for replica in ["k8s-0", "k8s-1"] {
            let series = hits(replica, ("job", "a"), (start_ms + second * 1_000, 1.0));
            node.await_that("a write", || node.write(vec![series.clone()]).0 == 204);
        }
    }
    let stored = node.await_for("the series", || {
        node.client().matrix("hits_total[1h]", this_second_ms()).ok()?.pop()
    });
    assert_eq!(stored.values.len(), 4);
}

/// The requests that two senders make after each scrape.
///
/// Spaces separate requests, and commas separate series. Each series is one label, in which `#` stands for the timestamp.
struct Senders {
    elected: &'static str,
    standby: &'static str,
    /// The tenant's entry in the limits file.
    limits: &'static str,
    /// With two gateways, each sender has its own.
    gateways: usize,
}

const DISTINCT_SENDERS: [Senders; 2] = [
    // Two shards.
    Senders { elected: "job=a", standby: "job=b", limits: "", gateways: 2 },
    // Two clusters with one name. This takes the longest to detect, so a healthy pair would be reported first.
    Senders { elected: "cluster=eu", standby: "cluster=eu cluster=us", limits: "", gateways: 1 },
];

/// Some standbys omit the series that are stored, because these alone would prevent a warning.
const HEALTHY_PAIRS: [Senders; 4] = [
    // Churn, a drop rule that only the elected replica has, and a standby that scrapes itself.
    Senders {
        elected: "pod=#",
        standby: "pod=#,pod=brief-#,job=debug job=self",
        limits: "",
        gateways: 2,
    },
    Senders {
        elected: "job=a job=b",
        standby: "job=b",
        limits: "max_global_series_per_metric: 1",
        gateways: 1,
    },
    Senders {
        elected: "job=a job=debug",
        standby: "job=debug",
        limits: "metric_relabel_configs: [{source_labels: [job], regex: debug, action: drop}]",
        gateways: 1,
    },
    Senders {
        elected: "job=a job=b job=c",
        standby: "job=a job=b job=c",
        limits: "ingestion_rate: 1, ingestion_burst_size: 2",
        gateways: 2,
    },
];

impl Senders {
    /// Starts a node, and the second gateway if there is one.
    fn start(&self, folder: &Path) -> Vec<Varve> {
        let limits = folder.join("limits.yml");
        let address = free_address();
        let node = operator_node(folder, "5m")
            .listening(&address)
            .with_variable("VARVE_CLUSTER_PEERS", &address)
            .with_variable("VARVE_INGESTER_PARTITIONS", "1")
            .with_variable("VARVE_LIMITS_FILE", &limits.display().to_string());
        let text = format!("overrides:\n  anonymous: {{{}}}", self.limits);
        fs::write(&limits, text).expect("the folder is writable");
        let mut nodes = vec![node.started()];
        if self.gateways > 1 {
            let gateway = nodes[0].beside(&folder.join("gateway"), "gateway");
            nodes.push(gateway.started());
        }
        nodes
    }

    /// Sends the samples of one scrape. Like Prometheus, it does not retry a request that exceeds a limit.
    fn write(&self, nodes: &[Varve], timestamp_ms: i64) {
        let replicas = [("k8s-0", self.elected), ("k8s-1", self.standby)];
        for ((replica, requests), node) in replicas.into_iter().zip(nodes.iter().cycle()) {
            for request in requests.replace('#', &timestamp_ms.to_string()).split(' ') {
                let labels = request.split(',').filter_map(|label| label.split_once('='));
                let series: Vec<_> =
                    labels.map(|it| hits(replica, it, (timestamp_ms, 1.0))).collect();
                node.await_that("a write", || match node.write(series.clone()).0 {
                    400 | 429 => !self.limits.is_empty(),
                    status => status == 204,
                });
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_status_reports_shards_and_clusters_with_one_name_but_no_healthy_pair() {
    let folder = tempfile::tempdir().expect("there is room");
    let senders: Vec<_> = DISTINCT_SENDERS.into_iter().chain(HEALTHY_PAIRS).collect();
    let numbered = senders.iter().enumerate();
    let clusters: Vec<_> =
        numbered.map(|(at, it)| it.start(&folder.path().join(at.to_string()))).collect();
    let (distinct, healthy) = clusters.split_at(DISTINCT_SENDERS.len());
    let warns = |node: &Varve| node.log().contains("ha_series_dropped");
    let start_ms = this_second_ms();
    let mut written_ms = 0;
    let reported = await_for("the warnings", 2 * TIMEOUT, || {
        let now_ms = this_second_ms();
        if std::mem::replace(&mut written_ms, now_ms) == now_ms {
            return None;
        }
        // The audit waits for up to three minutes of samples, so they begin in the past and advance 40 times as fast.
        let timestamp_ms = start_ms - 110 * 60_000 + (now_ms - start_ms) * 40;
        for (pair, nodes) in senders.iter().zip(&clusters) {
            pair.write(nodes, timestamp_ms);
        }
        distinct.iter().all(|nodes| nodes.iter().any(warns)).then_some(())
    });
    let logs: String = distinct.iter().flatten().map(Varve::log).collect();
    assert!(reported.is_some(), "{logs}");
    assert!(logs.contains("(sent by 127."), "{logs}");
    for nodes in distinct {
        let node = &nodes[0];
        node.await_text("$(SHARD)", || node.command_output(&["cluster", "status"]));
        let series = node.client().matrix("hits_total[3h]", this_second_ms());
        assert_eq!(series.expect("the node answers queries").len(), 1);
    }
    for node in distinct.iter().flatten() {
        let (_, page) = node.get("/metrics");
        let mut discarded =
            page.lines().filter(|it| it.starts_with("varve_gateway_discarded_total"));
        assert_eq!(discarded.find(|it| !it.ends_with(" 0")), None, "probes are not samples");
    }
    for node in healthy.iter().flatten() {
        assert!(!warns(node), "{}", node.log());
    }
}
