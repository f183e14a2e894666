//! Queries with every aggregation, binary operator and function, over the metrics of [`crate::pods`].

use promql::ast::ValueType;
use promql::functions::{FUNCTIONS, Function};

use crate::pods::STEPS;

/// Each aggregation with its arguments. Those that accept histograms also get them.
const AGGREGATIONS: &[(&str, &[&str])] = &[
    ("sum", &["x", "h", "rate(x[3m])", "rate(h[3m])", "mixed", "x + y"]),
    ("avg", &["x", "h", "rate(h[3m])"]),
    ("count", &["x", "h"]),
    ("group", &["mixed"]),
    ("min", &["x"]),
    ("max", &["x", "mixed"]),
    ("stddev", &["x"]),
    ("stdvar", &["x"]),
    ("topk", &["1, x", "3, x", "1 + time() % 7, x"]),
    ("bottomk", &["1, x"]),
    ("limitk", &["1, x", "2, h"]),
    ("limit_ratio", &["0.9, x", "-0.9, h"]),
    ("quantile", &["0.9, x"]),
    ("count_values", &["'value', ordinal", "'value', floor(x / 3000)"]),
];

const OPERATORS: &[&str] =
    &["+", "-", "*", "/", "%", "^", "atan2", "==", "!=", "<", "<=", ">", ">=", "> bool"];

const JOINS: &[&str] = &[
    "x * on (team) group_left (twin) label_join(max by (team, pair) (y), 'twin', '', 'pair')",
    "-x",
    "-h",
    "2 * h",
    "h + h",
    "h == h",
    "h / x",
    "h </ 1.5",
    "h >/ 1.5",
    "mixed * x",
    "x * time()",
    "x / scalar(sum(y))",
    "sum by (team) (rate(x[3m]) + rate(y[3m]))",
    "sum by (pair) (x) / sum by (pair) (y)",
    "x / on (pair) group_left () sum by (pair) (y)",
    "x / on (team) group_left () sum by (team) (y)",
    "sum(y) / on () group_right () x",
    "b_bucket / ignoring (le) group_left () x",
    "x * on (pair) group_left () sum by (pair) (h)",
    // Partners that succeed each other.
    "x * on (pod) owner",
    "owner * on (pod) x",
    "x * on (pod) group_left () owner",
    "x * on (pod) group_left (node) owner",
    "h * on (pod) group_left (node) owner",
    "owner * on (pod) group_right (node) x",
    "x * on (pod) group_left (node) target_info",
    "x * on (pod) group_left (node) topk by (pod) (1, max by (pod, node) (owner))",
    "sum by (node) (rate(x[3m]) * on (pod) group_left (node) owner)",
    "sum by (pair, node) (x * on (pod) group_left (node) owner)",
    // Fill values.
    "x + fill (0) y offset 2m",
    "x{team='0'} + fill_left (1) y",
    "h * fill_right (2) y{team='0'}",
    "x + on (pod) group_left (node) fill (0) owner{node='a'}",
    "owner{node='a'} + on (pod) group_right () fill (0) x",
    // Set operators.
    "x and y",
    "h and on (pair) x",
    "x and on () h",
    "x or y offset 2m",
    "x or x offset 2m",
    "x{team='0'} or h",
    "owner{node='a'} or on (pod) x",
    "x or on () vector(0)",
    "x unless on (pod) owner{node='a'}",
    "h unless y{team='0'}",
    // Only the first pod is running at this time.
    "x @ 300",
    "h @ 300",
    "x / on () group_left () rate(y[3m] @ 300)",
    "x or y @ start()",
];

const CALLS: &[&str] = &[
    "x",
    "h",
    "rate(h[3m])",
    "sum_over_time(h[3m])",
    "last_over_time(mixed[3m])",
    "increase(x[3m] anchored)",
    "rate(x[3m] smoothed)",
    "abs(x + y)",
    "timestamp(x + y)",
    "absent(h + h)",
    "info(h)",
    "info(rate(x[3m]), {node='a'})",
    // Series that merge.
    "label_replace(owner, 'node', '', 'node', '.*')",
    "label_join(owner, 'node', '-', 'team')",
    "label_replace(h * on (pod) group_left (node) owner, 'node', '', 'node', '.*')",
    "-(owner{node='a'} or on (pod) label_replace(x, 'node', 'a', 'pod', '.*'))",
    // Classic and native histograms.
    "histogram_quantile(0.5, b_bucket)",
    "histogram_quantile(0.5, sum by (pair, le) (rate(b_bucket[3m])))",
    "histogram_quantile(0.5, sum by (le) (rate(b_bucket[3m])))",
    "histogram_quantiles(b_bucket, 'q', 0.1, 0.5)",
    "histogram_fraction(0, 1.5, b_bucket)",
    "histogram_quantile(0.5, sum by (pair) (rate(h[3m])))",
    "histogram_count(sum by (pair) (rate(h[3m])))",
    // Subqueries.
    "max_over_time(x[3m:1m])",
    "rate(h[3m:1m])",
    "avg_over_time((x + y)[4m:2m] offset 1m)",
    "sum_over_time(sum by (pair) (h)[3m:])",
    "min_over_time(max_over_time(sum by (pod) (x)[2m:])[2m:])",
];

pub(crate) fn aggregations() -> Vec<String> {
    let mut queries = Vec::new();
    for (op, arguments) in AGGREGATIONS {
        for grouping in ["by (team)", "by (pair)", "without (job)"] {
            queries.extend(arguments.iter().map(|it| format!("{op} {grouping} ({it})")));
        }
    }
    queries
}

pub(crate) fn binary_operators() -> Vec<String> {
    let simple = OPERATORS.iter().flat_map(|op| [format!("x {op} y"), format!("(x % 3) {op} 1")]);
    simple.chain(JOINS.iter().copied().map(str::to_owned)).collect()
}

pub(crate) fn functions() -> Vec<String> {
    FUNCTIONS.iter().filter_map(call).chain(CALLS.iter().copied().map(str::to_owned)).collect()
}

/// Returns a call of `function`, if it reads series.
fn call(function: &Function) -> Option<String> {
    let name = function.name;
    let is_series = |kind: &ValueType| matches!(kind, ValueType::Vector | ValueType::Matrix);
    // The pods have no start timestamps.
    if !function.args.iter().any(is_series) || name == "start_timestamp" {
        return None;
    }
    let arguments = function.args.iter().enumerate().map(|(index, kind)| match kind {
        ValueType::Vector if name == "info" && index == 1 => "{node=~'.+'}".to_owned(),
        ValueType::Vector if name.starts_with("histogram_") => "h".to_owned(),
        ValueType::Vector => "x".to_owned(),
        ValueType::Matrix => "x[3m]".to_owned(),
        ValueType::Scalar => format!("0.{}", index + 5),
        ValueType::String => "'q'".to_owned(),
    });
    Some(format!("{name}({})", arguments.collect::<Vec<_>>().join(", ")))
}

/// Instant queries over the lives of all pods.
pub(crate) fn long_subqueries() -> Vec<String> {
    vec![
        format!("max_over_time(x[{STEPS}m:1m])"),
        format!("sum_over_time(h[{STEPS}m:1m])"),
        format!("quantile_over_time(0.95, max by (pod) (rate(x[3m]))[{STEPS}m:1m])"),
        format!("sort_desc(avg_over_time((x / y)[{STEPS}m:1m]))"),
        format!("sort_by_label(last_over_time(mixed[{STEPS}m:1m] @ end()), 'pod')"),
    ]
}
