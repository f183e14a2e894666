//! Random data: a handful of metrics of every kind, with gaps, resets, stale markers and odd numbers.
//!
//! Numbers are mostly small and dyadic, so that sums are exact in whatever order partitions add
//! them; odd ones are rare enough that most answers stay comparable to the last bit.

use std::sync::Arc;

use proptest::prelude::{BoxedStrategy, Just, Strategy, any, prop, prop_oneof};

use super::{Language, hours};
use crate::engine::{Point, SampleValue, Series, stale_marker};
use crate::histogram::{BucketCounts, CUSTOM_BUCKETS_SCHEMA, CounterResetHint, FloatHistogram};
use crate::labels::LabelSet;

/// The time that [`Period::Minutes`] covers.
pub(super) const MINUTES_MS: i64 = 15 * 60_000;
/// How many scrapes there are at least; the first is about time 0.
const SCRAPES: usize = 60;
/// Half a second behind whole ones, where the inner times of subqueries are: no sample lies at the
/// edge of a window, and it does not matter whether windows are closed or open there.
const PHASE_MS: i64 = 500;

/// How much time the samples cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Period {
    Minutes,
    Hours {
        /// Whether series may have start timestamps.
        has_starts: bool,
    },
}

/// Series of all metrics.
pub(super) fn all(language: Language, period: Period) -> BoxedStrategy<Vec<Series>> {
    let floats = [("c", SeriesKind::Counter), ("d", SeriesKind::Counter), ("g", SeriesKind::Gauge)];
    let mut metrics: Vec<BoxedStrategy<Vec<Series>>> = Vec::new();
    for (name, kind) in floats {
        for (job, instance) in [("a", "0"), ("a", "1"), ("b", "0"), ("b", "2")] {
            let labels = [("__name__", name), ("job", job), ("instance", instance)];
            metrics.push(series(language, period, labels.to_vec(), kind));
        }
    }
    for (i, (job, instance)) in [("a", "0"), ("a", "1"), ("b", "0"), ("b", "2")].iter().enumerate()
    {
        let labels = vec![("__name__", "w"), ("job", *job), ("instance", *instance)];
        metrics.push(series(language, period, labels, SeriesKind::Distinct(i)));
    }
    metrics.push(series(language, period, vec![("__name__", "lone")], SeriesKind::Gauge));
    for (job, version) in [("a", "1"), ("b", "1"), ("b", "2")] {
        let labels = [("__name__", "target_info"), ("job", job), ("instance", "0"), ("v", version)];
        metrics.push(series(language, period, labels.to_vec(), SeriesKind::One));
    }
    for le in ["0.5", "1", "2.5", "+Inf"] {
        for job in ["a", "b"] {
            let labels = [("__name__", "b_bucket"), ("job", job), ("le", le)];
            metrics.push(series(language, period, labels.to_vec(), SeriesKind::Counter));
        }
    }
    if language == Language::Whole {
        let kinds =
            [("n", SeriesKind::Exponential), ("u", SeriesKind::Custom), ("m", SeriesKind::Mixed)];
        for (name, kind) in kinds {
            for (job, instance) in [("a", "0"), ("a", "1"), ("b", "0")] {
                let labels = [("__name__", name), ("job", job), ("instance", instance)];
                metrics.push(series(language, period, labels.to_vec(), kind));
            }
        }
    }
    metrics.prop_map(|metrics| metrics.into_iter().flatten().collect()).boxed()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SeriesKind {
    Counter,
    Gauge,
    /// A gauge that is never equal to those with another number.
    Distinct(usize),
    One,
    Exponential,
    Custom,
    Mixed,
}

/// One series, or none.
pub(super) fn series(
    language: Language,
    period: Period,
    labels: Vec<(&'static str, &'static str)>,
    kind: SeriesKind,
) -> BoxedStrategy<Vec<Series>> {
    let (samples, span_ms, may_start) = match period {
        Period::Minutes => {
            let samples = prop::collection::vec(sample(language, kind), SCRAPES);
            (samples.boxed(), MINUTES_MS, language == Language::Whole)
        }
        Period::Hours { has_starts } => (hours_of_scrapes(kind), hours::SPAN_MS, has_starts),
    };
    let presence = prop_oneof![9 => Just(true), 1 => Just(false)];
    let starts = prop_oneof![4 => Just(false), 1 => Just(may_start)];
    let phase_ms = match language {
        Language::Whole => prop_oneof![Just(PHASE_MS), Just(0)].boxed(),
        Language::V2_42 => Just(PHASE_MS).boxed(),
    };
    (presence, samples, (phase_ms, 0..3_usize), starts)
        .prop_map(move |(is_present, samples, (phase_ms, jitter), has_starts)| {
            let labels = LabelSet::from_pairs(labels.iter().copied());
            let origin = match (kind, language) {
                (SeriesKind::Distinct(i), _) => i as f64,
                (_, Language::Whole) => 0.0,
                (_, Language::V2_42) => 4_096.0,
            };
            let interval_ms = span_ms / i64::try_from(samples.len()).expect("few");
            let at_ms = |scrape: usize| {
                let late_ms = [0, 100, 4_000][(jitter * scrape) % 3];
                i64::try_from(scrape).expect("few") * interval_ms + phase_ms + late_ms
            };
            let points = points(kind, origin, &samples, at_ms, has_starts);
            if is_present && !points.is_empty() {
                vec![Series { labels, points }]
            } else {
                Vec::new()
            }
        })
        .boxed()
}

/// What happens at one scrape.
#[derive(Debug, Clone)]
enum Scrape {
    /// The counter grows, the gauge is so much.
    Number(f64),
    Histogram(Arc<FloatHistogram>),
    /// The counter begins again.
    Reset,
    Stale,
    Gap,
}

/// Sparse or dense scrapes; the dense ones fill several chunks in a window. Half of the series have no single gaps or stale
/// markers, so that their timestamps are regular or shared. Some pause for a long time, begin late, or end early.
fn hours_of_scrapes(kind: SeriesKind) -> BoxedStrategy<Vec<Scrape>> {
    let scrapes = |count: usize| prop::collection::vec(sample(Language::Whole, kind), count);
    let scrapes = match kind {
        SeriesKind::Exponential | SeriesKind::Custom | SeriesKind::Mixed => scrapes(SCRAPES).boxed(),
        _ => prop_oneof![3 => scrapes(SCRAPES), 4 => scrapes(160), 2 => scrapes(640), 1 => scrapes(1_920)].boxed(),
    };
    let pause = prop_oneof![3 => Just((0, 0)), 1 => (0..10_usize, 1..7_usize)];
    (scrapes, any::<bool>(), pause)
        .prop_map(|(mut scrapes, is_steady, (from, tenths))| {
            let (tenth, mut previous) = (scrapes.len() / 10, Scrape::Gap);
            for scrape in scrapes.iter_mut().filter(|_| is_steady) {
                match scrape {
                    Scrape::Gap | Scrape::Stale => *scrape = previous.clone(),
                    _ => previous = scrape.clone(),
                }
            }
            scrapes[from * tenth..(from + tenths).min(10) * tenth].fill(Scrape::Gap);
            scrapes
        })
        .boxed()
}

fn sample(language: Language, kind: SeriesKind) -> BoxedStrategy<Scrape> {
    let whole = (0..12_u8).prop_map(f64::from);
    // 2.42 adds and averages the others in another order, and overflows elsewhere.
    let odd: &[f64] = match language {
        Language::V2_42 => &[f64::NAN, -0.0, 0.1, -2.5],
        Language::Whole => &[f64::NAN, -0.0, 0.1, -2.5, f64::INFINITY, f64::NEG_INFINITY, 1e300],
    };
    let odd = proptest::sample::select(odd);
    let value = match kind {
        SeriesKind::Counter => whole.prop_map(Scrape::Number).boxed(),
        SeriesKind::Distinct(i) => {
            whole.prop_map(move |n| Scrape::Number(n * 4.0 + i as f64)).boxed()
        }
        SeriesKind::One => Just(Scrape::Number(1.0)).boxed(),
        SeriesKind::Gauge => prop_oneof![
            60 => (-8..40_i8).prop_map(|n| Scrape::Number(f64::from(n) / 4.0)),
            1 => odd.prop_map(Scrape::Number),
        ]
        .boxed(),
        SeriesKind::Exponential => histogram(exponential().boxed()),
        SeriesKind::Custom => histogram(custom().boxed()),
        SeriesKind::Mixed => prop_oneof![
            4 => whole.prop_map(Scrape::Number),
            3 => histogram(exponential().boxed()),
            1 => histogram(custom().boxed()),
        ]
        .boxed(),
    };
    prop_oneof![
        60 => value,
        // 2.42 clips rates at zero in another order, which shows only near a reset.
        if language == Language::Whole { 2 } else { 0 } => Just(Scrape::Reset),
        2 => Just(Scrape::Stale),
        6 => Just(Scrape::Gap),
    ]
    .boxed()
}

fn histogram(of: BoxedStrategy<FloatHistogram>) -> BoxedStrategy<Scrape> {
    of.prop_map(|histogram| Scrape::Histogram(Arc::new(histogram))).boxed()
}

/// Turns events into samples; counters add up from `origin`.
fn points(
    kind: SeriesKind,
    origin: f64,
    events: &[Scrape],
    at_ms: impl Fn(usize) -> i64,
    has_starts: bool,
) -> Vec<Point> {
    let is_counter = matches!(kind, SeriesKind::Counter | SeriesKind::Mixed);
    let (mut total, mut counts_from) = (origin, -7_000);
    let mut points = Vec::new();
    for (scrape, event) in events.iter().enumerate() {
        let timestamp_ms = at_ms(scrape);
        let value = match event {
            Scrape::Gap => continue,
            Scrape::Stale => SampleValue::Float(stale_marker()),
            Scrape::Histogram(histogram) => SampleValue::Histogram(Arc::clone(histogram)),
            Scrape::Reset => {
                (total, counts_from) = (origin, timestamp_ms - 3_000);
                SampleValue::Float(origin)
            }
            Scrape::Number(number) if is_counter => {
                total += number;
                SampleValue::Float(total)
            }
            Scrape::Number(number) => SampleValue::Float(*number),
        };
        let start_ms = if has_starts { counts_from } else { 0 };
        points.push(Point { timestamp_ms, value, start_ms });
    }
    points
}

fn hint() -> impl Strategy<Value = CounterResetHint> {
    use CounterResetHint::{CounterReset, Gauge, NotCounterReset, Unknown};
    prop_oneof![6 => Just(Unknown), 1 => Just(CounterReset), 1 => Just(NotCounterReset), 1 => Just(Gauge)]
}

/// Whole counts: sums do not depend on the order of their summands.
fn exponential() -> impl Strategy<Value = FloatHistogram> {
    let buckets = || prop::collection::vec((0..6_u8).prop_map(f64::from), 0..4);
    let zero = (prop_oneof![4 => Just(0.001), 1 => Just(0.5)], 0..4_u8);
    (hint(), 0..3_i32, zero, (-3..3_i32, buckets()), (-2..3_i32, buckets()), any::<bool>())
        .prop_map(|(hint, schema, (zero_threshold, zero), positive, negative, is_signed)| {
            // No bucket reaches into the zero bucket.
            let first = if zero_threshold == 0.5 { 0 } else { -3 };
            let side = |(offset, buckets): (i32, Vec<f64>)| -> BucketCounts {
                (offset.max(first)..).zip(buckets).collect()
            };
            let positive = side(positive);
            let negative = if is_signed { side(negative) } else { BucketCounts::new() };
            let observed: f64 = positive.values().chain(negative.values()).sum();
            let count = observed + f64::from(zero);
            FloatHistogram {
                counter_reset_hint: hint,
                schema,
                zero_threshold,
                zero_count: f64::from(zero),
                count,
                sum: count * 1.5,
                positive,
                negative,
                ..FloatHistogram::default()
            }
        })
}

fn custom() -> impl Strategy<Value = FloatHistogram> {
    let bounds = prop_oneof![
        3 => Just(vec![0.5, 1.0, 2.5]),
        1 => Just(vec![0.5, 2.5]),
        1 => Just(vec![-1.0, 0.5, 5.0]),
    ];
    (hint(), bounds, prop::collection::vec((0..6_u8).prop_map(f64::from), 4)).prop_map(
        |(counter_reset_hint, custom_values, mut buckets)| {
            buckets.truncate(custom_values.len() + 1);
            let count: f64 = buckets.iter().sum();
            FloatHistogram {
                counter_reset_hint,
                schema: CUSTOM_BUCKETS_SCHEMA,
                count,
                sum: count * 0.75,
                positive: (0..).zip(buckets).collect(),
                custom_values,
                ..FloatHistogram::default()
            }
        },
    )
}
