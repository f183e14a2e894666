//! From which instant on samples have changed since a log entry, so that whoever has kept an answer
//! learns how much of it still stands.
//!
//! For each tenant there is a staircase: a stair says that the command at `entry` was the last one to
//! touch a sample between `from` and the next stair. Samples in order put stairs on top. A late one
//! takes those away that begin after it, and puts its own there.
//!
//! ```text
//!  entry  900    940    1010   1080          entry  900    940    1100
//!  from   12:00  12:01  12:02  12:03   ─►    from   12:00  12:01  12:01:30
//!                                            after a sample of 12:01:30 in entry 1100
//! ```
//!
//! The first stair after an entry tells from where on something has changed since. That is exact but for
//! rounding down, and costs the write path two comparisons a run of samples and a few a frame.
//!
//! Samples that leave for the archive are no change: they are what they were, and whoever asks for them is told to look
//! there.
//!
//! None of this is replicated or stored: a head begins with an empty record and a number of its own, and
//! knows nothing about what was before.

use std::collections::VecDeque;

use model::TimestampMs;
use uuid::Uuid;

use crate::index::TenantNumber;

/// What instants are rounded down to: the samples of one scrape of all targets are a few stairs.
const GRAIN_MS: i64 = 30_000;

/// The most stairs of a tenant. While samples come in order they reach back for an hour; an answer that
/// nobody has asked for again by then is computed anew.
const STAIRS_MAX: usize = 128;

/// What has changed since when, in one run of a head.
#[derive(Debug)]
pub(crate) struct Changes {
    incarnation: u64,
    /// About changes up to this entry nothing is known.
    begins_after: u64,
    /// The entry that has last deleted old samples, and the instant before which it did.
    dropped: (u64, TimestampMs),
    /// By the tenant's number.
    tenants: Vec<Staircase>,
    /// The oldest sample that the current frame has touched.
    touched_ms: TimestampMs,
}

/// Both numbers ascend from stair to stair.
#[derive(Debug, Default)]
struct Staircase {
    /// The entry of the newest stair that had to make room.
    forgotten: u64,
    stairs: VecDeque<Stair>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stair {
    entry: u64,
    from_ms: TimestampMs,
}

impl Default for Changes {
    fn default() -> Self {
        let (incarnation, _) = Uuid::new_v4().as_u64_pair();
        Self {
            incarnation,
            begins_after: 0,
            dropped: (0, TimestampMs::MIN),
            tenants: Vec::new(),
            touched_ms: TimestampMs::MAX,
        }
    }
}

impl Changes {
    /// Which run of the head this is. Entries of another one mean nothing here.
    pub(crate) const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Begins anew after `entry`, which may have changed anything.
    pub(crate) fn begin_after(&mut self, entry: u64) {
        self.begins_after = entry;
        self.tenants.clear();
    }

    /// The command at `entry` has deleted the samples that are older than `before_ms`, or made imported ones visible.
    pub(crate) fn drop_before(&mut self, entry: u64, before_ms: TimestampMs) {
        self.dropped = (entry, before_ms.max(self.dropped.1));
    }

    /// A sample at `t` has come.
    #[inline]
    pub(crate) fn touch(&mut self, t: TimestampMs) {
        self.touched_ms = self.touched_ms.min(t);
    }

    /// Ends a frame of `tenant` in the command at `entry`.
    pub(crate) fn end_frame(&mut self, tenant: TenantNumber, entry: u64) {
        let touched_ms = std::mem::replace(&mut self.touched_ms, TimestampMs::MAX);
        if touched_ms == TimestampMs::MAX {
            return;
        }
        let number = tenant.0 as usize;
        if number >= self.tenants.len() {
            self.tenants.resize_with(number + 1, Staircase::default);
        }
        self.tenants[number].note(entry, touched_ms);
    }

    /// No sample that was stored after `entry` is older than this, whatever its tenant.
    pub(crate) fn oldest_since(&self, entry: u64) -> TimestampMs {
        if entry < self.begins_after {
            return TimestampMs::MIN;
        }
        self.tenants.iter().map(|it| it.unchanged_before(entry)).min().unwrap_or(TimestampMs::MAX)
    }

    /// Before which instant no sample of `tenant` from `start_ms` on has changed since the command at
    /// `entry`.
    pub(crate) fn unchanged_before(
        &self,
        tenant: Option<TenantNumber>,
        start_ms: TimestampMs,
        entry: u64,
    ) -> TimestampMs {
        let (dropped_at, dropped_before_ms) = self.dropped;
        if entry < self.begins_after || entry < dropped_at && start_ms < dropped_before_ms {
            return TimestampMs::MIN;
        }
        let staircase = tenant.and_then(|tenant| self.tenants.get(tenant.0 as usize));
        staircase.map_or(TimestampMs::MAX, |staircase| staircase.unchanged_before(entry))
    }
}

impl Staircase {
    fn note(&mut self, entry: u64, touched_ms: TimestampMs) {
        let from_ms = touched_ms.saturating_sub(touched_ms.rem_euclid(GRAIN_MS));
        let below = self.stairs.partition_point(|stair| stair.from_ms < from_ms);
        self.stairs.truncate(below);
        if self.stairs.back().is_some_and(|stair| stair.entry == entry) {
            // Another frame of the same command has touched older samples.
            return;
        }
        if self.stairs.len() == STAIRS_MAX {
            self.forgotten = self.stairs.pop_front().map_or(entry, |stair| stair.entry);
        }
        self.stairs.push_back(Stair { entry, from_ms });
    }

    fn unchanged_before(&self, entry: u64) -> TimestampMs {
        if entry < self.forgotten {
            return TimestampMs::MIN;
        }
        let first = self.stairs.partition_point(|stair| stair.entry <= entry);
        self.stairs.get(first).map_or(TimestampMs::MAX, |stair| stair.from_ms)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    const TENANT: TenantNumber = TenantNumber(1);

    fn changes(frames: &[(u64, TimestampMs)]) -> Changes {
        let mut changes = Changes::default();
        for (entry, t) in frames {
            changes.touch(*t);
            changes.end_frame(TENANT, *entry);
        }
        changes
    }

    #[test]
    fn samples_in_order_leave_the_past_alone() {
        const MINUTE_MS: i64 = 60_000;
        let minutes: Vec<(u64, TimestampMs)> =
            (1..=500_u64).map(|minute| (minute, minute.cast_signed() * MINUTE_MS)).collect();
        let changes = changes(&minutes);
        let unchanged = |entry| changes.unchanged_before(Some(TENANT), 0, entry);
        assert_eq!([499, 500].map(unchanged), [500 * MINUTE_MS, TimestampMs::MAX]);
        assert_eq!(unchanged(440), 441 * MINUTE_MS);
        assert_eq!(unchanged(300), TimestampMs::MIN, "forgotten");
        assert_eq!(changes.unchanged_before(Some(TenantNumber(0)), 0, 1), TimestampMs::MAX);
        assert_eq!(changes.unchanged_before(None, 0, 1), TimestampMs::MAX);
    }

    #[test]
    fn a_head_knows_nothing_of_what_was_before() {
        let mut changes = changes(&[(7, 0)]);
        changes.begin_after(9);
        assert_eq!(changes.unchanged_before(Some(TENANT), 0, 8), TimestampMs::MIN);
        assert_eq!(changes.unchanged_before(Some(TENANT), 0, 9), TimestampMs::MAX);
        assert_ne!(changes.incarnation(), Changes::default().incarnation());
    }

    #[test]
    fn what_is_deleted_at_the_old_end_concerns_only_those_who_look_there() {
        let mut changes = changes(&[(7, 0)]);
        changes.drop_before(9, 100);
        let unchanged = |start_ms, entry| changes.unchanged_before(Some(TENANT), start_ms, entry);
        assert_eq!(unchanged(99, 8), TimestampMs::MIN);
        assert_eq!(unchanged(100, 8), TimestampMs::MAX);
        assert_eq!(unchanged(99, 9), TimestampMs::MAX);
    }

    proptest! {
        #[test]
        fn the_staircase_knows_what_the_whole_history_says(
            steps in vec((0..3_u64, 0..20 * GRAIN_MS), 1..200),
        ) {
            let mut entry = 1;
            let frames: Vec<(u64, TimestampMs)> = steps
                .into_iter()
                .map(|(distance, t)| {
                    entry += distance;
                    (entry, t)
                })
                .collect();
            let changes = changes(&frames);
            for since in 0..=entry {
                let later = frames.iter().filter(|(entry, _)| *entry > since);
                let oldest_ms = later.map(|(_, t)| *t).min();
                let expected = oldest_ms.map_or(TimestampMs::MAX, |t| t - t % GRAIN_MS);
                prop_assert_eq!(changes.unchanged_before(Some(TENANT), 0, since), expected);
            }
            prop_assert!(changes.tenants[1].stairs.len() <= 20);
        }
    }
}
