//! Random queries of every range function over days whose finer tiers have expired, compared with the raw samples.
//!
//! [`accuracy`] lists what each function promises, and checks it for each point of an answer.

mod accuracy;
mod samples;
mod shapes;

use std::collections::{BTreeMap, BTreeSet};

use model::Matcher;
use promql::ast::ValueType;
use promql::fragment::RangeFunction;
use promql::functions::{FUNCTIONS as ALL_FUNCTIONS, lookup};

use self::accuracy::{ACCURACIES, Point};
use self::samples::{FinestTiers, RangeSamples};
use self::shapes::{HISTORY_DAYS, Shape};
use super::*;

const HOUR: i64 = 3_600;

const EXPERIMENTAL: &str = "promql-experimental-functions";
const EXTENDED: &str = "promql-extended-range-selectors";

/// All features that change PromQL.
const FEATURES: [&str; 6] = [
    EXPERIMENTAL,
    EXTENDED,
    "promql-binop-fill-modifiers",
    "promql-delayed-name-removal",
    "use-start-timestamps",
    "type-and-unit-labels",
];

/// The functions that accept `anchored`. The first three also accept `smoothed`.
const ANCHORED: [&str; 5] = ["rate", "increase", "delta", "resets", "changes"];

/// The values of a series, by their time in seconds after [`MIDNIGHT`].
type Points = BTreeMap<i64, Value>;

/// A function over one series. Times are in seconds after [`MIDNIGHT`].
#[derive(Debug, Clone)]
struct Query {
    function: &'static str,
    shape: Shape,
    range: i64,
    offset: i64,
    /// Empty, `anchored` or `smoothed`.
    modifier: &'static str,
    /// The parameter of `quantile_over_time`. `predict_linear` predicts this share of the range before its end.
    phi: f64,
    start: i64,
    step: i64,
    /// 0 for an instant query.
    steps: i64,
    is_strict: bool,
    /// Whether only the count of a native histogram is requested, so that its buckets are not read.
    wants_count: bool,
}

impl Query {
    /// The same query, without what needs a feature that is off. `None` if its function does.
    fn allowed_by(&self, features: &[&str]) -> Option<Self> {
        let accepting = if self.modifier == "smoothed" { &ANCHORED[..3] } else { &ANCHORED[..] };
        let has_modifier = features.contains(&EXTENDED) && accepting.contains(&self.function);
        let modifier = if has_modifier { self.modifier } else { "" };
        let is_known = features.contains(&EXPERIMENTAL) || !lookup(self.function)?.is_experimental;
        is_known.then(|| Self { modifier, ..self.clone() })
    }

    fn text(&self) -> String {
        let Self { function, range, offset, modifier, phi, .. } = self;
        let offset_text = if *offset == 0 { String::new() } else { format!("offset {offset}s") };
        let selector = format!("{}[{range}s] {modifier} {offset_text}", self.shape.selector());
        match *function {
            "quantile_over_time" => format!("{function}({phi}, {selector})"),
            "predict_linear" => {
                format!("{function}({selector}, {})", -(*offset as f64) - phi * *range as f64)
            }
            "double_exponential_smoothing" => format!("{function}({selector}, 0.3, 0.2)"),
            "increase" if self.wants_count && self.shape == Shape::Histogram => {
                format!("histogram_count({function}({selector}))")
            }
            _ => format!("{function}({selector})"),
        }
    }

    fn request(&self) -> Request {
        let request = if self.steps == 0 {
            let time = (MIDNIGHT + self.start).to_string();
            get("/api/v1/query", &[("query", self.text()), ("time", time)])
        } else {
            range(&self.text(), self.start, self.steps, self.step)
        };
        if self.is_strict { strictly(&request) } else { request }
    }

    fn times(&self) -> impl Iterator<Item = i64> {
        (0..self.steps.max(1)).map(|step| self.start + step * self.step)
    }
}

/// A range, an offset, a start and a step. Most are multiples of the width of a tier's rollups.
fn times() -> impl Strategy<Value = [i64; 4]> {
    let unit = select(vec![DAY, DAY, DAY, HOUR, HOUR, 300, 1]);
    let range = select(vec![300, HOUR, 7 * HOUR, DAY, DAY, 3 * DAY, 4 * DAY, 6 * DAY, 9 * DAY]);
    let jitter = select(vec![0, 0, 0, 0, 15, 1_037]);
    let offset = select(vec![0, 0, 0, HOUR, DAY]);
    let start = -(HISTORY_DAYS - 1) * DAY..HELD + 3 * DAY;
    let all = (unit, range, jitter, offset, start, 1..30_i64);
    all.prop_map(|(unit, range, jitter, offset, start, step)| {
        // Many queries end in the newest samples.
        let start = start.min(HELD - start.rem_euclid(HOUR));
        let step = if unit == DAY { DAY } else { unit.max(61) * step };
        [range + jitter, offset, start - start.rem_euclid(unit), step]
    })
}

fn query() -> impl Strategy<Value = Query> {
    let function = select(ACCURACIES.map(|(name, _)| name).to_vec());
    let modifier = select(vec!["", "", "anchored", "smoothed"]);
    let phi = select(vec![0.0, 0.01, 0.25, 0.5, 0.95, 0.99, 1.0]);
    let is_strict = proptest::bool::weighted(0.1);
    let all = (function, select(Shape::ALL.to_vec()), times(), modifier, phi, 0..4_i64);
    (all, is_strict, proptest::bool::ANY).prop_map(|(all, is_strict, wants_count)| {
        let (function, shape, [range, offset, start, step], modifier, phi, steps) = all;
        Query {
            function,
            shape,
            range,
            offset,
            modifier,
            phi,
            start,
            step,
            steps,
            is_strict,
            wants_count,
        }
    })
}

/// The finest tier of each day. Older days are coarser, except where an import has filled a gap.
fn finest_tiers() -> impl Strategy<Value = FinestTiers> {
    let tier = select(vec![Tier::Raw, Tier::FiveMinutes, Tier::OneHour, Tier::OneDay]);
    let is_sorted = proptest::bool::weighted(0.8);
    let tiers = proptest::collection::vec(tier, usize::try_from(HISTORY_DAYS).unwrap());
    let daily_days = select(vec![0, 0, 5, 8]);
    (tiers, daily_days, is_sorted).prop_map(|(mut tiers, daily_days, is_sorted)| {
        tiers[..daily_days].fill(Tier::OneDay);
        if is_sorted {
            tiers.sort_by(|a, b| b.cmp(a));
        }
        FinestTiers(tiers)
    })
}

async fn downsampled(history: &History, finest: &FinestTiers, features: &[&str]) -> Sides {
    let mut sides = Sides::new(history, history, 1, &features.join(","));
    for (day, finest) in finest.days() {
        let tiers: Vec<Tier> = Tier::ALL[1..].iter().copied().filter(|it| *it >= finest).collect();
        sides.archive.merge(day, &history.series).await;
        sides.archive.roll_up_for(&tiers, day, &history.series).await;
        if finest != Tier::Raw {
            sides.archive.expire(Tier::Raw, day).await;
        }
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 64 << 20));
    sides
}

fn points((status, body): &(u16, Bytes)) -> Points {
    assert_eq!(*status, 200, "{}", text(body));
    let answer = json(body);
    let series = &answer["data"]["result"][0];
    let many = ["values", "histograms"].into_iter().filter_map(|key| series[key].as_array());
    let single = ["value", "histogram"].into_iter().filter_map(|key| series.get(key));
    let point = |point: &Value| (point[0].as_i64().unwrap() - MIDNIGHT, point[1].clone());
    many.flatten().chain(single).map(point).collect()
}

/// A description of each point of `query` that breaks a promise.
async fn faults(
    sides: &Sides,
    history: &History,
    finest: &FinestTiers,
    query: &Query,
) -> Vec<String> {
    let answers = sides.ask(|| query.request()).await;
    let is_marked = !infos(&answers[0].1).0.is_empty();
    let [found, raw] = answers.each_ref().map(points);
    let series = history.series.iter().find(|it| it.labels == query.shape.labels()).unwrap();
    let fault = |t: i64| {
        let until = t - query.offset;
        let samples = RangeSamples::new(series, finest, until - query.range, until);
        let point = Point { query, samples, found: found.get(&t), raw: raw.get(&t), is_marked };
        let broken = point.broken_promise()?;
        let Point { found, raw, .. } = point;
        Some(format!("{broken}: {} at {t}: {found:?} instead of {raw:?}; {query:?}", query.text()))
    };
    let mut faults: Vec<String> = query.times().filter_map(fault).collect();
    // The shares of other functions depend slightly on whether an adjacent rollup was read.
    if query.steps > 1
        && RangeFunction::named(query.function).is_some_and(RangeFunction::weighs_rollups)
    {
        let instant = Query { steps: 0, ..query.clone() };
        let alone = points(&answer(&sides.divided, instant.request()).await);
        let [alone, among] =
            [&alone, &found].map(|it| it.get(&query.start).unwrap_or(&Value::Null));
        if !is_close(alone, among) {
            let text = query.text();
            faults.push(format!(
                "steps are independent: {text}: {among}, but {alone} alone; {query:?}"
            ));
        }
    }
    faults
}

/// Panics with the first fault of each kind.
async fn compare(seed: i64, finest: &FinestTiers, features: &[&str], queries: &[Query]) {
    let history = shapes::history(seed, finest);
    let sides = downsampled(&history, finest, features).await;
    let mut kinds = BTreeMap::new();
    for query in queries {
        for fault in faults(&sides, &history, finest, query).await {
            let kind = fault.split('(').next().unwrap().to_owned();
            kinds.entry(kind).or_insert(fault);
        }
    }
    let faults: Vec<String> = kinds.into_values().collect();
    assert!(faults.is_empty(), "seed {seed}, {finest:?}, {features:?}:\n{}", faults.join("\n"));
}

proptest! {
    // Each attempt to shrink would write an archive.
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, ..ProptestConfig::with_cases(cases(5, QUERIES_EACH)) })]
    #[test]
    #[ignore = "slow"]
    fn expired_tiers_keep_the_promises_of_each_function(
        seed in 0..1_000_i64,
        finest in finest_tiers(),
        features in proptest::sample::subsequence(FEATURES.to_vec(), 0..=FEATURES.len()),
        queries in proptest::collection::vec(query(), 2 * QUERIES_EACH as usize),
    ) {
        let allowed = queries.iter().filter_map(|query| query.allowed_by(&features));
        let queries: Vec<Query> = allowed.take(QUERIES_EACH as usize).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(compare(seed, &finest, &features, &queries));
        report_compared(queries.len());
    }
}

/// The number of queries of one archive.
const QUERIES_EACH: u32 = 400;

/// The ranges that random queries rarely find: those of a monthly report, and of a local day.
#[tokio::test]
#[ignore = "slow"]
async fn ranges_across_all_tiers_and_local_days_keep_the_promises() {
    let mut tiers = vec![Tier::OneDay; 6];
    tiers.extend([Tier::OneHour, Tier::FiveMinutes, Tier::Raw, Tier::Raw]);
    let plain = Query {
        function: "",
        shape: Shape::Line,
        range: 0,
        offset: 0,
        modifier: "",
        phi: 0.95,
        start: 0,
        step: DAY,
        steps: 0,
        is_strict: false,
        wants_count: false,
    };
    let mut queries = vec![];
    for (range, start) in [(10 * DAY + HOUR, HOUR), (4 * DAY, -5 * DAY), (DAY, -6 * DAY - HOUR)] {
        for (function, _) in ACCURACIES {
            queries.extend(Shape::ALL.map(|shape| Query {
                function,
                shape,
                range,
                start,
                ..plain
            }));
        }
    }
    compare(7, &FinestTiers(tiers), &FEATURES, &queries).await;
}

#[tokio::test]
async fn samples_that_an_override_keeps_stay_exact() {
    let mut history = shapes::history(3, &FinestTiers(vec![Tier::OneDay; 10]));
    history
        .series
        .retain(|it| [Shape::Counter.labels(), Shape::Line.labels()].contains(&it.labels));
    let mut sides = Sides::new(&history, &history, 1, features(true));
    for day in days() {
        sides.archive.merge(day, &history.series).await;
        sides.archive.roll_up_for(&[Tier::OneDay], day, &history.series).await;
        sides.archive.keep_only(day, &history.series, Matcher::equal("instance", "Counter")).await;
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    complete::reopen(&sides);
    for query in [
        "quantile_over_time(0.9, M[2d])",
        "deriv(M[5h])",
        "increase(M[3d])",
        "resets(M[1d] anchored)",
    ] {
        // The selector also matches a series that has only rollups, and comes second.
        let query = query.replace('M', "signal_total");
        let answers = sides.ask(|| range(&query, -DAY + 1_037, 3, 11 * HOUR)).await;
        let [found, raw] = answers.each_ref().map(points);
        assert_eq!((found.len(), &found), (3, &raw), "{query}");
    }
}

#[tokio::test]
async fn a_change_from_floats_to_histograms_counts_as_a_change_and_a_reset() {
    let mut series = MemorySeries::of_numbers(labels(&[("__name__", "latency")]), vec![]);
    for i in 1..(DAYS * DAY + HELD) / 600 {
        let t = (MIDNIGHT - DAYS * DAY + i * 600) * 1000;
        if i < 200 {
            series.numbers.push((t, i as f64));
        } else {
            series.histograms.push((t, Arc::new(histogram(i))));
        }
    }
    let sides = archived(&History { series: vec![series], seed: 0 }, |_, _| false).await;
    for day in days().take(3) {
        sides.archive.expire(Tier::Raw, day).await;
        sides.archive.expire(Tier::FiveMinutes, day).await;
    }
    complete::reopen(&sides);
    for query in ["resets(latency[4d] anchored)", "changes(latency[4d] anchored)"] {
        let answers = sides.ask(|| range(query, 0, 1, DAY)).await;
        let [found, raw] = answers.each_ref().map(points);
        assert_eq!((found.len(), &found), (1, &raw), "{query}");
    }
}

#[test]
fn every_range_function_is_listed() {
    let takes_range = ALL_FUNCTIONS.iter().filter(|it| it.args.contains(&ValueType::Matrix));
    let all: BTreeSet<&str> = takes_range.map(|function| function.name).collect();
    assert_eq!(ACCURACIES.into_iter().map(|(name, _)| name).collect::<BTreeSet<_>>(), all);
}

#[test]
fn the_manual_has_the_same_list() {
    let manual = std::fs::read_to_string("../docs/promql.md").unwrap();
    let rows =
        manual.lines().skip_while(|line| !line.starts_with("| Function | Over whole rollups"));
    let mut listed = BTreeMap::new();
    for row in rows.skip(2).take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let accuracy = cells[2].split(['.', ':', ',']).next().unwrap();
        listed.extend(cells[1].split('`').skip(1).step_by(2).map(|name| (name, accuracy)));
    }
    let expected = ACCURACIES.map(|(name, accuracy)| (name, accuracy.name()));
    assert_eq!(listed, BTreeMap::from(expected));
}
