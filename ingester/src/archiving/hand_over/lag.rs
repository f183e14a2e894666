//! How far the archive is behind.

use std::time::Duration;

use head::WINDOW_HOURS;
use model::{Day, TimestampMs};
use tokio::time::Instant;

use crate::partitions::LocalPartitionsView;

const HOUR_MS: i64 = 3_600_000;

/// How long a day may take once it is overdue. A backfill or a shorter `--archive.late` makes days overdue at once, and
/// their merges may first have to wait for the claim of a compactor that has crashed.
const OVERDUE_GRACE: Duration = Duration::from_mins(30);

/// The newest archived day, and since when the next one is overdue.
#[derive(Debug, Default)]
pub(crate) struct Overdue(Option<(Day, Instant)>);

impl Overdue {
    /// Notes whether the day after `archived` is overdue. Returns whether that has lasted for too long.
    pub(crate) fn note(&mut self, archived: Day, is_overdue: bool, now: Instant) -> bool {
        self.0.take_if(|(day, _)| !is_overdue || *day != archived);
        is_overdue && now - self.0.get_or_insert((archived, now)).1 >= OVERDUE_GRACE
    }
}

/// The figures that show how far the archive is behind, in the time of samples.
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
    fn a_backlog_is_a_pause_only_while_no_day_is_archived() {
        let start = Instant::now();
        let mut overdue = Overdue::default();
        for (minute, archived, is_overdue, expected) in [
            (0, 3, true, false),
            (20, 3, true, false),
            (40, 4, true, false),
            (70, 4, true, true),
            (71, 4, false, false),
            (72, 4, true, false),
        ] {
            let now = start + Duration::from_mins(minute);
            assert_eq!(overdue.note(Day(archived), is_overdue, now), expected, "{minute}");
        }
    }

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
