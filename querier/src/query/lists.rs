//! Joins lists of series, label names and label values from several places.

/// Sorts `entries`, removes duplicates, and keeps at most `limit` of them; 0 for no limit.
pub(crate) fn sort_distinct<T: Ord>(entries: &mut Vec<T>, limit: usize) {
    // The stable sort merges runs that are already sorted.
    entries.sort();
    entries.dedup();
    if limit > 0 {
        entries.truncate(limit);
    }
}
