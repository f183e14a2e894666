//! A large selection of one head, computed in fixed ranges of refs so that it can use all cores.
//!
//! ```text
//!  selection ─► ranges ─► labels or groups of each ─► roster ─► each runs the fragment ─► merged in order ─► tiles
//! ```
//!
//! Whether and where an aggregation is divided depends only on the query and the stored data, and one thread merges the same
//! ranges as many do. So its result depends on neither cores nor timing. The querier sees one answer for the head.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow_array::RecordBatch;
use head::select::{RefRange, RemainingFragment};
use promql::annotation::Annotation;
use promql::fragment::Fragment;
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::SharedRoster;
use promql::run::{BoundFragment, BoundSeries, FragmentEnd, FragmentSink, RangeMerger};
use promql::source::SampleScan;
use promql::tile::{STATE_PARTS_MAX, TILE_CELLS};

use super::in_order::{self, SizedRange, Turn};
use super::job_rt::JobRt;

/// Ranges have at least one selected series for this many refs, on average. Otherwise merging them costs too much.
const REFS_PER_SERIES_MAX: usize = 256;

/// Rows that are not aggregated are buffered, so their ranges are cut into parts of this many cells.
const PART_CELLS: usize = 4 * TILE_CELLS;

/// The fewest series in such a part: those whose chunks are read together.
const PART_SERIES_MIN: usize = 512;

/// The number of series that are grouped first, to see whether dividing an aggregation is worth trying.
const PROBED_SERIES: usize = 8_192;

/// The limit for the probed series.
const PROBED_STATES_MAX: StatesLimit = StatesLimit { groups: 2_048, value_bytes: 4 << 20 };

/// The limit for each range, which has up to four times as many series as the probe. After an explosion of series, later
/// ranges have far more groups than the probed series suggest.
const RANGE_STATES_MAX: StatesLimit = StatesLimit { groups: 8_192, value_bytes: 16 << 20 };

/// The assumed size of a native histogram in a result: that of about 120 buckets.
const HISTOGRAM_BYTES: usize = 1 << 10;

/// The thresholds and sizes for dividing selections. A change alters the rounding of aggregations.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RangeSizes {
    /// The refs in one range.
    pub(super) refs: u32,
    /// A head with fewer selected series is computed in one pass.
    pub(super) series_min: usize,
}

/// The largest states with which an aggregation is divided. Each range has its own labels and states beside the merged ones,
/// so with larger ones, ranges could exceed memory limits that one pass keeps.
struct StatesLimit {
    groups: usize,
    value_bytes: usize,
}

/// The ranges of a head whose roster is sent.
pub(super) struct BoundRanges<'a> {
    fragment: &'a Fragment,
    rt: &'a JobRt<'a>,
    ranges: Vec<BoundRange<'a>>,
    merger: RangeMerger<'a>,
}

struct BoundRange<'a> {
    scan: Box<dyn SampleScan + Send + 'a>,
    series: BoundSeries,
    histogram_series: usize,
}

/// The result of a range that was computed ahead of its turn.
struct RangeResult {
    /// These are charged.
    tiles: Vec<RecordBatch>,
    end: FragmentEnd,
    annotations: Vec<Annotation>,
}

/// Passes the tiles of a range to a function. Its roster is known already.
struct TileSink<F>(F);

impl Default for RangeSizes {
    fn default() -> Self {
        Self { refs: 32_768, series_min: 16_384 }
    }
}

impl StatesLimit {
    fn is_exceeded(&self, fragment: &Fragment, groups: usize, histogram_series: usize) -> bool {
        let bytes = step_bytes(groups, 1, histogram_series).saturating_mul(fragment.grid.steps);
        fragment.aggregate.is_some() && (groups > self.groups || bytes > self.value_bytes)
    }
}

impl RangeSizes {
    /// The places of the series in each range; `None` if the head is computed in one pass.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(super) fn places(
        self,
        remaining: &RemainingFragment<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<Vec<Range<usize>>>, OpError> {
        let Some(places) = self.places_by_size(remaining) else { return Ok(None) };
        Ok((!self.has_large_states(remaining, rt)?).then_some(places))
    }

    /// Whether an aggregation has many groups or values, judging by its first series.
    fn has_large_states(
        self,
        remaining: &RemainingFragment<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        let length = PROBED_SERIES.min(self.refs as usize).min(remaining.series());
        let probed = remaining.range(0..length);
        let Some((fragment, probed)) = remaining.fragment().zip(probed) else { return Ok(false) };
        let Some(aggregate) = &fragment.aggregate else { return Ok(false) };
        let histogram_series = probed.histogram_series();
        let mut meter = Meter::new(rt);
        let map = probed.into_scan().groups(&aggregate.grouping, fragment.drops_name(), &mut meter);
        meter.release();
        Ok(PROBED_STATES_MAX.is_exceeded(fragment, map?.groups.len(), histogram_series))
    }

    fn places_by_size(self, remaining: &RemainingFragment<'_>) -> Option<Vec<Range<usize>>> {
        let fragment = remaining.fragment().filter(|_| remaining.series() >= self.series_min)?;
        if !fragment.reads_samples || !fragment.has_known_size() {
            return None;
        }
        let mut ranges = remaining.places_by_range(self.refs);
        if remaining.series() * REFS_PER_SERIES_MAX < ranges.len() * self.refs as usize {
            return None;
        }
        if fragment.aggregate.is_none() && fragment.choice.is_none() {
            let length = (PART_CELLS / fragment.grid.steps.max(1)).max(PART_SERIES_MIN);
            let parts = |range: Range<usize>| {
                let end = range.end;
                range.step_by(length).map(move |start| start..end.min(start + length))
            };
            ranges = ranges.into_iter().flat_map(parts).collect();
        }
        (ranges.len() > 1).then_some(ranges)
    }
}

impl<'a> BoundRanges<'a> {
    /// Names or groups the series of all ranges, and sends their roster. Returns `None`, and sends nothing, for an
    /// aggregation that needs one pass because a range has large states.
    pub(super) fn bind(
        fragment: &'a Fragment,
        unbound: Vec<RefRange<'a>>,
        rt: &'a JobRt<'a>,
        out: &mut dyn FragmentSink,
    ) -> Result<Option<Self>, OpError> {
        let needs_one_pass = AtomicBool::new(false);
        let bind = |range: RefRange<'a>| {
            rt.check()?;
            if needs_one_pass.load(Ordering::Relaxed) {
                return Ok(None);
            }
            rt.write_roster(|meter| range.write_roster(meter))?;
            let histogram_series = range.histogram_series();
            let scan = range.into_scan();
            let series = BoundSeries::bind(fragment, &*scan, rt)?;
            if RANGE_STATES_MAX.is_exceeded(fragment, series.roster().len(), histogram_series) {
                needs_one_pass.store(true, Ordering::Relaxed);
                series.discard(rt);
                return Ok(None);
            }
            Ok(Some(BoundRange { scan, series, histogram_series }))
        };
        let mut ranges = Vec::with_capacity(unbound.len());
        // A range that is bound early needs no additional memory, because all are kept until they run.
        let unbound = unbound.into_iter().map(|range| SizedRange { range, bytes: 0 }).collect();
        in_order::run(rt, unbound, 0, &bind, |_, turn| {
            ranges.extend(match turn {
                Turn::Pending(range) => bind(range)?,
                Turn::Computed(range) => range,
            });
            Ok(())
        })?;
        if needs_one_pass.into_inner() {
            ranges.into_iter().for_each(|range| range.series.discard(rt));
            return Ok(None);
        }
        let rosters = ranges.iter().map(|range| SharedRoster::clone(range.series.roster()));
        let merger = RangeMerger::new(fragment, &rosters.collect::<Vec<_>>(), rt)?;
        out.roster(SharedRoster::clone(merger.roster()))?;
        Ok(Some(Self { fragment, rt, ranges, merger }))
    }

    /// As [`BoundFragment::result_cells`].
    pub(super) fn result_cells(&self) -> usize {
        self.merger.roster().len().saturating_mul(self.fragment.grid.steps)
    }

    /// Runs all ranges, and sends their merged result.
    pub(super) fn run(self, out: &mut dyn FragmentSink) -> Result<FragmentEnd, OpError> {
        let Self { fragment, rt, ranges, mut merger } = self;
        let sized =
            |range: BoundRange<'a>| SizedRange { bytes: range.result_bytes(fragment), range };
        let ranges = ranges.into_iter().map(sized).collect();
        let compute = |range: BoundRange<'a>| range.run_ahead(fragment, rt);
        in_order::run(rt, ranges, rt.ahead_bytes_max(), &compute, |number, turn| {
            let mut add = |tile: RecordBatch| merger.add(number, &tile, out);
            let end = match turn {
                Turn::Pending(range) => range.run(fragment, rt, add)?,
                Turn::Computed(RangeResult { tiles, end, annotations }) => {
                    annotations.into_iter().for_each(|annotation| rt.annotate(annotation));
                    for tile in tiles {
                        rt.release(tile.get_array_memory_size());
                        add(tile)?;
                    }
                    end
                }
            };
            merger.add_end(end);
            Ok(())
        })?;
        merger.finish(out)
    }
}

impl BoundRange<'_> {
    /// An estimate of the memory that the range's result takes.
    fn result_bytes(&self, fragment: &Fragment) -> usize {
        // States are copied into tiles.
        let copies = if fragment.aggregate.is_some() { 2 * STATE_PARTS_MAX } else { 1 };
        let rows = self.series.roster().len();
        step_bytes(rows, copies, self.histogram_series).saturating_mul(fragment.grid.steps)
    }

    fn run(
        self,
        fragment: &Fragment,
        rt: &JobRt<'_>,
        take: impl FnMut(RecordBatch) -> Result<(), OpError>,
    ) -> Result<FragmentEnd, OpError> {
        BoundFragment::new(fragment, self.scan, self.series, rt).run(&mut TileSink(take))
    }

    fn run_ahead(self, fragment: &Fragment, head_rt: &JobRt<'_>) -> Result<RangeResult, OpError> {
        // Annotations wait for the range's turn too, so that their order is always the same.
        let rt = head_rt.with_own_annotations();
        let mut tiles = Vec::new();
        let end = self.run(fragment, &rt, |tile| {
            rt.reserve(tile.get_array_memory_size())?;
            tiles.push(tile);
            Ok(())
        })?;
        Ok(RangeResult { tiles, end, annotations: rt.take_annotations() })
    }
}

impl<F: FnMut(RecordBatch) -> Result<(), OpError>> FragmentSink for TileSink<F> {
    fn roster(&mut self, _roster: SharedRoster) -> Result<(), OpError> {
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        self.0(tile)
    }
}

/// The estimated size of one step of `rows` with this many `floats` each. Each histogram series may be in another row.
fn step_bytes(rows: usize, floats: usize, histogram_series: usize) -> usize {
    rows * floats * size_of::<f64>() + rows.min(histogram_series) * HISTOGRAM_BYTES
}
