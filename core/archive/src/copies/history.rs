//! The history of a partition's log, which shows whether the log still has what a copy was made from.
//!
//! Terms never repeat, and the entries of a term are consecutive. So two logs that have an entry with the same term and index
//! are equal up to it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An entry of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// The term of the leader that wrote the entry.
    pub term: u64,
    /// The entry's place in the log.
    pub index: u64,
}

/// The index of the last entry of each term that a replica remembers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LogHistory(BTreeMap<u64, u64>);

impl LogHistory {
    /// The history that has these entries. They must include the last one of each of their terms, except the newest term.
    #[must_use]
    pub fn of(entries: impl IntoIterator<Item = LogPosition>) -> Self {
        let mut ends = BTreeMap::<u64, u64>::new();
        for LogPosition { term, index } in entries {
            let end = ends.entry(term).or_default();
            *end = index.max(*end);
        }
        Self(ends)
    }

    /// Continues the newest term up to `index`.
    #[must_use]
    pub fn extended_to(mut self, index: u64) -> Self {
        if let Some(end) = self.0.values_mut().next_back() {
            *end = index.max(*end);
        }
        self
    }

    /// The last entry; `None` if the history is unknown.
    #[must_use]
    pub fn end(&self) -> Option<LogPosition> {
        self.0.last_key_value().map(|(&term, &index)| LogPosition { term, index })
    }

    /// Whether the log is known to have the entry.
    #[must_use]
    pub fn contains(&self, entry: LogPosition) -> bool {
        self.0.get(&entry.term).is_some_and(|end| entry.index <= *end)
    }

    /// The term of the entry at `index`. The start of the oldest term is not known, so its entries have none.
    #[must_use]
    pub fn term_at(&self, index: u64) -> Option<u64> {
        let (&oldest, _) = self.0.first_key_value()?;
        let (&term, _) = self.0.iter().find(|(_, end)| index <= **end)?;
        (term > oldest).then_some(term)
    }

    /// The index of the last entry that both logs have; `None` if they remember no common term.
    #[must_use]
    pub fn last_common_index(&self, other: &Self) -> Option<u64> {
        self.0.iter().rev().find_map(|(term, end)| Some(*other.0.get(term)?.min(end)))
    }

    /// The index of the last entry whose term is at most `term`, if it is remembered.
    #[must_use]
    pub fn end_until(&self, term: u64) -> Option<u64> {
        self.0.range(..=term).next_back().map(|(_, end)| *end)
    }

    /// The number of remembered terms that are later than `term`.
    #[must_use]
    pub fn terms_after(&self, term: u64) -> usize {
        self.0.keys().filter(|later| **later > term).count()
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;

    /// The history of a log whose entries have these terms.
    fn history(terms: &[u64]) -> LogHistory {
        LogHistory::of(terms.iter().zip(0..).map(|(&term, index)| LogPosition { term, index }))
    }

    /// Appends an entry for each of `elections`, in a new term if it is true. The terms of a `branch` are its own.
    fn continued(mut terms: Vec<u64>, elections: &[bool], branch: u64) -> Vec<u64> {
        for is_election in elections {
            let last = terms[terms.len() - 1];
            terms.push(if *is_election { (last / 10 + 1) * 10 + branch } else { last });
        }
        terms
    }

    proptest! {
        #[test]
        fn two_logs_have_the_same_entries_exactly_up_to_where_they_part(
            common in prop::collection::vec(prop::bool::ANY, 0..8),
            lost in prop::collection::vec(prop::bool::ANY, 0..8),
            later in prop::collection::vec(prop::bool::ANY, 0..8),
        ) {
            let base = continued(vec![0], &common, 0);
            let parts_after = base.len() as u64 - 1;
            let lost = continued(base.clone(), &lost, 1);
            // A log that has gone back continues with an election.
            let current = history(&continued(continued(base, &[true], 2), &later, 2));
            prop_assert_eq!(current.last_common_index(&history(&lost)), Some(parts_after));
            for (&term, index) in lost.iter().zip(0..) {
                prop_assert_eq!(current.contains(LogPosition { term, index }), index <= parts_after);
            }
        }
    }

    #[test]
    fn entries_before_the_remembered_terms_are_unknown() {
        let ends = [(5, 20), (7, 30)].map(|(term, index)| LogPosition { term, index });
        let recent = LogHistory::of(ends).extended_to(35);
        assert_eq!([20, 21, 35, 36].map(|it| recent.term_at(it)), [None, Some(7), Some(7), None]);
        assert!(recent.contains(LogPosition { term: 5, index: 12 }));
        assert!(!recent.contains(LogPosition { term: 3, index: 2 }));
        assert_eq!([4, 6].map(|term| recent.end_until(term)), [None, Some(20)]);
        assert_eq!([4, 5, 7].map(|term| recent.terms_after(term)), [2, 1, 0]);
        assert_eq!(recent.last_common_index(&history(&[0, 3, 3])), None);
    }
}
