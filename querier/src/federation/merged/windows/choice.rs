//! Chooses for each time between raw samples and the windows of each tier, for the floats or the histograms of one series.
//!
//! This happens after all stores are merged, so it does not matter which of them has which block.

use std::iter::from_fn;
use std::sync::Arc;

use model::histogram::ResetHint;
use model::rollup::{CutGrid, HistogramRollup, ReplicaRollup, RolledValues, Rollup, SampleRollup};
use model::{Tier, TimeRange, TimestampMs};

use crate::storage::archive::merge::positions;
use crate::storage::archive::shares::{self, Shares};

/// Finest first. Only a Varve cluster sends days.
pub(super) const TIERS: [Tier; 3] = [Tier::FiveMinutes, Tier::OneHour, Tier::OneDay];

/// Deduplicated samples may be this many fewer than those of the fullest replica.
const MISSING_SAMPLES_MAX: u64 = 3;

/// Finer data has a gap after this many intervals of a window. Another scraper may be slower, so a gap is also longer than
/// [`GAP_MS_MIN`].
const GAP_INTERVALS: i64 = 3;
const GAP_MS_MIN: i64 = 120_000;

/// The rollup of a downsampled window.
pub(super) trait WindowRollup: ReplicaRollup + Shares {
    /// Keeps the estimates in `previous`, which is of another tier, from looking like a counter reset.
    fn continue_from(&mut self, _previous: &Self) {}
}

/// The windows of one kind that a series has.
#[derive(Default)]
pub(super) struct Windows<R> {
    /// For each of [`TIERS`], with all replicas merged.
    tiers: [RolledValues<R>; TIERS.len()],
    /// Those that are used: ascending, and without overlaps.
    chosen: Vec<ChosenWindow<R>>,
}

struct ChosenWindow<R> {
    tier: Tier,
    /// Includes its end, as a range of PromQL does. Thanos' windows start and end a millisecond earlier.
    range: TimeRange,
    rollup: R,
}

impl WindowRollup for Rollup {}

impl WindowRollup for HistogramRollup {
    /// Each bucket of an estimate can be too high, and Thanos reduces the schema.
    fn continue_from(&mut self, previous: &Self) {
        if self.count > 0
            && self.first.hint == ResetHint::Unknown
            && self.first.is_custom() == previous.last.is_custom()
            && 2.0 * self.first.count >= previous.last.count
        {
            Arc::make_mut(&mut self.first).hint = ResetHint::NotReset;
        }
    }
}

impl<R: WindowRollup> Windows<R> {
    pub(super) fn clear(&mut self) {
        self.tiers.iter_mut().for_each(RolledValues::clear);
        self.chosen.clear();
    }

    /// Adds the windows that a replica has in the tier at `position`, as far as they start up to `until_ms`.
    pub(super) fn add(
        &mut self,
        position: usize,
        replica: &mut RolledValues<R>,
        until_ms: TimestampMs,
    ) {
        let count = replica.rollups.partition_point(|it| it.times_ms().0 <= until_ms);
        replica.ends_ms.truncate(count);
        replica.rollups.truncate(count);
        match &mut self.tiers[position] {
            merged if merged.rollups.is_empty() => std::mem::swap(merged, replica),
            merged => merged.add_replica(replica),
        }
    }

    /// Chooses the windows that a query of `needs` uses beside these raw samples, and the adjacent ones.
    pub(super) fn choose(
        &mut self,
        times: &[TimestampMs],
        values: &[R::Sample],
        needs: TimeRange,
        until_ms: TimestampMs,
    ) {
        let Self { tiers, chosen } = self;
        // At other times, raw samples may exist without having been fetched.
        let fetched = TimeRange::new(needs.start_ms, needs.end_ms.min(until_ms));
        for (tier, rolled) in TIERS.into_iter().zip(&*tiers) {
            let width_ms = tier.resolution_ms().unwrap_or(1);
            let mut finer = std::mem::take(chosen).into_iter().peekable();
            for (&end_ms, rollup) in rolled.ends_ms.iter().zip(&rolled.rollups) {
                let range = TimeRange::new(end_ms - width_ms + 1, end_ms);
                chosen.extend(from_fn(|| finer.next_if(|it| it.range.end_ms < range.start_ms)));
                let inside = chosen.len();
                chosen.extend(from_fn(|| finer.next_if(|it| it.range.end_ms <= end_ms)));
                let raw = &times[positions(times, TimeRange::new(end_ms - width_ms, end_ms - 1))];
                if !is_covered(rollup, raw, &chosen[inside..], fetched) {
                    chosen.truncate(inside);
                    chosen.push(ChosenWindow { tier, range, rollup: rollup.clone() });
                }
            }
            chosen.extend(finer);
        }
        // A window of Thanos has no sample at its end.
        let first = chosen.partition_point(|it| it.range.end_ms <= needs.start_ms);
        let past = chosen.partition_point(|it| it.range.start_ms <= needs.end_ms);
        if first >= past {
            return chosen.clear();
        }
        chosen.truncate(past + 1);
        chosen.drain(..first.saturating_sub(1));
        chosen.iter_mut().for_each(|window| window.add_samples(times, values));
    }

    /// The tiers and times of the chosen windows.
    pub(super) fn spans(&self) -> impl Iterator<Item = (Tier, TimeRange)> {
        self.chosen.iter().map(|it| (it.tier, it.range))
    }

    /// Their ends and rollups.
    pub(super) fn chosen(&self) -> impl Iterator<Item = (TimestampMs, &R)> {
        self.chosen.iter().map(|it| (it.range.end_ms, &it.rollup))
    }

    /// The chosen windows, and the raw samples at other times rolled up between `cuts`. Unless `is_whole`, these cut the
    /// windows too.
    pub(super) fn rolled(
        &self,
        times: &[TimestampMs],
        values: &[R::Sample],
        cuts: &CutGrid,
        is_whole: bool,
    ) -> RolledValues<R> {
        let (mut all, mut raw) = (RolledValues::<R>::default(), RolledValues::<R>::default());
        let (mut start_ms, mut previous_tier) = (TimestampMs::MIN, Tier::Raw);
        let mut push = |tier: Tier, end_ms: TimestampMs, rollup: &R| {
            let mut rollup = rollup.clone();
            if let Some(previous) = all.rollups.last().filter(|_| tier != previous_tier) {
                rollup.continue_from(previous);
            }
            all.push(end_ms, &rollup);
            previous_tier = tier;
        };
        for window in self.chosen.iter().map(Some).chain([None]) {
            let end_ms = window.map_or(TimestampMs::MAX, |it| it.range.start_ms - 1);
            let between = positions(times, TimeRange::new(start_ms, end_ms));
            raw.clear();
            raw.roll_up(&times[between.clone()], &values[between], cuts);
            for (cut_ms, rollup) in raw.ends_ms.iter().zip(&raw.rollups) {
                push(Tier::Raw, end_ms.min(*cut_ms), rollup);
            }
            if let Some(ChosenWindow { tier, range, rollup }) = window {
                push(*tier, range.end_ms, rollup);
                start_ms = range.end_ms + 1;
            }
        }
        if is_whole {
            return all;
        }
        let mut cut = RolledValues::default();
        shares::append(&all, cuts, start_ms, &mut cut);
        cut
    }
}

impl<R: WindowRollup> ChosenWindow<R> {
    /// Adds the raw samples in its range that it does not have, as where another system took over. One that is less than an
    /// interval from its own may be the same scrape.
    fn add_samples(&mut self, times: &[TimestampMs], values: &[R::Sample]) {
        let (TimeRange { start_ms, end_ms }, (first_ms, last_ms)) =
            (self.range, self.rollup.times_ms());
        let interval_ms = interval_ms(&self.rollup).max(1);
        let rolled = |range: TimeRange| {
            let at = Some(positions(times, range)).filter(|at| !at.is_empty())?;
            Some(R::of_samples(&times[at.clone()], &values[at]))
        };
        if let Some(earlier) = rolled(TimeRange::new(start_ms, first_ms - interval_ms)) {
            self.rollup.continue_from(&earlier);
            self.rollup = earlier.then(&self.rollup);
        }
        let later_ms = (last_ms + interval_ms).min(end_ms).max(last_ms + 1);
        if let Some(mut later) = rolled(TimeRange::new(later_ms, end_ms)) {
            later.continue_from(&self.rollup);
            self.rollup = self.rollup.then(&later);
        }
    }
}

/// Whether the `raw` samples and `finer` windows in a window can replace it: they are as many, or leave no gap in `fetched`.
fn is_covered<R: SampleRollup>(
    window: &R,
    raw: &[TimestampMs],
    finer: &[ChosenWindow<R>],
    fetched: TimeRange,
) -> bool {
    let ((first_ms, last_ms), interval_ms) = (window.times_ms(), interval_ms(window));
    // Where a series has moved to another system, the rest of the window has other samples. The time of a single sample
    // is too uncertain to tell.
    let own = match interval_ms {
        0 => TimeRange::ALL,
        _ => TimeRange::new(first_ms - interval_ms + 1, last_ms + interval_ms - 1),
    };
    let finer_count = finer.iter().filter(|it| it.range.overlaps(own)).map(|it| it.rollup.count());
    let count = positions(raw, own).len() as u64 + finer_count.sum::<u64>();
    if count == 0 || count + MISSING_SAMPLES_MAX >= window.count() {
        return count > 0;
    }
    let TimeRange { mut start_ms, end_ms } =
        TimeRange::new(first_ms, last_ms).intersection(fetched);
    let gap_ms = (GAP_INTERVALS * interval_ms).max(GAP_MS_MIN);
    let finer = finer.iter().map(|it| it.rollup.times_ms());
    let mut extents: Vec<_> = raw.iter().map(|t| (*t, *t)).chain(finer).collect();
    extents.sort_unstable();
    extents.into_iter().chain([(end_ms, end_ms)]).all(|(first_ms, last_ms)| {
        let is_near = first_ms.min(end_ms).saturating_sub(start_ms) <= gap_ms;
        start_ms = start_ms.max(last_ms);
        is_near
    })
}

/// The mean distance between the samples of a window; 0 for a single one.
fn interval_ms(window: &impl SampleRollup) -> i64 {
    let (first_ms, last_ms) = window.times_ms();
    (last_ms - first_ms) / window.count().saturating_sub(1).max(1).cast_signed()
}
