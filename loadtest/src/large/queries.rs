//! The two queries that follow the timed load. A server may refuse them, which leaves a note instead of a figure.

use anyhow::{Context, ensure};
use serde::de::IgnoredAny;
use testkit::clock::Stopwatch;
use testkit::query::{NO_CACHE, QueryClient, seconds};

use super::figures::{Figure, Figures};
use crate::report::median;

const JOIN: &str = "sum(rate(http_request_duration_seconds_bucket[5m]) \
                    / on (job, instance, le, handler) http_request_duration_seconds_bucket)";
const ALL_SERIES: &str = r#"{__name__=~".+"}"#;
const SERIES_LIMIT: usize = 100;
const RUNS_MAX: usize = 3;
/// A query is not repeated once its runs have taken so long.
const TOTAL_MS_MAX: f64 = 60_000.0;

/// Times the queries over the samples from `start_ms` to `end_ms`.
pub(super) fn measure(client: &QueryClient, start_ms: i64, end_ms: i64, figures: &mut Figures) {
    for (figure, name, outcome) in [
        (Figure::SeriesList, "list of series", median_ms(|| list_series(client, start_ms, end_ms))),
        (Figure::Join, "join", median_ms(|| join(client, end_ms))),
    ] {
        match outcome {
            Ok(time_ms) => figures.set(figure, time_ms),
            Err(error) => figures.notes.push(format!("The {name} fails: {error:#}")),
        }
    }
}

fn list_series(client: &QueryClient, start_ms: i64, end_ms: i64) -> anyhow::Result<()> {
    let start = seconds(start_ms);
    let end = seconds(end_ms);
    let limit = SERIES_LIMIT.to_string();
    let params = [("match[]", ALL_SERIES), ("start", &start), ("end", &end), ("limit", &limit)];
    let series: Vec<IgnoredAny> = client.data("/api/v1/series", &params)?;
    ensure!(series.len() >= SERIES_LIMIT, "it returns {} series", series.len());
    Ok(())
}

fn join(client: &QueryClient, at_ms: i64) -> anyhow::Result<()> {
    let result = client.vector_with(JOIN, at_ms, &[NO_CACHE])?.pop();
    let sum: f64 = result.context("its result is empty")?.value.1.parse()?;
    ensure!(sum.is_finite() && sum > 0.0, "its result is {sum}");
    Ok(())
}

fn median_ms(query: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<f64> {
    let mut times_ms = Vec::new();
    while times_ms.len() < RUNS_MAX && times_ms.iter().sum::<f64>() < TOTAL_MS_MAX {
        let watch = Stopwatch::start();
        query()?;
        times_ms.push(watch.seconds() * 1e3);
    }
    Ok(median(&times_ms))
}
