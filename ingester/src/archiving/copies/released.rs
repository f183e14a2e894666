//! The fallback for the copies of version 0.5.0 and earlier ones, which name no term. It relies on terms being election times.

use archive::copies::LogHistory;
use model::TimestampMs;

/// How far a term may be ahead of a leader's clock, after quick elections or by another node's clock. More than that causes a
/// needless merge.
const TERM_LEAD_MS_MAX: i64 = 2_000;

/// When the leader of `term` stood for election. That is too late if a clock was ahead.
pub(super) fn elected_ms(term: u64) -> TimestampMs {
    (term / 1_000).cast_signed()
}

/// Whether a log has lost the `entry` of a copy from `taken_ms`. Every later leader would have begun its term after that entry.
pub(super) fn is_lost(
    history: &LogHistory,
    entry: u64,
    taken_ms: TimestampMs,
    now_ms: TimestampMs,
) -> bool {
    // After a clock was ahead, terms stay in the future.
    let elected_ms = history.term_at(entry).map(elected_ms).filter(|ms| *ms <= now_ms);
    history.end().is_some_and(|end| end.index < entry)
        || elected_ms.is_some_and(|ms| ms.saturating_sub(taken_ms) > TERM_LEAD_MS_MAX)
}

/// The last entry that a log has in common with a lost copy from `taken_ms`, if it remembers a term that had begun by then.
pub(super) fn last_common_index(history: &LogHistory, taken_ms: TimestampMs) -> Option<u64> {
    history.end_until(u64::try_from(taken_ms).ok()?.saturating_mul(1_000))
}

#[cfg(test)]
mod tests {
    use archive::copies::LogPosition;

    use super::*;

    #[test]
    fn a_copy_is_lost_if_the_log_is_shorter_or_has_its_entry_from_a_later_election() {
        // The leaders were elected at seconds 10 and 20.
        let ends = [(0, 0), (10_000_000, 5), (20_000_000, 9)];
        let history = LogHistory::of(ends.map(|(term, index)| LogPosition { term, index }));
        for (entry, taken_ms, now_ms, expected) in [
            (5, 11_000, 30_000, false),
            (6, 11_000, 30_000, true),
            (6, 18_000, 30_000, false),
            (6, 11_000, 19_000, false),
            (9, 21_000, 30_000, false),
            (10, 21_000, 30_000, true),
        ] {
            assert_eq!(is_lost(&history, entry, taken_ms, now_ms), expected, "{entry} {taken_ms}");
        }
        assert_eq!(last_common_index(&history, 11_000), Some(5));
    }
}
