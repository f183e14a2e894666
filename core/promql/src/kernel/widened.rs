//! Approximate values for windows that start or end inside a rollup, where no finer data is left.
//!
//! ```text
//!  rollups    ( ·········· ]( ·········· ]( ····        ](            ]
//!  windows         (──]        (────────────────]            (──]
//!                  widened     head  inner  tail             no value
//! ```
//!
//! A window touches the rollups whose *extents* it overlaps. It takes the inner ones whole, and a share of those at its
//! edges. Each step is computed from whole rollups, so its value does not depend on the other steps of the query.
//!
//! An extent reaches from a rollup's first sample to its last one. If the window is shorter than the rollup and the series
//! continues in the adjacent one, the two are *linked*, and their extents meet at the boundary.
//!
//! Invariant: a window without a real sample has a value only between two samples of the same or of adjacent rollups. So
//! widening adds nothing before a series' first sample, after its last one, or in an empty rollup.

mod counters;
mod functions;
mod values;

use std::borrow::Cow;
use std::ops::Range;

use model::{Rollup, TimestampMs};

use super::rollup::SlidingRollup;
use crate::source::{DownsampledRange, SeriesRollups};
pub(super) use values::RollupValues;

/// A longer distance between two rollups, in sample intervals, is an outage.
const GAP_INTERVALS_MAX: i64 = 2;

/// The rollups of one kind that a series has, without those that hold only a stale marker.
#[derive(Debug)]
pub(super) struct WidenedSeries<'a, R: Clone> {
    rollups: Cow<'a, [R]>,
    /// One for each rollup; ascending, and without overlaps.
    extents: Vec<Extent>,
    sliding: SlidingRollup<R>,
}

/// The times `(after, until]`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Period {
    pub(super) after_ms: TimestampMs,
    pub(super) until_ms: TimestampMs,
}

/// The times that a rollup stands for.
#[derive(Debug, Clone, Copy)]
struct Extent {
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    end_ms: TimestampMs,
    /// `None` if no window cuts the rollup.
    resolution_ms: Option<i64>,
    /// The mean distance between its samples, if there are several.
    interval_ms: Option<i64>,
    /// A window that overlaps this touches the rollup.
    covered: Period,
    /// Its samples are assumed to be spread evenly over this.
    spread: Period,
    /// Whether its growth counts from the last sample of the previous rollup.
    is_linked: bool,
    /// When its stale marker probably came.
    stale_ms: Option<TimestampMs>,
}

/// The rollups that a window touches; at least one.
#[derive(Debug, Clone)]
pub(super) struct TouchedRollups {
    window: Period,
    all: Range<usize>,
    /// Those that lie inside it. At most one comes before them, and one after.
    inner: Range<usize>,
}

impl<'a, R: RollupValues> WidenedSeries<'a, R> {
    /// For windows of `width_ms`.
    pub(super) fn new(
        SeriesRollups { ends_ms, rollups }: SeriesRollups<'a, R>,
        downsampled: &[DownsampledRange],
        width_ms: i64,
    ) -> Self {
        let mut extents: Vec<Extent> = Vec::with_capacity(rollups.len());
        for (end_ms, rollup) in ends_ms.iter().zip(rollups) {
            let counts = rollup.counts();
            if counts.count > 0 {
                let resolution_ms = DownsampledRange::resolution_at(downsampled, *end_ms);
                let mut extent = Extent::new(&counts, *end_ms, resolution_ms);
                if let Some(previous) = extents.last_mut() {
                    previous.link(&mut extent, width_ms);
                }
                extents.push(extent);
            }
            if counts.is_stale {
                mark_stale(&mut extents, *end_ms);
            }
        }
        let rollups = match extents.len() == rollups.len() {
            true => rollups.into(),
            false => rollups.iter().filter(|it| it.counts().count > 0).cloned().collect(),
        };
        Self { rollups, extents, sliding: SlidingRollup::default() }
    }

    /// `None` if `window` touches no rollup.
    pub(super) fn touched(&self, window: Period) -> Option<TouchedRollups> {
        let first = self.extents.partition_point(|it| it.covered.until_ms <= window.after_ms);
        let past = self.extents.partition_point(|it| it.covered.after_ms < window.until_ms);
        if first >= past {
            return None;
        }
        let start = first + usize::from(self.extents[first].covered.after_ms < window.after_ms);
        let end = past - usize::from(self.extents[past - 1].covered.until_ms > window.until_ms);
        Some(TouchedRollups { window, all: first..past, inner: start..end.max(start) })
    }

    /// When the newest of the touched rollups has its first sample.
    pub(super) fn newest_ms(&self, touched: &TouchedRollups) -> TimestampMs {
        self.extents[touched.all.end - 1].first_ms
    }

    /// Whether a rollup has its first sample, its last sample or its end at `t`.
    pub(super) fn has_sample_at(&self, t: TimestampMs) -> bool {
        let extent = self.extents.get(self.extents.partition_point(|it| it.end_ms < t));
        extent.is_some_and(|it| [it.first_ms, it.last_ms, it.end_ms].contains(&t))
    }
}

/// Ends the series after the last of `extents`. The marker took the place of the next sample, at `end_ms` at the latest.
fn mark_stale(extents: &mut [Extent], end_ms: TimestampMs) {
    let [earlier @ .., last] = extents else { return };
    let since_previous_ms = earlier.last().map(|it| last.first_ms.saturating_sub(it.last_ms));
    let interval_ms = last.interval_ms.or(since_previous_ms).unwrap_or(i64::MAX);
    last.stale_ms.get_or_insert(last.last_ms.saturating_add(interval_ms).min(end_ms));
}

impl Period {
    pub(super) const fn length_ms(self) -> i64 {
        self.until_ms.saturating_sub(self.after_ms)
    }

    pub(super) const fn contains(self, t: TimestampMs) -> bool {
        self.after_ms < t && t <= self.until_ms
    }

    fn overlap_ms(self, other: Self) -> i64 {
        self.until_ms.min(other.until_ms).saturating_sub(self.after_ms.max(other.after_ms))
    }
}

impl TouchedRollups {
    /// The rollup that the start of the window cuts, which its end may cut, too.
    fn head(&self) -> Option<usize> {
        (self.all.start < self.inner.start).then_some(self.all.start)
    }

    /// The rollup that only its end cuts.
    fn tail(&self) -> Option<usize> {
        (self.inner.end < self.all.end).then_some(self.inner.end)
    }
}

impl Extent {
    fn new(counts: &Rollup, end_ms: TimestampMs, resolution_ms: Option<i64>) -> Self {
        let Rollup { count, first_ms, last_ms, .. } = *counts;
        let intervals = i64::try_from(count - 1).unwrap_or(i64::MAX);
        let interval_ms = last_ms.saturating_sub(first_ms).checked_div(intervals);
        let padded = |margin_ms: i64| Period {
            after_ms: first_ms.saturating_sub(margin_ms.max(1)),
            until_ms: last_ms.saturating_add(margin_ms),
        };
        Self {
            first_ms,
            last_ms,
            end_ms,
            resolution_ms,
            interval_ms,
            covered: padded(0),
            spread: padded(interval_ms.unwrap_or(0) / 2),
            is_linked: false,
            stale_ms: None,
        }
    }

    /// Extends both to their boundary if the series continues in `next`, and windows of `width_ms` are shorter than they are.
    fn link(&mut self, next: &mut Self, width_ms: i64) {
        if !self.continues_in(next) {
            return;
        }
        let is_wider = |resolution_ms: &i64| *resolution_ms > width_ms;
        if self.resolution_ms.as_ref().is_some_and(is_wider) {
            (self.covered.until_ms, self.spread.until_ms) = (self.end_ms, self.end_ms);
        }
        if let Some(resolution_ms) = next.resolution_ms.filter(is_wider) {
            let start_ms = next.end_ms.saturating_sub(resolution_ms);
            (next.covered.after_ms, next.spread.after_ms) = (start_ms, start_ms);
            next.is_linked = true;
        }
    }

    /// Whether neither a stale marker, nor an empty rollup, nor a known outage lies between the two.
    fn continues_in(&self, next: &Self) -> bool {
        let is_adjacent = match (self.resolution_ms, next.resolution_ms) {
            (None, None) => false,
            (Some(own_ms), None) => next.first_ms.saturating_sub(self.end_ms) <= own_ms,
            (None, Some(next_ms)) => next.end_ms.saturating_sub(self.last_ms) < 2 * next_ms,
            (Some(_), Some(next_ms)) => next.end_ms.saturating_sub(self.end_ms) == next_ms,
        };
        let gap_ms = next.first_ms.saturating_sub(self.last_ms);
        let is_usual = |interval_ms: i64| gap_ms <= interval_ms.saturating_mul(GAP_INTERVALS_MAX);
        is_adjacent
            && self.stale_ms.is_none()
            && self.interval_ms.max(next.interval_ms).is_none_or(is_usual)
    }
}

#[cfg(test)]
mod tests;
