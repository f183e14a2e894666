//! An aggregation selects one range of a large selection at a time, in memory that does not grow with the series.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::execution::TaskContext;
use futures::TryStreamExt;
use model::failure::FailureCause;
use model::{Matcher, TenantId};
use promql::account::Account;
use promql::annotation::Annotation;
use promql::ast::{AggregateOp, Grouping, Span};
use promql::fragment::{Fragment, PartialAggregate, Selector, SeriesPage, StoredPart, Window};
use promql::grid::Grid;
use promql::op::{OpError, OperatorRuntime};

use super::*;

/// A query that records the memory that it is charged.
#[derive(Debug)]
struct QueryMemory {
    /// The limit is not enforced. It only decides which selections are held whole.
    bytes_max: usize,
    bytes: AtomicUsize,
    peak_bytes: AtomicUsize,
    /// The sum of all reservations, which measures the query's work.
    total_bytes: AtomicUsize,
    /// One large reservation is refused once `total_bytes` exceeds this.
    refusal_bytes: AtomicUsize,
}

impl QueryMemory {
    fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            bytes: AtomicUsize::new(0),
            peak_bytes: AtomicUsize::new(0),
            total_bytes: AtomicUsize::new(0),
            refusal_bytes: AtomicUsize::new(usize::MAX),
        })
    }

    /// Runs `fragment` for this query until its memory is released. Returns the number of samples that were read.
    async fn run(self: &Arc<Self>, client: &ArchiveClient, fragment: Fragment) -> u64 {
        let account = Account::of(Arc::<Self>::clone(self));
        let messages = client.run(Fragment { account, ..fragment }).await;
        let messages: Vec<FragmentMessage> = messages.unwrap().try_collect().await.unwrap();
        let Some(FragmentMessage::End { samples_read, .. }) = messages.last() else {
            panic!("{messages:?}");
        };
        await_until(|| self.bytes.load(Ordering::Relaxed) == 0).await;
        *samples_read
    }
}

impl OperatorRuntime for QueryMemory {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        let total_bytes = self.total_bytes.fetch_add(bytes, Ordering::Relaxed);
        if bytes > 4_096 && total_bytes > self.refusal_bytes.load(Ordering::Relaxed) {
            self.refusal_bytes.store(usize::MAX, Ordering::Relaxed);
            let id = FailureCause::QueryMemory.id();
            return Err(Failure::new(FailureKind::Unavailable, id, "no memory").into());
        }
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.peak_bytes.fetch_max(before + bytes, Ordering::Relaxed);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _samples: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn annotate(&self, _annotation: Annotation) {}

    fn remaining(&self) -> Option<RemainingLimits> {
        Some(RemainingLimits { time: TIMEOUT, memory_bytes_max: self.bytes_max })
    }
}

/// Pods with one sample each, spread over the archived days and the hours that the ingesters have.
fn pods(count: i32, name_bytes: usize) -> Vec<MemorySeries> {
    let pod = |pod: i32| {
        let name = format!("{:0name_bytes$x}", pod.wrapping_mul(0x1e37_79b9));
        let code = (pod % 7).to_string();
        let labels = labels(&[("__name__", "reads"), ("code", &code), ("pod", &name)]);
        let age = i64::from(pod) * (DAYS * DAY + HELD - 2) / i64::from(count);
        let sample = ((MIDNIGHT + HELD - 1 - age) * 1000, f64::from(pod) / 7.0);
        MemorySeries::of_numbers(labels, vec![sample])
    };
    let mut series: Vec<MemorySeries> = (0..count).map(pod).collect();
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    series
}

/// An archive with the days of `series` up to midnight, and the number of its samples.
async fn archive_of(series: &[MemorySeries]) -> (Archive, u64) {
    let clock = Arc::new(ManualClock::new(MIDNIGHT * 1000));
    let mut archive = FilledArchive::new(Arc::<ManualClock>::clone(&clock));
    for day in days() {
        archive.merge(day, series).await;
    }
    let opened = Archive::default();
    opened.set(ArchiveReader::new(archive.store, clock, 64 << 20));
    (opened, series.iter().filter(|it| it.numbers[0].0 <= MIDNIGHT * 1000).count() as u64)
}

/// A client without ingesters.
fn client_of(archive: &Archive, shard_rollups: usize) -> ArchiveClient {
    let context = Arc::new(TaskContext::default());
    let mut sharding = Sharding::new(shard_rollups, context, Arc::default());
    // With more threads, the peak would depend on how the shards overlap.
    sharding.threads = 1;
    let client = ArchiveClient::new(None, archive.clone());
    client.sharding.set(sharding).unwrap();
    client
}

/// The peak memory of `sum` over the archived days of `count` pods, with shards and without.
async fn peak_bytes(count: i32) -> [usize; 2] {
    let (archive, samples) = archive_of(&pods(count, 8)).await;
    let mut peaks = [Config::default().shard_rollups, 0];
    for peak in &mut peaks {
        let memory = QueryMemory::new(8 << 20);
        assert_eq!(memory.run(&client_of(&archive, *peak), sum()).await, samples);
        *peak = memory.peak_bytes.load(Ordering::Relaxed);
    }
    peaks
}

/// The fragment that returns all stored samples of `page`.
fn stored(page: SeriesPage) -> Fragment {
    let selector = Selector::new(vec![Matcher::equal("__name__", "reads")]);
    let range_ms = (DAYS * DAY + HELD) * 1000;
    let window = Window::Stored { range_ms, part: StoredPart::Page(page) };
    Fragment::new(TenantId::anonymous(), Grid::instant((MIDNIGHT + HELD) * 1000), selector, window)
}

fn sum() -> Fragment {
    let selector = Selector::new(vec![Matcher::equal("__name__", "reads")]);
    let window = Window::Instant { lookback_ms: DAYS * DAY * 1000 };
    let grid = Grid::instant(MIDNIGHT * 1000);
    let grouping = Grouping { is_without: false, labels: vec![] };
    let aggregate = PartialAggregate {
        op: AggregateOp::Sum,
        grouping,
        span: Span::default(),
        value_label: None,
    };
    let fragment = Fragment::new(TenantId::anonymous(), grid, selector, window);
    Fragment { aggregate: Some(aggregate), ..fragment }
}

#[tokio::test]
#[ignore = "slow"]
async fn the_memory_of_a_sum_grows_by_less_than_half_with_eight_times_the_series() {
    let [few, few_unsharded] = peak_bytes(10_000).await;
    let [many, many_unsharded] = peak_bytes(80_000).await;
    assert!(2 * many < 3 * few, "{few} and {many} bytes");
    assert!(many_unsharded > 4 * few_unsharded, "{few_unsharded} and {many_unsharded} bytes");
}

#[tokio::test]
#[ignore = "slow"]
async fn ranges_give_the_results_of_one_pass_and_the_same_bits_on_peers() {
    // The labels take more than the limit, and need more shards than run together.
    let mut series = history(1).series;
    series.extend(pods(4_000, 1_200));
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    let is_late = |labels: &Labels, _| labels.get("pod").is_some_and(|it| it.ends_with("00"));
    let mut sides = archived(&History { series: series.clone(), seed: 1 }, is_late).await;
    // Ingesters forget the series that have left them.
    let is_recent = |of: &MemorySeries| of.numbers.last().is_none_or(|(t, _)| *t > MIDNIGHT * 1000);
    series.retain(|of| is_recent(of) || is_late(&of.labels, 0));
    sides.ingesters = Arc::new(MemoryIngesters::of_series(2, series));
    sides.ingesters.give_up(MIDNIGHT * 1000, is_late);
    let config = Config { query_memory_bytes_max: 4 << 20, ..Config::default() };
    let [local, spread, peer] = [(); 3].map(|()| Sharded::new(&sides, config.clone()));
    let spread = spread.with_peers(vec![Some(peer.querier.shard_runner())]).await;
    for query in [
        "sum by (code) (sum_over_time(reads[5d]))",
        "stddev(quantile_over_time(0.5, reads[5d]))",
        "count_values(\"v\", count_over_time(reads[5d]))",
        "sum by (__name__) (last_over_time({__name__=~\"latency|reads|up\"}[5d]))",
    ] {
        let before = local.shards("local");
        let found = ask(&local.querier, query, &[]).await;
        let expected = ask(&sides.divided, query, &[]).await;
        assert!(is_close(&found, &expected), "{query}:\n{found}\n{expected}");
        assert!(local.shards("local") > before + 32, "{query}");
        assert_eq!(ask(&spread.querier, query, &[]).await, found, "{query}");
    }
    assert!(spread.shards("remote") > 32 && spread.shards("retried") == 0);

    let explain = instant("/api/v1/query_explain", "sum(max_over_time(reads[5d]))", &[]);
    let plan = json(&answer(&local.querier, explain).await.1);
    assert!(plan["data"]["stages"][0]["shards"].as_array().unwrap().len() > 32, "{plan}");
    // A result of single series needs all labels.
    let all = instant("/api/v1/query", "max_over_time(reads[5d]) < 0", &[]);
    let (status, body) = answer(&local.querier, all).await;
    assert!(status == 422 && text(&body).contains("--query.memory-bytes-max"), "{}", text(&body));
    drop(body);
    local.await_memory_released().await;
    peer.await_memory_released().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn ranges_whose_answers_exceed_the_memory_limit_run_one_at_a_time() {
    // The answer of each range takes half a MiB.
    const QUERY: &str = "sum_over_time(count(last_over_time(reads[5d]))[18h:1s] offset 135m)";
    let sides = archived(&History { series: pods(500, 4_000), seed: 1 }, |_, _| false).await;
    let config = Config { query_memory_bytes_max: 12 << 20, ..Config::default() };
    let sharded = Sharded::new(&sides, config);
    let found = ask(&sharded.querier, QUERY, &[("trace", "1")]).await;
    assert_eq!(found["data"]["result"], ask(&sides.divided, QUERY, &[]).await["data"]["result"]);
    let ended = found["trace"].to_string().matches("ShardExec").count() as u64;
    assert!(ended > 16 && sharded.shards("local") > ended, "{ended}");
    sharded.await_memory_released().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_late_lack_of_memory_does_not_repeat_the_ranges_that_were_merged() {
    let (archive, samples) = archive_of(&pods(16_000, 8)).await;
    let client = client_of(&archive, Config::default().shard_rollups);
    // With this limit, there are more than 100 ranges.
    let [undisturbed, refused] = [512 << 10; 2].map(QueryMemory::new);
    assert_eq!(undisturbed.run(&client, sum()).await, samples);
    let usual_bytes = undisturbed.total_bytes.load(Ordering::Relaxed);
    refused.refusal_bytes.store(usual_bytes / 5 * 4, Ordering::Relaxed);
    assert_eq!(refused.run(&client, sum()).await, samples);
    assert_eq!(refused.refusal_bytes.load(Ordering::Relaxed), usize::MAX);
    let total_bytes = refused.total_bytes.load(Ordering::Relaxed);
    assert!(2 * total_bytes < 3 * usual_bytes, "{total_bytes} instead of {usual_bytes} bytes");
    assert!(refused.peak_bytes.load(Ordering::Relaxed) < 2 << 20, "{refused:?}");
}

/// The trace of a sum whose recent rows take 60 % of its memory limit, and whose archived labels are too large to be held. The
/// recent series have the `codes`, by which the ranges are ordered.
async fn trace_with_recent_rows(codes: Range<i32>) -> String {
    const QUERY: &str = "sum(quantile_over_time(0.5, reads[5d]))";
    let series = |(pod, code): (i32, i32)| {
        let code = code.to_string();
        let labels = labels(&[("__name__", "reads"), ("code", &code), ("pod", &format!("r{pod}"))]);
        // With a power of two, tiles have no spare capacity, so a copy takes as much memory as they do.
        let samples = (1..=1_024).map(|at| ((MIDNIGHT + 3 * at) * 1000, f64::from(pod)));
        MemorySeries::of_numbers(labels, samples.collect())
    };
    let recent: Vec<MemorySeries> = (0..600).zip(codes.cycle()).map(series).collect();
    let ingesters = Arc::new(MemoryIngesters::of_series(2, recent.clone()));
    let messages = ingesters.run(stored(SeriesPage::default())).await.unwrap();
    let bytes = messages.map(|message| match message.unwrap() {
        FragmentMessage::Tile { tile, .. } => tile.get_array_memory_size(),
        FragmentMessage::Roster { .. } | FragmentMessage::End { .. } => 0,
    });
    let query_memory_bytes_max = bytes.collect::<Vec<_>>().await.iter().sum::<usize>() / 6 * 10;

    // The labels take a seventh of the limit.
    let mut series = pods(500, query_memory_bytes_max / 7 / 500);
    series.retain(|of| of.numbers[0].0 <= MIDNIGHT * 1000);
    series.extend(recent);
    series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
    let mut sides = archived(&History { series, seed: 1 }, |_, _| false).await;
    ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    sides.ingesters = ingesters;
    let sharded = Sharded::new(&sides, Config { query_memory_bytes_max, ..Config::default() });
    let found = ask(&sharded.querier, QUERY, &[("trace", "1")]).await;
    let expected = ask(&sides.whole, QUERY, &[]).await;
    assert!(is_close(&found["data"]["result"], &expected["data"]["result"]), "{found}");
    sharded.await_memory_released().await;
    found["trace"].to_string()
}

#[tokio::test]
#[ignore = "slow"]
async fn ranges_fit_beside_recent_rows_that_take_most_of_the_memory_limit() {
    let trace = trace_with_recent_rows(0..7).await;
    assert!(trace.contains("ShardExec"), "{trace}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_sum_runs_in_one_pass_if_the_recent_rows_of_one_range_cannot_be_copied() {
    let trace = trace_with_recent_rows(8..9).await;
    assert!(!trace.contains("ShardExec"), "{trace}");
}

#[tokio::test]
async fn a_page_is_not_charged_for_the_series_of_other_pages() {
    // The labels take 2 MB.
    let mut series = pods(500, 4_000);
    let (archive, _) = archive_of(&series).await;
    series.retain(|of| of.numbers[0].0 <= MIDNIGHT * 1000);
    series.sort_by(|a, b| a.labels.cmp(&b.labels));
    let page = SeriesPage { after: None, until: Some(series[15].labels.clone()) };
    for shard_rollups in [Config::default().shard_rollups, 0] {
        let memory = QueryMemory::new(1 << 20);
        assert_eq!(memory.run(&client_of(&archive, shard_rollups), stored(page.clone())).await, 16);
        assert!(memory.peak_bytes.load(Ordering::Relaxed) < 1 << 20, "{memory:?}");
    }
}
