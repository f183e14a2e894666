//! The times of a soak's events, and the start times that let it cross an even hour.
//!
//! At each even hour in UTC, nodes upload backfilled samples, which are then merged. Five minutes later the window of live
//! samples counts as filled, and is compacted into blocks after the next checkpoint.

use std::fmt;

use anyhow::ensure;

use crate::qualification::{HOUR_MS, MINUTE_MS};

pub(super) const FULL_MINUTES: i64 = 90;
pub(super) const FILLED_AFTER_MS: i64 = 5 * MINUTE_MS;
const WINDOW_MS: i64 = 2 * HOUR_MS;
/// A full run needs this long before the even hour for its backfills, and after it for the merge and the blocks.
const MARGIN_MS: i64 = 15 * MINUTE_MS;
/// The time that a trial allows for its smaller merge, and for its checkpoints and blocks.
const TRIAL_MARGIN_MS: i64 = 2 * MINUTE_MS;
/// A longer wait could take the command beyond two hours.
const DELAY_MS_MAX: i64 = 15 * MINUTE_MS;

#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    pub(super) start_ms: i64,
    pub(super) minutes: i64,
}

impl Schedule {
    /// The times of the backfill, the growth, the kill and the restart, from the start.
    pub(super) fn events_ms(self) -> [i64; 4] {
        [2, 20, 42, 43].map(|minute| minute * self.length_ms() / FULL_MINUTES)
    }

    pub(super) const fn even_hour_ms(self) -> i64 {
        (self.start_ms / WINDOW_MS + 1) * WINDOW_MS
    }

    /// The wait for a suitable start time. Fails if that is too long.
    pub(super) fn delay_ms(self) -> anyhow::Result<i64> {
        let lead_ms = self.even_hour_ms() - self.start_ms;
        let lead_ms_max = (self.length_ms() - MARGIN_MS).min(WINDOW_MS);
        if !self.is_full() || (MARGIN_MS..=lead_ms_max).contains(&lead_ms) {
            return Ok(0);
        }
        let delay_ms = (lead_ms - lead_ms_max).rem_euclid(WINDOW_MS);
        let [earliest, latest, next] = [lead_ms_max, MARGIN_MS, delay_ms].map(|ms| ms / MINUTE_MS);
        ensure!(
            delay_ms <= DELAY_MS_MAX,
            "the soak must start {earliest} to {latest} minutes before an even hour in UTC, \
             which is next the case in {next} minutes"
        );
        Ok(delay_ms)
    }

    pub(super) const fn covers_merge(self, backfilled_ms: i64) -> bool {
        self.is_full() || (backfilled_ms < self.even_hour_ms() && self.rest_ms() >= TRIAL_MARGIN_MS)
    }

    pub(super) const fn covers_blocks(self) -> bool {
        self.is_full() || self.rest_ms() >= FILLED_AFTER_MS + TRIAL_MARGIN_MS
    }

    /// The conditions that a trial does not check.
    pub(super) fn omissions(self, backfilled_ms: i64) -> impl Iterator<Item = &'static str> {
        [
            (
                self.covers_merge(backfilled_ms),
                "the merge of the day that was backfilled under load",
            ),
            (self.covers_blocks(), "the compaction of live series into blocks"),
            (self.is_full(), "the steady state, with full chunks and evicted series"),
        ]
        .into_iter()
        .filter_map(|(is_covered, condition)| (!is_covered).then_some(condition))
    }

    const fn is_full(self) -> bool {
        self.minutes >= FULL_MINUTES
    }

    const fn length_ms(self) -> i64 {
        self.minutes * MINUTE_MS
    }

    /// The time from the even hour to the end.
    const fn rest_ms(self) -> i64 {
        self.start_ms + self.length_ms() - self.even_hour_ms()
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [backfill, growth, kill, _] = self.events_ms().map(|ms| ms / MINUTE_MS);
        let even = (self.even_hour_ms() - self.start_ms) / MINUTE_MS;
        write!(
            f,
            "backfill after minute {backfill}, growth after {growth}, kill after {kill}, even hour after {even}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starting_at(minute: i64, minutes: i64) -> Schedule {
        Schedule { start_ms: minute * MINUTE_MS, minutes }
    }

    #[test]
    fn a_full_run_starts_waits_or_is_refused() {
        let delay = |minute| starting_at(minute, 90).delay_ms().ok().map(|ms| ms / MINUTE_MS);
        assert_eq!(
            [0, 29, 30, 45, 105, 106].map(delay),
            [None, None, Some(15), Some(0), Some(0), None]
        );
    }

    #[test]
    fn a_trial_starts_at_once_and_names_its_omissions() {
        assert_eq!(starting_at(0, 10).delay_ms().unwrap(), 0);
        let omissions =
            |minute| starting_at(minute, 10).omissions((minute + 1) * MINUTE_MS).count();
        assert_eq!([0, 113, 118, 119].map(omissions), [3, 2, 1, 2]);
        assert_eq!(starting_at(60, 90).omissions(i64::MAX).count(), 0);
    }
}
