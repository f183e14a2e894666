//! Shards give the results of one pass, the same bits wherever they run, and survive every failure of a peer.

mod ranges;

use std::sync::Weak;
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use chassis::grpc::{Dialer, GrpcServer, mount};
use cluster::FragmentMessage;
use cluster::client::FragmentStream;
use cluster::shards::{
    QuerierId, QuerierPeers, QuerierService, RegistryClient, ShardRequest, ShardRunner,
};
use cluster::{NodeLocation, Topology, TopologyWatch};
use futures::stream::StreamExt;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use promql::op::RemainingLimits;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);
/// So long that a healthy peer is never late, even on an overloaded machine.
const QUERY_TIMEOUT_MS: i64 = 2 * 3_600_000;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const SUM: &str = "sum by (code) (increase(http_total[2d]))";

/// A querier that makes as many shards as it can.
struct Sharded {
    querier: Querier,
    context: Context,
    /// Those of its peers.
    servers: Vec<GrpcServer>,
}

/// A peer that does not deliver.
#[derive(Debug)]
enum FailingPeer {
    Overloaded,
    /// Sends everything that this runner does, except the end.
    CutOff(Weak<dyn ShardRunner>),
    /// Never responds. Keeps the limits of each call, and whether it is still open.
    Hanging(Mutex<Vec<(RemainingLimits, Weak<()>)>>),
}

#[async_trait]
impl ShardRunner for FailingPeer {
    async fn run(
        &self,
        request: ShardRequest,
        limits: RemainingLimits,
    ) -> Result<FragmentStream, Failure> {
        match self {
            Self::Overloaded => Err(Failure::new(FailureKind::Unavailable, "err-varve-test", "no")),
            Self::CutOff(runner) => {
                let messages = runner.upgrade().unwrap().run(request, limits).await?;
                let is_end = |message: &_| matches!(message, Ok(FragmentMessage::End { .. }));
                Ok(messages.filter(move |message| std::future::ready(!is_end(message))).boxed())
            }
            Self::Hanging(calls) => {
                let open = Arc::new(());
                calls.lock().push((limits, Arc::downgrade(&open)));
                std::future::pending().await
            }
        }
    }
}

impl FailingPeer {
    fn runner(self: &Arc<Self>) -> Option<Weak<dyn ShardRunner>> {
        Some(Arc::<Self>::downgrade(self))
    }

    fn calls(&self) -> Vec<(RemainingLimits, Weak<()>)> {
        let Self::Hanging(calls) = self else { return vec![] };
        calls.lock().clone()
    }
}

impl Sharded {
    fn new(sides: &Sides, config: Config) -> Self {
        let context = Context::new(Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000)));
        let config =
            Config { features: vec![features(false).to_owned()], shard_rollups: 1, ..config };
        let config = Config { timeout_ms: QUERY_TIMEOUT_MS, ..config };
        let client: Arc<dyn IngesterReader> = Arc::<MemoryIngesters>::clone(&sides.ingesters);
        let querier = Querier::new(config, &context, client, Some(sides.opened.clone())).unwrap();
        Self { querier, context, servers: vec![] }
    }

    /// Gives it peers on loopback. One without a runner was downgraded to a version that does not know the call.
    async fn with_peers(mut self, runners: Vec<Option<Weak<dyn ShardRunner>>>) -> Self {
        let topology = TopologyWatch::new(Topology::default());
        let count = runners.len() as u64;
        // Node 0 only keeps the list of queriers.
        let registry: Weak<dyn ShardRunner> = Weak::<FailingPeer>::new();
        for (runner, node) in runners.into_iter().zip(1..).chain([(Some(registry), 0)]) {
            let address = "127.0.0.1:0".parse().unwrap();
            let server = GrpcServer::bind(address, None, &self.context).await.unwrap();
            server.install(runner.map_or_else(Router::new, |runner| {
                let service = QuerierService::default();
                service.set_topology(topology.clone());
                service.serve(runner);
                mount(Router::new(), service.server())
            }));
            let address = server.local_address().to_string();
            let location = NodeLocation { address, zone: String::new() };
            topology.update(|topology| drop(topology.nodes.insert(node, location)));
            self.servers.push(server);
        }
        let dialer = Dialer::new(self.context.tasks.clone(), None);
        let registry = RegistryClient::new(topology.clone(), dialer.clone());
        for node in 1..=count {
            registry.register(&QuerierId::Node(node)).await;
        }
        self.querier.spread_over(QuerierPeers::new(topology, None, dialer));
        self
    }

    fn metric(&self, series: &str) -> u64 {
        let mut page = String::new();
        prometheus_client::encoding::text::encode(&mut page, &self.context.metrics.lock()).unwrap();
        let value = page.lines().find_map(|line| line.strip_prefix(series));
        value.map_or(0, |value| value.trim().parse().unwrap())
    }

    fn shards(&self, outcome: &str) -> u64 {
        self.metric(&format!("varve_querier_shards_total{{outcome=\"{outcome}\"}}"))
    }

    async fn await_memory_released(&self) {
        await_until(|| self.metric("varve_querier_memory_bytes") == 0).await;
    }
}

async fn await_until(holds: impl Fn() -> bool + Send + Sync) {
    let polling = async {
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        while !holds() {
            ticks.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, polling).await.unwrap();
}

/// Four times the usual series, so that each metric has enough shards to be spread.
fn many_series(seed: i64) -> History {
    let mut series = vec![];
    for copy in ["0", "1", "2", "3"] {
        for (number, mut of) in history(seed).series.into_iter().enumerate() {
            of.labels = Labels::from_pairs(of.labels.iter().chain([("copy", copy)]));
            // Some are only in the partitions.
            of.numbers.retain(|(t, _)| copy != "2" || number % 3 != 0 || *t > MIDNIGHT * 1000);
            series.push(of);
        }
    }
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    History { series, seed }
}

/// An instant query an hour after midnight.
fn instant(path: &str, query: &str, more: &[(&str, &str)]) -> Request {
    let mut parameters =
        vec![("query", query.to_owned()), ("time", (MIDNIGHT + 3_600).to_string())];
    parameters.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
    get(path, &parameters)
}

async fn ask(querier: &Querier, query: &str, more: &[(&str, &str)]) -> Value {
    let (status, body) = answer(querier, instant("/api/v1/query", query, more)).await;
    assert_eq!(status, 200, "{query}: {}", text(&body));
    json(&body)
}

/// Aggregations whose results do not depend on the order of equal values.
fn aggregated_query() -> impl Strategy<Value = String> {
    let outer = vec!["", "", "sum", "avg by (code)", "count without (copy)", "min"];
    // Buckets that cancel each other would be present or absent, depending on rounding.
    let inner = query().prop_filter("no negative buckets", |it| !it.contains("delta(latency"));
    (select(outer), inner).prop_map(|(outer, query)| format!("{outer}({query})"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2))]
    #[test]
    #[ignore = "slow"]
    fn shards_give_the_results_of_one_pass_and_the_same_bits_on_peers(
        seed in 0..1_000_i64,
        queries in proptest::collection::vec((aggregated_query(), steps()), 20),
        is_late in proptest::bool::ANY,
    ) {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        runtime.worker_threads(2).enable_all().build().unwrap().block_on(async {
            let sides = archived(&many_series(seed), |labels, t| {
                let is_one_series = labels.get("copy") == Some("1");
                is_late && is_one_series && days().last() == Some(Day::of(t)) && t % 7 == 0
            }).await;
            let [local, spread, peer] = [(); 3].map(|()| Sharded::new(&sides, Config::default()));
            let spread = spread.with_peers(vec![Some(peer.querier.shard_runner())]).await;
            let fixed = [
                SUM,
                "count_values(\"v\", count_over_time(up[1d]))",
                "max(topk(3, up))",
                "stdvar(avg_over_time(up[1d]))",
                "avg(increase(latency[1d]))",
            ];
            let fixed = fixed.map(|query| (query.to_owned(), (-3_600, 3, 3_600)));
            for (query, (start, steps, step)) in fixed.iter().chain(&queries) {
                let request = || range(query, *start, *steps, *step);
                let (status, expected) = answer(&sides.divided, request()).await;
                let found = answer(&local.querier, request()).await;
                prop_assert_eq!(found.0, status, "{} {}", query, text(&found.1));
                prop_assert!(
                    is_close(&json(&found.1), &json(&expected)),
                    "{}:\n{}\n{}", query, text(&found.1), text(&expected)
                );
                prop_assert_eq!(answer(&spread.querier, request()).await, found, "{}", query);
            }
            prop_assert!(local.shards("local") > 0 && spread.shards("remote") > 0);
            Ok::<_, TestCaseError>(())
        })?;
    }
}

#[tokio::test]
async fn series_and_statistics_are_the_same_and_explain_and_trace_show_the_shards() {
    let sides = archived(&many_series(1), |_, _| false).await;
    for day in days().take(3) {
        sides.archive.expire(Tier::Raw, day).await;
    }
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    let [sharded, peer] = [(); 2].map(|()| Sharded::new(&sides, Config::default()));
    let sharded = sharded.with_peers(vec![Some(peer.querier.shard_runner())]).await;
    for query in ["rate(http_total[2d])", "rate(latency[2d])", "mad_over_time(up[2d])"] {
        let stats = [("stats", "all")];
        let mut both =
            [ask(&sharded.querier, query, &stats).await, ask(&sides.divided, query, &stats).await];
        for answer in &mut both {
            answer["data"]["stats"]["timings"].take();
        }
        assert_eq!(both[0], both[1], "{query}");
    }

    let (_, plan) = answer(&sharded.querier, instant("/api/v1/query_explain", SUM, &[])).await;
    let shards = json(&plan)["data"]["stages"][0]["shards"].take();
    let shards = shards.as_array().unwrap();
    let remote = shards.iter().filter(|shard| shard["node"] == 1).count();
    assert!(shards.len() >= 8 && remote.abs_diff(shards.len() - remote) <= 1, "{shards:?}");
    let trace = ask(&sharded.querier, SUM, &[("trace", "1")]).await["trace"].to_string();
    assert_eq!(trace.matches("ShardExec").count(), shards.len(), "{trace}");
    assert_eq!(trace.matches("on node 1").count(), remote, "{trace}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_failing_peer_costs_a_local_retry() {
    let sides = archived(&many_series(2), |_, _| false).await;
    let healthy = Sharded::new(&sides, Config::default());
    let expected = ask(&healthy.querier, SUM, &[]).await;
    let failing = [FailingPeer::Overloaded, FailingPeer::CutOff(healthy.querier.shard_runner())];
    let failing = failing.map(Arc::new);
    for peer in &failing {
        let sharded = Sharded::new(&sides, Config::default()).with_peers(vec![peer.runner()]).await;
        assert_eq!(ask(&sharded.querier, SUM, &[]).await, expected, "{peer:?}");
        assert!(sharded.shards("retried") > 0 && sharded.shards("remote") == 0, "{peer:?}");
    }

    // Of an older version, without a querier, and down.
    let gone = Arc::new(FailingPeer::Overloaded).runner();
    let sharded = Sharded::new(&sides, Config::default());
    let sharded = sharded.with_peers(vec![None, gone, failing[0].runner()]).await;
    sharded.servers[2].drain(TIMEOUT).await;
    assert_eq!(ask(&sharded.querier, SUM, &[]).await, expected);
    let retried = sharded.shards("retried");
    assert_eq!(ask(&sharded.querier, SUM, &[]).await, expected);
    assert!(retried > 0 && sharded.shards("retried") == retried, "they are skipped now");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_frozen_peer_is_hedged_long_before_its_call_times_out_and_then_skipped() {
    let sides = archived(&many_series(2), |_, _| false).await;
    let expected = ask(&Sharded::new(&sides, Config::default()).querier, SUM, &[]).await;
    let peer = Arc::new(FailingPeer::Hanging(Mutex::default()));
    let sharded = Sharded::new(&sides, Config::default()).with_peers(vec![peer.runner()]).await;
    // The call times out after 90 seconds.
    let parameters = [("timeout", "3m")];
    let hedged = tokio::time::timeout(TIMEOUT, ask(&sharded.querier, SUM, &parameters));
    assert_eq!(hedged.await.unwrap(), expected);
    let retried = sharded.shards("retried");
    assert_eq!(ask(&sharded.querier, SUM, &parameters).await, expected);
    assert!(retried > 0 && sharded.shards("retried") == retried, "it is skipped now");
}

#[tokio::test]
#[ignore = "slow"]
async fn limits_and_cancellation_reach_the_peers() {
    let sides = archived(&many_series(3), |_, _| false).await;
    let peer = Arc::new(FailingPeer::Hanging(Mutex::default()));
    let config = Config { query_memory_bytes_max: 77 << 20, ..Config::default() };
    let sharded = Sharded::new(&sides, config).with_peers(vec![peer.runner()]).await;
    let is_closed = || peer.calls().iter().all(|(_, open)| open.strong_count() == 0);
    tokio::select! {
        answer = ask(&sharded.querier, SUM, &[]) => panic!("{answer}"),
        () = await_until(|| !peer.calls().is_empty()) => {}
    }
    await_until(is_closed).await;
    sharded.await_memory_released().await;
    let (limits, _) = peer.calls()[0];
    assert_eq!(limits.memory_bytes_max, 77 << 20);
    assert!(limits.time <= Duration::from_secs(3_600), "half of the timeout: {limits:?}");

    // A short timeout leaves enough time to compute its shards here.
    let found = ask(&sharded.querier, SUM, &[("timeout", "20s")]).await;
    assert!(is_close(&found, &ask(&sides.divided, SUM, &[]).await), "{found}");
    await_until(is_closed).await;
    let retried = sharded.shards("retried");
    assert_eq!(ask(&sharded.querier, SUM, &[("timeout", "20s")]).await, found);
    assert_eq!(sharded.shards("retried"), retried, "it is skipped now");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_query_whose_shards_exceed_its_memory_limit_runs_without_them() {
    // The answers of some 30 shards take half a MiB each. All are kept until the last one has ended, so they exceed the
    // limit even if the shards run one at a time.
    const QUERY: &str = r#"sum_over_time(count({__name__=~"up|http_total"})[18h:1s] offset 135m)"#;
    let sides = archived(&many_series(4), |_, _| false).await;
    let expected = ask(&sides.divided, QUERY, &[]).await;
    for (query_memory_bytes_max, fits) in [(256 << 20, true), (12 << 20, false)] {
        let sharded = Sharded::new(&sides, Config { query_memory_bytes_max, ..Config::default() });
        let found = ask(&sharded.querier, QUERY, &[("trace", "1")]).await;
        assert_eq!(found["data"]["result"], expected["data"]["result"]);
        // The metric counts the shards that have started. The trace shows them only if all have ended.
        assert!(sharded.shards("local") > 0);
        let trace = found["trace"].to_string();
        assert_eq!(trace.contains("ShardExec"), fits, "{trace}");
        sharded.await_memory_released().await;
    }
}

#[tokio::test]
async fn shards_keep_to_the_memory_limit() {
    let sides = archived(&many_series(4), |_, _| false).await;
    let config = Config { query_memory_bytes_max: 1 << 20, ..Config::default() };
    let sharded = Sharded::new(&sides, config);
    let small = || range("sum_over_time(count(up)[50m:5m])", -4_500, 1, 300);
    assert_eq!(answer(&sharded.querier, small()).await, answer(&sides.divided, small()).await);
    let (status, body) = answer(&sharded.querier, range("http_total", -DAY, 10_000, 8)).await;
    assert!(status == 422 && text(&body).contains("--query.memory-bytes-max"), "{}", text(&body));
    assert!(sharded.shards("local") > 0);
    drop(body);
    sharded.await_memory_released().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn short_lived_series_of_remote_shards_cost_their_samples() {
    // Each series has a value at 15 of 3,960 steps. Dense rows take 63 MB, half of it from the peer.
    const QUERY: &str = "sum(count_over_time(reads[22h:20s] offset 2h))";
    let mut history = history(1);
    history.series.extend((0..2_000_i64).map(|pod| {
        let labels = labels(&[("__name__", "reads"), ("pod", &pod.to_string())]);
        MemorySeries::of_numbers(labels, vec![((MIDNIGHT - 7_200 - pod * 30) * 1000, 1.0)])
    }));
    history.series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    let sides = archived(&history, |_, _| false).await;
    let config = Config { query_memory_bytes_max: 24 << 20, ..Config::default() };
    let peer = Sharded::new(&sides, config.clone());
    let runners = vec![Some(peer.querier.shard_runner())];
    let sharded = Sharded::new(&sides, config).with_peers(runners).await;
    let found = ask(&sharded.querier, QUERY, &[("trace", "1")]).await;
    assert_eq!(found["data"]["result"][0]["value"][1], "30000");
    // Shards that exceed the limit would be retried locally, or replaced by one pass.
    assert!(found["trace"].to_string().contains("on node 1"), "{found}");
    assert_eq!(sharded.shards("retried"), 0);
    sharded.await_memory_released().await;
    peer.await_memory_released().await;
}
