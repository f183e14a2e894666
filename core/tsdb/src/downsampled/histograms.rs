//! Estimates the first and last value of a window of native histograms.
//!
//! Their chunks have the count, the sum and the counter, but no raw sample. The counter equals the raw values until the chunk's
//! first reset, which shows as a mean below the previous value. From there on, values are lower bounds that follow from the
//! means, so that the next chunk does not look like another reset.

use std::sync::Arc;

use model::Histogram;
use model::histogram::ResetHint;
use model::rollup::{HistogramRollup, RolledHistograms};

use super::times::ChunkWindow;
use super::whole;
use crate::ChunkSamples;

/// The relative rounding error of a mean.
const TOLERANCE: f64 = 1e-9;

/// The aggregates of a window.
#[derive(Debug)]
struct Aggregates {
    window: ChunkWindow,
    sum: Histogram,
    mean: Histogram,
    counter: Histogram,
}

/// Appends the `windows` of a chunk, and returns how many of them are incomplete or invalid.
pub(super) fn push(
    windows: &[ChunkWindow],
    sums: &ChunkSamples,
    counters: &ChunkSamples,
    rolled: &mut RolledHistograms,
) -> u64 {
    let all: Vec<_> = windows.iter().filter_map(|it| Aggregates::of(*it, sums, counters)).collect();
    let (mut skipped, mut has_reset) = (windows.len() as u64, false);
    for (at, own) in all.iter().enumerate() {
        let (before, after) = (all[..at].last(), all.get(at + 1));
        let continues = |it: &&HistogramRollup| {
            let has_grown =
                before.is_some() || own.counter.count >= it.last.count * (1.0 - TOLERANCE);
            it.count > 0 && has_grown && it.last.is_custom() == own.counter.is_custom()
        };
        let rollup = match rolled.rollups.last().filter(continues) {
            _ if own.counter.hint == ResetHint::Gauge => Some(own.gauge()),
            Some(previous) => own.after(previous, [before, after], &mut has_reset),
            None => own.start(),
        };
        if let Some(rollup) = rollup {
            rolled.push(own.window.end_ms, &rollup);
            skipped -= 1;
        }
    }
    skipped
}

impl Aggregates {
    fn of(window: ChunkWindow, sums: &ChunkSamples, counters: &ChunkSamples) -> Option<Self> {
        let find = |samples: &ChunkSamples| {
            let at = samples.histogram_timestamps_ms.binary_search(&window.t).ok()?;
            // Thanos' subtractions can leave an empty bucket slightly negative.
            let value = at_least_zero(samples.histograms[at].clone());
            (!value.is_stale() && value.validate().is_ok()).then_some(value)
        };
        let (mut sum, counter) = (find(sums)?, find(counters)?);
        if counter.hint != ResetHint::Gauge {
            sum.hint = ResetHint::Unknown;
        }
        let mut mean = sum.clone();
        mean.div(window.count as f64);
        Some(Self { window, sum, mean, counter })
    }

    /// The rollup with these values. `hint` is that of the first one.
    fn rollup(&self, first: Histogram, last: Histogram, hint: ResetHint) -> HistogramRollup {
        let ChunkWindow { count, first_ms, last_ms, .. } = self.window;
        if count == 1 {
            return HistogramRollup::of(
                first_ms,
                &Arc::new(Histogram { hint, ..self.sum.clone() }),
            );
        }
        HistogramRollup {
            count,
            first_ms,
            last_ms,
            changes: if first.same_bits(&last) { 0 } else { count - 1 },
            first: Arc::new(Histogram { hint, ..first }),
            last: Arc::new(Histogram { hint: self.sum.hint, ..last }),
            sum: Some(Arc::new(self.sum.clone())),
            corrections: None,
            resets: 0,
            is_stale: false,
        }
    }

    /// The counter of a gauge is its last value.
    fn gauge(&self) -> HistogramRollup {
        self.rollup(self.mean.clone(), self.counter.clone(), ResetHint::Gauge)
    }

    /// The first window of a counter, or the first after a reset between chunks.
    fn start(&self) -> Option<HistogramRollup> {
        let later_half = plus(&self.counter, &self.mean, -1.0)?;
        let linear = at_least_zero(plus(&self.mean, &later_half, -1.0)?);
        // An older counter may continue in another block. Unlike an extrapolation, its mean is in no bucket below that
        // block's last value.
        let is_new = 2.0 * linear.count <= self.counter.count;
        let first = if is_new { linear } else { self.mean.clone() };
        Some(self.rollup(first, self.counter.clone(), ResetHint::Unknown))
    }

    /// The window that continues `previous`, between its neighbors in the chunk.
    fn after(
        &self,
        previous: &HistogramRollup,
        [before, after]: [Option<&Self>; 2],
        has_reset: &mut bool,
    ) -> Option<HistogramRollup> {
        let start: &Histogram = &previous.last;
        let base = before.map_or(start, |it| &it.counter);
        let mut increase = at_least_zero(plus(&self.counter, base, -1.0)?);
        let is_reset = self.mean.count < start.count * (1.0 - TOLERANCE);
        let is_jump = *has_reset && after.is_some_and(|it| self.is_jump(start, &increase, it));
        *has_reset |= is_reset;
        if is_jump && !is_reset {
            increase = at_least_zero(plus(&increase, &self.mean, -1.0)?);
        }
        let ChunkWindow { count, first_ms, last_ms, .. } = self.window;
        let since_previous = |t: i64| t.abs_diff(previous.last_ms) as f64;
        let share = since_previous(first_ms) / since_previous(last_ms).max(1.0);
        let first = plus(start, &increase, share)?;
        let reached = if *has_reset { plus(start, &increase, 1.0)? } else { self.counter.clone() };
        if count == 1 || !(is_reset || is_jump) {
            let hint = if is_reset { ResetHint::Unknown } else { ResetHint::NotReset };
            let rollup = self.rollup(first, reached, hint);
            let changes = rollup.changes.min(whole(increase.count.ceil()));
            return Some(HistogramRollup { changes, ..rollup });
        }
        let last = match after {
            Some(next) => {
                let growth = plus(&next.counter, &self.counter, -1.0)?;
                at_least_zero(plus(&next.mean, &growth, -1.0)?)
            }
            None if self.mean.count < increase.count => self.mean.clone(),
            None => increase,
        };
        let corrections = Some(Arc::new(plus(&reached, &last, -1.0)?));
        let rollup = self.rollup(first, last, ResetHint::NotReset);
        Some(HistogramRollup { corrections, resets: u64::from(is_reset), ..rollup })
    }

    /// Whether `increase` includes the whole raw value, while the means continue steadily. Thanos builds a 1h chunk from
    /// 5m chunks, and takes the start of one for a reset if the one before it had a real reset.
    fn is_jump(&self, start: &Histogram, increase: &Histogram, next: &Self) -> bool {
        let next_increase = next.counter.count - self.counter.count;
        increase.count >= start.count
            && start.count > 2.0 * next_increase
            && (self.mean.count..start.count + increase.count).contains(&next.mean.count)
    }
}

/// `base` plus a multiple of `term`; `None` if only one of them has custom buckets.
fn plus(base: &Histogram, term: &Histogram, factor: f64) -> Option<Histogram> {
    let (mut sum, mut term) = (base.clone(), term.clone());
    term.mul(factor);
    sum.add(&term).ok()?;
    sum.hint = ResetHint::Unknown;
    Some(sum)
}

/// Raises negative buckets to zero.
fn at_least_zero(mut value: Histogram) -> Histogram {
    let Histogram { count, zero_count, positive, negative, .. } = &mut value;
    let buckets = positive.counts.iter_mut().chain(&mut negative.counts).chain([zero_count]);
    for bucket in buckets.filter(|bucket| **bucket < 0.0) {
        *count -= std::mem::take(bucket);
    }
    *count = count.max(0.0);
    value
}
