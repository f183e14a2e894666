//! When targets are asked. All gateways have the same instants, so that two scrapes of one never make two samples.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

use model::{Clock, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::Notify;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::target::Target;

/// A sample has the grid's instant as its time if the request is late by at most this part of the interval.
const LATE_PARTS: i64 = 100;

/// Targets are asked in slots of this length, all of one slot at once. When each had a moment of its own, a scrape woke an idle
/// node and found the CPU's caches cold, which was half of what it cost (docs/internals/decisions/ingestion.md).
const SLOT_MS_MAX: i64 = 250;
/// A short interval has shorter slots, so that there are this many: the requests of a slot have to begin before they are late.
const SLOTS_MIN: i64 = 16;

/// The longest sleep. The clock may be set meanwhile.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// A clock that goes back by more than this was set.
const SET_BACK_MS: i64 = 1_000;

/// The instants of a target: `k * interval + offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Grid {
    interval_ms: i64,
    offset_ms: i64,
}

/// What is to be done at an instant, in the order of time.
#[derive(Debug, Default)]
pub(super) struct Instants {
    queue: Mutex<Queue>,
    /// Something is due earlier than what was first.
    is_earlier: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    due: BinaryHeap<Reverse<Due>>,
    /// The clock when it was last looked at.
    seen_ms: TimestampMs,
}

/// A target whose instant has come.
#[derive(Debug, Clone)]
pub(super) struct Due {
    pub(super) at_ms: TimestampMs,
    pub(super) target: Arc<Target>,
    pub(super) what: Action,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Scrape,
    /// The target is gone: its series end at this instant, unless it has come back.
    End {
        at_ms: TimestampMs,
    },
}

impl Grid {
    /// The grid of the target with this key: the same in the whole cluster, and after a restart.
    pub(super) fn new(key: &str, cluster: [u8; 16], interval_ms: i64) -> Self {
        let hash = xxh3_64_with_seed(key.as_bytes(), xxh3_64(&cluster));
        let interval_ms = interval_ms.max(1);
        let offset_ms = (hash % interval_ms.unsigned_abs()).cast_signed();
        let slot_ms = (interval_ms / SLOTS_MIN).clamp(1, SLOT_MS_MAX);
        Self { interval_ms, offset_ms: offset_ms / slot_ms * slot_ms }
    }

    pub(super) const fn interval_ms(self) -> i64 {
        self.interval_ms
    }

    /// The first instant after `at_ms`.
    pub(super) const fn next_after(self, at_ms: TimestampMs) -> TimestampMs {
        self.last_until(at_ms) + self.interval_ms
    }

    /// The last instant that is not after `at_ms`.
    pub(super) const fn last_until(self, at_ms: TimestampMs) -> TimestampMs {
        at_ms - (at_ms - self.offset_ms).rem_euclid(self.interval_ms)
    }

    /// The time of the samples of an instant whose request has begun at `begun_ms`.
    pub(super) const fn sample_time(
        self,
        at_ms: TimestampMs,
        begun_ms: TimestampMs,
    ) -> TimestampMs {
        let late_ms = begun_ms - at_ms;
        if 0 <= late_ms && late_ms * LATE_PARTS <= self.interval_ms { at_ms } else { begun_ms }
    }
}

impl Instants {
    /// Has something done at an instant.
    pub(super) fn push(&self, due: Due) {
        let mut queue = self.queue.lock();
        let is_earlier = queue.due.peek().is_none_or(|Reverse(first)| due.at_ms < first.at_ms);
        queue.due.push(Reverse(due));
        drop(queue);
        if is_earlier {
            self.is_earlier.notify_one();
        }
    }

    /// Waits until something is due, and takes it out.
    pub(super) async fn next(&self, clock: &dyn Clock) -> Due {
        loop {
            let wait = match self.queue.lock().take(clock.now_ms()) {
                Ok(due) => return due,
                Err(wait) => wait,
            };
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.is_earlier.notified() => {}
            }
        }
    }
}

/// For tests whose clock stands still between two instants.
#[cfg(test)]
impl Instants {
    /// When something is due next.
    pub(super) fn first_ms(&self) -> Option<TimestampMs> {
        self.queue.lock().due.peek().map(|Reverse(due)| due.at_ms)
    }

    /// The clock was set.
    pub(super) fn look_again(&self) {
        self.is_earlier.notify_one();
    }
}

impl Queue {
    /// What is due, or how long to wait.
    fn take(&mut self, now_ms: TimestampMs) -> Result<Due, Duration> {
        if now_ms < self.seen_ms - SET_BACK_MS {
            self.set_back(self.seen_ms - now_ms, now_ms);
        }
        self.seen_ms = now_ms;
        match self.due.peek() {
            Some(Reverse(first)) if first.at_ms > now_ms => {
                let wait_ms = (first.at_ms - now_ms).unsigned_abs();
                Err(Duration::from_millis(wait_ms).min(LOOK_AGAIN))
            }
            _ => self.due.pop().map(|Reverse(due)| due).ok_or(LOOK_AGAIN),
        }
    }

    /// The clock was set back. Targets go on by the new time instead of waiting for the old one.
    fn set_back(&mut self, by_ms: i64, now_ms: TimestampMs) {
        let all = std::mem::take(&mut self.due).into_iter().map(|Reverse(mut due)| {
            due.at_ms = match due.what {
                Action::Scrape => due.at_ms.min(due.target.grid.next_after(now_ms)),
                Action::End { .. } => due.at_ms - by_ms,
            };
            Reverse(due)
        });
        self.due = all.collect();
    }
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> Ordering {
        self.at_ms.cmp(&other.at_ms)
    }
}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.at_ms == other.at_ms
    }
}

impl Eq for Due {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn grid(interval_ms: i64) -> impl Strategy<Value = Grid> {
        (0..interval_ms).prop_map(move |offset_ms| Grid { interval_ms, offset_ms })
    }

    proptest! {
        #[test]
        fn an_instant_follows_the_last_one_by_the_interval(
            grid in (1_i64..100_000).prop_flat_map(grid),
            now_ms in -1_000_000_i64..2_000_000_000_000,
        ) {
            let (last, next) = (grid.last_until(now_ms), grid.next_after(now_ms));
            prop_assert!(last <= now_ms && now_ms < next);
            prop_assert_eq!(next - last, grid.interval_ms);
            prop_assert_eq!((next - grid.offset_ms).rem_euclid(grid.interval_ms), 0);
            prop_assert_eq!(grid.next_after(last), next);
        }
    }

    #[test]
    fn targets_are_spread_over_the_interval() {
        let mut tenths = [0_u32; 10];
        for i in 0..10_000 {
            let grid = Grid::new(&format!("job http://example.com:80/{i}"), [7; 16], 10_000);
            tenths[usize::try_from(grid.offset_ms / 1_000).unwrap()] += 1;
        }
        assert!(tenths.iter().all(|targets| (850..=1_150).contains(targets)), "{tenths:?}");
    }

    #[test]
    fn targets_share_a_few_slots() {
        let slots = |interval_ms| {
            let grid =
                |i| Grid::new(&format!("job http://example.com:80/{i}"), [7; 16], interval_ms);
            (0..5_000).map(|i| grid(i).offset_ms).collect::<BTreeSet<_>>().len()
        };
        assert_eq!([5, 800, 2_000, 15_000].map(slots), [5, 16, 16, 60]);
    }

    #[test]
    fn the_grid_stays_when_varve_is_built_anew() {
        let key = "node http://10.0.0.1:9100/metrics";
        // Clusters with other ids ask at other times.
        let offsets = [[0; 16], [1; 16]].map(|id| Grid::new(key, id, 15_000).offset_ms);
        assert_eq!(offsets, [1250, 4000]);
    }

    #[test]
    fn a_sample_has_the_time_of_its_instant_unless_it_is_late() {
        let grid = Grid { interval_ms: 10_000, offset_ms: 0 };
        for (begun_ms, expected) in
            [(50_000, 50_000), (50_100, 50_000), (50_101, 50_101), (49_999, 49_999)]
        {
            assert_eq!(grid.sample_time(50_000, begun_ms), expected);
        }
    }
}
