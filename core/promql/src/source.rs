//! Where kernels get samples from: the head, the archive and tests.

use std::ops::Range;
use std::sync::Arc;

use model::chunk::histogram::Columns;
use model::rollup::{DetailedRollup, HistogramRollup, RolledValues, Rollup};
use model::{Histogram, Matcher, TenantId, TimeRange, TimestampMs};

use crate::ast::Grouping;
use crate::bind::GroupMap;
use crate::fragment::Fragment;
use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::SharedRoster;
use crate::row::{histogram_bytes, histogram_rollup_bytes};

mod flat;
mod pool;

pub use flat::FlatHistograms;
pub use pool::{BufferPool, PooledBuffer, ReusableBuffer, capacity_bytes};

/// Samples of several whole series, column by column; recycled from call to call.
///
/// `series[i]` has the numbers `ends[i - 1]..ends[i]` (from 0 for `i = 0`), timestamps strictly
/// ascending, stale markers included, and likewise its native histograms. No timestamp is in both.
/// Series are ascending and come once in a scan.
///
/// A source may have rollups instead, where the fragment allows that ([`Fragment::rolls_up`]): then that series has no samples. If the
/// fragment needs distributions, rollups with these may stand for some of the samples, and others are there as they came.
#[derive(Debug, Default, Clone)]
pub struct SampleBlock {
    /// Roster indexes.
    pub series: Vec<u32>,
    /// One past the last sample of each series.
    pub ends: Vec<u32>,
    /// Milliseconds.
    pub timestamps_ms: Vec<TimestampMs>,
    /// Values.
    pub values: Vec<f64>,
    /// Since when each sample has been counted, in milliseconds, 0 where that is not known; empty
    /// when it is known of no sample here.
    pub starts_ms: Vec<TimestampMs>,
    /// The native histograms of the same series.
    pub histograms: HistogramColumns,
    /// The native histograms of those that have none in `histograms`; see [`SampleBlock::push_flat_histograms`].
    pub flat_histograms: FlatHistograms,
    /// What stands for the numbers of the same series.
    pub rollups: RollupColumns,
    /// What stands for their native histograms.
    pub histogram_rollups: RollupColumns<HistogramRollup>,
    /// What stands for numbers at other times than those that are there, with distributions.
    pub detailed_rollups: RollupColumns<DetailedRollup>,
    /// Whether `rollups` summarize samples that the source has, too. Statistics and limits then count these samples.
    pub is_summarized: bool,
}

/// Rollups of the series of a [`SampleBlock`].
#[derive(Debug, Default, Clone)]
pub struct RollupColumns<R = Rollup> {
    /// One past the last rollup of each series of the block.
    pub ends: Vec<u32>,
    /// Those of one series after the other.
    pub all: RolledValues<R>,
}

/// Native histograms of the series of a [`SampleBlock`].
#[derive(Debug, Default, Clone)]
pub struct HistogramColumns {
    /// One past the last histogram of each series of the block.
    pub ends: Vec<u32>,
    /// Milliseconds.
    pub timestamps_ms: Vec<TimestampMs>,
    /// As [`SampleBlock::starts_ms`].
    pub starts_ms: Vec<TimestampMs>,
    /// Values; a stale marker is a histogram whose sum is one.
    pub values: Vec<Arc<Histogram>>,
}

/// The native histograms of one series.
#[derive(Debug, Default, Clone, Copy)]
pub struct HistogramSamples<'a> {
    /// Milliseconds, ascending.
    pub timestamps_ms: &'a [TimestampMs],
    /// As long as the timestamps, or empty; see [`SampleBlock::starts_ms`].
    pub starts_ms: &'a [TimestampMs],
    /// Values.
    pub values: &'a [Arc<Histogram>],
}

/// The rollups of one series.
#[derive(Debug)]
pub struct SeriesRollups<'a, R = Rollup> {
    /// Where each one ends, in milliseconds; ascending.
    pub ends_ms: &'a [TimestampMs],
    /// As many as there are ends.
    pub rollups: &'a [R],
}

/// The numbers of one series.
#[derive(Debug, Default, Clone, Copy)]
pub struct NumberSamples<'a> {
    /// Milliseconds, ascending.
    pub timestamps_ms: &'a [TimestampMs],
    /// Values.
    pub values: &'a [f64],
}

/// All samples of one series.
#[derive(Debug, Default, Clone, Copy)]
pub struct SeriesSamples<'a> {
    /// Milliseconds, ascending.
    pub timestamps_ms: &'a [TimestampMs],
    /// Values.
    pub values: &'a [f64],
    /// As long as the timestamps, or empty; see [`SampleBlock::starts_ms`].
    pub starts_ms: &'a [TimestampMs],
    /// Native histograms, at other times.
    pub histograms: HistogramSamples<'a>,
    /// What stands for its numbers, if there are neither these nor histograms.
    pub rollups: SeriesRollups<'a>,
    /// What stands for its histograms then.
    pub histogram_rollups: SeriesRollups<'a, HistogramRollup>,
    /// What stands for numbers at other times, with distributions.
    pub detailed_rollups: SeriesRollups<'a, DetailedRollup>,
    /// See [`SampleBlock::is_summarized`].
    pub is_summarized: bool,
}

/// Times for which a source has only rollups that windows may cut ([`SampleScan::downsampled`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DownsampledRange {
    /// Starts and ends with a rollup.
    pub range: TimeRange,
    /// The length of each rollup, which ends at a multiple of it; positive.
    pub resolution_ms: i64,
    /// Whether windows are widened to these rollups. If not, the fragment needs samples, and uses the rollups only to weigh
    /// and count them.
    pub widens: bool,
}

/// What a selector asks for.
#[derive(Debug, Clone)]
pub struct Selection<'a> {
    /// Whose series.
    pub tenant: &'a TenantId,
    /// All of them must hold.
    pub matchers: &'a [Matcher],
    /// Samples outside are not needed.
    pub range: TimeRange,
}

/// A set of samples that can be selected from; one per partition.
pub trait SampleSource {
    /// Finds the series (bind) and returns a scan over their samples (run).
    ///
    /// # Errors
    /// When a limit is exceeded or stored bytes are damaged.
    fn select(&self, selection: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError>;

    /// As [`SampleSource::select`], for `fragment`. The scan may leave out series and samples that do not affect the result
    /// ([`Fragment::page`], [`Fragment::looks_at_newest_only`], [`Fragment::needed_windows`]), and may yield rollups.
    ///
    /// # Errors
    /// As [`SampleSource::select`].
    fn select_fragment(&self, fragment: &Fragment) -> Result<Box<dyn SampleScan + '_>, OpError> {
        let (tenant, matchers) = (&fragment.tenant, &fragment.selector.matchers);
        self.select(&Selection { tenant, matchers, range: fragment.needs() })
    }
}

/// The samples of one selection.
pub trait SampleScan {
    /// The series that were found, in the order in which blocks will name them.
    fn roster(&self) -> SharedRoster;

    /// The groups of these series, as [`GroupMap::bind`] forms them; with `drops_name`, after they
    /// have lost the labels that describe a metric. A source that knows labels by number can tell
    /// groups apart without writing down the labels of every series.
    ///
    /// # Errors
    /// When the query may not go on.
    fn groups(
        &self,
        grouping: &Grouping,
        drops_name: bool,
        meter: &mut Meter<'_>,
    ) -> Result<GroupMap, OpError> {
        GroupMap::bind(&self.roster(), grouping, drops_name, meter)
    }

    /// Where the last block has only rollups, in ascending order. If there is any such range, the block has
    /// its rollups whole, also beside the samples of a fragment that needs samples.
    fn downsampled(&self) -> &[DownsampledRange] {
        &[]
    }

    /// Clears `block` and fills it with the next series, about `samples_hint` samples.
    /// Returns `false` when there is none left. Series without samples in range may be left out.
    ///
    /// # Errors
    /// When stored bytes are damaged or the query was cancelled.
    fn next(&mut self, samples_hint: usize, block: &mut SampleBlock) -> Result<bool, OpError>;
}

impl DownsampledRange {
    /// The resolution of the one among ascending `ranges` that contains `t`, if windows are widened to it.
    pub(crate) fn resolution_at(ranges: &[Self], t: TimestampMs) -> Option<i64> {
        let found = ranges.get(ranges.partition_point(|it| it.range.end_ms < t));
        found.filter(|it| it.widens && it.range.contains(t)).map(|it| it.resolution_ms)
    }
}

impl SampleBlock {
    /// Forgets all samples and keeps the buffers.
    pub fn clear(&mut self) {
        self.series.clear();
        self.ends.clear();
        self.timestamps_ms.clear();
        self.values.clear();
        self.starts_ms.clear();
        self.histograms.clear();
        self.flat_histograms.clear();
        self.rollups.clear();
        self.histogram_rollups.clear();
        self.detailed_rollups.clear();
        self.is_summarized = false;
    }

    /// Takes all histograms of the series that is closed next, and leaves empty columns. The scan must be one for a
    /// fragment whose [`HistogramRate`](crate::kernel::histogram_rate::HistogramRate) accepts them.
    pub fn push_flat_histograms(&mut self, columns: &mut Columns) {
        self.flat_histograms.push(self.series.len(), columns);
    }

    /// Closes a series whose samples were appended since the last one was closed.
    pub fn close_series(&mut self, series: u32) {
        self.series.push(series);
        self.ends.push(u32::try_from(self.values.len()).unwrap_or(u32::MAX));
        let histograms = &mut self.histograms;
        histograms.ends.push(u32::try_from(histograms.values.len()).unwrap_or(u32::MAX));
        self.rollups.close_series();
        self.histogram_rollups.close_series();
        self.detailed_rollups.close_series();
    }

    /// How many samples, histograms and rollups there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.values.len()
            + self.histograms.values.len()
            + self.flat_histograms.samples()
            + self.rollups.all.rollups.len()
            + self.histogram_rollups.all.rollups.len()
            + self.detailed_rollups.all.rollups.len()
    }

    /// Whether there is none of them.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of samples that statistics report as read, including summarized ones.
    pub(crate) fn samples_read(&self) -> usize {
        let summaries = if self.is_summarized { &self.rollups.all.rollups[..] } else { &[] };
        let samples = summaries.iter().map(|it| usize::try_from(it.count).unwrap_or(usize::MAX));
        samples.fold(self.len() - summaries.len(), usize::saturating_add)
    }

    /// About how much memory the samples take, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let numbers = self.timestamps_ms.len() + self.values.len() + self.starts_ms.len();
        let histograms = self.histograms.values.iter().map(|it| histogram_bytes(it));
        let rollups = self.rollups.all.rollups.len() * size_of::<(TimestampMs, Rollup)>();
        let of_histograms = self.histogram_rollups.all.rollups.iter().map(histogram_rollup_bytes);
        numbers * size_of::<f64>()
            + histograms.sum::<usize>()
            + self.flat_histograms.bytes()
            + rollups
            + of_histograms.sum::<usize>()
            + self.detailed_rollups.all.rollups.iter().map(DetailedRollup::bytes).sum::<usize>()
    }

    /// The samples of the `i`-th series of this block.
    #[must_use]
    pub fn samples(&self, i: usize) -> (&[TimestampMs], &[f64]) {
        let range = range_of(&self.ends, i);
        (&self.timestamps_ms[range.clone()], &self.values[range])
    }

    /// Everything of the `i`-th series of this block.
    #[must_use]
    pub fn series_samples(&self, i: usize) -> SeriesSamples<'_> {
        let (timestamps_ms, values) = self.samples(i);
        SeriesSamples {
            timestamps_ms,
            values,
            starts_ms: self.starts(i),
            histograms: self.histograms(i),
            rollups: self.rollups.of(i),
            histogram_rollups: self.histogram_rollups.of(i),
            detailed_rollups: self.detailed_rollups.of(i),
            is_summarized: self.is_summarized,
        }
    }

    /// Since when the samples of the `i`-th series have been counted; empty when that is known of
    /// none in this block.
    #[must_use]
    pub fn starts(&self, i: usize) -> &[TimestampMs] {
        if self.starts_ms.is_empty() { &[] } else { &self.starts_ms[range_of(&self.ends, i)] }
    }

    /// The native histograms of the `i`-th series of this block.
    #[must_use]
    pub fn histograms(&self, i: usize) -> HistogramSamples<'_> {
        let all = &self.histograms;
        let range = range_of(&all.ends, i);
        HistogramSamples {
            timestamps_ms: &all.timestamps_ms[range.clone()],
            starts_ms: if all.starts_ms.is_empty() { &[] } else { &all.starts_ms[range.clone()] },
            values: &all.values[range],
        }
    }
}

impl ReusableBuffer for SampleBlock {
    fn recycle(&mut self) -> usize {
        self.clear();
        // Their values are allocated one by one anyway.
        (self.histograms.values, self.histogram_rollups.all, self.detailed_rollups.all) =
            Default::default();
        self.flat_histograms = FlatHistograms::default();
        let times = [
            &self.timestamps_ms,
            &self.starts_ms,
            &self.histograms.timestamps_ms,
            &self.histograms.starts_ms,
            &self.rollups.all.ends_ms,
        ];
        // Six columns have an entry for each series.
        6 * capacity_bytes(&self.series)
            + times.into_iter().map(capacity_bytes).sum::<usize>()
            + capacity_bytes(&self.values)
            + capacity_bytes(&self.rollups.all.rollups)
    }
}

impl<R: Clone> RollupColumns<R> {
    /// Appends rollups of the series that is closed next.
    pub fn extend(&mut self, series: &RolledValues<R>) {
        self.all.ends_ms.extend_from_slice(&series.ends_ms);
        self.all.rollups.extend_from_slice(&series.rollups);
    }
}

impl<R> RollupColumns<R> {
    /// Appends a rollup of the series that is closed next.
    pub fn push(&mut self, end_ms: TimestampMs, rollup: R) {
        self.all.ends_ms.push(end_ms);
        self.all.rollups.push(rollup);
    }

    fn close_series(&mut self) {
        self.ends.push(u32::try_from(self.all.rollups.len()).unwrap_or(u32::MAX));
    }

    /// The rollups of the `i`-th series.
    fn of(&self, i: usize) -> SeriesRollups<'_, R> {
        let range = range_of(&self.ends, i);
        let RolledValues { ends_ms, rollups } = &self.all;
        SeriesRollups { ends_ms: &ends_ms[range.clone()], rollups: &rollups[range] }
    }

    fn clear(&mut self) {
        self.ends.clear();
        self.all.ends_ms.clear();
        self.all.rollups.clear();
    }
}

impl<R> Clone for SeriesRollups<'_, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> Copy for SeriesRollups<'_, R> {}

impl<R> Default for SeriesRollups<'_, R> {
    fn default() -> Self {
        Self { ends_ms: &[], rollups: &[] }
    }
}

impl<'a> SeriesSamples<'a> {
    /// Its numbers alone.
    #[must_use]
    pub const fn numbers(&self) -> NumberSamples<'a> {
        NumberSamples { timestamps_ms: self.timestamps_ms, values: self.values }
    }

    /// Some of the numbers and some of the histograms.
    #[must_use]
    pub fn slice(&self, numbers: Range<usize>, histograms: Range<usize>) -> Self {
        let of = |starts_ms: &'a [TimestampMs], range: &Range<usize>| match starts_ms {
            [] => starts_ms,
            known => &known[range.clone()],
        };
        Self {
            timestamps_ms: &self.timestamps_ms[numbers.clone()],
            starts_ms: of(self.starts_ms, &numbers),
            values: &self.values[numbers],
            histograms: HistogramSamples {
                timestamps_ms: &self.histograms.timestamps_ms[histograms.clone()],
                starts_ms: of(self.histograms.starts_ms, &histograms),
                values: &self.histograms.values[histograms],
            },
            ..Self::default()
        }
    }
}

impl HistogramColumns {
    /// The histograms of `all` that are no stale markers, kept here.
    pub(crate) fn keep_live<'a>(&'a mut self, all: HistogramSamples<'_>) -> HistogramSamples<'a> {
        self.clear();
        for (i, value) in all.values.iter().enumerate().filter(|(_, value)| !value.is_stale()) {
            self.timestamps_ms.push(all.timestamps_ms[i]);
            self.starts_ms.extend(all.starts_ms.get(i));
            self.values.push(Arc::clone(value));
        }
        HistogramSamples {
            timestamps_ms: &self.timestamps_ms,
            starts_ms: &self.starts_ms,
            values: &self.values,
        }
    }

    fn clear(&mut self) {
        self.ends.clear();
        self.timestamps_ms.clear();
        self.starts_ms.clear();
        self.values.clear();
    }
}

/// Where the samples of the `i`-th series are.
fn range_of(ends: &[u32], i: usize) -> Range<usize> {
    let start = if i == 0 { 0 } else { ends[i - 1] as usize };
    start..ends[i] as usize
}
