//! Finds the panels that fail for a large cluster or a long range.
//!
//! A query's size depends on its series and steps. To load quickly, samples are therefore only as dense as needed for a
//! value at every step, and metrics that no dashboard names are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;

use anyhow::ensure;
use model::time::parse_duration_ms;

use super::catalog::{self, Metric};
use super::dataset::{Dataset, INTERVAL_S};
use super::manifests::{Manifests, VariableSource};
use super::queries::Workload;
use crate::runner::Samples;
use crate::runner::contender::{Contender, Entrant};
use crate::runner::query::Query;
use crate::server::Product;

const RETENTION: &str = "--storage.tsdb.retention.time=32d";

#[derive(Debug)]
pub(super) struct SparseCluster<'a> {
    pub(super) dataset: Dataset,
    pub(super) interval_s: u32,
    pub(super) manifests: &'a Manifests,
}

pub(super) const fn flags(product: Product) -> &'static [&'static str] {
    if product.is_peer() {
        &[RETENTION]
    } else {
        &[RETENTION, "--query.cache-bytes-max=0", "--web.enable-admin-api"]
    }
}

impl SparseCluster<'_> {
    /// The metrics that panels or variables name.
    fn metrics(&self) -> anyhow::Result<Vec<Metric>> {
        let mut texts: Vec<&str> = Vec::new();
        for dashboard in &self.manifests.dashboards {
            texts.extend(dashboard.panels.iter().map(|panel| panel.expression.as_str()));
            for variable in &dashboard.variables {
                if let VariableSource::LabelValues { selector, .. } = &variable.source {
                    texts.push(selector);
                }
            }
        }
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':';
        let words: BTreeSet<&str> =
            texts.into_iter().flat_map(|text| text.split(is_separator)).collect();
        let mut metrics = catalog::metrics()?;
        metrics.retain(|metric| words.contains(metric.labels["__name__"].as_str()));
        Ok(metrics)
    }

    /// The queries of all panels. They end within the lookback of the last samples.
    pub(super) fn panels(
        &self,
        server: &Contender,
        out: &mut impl Write,
    ) -> anyhow::Result<Vec<Query>> {
        let interval_ms = i64::from(self.interval_s) * 1_000;
        let end_ms = self.dataset.end_ms / interval_ms * interval_ms;
        let list = |selector: &str, label: &str| server.current_values(selector, label, end_ms);
        let mut workload = Workload::new(self.manifests, end_ms, list)?;
        workload.interval_s = self.interval_s;
        for name in &workload.skipped {
            writeln!(out, "- {name} is skipped, since a variable has no values.")?;
        }
        let mut queries = workload.panels(self.dataset.hours).queries;
        for (name, text) in queries.iter_mut().flat_map(|query| &mut query.params) {
            if *name == "query" {
                *text = widen_ranges(text, 4 * interval_ms);
            }
        }
        Ok(queries)
    }
}

/// Widens shorter ranges to `min_ms`. A rate over fewer than two samples is empty, and so cannot exceed a limit.
fn widen_ranges(expression: &str, min_ms: i64) -> String {
    let is_short = |range: &str| {
        range.ends_with(['s', 'm', 'h']) && parse_duration_ms(range).is_ok_and(|ms| ms < min_ms)
    };
    let widen = |part: &str| match part.split_once(']') {
        Some((range, rest)) if is_short(range) => format!("{}s]{rest}", min_ms / 1_000),
        _ => part.to_owned(),
    };
    expression.split('[').map(widen).collect::<Vec<_>>().join("[")
}

impl Samples for SparseCluster<'_> {
    fn range_ms(&self) -> Range<i64> {
        self.dataset.start_ms()..self.dataset.end_ms
    }

    fn tests_query_limits(&self) -> bool {
        true
    }

    fn send(&self, entrant: Entrant<'_>, urls: &[String]) -> anyhow::Result<()> {
        self.dataset.send_sparse(entrant, urls, &self.metrics()?, self.interval_s / INTERVAL_S)
    }
}

/// Sends each query once. Prints and returns those that fail.
///
/// A peer may only fail with status 422, since a timeout or a crash does not show that a query is too large.
pub(super) fn failures(
    queries: Vec<Query>,
    server: &Contender,
    out: &mut impl Write,
) -> anyhow::Result<Vec<Query>> {
    let product = server.product;
    let count = queries.len();
    let mut empty_by_dashboard: BTreeMap<String, usize> = BTreeMap::new();
    let mut failed = Vec::new();
    for query in queries {
        match server.ask(&query) {
            Ok(body) if body.contains(r#""result":[]"#) => {
                *empty_by_dashboard.entry(query.origin).or_default() += 1;
            }
            Ok(_) => {}
            Err(error) => {
                writeln!(out, "- {product} fails {}: {error:#}", query.describe())?;
                let is_refused = error.to_string().starts_with("422 ");
                ensure!(is_refused || !product.is_peer(), "{product} has failed: {error:#}");
                failed.push(query);
            }
        }
    }
    let empty: usize = empty_by_dashboard.values().sum();
    writeln!(out, "- **{product} fails {} of {count} queries**; {empty} are empty.", failed.len())?;
    for (dashboard, queries) in empty_by_dashboard {
        writeln!(out, "  - {dashboard}: {queries} empty")?;
    }
    let has_results = empty + failed.len() < count;
    ensure!(has_results || product != Product::Varve, "none of {count} queries has a result");
    Ok(failed)
}
