//! A global endpoint with its sources, and one cluster that has all their series.
//!
//! The processes serve many cases. Each case has its own tenant, and the endpoint reloads its sources for it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::ensure;
use model::calendar::rfc3339;
use promql_oracle::{LabelSet, Series};
use serde_json::{Value, json};
use testkit::query::{Protocol, QueryClient};

use super::cases::QueryCase;
use super::instance::Instance;
use crate::identity::mix;
use crate::write_request;

const FLAGS: [&str; 5] = [
    "--tenancy.enabled",
    "--web.enable-lifecycle",
    // Scripts and fuzzer count time from 1970.
    "--storage.retention.time=100y",
    "--archive.url=none",
    "--enable-feature=promql-experimental-functions,promql-extended-range-selectors,\
     promql-binop-fill-modifiers,promql-delayed-name-removal,use-start-timestamps",
];

/// An external label that no script uses. It sorts between the fuzzer's labels.
const SITE: &str = "isle";
const SITES: [&str; 3] = ["eu", "ap", "us"];

/// How series are distributed over servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum SourceLayout {
    /// Unchanged series in three clusters, which differ in `match`. The endpoint stores nothing.
    Dealt,
    /// Three clusters with external labels. One of them is the endpoint.
    Regions,
    /// Earlier samples in a Prometheus with `until`, later ones in the endpoint.
    Cut,
}

#[derive(Debug)]
pub(super) struct Deployment {
    layout: SourceLayout,
    single: Instance,
    endpoint: Instance,
    sources: Vec<Instance>,
    cases: u64,
}

/// Where the samples of a case are.
#[derive(Debug)]
pub(super) struct Distribution {
    /// As the endpoint must show them.
    pub(super) all: Vec<Series>,
    local: Vec<Series>,
    /// For each source.
    pub(super) remote: Vec<Vec<Series>>,
    /// The endpoint's `query` section.
    pub(super) section: Value,
}

impl Deployment {
    pub(super) fn start(program: &Path, layout: SourceLayout) -> anyhow::Result<Self> {
        let varve = || Instance::varve(program, &config(&json!({})), &FLAGS);
        let sources = match layout {
            SourceLayout::Dealt => vec![varve()?, varve()?, varve()?],
            SourceLayout::Regions => vec![varve()?, varve()?],
            SourceLayout::Cut => vec![Instance::prometheus(&json!({}))?],
        };
        Ok(Self { layout, single: varve()?, endpoint: varve()?, sources, cases: 0 })
    }

    /// Replaces all series. Also returns whether the single cluster rejects a sample: some scripts have invalid histograms.
    pub(super) fn load(&mut self, case: &QueryCase) -> anyhow::Result<(Distribution, bool)> {
        self.cases += 1;
        let distribution = match self.layout {
            SourceLayout::Dealt => self.dealt(case),
            SourceLayout::Regions => self.regions(case),
            SourceLayout::Cut => self.cut(case),
        };
        let has_invalid = self.write(&self.single, &distribution.all)?.is_some();
        let remote = self.sources.iter().zip(&distribution.remote);
        for (server, series) in remote.chain([(&self.endpoint, &distribution.local)]) {
            let rejection = self.write(server, series)?;
            ensure!(
                has_invalid || rejection.is_none(),
                "{} rejects its part: {rejection:?}",
                server.process.product
            );
        }
        self.endpoint.reload(&config(&distribution.section))?;
        Ok((distribution, has_invalid))
    }

    /// Clients of the endpoint and of the single cluster, for the current case.
    pub(super) fn clients(&self) -> [QueryClient; 2] {
        [&self.endpoint, &self.single].map(|server| self.client(server))
    }

    fn client(&self, server: &Instance) -> QueryClient {
        server.client.clone().of_tenant(&self.tenant())
    }

    fn tenant(&self) -> String {
        format!("case-{}", self.cases)
    }

    /// Returns the reason if the server rejects a sample.
    fn write(&self, server: &Instance, series: &[Series]) -> anyhow::Result<Option<String>> {
        let series: Vec<_> = series.iter().filter(|it| !it.points.is_empty()).cloned().collect();
        if series.is_empty() {
            return Ok(None);
        }
        let (status, text) = match server.process.product.is_peer() {
            true => server.client.write(Protocol::V1, &write_request::v1(&series))?,
            false => self.client(server).write(Protocol::V2, &write_request::v2(&series))?,
        };
        ensure!(matches!(status, 200 | 204 | 400), "a write failed: {status} {text}");
        Ok((status == 400).then_some(text))
    }

    fn varve_source(&self, index: usize, key: &str, value: &Value) -> Value {
        json!({
            "name": SITES[index], "type": "varve", "urls": [self.sources[index].url()],
            "tenants": ["*"], "tenant": self.tenant(), key: value,
        })
    }

    /// Deals the values of one label, so that selectors can prove the sources disjoint.
    fn dealt(&self, case: &QueryCase) -> Distribution {
        let name = dividing_label(&case.series);
        let mut values: BTreeSet<_> = case.series.iter().map(|it| it.labels.get(name)).collect();
        // Each source needs at least one.
        values.extend(["~1", "~2", "~3"]);
        let (mut remote, mut sources) = (Vec::new(), Vec::new());
        for index in 0..SITES.len() {
            let first = (index + draw(case.seed, SITES.len())) % SITES.len();
            let own: Vec<_> = values.iter().copied().skip(first).step_by(SITES.len()).collect();
            let series = case.series.iter().filter(|it| own.contains(&it.labels.get(name)));
            remote.push(series.cloned().collect());
            let pattern = own.into_iter().map(escaped).collect::<Vec<_>>().join("|");
            let selector = format!("{{{SITE}=\"\", {name:?}=~{pattern:?}}}");
            sources.push(self.varve_source(index, "match", &json!(selector)));
        }
        let section = json!({"labels": {SITE: "endpoint"}, "sources": sources});
        Distribution { all: case.series.clone(), local: Vec::new(), remote, section }
    }

    /// Series that differ only in name or bucket share a cluster, so that they still match each other. If possible, odd
    /// seeds make `job` the external label instead, which queries select and group by.
    fn regions(&self, case: &QueryCase) -> Distribution {
        const JOBS: [&str; 3] = ["a", "b", "none"];
        let has_jobs = case.series.iter().all(|it| ["a", "b", ""].contains(&it.labels.get("job")));
        let is_by_job = has_jobs && case.seed % 2 == 1;
        let (name, mut values) = if is_by_job { ("job", JOBS) } else { (SITE, SITES) };
        values.rotate_left(draw(case.seed, SITES.len()));
        let (mut all, mut parts) = (Vec::new(), vec![Vec::new(); SITES.len()]);
        let mut targets = BTreeMap::new();
        for series in &case.series {
            let target: Vec<_> =
                series.labels.iter().filter(|it| !["__name__", "le"].contains(&it.0)).collect();
            let next = targets.len() % SITES.len();
            let job =
                Some(series.labels.get("job")).filter(|job| !job.is_empty()).unwrap_or("none");
            let of_job = values.iter().position(|value| is_by_job && *value == job);
            let index = of_job.unwrap_or_else(|| *targets.entry(target).or_insert(next));
            all.push(with_label(series, name, values[index]));
            parts[index].push(with_label(series, name, ""));
        }
        let sources =
            [0, 1].map(|index| self.varve_source(index, "labels", &json!({name: values[index]})));
        let section = json!({"labels": {name: values[2]}, "sources": sources});
        Distribution { all, local: parts.remove(2), remote: parts, section }
    }

    /// Cuts at a random sample. Prometheus 2.42 has neither start timestamps nor all kinds of histogram, so a series moves
    /// to Varve at the first of these. It has no tenants either: a replica label separates the cases.
    fn cut(&self, case: &QueryCase) -> Distribution {
        let points: Vec<_> = case.series.iter().flat_map(|series| &series.points).collect();
        let until_ms =
            points.get(draw(case.seed, points.len().max(1))).map_or(0, |it| it.timestamp_ms);
        let (mut early, mut local) = (Vec::new(), Vec::new());
        for series in &case.series {
            let points = series.points.iter();
            let count = points
                .take_while(|it| it.timestamp_ms <= until_ms && write_request::fits_v1(it))
                .count();
            let mut part = with_label(series, SITE, &self.tenant());
            local.push(Series {
                labels: series.labels.clone(),
                points: part.points.split_off(count),
            });
            early.push(part);
        }
        let section = json!({"sources": [{
            "name": "old", "type": "remote_read", "urls": [self.sources[0].read_url()],
            "until": rfc3339(until_ms), "tenants": ["*"],
            "match": format!("{{{SITE}={:?}}}", self.tenant()), "replica_labels": [SITE],
        }]});
        Distribution { all: case.series.clone(), local, remote: vec![early], section }
    }
}

/// A request stores the floats of a series before its histograms, so these may be out of order.
fn config(section: &Value) -> Value {
    json!({"storage": {"tsdb": {"out_of_order_time_window": "7d"}}, "query": section})
}

/// The label that divides the metrics into the most parts, so that aggregations span clusters.
fn dividing_label(series: &[Series]) -> &str {
    let names: BTreeSet<_> = series.iter().flat_map(|it| it.labels.iter()).map(|it| it.0).collect();
    let parts = |name: &&str| {
        let parts = series.iter().map(|it| (it.labels.metric_name(), it.labels.get(name)));
        (parts.collect::<BTreeSet<_>>().len(), *name == "__name__")
    };
    names.into_iter().max_by_key(parts).unwrap_or("__name__")
}

/// An empty value removes the label.
fn with_label(series: &Series, name: &str, value: &str) -> Series {
    let labels = LabelSet::from_pairs(series.labels.iter().chain([(name, value)]));
    Series { labels, points: series.points.clone() }
}

/// A regular expression that matches only `value`.
fn escaped(value: &str) -> String {
    let escape = |c| ["\\.+*?()|[]{}^$".contains(c).then_some('\\'), Some(c)];
    value.chars().flat_map(escape).flatten().collect()
}

fn draw(seed: u64, bound: usize) -> usize {
    usize::try_from(mix(seed) % bound as u64).expect("it is below the bound")
}
