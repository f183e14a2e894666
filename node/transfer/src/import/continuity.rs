//! Checks whether the source's newest series continue in Varve. History under other labels than the live series is the
//! likeliest mistake of an import, and cannot be undone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::raw::DaySamples;
use model::labels::METRIC_NAME;
use model::{Histogram, Labels, Rollup, TimeRange};
use promql::quote;
use serde::Serialize;

use super::Importer;
use super::error::ImportFailure;
use super::options::{ImportOptions, NUMBER_LABELS, normalized};
use super::plan::{ImportPlan, part_of, valid_range};
use crate::source::{InputError, SeriesSink, SourceFilter};

/// How many series are compared.
const SERIES_MAX: usize = 100;

/// How many of the newest units they are taken from.
const UNITS_MAX: usize = 8;

/// How long before the end of the source, or before now, a series must have a sample.
const RECENT_MS: i64 = 3_600_000;

/// How many of the source's newest series continue in Varve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SeriesContinuity {
    /// Estimated from a sample.
    pub percent: usize,
    /// What seems to be wrong, and the flag that corrects it.
    pub warning: Option<String>,
}

/// Keeps the series with the least hashes: a uniform sample that is the same in each run.
#[derive(Debug)]
struct SeriesSampler<'a> {
    options: &'a ImportOptions,
    external: Labels,
    series: BTreeMap<u64, Labels>,
}

impl Importer<'_> {
    pub(super) fn continuity(
        &self,
        plan: &ImportPlan,
    ) -> Result<Option<SeriesContinuity>, ImportFailure> {
        let recent = TimeRange::new(self.now_ms - RECENT_MS, self.now_ms + 1000);
        if !self.api.has_series(recent)? {
            return Ok(None);
        }
        let sample = self.newest_series(plan)?;
        if sample.is_empty() {
            return Ok(None);
        }
        // These also find series with further labels, and with other spellings of numbers.
        let similar = |labels| selector(labels, |name| !NUMBER_LABELS.contains(&name));
        let selectors: Vec<String> = sample.iter().map(similar).collect();
        let mut live = BTreeSet::from_iter(self.api.series(&selectors, recent)?);
        let missing = sample.iter().filter(|labels| !live.contains(labels)).take(3);
        let metrics: Vec<String> =
            missing.map(|it| selector(it, |name| name == METRIC_NAME)).collect();
        if !metrics.is_empty() {
            live.extend(self.api.series(&metrics, recent)?);
        }
        Ok(Some(compare(&sample, &live, plan.target.has_tenants)))
    }

    fn newest_series(&self, plan: &ImportPlan) -> Result<Vec<Labels>, ImportFailure> {
        let Some(day) = plan.days.first() else { return Ok(Vec::new()) };
        let (options, failure) = (self.options, |error| self.work.failure(error));
        let mut sampler =
            SeriesSampler { options, external: Labels::empty(), series: BTreeMap::new() };
        let mut preread = self.preread_day(day.day).merge().map_err(failure)?;
        while let Some(record) = preread.next_series().map_err(failure)?.pop() {
            sampler.add(record.series.labels);
        }
        let range = options.range.intersection(valid_range(self.now_ms));
        let units = || day.units.iter().map(|number| &plan.units[*number]);
        let end_ms =
            units().filter_map(|unit| Some(part_of(unit, range)?.end_ms)).max().unwrap_or(0);
        let range = TimeRange::new(end_ms - RECENT_MS, end_ms);
        let filter = SourceFilter { range, selectors: options.selectors.clone() };
        for unit in units().filter(|unit| part_of(unit, range).is_some()).take(UNITS_MAX) {
            sampler.external = unit.labels.clone();
            self.source.read(unit, &filter, &mut sampler)?;
        }
        Ok(sampler.series.into_values().collect())
    }
}

fn selector(labels: &Labels, is_used: impl Fn(&str) -> bool) -> String {
    let used = labels.iter().filter(|(name, _)| is_used(name));
    let matchers: Vec<String> =
        used.map(|(name, value)| format!("{}={}", quote(name), quote(value))).collect();
    format!("{{{}}}", matchers.join(","))
}

/// Compares at least one series with those that are live.
pub(super) fn compare(
    sample: &[Labels],
    live: &BTreeSet<Labels>,
    has_tenants: bool,
) -> SeriesContinuity {
    let missing: Vec<&Labels> = sample.iter().filter(|labels| !live.contains(labels)).collect();
    let percent = 100 * (sample.len() - missing.len()) / sample.len();
    // Few series have such labels, so the share would not show it.
    let respelled = missing.iter().find_map(|it| Some((*it, live.get(&normalized(it))?)));
    let closest = || missing.iter().find_map(|it| Some((*it, closest(it, live)?)));
    let problem = "the history would not continue the live series";
    let flags = if has_tenants { "--url and --tenant" } else { "--url" };
    let warning = (percent < 50 || respelled.is_some()).then(|| match respelled.or_else(closest) {
        Some((old, new)) => {
            format!("{problem}: it has {old} where Varve has {new}; {}", remedy(old, new))
        }
        None => format!("{problem}: Varve has nothing like {}; check {flags}", missing[0]),
    });
    SeriesContinuity { percent, warning }
}

/// The labels of `a` that `b` lacks, or has with another value.
fn difference(a: &Labels, b: &Labels) -> Labels {
    a.retain(|name| a.get(name) != b.get(name))
}

fn closest<'a>(labels: &Labels, live: &'a BTreeSet<Labels>) -> Option<&'a Labels> {
    let of_metric = live.iter().filter(|it| it.metric_name() == labels.metric_name());
    let labels = normalized(labels);
    of_metric
        .map(|it| (it, normalized(it)))
        .min_by_key(|(_, it)| difference(it, &labels).len() + difference(&labels, it).len())
        .map(|(it, _)| it)
}

fn remedy(old: &Labels, new: &Labels) -> String {
    let respells = difference(&normalized(old), new).len() < difference(old, new).len();
    let old = if respells { normalized(old) } else { old.clone() };
    let mut flags = Vec::from_iter(respells.then(|| "--normalize-le".to_owned()));
    for (name, _) in &difference(&old, new) {
        // The Prometheus Operator adds this label together with `prometheus_replica`.
        let is_external = name.contains("replica") || name == "prometheus";
        if !is_external || new.get(name).is_some() {
            return "if these are the same series, change its labels with --relabel.file"
                .to_owned();
        }
        flags.push(format!("--replica-label {name}"));
    }
    let added = difference(new, &old);
    flags.extend(added.iter().map(|(name, value)| format!("--label {name}={value}")));
    format!("if these are the same series, add {}", flags.join(" "))
}

impl SeriesSampler<'_> {
    fn add(&mut self, labels: Labels) {
        if !labels.metric_name().is_empty() {
            self.series.insert(labels.prometheus_hash(), labels);
        }
        if self.series.len() > SERIES_MAX {
            self.series.pop_last();
        }
    }
}

impl SeriesSink for SeriesSampler<'_> {
    fn series(&mut self, labels: &Labels) -> Result<bool, InputError> {
        if let Some(series) = self.options.map_labels(labels, &self.external) {
            self.add(series.labels);
        }
        Ok(false)
    }

    fn floats(&mut self, _: DaySamples<'_, f64>) -> Result<(), InputError> {
        Ok(())
    }

    fn histograms(&mut self, _: DaySamples<'_, Arc<Histogram>>) -> Result<(), InputError> {
        Ok(())
    }

    fn rollups(&mut self, _: DaySamples<'_, Rollup>) -> Result<(), InputError> {
        Ok(())
    }

    fn skipped(&mut self, _: &'static str, _: u64, _: &str) {}
}
