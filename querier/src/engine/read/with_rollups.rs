//! Pages with raw samples where they exist, and with the rollups themselves for other days.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::archive::select::Stretch;
use datafusion::execution::memory_pool::MemoryReservation;
use model::rollup::{HistogramRollup, RolledHistograms, RolledSeries, RolledValues, SampleRollup};
use model::{Failure, FailureKind, Histogram, Labels, Rollup, Tier, TimeRange, TimestampMs};
use promql::op::OperatorRuntime;
use promql::roster::labels_bytes;
use promql::row::{histogram_bytes, histogram_rollup_bytes};

use super::{PAGE_BYTES, PAGE_GROWTH, Pages, check_restored};
use crate::engine::QueryEngine;
use crate::query::limiter::QueryLimiter;
use crate::query::value::ResultRow;
use crate::storage::selection::StoredSelection;

/// The rollup of one window.
#[derive(Debug, Clone)]
pub(crate) enum WindowRollup {
    Floats(Rollup),
    Histograms(HistogramRollup),
}

/// A window that has samples.
#[derive(Debug, Clone)]
pub(crate) struct StoredWindow {
    pub(crate) tier: Tier,
    pub(crate) end_ms: TimestampMs,
    pub(crate) rollup: WindowRollup,
}

/// All that is stored of a series. Each list is in the order of time.
#[derive(Debug, Default)]
pub(crate) struct StoredSeries {
    pub(crate) floats: Vec<(TimestampMs, f64)>,
    pub(crate) histograms: Vec<(TimestampMs, Histogram)>,
    pub(crate) windows: Vec<StoredWindow>,
}

/// Some series of a selection.
#[derive(Debug)]
pub(crate) struct StoredPage {
    pub(crate) series: BTreeMap<Labels, StoredSeries>,
    /// The coarsest tier of their rollups.
    pub(crate) coarsest: Tier,
    /// Charges the series after the query that read them has ended.
    pub(crate) memory: MemoryReservation,
}

/// A page that is being read.
struct PageRead<'a> {
    engine: &'a QueryEngine,
    limiter: &'a Arc<QueryLimiter>,
    range: TimeRange,
    window_ms: i64,
    series: BTreeMap<Labels, StoredSeries>,
    coarsest: Tier,
}

impl Pages {
    /// The next series of a selection of `range`, with rollups of up to `window_ms` where there is a choice. Do not mix it
    /// with [`Self::next`].
    ///
    /// # Errors
    /// When a store cannot be read, or the query exceeds a limit.
    pub(crate) async fn next_with_rollups(
        &mut self,
        engine: &QueryEngine,
        limiter: &Arc<QueryLimiter>,
        range: TimeRange,
        window_ms: i64,
    ) -> Result<StoredPage, Failure> {
        engine.enter_archive_from(range.start_ms, limiter).await?;
        let (incomplete, page) = (engine.watch_restore(range.start_ms), self.take_page());
        let series = BTreeMap::new();
        let mut read = PageRead { engine, limiter, range, window_ms, series, coarsest: Tier::Raw };
        for part in 0..self.parts.len() {
            let own = &self.parts[part].series;
            let places: Vec<u32> =
                page.iter().copied().filter(|place| own.contains(&(*place as usize))).collect();
            if !places.is_empty() {
                Box::pin(self.read_part(part, &places, &mut read)).await?;
            }
        }
        check_restored(incomplete(), limiter)?;
        let PageRead { series, coarsest, .. } = read;
        let bytes: usize = series.iter().map(|(name, it)| labels_bytes(name) + it.bytes()).sum();
        limiter.reserve(bytes)?;
        let count = page.len().max(1);
        self.page_series = (PAGE_BYTES / (bytes / count).max(1)).clamp(1, count * PAGE_GROWTH);
        Ok(StoredPage { series, coarsest, memory: limiter.split_off(bytes) })
    }

    /// Reads the series at `places`, which belong to one tenant.
    async fn read_part(
        &mut self,
        part: usize,
        places: &[u32],
        read: &mut PageRead<'_>,
    ) -> Result<(), Failure> {
        let (client, tenant) = (read.engine.archive_client(), self.parts[part].tenant.clone());
        let selection = StoredSelection { range: read.range, ..self.parts[part].selection.clone() };
        let days = client.downsampled_days(&selection, read.window_ms).await?;
        let (mut late, mut rollups, mut buffer) = (vec![], BTreeMap::new(), vec![]);
        if let Some(last) = days.stretches.last() {
            late = client.late_series(&selection, last.range.end_ms).await?;
            late = late.iter().map(|stored| tenant.labels(stored, &mut buffer)).collect();
            late.sort_unstable();
        }
        // The partitions are read first, so that a late sample is in either their response or the archive.
        let start_ms = if late.is_empty() { days.raw_start_ms } else { read.range.start_ms };
        self.parts[part].selection.range = TimeRange::new(start_ms, read.range.end_ms);
        let mut runs = vec![];
        if start_ms <= read.range.end_ms {
            for run in self.runs_of(places) {
                runs.push(self.read_run(run, read.engine, read.limiter).await?);
            }
        }
        let wanted: Vec<Labels> =
            places.iter().map(|place| self.stored[*place as usize].clone()).collect();
        if !days.stretches.is_empty() {
            let found = client.rollups(&selection, &days.stretches, &wanted, read.limiter).await?;
            for (stored, floats, histograms) in found {
                rollups.insert(tenant.labels(&stored, &mut buffer), (floats, histograms));
            }
        }
        if client.downsampled_days(&selection, read.window_ms).await? != days {
            let text = "a day expired or was imported while the request was running; please retry";
            return Err(Failure::new(FailureKind::Unavailable, "err-varve-tiers-changed", text));
        }
        // A series that is newer than the list could belong on another page, and Thanos merges stores by their order.
        let listed: BTreeSet<Labels> =
            wanted.iter().map(|stored| tenant.labels(stored, &mut buffer)).collect();
        for rows in runs {
            for i in (0..rows.len()).filter(|i| listed.contains(rows.labels(*i))) {
                let (labels, row) = (rows.labels(i), rows.row(i)?);
                if late.binary_search(labels).is_ok() {
                    add_late(rollups.entry(labels.clone()).or_default(), &row, &days.stretches);
                }
                read.series.insert(labels.clone(), StoredSeries::raw(row, &days.stretches));
            }
            read.limiter.release(rows.bytes());
        }
        for (labels, (floats, histograms)) in rollups {
            read.add_windows(labels, floats, histograms, &days.stretches);
        }
        Ok(())
    }
}

impl PageRead<'_> {
    fn add_windows(
        &mut self,
        labels: Labels,
        floats: RolledSeries,
        histograms: RolledHistograms,
        stretches: &[Stretch],
    ) {
        let floats = non_empty(floats).map(|(end, it)| (end, WindowRollup::Floats(it)));
        let histograms = non_empty(histograms).map(|(end, it)| (end, WindowRollup::Histograms(it)));
        let windows = floats.chain(histograms).filter_map(|(end_ms, rollup)| {
            Some(StoredWindow { tier: tier_at(stretches, end_ms)?, end_ms, rollup })
        });
        let mut windows: Vec<StoredWindow> = windows.collect();
        windows.sort_by_key(StoredWindow::times_ms);
        self.coarsest = windows.iter().map(|window| window.tier).fold(self.coarsest, Tier::max);
        self.series.entry(labels).or_default().windows = windows;
    }
}

impl StoredWindow {
    /// Of its first and its last sample.
    pub(crate) fn times_ms(&self) -> (TimestampMs, TimestampMs) {
        match &self.rollup {
            WindowRollup::Floats(rollup) => rollup.times_ms(),
            WindowRollup::Histograms(rollup) => rollup.times_ms(),
        }
    }
}

impl StoredSeries {
    /// The samples outside of `stretches`. Those inside were made from rollups.
    fn raw(row: ResultRow<'_>, stretches: &[Stretch]) -> Self {
        let ResultRow::Samples { timestamps_ms, values, mut histograms } = row else {
            return Self::default();
        };
        let mut floats: Vec<_> =
            timestamps_ms.iter().copied().zip(values.iter().copied()).collect();
        floats.retain(|(t, _)| tier_at(stretches, *t).is_none());
        histograms.retain(|(t, _)| tier_at(stretches, *t).is_none());
        Self { floats, histograms, windows: vec![] }
    }

    /// Adds another series. Where they overlap, the sample or window that begins first is kept.
    pub(crate) fn merge(&mut self, other: Self) {
        self.floats.extend(other.floats);
        self.floats.sort_by_key(|(t, _)| *t);
        self.floats.dedup_by_key(|(t, _)| *t);
        self.histograms.extend(other.histograms);
        self.histograms.sort_by_key(|(t, _)| *t);
        self.histograms.dedup_by_key(|(t, _)| *t);
        self.windows.extend(other.windows);
        self.windows.sort_by_key(StoredWindow::times_ms);
        self.windows.dedup_by(|later, earlier| later.times_ms().0 <= earlier.times_ms().1);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.floats.is_empty() && self.histograms.is_empty() && self.windows.is_empty()
    }

    fn bytes(&self) -> usize {
        let histograms = self.histograms.iter().map(|(_, histogram)| histogram_bytes(histogram));
        let windows = self.windows.iter().map(|window| match &window.rollup {
            WindowRollup::Floats(_) => size_of_val(window),
            WindowRollup::Histograms(rollup) => histogram_rollup_bytes(rollup),
        });
        size_of_val(self.floats.as_slice()) + histograms.chain(windows).sum::<usize>()
    }
}

fn tier_at(stretches: &[Stretch], t: TimestampMs) -> Option<Tier> {
    let found = stretches.get(stretches.partition_point(|stretch| stretch.range.end_ms < t));
    found.filter(|stretch| stretch.range.contains(t)).map(|stretch| stretch.tier)
}

fn non_empty<R: SampleRollup>(rolled: RolledValues<R>) -> impl Iterator<Item = (TimestampMs, R)> {
    rolled.ends_ms.into_iter().zip(rolled.rollups).filter(|(_, rollup)| rollup.count() > 0)
}

/// Adds the samples of `row` that no rollup has yet, as queries do.
fn add_late(
    rolled: &mut (RolledSeries, RolledHistograms),
    row: &ResultRow<'_>,
    stretches: &[Stretch],
) {
    let ResultRow::Samples { timestamps_ms, values, histograms } = row else { return };
    for stretch in stretches {
        let floats = timestamps_ms.iter().copied().zip(values.iter().copied());
        add_outside(&mut rolled.0, floats, stretch);
        let histograms = histograms.iter().filter(|(t, _)| stretch.range.contains(*t));
        add_outside(&mut rolled.1, histograms.map(|(t, it)| (*t, Arc::new(it.clone()))), stretch);
    }
}

/// Adds the `samples` in `stretch` that are not between the first and the last sample of a rollup.
fn add_outside<R: SampleRollup>(
    rolled: &mut RolledValues<R>,
    samples: impl Iterator<Item = (TimestampMs, R::Sample)>,
    stretch: &Stretch,
) {
    let is_covered = |t: TimestampMs| {
        let rollup = rolled.rollups.get(rolled.ends_ms.partition_point(|end_ms| *end_ms < t));
        rollup.map(R::times_ms).is_some_and(|(first_ms, last_ms)| (first_ms..=last_ms).contains(&t))
    };
    let (times_ms, values): (Vec<TimestampMs>, Vec<R::Sample>) =
        samples.filter(|(t, _)| stretch.range.contains(*t) && !is_covered(*t)).unzip();
    rolled.add_samples(
        R::of_samples,
        &times_ms,
        &values,
        stretch.tier.resolution_ms().unwrap_or(1),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_samples_are_added_and_those_made_from_rollups_are_not() {
        let stretch = Stretch { tier: Tier::FiveMinutes, range: TimeRange::new(1, 600_000) };
        let mut rolled = (RolledSeries::default(), RolledHistograms::default());
        rolled.0.push(300_000, &Rollup::of_samples(&[10, 20], &[1.0, 2.0]));
        let row = ResultRow::Samples {
            timestamps_ms: &[4, 5, 10, 15, 20, 300_001, 600_001],
            values: &[10.0, 20.0, 1.0, 1.5, 2.0, 7.0, 8.0],
            histograms: vec![],
        };
        add_late(&mut rolled, &row, &[stretch]);
        let totals: Vec<_> = rolled.0.rollups.iter().map(|it| (it.count, it.sum)).collect();
        assert_eq!(totals, [(4, 33.0), (1, 7.0)]);
        assert_eq!(StoredSeries::raw(row, &[stretch]).floats, [(600_001, 8.0)]);
    }
}
