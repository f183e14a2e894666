//! The samples of a selection, gathered for a batch of series at a time, and decoded in parts that fit the CPU's cache.
//!
//! When a scan starts it notes each series' newest timestamp. Samples in order only ever come with
//! newer ones, so that number marks, for as long as the scan lasts, which of them it may see,
//! wherever they have moved meanwhile: open chunk, sealed and in memory, in the store, or in a block. Late
//! samples are copied at the start, and chunks of late samples that were sealed afterwards are
//! known by their log index. So a scan sees one instant, and holds the lock only to copy.
//!
//! Several scans may share a [selection](HeadSelection), each for a range of its refs.

use std::cell::OnceCell;
use std::ops::Range;
use std::sync::Arc;

use model::closed_days::ClosedDays;
use model::prefetch::PREFETCHED_SERIES;
use model::storage::ReadMode;
use model::{FailureKind, Labels, TimeRange, TimestampMs};
use promql::ast::Grouping;
use promql::bind::GroupMap;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster, labels_bytes};
use promql::source::{PooledBuffer, SampleBlock, SampleScan};
use smallvec::SmallVec;

use crate::blocks::{MetricHash, RECENT_READS};
use crate::head::Head;
use crate::histograms::HistogramSample;
use crate::late_samples::LateSample;
use crate::pages::Page;
use crate::read_cache::{RowsVersion, UsageMark};
use crate::sealed_chunks::window_hour;
use crate::select::chunks::undecodable;
use crate::select::matching::MatchStep;
use crate::select::plan::ScanPlan;
use crate::start_timestamps::StartRun;
use crate::state::State;
use batch::{Batch, aligned};
use deleted::ScanDeletes;

mod batch;
mod deleted;
mod late;
mod selection;

pub(crate) use batch::ScanCost;
pub(crate) use late::late_of;
pub(crate) use selection::HeadSelection;

/// Series whose chunks and blocks are gathered together, at most.
const BATCH_SERIES: usize = 512;
/// The same at least, so that a row of blocks is not read again for each of its series.
const BATCH_SERIES_MIN: usize = 32;
/// Series times windows in a batch, for each metric in it. So many blocks take about a megabyte, and stay in the CPU's cache
/// until they are decoded. Each batch costs a seek for each window and metric.
const BATCH_BLOCKS: usize = 2048;
/// For how many metrics a batch grows.
const BATCH_METRICS_MAX: usize = 16;
/// Series that may be gathered for an answer at once.
const AT_HAND_SERIES_MAX: usize = 32;
/// The same for series times windows: a day of a dozen series.
const AT_HAND_BLOCKS_MAX: usize = 176;
/// Samples that are decoded before kernels run over them: 64 KiB with their timestamps.
const DECODED_SAMPLES: usize = 4096;
/// How many floats one histogram or rollup stands for where a block's size is limited.
const HISTOGRAM_FLOATS: usize = 16;

/// A running scan over a selection, or over a part of it.
#[derive(Debug)]
pub(crate) struct HeadScan<'a> {
    selection: Arc<HeadSelection<'a>>,
    /// The places of its series in the selection.
    places: Range<usize>,
    next: usize,
    /// Taken on first use: a worker starts the scans of all its heads before it runs one.
    batch: Option<PooledBuffer<Batch>>,
    /// Where the series begin whose chunks are gathered, and which of them are still to be decoded.
    gathered: (usize, Range<usize>),
    roster: OnceCell<Result<SharedRoster, OpError>>,
}

/// A series of the selection, as it stood when the scan started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SelectedSeries {
    pub(crate) series: u32,
    /// Locates its blocks. Only a scan that may read them sets it.
    pub(crate) metric: MetricHash,
    /// It has no samples in earlier windows.
    pub(crate) first_hour: i32,
    pub(crate) last_ms: TimestampMs,
    /// The newest sample's, if that is a float.
    pub(crate) last_bits: u64,
    pub(crate) newest_is_float: bool,
}

/// What a series has beside its chunks, as it stood when the scan started.
#[derive(Debug, Default, Clone)]
pub(crate) struct LateOfSeries {
    /// Late samples, ascending.
    pub(crate) floats: Vec<LateSample>,
    /// Starts of some of these.
    pub(crate) starts: Vec<StartRun>,
    /// Late histograms, ascending.
    pub(crate) histograms: Vec<HistogramSample>,
    /// The start of the newest sample, if that is a float; 0 when it is not known.
    pub(crate) newest_start_ms: TimestampMs,
}

/// Which samples the scan may see.
#[derive(Debug)]
pub(crate) struct ScanSnapshot {
    /// The selection's range without what retention has dropped, and what has left for the archive.
    pub(crate) range: TimeRange,
    /// By this it is known which chunks in the range had left. Without any days if there are none.
    pub(crate) closed: ClosedDays,
    /// The log index of the last command.
    pub(crate) applied: u64,
    /// Which of them it needs.
    pub(crate) plan: ScanPlan,
    /// If the head has another number by now, chunks of the snapshot may be gone.
    pub(crate) sweeps: u64,
    /// If the head has another version by now, the newest sample of a series may have been purged.
    pub(crate) rewrites: RowsVersion,
    /// Limits the chunks that the scan adds to the cache.
    pub(crate) cache_mark: UsageMark,
    deletes: ScanDeletes,
}

impl ScanSnapshot {
    fn new(state: &State, range: TimeRange, plan: ScanPlan) -> Self {
        let range = state.held(range);
        let closed = match window_hour(range.start_ms) < state.sealed.closed.left_before() {
            true => state.closed.clone(),
            false => ClosedDays::default(),
        };
        let (sweeps, deletes) = (state.deletes.sweeps, ScanDeletes::default());
        let (applied, rewrites) = (state.counters.applied, state.deletes.rewrites);
        let cache_mark = RECENT_READS.mark();
        Self { range, closed, applied, plan, sweeps, rewrites, cache_mark, deletes }
    }

    /// The times at which a series may have samples in the snapshot.
    pub(crate) fn range_of(&self, found: &SelectedSeries) -> TimeRange {
        TimeRange::new(self.range.start_ms, self.range.end_ms.min(found.last_ms))
    }

    /// Whether all that is needed of a series is the newest sample, which is noted in `found`.
    const fn is_answered(&self, found: &SelectedSeries) -> bool {
        self.plan.newest_only && found.last_ms <= self.range.end_ms && found.newest_is_float
    }
}

impl SelectedSeries {
    /// The series at a place of its page, if it may have samples in `range`, which is not empty.
    #[inline]
    pub(crate) fn of(
        series: u32,
        page: &Page,
        at: usize,
        range: TimeRange,
        left_before_ms: TimestampMs,
    ) -> Option<Self> {
        Some(Self::note(series, page, at, left_before_ms)).filter(|noted| noted.overlaps(range))
    }

    /// The series at a place of its page.
    #[inline]
    pub(crate) fn note(series: u32, page: &Page, at: usize, left_before_ms: TimestampMs) -> Self {
        let open = page.open(at);
        let may_have_left = open.last_ms() < left_before_ms && open.samples() == 0;
        Self {
            series,
            metric: MetricHash::default(),
            first_hour: page.series(at).first_hour(),
            last_ms: open.last_ms(),
            last_bits: open.last_bits(),
            newest_is_float: open.newest_is_float() && !may_have_left,
        }
    }

    /// Whether it may have samples in `range`, which is not empty.
    #[inline]
    pub(crate) fn overlaps(&self, range: TimeRange) -> bool {
        self.last_ms >= range.start_ms && self.first_hour <= window_hour(range.end_ms)
    }
}

impl LateOfSeries {
    pub(crate) fn without_starts(self) -> Self {
        Self { starts: Vec::new(), newest_start_ms: 0, ..self }
    }
}

impl<'a> HeadScan<'a> {
    /// Starts a scan over `refs`, which `state` has just found. Deletes hide nothing from it.
    pub(crate) fn new(
        head: &'a Head,
        state: &State,
        refs: &[u32],
        range: TimeRange,
        plan: ScanPlan,
    ) -> Self {
        let mut selection = HeadSelection::new(head, state, range, plan);
        selection.add(state, &MatchStep::of(refs.to_vec()), None);
        Self::of(selection)
    }

    /// Starts a scan over a whole selection.
    pub(crate) fn of(selection: HeadSelection<'a>) -> Self {
        let places = 0..selection.series.len();
        Self::of_places(Arc::new(selection), places)
    }

    /// Starts a scan over some series of a selection, which it numbers from 0.
    pub(crate) const fn of_places(selection: Arc<HeadSelection<'a>>, places: Range<usize>) -> Self {
        let next = places.start;
        Self { selection, places, next, batch: None, gathered: (0, 0..0), roster: OnceCell::new() }
    }

    pub(crate) const fn selection(&self) -> &Arc<HeadSelection<'a>> {
        &self.selection
    }

    /// The selected series that this scan covers.
    pub(crate) fn series(&self) -> &[SelectedSeries] {
        &self.selection.series[self.places.clone()]
    }

    /// Takes the selection back from a scan that is its only one.
    pub(crate) fn into_selection(self) -> HeadSelection<'a> {
        Arc::into_inner(self.selection).expect("the selection has not been divided")
    }

    fn has_more(&self) -> bool {
        self.next < self.places.end || !self.gathered.1.is_empty()
    }

    /// What is left to do, if all samples are at hand: noted here already, or in a few chunks and blocks in memory, which
    /// are gathered now.
    pub(crate) fn gather_at_hand(&mut self) -> Option<ScanCost> {
        let series = self.places.len();
        let noted =
            self.series().iter().filter(|found| self.selection.snapshot.is_answered(found)).count();
        if noted == series {
            return Some(ScanCost { samples: noted, decoding_ns: 0 });
        }
        let is_large =
            series > AT_HAND_SERIES_MAX || series * self.selection.windows > AT_HAND_BLOCKS_MAX;
        if noted > 0
            || is_large
            || self.selection.late.values().any(|late| !late.histograms.is_empty())
        {
            return None;
        }
        // The scan that follows finds damage again, and reports it.
        if !matches!(self.gather(self.places.clone(), ReadMode::AtHand), Ok(true)) {
            return None;
        }
        let mut cost = self.batch.as_ref()?.cost(&self.selection.snapshot, self.series())?;
        cost.samples += self.selection.late.values().map(|late| late.floats.len()).sum::<usize>();
        Some(cost)
    }

    /// Gathers the series at `places`; `false` if they are not at hand.
    fn gather(&mut self, places: Range<usize>, mode: ReadMode) -> Result<bool, OpError> {
        let series = &self.selection.series[places.clone()];
        let batch = self.batch.get_or_insert_with(Batch::pooled);
        let is_whole = batch.gather(self.selection.head, &self.selection.snapshot, series, mode)?;
        if is_whole {
            (self.next, self.gathered) = (places.end, (places.start, places));
        }
        Ok(is_whole)
    }

    /// The series to gather next.
    fn next_batch(&self) -> Range<usize> {
        let rest = self.selection.series[self.next..self.places.end].iter().take(BATCH_SERIES);
        let (mut end, mut metrics) = (self.next, SmallVec::<_, BATCH_METRICS_MAX>::new());
        // Rounded, so that similar ranges have the same batches, whose blocks are cached.
        let windows = self.selection.windows.next_power_of_two();
        for found in rest.take_while(|found| !self.selection.snapshot.is_answered(found)) {
            if metrics.len() < BATCH_METRICS_MAX && !metrics.contains(&found.metric) {
                metrics.push(found.metric);
            }
            end += 1;
            let series = end - self.next;
            if series >= BATCH_SERIES_MIN && series * windows >= BATCH_BLOCKS * metrics.len() {
                break;
            }
        }
        match self.selection.series[..self.places.end].get(end) {
            Some(next) if !self.selection.snapshot.is_answered(next) => {
                aligned(self.next..end, |place| self.selection.series[place].series)
            }
            _ => self.next..end,
        }
    }

    /// Answers series from their newest sample as far as it lies in the range.
    fn take_newest(&mut self, samples_hint: usize, block: &mut SampleBlock) {
        while let Some(found) = self.selection.series[..self.places.end].get(self.next).copied() {
            if !self.selection.snapshot.is_answered(&found) || block.values.len() >= samples_hint {
                break;
            }
            let start_ms =
                self.selection.late.get(&found.series).map_or(0, |late| late.newest_start_ms);
            if start_ms != 0 {
                block.starts_ms.resize(block.values.len(), 0);
                block.starts_ms.push(start_ms);
            }
            block.timestamps_ms.push(found.last_ms);
            block.values.push(f64::from_bits(found.last_bits));
            block.close_series(roster_index(self.next - self.places.start));
            self.next += 1;
        }
    }

    /// Decodes gathered series until the block has enough.
    fn decode(&mut self, samples_hint: usize, block: &mut SampleBlock) -> Result<(), OpError> {
        let Some(batch) = &mut self.batch else { return Ok(()) };
        let (start, places) = &mut self.gathered;
        for at in places.by_ref() {
            let found = &self.selection.series[at];
            let late = self.selection.late.get(&found.series);
            let before = block.len();
            let decoded = batch.decode(at - *start, found, late, &self.selection.snapshot, block);
            decoded.map_err(|first_ms| undecodable(found.series, first_ms))?;
            if block.len() > before {
                block.close_series(roster_index(at - self.places.start));
            }
            if is_full(block, samples_hint) {
                break;
            }
        }
        Ok(())
    }

    /// Writes down the labels of all series, before anybody asks for them.
    ///
    /// # Errors
    /// When the query may not go on, or has to begin anew because a series has moved to another partition.
    pub(crate) fn write_roster(&self, meter: &mut Meter<'_>) -> Result<(), OpError> {
        let roster = self.selection.labels.roster(self.series(), |part, is_whole| {
            part.iter().try_for_each(|labels| meter.series(labels_bytes(labels)))?;
            if is_whole { Ok(()) } else { Err(has_moved()) }
        })?;
        // Nobody has asked yet.
        _ = self.roster.set(Ok(roster));
        Ok(())
    }
}

impl SampleScan for HeadScan<'_> {
    fn groups(
        &self,
        grouping: &Grouping,
        drops_name: bool,
        meter: &mut Meter<'_>,
    ) -> Result<GroupMap, OpError> {
        self.selection.labels.groups(self.series(), grouping, drops_name, meter)
    }

    fn roster(&self) -> SharedRoster {
        match self.roster.get_or_init(|| self.selection.labels.roster(self.series(), |_, _| Ok(())))
        {
            Ok(roster) => Arc::clone(roster),
            // Whoever asks for samples hears why.
            Err(_) => Roster::shared(vec![Labels::empty(); self.places.len()]),
        }
    }

    fn next(&mut self, samples_hint: usize, block: &mut SampleBlock) -> Result<bool, OpError> {
        if let Some(Err(error)) = self.roster.get() {
            return Err(error.clone());
        }
        block.clear();
        let samples_hint = samples_hint.min(DECODED_SAMPLES);
        let mode = self.selection.read_mode();
        // Series that yield little take time too, and the caller checks for cancellation.
        let pause_at = self.next + DECODED_SAMPLES;
        while self.has_more() && !is_full(block, samples_hint) && self.next < pause_at {
            if self.gathered.1.is_empty() {
                self.take_newest(samples_hint, block);
                let places = self.next_batch();
                if !places.is_empty() {
                    self.gather(places, mode)?;
                }
            }
            self.decode(samples_hint, block)?;
        }
        if !block.starts_ms.is_empty() {
            block.starts_ms.resize(block.values.len(), 0);
        }
        Ok(!block.series.is_empty() || self.has_more())
    }
}

const fn is_full(block: &SampleBlock, samples_hint: usize) -> bool {
    let floats = block.values.len();
    floats + (block.len() - floats) * HISTOGRAM_FLOATS >= samples_hint
}

/// The series of `refs` that are in memory and may have samples in `range`.
pub(crate) fn in_range(
    state: &State,
    refs: &[u32],
    range: TimeRange,
) -> impl Iterator<Item = SelectedSeries> {
    let refs = if range.is_empty() { &[] } else { refs };
    let left_before_ms = state.left_before_ms();
    let prefetch = move |part: &&[u32]| state.pages.prefetch_times(part.iter().copied());
    refs.chunks(PREFETCHED_SERIES).inspect(prefetch).flatten().filter_map(move |series| {
        let (page, at) = state.pages.find(*series)?;
        SelectedSeries::of(*series, page, at, range, left_before_ms)
    })
}

/// The error of a query that has found a series which its own partition has by now, before its labels were read. It asks
/// all partitions anew. So it does for one that retention has dropped, which is as rare.
pub(crate) fn has_moved() -> OpError {
    OpError::new(
        FailureKind::Unavailable,
        "err-varve-routes-changed",
        "series moved to another partition while the query was running; please retry",
    )
}

fn roster_index(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}
