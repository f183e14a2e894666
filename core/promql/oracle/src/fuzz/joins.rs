//! Random joins in the shapes of Kubernetes' rules and dashboards, which the planner rewrites, and operands that are
//! barriers to that. Pods come and go, some lack a label, and some are on two nodes at once.

use proptest::prelude::{BoxedStrategy, Just, Strategy, any, prop_oneof};
use proptest::sample::select;

use super::expression::{at_ms, fill, one_of, weighted};
use super::series::{self, MINUTES_MS, Period, SeriesKind};
use super::{Language, TimedQuery};
use crate::engine::{Point, SampleValue, Series, stale_marker};

/// Namespaces and pods. An empty value is a missing label.
const PODS: [(&str, &str); 6] =
    [("a", "p"), ("a", "q"), ("b", "p"), ("b", "r"), ("", "q"), ("c", "")];

/// The series of each pod: metric, a further label, and kind.
const METRICS: [(&str, (&str, &str), SeriesKind); 8] = [
    ("cpu_total", ("container", "x"), SeriesKind::Counter),
    ("cpu_total", ("container", "y"), SeriesKind::Counter),
    ("memory", ("container", "x"), SeriesKind::Gauge),
    ("quota", ("container", "x"), SeriesKind::Counter),
    ("latency", ("container", "x"), SeriesKind::Exponential),
    ("owner", ("workload", "w"), SeriesKind::One),
    ("pod_info", ("node", "n1"), SeriesKind::One),
    ("pod_info", ("node", "n2"), SeriesKind::One),
];

const MATCHERS: &[&str] = &[
    "{namespace=\"a\"}",
    "{namespace=\"a\"}",
    "{namespace!=\"a\"}",
    "{namespace=~\"a|b\"}",
    "{namespace!~\"b|c\"}",
    "{namespace=\"\"}",
    "{namespace!=\"\"}",
    "{namespace=\"none\"}",
    "{namespace=\"b\",pod!=\"r\"}",
    "{namespace=~\".+\",pod=\"p\"}",
    "{pod=~\"q|\"}",
    "{pod!~\"p.*\"}",
    "{container!=\"y\",node!=\"n2\"}",
];

pub(super) fn all_series() -> BoxedStrategy<Vec<Series>> {
    let pairs = PODS.into_iter().flat_map(|pod| METRICS.map(|metric| (pod, metric)));
    let all = pairs.zip(1..).map(|(((namespace, pod), (name, further, kind)), number)| {
        let labels = vec![("__name__", name), ("namespace", namespace), ("pod", pod), further];
        let drawn = series::series(Language::Whole, Period::Minutes, labels, kind);
        // Engines may break ties differently, so the series that are ranked have different values.
        let value = (name == "pod_info").then_some(f64::from(number));
        let part = (0..10_i64, 1..7_i64).prop_map(|(from, tenths)| (from, from + tenths));
        let usual = if further.1 == "n2" { (0, 0) } else { (0, 20) };
        (drawn, prop_oneof![2 => Just(usual), 1 => part], any::<bool>()).prop_map(
            move |(drawn, tenths, ends_stale)| {
                let live = drawn.into_iter().filter_map(|it| live(it, tenths, value, ends_stale));
                live.collect::<Vec<_>>()
            },
        )
    });
    all.collect::<Vec<_>>().prop_map(|all| all.concat()).boxed()
}

/// The part of `series` between these tenths of the period, with a constant `value` if one is given.
fn live(
    mut series: Series,
    (from, to): (i64, i64),
    value: Option<f64>,
    ends_stale: bool,
) -> Option<Series> {
    series.points.retain(|point| (from..to).contains(&(point.timestamp_ms * 10 / MINUTES_MS)));
    for point in series.points.iter_mut().filter(|point| !point.value.is_stale()) {
        if let Some(value) = value {
            point.value = SampleValue::Float(value);
        }
    }
    let timestamp_ms = series.points.last()?.timestamp_ms + 15_000;
    let marker = Point { timestamp_ms, value: SampleValue::Float(stale_marker()), start_ms: 0 };
    series.points.extend(ends_stale.then_some(marker));
    Some(series)
}

pub(super) fn query() -> BoxedStrategy<TimedQuery> {
    let (join, nested) = (joins(operand()), joins(joins(operand())));
    let expr = weighted(vec![
        (4, join.clone()),
        (4, aggregation(join.clone())),
        (2, nested.clone()),
        (1, aggregation(nested)),
        (1, fill("sum by (KEYS) ({}) / sum by (KEYS) ({})", vec![join.clone(), join.clone()])),
        (1, fill("({} {} on (KEYS) {})", vec![operand(), one_of(&["and", "unless"]), join])),
    ]);
    // Most groupings and matchings of a query have the same labels.
    let keys = one_of(&["namespace, pod", "namespace, pod", "namespace, pod", "namespace", "pod"]);
    let steps = prop_oneof![Just(0), 1..16_i64];
    let step_ms = select(&[15_000, 37_000, 60_000][..]);
    (expr, keys, at_ms(Language::Whole), steps, step_ms)
        .prop_map(|(expr, keys, start_ms, steps, step_ms)| {
            TimedQuery::with_steps(expr.replace("KEYS", &keys), start_ms, steps, step_ms)
        })
        .boxed()
}

fn selector(metrics: &'static [&'static str]) -> BoxedStrategy<String> {
    let matchers = weighted(vec![(2, one_of(&[""])), (3, one_of(MATCHERS))]);
    fill("{}{}", vec![one_of(metrics), matchers])
}

fn grouping() -> BoxedStrategy<String> {
    let others = one_of(&[
        "by (KEYS, node)",
        "by (namespace)",
        "by ()",
        "without (container, node, workload)",
        "without (pod)",
    ]);
    weighted(vec![(3, one_of(&["by (KEYS)"])), (1, others)])
}

fn aggregation(inner: BoxedStrategy<String>) -> BoxedStrategy<String> {
    let op = one_of(&["sum", "sum", "max", "max", "min", "avg", "count", "group"]);
    fill("{} {} ({})", vec![op, grouping(), inner])
}

/// An operand without a join.
fn operand() -> BoxedStrategy<String> {
    let any = || selector(&["memory", "quota", "cpu_total", "latency", "owner", "pod_info"]);
    let counter = || selector(&["cpu_total", "cpu_total", "quota", "latency"]);
    let per_series = one_of(&["abs", "timestamp", "histogram_count", "-"]);
    let several =
        one_of(&["{__name__=~\"memory|quota\"}", "{__name__=~\"owner|quota\",pod=\"p\"}"]);
    let barriers = weighted(vec![
        (2, fill("{}({})", vec![one_of(&["", "abs"]), several])),
        (1, fill("label_replace({}, \"namespace\", \"a\", \"pod\", \"r\")", vec![any()])),
        (1, fill("label_join({}, \"pod\", \"\", \"namespace\")", vec![any()])),
        (1, fill("absent({})", vec![any()])),
        (1, fill("count_values by (KEYS) (\"pod\", {})", vec![selector(&["pod_info"])])),
        (1, fill("histogram_quantile(0.9, {})", vec![selector(&["latency"])])),
        (1, fill("({} * scalar(count({})))", vec![any(), any()])),
        (1, fill("({} or {})", vec![any(), any()])),
    ]);
    weighted(vec![
        (6, any()),
        (4, fill("rate({}[2m])", vec![counter()])),
        (2, fill("(8 * rate({}[5m]))", vec![counter()])),
        (1, fill("({} > 2)", vec![any()])),
        (1, fill("{}({})", vec![per_series, any()])),
        (1, fill("{} {}", vec![any(), one_of(&["offset 2m", "@ 421", "@ end()"])])),
        (1, fill("max_over_time({}[3m:1m])", vec![any()])),
        (3, barriers),
    ])
}

/// The "one" side of a join. It is unique mostly, but not always.
fn one_side() -> BoxedStrategy<String> {
    let info = || selector(&["pod_info"]);
    let rank = || one_of(&["topk", "topk", "bottomk"]);
    let k = || one_of(&["1", "1", "1", "2", "(time() % 3)"]);
    let reduce = one_of(&["sum", "min", "count"]);
    weighted(vec![
        (4, fill("{} by (KEYS) (1, max by (KEYS) ({}))", vec![rank(), info()])),
        (3, fill("{} by (KEYS) ({}, max by (KEYS, node) ({}))", vec![rank(), k(), info()])),
        (3, fill("{} {} ({}, {})", vec![rank(), grouping(), k(), info()])),
        (2, fill("{} by (KEYS) ({}, {} by (KEYS) ({}))", vec![rank(), k(), reduce, operand()])),
        (6, aggregation(operand())),
        (1, fill("max_over_time(topk by (KEYS) (1, {})[5m:1m])", vec![info()])),
        (2, selector(&["pod_info", "owner"])),
        (1, operand()),
    ])
}

/// Joins that have `many` on their "many" side.
fn joins(many: BoxedStrategy<String>) -> BoxedStrategy<String> {
    let op = || one_of(&["*", "*", "*", "/", "+", "-", ">", "<= bool"]);
    let matching =
        || one_of(&["on (KEYS)", "on (KEYS)", "on (KEYS)", "ignoring (container, node, workload)"]);
    let include = || one_of(&["()", "()", "(node)", "(workload, container)"]);
    let set = one_of(&["and", "and", "unless", "unless", "or"]);
    let filled = one_of(&["fill (0)", "fill_left (1)", "fill_right (2)"]);
    let either = weighted(vec![(1, operand()), (1, one_side())]);
    let left = vec![many.clone(), op(), matching(), include(), one_side()];
    let right = vec![one_side(), op(), matching(), include(), many.clone()];
    let reduced = || aggregation(many.clone());
    weighted(vec![
        (8, fill("({} {} {} group_left {} {})", left)),
        (2, fill("({} {} {} group_right {} {})", right)),
        (3, fill("({} {} {} {})", vec![reduced(), op(), matching(), one_side()])),
        (2, fill("({} {} {})", vec![many.clone(), op(), operand()])),
        (4, fill("({} {} {} {})", vec![many.clone(), set, matching(), either])),
        (1, fill("({} + on (KEYS) {} {})", vec![reduced(), filled, one_side()])),
    ])
}
