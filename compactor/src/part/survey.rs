//! Reads the labels of a tenant's shipments, and chooses the ranges of metrics in which they are merged.

use std::collections::{BTreeMap, BTreeSet};

use archive::day_files::{MetricRange, MetricRanges};
use archive::delta::DataFile;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{OPENED_AT_ONCE, Part};
use crate::error::MergeError;

/// Larger days get larger ranges. Each range adds a file to every table, which has at most 100,000.
const RANGES_MAX: u64 = 64;

/// Sizes are noted in steps of this fraction of a range, so memory does not grow with the number of metrics.
const STEPS_PER_RANGE: u64 = 1_024;

/// What shipments have of a tenant.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// How many series have each label name.
    pub(super) series_by_name: BTreeMap<String, u64>,
    pub(super) series: u64,
    /// The numbers of the day's existing ranges that get samples.
    pub(super) touched: BTreeSet<usize>,
    /// Approximate bytes of input, by the possible starts of ranges.
    sizes: BTreeMap<String, u64>,
}

impl Survey {
    /// Reads all shipments of a part. `existing` are the ranges that its day has.
    pub(super) async fn read(part: &Part<'_>, existing: &MetricRanges) -> Result<Self, MergeError> {
        let surveys = stream::iter(part.inputs).map(|at| Self::of_shipment(part, *at, existing));
        let mut surveys = surveys.buffered(OPENED_AT_ONCE);
        let mut all = Self::default();
        while let Some(one) = surveys.try_next().await? {
            for (name, series) in one.series_by_name {
                *all.series_by_name.entry(name).or_default() += series;
            }
            all.series += one.series;
            all.touched.extend(one.touched);
            one.sizes.iter().for_each(|(metric, bytes)| all.add_size(metric, *bytes));
        }
        Ok(all)
    }

    async fn of_shipment(
        part: &Part<'_>,
        at: usize,
        existing: &MetricRanges,
    ) -> Result<Self, MergeError> {
        let failed = MergeError::of_input(at);
        let file = part.resources.archive.inbox.open(&part.objects[at]).await.map_err(&failed)?;
        let step_bytes = part.resources.range_bytes / STEPS_PER_RANGE;
        // Bytes that may be added before the next step is noted. The first step is at the first series.
        let (mut survey, mut credit) = (Self::default(), 0_u64);
        let names = file.label_names(part.tenant, |metric, bytes| {
            survey.series += 1;
            survey.touched.insert(existing.number_of(metric));
            credit = credit.checked_sub(bytes).unwrap_or_else(|| {
                let step = step_bytes.max(bytes - credit);
                survey.add_size(metric, step);
                credit + step - bytes
            });
        });
        let series_by_name = names.await.map_err(failed)?;
        // The last step was not used up.
        if let Some(mut last) = survey.sizes.last_entry() {
            *last.get_mut() = last.get().saturating_sub(credit);
        }
        Ok(Self { series_by_name, ..survey })
    }

    /// Adds a file that is merged with the shipments. A range can start with it. Its size counts for its last metric, or every
    /// merge of late samples would split a small range off the start of a large file.
    pub(super) fn add_file(&mut self, file: &DataFile) {
        self.add_size(&file.statistics.metric_min, 0);
        self.add_size(&file.statistics.metric_max, file.bytes);
    }

    fn add_size(&mut self, metric: &str, bytes: u64) {
        *self.sizes.entry(MetricRange::start_for(metric).to_owned()).or_default() += bytes;
    }

    /// The touched ranges, split into ones of about `range_bytes`. A metric is never split.
    pub(super) fn ranges(&self, existing: &MetricRanges, range_bytes: u64) -> Vec<MetricRange> {
        let range_bytes = range_bytes.max(self.sizes.values().sum::<u64>() / RANGES_MAX);
        let mut ranges = Vec::new();
        for whole in self.touched.iter().map(|number| existing.get(*number)) {
            let (mut start, mut bytes) = (whole.start.clone(), 0);
            for (metric, more) in self.sizes.iter().filter(|(metric, _)| whole.contains(metric)) {
                if bytes >= range_bytes {
                    let start = std::mem::replace(&mut start, metric.clone());
                    ranges.push(MetricRange { start, end: Some(metric.clone()) });
                    bytes = 0;
                }
                bytes += more;
            }
            ranges.push(MetricRange { start, end: whole.end });
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use archive::Path;
    use archive::delta::FileStatistics;

    use super::*;
    use crate::resources::RANGE_BYTES;

    #[test]
    fn late_samples_split_a_range_only_between_large_files() {
        let mut survey = Survey { touched: BTreeSet::from([0]), ..Survey::default() };
        for (metric_min, metric_max) in [("a", "f"), ("g", "z")] {
            survey.add_file(&DataFile {
                path: Path::from(metric_min),
                partition: BTreeMap::new(),
                bytes: RANGE_BYTES,
                written_ms: 0,
                statistics: FileStatistics::new(1, metric_min, metric_max),
                tags: BTreeMap::new(),
            });
        }
        survey.add_size("b", 1);
        survey.add_size("h", 1);
        let ranges = survey.ranges(&MetricRanges::default(), RANGE_BYTES);
        let starts: Vec<_> = ranges.iter().map(|range| range.start.as_str()).collect();
        assert_eq!(starts, ["", "g"]);
    }
}
