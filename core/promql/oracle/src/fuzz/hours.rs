//! Random queries over hours of samples. Their windows contain whole blocks, end exactly at their edges, or skip them.

use proptest::prelude::{BoxedStrategy, Just, Strategy, prop_oneof};
use proptest::sample::select;

use super::expression::{expression, fill, one_of};
use super::{Language, TimedQuery};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
/// The time that samples cover: four of the head's two-hour windows.
pub(super) const SPAN_MS: i64 = 8 * HOUR_MS;

/// Durations of [`expression`], and their replacements. The others stay short.
const STRETCHED: [(&str, &str); 11] = [
    ("[1m]", "[1h]"),
    ("[2m]", "[2h]"),
    ("[3m]", "[3h]"),
    ("[45s]", "[4h30m]"),
    ("[7m]", "[7h]"),
    ("[20s]", "[1215s]"),
    ("[5m:30s]", "[5h:30m]"),
    ("[2m:15s]", "[2h:17m]"),
    ("offset 45s", "offset 45m"),
    ("offset -1m", "offset -2h"),
    ("@ 421", "@ 21600"),
];

pub(super) fn query() -> BoxedStrategy<TimedQuery> {
    let stretched = |depth| {
        expression(Language::Whole, depth)
            .prop_map(|expr| STRETCHED.iter().fold(expr, |expr, (from, to)| expr.replace(from, to)))
    };
    let expr = prop_oneof![3 => long_window(), 3 => stretched(1), 2 => stretched(2)];
    let on_the_hour = (0..10_i64, select(&[0, 0, 0, 1, 500, HOUR_MS - 1][..]))
        .prop_map(|(h, ms)| h * HOUR_MS + ms);
    let start_ms = prop_oneof![on_the_hour, 0..SPAN_MS + HOUR_MS];
    let steps = prop_oneof![Just(0), 1..4_i64, 4..24_i64];
    let step_minutes = select(&[1, 4, 20, 37, 60, 120, 180, 240][..]);
    (expr, start_ms, steps, step_minutes)
        .prop_map(|(expr, start_ms, steps, step_minutes)| {
            let step_ms = step_minutes * MINUTE_MS;
            let steps = steps.min((2 * SPAN_MS - start_ms) / step_ms);
            TimedQuery::with_steps(expr, start_ms, steps, step_ms)
        })
        .boxed()
}

/// A function that summaries can answer, which the general grammar rarely combines with a long window.
fn long_window() -> BoxedStrategy<String> {
    let aggregation = one_of(&["", "", "", "sum", "max by (job) ", "avg without (instance) "]);
    let function = one_of(&[
        "rate",
        "increase",
        "delta",
        "resets",
        "changes",
        "sum_over_time",
        "avg_over_time",
        "count_over_time",
        "min_over_time",
        "max_over_time",
        "first_over_time",
        "last_over_time",
        "present_over_time",
        "ts_of_first_over_time",
        "ts_of_last_over_time",
    ]);
    let metric = one_of(&["c", "d", "g", "g", "lone", "target_info", "b_bucket", "m", "n"]);
    let window = one_of(&["5m", "1h", "2h", "2h15s", "4h", "5h7m", "6h", "1d"]);
    let offset = one_of(&["", "", "", " offset 1h", " offset -7m"]);
    fill("{}({}({}[{}]{}))", vec![aggregation, function, metric, window, offset])
}
