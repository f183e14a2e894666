//! The analysis against the engine: results over all series equal those over sums without the unused labels.

use std::collections::BTreeMap;

use model::{Labels, TenantId};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::*;
use crate::fragment::CounterSign;
use crate::grid::Grid;
use crate::local::{Local, LocalResult};
use crate::memory::{MemorySeries, MemorySource};
use crate::parse::{ParseOptions, parse};
use crate::plan::{PlanContext, Program, Pushdown};
use crate::roster::NameRemoval;
use crate::row::Cell;
use crate::testing::{Ledger, labels};

const LABELS: [&str; 4] = ["code", "job", "le", "pod"];
const SAMPLES: usize = 10;

/// With a power of two as interval and integers as values, rates and their sums are exact.
const INTERVAL_MS: i64 = 16_000;

/// The values of each series; `None` is a staleness marker.
type Stored = BTreeMap<Labels, Vec<Option<f64>>>;

fn parsed(query: &str) -> Expr {
    parse(query, &ParseOptions::all()).unwrap()
}

fn evaluate(query: &str, stored: &Stored) -> Option<Vec<String>> {
    let series = stored.iter().map(|(labels, values)| {
        let values = values.iter().map(|value| value.unwrap_or(model::sample::stale_nan()));
        let times = (0..).map(|i: i64| i * INTERVAL_MS);
        MemorySeries::of_numbers(labels.clone(), times.zip(values).collect())
    });
    let (source, ledger) = (MemorySource(series.collect()), Ledger::default());
    let (tenant, grid) =
        (TenantId::anonymous(), Grid::range(7 * INTERVAL_MS, 9 * INTERVAL_MS, INTERVAL_MS));
    let context = PlanContext {
        tenant: &tenant,
        grid,
        is_range: true,
        end_ms: grid.end_ms(),
        lookback_ms: 30_000,
        subquery_step_ms: INTERVAL_MS,
        removal: NameRemoval::Immediate,
        uses_starts: false,
        counters: CounterSign::Name,
        counted: None,
        pushdown: Pushdown::All,
        rt: &ledger,
    };
    let program = Program::plan(query, &parsed(query), &context).ok()?;
    let result = Local { partitions: &[&source], rt: &ledger }.run(&program).ok()?;
    let LocalResult::Rows { rows, .. } = result else { panic!("{query} is no vector") };
    let mut points = vec![];
    for (labels, row) in rows {
        for step in 0..row.steps() {
            if let Cell::Number(value) = row.at(step) {
                // Adding zero removes the sign of -0.
                points.push(format!("{labels} {step} {}", value + 0.0));
            }
        }
    }
    points.sort();
    Some(points)
}

/// Drops the metrics that `uses` do not select, and sums the unused labels of the others away.
fn reduce(stored: &Stored, uses: &[SelectorUse<'_>]) -> Stored {
    let mut groups = BTreeMap::<Labels, Vec<&[Option<f64>]>>::new();
    for (labels, values) in stored {
        let allows = |it: &Matcher| it.name() != METRIC_NAME || it.matches(labels.metric_name());
        let mut used = None;
        for selector in uses.iter().filter(|it| it.matchers.iter().all(allows)) {
            used.get_or_insert(LabelUse::NONE).merge(&selector.labels);
        }
        if let Some(used) = used {
            groups.entry(labels.retain(|name| used.contains(name))).or_default().push(values);
        }
    }
    let sums = groups.into_iter().map(|(labels, group)| {
        let is_counter = labels.metric_name() == "c" && group.len() > 1;
        let sum_at = |i: usize| {
            let resets = |values: &[Option<f64>]| -> f64 {
                let pairs = values[..=i].windows(2).filter(|it| is_counter && it[1] < it[0]);
                pairs.filter_map(|pair| pair[0]).sum()
            };
            group.iter().filter_map(|it| Some(it[i]? + resets(it))).reduce(|a, b| a + b)
        };
        (labels, (0..SAMPLES).map(sum_at).collect())
    });
    sums.collect()
}

/// Gauges `g` and `h` that come and go, a counter `c` with resets, and `target_info`.
fn stored() -> impl Strategy<Value = Stored> {
    let label_values = prop::array::uniform4(select(vec!["", "1", "+Inf"]));
    let values = prop::collection::vec(-4..12_i32, SAMPLES);
    let series = (select(vec!["c", "g", "h"]), label_values, values);
    let series = series.prop_map(|(metric, label_values, values)| {
        let pairs = LABELS.into_iter().zip(label_values).filter(|(_, value)| !value.is_empty());
        let pairs: Vec<_> = pairs.chain([(METRIC_NAME, metric)]).collect();
        let values = values.into_iter().map(|value| match metric {
            // No increase exceeds the value before it, so that extrapolation never stops at zero.
            "c" => Some(f64::from(100 + value)),
            _ => (value < 9).then(|| f64::from(value)),
        });
        (labels(&pairs), values.collect::<Vec<_>>())
    });
    prop::collection::vec(series, 10..40).prop_map(|mut series| {
        let info = labels(&[(METRIC_NAME, "target_info"), ("job", "1"), ("team", "a")]);
        series.push((info, vec![Some(1.0); SAMPLES]));
        series.into_iter().collect()
    })
}

/// Fills a random template: `A` and `B` with operands, `L` with label names, `G` with a grouping.
fn apply(
    templates: &'static [&'static str],
    operand: BoxedStrategy<String>,
) -> BoxedStrategy<String> {
    let names = subsequence(LABELS.to_vec(), 0..=2);
    let parts = (select(templates), operand.clone(), operand, names, select(vec!["by", "without"]));
    let filled = parts.prop_map(|(template, a, b, names, keyword)| {
        let text = template.replace('G', &format!("{keyword} (L)")).replace('L', &names.join(","));
        text.replace('A', &format!("({a})")).replace('B', &format!("({b})"))
    });
    filled.boxed()
}

/// Operations whose results are exact and do not depend on the order of series.
const OPERATIONS: &[&str] = &[
    "sum G A",
    "sum G A",
    "sum G A",
    "group G A",
    "count G A",
    "max G A",
    "min G A",
    "quantile G (0.5, A)",
    "count_values G ('v', A + 0)",
    "-A",
    "A * 8",
    "2 * A",
    "A / 4",
    "A + 1",
    "A > 3",
    "A == bool 1",
    "abs(A)",
    "timestamp(A)",
    "absent(A)",
    "info(A)",
    "A + B",
    "A - on (L) B",
    "A + on (L) group_left () sum by (L) B",
    "A and on (L) B",
    "A unless ignoring (L) B",
    "A or on (L) B",
    "A > scalar(B)",
    "label_replace(A, 'job', '$1', 'pod', '(.*)')",
    "label_join(A, 'x', '-', 'code', 'le')",
    "max_over_time(A[32s:])",
    "irate(A[32s:])",
];

const OUTERMOST: &[&str] = &[
    "A",
    "sum G A",
    "sum G A",
    "sum G A",
    "count G A",
    "avg G A",
    "sum(topk G (2, A))",
    "histogram_quantile(0.5, sum G A)",
    "sum by (L) A / (sum by (L) B + 0)",
];

fn query() -> BoxedStrategy<String> {
    let leaves = select(vec![
        "g",
        "h",
        "g{code='1'}",
        "h{pod!='1'} offset 16s",
        "{__name__=~'g|h'}",
        "rate(c[32s])",
        "increase(c{job=~'.+'}[32s])",
        "irate(c[1m])",
        "resets(c[1m])",
        "absent_over_time(h{le='1',job=''}[20s])",
        "max_over_time(g[1m])",
        "count_over_time(h[1m])",
        "last_over_time(g[1m])",
    ]);
    let leaves = leaves.prop_map(str::to_owned);
    apply(OUTERMOST, leaves.prop_recursive(3, 8, 2, |operand| apply(OPERATIONS, operand)).boxed())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn summing_the_unused_labels_away_changes_no_result(
        stored in stored(),
        workload in prop::collection::vec(query(), 1..3),
    ) {
        let exprs: Vec<Expr> = workload.iter().map(|query| parsed(query)).collect();
        let uses: Vec<_> = exprs.iter().flat_map(selector_uses).collect();
        let reduced = reduce(&stored, &uses);
        for query in &workload {
            prop_assert_eq!(evaluate(query, &reduced), evaluate(query, &stored), "{}", query);
        }
    }
}

#[test]
fn the_comparison_detects_a_label_that_is_wrongly_called_unused() {
    let series = |pod| (labels(&[(METRIC_NAME, "g"), ("pod", pod)]), vec![Some(1.0); SAMPLES]);
    let stored = Stored::from([series("1"), series("2")]);
    let reduced = reduce(&stored, &selector_uses(&parsed("sum(g)")));
    assert_eq!(evaluate("sum(g)", &reduced).unwrap(), evaluate("sum(g)", &stored).unwrap());
    assert_ne!(evaluate("max(g)", &reduced), evaluate("max(g)", &stored));
}

#[test]
fn only_sums_and_tests_of_presence_leave_labels_unused() {
    for (query, expected) in [
        ("g", "g:"),
        ("sum by (job) (rate(c{code='1'}[5m]) * 8)", "c:le,pod"),
        ("sum without (pod, code) (g{code='1'})", "g:pod"),
        ("histogram_quantile(0.9, sum by (le) (rate(c[5m])))", "c:code,job,pod"),
        ("max by (job) (g) + avg(h) + count(c)", "g: h: c:"),
        ("sum(g > 1) + sum(1 / h) + sum(c / 0)", "g: h: c:"),
        ("count(count by (pod) (g))", "g:code,job,le"),
        ("absent(g{job='1'})", "g:code,le,pod"),
        ("g unless on (job, le) h", "g: h:code,pod"),
        ("sum(info(g, {team='a'}))", "target_info: g:"),
        ("sum(rate({__name__=~'c|d'}[5m]))", ":"),
    ] {
        let unused = |selector: &SelectorUse<'_>| {
            let names: Vec<_> =
                LABELS.into_iter().filter(|it| !selector.labels.contains(it)).collect();
            format!("{}:{}", selector.metric().unwrap_or_default(), names.join(","))
        };
        let found: Vec<String> = selector_uses(&parsed(query)).iter().map(unused).collect();
        assert_eq!(found.join(" "), expected, "{query}");
    }
}

#[test]
fn a_fragment_leaves_labels_unused_only_below_a_sum() {
    let mut fragment =
        crate::testing::fragment(Grid::instant(0), Window::Instant { lookback_ms: 1 }, vec![]);
    fragment.selector.matchers =
        vec![Matcher::equal(METRIC_NAME, "g"), Matcher::equal("code", "1")];
    for (op, expected) in [
        (None, LabelUse::ALL),
        (Some(AggregateOp::Count), LabelUse::ALL),
        (Some(AggregateOp::Sum), LabelUse::only(["code", "job"])),
    ] {
        fragment.aggregate = op.map(|op| crate::testing::partial(op, false, &["job"]));
        assert_eq!(SelectorUse::of_fragment(&fragment).labels, expected);
    }
}
