//! When the cluster has received its newest samples.
//!
//! Retention, closing and eviction measure time by samples. With key ranges, all partitions of a node may be quiet while others
//! are busy, so nodes pass these times on with their health reports. They pass on several windows and no conclusion: each node
//! applies its own clock, and sees a gap before the newest samples for itself ([`super::retention::Held::confirmed_ms`]).

use std::collections::BTreeMap;
use std::sync::Arc;

use head::window_start_ms;
use model::TimestampMs;
use parking_lot::Mutex;

use super::append::FUTURE_MS_MAX;

/// As many as confirm the samples after a gap: those of a day, and two more.
const WINDOWS_MAX: usize = 14;

/// The newest known sample of each of the newest windows, by their start. Empty without key ranges. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct RecentSamples(Arc<Mutex<BTreeMap<TimestampMs, TimestampMs>>>);

impl RecentSamples {
    /// Notes that some partition has had samples at `times_ms`. Forgets all that are ahead of the clock.
    pub(crate) fn note(&self, times_ms: &[TimestampMs], now_ms: TimestampMs) {
        let (latest_ms, mut windows) = (now_ms.saturating_add(FUTURE_MS_MAX), self.0.lock());
        windows.retain(|_, t| *t <= latest_ms);
        for t in times_ms.iter().copied().filter(|t| *t <= latest_ms) {
            let newest_ms = windows.entry(window_start_ms(t)).or_insert(t);
            *newest_ms = t.max(*newest_ms);
            if windows.len() > WINDOWS_MAX {
                windows.pop_first();
            }
        }
    }

    /// Ascending.
    pub(crate) fn times_ms(&self) -> Vec<TimestampMs> {
        self.0.lock().values().copied().collect()
    }

    /// [`TimestampMs::MIN`] without any.
    pub(crate) fn newest_ms(&self) -> TimestampMs {
        self.0.lock().last_key_value().map_or(TimestampMs::MIN, |(_, t)| *t)
    }
}

#[cfg(test)]
mod tests {
    use super::super::retention::{CONFIRMATION_MS, Held};
    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const YEAR: i64 = 365 * 24;

    fn note_hours(recent: &RecentSamples, hours: impl IntoIterator<Item = i64>, now_hour: i64) {
        let times_ms: Vec<i64> = hours.into_iter().map(|hour| hour * HOUR_MS).collect();
        recent.note(&times_ms, now_hour * HOUR_MS);
    }

    #[test]
    fn times_ahead_of_the_clock_are_neither_taken_nor_kept() {
        let recent = RecentSamples::default();
        note_hours(&recent, [5, 4, 1, YEAR], 5);
        assert_eq!(recent.times_ms(), [HOUR_MS, 5 * HOUR_MS]);
        note_hours(&recent, [YEAR], YEAR);
        assert_eq!(recent.newest_ms(), YEAR * HOUR_MS);
        note_hours(&recent, [], 6);
        assert_eq!(recent.newest_ms(), 5 * HOUR_MS);
    }

    #[test]
    fn a_node_without_samples_sees_a_gap_as_long_as_the_node_that_has_them() {
        for (hours_after, expected_hour) in [(0, 101), (24, 101), (26, YEAR + 26)] {
            let (recent, now_hour) = (RecentSamples::default(), YEAR + hours_after);
            note_hours(&recent, (0..=100).chain(YEAR..=now_hour), now_hour);
            assert_eq!(recent.times_ms().len(), WINDOWS_MAX);
            let mut held = Held::default();
            held.add_recent(&recent);
            let confirmed_ms = held.confirmed_ms(now_hour * HOUR_MS, CONFIRMATION_MS);
            assert_eq!(confirmed_ms.unwrap() / HOUR_MS, expected_hour, "{hours_after}");
        }
    }
}
