//! Deduplicates the samples that two replicas have of one series
//! (`docs/internals/decisions/queries.md`).
//!
//! ```text
//!  preferred   a   a   a                   a   a
//!  other         b   b   b   b   b   b   b   b   b
//!  result      a   a   a     b   b   b     a   a
//! ```
//!
//! Every value of the preferred replica counts. A value of the other one counts only if it is at least one scrape interval
//! from all of these. A scrape ends before the next one starts, so samples that far apart were read in the order of their
//! timestamps, and a counter does not decrease at the seam. No value is changed.
//!
//! No distance is needed next to a sample that both have: they are copies there, as after remote write.

use model::sample::is_stale;
use model::{TimeRange, TimestampMs};
use promql::source::{SampleBlock, SeriesSamples};

use crate::storage::archive::merge::{self, positions, within};

/// The interval is estimated from this many distances of each replica. A local estimate follows a change of the interval,
/// and does not depend on the range of the query.
const DISTANCES: usize = 8;

/// The interval if neither replica has two values: Prometheus' default.
const DEFAULT_INTERVAL_MS: i64 = 60_000;

/// Samples that may fill the gaps of the preferred ones.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fallback<'a> {
    pub(super) samples: SeriesSamples<'a>,
    /// Later samples are not used, but show whether both overlap.
    pub(super) until_ms: TimestampMs,
    /// Whether both may be pieces of one series that was cut in time. If they do not overlap, all samples count.
    pub(super) may_be_cut: bool,
}

/// Buffers that are reused from series to series.
#[derive(Debug, Default)]
pub(super) struct Deduplicator {
    preferred: Timeline,
    other: Timeline,
    /// Disjoint.
    edits: Vec<Edit>,
}

/// The timestamps of a replica's floats and histograms, ascending.
#[derive(Debug, Default)]
struct Timeline {
    values_ms: Vec<TimestampMs>,
    /// Of staleness markers.
    markers_ms: Vec<TimestampMs>,
}

/// A range in which the preferred samples are dropped. It has none but staleness markers.
#[derive(Debug, Clone, Copy)]
struct Edit {
    range: TimeRange,
    /// Whether the other replica's samples take their place.
    is_filled: bool,
}

impl Deduplicator {
    /// Appends the deduplicated samples to `out`, without closing the series.
    pub(super) fn append(
        &mut self,
        preferred: SeriesSamples<'_>,
        other: Fallback<'_>,
        out: &mut SampleBlock,
    ) {
        self.preferred.read(preferred);
        self.other.read(other.samples);
        let (a, b) = (&self.preferred, &self.other);
        if other.may_be_cut && (a.precedes(b) || b.precedes(a)) {
            let usable = within(other.samples, TimeRange::new(TimestampMs::MIN, other.until_ms));
            let extents = merge::extent(&usable).zip(merge::extent(&preferred));
            // In the order of time, they are copied without sorting.
            let is_first = extents.is_some_and(|(usable, preferred)| usable.1 < preferred.0);
            merge::append(&if is_first { [usable, preferred] } else { [preferred, usable] }, out);
            return;
        }
        self.edits.clear();
        self.fill_gaps(preferred, other);
        self.choose_markers(other);
        self.write(preferred, other.samples, out);
    }

    fn fill_gaps(&mut self, preferred: SeriesSamples<'_>, other: Fallback<'_>) {
        // No estimate of the interval is shorter, so most gaps need none.
        let shortest_ms = self.preferred.shortest_ms().min(self.other.shortest_ms());
        let gap_min_ms = shortest_ms.saturating_mul(2);
        let mut before_ms = None;
        for &t in &self.preferred.values_ms {
            if before_ms.is_none_or(|before_ms| t.saturating_sub(before_ms) >= gap_min_ms) {
                let fill = self.fill([before_ms, Some(t)], preferred, other);
                self.edits.extend(fill);
            }
            before_ms = Some(t);
        }
        let fill = self.fill([before_ms, None], preferred, other);
        self.edits.extend(fill);
    }

    /// What the other replica adds between two consecutive values of the preferred one; `None` is an open end.
    fn fill(
        &self,
        [before_ms, after_ms]: [Option<TimestampMs>; 2],
        preferred: SeriesSamples<'_>,
        other: Fallback<'_>,
    ) -> Option<Edit> {
        let mut is_copy = false;
        let mut distance_ms = |t| {
            let is_shared = have_same_value(preferred, other.samples, t);
            is_copy |= is_shared;
            if is_shared { 1 } else { self.interval_ms(t) }
        };
        let start_ms = before_ms.map_or(TimestampMs::MIN, |t| t.saturating_add(distance_ms(t)));
        let end_ms = after_ms.map_or(TimestampMs::MAX, |t| t.saturating_sub(distance_ms(t)));
        let allowed = TimeRange::new(start_ms, end_ms.min(other.until_ms));
        let (first_ms, last_ms) = if is_copy {
            merge::extent(&within(other.samples, allowed))?
        } else {
            let values_ms = &self.other.values_ms[positions(&self.other.values_ms, allowed)];
            (*values_ms.first()?, *values_ms.last()?)
        };
        Some(Edit { range: TimeRange::new(first_ms, last_ms), is_filled: true })
    }

    /// A staleness marker counts only if the series does not continue in the other replica.
    fn choose_markers(&mut self, other: Fallback<'_>) {
        let fills = self.edits.len();
        let preferred = self.preferred.markers_ms.iter().map(|t| (*t, true));
        let others = self.other.markers_ms.iter().map(|t| (*t, false));
        for (t, is_preferred) in preferred.chain(others).filter(|(t, _)| *t <= other.until_ms) {
            let fills = &self.edits[..fills];
            let next_fill = fills.get(fills.partition_point(|fill| fill.range.end_ms < t));
            if next_fill.is_some_and(|fill| fill.range.contains(t)) {
                continue;
            }
            // Half an interval more, for jitter.
            let reach_ms = self.interval_ms(t).saturating_mul(3) / 2;
            let peer = if is_preferred { &self.other } else { &self.preferred };
            let is_near = |other_ms: TimestampMs| other_ms.abs_diff(t) <= reach_ms.unsigned_abs();
            let is_overruled = match peer.next(t) {
                Some((next_ms, _)) if is_preferred && next_ms > other.until_ms => false,
                // If both end, the preferred replica says when.
                Some((next_ms, is_marker)) => is_near(next_ms) && !(is_marker && is_preferred),
                // The peer's next scrape may not have happened yet.
                None => !other.may_be_cut && peer.last_live_ms().is_some_and(is_near),
            };
            if is_overruled == is_preferred {
                self.edits.push(Edit { range: TimeRange::new(t, t), is_filled: !is_preferred });
            }
        }
        self.edits.sort_unstable_by_key(|edit| edit.range.start_ms);
    }

    /// The scrape interval around `t`: the lower median of the distances within each replica.
    fn interval_ms(&self, t: TimestampMs) -> i64 {
        let mut distances_ms = [0; 2 * DISTANCES];
        let own = self.preferred.distances_near(t, &mut distances_ms);
        // If the preferred replica scrapes less often, its regular distances are not gaps.
        let regular_ms = match own {
            DISTANCES => *distances_ms[..own].select_nth_unstable(DISTANCES / 4).1,
            _ => 0,
        };
        match own + self.other.distances_near(t, &mut distances_ms[own..]) {
            0 => DEFAULT_INTERVAL_MS,
            all => regular_ms.max(*distances_ms[..all].select_nth_unstable((all - 1) / 2).1),
        }
    }

    fn write(&self, preferred: SeriesSamples<'_>, other: SeriesSamples<'_>, out: &mut SampleBlock) {
        let (empty, mut start_ms) = (out.len(), TimestampMs::MIN);
        let mut append = |samples, range| {
            merge::append_run(within(samples, range), out.len() > empty, out);
        };
        for Edit { range, is_filled } in &self.edits {
            append(preferred, TimeRange::new(start_ms, range.start_ms.saturating_sub(1)));
            if *is_filled {
                append(other, *range);
            }
            start_ms = range.end_ms.saturating_add(1);
        }
        append(preferred, TimeRange::new(start_ms, TimestampMs::MAX));
    }
}

impl Timeline {
    fn read(&mut self, samples: SeriesSamples<'_>) {
        self.values_ms.clear();
        self.markers_ms.clear();
        let histograms = samples.histograms;
        if histograms.values.is_empty() && !samples.values.iter().any(|value| is_stale(*value)) {
            self.values_ms.extend_from_slice(samples.timestamps_ms);
            return;
        }
        let times = samples.timestamps_ms.iter().chain(histograms.timestamps_ms);
        let floats = samples.values.iter().map(|value| is_stale(*value));
        let are_markers = floats.chain(histograms.values.iter().map(|value| value.is_stale()));
        for (t, is_marker) in times.zip(are_markers) {
            if is_marker { &mut self.markers_ms } else { &mut self.values_ms }.push(*t);
        }
        // The sort merges two ascending runs.
        self.values_ms.sort();
        self.markers_ms.sort();
    }

    /// Whether it ends before the first value of `later`, and has no value after the start of `later`.
    fn precedes(&self, later: &Self) -> bool {
        let ascend = |a: &[TimestampMs], b: &[TimestampMs]| {
            a.last().zip(b.first()).is_none_or(|(a, b)| a < b)
        };
        ascend(&self.values_ms, &later.values_ms)
            && ascend(&self.markers_ms, &later.values_ms)
            && ascend(&self.values_ms, &later.markers_ms)
    }

    /// Writes up to [`DISTANCES`] distances between the values around `t`, and returns how many.
    fn distances_near(&self, t: TimestampMs, distances_ms: &mut [i64]) -> usize {
        let middle = self.values_ms.partition_point(|value_ms| *value_ms < t);
        let last_start = self.values_ms.len().saturating_sub(DISTANCES + 1);
        let start = middle.saturating_sub(DISTANCES / 2).min(last_start);
        let pairs = self.values_ms[start..].windows(2).take(DISTANCES);
        for (distance_ms, pair) in distances_ms.iter_mut().zip(pairs.clone()) {
            *distance_ms = pair[1].saturating_sub(pair[0]);
        }
        pairs.len()
    }

    /// The shortest distance between two values.
    fn shortest_ms(&self) -> i64 {
        let distances_ms = self.values_ms.windows(2).map(|pair| pair[1].saturating_sub(pair[0]));
        distances_ms.min().unwrap_or(i64::MAX)
    }

    /// The first sample from `t` on, and whether it is a staleness marker.
    fn next(&self, t: TimestampMs) -> Option<(TimestampMs, bool)> {
        let next = |times: &[TimestampMs], is_marker| {
            times.get(times.partition_point(|it| *it < t)).map(|it| (*it, is_marker))
        };
        next(&self.values_ms, false).into_iter().chain(next(&self.markers_ms, true)).min()
    }

    /// The last sample, unless it is a staleness marker.
    fn last_live_ms(&self) -> Option<TimestampMs> {
        self.values_ms.last().filter(|t| Some(*t) > self.markers_ms.last()).copied()
    }
}

/// Whether a replica with the same scrape interval can add nothing to `preferred` in `range`.
pub(super) fn is_gapless(preferred: SeriesSamples<'_>, range: TimeRange) -> bool {
    let times = preferred.timestamps_ms;
    if times.len() <= DISTANCES || !preferred.histograms.values.is_empty() {
        return false;
    }
    let distances_ms = times.iter().zip(&times[1..]).map(|(a, b)| b.saturating_sub(*a));
    let (shortest_ms, longest_ms) =
        distances_ms.fold((i64::MAX, 0), |(min, max), ms| (ms.min(min), ms.max(max)));
    longest_ms / 2 < shortest_ms
        && times[0].saturating_sub(shortest_ms) < range.start_ms
        && times[times.len() - 1].saturating_add(shortest_ms) > range.end_ms
        && !preferred.values.iter().any(|value| is_stale(*value))
}

fn have_same_value(a: SeriesSamples<'_>, b: SeriesSamples<'_>, t: TimestampMs) -> bool {
    let (a, b) = (within(a, TimeRange::new(t, t)), within(b, TimeRange::new(t, t)));
    match (a.values, b.values, a.histograms.values, b.histograms.values) {
        ([a], [b], ..) => a.to_bits() == b.to_bits(),
        (.., [a], [b]) => a.count == b.count && a.sum.to_bits() == b.sum.to_bits(),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
