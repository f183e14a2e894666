//! The labels of a target: as it was found, and after relabeling.
//!
//! ```text
//!  target, its group, the job's settings ─► discovered labels ─► relabel_configs ─► checks ─► labels of the target
//! ```

use std::fmt::Display;
use std::time::Duration;

use config::scrape_job::{HistogramSettings, ScrapeJob};
use discovery::TargetGroup;
use model::TenantId;
use model::relabel::{LabelMap, relabel};
use model::time::{format_duration, millis, parse_duration_ms};

pub(super) const ADDRESS: &str = "__address__";
pub(super) const INTERVAL: &str = "__scrape_interval__";
pub(super) const METRICS_PATH: &str = "__metrics_path__";
pub(super) const PARAMETER: &str = "__param_";
pub(super) const SCHEME: &str = "__scheme__";
pub(super) const TIMEOUT: &str = "__scrape_timeout__";
pub(super) const UNIX_SOCKET: &str = "__unix_socket__";

const CONVERTS_CLASSIC: &str = "__convert_classic_histograms_to_nhcb__";
const ALWAYS_CLASSIC: &str = "__always_scrape_classic_histograms__";
const NATIVE: &str = "__scrape_native_histograms__";

const INSTANCE: &str = "instance";
const JOB: &str = "job";
/// Labels that only relabeling sees.
pub(super) const META: &str = "__meta_";
/// Labels that series do not get.
const HIDDEN: &str = "__";
/// Chooses the tenant, where there are several.
const TENANT: &str = "__tenant_id__";

/// What relabeling has made of a target.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct TargetLabels {
    /// All but `__meta_` ones. Those with `__` in front stay away from series.
    pub(super) labels: LabelMap,
    pub(super) interval_ms: i64,
    pub(super) timeout: Duration,
    pub(super) histograms: HistogramSettings,
}

/// The labels of a target before relabeling. Its own win over those of its group, and both over the job's settings.
pub(super) fn discovered_labels(
    job: &ScrapeJob,
    group: &TargetGroup,
    target: &LabelMap,
) -> LabelMap {
    let mut labels = group.labels.clone();
    labels.extend(target.iter().map(|(name, value)| (name.clone(), value.clone())));
    // A label without a value is none, also where it hides that of the group.
    labels.retain(|_, value| !value.is_empty());
    let histograms = job.page.histograms;
    let settings = [
        (JOB, job.name.clone()),
        (INTERVAL, duration(job.interval)),
        (TIMEOUT, duration(job.timeout)),
        (METRICS_PATH, job.request.path.clone()),
        (SCHEME, job.request.scheme.to_owned()),
        (CONVERTS_CLASSIC, histograms.converts_classic.to_string()),
        (ALWAYS_CLASSIC, histograms.always_classic.to_string()),
        (NATIVE, histograms.native.to_string()),
    ];
    let settings = settings.into_iter().map(|(name, value)| (name.to_owned(), value));
    let parameters = job.request.params.iter().filter_map(|(name, values)| {
        values.first().map(|value| (format!("{PARAMETER}{name}"), value.clone()))
    });
    for (name, value) in settings.chain(parameters).filter(|(_, value)| !value.is_empty()) {
        labels.entry(name).or_insert(value);
    }
    labels
}

/// Relabels a target; `None` if a rule drops it.
///
/// # Errors
/// When what is left is no target, in Prometheus' words.
pub(super) fn target_labels(
    job: &ScrapeJob,
    mut labels: LabelMap,
) -> Result<Option<TargetLabels>, String> {
    if !relabel(&job.relabel, &mut labels) {
        return Ok(None);
    }
    let address = label(&labels, ADDRESS).to_owned();
    if address.is_empty() {
        return Err("no address".to_owned());
    }
    if address.contains('/') {
        return Err(format!("{address:?} is not a valid hostname"));
    }
    let interval_ms = period(label(&labels, INTERVAL), "interval")?;
    let timeout_ms = period(label(&labels, TIMEOUT), "timeout")?;
    if timeout_ms > interval_ms {
        let (timeout, interval) = (label(&labels, TIMEOUT), label(&labels, INTERVAL));
        return Err(format!(
            "scrape timeout cannot be greater than scrape interval ({timeout:?} > {interval:?})"
        ));
    }
    let histograms = HistogramSettings {
        converts_classic: switch(&labels, CONVERTS_CLASSIC, job.page.histograms.converts_classic)?,
        always_classic: switch(&labels, ALWAYS_CLASSIC, job.page.histograms.always_classic)?,
        native: switch(&labels, NATIVE, job.page.histograms.native)?,
    };
    labels.retain(|name, _| !name.starts_with(META));
    let instance = labels.entry(INSTANCE.to_owned()).or_default();
    if instance.is_empty() {
        *instance = address;
    }
    let timeout = Duration::from_millis(timeout_ms.unsigned_abs());
    Ok(Some(TargetLabels { labels, interval_ms, timeout, histograms }))
}

/// The labels that series get.
pub(super) fn public_labels(labels: &LabelMap) -> LabelMap {
    let public = labels.iter().filter(|(name, _)| !name.starts_with(HIDDEN));
    public.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Whose the series of a target are, if its labels say so.
///
/// # Errors
/// When that is no tenant's name.
pub(super) fn tenant(labels: &LabelMap) -> Result<Option<TenantId>, String> {
    let name = labels.get(TENANT).filter(|name| !name.is_empty());
    let tenant = name.map(|name| TenantId::new(name)).transpose();
    tenant.map_err(|error| format!("{TENANT} of the target is not a valid tenant: {error}"))
}

/// The value of a label; empty if there is none.
pub(super) fn label<'a>(labels: &'a LabelMap, name: &str) -> &'a str {
    labels.get(name).map(String::as_str).unwrap_or_default()
}

fn duration(duration: Duration) -> String {
    format_duration(millis(duration))
}

fn period(text: &str, name: &str) -> Result<i64, String> {
    let in_words = |why: &dyn Display| format!("error parsing scrape {name}: {why}");
    match parse_duration_ms(text).map_err(|error| in_words(&error))? {
        0 => Err(format!("scrape {name} cannot be 0")),
        ms => Ok(ms),
    }
}

/// A boolean as Go reads it. Without a value the job's holds.
fn switch(labels: &LabelMap, name: &str, default: bool) -> Result<bool, String> {
    match label(labels, name) {
        "" => Ok(default),
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Ok(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Ok(false),
        other => Err(format!(
            "error parsing {name}: strconv.ParseBool: parsing {other:?}: invalid syntax"
        )),
    }
}

#[cfg(test)]
mod tests;
