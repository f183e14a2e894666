//! What the user has asked for, and the labels that follow from it.

use std::path::PathBuf;
use std::sync::Arc;

use archive::imports::Overlap;
use model::histogram::OpenMetricsFloat;
use model::matcher::satisfies_any;
use model::relabel::{LabelMap, LabelRule, relabel};
use model::{Labels, Matcher, TimeRange};

/// The labels whose values scrapers write in a canonical form.
pub(super) const NUMBER_LABELS: [&str; 2] = ["le", "quantile"];

/// The settings of an import.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub struct ImportOptions {
    /// A series has to match one of these, with its external labels; empty for all series.
    pub selectors: Vec<Vec<Matcher>>,
    /// The timestamps to import.
    pub range: TimeRange,
    /// Added to series that lack them.
    pub labels: Labels,
    /// Whether to write `le` and `quantile` as OpenMetrics does.
    pub normalizes_le: bool,
    /// Applied after the above.
    pub relabel: Arc<[LabelRule]>,
    /// Removed last. Series that differ only in these are replicas.
    pub replica_labels: Vec<String>,
    /// How replicas and Varve's samples are combined.
    pub overlap: Overlap,
    /// Where temporary files are created.
    pub work_directory: PathBuf,
    /// Whether to continue without damaged units.
    pub skips_damaged: bool,
    /// Whether to upload days that an earlier run has imported.
    pub repeats: bool,
    /// Whether to compare the result with the source.
    pub verifies: bool,
}

/// The labels under which a series is stored, and those of its replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ReplicaSeries {
    pub(super) labels: Labels,
    pub(super) replica: Labels,
}

impl ImportOptions {
    /// What a series of the source becomes; `None` if it is not imported.
    pub(super) fn map_labels(&self, own: &Labels, external: &Labels) -> Option<ReplicaSeries> {
        let labels = with_defaults(own, external);
        if !self.selectors.is_empty() && !satisfies_any(&labels, &self.selectors) {
            return None;
        }
        let mut labels = with_defaults(&labels, &self.labels);
        if self.normalizes_le {
            labels = normalized(&labels);
        }
        // Before relabeling, so that replicas are still deduplicated if a rule drops the label.
        let is_replica = |name: &[u8]| self.replica_labels.iter().any(|it| it.as_bytes() == name);
        let mut replica = labels.retain_raw(is_replica);
        if !self.relabel.is_empty() {
            let owned = labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
            let mut map: LabelMap = owned.collect();
            labels = relabel(&self.relabel, &mut map).then(|| Labels::from_pairs(map))?;
            replica = with_defaults(&replica, &labels.retain_raw(is_replica));
        }
        if !replica.is_empty() {
            labels = labels.retain_raw(|name| !is_replica(name));
        }
        Some(ReplicaSeries { labels, replica })
    }

    /// The settings that decide which samples of a day are stored, except for the time range.
    pub(super) fn fingerprint(&self) -> String {
        let Self { selectors, labels, normalizes_le, replica_labels, overlap, .. } = self;
        let rules: Vec<_> = self.relabel.iter().map(LabelRule::settings).collect();
        format!("{selectors:?} {labels} {normalizes_le} {rules:?} {replica_labels:?} {overlap:?}")
    }
}

/// A series' own labels win, as they do over external labels in remote write.
fn with_defaults(labels: &Labels, defaults: &Labels) -> Labels {
    if defaults.is_empty() {
        return labels.clone();
    }
    let mut pairs: Vec<(&str, &str)> = labels.iter().chain(defaults).collect();
    pairs.sort_by_key(|(name, _)| *name);
    pairs.dedup_by_key(|(name, _)| *name);
    let bytes = labels.encoded().len() + defaults.encoded().len();
    Labels::from_sorted(pairs, &mut Vec::with_capacity(bytes))
}

/// Writes `le="1"` of a bucket, or `quantile="1"`, as `"1.0"`.
pub(super) fn normalized(labels: &Labels) -> Labels {
    let [le, quantile] = NUMBER_LABELS;
    let name = if labels.metric_name().ends_with("_bucket") { le } else { quantile };
    let Some(number) = labels.get(name).and_then(|value| value.parse().ok()) else {
        return labels.clone();
    };
    with_defaults(&Labels::from_pairs([(name, OpenMetricsFloat(number).to_string())]), labels)
}
