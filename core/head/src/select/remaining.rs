//! What one head has left to compute of a fragment, and the samples for it.
//!
//! A caller that keeps answers has the first steps from before ([`CachedSteps`]). How many of them still stand,
//! which samples the others look at, and which state of the partition both are right for is decided
//! at one instant, before the fragment runs.

use std::borrow::Cow;
use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;

use model::resume_point::{CachedSteps, PartitionVersion, ResumePoint};
use model::{Day, TimeRange};
use promql::fragment::Fragment;
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use promql::source::{SampleScan, SampleSource, Selection};

use crate::head::Head;
use crate::select::evicted::EvictedSelection;
use crate::select::matching::Search;
use crate::select::plan::ScanPlan;
use crate::select::prematch::prematch;
use crate::select::scan::{HeadScan, HeadSelection, ScanCost};
use crate::select::steps::{Outdated, SteppedRead, continuous};
use crate::state::State;

/// The rest of a fragment with its selection, which is read once.
#[derive(Debug)]
pub struct RemainingFragment<'a> {
    /// `None` when no step is left.
    fragment: Option<Cow<'a, Fragment>>,
    scan: RefCell<Option<HeadScan<'a>>>,
    /// What the scan lacks until [`RemainingFragment::read_evicted`].
    evicted: Option<EvictedSelection<'a>>,
    /// Until then with all series of these pages, which is how much there is to do.
    series: usize,
    /// What is left to do for them, if they are at hand.
    cost: ScanCost,
    resume_point: Option<ResumePoint>,
    complete: TimeRange,
    received_merge: u64,
    deletes_version: u64,
}

/// The series of a fragment in one range of refs. They can be read on another thread than the other ranges.
#[derive(Debug)]
pub struct RefRange<'a>(HeadScan<'a>);

impl<'a> RemainingFragment<'a> {
    /// Selects what `fragment` needs of `head`, for a caller that has `known`; `None` stands for one that
    /// keeps nothing. [`RemainingFragment::read_evicted`] has to follow before the fragment runs.
    #[must_use]
    pub fn new(head: &'a Head, fragment: &'a Fragment, known: Option<&[CachedSteps]>) -> Self {
        let matchers =
            prematch(head, &fragment.tenant, &fragment.selector.matchers, fragment.needs());
        head.read_in_steps(|read| {
            let search =
                |read: &mut SteppedRead<'_>| Search::in_steps(read, &fragment.tenant, &matchers);
            Self::of_found(head, read, fragment, known, search)
        })
    }

    /// As [`RemainingFragment::new`], of the series that `search` finds. The current state of `read` is the instant.
    fn of_found(
        head: &'a Head,
        read: &mut SteppedRead<'_>,
        fragment: &'a Fragment,
        known: Option<&[CachedSteps]>,
        search: impl FnOnce(&mut SteppedRead<'_>) -> Result<Search, Outdated>,
    ) -> Result<Self, Outdated> {
        let state = read.state();
        let mut remaining = Self::without_series(head, state, fragment, known);
        let Some(rest) = remaining.fragment.as_deref() else { return Ok(remaining) };
        let mut selection = HeadSelection::new(head, state, rest.needs(), ScanPlan::of(rest))
            .hiding_deleted(state, &rest.tenant);
        let evicted = selection.find(read, search, rest.page())?;
        let scan = HeadScan::of(selection);
        remaining.series = scan.series().len() + evicted.series_max();
        remaining.evicted = Some(evicted).filter(|evicted| !evicted.is_empty());
        remaining.scan = RefCell::new(Some(scan));
        Ok(remaining)
    }

    fn without_series(
        head: &Head,
        state: &State,
        fragment: &'a Fragment,
        known: Option<&[CachedSteps]>,
    ) -> Self {
        let skipped = known.map_or(0, |known| standing_steps(head, state, fragment, known));
        let fragment = match skipped {
            0 => Some(Cow::Borrowed(fragment)),
            _ if skipped == fragment.grid.steps => None,
            _ => Some(Cow::Owned(fragment.after(skipped))),
        };
        let version =
            PartitionVersion { incarnation: state.incarnation(), applied: state.counters.applied };
        let resume_point = known.map(|_| ResumePoint { version, skipped, refs: Vec::new() });
        let since_ms = state.closed.complete_since_ms();
        let start_ms = match state.closed.left() > Day::NONE {
            true => since_ms.max(state.counters.dropped_before_ms),
            // What retention has deleted is nowhere else either.
            false => since_ms,
        };
        let complete = TimeRange::new(start_ms, TimeRange::ALL.end_ms);
        Self {
            fragment,
            scan: RefCell::new(None),
            evicted: None,
            series: 0,
            cost: ScanCost::default(),
            resume_point,
            complete,
            received_merge: state.closed.merge(),
            deletes_version: state.deletes.list.version,
        }
    }

    /// As [`RemainingFragment::new`], if all that matters is at hand then: the newest sample of each series, or a few
    /// chunks and blocks in memory. `None` also when more than `checked_max` series and label values would have to be checked.
    #[must_use]
    pub fn at_hand(
        head: &'a Head,
        fragment: &'a Fragment,
        known: Option<&[CachedSteps]>,
        checked_max: u64,
    ) -> Option<Self> {
        let state = head.read();
        let stands = known.is_some_and(|known| {
            standing_steps(head, &state, fragment, known) == fragment.grid.steps
        });
        // For a caller that has all steps nothing is searched.
        let search = match stands {
            true => None,
            false => Some(quick_search(&state, fragment, checked_max)?),
        };
        let mut remaining = continuous(Self::of_found(
            head,
            &mut SteppedRead::of_locked(&state),
            fragment,
            known,
            |_| Ok(search.unwrap_or_default()),
        ));
        // Chunks are gathered under locks of their own.
        drop(state);
        if let Some(scan) = remaining.scan.get_mut() {
            remaining.cost = scan.gather_at_hand()?;
        }
        Some(remaining)
    }

    /// Reads the series that are evicted, and charges them to `rt`. Blocks, and takes as long as there are many.
    ///
    /// # Errors
    /// When they cannot be read, the query may not go on, or it has to begin anew because some are gone.
    pub fn read_evicted(&mut self, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        let Some(evicted) = self.evicted.take() else { return Ok(()) };
        let Some(scan) = self.scan.take() else { return Ok(()) };
        let mut selection = scan.into_selection();
        let before = selection.bytes();
        selection.add_evicted(evicted, self.fragment().and_then(Fragment::page), Some(rt))?;
        let added = selection.bytes() - before;
        self.series = self.scan.get_mut().insert(HeadScan::of(selection)).series().len();
        rt.reserve(added)
    }

    /// The places of the series in each range of `width` refs that has some. Follows [`RemainingFragment::read_evicted`].
    #[must_use]
    pub fn places_by_range(&self, width: u32) -> Vec<Range<usize>> {
        self.scan.borrow().as_ref().map(|scan| scan.selection().ranges(width)).unwrap_or_default()
    }

    /// The series at these places, unless nothing is selected. The selection can still be read as a whole.
    #[must_use]
    pub fn range(&self, places: Range<usize>) -> Option<RefRange<'a>> {
        let selection = Arc::clone(self.scan.borrow().as_ref()?.selection());
        Some(RefRange(HeadScan::of_places(selection, places)))
    }

    /// What has to be run over this source, if anything.
    #[must_use]
    pub fn fragment(&self) -> Option<&Fragment> {
        self.fragment.as_deref()
    }

    /// About how much memory the list of series takes, in bytes.
    #[must_use]
    pub fn series_bytes(&mut self) -> usize {
        self.scan.get_mut().as_ref().map_or(0, |scan| scan.selection().bytes())
    }

    /// Writes down the labels of all series, before the fragment runs over them.
    ///
    /// # Errors
    /// When the query may not go on, or has to begin anew because a series has moved to another partition.
    pub fn write_roster(&mut self, meter: &mut Meter<'_>) -> Result<(), OpError> {
        self.scan.get_mut().as_ref().map_or(Ok(()), |scan| scan.write_roster(meter))
    }

    /// How many series are selected. Until [`RemainingFragment::read_evicted`], this is an upper bound.
    #[must_use]
    pub const fn series(&self) -> usize {
        self.series
    }

    /// About how many values there are to compute.
    #[must_use]
    pub fn cells(&self) -> usize {
        self.fragment().map_or(0, |fragment| self.series.saturating_mul(fragment.grid.steps))
    }

    /// About how many nanoseconds it takes to decode the samples and compute these values, if the fragment is at hand.
    #[must_use]
    pub fn looks(&self) -> usize {
        let ScanCost { samples, decoding_ns } = self.cost;
        self.fragment()
            .map_or(0, |rest| rest.looks(self.series, samples).saturating_add(decoding_ns))
    }

    /// How many series there are, whose labels may have to be written. For `count_values` each value becomes a label.
    #[must_use]
    pub fn label_sets(&self) -> usize {
        let makes_labels = |fragment: &Fragment| {
            fragment.aggregate.as_ref().is_some_and(|aggregate| aggregate.value_label.is_some())
        };
        if self.fragment().is_some_and(makes_labels) { self.cells() } else { self.series }
    }

    /// The times of which it has all samples that there are: not those of days that have left for the archive, of which it
    /// may still have some, nor those up to the newest imported or restored sample.
    #[must_use]
    pub const fn complete(&self) -> TimeRange {
        self.complete
    }

    /// The newest merge with a receipt at the time of the selection; 0 without any. The archive had all samples that the
    /// partition has handed over once that merge had ended.
    #[must_use]
    pub const fn received_merge(&self) -> u64 {
        self.received_merge
    }

    /// The version of the list of deletes that filters the selection.
    #[must_use]
    pub const fn deletes_version(&self) -> u64 {
        self.deletes_version
    }

    /// What the answer rests on, if the caller keeps it. Comes before the fragment runs.
    pub fn take_resume_point(&mut self) -> Option<ResumePoint> {
        let mut resume_point = self.resume_point.take()?;
        if self.fragment().is_some_and(|rest| rest.aggregate.is_none()) {
            resume_point.refs = self
                .scan
                .get_mut()
                .as_ref()
                .map(|scan| scan.selection().refs())
                .unwrap_or_default();
        }
        Some(resume_point)
    }
}

impl<'a> RefRange<'a> {
    /// As [`RemainingFragment::write_roster`].
    ///
    /// # Errors
    /// As there.
    pub fn write_roster(&self, meter: &mut Meter<'_>) -> Result<(), OpError> {
        self.0.write_roster(meter)
    }

    /// The number of series in the range whose newest sample is not known to be a float.
    #[must_use]
    pub fn histogram_series(&self) -> usize {
        self.0.series().iter().filter(|found| !found.newest_is_float).count()
    }

    /// The scan over its series, which it numbers from 0.
    #[must_use]
    pub fn into_scan(self) -> Box<dyn SampleScan + Send + 'a> {
        Box::new(self.0)
    }
}

impl SampleSource for RemainingFragment<'_> {
    fn select(&self, _: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        assert!(self.evicted.is_none(), "evicted series are read before a fragment runs");
        let scan = self.scan.take().expect("a fragment runs once and selects once");
        Ok(Box::new(scan))
    }
}

/// The matchers of `fragment`, if they need at most `checked_max` [checks](Search::checks), and no disk.
fn quick_search(state: &State, fragment: &Fragment, checked_max: u64) -> Option<Search> {
    if fragment.page().is_some() {
        return None;
    }
    let search = Search::quick(state, &fragment.tenant, &fragment.selector.matchers, checked_max)?;
    let has_evicted = state.evicted.may_overlap(fragment.needs()) && search.may_find_evicted(state);
    (!has_evicted).then_some(search)
}

/// How many of the first steps the caller has as they would be computed now.
fn standing_steps(head: &Head, state: &State, fragment: &Fragment, known: &[CachedSteps]) -> usize {
    let is_of_head = |known: &&CachedSteps| {
        known.source == head.partition().into() && known.version.incarnation == state.incarnation()
    };
    known.iter().find(is_of_head).map_or(0, |known| {
        let (start_ms, entry) = (fragment.needs().start_ms, known.version.applied);
        let before_ms = state.unchanged_before(&fragment.tenant, start_ms, entry);
        fragment.steps_before(before_ms).min(known.steps)
    })
}
