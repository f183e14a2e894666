//! The queries of the dashboards, and the time ranges over which they are compared.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, anyhow, ensure};
use promql_oracle::QueryResult;
use promql_oracle::dashboards::mapped;
use serde_json::Value;
use testkit::query::{QueryClient, seconds};

use super::samples::SCRAPE_MS;
use crate::answer;
use crate::year::load::DAY_MS;

/// Days of a graph, and the step that Grafana chooses for a panel of 1,000 pixels.
const RANGES: [(i64, i64); 3] = [(7, 600_000), (90, 7_200_000), (730, 43_200_000)];
/// Moves a step off the boundaries of all tiers.
const OFF_HOUR_MS: i64 = 1_037_000;
/// Added to the step, so that steps fall on all parts of a rollup.
const DRIFT_MS: i64 = 37_000;

/// What the dashboards ask for.
#[derive(Debug, Default)]
pub(super) struct Dashboards {
    files: usize,
    panels: usize,
    targets: usize,
    /// The distinct queries, after [`mapped`].
    shapes: BTreeSet<String>,
}

/// The steps of a range query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Graph {
    days: i64,
    step_ms: i64,
    end_ms: i64,
}

impl Dashboards {
    /// Reads all files in the subfolders of `folder`.
    pub(super) fn read(folder: &Path) -> anyhow::Result<Self> {
        let mut dashboards = Self::default();
        for group in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
            for file in fs::read_dir(group?.path())? {
                dashboards.add(&serde_json::from_slice(&fs::read(file?.path())?)?)?;
            }
        }
        ensure!(dashboards.targets > 0, "{} has no dashboards", folder.display());
        Ok(dashboards)
    }

    fn add(&mut self, dashboard: &Value) -> anyhow::Result<()> {
        self.files += 1;
        let panels = dashboard["panels"].as_array().context("a dashboard has no panels")?;
        for targets in panels.iter().filter_map(|panel| panel["targets"].as_array()) {
            self.panels += 1;
            for target in targets {
                self.targets += 1;
                self.shapes.insert(mapped(target["expr"].as_str().context("no query")?));
            }
        }
        Ok(())
    }

    /// Each query as Grafana sends it, and with fixed ranges of 1m and 5m.
    pub(super) fn queries(&self, graph: Graph) -> BTreeSet<String> {
        let rate_interval = format!("{}ms", graph.step_ms + SCRAPE_MS);
        let ranges = [rate_interval.as_str(), "1m", "5m"];
        let queries = |shape: &String| ranges.map(|range| shape.replace("$__rate_interval", range));
        self.shapes.iter().flat_map(queries).collect()
    }
}

impl fmt::Display for Dashboards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self { files, panels, targets, .. }, shapes) = (self, self.shapes.len());
        write!(f, "{files} dashboards, {panels} panels, {targets} queries of {shapes} shapes")
    }
}

impl Graph {
    /// All that are compared: each range with steps on the hour, as in Grafana, and off the hour.
    pub(super) fn all(end_ms: i64) -> impl Iterator<Item = Self> {
        RANGES.into_iter().flat_map(move |(days, step_ms)| {
            [
                Self { days, step_ms, end_ms: end_ms / step_ms * step_ms },
                Self { days, step_ms: step_ms + DRIFT_MS, end_ms: end_ms - OFF_HOUR_MS },
            ]
        })
    }

    /// A single step, shortly before the full hour `hour_ms`, that no rollup answers exactly.
    pub(super) const fn inside_rollup(hour_ms: i64) -> Self {
        Self { days: 0, step_ms: SCRAPE_MS, end_ms: hour_ms - OFF_HOUR_MS }
    }

    pub(super) fn ask(self, client: &QueryClient, query: &str) -> anyhow::Result<QueryResult> {
        let [start, end, step] =
            [self.end_ms - self.days * DAY_MS, self.end_ms, self.step_ms].map(seconds);
        let params = [("query", query), ("start", &start), ("end", &end), ("step", &step)];
        let (status, body) = client.post_form("/api/v1/query_range", &params)?;
        answer::read(&body).map_err(|error| anyhow!("{self}: {query}: status {status}: {error}"))
    }
}

impl fmt::Display for Graph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} days, step {} s", self.days, self.step_ms / 1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shipped_query_is_asked_with_three_ranges() {
        let dashboards = Dashboards::read(Path::new("../deploy/grafana/dashboards")).unwrap();
        let queries = dashboards.queries(Graph::all(0).next().unwrap());
        for range in ["630000ms", "1m", "5m"] {
            assert!(queries.contains(&format!("sum(rate(requests_total[{range}]))")), "{range}");
        }
        assert_eq!(queries.iter().find(|query| query.contains('$')), None);
    }
}
