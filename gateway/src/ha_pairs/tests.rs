//! Writes of HA pairs over HTTP, with partitions in memory and a leader of the meta group that says what it is told to.

use std::collections::BTreeMap;

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use axum::http::{Request, header};
use chassis::Context;
use chassis::grpc::Dialer;
use chassis::problems::ProblemKind;
use cluster::client::HaPairsNode;
use cluster::origins::{OriginSample, OriginTable};
use cluster::{Topology, TopologyWatch};
use model::clock::ManualClock;
use prost::Message;
use testkit::remote_write::v2::request_v2;
use testkit::remote_write::{Metadata, WriteRequest, body, series, snappy};
use tonic::Status;
use tower::ServiceExt;

use super::*;
use crate::partitions::Partitions;
use crate::{Config, Gateway};

const MEDIA_TYPE_V2: &str = "application/x-protobuf;proto=io.prometheus.write.v2.Request";

/// Elects whoever is heard first, and after that whom a test wants.
#[derive(Debug, Default)]
pub(crate) struct Leader {
    origins: Mutex<OriginTable>,
    elections: Mutex<BTreeMap<HaPair, HaElection>>,
    is_away: Mutex<bool>,
}

struct Bench {
    context: Context,
    partitions: Arc<Partitions>,
    leader: Arc<Leader>,
    gateway: Gateway,
}

impl Leader {
    /// Another replica takes over in cluster `a`.
    fn elect(&self, replica: &str, covered_ms: i64) {
        for election in self.elections.lock().values_mut() {
            election.replica = replica.into();
            (election.term, election.covered_ms) = (election.term + 1, Some(covered_ms));
        }
    }

    fn check(&self) -> Result<(), Status> {
        if *self.is_away.lock() { Err(Status::unavailable("it is away")) } else { Ok(()) }
    }
}

#[async_trait]
impl HaPairsNode for Leader {
    async fn report(&self, report: HaReport) -> Result<Vec<Option<HaPairStatus>>, Status> {
        self.check()?;
        let answer = |HaSighting { pair, replicas, newest_ms }: HaSighting| {
            let first = || HaElection {
                replica: Arc::clone(&replicas[0].name),
                term: 1,
                since_ms: 0,
                covered_ms: None,
            };
            let election = self.elections.lock().entry(pair).or_insert_with(first).clone();
            Some(HaPairStatus { election, silence: Duration::ZERO, newest_ms })
        };
        Ok(report.sightings.into_iter().map(answer).collect())
    }

    async fn list(&self) -> Result<Vec<(HaPair, HaPairStatus)>, Status> {
        self.check()?;
        let silence = Duration::from_secs(7);
        let status = |(pair, election): (&HaPair, &HaElection)| {
            let status = HaPairStatus { election: election.clone(), silence, newest_ms: None };
            (pair.clone(), status)
        };
        Ok(self.elections.lock().iter().map(status).collect())
    }

    async fn compare(&self, gateway: u64, samples: &[OriginSample]) -> Result<Vec<u64>, Status> {
        self.check()?;
        Ok(self.origins.lock().compare(gateway, samples))
    }
}

impl Bench {
    fn new() -> Self {
        Self::with(HaTrackerConfig { enable: true, ..HaTrackerConfig::default() })
    }

    fn with(ha_tracker: HaTrackerConfig) -> Self {
        let clock = Arc::new(ManualClock::new(100_000));
        let (context, partitions) = (Context::new(clock), Partitions::new(2));
        let config = Config { ha_tracker, ..Config::default() };
        let gateway = Gateway::new(config, &context, partitions.client()).unwrap();
        let leader = Arc::new(Leader::default());
        let local = Some((1, Arc::<Leader>::clone(&leader) as _));
        let topology = TopologyWatch::new(Topology::default());
        let dialer = Dialer::new(context.tasks.clone(), None);
        gateway.elect_ha_replicas(HaPairsClient::new(topology, local, dialer));
        Self { context, partitions, leader, gateway }
    }

    /// Status and text of an answer, and how many samples it says are written.
    async fn post(&self, media_type: &str, body: Vec<u8>) -> (u16, String, Option<String>) {
        let request = Request::post("/api/v1/write").header(header::CONTENT_TYPE, media_type);
        let request = request.body(Body::from(body)).unwrap();
        let response = self.gateway.router().oneshot(request).await.unwrap();
        let written = response.headers().get("x-prometheus-remote-write-samples-written");
        let written = written.map(|value| value.to_str().unwrap().to_owned());
        let status = response.status().as_u16();
        let text = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        (status, String::from_utf8(text.to_vec()).unwrap(), written)
    }

    /// Writes a sample a second of a series with these labels.
    async fn write(&self, labels: &[(&str, &str)], seconds: &[i64]) -> u16 {
        let one = |second: &i64| series(labels, &[(second * 1_000, 1.0)]);
        let timeseries = seconds.iter().map(one).collect();
        let request = WriteRequest { timeseries, metadata: vec![] };
        self.post("application/x-protobuf", body(&request)).await.0
    }

    async fn write_as(&self, replica: &str, seconds: &[i64]) -> u16 {
        self.write(&[("__name__", "up"), ("__replica__", replica), ("cluster", "a")], seconds).await
    }

    /// Series and seconds of all that is stored.
    fn stored(&self) -> Vec<(String, i64)> {
        let stored = self.partitions.stored().into_iter();
        let name = |series: String| series.trim_start_matches("anonymous ").to_owned();
        stored.map(|(series, t, _)| (name(series), t / 1_000)).collect()
    }

    fn seconds(&self) -> Vec<i64> {
        self.stored().into_iter().map(|(_, second)| second).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn the_elected_replica_is_stored_and_everybody_is_told_so() {
    let bench = Bench::new();
    let with =
        |labels: &[(&'static str, &'static str)]| [&[("__name__", "up")][..], labels].concat();
    let mut stored = Vec::new();
    for (second, labels, series) in [
        (1, with(&[]), Some(r#"{__name__="up"}"#)),
        (2, with(&[("cluster", "a")]), Some(r#"{__name__="up", cluster="a"}"#)),
        (3, with(&[("__replica__", "r1")]), Some(r#"{__name__="up", __replica__="r1"}"#)),
        (
            4,
            with(&[("__replica__", "r1"), ("cluster", "a")]),
            Some(r#"{__name__="up", cluster="a"}"#),
        ),
        (5, with(&[("__replica__", "r2"), ("cluster", "a")]), None),
        (
            6,
            with(&[("__replica__", "r2"), ("cluster", "b")]),
            Some(r#"{__name__="up", cluster="b"}"#),
        ),
        // The cache knows the series by the same bytes.
        (
            7,
            with(&[("__replica__", "r1"), ("cluster", "a")]),
            Some(r#"{__name__="up", cluster="a"}"#),
        ),
    ] {
        assert_eq!(bench.write(&labels, &[second]).await, 204, "{labels:?}");
        stored.extend(series.map(|series| (series.to_owned(), second)));
        stored.sort();
        assert_eq!(bench.stored(), stored, "{labels:?}");
    }
    let labels = [("__name__", "up"), ("__replica__", "r2"), ("cluster", "a")];
    let timeseries = vec![series(&labels, &[(8_000, 1.0), (9_000, 1.0)])];
    let request = request_v2(&WriteRequest { timeseries, metadata: vec![] });
    let told = bench.post(MEDIA_TYPE_V2, snappy(&request.encode_to_vec())).await;
    assert_eq!(told, (204, String::new(), Some("2".to_owned())), "its sender loses nothing");
    assert_eq!(bench.stored(), stored);
}

#[tokio::test(start_paused = true)]
async fn a_pair_with_only_a_replica_label_is_reported_unless_it_has_a_default_cluster() {
    for (enable, replica, default_cluster, seconds) in [
        (false, "replica", None, vec![1, 3, 2]),
        (true, "__replica__", None, vec![1, 3, 2]),
        (true, "replica", None, vec![1, 3, 2]),
        (true, "replica", Some("default".to_owned()), vec![1, 3]),
    ] {
        let replica = replica.to_owned();
        let bench = Bench::with(HaTrackerConfig {
            enable,
            replica,
            default_cluster,
            ..HaTrackerConfig::default()
        });
        for (replica, second) in [("a", 1), ("b", 2), ("a", 3)] {
            assert_eq!(
                bench.write(&[("__name__", "up"), ("replica", replica)], &[second]).await,
                204
            );
        }
        assert_eq!(bench.seconds(), seconds);
        let problem = bench.context.problems.current().remove(&ProblemKind::HaPairDuplicated);
        let names_flag = problem.map(|text| text.contains("--ha-tracker.default-cluster"));
        assert_eq!(names_flag, (seconds.len() == 3).then_some(true));
    }
}

#[tokio::test(start_paused = true)]
async fn zstd_requests_are_deduplicated_and_recovered() {
    let bench = Bench::new();
    let write = async |replica: &str, second: i64| {
        let labels = [("__name__", "up"), ("__replica__", replica), ("cluster", "a")];
        let timeseries = vec![series(&labels, &[(second * 1_000, 1.0)])];
        let message = WriteRequest { timeseries, metadata: vec![] }.encode_to_vec();
        let body = zstd::bulk::compress(&message, 1).unwrap();
        assert_eq!(bench.post("application/x-protobuf", body).await.0, 204);
    };
    write("r1", 1).await;
    write("r2", 2).await;
    assert_eq!(bench.seconds(), [1]);
    bench.leader.elect("r2", 1_000);
    while !bench.seconds().contains(&3) {
        write("r2", 3).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(bench.seconds(), [1, 2, 3]);

    let bomb = zstd::bulk::compress(&vec![0; (32 << 20) + 1], 1).unwrap();
    let (status, text, _) = bench.post("application/x-protobuf", bomb).await;
    assert!(status == 400 && text.contains("decoded size exceeds"), "{status} {text}");
}

#[tokio::test(start_paused = true)]
async fn metadata_passes_whoever_sends_it() {
    let bench = Bench::new();
    let metadata = Metadata { kind: 1, family: "up".to_owned(), ..Metadata::default() };
    let request = WriteRequest { timeseries: vec![], metadata: vec![metadata] };
    assert_eq!(bench.post("application/x-protobuf", body(&request)).await.0, 204);
    assert_eq!(bench.partitions.stored_metadata().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_sample_is_missing_after_a_change_over() {
    let bench = Bench::new();
    assert_eq!(bench.write_as("r1", &[1, 2]).await, 204);
    for second in 2..50 {
        assert_eq!(bench.write_as("r2", &[second]).await, 204);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(bench.seconds(), [1, 2]);
    bench.partitions.take_covered_ms();
    bench.leader.elect("r2", 2_000);
    // Until the next report, both are as before.
    while bench.write_as("r2", &[50]).await == 204 && !bench.seconds().contains(&50) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(bench.seconds(), (1..=50).collect::<Vec<_>>());
    let covered_ms = bench.partitions.take_covered_ms();
    assert!(covered_ms.iter().all(|covered_ms| *covered_ms == Some(2_000)), "{covered_ms:?}");
    assert_eq!(bench.write_as("r1", &[51]).await, 204);
    assert_eq!(bench.seconds().last(), Some(&50), "the first one is back, and is not needed");
}

#[tokio::test(start_paused = true)]
async fn without_the_leader_of_the_meta_group_the_last_election_holds() {
    let bench = Bench::new();
    assert_eq!(bench.write_as("r1", &[1]).await, 204);
    *bench.leader.is_away.lock() = true;
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert_eq!([bench.write_as("r1", &[2]).await, bench.write_as("r2", &[3]).await], [204; 2]);
    assert_eq!(bench.seconds(), [1, 2]);
    let labels = [("__name__", "up"), ("__replica__", "r1"), ("cluster", "b")];
    assert_eq!(bench.write(&labels, &[4]).await, 503, "nobody knows that pair");
    *bench.leader.is_away.lock() = false;
    assert_eq!(bench.write(&labels, &[4]).await, 204);
}

#[tokio::test(start_paused = true)]
async fn people_see_who_is_elected() {
    let bench = Bench::new();
    bench.write_as("r1", &[1]).await;
    let request = Request::get("/api/v1/status/ha").body(Body::empty()).unwrap();
    let response = bench.gateway.router().oneshot(request).await.unwrap();
    let text = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    let answer: serde_json::Value = serde_json::from_slice(&text).unwrap();
    let pair = &answer["data"]["pairs"][0];
    let shown = ["cluster", "replica", "electedAt", "lastSeen"];
    let shown = shown.map(|name| pair[name].as_str().unwrap());
    let times = ["1970-01-01T00:00:00.000Z", "1970-01-01T00:01:33.000Z"];
    assert_eq!(shown, ["a", "r1", times[0], times[1]]);
}

#[tokio::test(start_paused = true)]
async fn requests_that_mix_senders_cause_a_warning_until_they_stop() {
    for (senders, is_mixed) in [
        ([("a", "r2"), ("", "")], true),
        ([("a", "r2"), ("a", "r1")], true),
        ([("a", "r1"), ("a", "r2")], true),
        ([("", ""), ("a", "r1")], true),
        ([("a", "r2"), ("b", "r2")], true),
        ([("a", "r2"), ("scraped", "r2")], false),
        ([("a", "r1"), ("scraped", "r1")], false),
    ] {
        let bench = Bench::new();
        let labels = |(cluster, replica): (&'static str, &'static str)| {
            [("__name__", "up"), ("__replica__", replica), ("cluster", cluster)]
        };
        for elected in [("a", "r1"), ("b", "r2")] {
            assert_eq!(bench.write(&labels(elected), &[1]).await, 204);
        }
        tokio::time::sleep(2 * audit::INTERVAL).await;
        let timeseries = senders.map(|it| series(&labels(it), &[(2_000, 1.0)])).to_vec();
        let request = request_v2(&WriteRequest { timeseries, metadata: vec![] });
        assert_eq!(bench.post(MEDIA_TYPE_V2, snappy(&request.encode_to_vec())).await.0, 204);
        let problem = || bench.context.problems.current().remove(&ProblemKind::HaSeriesDropped);
        tokio::time::sleep(2 * audit::INTERVAL).await;
        assert_eq!(problem().is_some(), is_mixed, "{senders:?}");
        tokio::time::sleep(Duration::from_mins(6)).await;
        assert_eq!(problem(), None);
    }
}
