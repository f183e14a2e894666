//! The timestamps of a resource's `target_info`.
//!
//! As in Prometheus, samples are half a lookback delta apart from the resource's first point on, and the last one is at its
//! last point. One point with a wrong clock would generate millions that way. So if the points span a long time, only the
//! samples that directly precede a point are generated.

use model::TimestampMs;

/// Up to this many intervals are filled completely: one hour with the default lookback delta.
const FILLED_INTERVALS_MAX: i64 = 24;

#[derive(Debug, Default)]
pub(super) struct TargetInfoTimes {
    /// The timestamps of the resource's points.
    points: Vec<TimestampMs>,
    /// The samples that are still to be generated, the newest first.
    pending: Vec<TimestampMs>,
}

impl TargetInfoTimes {
    #[inline]
    pub(super) fn add_point(&mut self, timestamp_ms: TimestampMs) {
        if self.points.last() != Some(&timestamp_ms) {
            self.points.push(timestamp_ms);
        }
    }

    pub(super) const fn has_points(&self) -> bool {
        !self.points.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.points.clear();
    }

    /// Replaces the points with the samples that they need.
    pub(super) fn schedule(&mut self, lookback_ms: i64) {
        let (Some(&first), Some(&last)) = (self.points.iter().min(), self.points.iter().max())
        else {
            return;
        };
        let interval = (lookback_ms / 2).max(1);
        let intervals = (last - first) / interval;
        if intervals <= FILLED_INTERVALS_MAX {
            self.points.clear();
            self.points.extend((0..=intervals).map(|i| first + i * interval));
        } else {
            for point in &mut self.points {
                *point -= (*point - first) % interval;
            }
        }
        self.points.push(last);
        self.points.sort_unstable_by_key(|it| std::cmp::Reverse(*it));
        self.points.dedup();
        std::mem::swap(&mut self.points, &mut self.pending);
    }

    pub(super) fn pop(&mut self) -> Option<TimestampMs> {
        self.pending.pop()
    }
}
