//! Detects several processes with equal resources. Only the start times of their cumulative points differ.
//!
//! The start time of a series increases at a restart. If it decreases, and the point is later than both starts, then two
//! processes were running at once. A late retry from before a restart is not later than the new start.

use model::TimestampMs;

use super::{INTERVAL_MS_MAX, SentPoint};

/// The series of a resource that are watched.
const WATCHED_MAX: usize = 8;

/// The latest points of some series of one resource. A series gets the slot of its key if that is free.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct StartTimes([WatchedSeries; WATCHED_MAX]);

#[derive(Debug, Default, Clone, Copy)]
struct WatchedSeries {
    key: u64,
    /// 0 in a free slot.
    start_ms: TimestampMs,
    last_ms: TimestampMs,
}

impl StartTimes {
    /// Records `points`, and returns the metric of one that shows a second process.
    pub(super) fn record<'a>(&mut self, points: &[SentPoint<'a>]) -> Option<&'a [u8]> {
        let mut shared = None;
        for &SentPoint { key, metric, start_ms, timestamp_ms, is_cumulative, .. } in points {
            if !is_cumulative || !(1..timestamp_ms).contains(&start_ms) {
                continue;
            }
            let slot = &mut self.0[usize::from(key.to_le_bytes()[0]) % WATCHED_MAX];
            let point = WatchedSeries { key, start_ms, last_ms: timestamp_ms };
            if slot.start_ms == 0 || slot.last_ms.abs_diff(timestamp_ms) > INTERVAL_MS_MAX {
                *slot = point;
            } else if slot.key == key && slot.start_ms < timestamp_ms {
                if start_ms < slot.start_ms {
                    shared = Some(metric);
                }
                *slot = point;
            }
        }
        shared
    }
}
