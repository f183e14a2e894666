//! A target as its pages are read: its own labels, and what becomes of those that it exposes.

use std::borrow::Cow;
use std::hash::Hash;

use config::scrape_job::{HistogramSettings, PageSettings};
use config::sections::global::ValidationScheme;
use model::TenantId;
use model::labels::{LABEL_BYTES_MAX, METRIC_NAME, is_legacy_name, put_text};
use model::relabel::{LabelMap, relabel};
use xxhash_rust::xxh3::Xxh3Default;

use super::PageError;
use crate::batch::ByteRange;
use crate::exposition::{Format, MetricKind, PageReader, SeriesText};

/// What a label that a target exposes is called if the target has one of that name itself.
const EXPORTED: &str = "exported_";

/// Begins the names of labels that no series gets.
const HIDDEN: &str = "__";

/// A target and its job's settings; neither changes.
#[derive(Debug)]
pub(super) struct LabeledTarget {
    pub(super) tenant: TenantId,
    /// Those of every series, sorted.
    labels: LabelMap,
    pub(super) settings: PageSettings,
    /// All that decides which series a text of a page is. The series cache is asked for both together.
    pub(super) identity: Vec<u8>,
}

impl LabeledTarget {
    pub(super) fn new(tenant: TenantId, labels: &LabelMap, settings: &PageSettings) -> Self {
        let labels: LabelMap = labels
            .iter()
            .filter(|(name, value)| !value.is_empty() && !name.starts_with(HIDDEN))
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect();
        let identity = identity(&tenant, &labels, settings);
        Self { tenant, labels, settings: settings.clone(), identity }
    }

    /// Whether its report series are those of `other`.
    pub(super) fn has_labels_of(&self, other: &Self) -> bool {
        self.tenant == other.tenant && self.labels == other.labels
    }

    /// The labels of a series that is not exposed, such as `up`.
    pub(super) fn report_labels(&self, name: &str) -> LabelMap {
        let mut labels = self.labels.clone();
        labels.insert(METRIC_NAME.to_owned(), name.to_owned());
        labels
    }

    /// As [`LabeledTarget::series_labels`], for a series whose text stands in `bytes`.
    ///
    /// # Errors
    /// As [`LabeledTarget::series_labels`]; also when the text cannot be read.
    pub(super) fn text_labels(
        &self,
        bytes: &[u8],
        at: ByteRange,
        kind: MetricKind,
    ) -> Result<Option<LabelMap>, PageError> {
        let reader = PageReader::new(bytes, Format::Text, HistogramSettings::default());
        self.series_labels(&reader.labels(SeriesText { at, is_made: false }, kind)?)
    }

    /// The labels of a series that is stored for what the target exposes; `None` if relabeling drops it.
    ///
    /// # Errors
    /// When it may not be stored, which fails the whole page.
    pub(super) fn series_labels(
        &self,
        exposed: &[(Cow<'_, str>, Cow<'_, str>)],
    ) -> Result<Option<LabelMap>, PageError> {
        let mut labels = LabelMap::new();
        for (name, value) in exposed {
            if labels.insert(name.to_string(), value.to_string()).is_some() {
                let text = format!("label name {name:?} is not unique: invalid sample");
                return Err(PageError::Syntax(text));
            }
        }
        if self.settings.honors_labels {
            for (name, value) in &self.labels {
                // An exposed label that is empty removes the target's.
                labels.entry(name.clone()).or_insert_with(|| value.clone());
            }
        } else {
            self.rename_conflicting(&mut labels);
        }
        labels.retain(|_, value| !value.is_empty());
        let is_kept = relabel(&self.settings.relabel, &mut labels);
        labels.retain(|_, value| !value.is_empty());
        if !is_kept || labels.is_empty() {
            return Ok(None);
        }
        self.check_names(&labels)?;
        self.check_limits(&labels)?;
        Ok(Some(labels))
    }

    /// Sets the target's labels. Exposed ones of the same names get new names, the shortest first.
    fn rename_conflicting(&self, labels: &mut LabelMap) {
        let mut conflicting = Vec::new();
        for (name, value) in &self.labels {
            let exposed = labels.insert(name.clone(), value.clone());
            if let Some(exposed) = exposed.filter(|exposed| !exposed.is_empty()) {
                conflicting.push((name, exposed));
            }
        }
        conflicting.sort_by_key(|(name, _)| name.len());
        for (name, exposed) in conflicting {
            let mut free = format!("{EXPORTED}{name}");
            while labels.get(&free).is_some_and(|value| !value.is_empty()) {
                free.insert_str(0, EXPORTED);
            }
            labels.insert(free, exposed);
        }
    }

    fn check_names(&self, labels: &LabelMap) -> Result<(), PageError> {
        let Some(metric) = labels.get(METRIC_NAME) else {
            return Err(PageError::Labels("missing metric name (__name__ label)".to_owned()));
        };
        let is_legacy = self.settings.names == ValidationScheme::Legacy;
        // Only metrics may have colons in their names.
        let is_valid = !labels.contains_key("")
            && (!is_legacy
                || is_legacy_name(&metric.replace(':', "_"))
                    && labels.keys().all(|name| is_legacy_name(name)));
        let is_short = |text: &String| text.len() <= LABEL_BYTES_MAX;
        if is_valid && labels.iter().all(|(name, value)| is_short(name) && is_short(value)) {
            return Ok(());
        }
        let shown = model::Labels::from_pairs(
            labels.iter().map(|(name, value)| (cut(name, 200), cut(value, 200))),
        );
        Err(PageError::Labels(format!("invalid metric name or label names: {shown}")))
    }

    fn check_limits(&self, labels: &LabelMap) -> Result<(), PageError> {
        let limits = &self.settings.limits;
        let is_over = |actual: usize, limit: u64| limit > 0 && actual as u64 > limit;
        let metric = cut(labels.get(METRIC_NAME).map_or("", |name| name), 50);
        if is_over(labels.len(), limits.labels) {
            let (actual, limit) = (labels.len(), limits.labels);
            return Err(PageError::LabelLimit(format!(
                "label_limit exceeded (metric: {metric}, number of labels: {actual}, limit: {limit})"
            )));
        }
        for (name, value) in labels {
            let shown = cut(name, 50);
            if is_over(name.len(), limits.label_name_bytes) {
                let (length, limit) = (name.len(), limits.label_name_bytes);
                return Err(PageError::LabelLimit(format!(
                    "label_name_length_limit exceeded (metric: {metric}, label name: {shown}, \
                     length: {length}, limit: {limit})"
                )));
            }
            if is_over(value.len(), limits.label_value_bytes) {
                let (length, limit) = (value.len(), limits.label_value_bytes);
                return Err(PageError::LabelLimit(format!(
                    "label_value_length_limit exceeded (metric: {metric}, label name: {shown}, \
                     value: {:?}, length: {length}, limit: {limit})",
                    cut(value, 50)
                )));
            }
        }
        Ok(())
    }
}

/// Writes labels in [`model::Labels`]' encoding behind what `out` has.
pub(super) fn encode(labels: &LabelMap, out: &mut Vec<u8>) {
    for (name, value) in labels {
        put_text(out, name);
        put_text(out, value);
    }
}

/// Settings that change no series, such as `sample_limit`, are not in it, so that a reload which changes only those does not
/// make all series new.
fn identity(tenant: &TenantId, labels: &LabelMap, settings: &PageSettings) -> Vec<u8> {
    let PageSettings { honors_labels, relabel, names, limits, histograms, .. } = settings;
    let mut rules = Xxh3Default::new();
    relabel.hash(&mut rules);
    (honors_labels, histograms.native, histograms.always_classic).hash(&mut rules);
    (histograms.converts_classic, *names == ValidationScheme::Legacy).hash(&mut rules);
    [limits.labels, limits.label_name_bytes, limits.label_value_bytes].hash(&mut rules);
    let mut identity = Vec::new();
    // No tenant has this byte, so that what targets expose never meets what senders send.
    identity.push(0);
    put_text(&mut identity, tenant.as_str());
    encode(labels, &mut identity);
    identity.extend_from_slice(&rules.digest128().to_le_bytes());
    identity
}

/// The first characters of a text.
fn cut(text: &str, chars: usize) -> &str {
    text.char_indices().nth(chars).map_or(text, |(end, _)| &text[..end])
}
