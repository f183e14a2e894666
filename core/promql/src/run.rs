//! Runs a fragment where the samples are: bind, then one pass over the samples of each series.
//!
//! ```text
//!  select ─► roster ─► names, groups (labels, once)           roster is sent first
//!  scan ─► block ─► window kernel ─► maps ─► tile row         tiles as they fill
//!                                        └─► group's state    state tiles at the end
//! ```
//!
//! `count_values` makes labels of values: its roster is sent when all samples have been read.
//!
//! Invariant: a series with no value at any step has no row.

use crate::derive::ValueCounts;
use crate::fragment::{Fragment, HistogramReading, PartialAggregate, RollupNeeds, Window};
use crate::kernel::aggregate::{AggregateAnnotations, GroupStates};
use crate::kernel::annotation::SeriesAnnotations;
use crate::kernel::count::WindowCounter;
use crate::kernel::edge_values::EdgeValues;
use crate::kernel::histogram_rate::HistogramRateKernel;
use crate::kernel::map::map_row;
use crate::kernel::select::WindowKernel;
use crate::kernel::stats::HistogramStats;
use crate::meter::Meter;
use crate::observe::StepCounts;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::row::{Row, RowMut, RowRef};
use crate::source::{
    BufferPool, HistogramColumns, PooledBuffer, SampleBlock, SampleScan, SampleSource,
    SeriesSamples,
};
use crate::tile::{SamplesBuilder, TileBuilder, rows_per_tile};

use arrow_array::RecordBatch;
use model::FailureKind;

mod bound_series;
mod choose;
mod combine;
mod histogram_rates;
mod ranges;
mod rollups;
mod stored;
mod values;

pub use bound_series::BoundSeries;
pub use combine::ResultCombiner;
pub use ranges::RangeMerger;

/// About how many samples a block has: 512 KiB of timestamps and as much of values.
const BLOCK_SAMPLES: usize = 65_536;

static SAMPLE_BLOCKS: BufferPool<SampleBlock> = BufferPool::empty();

/// Where the results of a fragment go.
pub trait FragmentSink {
    /// Takes the series (or groups) that the tiles will number; comes first, once.
    ///
    /// # Errors
    /// When the receiver is gone.
    fn roster(&mut self, roster: SharedRoster) -> Result<(), OpError>;

    /// Takes one tile; its layout is in [`crate::tile`].
    ///
    /// # Errors
    /// When the receiver is gone.
    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError>;
}

/// What a fragment has cost.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FragmentEnd {
    /// Samples that were read.
    pub samples_read: u64,
    /// The same step by step, if that was wanted.
    pub counts: Option<StepCounts>,
}

/// A fragment whose series are known, and of which no sample was read yet.
pub struct BoundFragment<'a> {
    fragment: &'a Fragment,
    rt: &'a dyn OperatorRuntime,
    scan: Box<dyn SampleScan + 'a>,
    series: BoundSeries,
}

impl<'a> BoundFragment<'a> {
    /// Selects the series of `fragment` in `source`, and tells `out` their roster if it is known yet.
    ///
    /// # Errors
    /// When a limit is exceeded, the query was cancelled, or the receiver is gone.
    pub fn bind(
        fragment: &'a Fragment,
        source: &'a dyn SampleSource,
        rt: &'a dyn OperatorRuntime,
        out: &mut dyn FragmentSink,
    ) -> Result<Self, OpError> {
        let scan = source.select_fragment(fragment)?;
        let series = BoundSeries::bind(fragment, &*scan, rt)?;
        let is_final = fragment.aggregate.as_ref().is_none_or(|it| it.value_label.is_none());
        if is_final || !fragment.reads_samples {
            out.roster(SharedRoster::clone(series.roster()))?;
        }
        Ok(Self::new(fragment, scan, series, rt))
    }

    /// A fragment over `scan`, of which `series` were bound under the same query.
    #[must_use]
    pub fn new(
        fragment: &'a Fragment,
        scan: Box<dyn SampleScan + 'a>,
        series: BoundSeries,
        rt: &'a dyn OperatorRuntime,
    ) -> Self {
        Self { fragment, rt, scan, series }
    }

    /// The most cells that the result can have; `usize::MAX` if that depends on the samples.
    #[must_use]
    pub fn result_cells(&self) -> usize {
        match self.fragment.has_known_size() {
            true => self.series.roster.len().saturating_mul(self.fragment.grid.steps),
            false => usize::MAX,
        }
    }

    /// Reads the samples, if the fragment does, and sends what becomes of them to `out`.
    ///
    /// # Errors
    /// When a limit is exceeded, the query was cancelled, stored bytes are damaged, the fragment is
    /// not a valid one, or the receiver is gone.
    pub fn run(self, out: &mut dyn FragmentSink) -> Result<FragmentEnd, OpError> {
        let Self { fragment, rt, scan, series } = self;
        let BoundSeries { roster, group_of, bytes: table_bytes } = series;
        if !fragment.reads_samples {
            rt.release(table_bytes);
            return Ok(FragmentEnd::default());
        }
        // A subquery may have more steps than a query can; its rows must not be for nothing.
        let steps = fragment.grid.steps;
        let row_bytes = rows_per_tile(steps) * steps * size_of::<f64>();
        rt.reserve(row_bytes)?;
        let block = SAMPLE_BLOCKS.take();
        let needs = fragment.rolls_up();
        let mut blocks =
            Blocks { scan, block, rt, needs, is_downsampled: false, samples_read: 0, bytes: 0 };
        let counts = match (&fragment.window, &fragment.aggregate, &fragment.choice) {
            (Window::Stored { part, .. }, ..) => {
                stored::run(part, fragment.sends_starts(), &mut blocks, out)?
            }
            (Window::Rollups { cuts, .. }, ..) => rollups::run(cuts, &mut blocks, out)?,
            (Window::Samples { .. }, ..) => run_samples(fragment, &mut blocks, out)?,
            (_, Some(PartialAggregate { value_label: Some(label), grouping, .. }), _) => {
                let counts = ValueCounts::new(label, grouping, roster, steps);
                values::run(fragment, counts, &group_of, &mut blocks, out)?
            }
            (_, Some(aggregate), _) => {
                run_groups(fragment, aggregate, roster.len(), &group_of, &mut blocks, out)?
            }
            (_, None, Some(choice)) => choose::run(fragment, choice, &roster, &mut blocks, out)?,
            (_, None, None) => run_series(fragment, roster.len(), &mut blocks, out)?,
        };
        rt.release(table_bytes + row_bytes + blocks.bytes);
        Ok(FragmentEnd { samples_read: blocks.samples_read, counts })
    }
}

impl std::fmt::Debug for BoundFragment<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BoundFragment").field("fragment", &self.fragment).finish_non_exhaustive()
    }
}

/// Runs `fragment` over the samples of `source`.
///
/// # Errors
/// As [`BoundFragment::bind`] and [`BoundFragment::run`].
pub fn run_fragment(
    fragment: &Fragment,
    source: &dyn SampleSource,
    rt: &dyn OperatorRuntime,
    out: &mut dyn FragmentSink,
) -> Result<FragmentEnd, OpError> {
    BoundFragment::bind(fragment, source, rt, out)?.run(out)
}

/// The scan's blocks, each counted and checked.
struct Blocks<'a> {
    scan: Box<dyn SampleScan + 'a>,
    block: PooledBuffer<SampleBlock>,
    rt: &'a dyn OperatorRuntime,
    /// What the fragment can be computed from instead of samples.
    needs: Option<RollupNeeds>,
    /// Whether windows are widened to rollups anywhere in `block`.
    is_downsampled: bool,
    samples_read: u64,
    /// What the largest block so far was charged.
    bytes: usize,
}

impl Blocks<'_> {
    fn next(&mut self) -> Result<bool, OpError> {
        self.rt.check()?;
        if !self.scan.next(BLOCK_SAMPLES, &mut self.block)? {
            return Ok(false);
        }
        self.is_downsampled = !self.scan.downsampled().is_empty();
        let SampleBlock { rollups, histogram_rollups, detailed_rollups, .. } = &*self.block;
        let has_rollups =
            !rollups.all.rollups.is_empty() || !histogram_rollups.all.rollups.is_empty();
        let has_distributions = !detailed_rollups.all.rollups.is_empty();
        let may_have =
            |distributions| self.needs.is_some_and(|needs| needs.distributions == distributions);
        let may_have_rollups = self.is_downsampled || may_have(false);
        if (has_rollups && !may_have_rollups) || (has_distributions && !may_have(true)) {
            let text = "there are only rollups for a fragment that needs samples";
            return Err(OpError::new(FailureKind::Internal, "err-varve-internal", text));
        }
        // The limit bounds work, and the cost of a summary does not depend on its samples.
        self.rt.count_samples(self.block.len())?;
        self.samples_read += self.block.samples_read() as u64;
        let bytes = self.block.bytes();
        if bytes > self.bytes {
            self.rt.reserve(bytes - self.bytes)?;
            self.bytes = bytes;
        }
        Ok(true)
    }
}

/// Windows and maps of a fragment.
struct FragmentRows<'a> {
    kernel: WindowKernel,
    /// Computes most series of native histograms instead, if the function allows.
    rates: Option<HistogramRateKernel>,
    annotations: SeriesAnnotations,
    stats: HistogramStats,
    counter: Option<WindowCounter>,
    fragment: &'a Fragment,
    meter: Meter<'a>,
    rt: &'a dyn OperatorRuntime,
}

impl<'a> FragmentRows<'a> {
    fn new(fragment: &'a Fragment, rt: &'a dyn OperatorRuntime) -> Self {
        Self {
            kernel: WindowKernel::of_fragment(fragment),
            rates: HistogramRateKernel::of_fragment(fragment),
            annotations: SeriesAnnotations::of_fragment(fragment),
            stats: HistogramStats::of_fragment(fragment),
            counter: WindowCounter::of_fragment(fragment),
            fragment,
            meter: Meter::new(rt),
            rt,
        }
    }

    /// Computes the row of the `i`-th series of a block; `false` when it has no value.
    fn compute(&mut self, blocks: &Blocks<'_>, i: usize, row: RowMut<'_>) -> Result<bool, OpError> {
        match self.prepare_rates(blocks, i) {
            true => self.compute_rates(blocks, i, row),
            false => self.compute_windows(blocks, i, row),
        }
    }

    /// As [`Self::compute`], with the window kernel.
    fn compute_windows(
        &mut self,
        blocks: &Blocks<'_>,
        i: usize,
        mut row: RowMut<'_>,
    ) -> Result<bool, OpError> {
        let block = &blocks.block;
        let mut samples = block.series_samples(i);
        let rollups = samples.rollups.rollups.len() + samples.histogram_rollups.rollups.len();
        let numbers = samples.values.len() + rollups;
        self.meter.values(numbers + row.cells.len())?;
        // Histograms without buckets could not be joined with those of rollups.
        let has_rollups = !samples.histogram_rollups.rollups.is_empty();
        if self.fragment.selector.reading == HistogramReading::Stats && !has_rollups {
            samples = self.stats.of(samples);
        }
        let has_value = if blocks.is_downsampled {
            let source = (blocks.scan.downsampled(), blocks.needs);
            self.kernel.run_downsampled(samples, source, row.reborrow(), self.rt)?
        } else {
            self.kernel.run_series(samples, row.reborrow(), self.rt)?
        };
        if let Some(counter) = &mut self.counter {
            counter.add(&samples, row.as_ref());
        }
        if !self.kernel.annotations().is_empty() {
            let (series, scan) = (block.series[i], &blocks.scan);
            self.annotations.annotate(self.kernel.annotations(), series, || scan.roster(), self.rt);
        }
        if !has_value || self.fragment.maps.is_empty() {
            return Ok(has_value);
        }
        for map in &self.fragment.maps {
            map_row(map, row.reborrow(), self.rt);
        }
        Ok(row.has_value())
    }

    /// What was counted.
    fn finish(self) -> Option<StepCounts> {
        self.counter.map(WindowCounter::finish)
    }
}

fn run_samples(
    fragment: &Fragment,
    blocks: &mut Blocks<'_>,
    out: &mut dyn FragmentSink,
) -> Result<Option<StepCounts>, OpError> {
    let mut counter = WindowCounter::of_fragment(fragment);
    let (mut builder, edges) = (SamplesBuilder::default(), EdgeValues::of_fragment(fragment));
    let (mut t, mut v, mut kept) = (vec![], vec![], HistogramColumns::default());
    while blocks.next()? {
        let block = &blocks.block;
        for (i, series) in block.series.iter().enumerate() {
            let (timestamps_ms, values) = block.samples(i);
            if let Some(counter) = &mut counter {
                counter.add(&block.series_samples(i), RowRef::default());
            }
            t.clear();
            v.clear();
            let live =
                timestamps_ms.iter().zip(values).filter(|(_, v)| !model::sample::is_stale(**v));
            (t, v) = live.fold((t, v), |(mut t, mut v), (timestamp, value)| {
                t.push(*timestamp);
                v.push(*value);
                (t, v)
            });
            if let Some(edges) = &edges {
                edges.replace(&mut t, &mut v);
            }
            let histograms = kept.keep_live(block.histograms(i));
            if t.is_empty() && histograms.values.is_empty() {
                continue;
            }
            if builder.is_full() {
                out.tile(builder.take()?)?;
            }
            let samples = SeriesSamples {
                timestamps_ms: &t,
                values: &v,
                histograms,
                ..SeriesSamples::default()
            };
            builder.push(*series, samples);
        }
    }
    if !builder.is_empty() {
        out.tile(builder.take()?)?;
    }
    Ok(counter.map(WindowCounter::finish))
}

fn run_series(
    fragment: &Fragment,
    series_count: usize,
    blocks: &mut Blocks<'_>,
    out: &mut dyn FragmentSink,
) -> Result<Option<StepCounts>, OpError> {
    let mut rows = FragmentRows::new(fragment, blocks.rt);
    let mut builder = TileBuilder::for_series(fragment.grid.steps).expecting(series_count);
    while blocks.next()? {
        let block = &blocks.block;
        for (i, series) in block.series.iter().enumerate() {
            if builder.is_full() {
                out.tile(builder.take()?)?;
            }
            let has_row = match rows.prepare_rates(blocks, i) {
                true if fragment.maps.is_empty() => rows.push_rates(blocks, i, &mut builder)?,
                true => rows.compute_rates(blocks, i, builder.push_row(*series))?,
                false => rows.compute_windows(blocks, i, builder.push_row(*series))?,
            };
            if !has_row {
                builder.pop_row();
            }
        }
    }
    if !builder.is_empty() {
        out.tile(builder.take()?)?;
    }
    Ok(rows.finish())
}

fn run_groups(
    fragment: &Fragment,
    aggregate: &PartialAggregate,
    groups: usize,
    group_of: &[u32],
    blocks: &mut Blocks<'_>,
    out: &mut dyn FragmentSink,
) -> Result<Option<StepCounts>, OpError> {
    let steps = fragment.grid.steps;
    let mut states = GroupStates::reserve(aggregate.op, groups, steps, blocks.rt)?;
    let mut rows = FragmentRows::new(fragment, blocks.rt);
    let mut annotations = AggregateAnnotations::default();
    fill_groups(&mut rows, group_of, blocks, &mut states, &mut annotations)?;
    states.send(blocks.rt, |tile| out.tile(tile))?;
    annotations.annotate(aggregate.op, aggregate.span, blocks.rt);
    Ok(rows.finish())
}

fn fill_groups(
    rows: &mut FragmentRows<'_>,
    group_of: &[u32],
    blocks: &mut Blocks<'_>,
    states: &mut GroupStates,
    annotations: &mut AggregateAnnotations,
) -> Result<(), OpError> {
    let rt = blocks.rt;
    let (names_are_dropped, adds_rates) = (rows.fragment.drops_name(), rows.adds_rates());
    let mut row = Row::absent(rows.fragment.grid.steps);
    while blocks.next()? {
        let blocks = &*blocks;
        let Blocks { scan, block, .. } = blocks;
        for (i, series) in block.series.iter().enumerate() {
            let metric = || match names_are_dropped {
                true => String::new(),
                false => scan.roster().series[*series as usize].metric_name().to_owned(),
            };
            let group = group_of[*series as usize] as usize;
            row.histograms.clear();
            let has_row = match rows.prepare_rates(blocks, i) {
                true if adds_rates => {
                    let added = rows.visit_rates(blocks, i, |step, rate, layouts| {
                        states.add_rate((group, step), (rate, layouts), metric, annotations, rt)
                    })?;
                    if added {
                        states.end_histograms(group, rt)?;
                    }
                    continue;
                }
                true => rows.compute_rates(blocks, i, row.as_mut())?,
                false => rows.compute_windows(blocks, i, row.as_mut())?,
            };
            if has_row {
                states.add_row(group, row.as_ref(), metric, annotations, rt)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
