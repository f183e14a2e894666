//! Estimates when the samples of each window were taken.
//!
//! A chunk has the time of its last sample and, for floats, of its first. A full window of a regularly scraped series
//! continues their phase. The samples of any other window are spread evenly.

use model::TimestampMs;

use super::{whole, window_end};
use crate::ChunkSamples;

/// A window of a chunk that has samples.
#[derive(Debug, Clone, Copy)]
pub(super) struct ChunkWindow {
    /// Its position in the chunk.
    pub(super) index: usize,
    /// Its timestamp in the chunk.
    pub(super) t: TimestampMs,
    pub(super) width_ms: i64,
    pub(super) end_ms: TimestampMs,
    pub(super) count: u64,
    pub(super) first_ms: TimestampMs,
    pub(super) last_ms: TimestampMs,
}

/// What a chunk shows about the times of its samples.
#[derive(Debug, Clone, Copy)]
pub(super) struct ChunkTimes {
    width_ms: i64,
    first_ms: Option<TimestampMs>,
    last_ms: TimestampMs,
    /// `None` unless the scrapes seem regular.
    interval_ms: Option<i64>,
}

/// How far a scrape may be from its regular time.
const fn jitter_ms(interval_ms: i64) -> i64 {
    interval_ms / 100 + 1
}

impl ChunkTimes {
    pub(super) fn new(width_ms: i64, counts: &ChunkSamples, first_ms: Option<TimestampMs>) -> Self {
        let last_ms = counts.timestamps_ms.last().copied().unwrap_or(0);
        let most = counts.values.iter().map(|it| whole(*it)).max().unwrap_or(0).cast_signed();
        let is_in_phase = |interval_ms: &i64| {
            let offset_ms = last_ms.saturating_sub(first_ms.unwrap_or(last_ms)) % interval_ms;
            offset_ms.min(interval_ms - offset_ms) <= jitter_ms(*interval_ms)
        };
        let interval_ms = (most > 0 && width_ms % most == 0).then(|| width_ms / most);
        Self { width_ms, first_ms, last_ms, interval_ms: interval_ms.filter(is_in_phase) }
    }

    /// The windows after `newest_ms`, which is advanced.
    pub(super) fn windows(
        self,
        counts: &ChunkSamples,
        newest_ms: &mut Option<TimestampMs>,
    ) -> Vec<ChunkWindow> {
        let (width_ms, mut windows) = (self.width_ms, Vec::new());
        for (index, (&t, &count)) in counts.timestamps_ms.iter().zip(&counts.values).enumerate() {
            if Some(t) <= *newest_ms || count < 1.0 {
                continue;
            }
            let (end_ms, count) = (window_end(t, width_ms), whole(count));
            let start_ms = newest_ms.unwrap_or(i64::MIN).max(end_ms - width_ms) + 1;
            let last_ms = t.max(start_ms);
            let known_ms = self.first_ms.filter(|_| index == 0);
            let first_ms = known_ms.map_or(start_ms, |it| it.clamp(start_ms, last_ms));
            let bounds = ChunkWindow { index, t, width_ms, end_ms, count, first_ms, last_ms };
            let (first_ms, last_ms) = self.in_phase(bounds).unwrap_or_else(|| self.spread(bounds));
            let last_ms = if count == 1 { first_ms } else { last_ms };
            windows.push(ChunkWindow { first_ms, last_ms, ..bounds });
            *newest_ms = Some(t);
        }
        windows
    }

    /// The first and last regular scrape, if the samples fill `bounds` at the regular interval.
    fn in_phase(self, bounds: ChunkWindow) -> Option<(TimestampMs, TimestampMs)> {
        let (interval_ms, start_ms) = (self.interval_ms?, bounds.first_ms);
        let last_ms =
            bounds.last_ms - bounds.last_ms.saturating_sub(self.last_ms).rem_euclid(interval_ms);
        let first_ms = last_ms - (bounds.count.cast_signed() - 1) * interval_ms;
        let (late_ms_max, own_ms) = match (bounds.index, self.first_ms) {
            (0, Some(_)) => (jitter_ms(interval_ms), start_ms),
            // The series may have begun inside this window.
            (0, None) => (self.width_ms, first_ms.max(start_ms)),
            _ => (interval_ms - 1, first_ms.max(start_ms)),
        };
        let fits = (-jitter_ms(interval_ms)..=late_ms_max).contains(&(first_ms - start_ms));
        fits.then_some((own_ms, last_ms.max(own_ms)))
    }

    /// Spreads the samples over `bounds`, with half an interval at each end that is not known.
    fn spread(self, bounds: ChunkWindow) -> (TimestampMs, TimestampMs) {
        let before = i64::from(bounds.index > 0 || self.first_ms.is_none());
        let after = i64::from(bounds.t != self.last_ms);
        let halves = 2 * (bounds.count.cast_signed() - 1) + before + after;
        let half_ms = (bounds.last_ms - bounds.first_ms) / halves.max(1);
        (bounds.first_ms + before * half_ms, bounds.last_ms - after * half_ms)
    }
}
