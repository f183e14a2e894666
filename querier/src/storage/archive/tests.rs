//! Every request is answered twice: by ingesters that have all samples, and by others that have given a day to the
//! archive. Both answers are equal, to the bit.

mod cached_catalog;
pub(super) mod filled_archive;
mod lists;
mod merged;
mod refreshed;
mod tiers;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;

use ::archive::raw::compare_series;
use ::archive::select::ArchiveReader;
use axum::body::Body;
use axum::extract::Request;
use bytes::Bytes;
use chassis::Context;
use cluster::client::IngesterReader;
use model::clock::ManualClock;
use model::histogram::{BucketSpan, Side};
use model::{Clock, Day, Histogram, Labels, TimestampMs};
use promql::memory::MemorySeries;
use proptest::prelude::{ProptestConfig, Strategy, prop_assert, prop_assert_eq, proptest};
use proptest::test_runner::TestCaseError;
use prost::Message;
use proto::remote_read::{LabelMatcher, Query, ReadRequest, label_matcher};
use tower::util::ServiceExt;

use super::*;
use crate::testing::{MemoryIngesters, QUERIES, SERIES, labels, series};
use crate::{Config, Querier};
use filled_archive::FilledArchive;

/// The first midnight of 2026, in seconds: the last instant of the day that leaves the ingesters.
const MIDNIGHT: i64 = 1_767_225_600;

/// Seconds between two samples.
const STEP: i64 = 15;

/// So many samples lie on each side of midnight.
const SAMPLES: i64 = 40;

/// More than [`QUERIES`], for histograms and start timestamps.
const MORE_QUERIES: &[&str] = &[
    "latency",
    "rate(latency[1m])",
    "histogram_quantile(0.9, sum by (instance) (rate(latency[1m])))",
    "histogram_count(avg(latency))",
    "last_over_time(latency[2m]) - latency offset 1m",
    "increase(http_total[2m]) > 5",
    "sum(rate(http_total[3m])) by (instance)",
    "count({__name__=~\".+\"})",
    "timestamp(up)",
    "start_timestamp(http_total)",
    "resets(http_total[5m])",
    "gone_total",
];

/// These depend on the order of series, which is another in each number of partitions: some choose the first ones, and
/// others round a sum.
const ORDERED: [&str; 5] = ["stddev", "limitk", "topk", "bottomk", "(rate(http_total"];

/// Everything that was ever written, in the order of the archive.
#[derive(Debug, Clone)]
struct History {
    series: Vec<MemorySeries>,
    seed: i64,
}

/// Two queriers over the same history.
struct Sides {
    /// Over ingesters that have all of it.
    whole: Querier,
    /// Over ingesters and an archive.
    divided: Querier,
    ingesters: Arc<MemoryIngesters>,
    archive: FilledArchive,
    opened: Archive,
}

/// Whether something that happens to one of `every` samples happens to this one.
fn happens(seed: i64, labels: &Labels, t: TimestampMs, every: i64) -> bool {
    let text = labels
        .encoded()
        .iter()
        .fold(seed, |hash, byte| hash.wrapping_mul(31).wrapping_add(i64::from(*byte)));
    let mixed = text.wrapping_add(t / 1000).wrapping_mul(0x2545_f491_4f6c_dd1d);
    (mixed >> 33).rem_euclid(every) == 0
}

impl History {
    /// Some samples are missing, and some series end for a while.
    fn new(seed: i64) -> Self {
        let numbers = (0..SERIES).map(series).chain([labels(&[("__name__", "gone_total")])]);
        let numbers = numbers.enumerate().map(|(number, labels)| {
            let mut of = MemorySeries::of_numbers(labels, vec![]);
            let speed = i64::try_from(number + 1).unwrap();
            for (i, t) in times() {
                let is_gone = number == SERIES && t > MIDNIGHT * 1000;
                if is_gone || happens(seed, &of.labels, t, 7) {
                    continue;
                }
                let value = i32::try_from((i + SAMPLES) * speed % 97).unwrap();
                let is_stale = happens(seed + 1, &of.labels, t, 19);
                let value = if is_stale { model::sample::stale_nan() } else { f64::from(value) };
                of.numbers.push((t, value));
                if happens(seed + 2, &of.labels, t, 3) {
                    of.starts_ms.insert(t, t - 40_000);
                }
            }
            of
        });
        let histograms = ["a", "b"].map(|instance| {
            let labels = labels(&[("__name__", "latency"), ("instance", instance)]);
            let mut of = MemorySeries { labels, ..MemorySeries::default() };
            for (i, t) in times().filter(|(_, t)| !happens(seed, &of.labels, *t, 7)) {
                of.histograms.push((t, Arc::new(histogram((i + SAMPLES) % 60))));
            }
            of
        });
        let mut series: Vec<MemorySeries> = numbers.chain(histograms).collect();
        series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
        Self { series, seed }
    }

    /// What partitions still have of the day that they have given up, because it came late.
    fn is_latecomer(&self, labels: &Labels, t: TimestampMs) -> bool {
        happens(self.seed + 3, labels, t, 11)
    }

    /// What partitions have with another value than the archive.
    fn is_contradicted(&self, labels: &Labels, t: TimestampMs) -> bool {
        t <= MIDNIGHT * 1000
            && !self.is_latecomer(labels, t)
            && happens(self.seed + 4, labels, t, 13)
    }

    /// The same with other values where partitions and archive contradict each other.
    fn contradicted(&self) -> Self {
        let mut other = self.clone();
        for of in &mut other.series {
            for (t, value) in &mut of.numbers {
                *value = if self.is_contradicted(&of.labels, *t) { 1e6 } else { *value };
            }
        }
        other
    }

    /// What the archive has: no latecomers.
    fn archived(&self) -> Self {
        let mut archived = self.clone();
        for of in &mut archived.series {
            let is_there = |t| t > MIDNIGHT * 1000 || !self.is_latecomer(&of.labels, t);
            of.numbers.retain(|(t, _)| is_there(*t));
            of.histograms.retain(|(t, _)| is_there(*t));
        }
        archived
    }
}

fn times() -> impl Iterator<Item = (i64, TimestampMs)> {
    (-SAMPLES..=SAMPLES).map(|i| (i, (MIDNIGHT + i * STEP) * 1000))
}

fn histogram(observations: i64) -> Histogram {
    let observations = f64::from(i32::try_from(observations).unwrap());
    let spans = vec![BucketSpan { offset: 0, length: 2 }];
    Histogram {
        zero_threshold: 0.001,
        zero_count: observations,
        count: 4.0 * observations,
        sum: 5.0 * observations,
        positive: Side { spans, counts: vec![observations, 2.0 * observations] },
        ..Histogram::default()
    }
}

impl Sides {
    /// Nothing has left yet.
    fn new(history: &History, held: &History, partitions: u32, features: &str) -> Self {
        let clock = Arc::new(ManualClock::new((MIDNIGHT + 120) * 1000));
        let config = Config { features: vec![features.to_owned()], ..Config::default() };
        let querier = |ingesters: &Arc<MemoryIngesters>, archive| {
            let context = Context::new(Arc::<ManualClock>::clone(&clock));
            let client: Arc<dyn IngesterReader> = Arc::<MemoryIngesters>::clone(ingesters);
            Querier::new(config.clone(), &context, client, archive).unwrap()
        };
        let of = |history: &History| {
            Arc::new(MemoryIngesters::of_series(partitions, history.series.iter().cloned()))
        };
        let (ingesters, opened) = (of(held), Archive::default());
        let whole = querier(&of(history), None);
        let divided = querier(&ingesters, Some(opened.clone()));
        let clock: Arc<dyn Clock> = clock;
        Self { whole, divided, ingesters, archive: FilledArchive::new(clock), opened }
    }

    /// The day before midnight leaves. The archive may have some of the next one, too.
    async fn hand_over(&mut self, history: &History, has_next_day: bool) {
        let (archived, leaving) = (history.archived(), Day::of(MIDNIGHT * 1000));
        self.archive.merge(leaving, &archived.series).await;
        if has_next_day {
            self.archive.merge(Day(leaving.0 + 1), &archived.series).await;
        }
        let clock = Arc::new(ManualClock::new((MIDNIGHT + 120) * 1000));
        self.opened.set(ArchiveReader::new(self.archive.store.clone(), clock, 1 << 20));
        self.ingesters.give_up(leaving.end_ms(), |labels, t| {
            history.is_latecomer(labels, t) || history.is_contradicted(labels, t)
        });
    }

    /// What both queriers answer.
    async fn ask(&self, request: impl Fn() -> Request) -> [(u16, Bytes); 2] {
        [answer(&self.divided, request()).await, answer(&self.whole, request()).await]
    }
}

async fn answer(querier: &Querier, request: Request) -> (u16, Bytes) {
    let response = querier.router().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    (status, axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap())
}

fn text(body: &Bytes) -> &str {
    std::str::from_utf8(body).unwrap()
}

fn get(path: &str, parameters: &[(&str, String)]) -> Request {
    let escape = |text: &str| text.bytes().map(|byte| format!("%{byte:02x}")).collect::<String>();
    let pairs =
        parameters.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value)));
    let uri = format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"));
    Request::get(uri).body(Body::empty()).unwrap()
}

/// From `start` seconds after midnight on.
fn range(query: &str, start: i64, steps: i64, step: i64) -> Request {
    let (start, end) = (MIDNIGHT + start, MIDNIGHT + start + (steps - 1) * step);
    get(
        "/api/v1/query_range",
        &[
            ("query", query.to_owned()),
            ("start", start.to_string()),
            ("end", end.to_string()),
            ("step", step.to_string()),
        ],
    )
}

/// All samples of a metric within so many seconds after midnight.
fn remote_read(metric: &str, start: i64, end: i64) -> Request {
    let matcher = LabelMatcher {
        r#type: label_matcher::Type::Eq.into(),
        name: "__name__".to_owned(),
        value: metric.to_owned(),
    };
    let query = Query {
        start_timestamp_ms: (MIDNIGHT + start) * 1000,
        end_timestamp_ms: (MIDNIGHT + end) * 1000,
        matchers: vec![matcher],
    };
    let request = ReadRequest { queries: vec![query], accepted_response_types: vec![] };
    let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).unwrap();
    Request::post("/api/v1/read").body(Body::from(body)).unwrap()
}

fn features(has_starts: bool) -> &'static str {
    match has_starts {
        true => {
            "promql-experimental-functions,promql-extended-range-selectors,use-start-timestamps"
        }
        false => "promql-experimental-functions,promql-extended-range-selectors",
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    #[ignore = "slow"]
    fn answers_are_those_of_ingesters_that_have_everything(
        seed in 0..1_000_i64,
        start in -500..100_i64,
        (steps, step) in (1..40_i64, 1..40_i64),
        has_next_day in proptest::bool::ANY,
        has_starts in proptest::bool::ANY,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let history = History::new(seed);
            let held = history.contradicted();
            let mut sides = Sides::new(&history, &held, 1, features(has_starts));
            sides.hand_over(&history, has_next_day).await;
            for query in QUERIES.iter().chain(MORE_QUERIES) {
                let [divided, whole] = sides.ask(|| range(query, start, steps, step)).await;
                prop_assert_eq!(divided, whole, "{}", query);
            }
            for metric in ["up", "http_total", "latency", "gone_total"] {
                let end = start + steps * step;
                let [divided, whole] = sides.ask(|| remote_read(metric, start, end)).await;
                prop_assert_eq!(divided, whole, "remote read of {}", metric);
                let selector = format!("{metric}[{}s]", steps * step);
                let at = [("query", selector), ("time", (MIDNIGHT + end).to_string())];
                let [divided, whole] = sides.ask(|| get("/api/v1/query", &at)).await;
                prop_assert_eq!(divided, whole, "{:?}", at);
            }
            Ok::<_, TestCaseError>(())
        })?;
    }
}

#[tokio::test]
async fn the_number_of_partitions_makes_no_difference() {
    let history = History::new(7);
    let mut sides = Sides::new(&history, &history.contradicted(), 3, features(false));
    sides.hand_over(&history, false).await;
    let queries = QUERIES.iter().chain(MORE_QUERIES);
    for query in queries.filter(|query| !ORDERED.iter().any(|function| query.contains(function))) {
        let [divided, whole] = sides.ask(|| range(query, -300, 40, STEP)).await;
        assert_eq!(divided, whole, "{query}");
    }
}

#[tokio::test]
async fn a_querier_learns_from_the_answers_that_a_day_has_left() {
    let history = History::new(11);
    let mut sides = Sides::new(&history, &history, 1, features(false));
    let queries = ["up", "sum by (instance) (rate(http_total[1m]))", "up offset 5m"];
    // The first answers are cached, and rest on samples that leave.
    for round in 0..3 {
        for query in queries {
            let [divided, whole] = sides.ask(|| range(query, -300, 40, STEP)).await;
            assert_eq!(divided, whole, "{query}, round {round}");
        }
        if round == 0 {
            sides.hand_over(&history, false).await;
        }
    }
}

#[tokio::test]
async fn what_the_ingesters_have_needs_no_archive() {
    let history = History::new(5);
    let sides = Sides::new(&history, &history, 2, features(false));
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let [divided, whole] = sides.ask(|| range("sum(up)", 300, 10, STEP)).await;
    assert_eq!(divided, whole);
    // Nobody will open it.
    tokio::time::pause();
    let [(status, body), _] = sides.ask(|| range("sum(up)", -300, 10, STEP)).await;
    assert_eq!(status, 503);
    assert!(text(&body).contains("has not opened it yet"), "{body:?}");
}

#[tokio::test]
async fn who_has_not_heard_of_the_archive_leaves_nothing_out() {
    let history = History::new(5);
    let sides = Sides::new(&history, &history, 2, features(false));
    sides.opened.set_absent();
    let ask = || range("sum(up)", -300, 10, STEP);
    let [divided, whole] = sides.ask(ask).await;
    assert_eq!(divided, whole);
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    tokio::time::pause();
    for request in [ask(), get("/api/v1/series", &[("match[]", "up".to_owned())])] {
        assert_eq!(answer(&sides.divided, request).await.0, 503);
    }
}

#[tokio::test]
async fn queries_wait_until_a_node_that_has_just_started_opens_the_archive() {
    let history = History::new(5);
    let mut sides = Sides::new(&history, &history, 2, features(false));
    sides.hand_over(&history, false).await;
    for unopened in [ArchiveAccess::Closed(None), ArchiveAccess::Absent] {
        let open = sides.opened.access.send_replace(unopened);
        tokio::time::pause();
        let opening = async {
            tokio::time::sleep(OPEN_TIMEOUT / 2).await;
            tokio::time::resume();
            sides.opened.access.send_replace(open);
        };
        let asking = sides.ask(|| range("sum(up)", -300, 10, STEP));
        let ([divided, whole], ()) = futures::future::join(asking, opening).await;
        assert_eq!(divided, whole);
    }
}

#[tokio::test]
async fn answers_over_both_sides_pass_through_a_client_that_knows_of_one() {
    // As for queries that may read old replicas.
    let history = History::new(9);
    let mut sides = Sides::new(&history, &history, 2, features(false));
    sides.hand_over(&history, false).await;
    let partitions: Arc<dyn IngesterReader> = Arc::<MemoryIngesters>::clone(&sides.ingesters);
    let client = Arc::new(ArchiveClient::new(Some(partitions), sides.opened.clone()));
    let context = Context::new(Arc::new(ManualClock::new(MIDNIGHT * 1000)));
    sides.divided = Querier::new(Config::default(), &context, client, None).unwrap();
    for start in [300, -300, 300] {
        for query in ["up", "sum by (instance) (http_total)"] {
            let [divided, whole] = sides.ask(|| range(query, start, 10, STEP)).await;
            assert_eq!(divided, whole, "{query} from {start}");
        }
    }
}

#[tokio::test]
async fn a_querier_without_ingesters_answers_from_the_archive_and_says_where_it_ends() {
    let history = History::new(9);
    let mut sides = Sides::new(&history, &history, 2, features(false));
    sides.hand_over(&history, false).await;
    let context = Context::new(Arc::new(ManualClock::new((MIDNIGHT + 120) * 1000)));
    let querier =
        Querier::without_ingesters(Config::default(), &context, sides.opened.clone()).unwrap();
    for query in ["up", "count(up)", "sum by (instance) (rate(http_total[1m]))"] {
        // Before the archive's end, across it, and long after it. The second time could come from a cache.
        for (start, has_series, warns) in
            [(-300, true, false), (-60, true, true), (3600, false, true)]
        {
            let first = answer(&querier, range(query, start, 10, STEP)).await;
            let (status, body) = (first.0, text(&first.1));
            let found =
                (status, body.contains("\"metric\""), body.contains("reads only the archive"));
            assert_eq!(found, (200, has_series, warns), "{query} from {start}: {body}");
            assert_eq!(answer(&querier, range(query, start, 10, STEP)).await, first);
        }
    }
    let (status, names) = answer(&querier, get("/api/v1/label/__name__/values", &[])).await;
    assert_eq!((status, text(&names).contains("http_total")), (200, true));
    let parameters = [("match[]", "up".into()), ("query", "SELECT count(*) FROM up".into())];
    for route in ["labels", "label/instance/values", "series", "sql"] {
        let (_, body) = answer(&querier, get(&format!("/api/v1/{route}"), &parameters)).await;
        assert!(text(&body).contains("reads only the archive"), "{route}: {}", text(&body));
    }
    let early = answer(&querier, get("/api/v1/labels", &[("end", MIDNIGHT.to_string())])).await;
    assert_eq!((early.0, text(&early.1).contains("reads only the archive")), (200, false));
}

/// The messages of a trace with their samples.
fn messages(trace: &serde_json::Value, all: &mut BTreeMap<String, u64>) {
    let message = trace["message"].as_str().unwrap().to_owned();
    all.insert(message, trace["samples"].as_u64().unwrap_or(0));
    for part in trace["children"].as_array().into_iter().flatten() {
        messages(part, all);
    }
}

#[tokio::test]
async fn a_trace_shows_what_was_read_of_the_archive() {
    let history = History::new(5);
    let mut sides = Sides::new(&history, &history, 1, features(false));
    sides.hand_over(&history, false).await;
    // The first two compute everything. The last one has it from the result cache.
    for (nocache, is_read) in [("1", true), ("", true), ("", false)] {
        let parameters = [
            ("query", "sum(sum_over_time(http_total[15s]))".to_owned()),
            ("start", (MIDNIGHT - 300).to_string()),
            ("end", (MIDNIGHT + 600).to_string()),
            ("step", "15".to_owned()),
            ("trace", "1".to_owned()),
            ("nocache", nocache.to_owned()),
        ];
        let (status, body) = answer(&sides.divided, get("/api/v1/query_range", &parameters)).await;
        assert_eq!(status, 200, "{body:?}");
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
        let mut all = BTreeMap::new();
        messages(&body["trace"], &mut all);
        let archive = all.iter().find(|(message, _)| message.starts_with("archive"));
        let (message, samples) = archive.unwrap();
        let has_reads = message.contains(" files, ") && message.ends_with(" bytes");
        assert_eq!((has_reads, *samples > 0), (is_read, is_read), "{all:?}");
    }
}
