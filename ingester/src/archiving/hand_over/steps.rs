//! What a leader has to tell its partition's log: a function of what the log and the store say.

use archive::hand_over::{FinishedMerge, PartitionLog};
use model::TimestampMs;
use model::closed_days::{ClosedDays, Receipt};

use super::archive_state::ArchiveState;
use crate::level;

/// The next thing that is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HandOverStep {
    /// Nothing is.
    Done,
    /// Raise the generation: the log has gone back. The store has something of a `close` at this entry.
    BeginAnew(u64),
    /// Tell the log what the archive has.
    Receive(Receipt),
    /// Close all windows up to here.
    Close(TimestampMs),
}

/// What the leader of a partition knows.
pub(super) struct PartitionInputs<'a> {
    /// Its log.
    pub(super) log: PartitionLog,
    /// What that has closed.
    pub(super) closed: &'a ClosedDays,
    /// What the store says.
    pub(super) archive: &'a ArchiveState,
    /// Up to where all partitions should close.
    pub(super) close_before_ms: TimestampMs,
    /// A partition that has closed later windows than this did so while a clock was ahead, and closes them again now for its
    /// latecomers.
    pub(super) close_again_after_ms: TimestampMs,
    /// The newest archived day leaves if it has ended by then. With `None`, it stays until the next one is archived.
    pub(super) kept_after_ms: Option<TimestampMs>,
    /// While it is split, it closes nothing.
    pub(super) is_splitting: bool,
    /// Whether a recovery has started it empty. Reads of old days then need a receipt, even from an empty archive.
    pub(super) is_emptied: bool,
}

impl HandOverStep {
    /// The feature level that its command needs.
    pub(super) const fn level(&self) -> u32 {
        match self {
            Self::Receive(receipt) if receipt.reach_ms > TimestampMs::MIN => level::REACH,
            _ => level::ARCHIVE,
        }
    }
}

impl PartitionInputs<'_> {
    pub(super) fn next(&self) -> HandOverStep {
        let Self { log, closed, archive, .. } = self;
        // What was shipped had been closed before, so the store names no later `close` than the log has.
        if let Some(entry) = archive.newest_entry(*log).filter(|it| *it > closed.last().entry) {
            return HandOverStep::BeginAnew(entry);
        }
        let can_close = closed.last().before_ms < self.close_before_ms && !self.is_splitting;
        if closed.generation() != log.generation {
            return match FinishedMerge::first_receipt(archive.newest(), log.generation) {
                // Before there is anything to hand over, the log is left alone.
                receipt if receipt.merge > 0 || can_close || self.is_emptied => {
                    HandOverStep::Receive(receipt)
                }
                _ => HandOverStep::Done,
            };
        }
        if let Some(merge) = archive.finished_after(closed.merge()) {
            return HandOverStep::Receive(merge.receipt(*log));
        }
        if let Some(newest) = archive.newest().filter(|newest| newest.number == closed.merge())
            && newest.archived > closed.left()
            && Some(newest.archived.end_ms()) <= self.kept_after_ms
        {
            let receipt = FinishedMerge::first_receipt(Some(newest), log.generation);
            return HandOverStep::Receive(receipt);
        }
        if can_close {
            return HandOverStep::Close(self.close_before_ms);
        }
        let before_ms = closed.last().before_ms;
        if before_ms > self.close_again_after_ms && closed.has_latecomers() && !self.is_splitting {
            return HandOverStep::Close(before_ms);
        }
        HandOverStep::Done
    }
}

#[cfg(test)]
mod tests {
    use archive::hand_over::{ArchiveStep, DayStep};
    use model::closed_days::{ClosedSpan, Closing};
    use model::{Day, PartitionId};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const LOG: PartitionLog = PartitionLog { partition: PartitionId(3), generation: 2 };

    fn merge(number: u64, entry: u64) -> FinishedMerge {
        let to = Closing { entry, before_ms: 26 * HOUR_MS };
        let received = vec![(LOG, ClosedSpan { from: Closing::NONE, to })];
        let step = ArchiveStep::Day(DayStep { received, ..DayStep::new(Day(0)) });
        let mut merge = FinishedMerge::default().apply(step);
        merge.number = number;
        merge
    }

    fn closed(generation: u64, merge: u64, hour: i64) -> ClosedDays {
        let mut closed = ClosedDays::default();
        closed.close(Closing { entry: 10, before_ms: hour * HOUR_MS }, []);
        let (day, spans, leaves) = (Day::NONE, Vec::new(), Day::NONE);
        closed.receive(&Receipt { merge, generation, day, spans, leaves, ..<_>::default() });
        closed
    }

    #[test]
    fn a_log_hears_first_which_generation_it_has_then_of_each_merge_then_it_closes() {
        let archive = ArchiveState::of(vec![merge(1, 10), merge(2, 10)]);
        let next = |closed: &ClosedDays, is_splitting| {
            let close_before_ms = 28 * HOUR_MS;
            let archive = &archive;
            PartitionInputs {
                log: LOG,
                closed,
                archive,
                close_before_ms,
                close_again_after_ms: i64::MAX,
                kept_after_ms: None,
                is_splitting,
                is_emptied: false,
            }
            .next()
        };
        let anew = Receipt {
            merge: 2,
            generation: 2,
            day: Day::NONE,
            spans: Vec::new(),
            leaves: Day(0),
            ..<_>::default()
        };
        let receipt = |number| HandOverStep::Receive(merge(number, 10).receipt(LOG));
        for (closed, is_splitting, expected) in [
            (closed(1, 2, 26), true, HandOverStep::Receive(anew)),
            (closed(2, 0, 26), false, receipt(1)),
            (closed(2, 1, 26), true, receipt(2)),
            (closed(2, 2, 26), false, HandOverStep::Close(28 * HOUR_MS)),
            (closed(2, 2, 26), true, HandOverStep::Done),
            (closed(2, 2, 28), false, HandOverStep::Done),
        ] {
            assert_eq!(next(&closed, is_splitting), expected, "{closed:?} {is_splitting}");
        }
    }

    #[test]
    fn the_newest_archived_day_leaves_once_it_is_older_than_what_is_kept() {
        let (archive, mut closed) = (ArchiveState::of(vec![merge(1, 10)]), closed(2, 1, 28));
        let next = |closed: &ClosedDays, kept_after_ms| {
            PartitionInputs {
                log: LOG,
                closed,
                archive: &archive,
                close_before_ms: 28 * HOUR_MS,
                close_again_after_ms: i64::MAX,
                kept_after_ms,
                is_splitting: false,
                is_emptied: false,
            }
            .next()
        };
        let leaves = Receipt { merge: 1, generation: 2, leaves: Day(0), ..<_>::default() };
        assert_eq!(next(&closed, None), HandOverStep::Done);
        assert_eq!(next(&closed, Some(24 * HOUR_MS - 1)), HandOverStep::Done);
        assert_eq!(next(&closed, Some(24 * HOUR_MS)), HandOverStep::Receive(leaves.clone()));
        closed.receive(&leaves);
        assert_eq!(next(&closed, Some(i64::MAX)), HandOverStep::Done);
    }

    #[test]
    fn nothing_is_told_before_there_is_something_to_hand_over() {
        let (archive, closed) = (ArchiveState::default(), ClosedDays::default());
        let next = |close_before_ms, is_emptied| {
            let (closed, archive, is_splitting) = (&closed, &archive, false);
            PartitionInputs {
                log: LOG,
                closed,
                archive,
                close_before_ms,
                close_again_after_ms: i64::MAX,
                kept_after_ms: None,
                is_splitting,
                is_emptied,
            }
            .next()
        };
        assert_eq!(next(TimestampMs::MIN, false), HandOverStep::Done);
        let (day, spans, leaves) = (Day::NONE, Vec::new(), Day::NONE);
        let first = Receipt { merge: 0, generation: 2, day, spans, leaves, ..<_>::default() };
        assert_eq!(next(TimestampMs::MIN, true), HandOverStep::Receive(first.clone()));
        assert_eq!(next(0, false), HandOverStep::Receive(first));
    }

    #[test]
    fn a_log_that_lacks_a_close_of_which_the_archive_has_samples_begins_anew() {
        let closed = closed(2, 1, 28);
        let other = PartitionLog { partition: PartitionId(4), ..LOG };
        for (entry, log, expected) in [
            (9, LOG, HandOverStep::Done),
            (10, LOG, HandOverStep::Done),
            (11, LOG, HandOverStep::BeginAnew(11)),
            (11, other, HandOverStep::Done),
        ] {
            let archive = &ArchiveState::of(vec![merge(1, entry)]);
            let (closed, close_before_ms, is_splitting) = (&closed, 28 * HOUR_MS, false);
            let inputs = PartitionInputs {
                log,
                closed,
                archive,
                close_before_ms,
                close_again_after_ms: i64::MAX,
                kept_after_ms: None,
                is_splitting,
                is_emptied: false,
            };
            assert_eq!(inputs.next(), expected, "{entry} {log:?}");
        }
    }
}
