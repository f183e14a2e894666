//! Tells the misses that sender affinity or a larger cache would avoid from those of new and rejected series.
//!
//! A partition assigns refs in ascending order, so a ref below one that it returned a minute ago belongs to an existing series.
//! The count is an estimate: a new series with a reused ref looks like an old one.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The minimum age of an old ref. The responses to concurrent requests arrive in any order.
const OLD_AFTER: Duration = Duration::from_mins(1);

/// Counts series that were learned although their partition already had them.
#[derive(Debug, Default)]
pub(super) struct RelearnedSeries {
    /// By the position of the partition.
    ends: BTreeMap<u16, RefEnds>,
    pub(super) total: u64,
}

/// One more than the highest ref that a partition has returned, at three moments.
#[derive(Debug)]
struct RefEnds {
    old: u32,
    marked: u32,
    marked_at: Instant,
    latest: u32,
}

impl RelearnedSeries {
    /// Refs of the partition below this one are old.
    pub(super) fn old_refs_end(&mut self, position: u16, now: Instant) -> u32 {
        let Some(ends) = self.ends.get_mut(&position) else { return 0 };
        if now >= ends.marked_at + OLD_AFTER {
            (ends.old, ends.marked, ends.marked_at) = (ends.marked, ends.latest, now);
        }
        ends.old
    }

    /// Records a response whose refs are below `end`, and of which `relearned` are old.
    pub(super) fn add(&mut self, position: u16, now: Instant, end: u32, relearned: u64) {
        let first = RefEnds { old: 0, marked: end, marked_at: now, latest: end };
        let ends = self.ends.entry(position).or_insert(first);
        ends.latest = ends.latest.max(end);
        self.total += relearned;
    }

    /// Call it when positions may have come to mean other partitions.
    pub(super) fn forget_refs(&mut self) {
        self.ends.clear();
    }
}
