//! When a part of the cache is swept: by the clock, or sooner by the time of the samples.
//!
//! A sender that catches up or backfills sends hours of samples in minutes. If only the clock started sweeps, the series that
//! ended in those hours would fill the cache and leave no room for active series.

use std::time::Duration;

use model::TimestampMs;
use tokio::time::Instant;

/// The time between two sweeps. Twice the default lookback, which few series leave without a sample.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_mins(10);

/// The same in the time of samples. It is longer, so that the clock decides as long as senders keep pace with it.
const SWEEP_SAMPLES_MS: i64 = 20 * 60_000;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct SweepTimer {
    next: Instant,
    /// The newest sample so far. Old samples beside recent ones do not turn it back.
    newest_ms: Option<TimestampMs>,
    /// What that was at the last sweep, or at first.
    swept_ms: Option<TimestampMs>,
}

impl SweepTimer {
    /// One whose first sweep is at `next`, at the latest.
    pub(super) const fn new(next: Instant) -> Self {
        Self { next, newest_ms: None, swept_ms: None }
    }

    /// Whether a sweep is due, when a request has samples up to `newest_ms`. If so, the next interval begins.
    pub(super) fn is_due(&mut self, now: Instant, newest_ms: Option<TimestampMs>) -> bool {
        self.newest_ms = self.newest_ms.max(newest_ms);
        self.swept_ms = self.swept_ms.or(newest_ms);
        let times = self.newest_ms.zip(self.swept_ms);
        let passed_ms = times.map_or(0, |(newest_ms, swept_ms)| newest_ms.saturating_sub(swept_ms));
        let is_due = now >= self.next || passed_ms >= SWEEP_SAMPLES_MS;
        if is_due {
            (self.next, self.swept_ms) = (now + SWEEP_INTERVAL, self.newest_ms);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At which of these requests sweeps are due. Each has the minute of the clock, and that of its newest sample.
    fn sweeps(requests: &[(u64, Option<i64>)]) -> Vec<usize> {
        let start = Instant::now();
        let mut timer = SweepTimer::new(start + SWEEP_INTERVAL);
        let is_due = |at: &usize| {
            let (clock, sample) = requests[*at];
            timer.is_due(start + Duration::from_mins(clock), sample.map(|it| it * 60_000))
        };
        (0..requests.len()).filter(is_due).collect()
    }

    #[test]
    fn the_clock_decides_while_samples_keep_pace_or_have_no_time() {
        assert_eq!(sweeps(&[0_u32, 9, 10, 19, 20].map(|it| (it.into(), Some(it.into())))), [2, 4]);
        assert_eq!(sweeps(&[0, 9, 10, 19, 20].map(|it| (it, None))), [2, 4]);
    }

    #[test]
    fn samples_that_outrun_the_clock_decide_and_put_its_next_sweep_off() {
        let requests = [(0, 100), (1, 119), (2, 120), (3, 139), (9, 140), (10, 141), (19, 142)];
        assert_eq!(sweeps(&requests.map(|(clock, sample)| (clock, Some(sample)))), [2, 4, 6]);
    }

    #[test]
    fn a_backfill_beside_recent_samples_makes_no_sweep() {
        let requests = [(0, 1_000), (9, 0), (10, 100), (11, 1_011), (12, 200), (13, 1_013)];
        assert_eq!(sweeps(&requests.map(|(clock, sample)| (clock, Some(sample)))), [2]);
    }
}
