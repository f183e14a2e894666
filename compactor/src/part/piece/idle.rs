//! Merges a large imported day on idle cores, so that it can use all of them without delaying writes and queries.
//!
//! Work is estimated in raw samples, of which a core merges several per microsecond.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::day_files::{DayReader, MetricRange};
use archive::raw::{DayBuffer, Floats};
use model::{Failure, Labels, Tier};
use parking_lot::Mutex;

use super::day_tables::Rewritten;
use super::{PieceMerge, range};
use crate::error::of_upload;
use crate::resources::MergeResources;

/// The work for one rollup.
const ROLLUP_WORK: u64 = 16;

/// A day with less than this fraction of a regular range is merged at once, at normal priority.
const SMALL_DAY_DIVISOR: u64 = 512;

/// A range with less than this fraction of a regular one is not worth its own files.
const SMALL_RANGE_DIVISOR: u64 = 128;

/// Metrics differ in cost, so threads finish closer together with more than one range each.
const RANGES_PER_THREAD: u64 = 2;

/// The most ranges into which a day is divided for the sake of threads. Each adds a file to every table.
const EVEN_RANGES_MAX: u64 = 16;

/// The bounds of the wait for a range. Shipments are not merged meanwhile, so a busy machine must not stall an import.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);
const TIMEOUT_MAX: Duration = Duration::from_mins(10);

/// Finds the boundaries between metrics that divide sorted series most evenly.
#[derive(Debug)]
struct EvenCuts {
    cuts: Vec<Cut>,
    position: u64,
    previous: String,
}

#[derive(Debug)]
struct Cut {
    /// The ideal number of series before it.
    target: u64,
    distance: u64,
    start: String,
}

impl PieceMerge {
    /// Merges what it can of `ranges`, and leaves the rest there.
    pub(super) async fn merge_when_idle(
        self: &Arc<Self>,
        resources: &MergeResources,
        ranges: &mut Vec<MetricRange>,
    ) -> Result<Vec<[Rewritten; 2]>, Failure> {
        let work = self.work();
        let threads = resources.archive.workers.idle_threads();
        if ranges.is_empty() || work < resources.range_bytes / SMALL_DAY_DIVISOR {
            return Ok(Vec::new());
        }
        let count = work / resources.range_bytes.div_ceil(SMALL_RANGE_DIVISOR);
        let count = count.min(RANGES_PER_THREAD * threads as u64).min(EVEN_RANGES_MAX);
        if threads > 1 && count > ranges.len() as u64 {
            *ranges = Box::pin(self.even_cuts(count)).await?.split(ranges);
        }
        let piece = Arc::clone(self);
        let merge = move |metrics| async move { Box::pin(range::merge(&piece, &metrics)).await };
        let timeout = Duration::from_micros(work).clamp(TIMEOUT_MIN, TIMEOUT_MAX);
        resources.archive.workers.run_when_idle(ranges, timeout, merge).await
    }

    /// A byte of the files that are rewritten counts as a sample.
    fn work(&self) -> u64 {
        let manifest = &self.manifest;
        let values =
            manifest.numbers.digest.samples.saturating_add(manifest.histograms.digest.samples);
        let new = values.saturating_mul(if manifest.tier == Tier::Raw { 1 } else { ROLLUP_WORK });
        let tiers = self.numbers.tiers.iter().chain(&self.histograms.tiers);
        let old = tiers.filter(|tier| tier.is_read).flat_map(|tier| &tier.files);
        old.fold(new, |work, file| work.saturating_add(file.bytes))
    }

    /// Divides the series of the piece's larger kind. Only labels are read, which are alike in all tables.
    async fn even_cuts(&self, count: u64) -> Result<EvenCuts, Failure> {
        let Self { archive, manifest, .. } = self;
        let (series, files) =
            match (manifest.numbers.digest.series, manifest.histograms.digest.series) {
                (numbers, histograms) if numbers < histograms => {
                    (histograms, &self.histograms.piece)
                }
                (numbers, _) => (numbers, &self.numbers.piece),
            };
        let uploads = archive.imports.table(&self.name.tenant, Arc::clone(&archive.clock));
        let cuts = Mutex::new(EvenCuts::new(series, count));
        let add = |labels: &Labels| {
            cuts.lock().add(labels.metric_name());
            false
        };
        let mut reader = DayReader::<Floats>::new(&archive.store, uploads, files);
        let read = reader.next_of(&mut DayBuffer::default(), add).await;
        read.map_err(|error| of_upload(error.into()))?;
        Ok(cuts.into_inner())
    }
}

impl EvenCuts {
    fn new(series: u64, ranges: u64) -> Self {
        let targets = (1..ranges).map(|number| series.saturating_mul(number) / ranges);
        let cuts = targets.map(|target| Cut { target, distance: u64::MAX, start: String::new() });
        Self { cuts: cuts.collect(), position: 0, previous: String::new() }
    }

    /// Adds the next series.
    fn add(&mut self, metric: &str) {
        let start = MetricRange::start_for(metric);
        if start != self.previous {
            start.clone_into(&mut self.previous);
            for cut in &mut self.cuts {
                let distance = cut.target.abs_diff(self.position);
                if self.position > 0 && distance < cut.distance {
                    cut.distance = distance;
                    start.clone_into(&mut cut.start);
                }
            }
        }
        self.position += 1;
    }

    /// Splits `ranges`, which cover all metrics.
    fn split(&self, ranges: &[MetricRange]) -> Vec<MetricRange> {
        let cuts = self.cuts.iter().map(|cut| &cut.start);
        let starts: BTreeSet<String> =
            cuts.chain(ranges.iter().map(|it| &it.start)).cloned().collect();
        let ends = starts.iter().skip(1).cloned().map(Some).chain([None]);
        starts.iter().cloned().zip(ends).map(|(start, end)| MetricRange { start, end }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_divided_at_the_nearest_boundaries_of_metrics() {
        for (metrics, count, expected) in [
            ("a b c d e f", 3, "-c c-e e-"),
            ("a a a b b b b b", 2, "-b b-"),
            ("a a a a a a b c", 4, "-b b-"),
            ("a a a", 3, "-"),
        ] {
            let mut cuts = EvenCuts::new(metrics.split(' ').count() as u64, count);
            metrics.split(' ').for_each(|metric| cuts.add(metric));
            let ranges = cuts.split(&[MetricRange::default()]).into_iter();
            let ranges = ranges.map(|it| format!("{}-{}", it.start, it.end.unwrap_or_default()));
            assert_eq!(ranges.collect::<Vec<_>>().join(" "), expected);
        }
    }
}
