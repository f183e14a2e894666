//! The files of a table, by the days that they have, and which of them should be joined.
//!
//! ```text
//!  1h, November    01 02 03 04 05 06 07 ┊ 08 09 10 …     a file a day
//!                  └────── a week ─────┘ └ …             when no late sample can change them
//!                  └───────── the month ────────…        when it is over
//! ```
//!
//! So a query over a year opens tens of files and not hundreds, and a day is written three times.

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::delta::{DataFile, TableSnapshot};
use archive::tables::days::{DayVersion, TableDay, days_of};
use model::{Day, Matcher};

/// Days after which their files are joined, though the month is not over.
const WEEK: usize = 7;

/// The most sets that are joined at a time. Of each the labels of a row group are in memory.
const JOINED_MAX: usize = 8;

/// Files that have the same days, and all that the table has of these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DaySet {
    pub(crate) days: BTreeMap<Day, TableDay>,
    pub(crate) files: Vec<Arc<DataFile>>,
}

/// All files of a table, by their last days.
pub(crate) fn day_sets(table: &TableSnapshot) -> Vec<DaySet> {
    let mut by_days: BTreeMap<Vec<Day>, Vec<Arc<DataFile>>> = BTreeMap::new();
    for file in table.files() {
        // The last one first, by which they sort.
        let days = days_of([&**file]).into_keys().rev().collect();
        by_days.entry(days).or_default().push(Arc::clone(file));
    }
    // Of files whose days are not known nobody can say when they go.
    by_days.remove(&Vec::new());
    let sets = by_days.into_values();
    sets.map(|files| DaySet { days: days_of(files.iter().map(|file| &**file)), files }).collect()
}

/// Which sets to join next into one, if any. Days before `changing` do not change any more.
pub(crate) fn next_join(sets: &[DaySet], changing: Day) -> Option<Vec<&DaySet>> {
    let is_done = |set: &&DaySet| set.last() < changing;
    let mut alike: BTreeMap<Day, Vec<Vec<&DaySet>>> = BTreeMap::new();
    for set in sets.iter().filter(is_done) {
        let of_month = alike.entry(set.last().first_of_month()).or_default();
        // Others would lose the notes which series are left, and which ones have distributions.
        let is_alike = |known: &&mut Vec<&DaySet>| {
            known[0].kept() == set.kept() && known[0].distributions() == set.distributions()
        };
        match of_month.iter_mut().find(is_alike) {
            Some(known) => known.push(set),
            None => of_month.push(vec![set]),
        }
    }
    for (month, sets) in alike {
        let is_over = month < changing.first_of_month();
        for mut sets in sets {
            if !is_over {
                sets.retain(|set| set.days.len() == 1);
            }
            if sets.len() >= if is_over { 2 } else { WEEK } {
                sets.truncate(JOINED_MAX);
                return Some(sets);
            }
        }
    }
    None
}

impl DaySet {
    /// The newest day.
    pub(crate) fn last(&self) -> Day {
        self.days.last_key_value().map_or(Day::NONE, |(day, _)| *day)
    }

    pub(crate) fn has_any(&self, days: &[Day]) -> bool {
        days.iter().any(|day| self.days.contains_key(day))
    }

    /// The versions of the samples that its days come from.
    pub(crate) fn versions(&self) -> BTreeMap<Day, DayVersion> {
        self.days.iter().map(|(day, of)| (*day, of.version)).collect()
    }

    /// Which series are left of it; `None` for all.
    pub(crate) fn kept(&self) -> Option<&Vec<Vec<Matcher>>> {
        self.days.values().find_map(|of| of.kept.as_ref())
    }

    /// Which series have distributions.
    pub(crate) fn distributions(&self) -> &[Vec<Matcher>] {
        self.days.values().next().map_or(&[], |of| &of.distributions)
    }

    /// Whether another table has all of its days, from the same samples.
    pub(crate) fn is_in(&self, days: &BTreeMap<Day, TableDay>) -> bool {
        let is_there = |(day, own): (&Day, &TableDay)| {
            days.get(day).is_some_and(|it| it.version == own.version)
        };
        self.days.iter().all(is_there)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(text: &str) -> Day {
        Day::parse(text).unwrap()
    }

    /// Sets of November's days, as `1 2-8`; those with a star have lost some series.
    fn sets(text: &str) -> Vec<DaySet> {
        let set = |text: &str| {
            let kept = text.ends_with('*').then(|| vec![vec![Matcher::equal("a", "b")]]);
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            let number = |text: &str| text.trim_end_matches('*').parse::<i64>().unwrap();
            let days = number(first)..=number(last);
            let of = TableDay { kept, ..TableDay::default() };
            let day = |number| (Day(day("2026-10-31").0 + number), of.clone());
            DaySet { days: days.map(day).collect(), files: Vec::new() }
        };
        text.split_whitespace().map(set).collect()
    }

    #[test]
    fn seven_days_are_joined_and_all_when_their_month_is_over() {
        for (there, changing, expected) in [
            ("1 2 3 4 5 6 7", "2026-11-07", None),
            ("1 2 3 4 5 6 7 8", "2026-11-08", Some("1 2 3 4 5 6 7")),
            ("1-7 8 9 10 11 12 13", "2026-11-20", None),
            ("1-7 8 9 10 11 12 13 14 15", "2026-11-20", Some("8 9 10 11 12 13 14 15")),
            ("1-7 8-14 15-21 22-28 29 30", "2026-11-30", None),
            ("1-7 8-14 15-21 22-28 29 30", "2026-12-01", Some("1-7 8-14 15-21 22-28 29 30")),
            ("1 2 3 4 5 6 7 8 9 10", "2026-12-01", Some("1 2 3 4 5 6 7 8")),
            ("1-30 31", "2026-12-02", None),
            ("1-30", "2027-12-02", None),
            ("1* 2* 3* 4* 5 6 7 8", "2026-11-20", None),
            ("1-14* 15-30", "2026-12-01", None),
            ("1-7* 8-14* 15-30", "2026-12-01", Some("1-7* 8-14*")),
        ] {
            let there = sets(there);
            let joined = next_join(&there, day(changing));
            let joined = joined.map(|sets| sets.into_iter().cloned().collect::<Vec<_>>());
            assert_eq!(joined, expected.map(sets), "{there:?} {changing}");
        }
    }
}
