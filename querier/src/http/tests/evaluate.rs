//! Expressions that other parts of the process evaluate come to what a user sees, under the same limits.

use std::sync::Arc;

use cluster::{Evaluated, Evaluation, Expression, TimeSeries};
use model::{Failure, TenantId};
use promql::grid::Grid;
use serde_json::Value;

use super::*;
use crate::testing::AfterRosters;

const INSTANT: Grid = Grid::instant((T0 + 60) * 1000);
/// As [`Fixture::range`].
const RANGE: Grid = Grid::range(T0 * 1000, (T0 + 60) * 1000, 20_000);

async fn evaluate(fixture: &Fixture, text: &str, grid: Grid) -> Result<Evaluated, Failure> {
    let evaluator = fixture.querier.evaluator();
    let expression = Expression::parse(text, evaluator.parse_options()).unwrap();
    let (tenant, expression) = (TenantId::anonymous(), Arc::new(expression));
    evaluator
        .evaluate(Evaluation {
            tenant,
            expression,
            grid,
            subquery_step_ms: None,
            timeout: None,
            reads_sources: false,
            allows_partial_response: false,
        })
        .await
}

/// Labels and points, as `{"up"…} 1767225660=1`.
fn shown(series: &TimeSeries) -> String {
    let labels: Vec<_> = series.labels.iter().collect();
    let points = series.samples.iter();
    let points = points.map(|it| format!(" {}={}", it.timestamp_ms as f64 / 1000.0, it.value));
    format!("{labels:?}{}", points.collect::<String>())
}

/// The same of a series in an answer over HTTP.
fn seen(series: &Value) -> String {
    let labels = series["metric"].as_object().unwrap().iter();
    let labels: Vec<_> = labels.map(|(name, value)| (name, value.as_str().unwrap())).collect();
    let one = series.get("value").into_iter();
    let points = one.chain(series["values"].as_array().into_iter().flatten()).map(|point| {
        let value: f64 = point[1].as_str().unwrap().parse().unwrap();
        format!(" {}={value}", point[0])
    });
    format!("{labels:?}{}", points.collect::<String>())
}

#[tokio::test]
async fn an_expression_has_the_series_that_a_user_sees() {
    let fixture = Fixture::usual(3);
    let (start, end) = (T0.to_string(), (T0 + 60).to_string());
    let range = [("start", &*start), ("end", &*end), ("step", "20")];
    for (query, has_range) in [
        ("up", true),
        ("up > 100", true),
        ("up / 0 - up / 0", true),
        ("sum by (code) (rate(http_total[1m]))", true),
        ("topk(2, http_total)", true),
        ("http_total[30s]", false),
    ] {
        for is_range in if has_range { &[false, true][..] } else { &[false] } {
            let path = if *is_range { "/api/v1/query_range" } else { "/api/v1/query" };
            let times = if *is_range { &range[..] } else { &[] };
            let (_, body) = fixture.get(path, &[&[("query", query)], times].concat()).await;
            let body: Value = serde_json::from_str(&body).unwrap();
            let expected = body["data"]["result"].as_array().unwrap().iter().map(seen);
            let grid = if *is_range { RANGE } else { INSTANT };
            let evaluated = evaluate(&fixture, query, grid).await.unwrap();
            let got: Vec<String> = evaluated.series.iter().map(shown).collect();
            assert_eq!(got, expected.collect::<Vec<_>>(), "{query}, range: {is_range}");
        }
    }
}

#[tokio::test]
async fn a_scalar_is_a_series_without_labels() {
    let fixture = Fixture::usual(1);
    for (grid, expected) in [
        (INSTANT, "[] 1767225660=7"),
        (RANGE, "[] 1767225600=7 1767225620=7 1767225640=7 1767225660=7"),
    ] {
        let evaluated = evaluate(&fixture, "3 + 4", grid).await.unwrap();
        assert_eq!(evaluated.series.iter().map(shown).collect::<Vec<_>>(), [expected]);
    }
}

#[tokio::test]
async fn doubts_are_told_beside_the_series() {
    let evaluated = evaluate(&Fixture::usual(1), "quantile(2, up)", INSTANT).await.unwrap();
    assert!(evaluated.infos.is_empty(), "{evaluated:?}");
    assert_eq!(evaluated.warnings.len(), 1, "{evaluated:?}");
    assert!(evaluated.warnings[0].contains("should be between 0 and 1"), "{evaluated:?}");
}

#[tokio::test]
async fn nothing_incomplete_passes_for_a_result() {
    let few = Config { samples_max: 2, ..Config::default() };
    let series = || MemoryIngesters::new(2, usual_series());
    let silent = series().with(AfterRosters::Failure);
    for (fixture, query, expected) in [
        (Fixture::usual(1), "\"a string\"", "err-varve-invalid-query"),
        (Fixture::with_config(series(), few), "up", "err-varve-query-samples"),
        (Fixture::new(silent), "absent(up)", "err-varve-test"),
    ] {
        assert_eq!(evaluate(&fixture, query, INSTANT).await.unwrap_err().id, expected, "{query}");
    }
}

#[tokio::test]
async fn rules_are_never_blocked() {
    let fixture = blocked::blocking("{pattern: up}");
    assert_eq!(fixture.get("/api/v1/query", &[("query", "up")]).await.0, 400);
    assert_eq!(evaluate(&fixture, "up", INSTANT).await.err(), None);
}

#[tokio::test]
async fn an_evaluation_counts_as_usage() {
    let fixture = Fixture::usual(1);
    evaluate(&fixture, "sum(up)", INSTANT).await.unwrap();
    let expected = [r#"[__name__="up"] Only({}): 1 by rules"#];
    assert_eq!(recorded_usage::recorded(&fixture).await, expected);
}
