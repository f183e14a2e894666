//! How far the archive is behind.

use head::WINDOW_HOURS;
use model::{Day, TimestampMs};

use crate::partitions::LocalPartitionsView;

const HOUR_MS: i64 = 3_600_000;

/// What says how far the archive is behind, in the time of samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ArchiveLag {
    /// The newest day that the archive has.
    pub(crate) archived: Day,
    /// The first day that a node has samples of; `None` without any.
    pub(crate) first: Option<Day>,
    /// The newest sample.
    pub(crate) newest_ms: TimestampMs,
    /// How late samples may come.
    pub(crate) late_ms: i64,
}

impl ArchiveLag {
    /// As a node sees it that has these partitions.
    pub(crate) fn of(partitions: &LocalPartitionsView, archived: Day, late_ms: i64) -> Self {
        let newest_ms = partitions.extent().newest_ms;
        let (mut first, partitions) = (None, partitions.all());
        if archived == Day::NONE {
            let windows = partitions.iter().flat_map(|local| local.group.machine().window_bytes());
            first = windows.map(|(hour, _)| hour).min();
        }
        let first = first.map(|hour| Day::of(i64::from(hour) * HOUR_MS + 1));
        Self { archived, first, newest_ms, late_ms }
    }

    /// For how long the archive should have had the next day. That is closed with the window after it.
    pub(crate) fn behind_ms(self) -> i64 {
        let next = match self.first {
            Some(first) if self.archived == Day::NONE => first,
            _ if self.archived == Day::NONE => return 0,
            _ => Day(self.archived.0.saturating_add(1)),
        };
        let due_ms = next.end_ms() + i64::from(WINDOW_HOURS) * HOUR_MS + self.late_ms;
        self.newest_ms.saturating_sub(due_ms).max(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_is_behind_once_the_next_day_could_be_there() {
        let (none, day_3, day_0) = (Day::NONE, Day(3), Some(Day(0)));
        for (archived, first, newest_hour, behind_hours) in [
            (none, None, 1_000, 0),
            (none, day_0, 38, 0),
            (none, day_0, 40, 2),
            (day_3, None, 5 * 24 + 14, 0),
            (day_3, None, 5 * 24 + 15, 1),
            (day_3, None, 8 * 24 + 14, 72),
        ] {
            let (newest_ms, late_ms) = (newest_hour * HOUR_MS, 12 * HOUR_MS);
            let lag = ArchiveLag { archived, first, newest_ms, late_ms };
            assert_eq!(lag.behind_ms(), behind_hours * HOUR_MS, "{lag:?}");
        }
    }
}
