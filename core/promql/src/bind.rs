//! Bind: everything about labels, computed once per query from the rosters.
//!
//! Result labels, groups and matches are decided here; running moves numbers only. Rules of
//! Prometheus 3.14 (`promql/engine.go`: `generateGroupingLabels`, `resultMetric`, `signatureFunc`).
//!
//! There may be millions of series, and far more results. So every table is metered: it fails when the
//! query has no memory left for it, and when nobody waits for the query any more.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};
use model::Labels;
use model::labels::{METRIC_NAME, NameFilter, SelectedLabels};
use model::prefetch::{PREFETCHED_SERIES, prefetch, probe};

use crate::ast::{Grouping, Matching};
use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{NameRemoval, Roster, SharedRoster, labels_bytes, series_index};

mod duplicates;
mod histogram;
mod matching;
mod relabel;
mod sets;

pub(crate) use duplicates::DuplicateMap;
pub(crate) use histogram::BucketMap;
pub(crate) use matching::{JoinSide, MatchTable};
pub use relabel::Relabel;
pub(crate) use sets::SetTable;

/// The labels that describe a metric rather than a series; they go when a computation makes
/// another metric of it.
pub const METADATA_LABELS: [&str; 3] = [METRIC_NAME, METRIC_TYPE, "__unit__"];

/// The label that holds the metric's type.
pub(crate) const METRIC_TYPE: &str = "__type__";

/// What a [`KeyIndex`] takes for a key besides its labels, in bytes: a hash and a table entry, with room to grow.
const KEY_BYTES: usize = 2 * (size_of::<u64>() + size_of::<u32>() + 1);

/// Keys for which a [`KeyIndex`] makes room before it knows how many are distinct, at most.
const RESERVED_KEYS_MAX: usize = 2048;

/// Which group each series belongs to.
#[derive(Debug, Clone)]
pub struct GroupMap {
    /// Labels of the groups, in order of first appearance.
    pub groups: SharedRoster,
    /// The group of each series.
    pub of: Vec<u32>,
}

/// Numbers distinct labels in order of appearance, without an allocation for known ones.
#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    table: HashTable<u32>,
    keys: Vec<Labels>,
    /// The hash of each key, so that growing the table reads no labels.
    hashes: Vec<u64>,
    hasher: DefaultHashBuilder,
}

impl GroupMap {
    /// Groups the series of `roster`; as if they had lost their names, if `drops_name`.
    ///
    /// # Errors
    /// When the query may not go on.
    pub fn bind(
        roster: &Roster,
        grouping: &Grouping,
        drops_name: bool,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        meter.charge(roster.len() * size_of::<u32>())?;
        if !grouping.is_without && grouping.labels.is_empty() {
            let series = if roster.is_empty() { vec![] } else { vec![Labels::empty()] };
            return Ok(Self { groups: Roster::shared(series), of: vec![0; roster.len()] });
        }
        let listed = grouping.labels.iter().map(String::as_str);
        let name = grouping.is_without.then_some(METRIC_NAME);
        let mut filter =
            name_filter(listed.chain(name), !grouping.is_without, dropped_labels(drops_name));
        let mut index = KeyIndex::default();
        let of = index.insert_all(roster, &mut filter, meter)?;
        let groups = Roster { leaving: leaving(roster, &of), series: index.into_keys() };
        Ok(Self { groups: SharedRoster::new(groups), of })
    }

    /// One roster from several, equal labels being one series; and for each of them where its
    /// series went.
    ///
    /// # Errors
    /// When the query may not go on.
    pub fn merge(
        rosters: &[SharedRoster],
        meter: &mut Meter<'_>,
    ) -> Result<(SharedRoster, Vec<Vec<u32>>), OpError> {
        let (mut index, mut all) = (KeyIndex::default(), NameFilter::except([]));
        let maps = rosters.iter().map(|roster| {
            meter.charge(roster.len() * size_of::<u32>())?;
            index.insert_all(roster, &mut all, meter)
        });
        let maps = maps.collect::<Result<Vec<Vec<u32>>, OpError>>()?;
        Ok((Roster::shared(index.into_keys()), maps))
    }
}

impl KeyIndex {
    /// The number of `key`. A new key gets the next free one, and is charged.
    pub(crate) fn get_or_insert(
        &mut self,
        key: SelectedLabels<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<u32, OpError> {
        let hash = self.hasher.hash_one(key.encoded());
        if let Some(known) = self.find(hash, key.encoded()) {
            return meter.series(0).map(|()| known);
        }
        let (next, labels) = (series_index(self.keys.len()), key.to_labels());
        meter.series(labels_bytes(&labels) + KEY_BYTES)?;
        self.keys.push(labels);
        self.hashes.push(hash);
        self.table.insert_unique(hash, next, |known| self.hashes[*known as usize]);
        Ok(next)
    }

    /// For each series of `roster`, the number of the labels that `filter` keeps.
    fn insert_all(
        &mut self,
        roster: &Roster,
        filter: &mut NameFilter<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<u32>, OpError> {
        let mut numbers = Vec::with_capacity(roster.len());
        if self.keys.is_empty() {
            let keys = roster.len().min(RESERVED_KEYS_MAX);
            self.table = HashTable::with_capacity(keys);
            self.keys.reserve(keys);
            self.hashes.reserve(keys);
        }
        for part in roster.series.chunks(PREFETCHED_SERIES) {
            // Another core has written most labels.
            prefetch(part.iter().map(|labels| probe(labels.encoded())));
            for labels in part {
                numbers.push(self.get_or_insert(filter.select(labels), meter)?);
            }
        }
        Ok(numbers)
    }

    /// The number of `key`, if it is known.
    fn get(&self, key: &Labels) -> Option<u32> {
        self.find(self.hasher.hash_one(key.encoded()), key.encoded())
    }

    fn find(&self, hash: u64, key: &[u8]) -> Option<u32> {
        self.table.find(hash, |known| self.keys[*known as usize].encoded() == key).copied()
    }

    /// The keys, in the order of their numbers.
    pub(crate) fn into_keys(self) -> Vec<Labels> {
        self.keys
    }
}

/// Which groups lose their names when the query is done: those of any series that does.
fn leaving(roster: &Roster, group_of: &[u32]) -> Vec<bool> {
    if roster.leaving.is_empty() {
        return vec![];
    }
    let mut leaving = vec![false; group_of.iter().max().map_or(0, |last| *last as usize + 1)];
    for (group, is_leaving) in group_of.iter().zip(&roster.leaving) {
        leaving[*group as usize] |= is_leaving;
    }
    leaving
}

/// The labels without the ones that describe a metric.
#[must_use]
pub fn without_name(labels: &Labels) -> Labels {
    NameFilter::except(METADATA_LABELS).select(labels).to_labels()
}

/// The same series without the labels that describe a metric.
///
/// # Errors
/// When the query may not go on.
pub fn roster_without_name(
    roster: &Roster,
    meter: &mut Meter<'_>,
) -> Result<SharedRoster, OpError> {
    without_names(roster, meter, |_| true)
}

/// The same series after an operator has made another metric of all of them.
///
/// # Errors
/// When the query may not go on.
pub fn drop_names(
    roster: &Roster,
    removal: NameRemoval,
    meter: &mut Meter<'_>,
) -> Result<SharedRoster, OpError> {
    match removal {
        NameRemoval::Immediate => roster_without_name(roster, meter),
        NameRemoval::Delayed => {
            meter.charge(roster.len() * (size_of::<Labels>() + size_of::<bool>()))?;
            let (series, leaving) = (roster.series.clone(), vec![true; roster.len()]);
            Ok(SharedRoster::new(Roster { series, leaving }))
        }
    }
}

/// The end of a query: the series without the names that were to leave.
///
/// # Errors
/// When the query may not go on.
pub fn remove_leaving(
    roster: &SharedRoster,
    meter: &mut Meter<'_>,
) -> Result<SharedRoster, OpError> {
    if !roster.leaving.contains(&true) {
        return Ok(SharedRoster::clone(roster));
    }
    without_names(roster, meter, |series| roster.is_leaving(series))
}

/// The same series, of which those that `loses_name` lose the labels that describe a metric.
fn without_names(
    roster: &Roster,
    meter: &mut Meter<'_>,
    loses_name: impl Fn(usize) -> bool,
) -> Result<SharedRoster, OpError> {
    let mut filter = NameFilter::except(METADATA_LABELS);
    let mut series = Vec::with_capacity(roster.len());
    for (i, labels) in roster.series.iter().enumerate() {
        let labels = if loses_name(i) { filter.select(labels).to_labels() } else { labels.clone() };
        meter.series(labels_bytes(&labels))?;
        series.push(labels);
    }
    Ok(Roster::shared(series))
}

/// The labels that go with the name, if that is dropped.
const fn dropped_labels(drops_name: bool) -> &'static [&'static str] {
    if drops_name { &METADATA_LABELS } else { &[] }
}

/// Keeps only the `listed` labels, or all others, but none of `dropped`.
fn name_filter<'a>(
    listed: impl Iterator<Item = &'a str>,
    keeps_listed: bool,
    dropped: &[&'a str],
) -> NameFilter<'a> {
    if keeps_listed {
        NameFilter::only(listed.filter(|name| !dropped.contains(name)))
    } else {
        NameFilter::except(listed.chain(dropped.iter().copied()))
    }
}

/// Keeps the labels that take part in a match.
fn matched_labels(matching: &Matching) -> NameFilter<'_> {
    let name = (!matching.is_on).then_some(METRIC_NAME);
    name_filter(matching.labels.iter().map(String::as_str).chain(name), matching.is_on, &[])
}

/// The match group of each series of both operands, and the number of groups.
fn match_groups(
    matching: &Matching,
    first: &Roster,
    second: &Roster,
    meter: &mut Meter<'_>,
) -> Result<([Vec<u32>; 2], usize), OpError> {
    meter.charge((first.len() + second.len()) * size_of::<u32>())?;
    let (mut index, mut filter) = (KeyIndex::default(), matched_labels(matching));
    let first = index.insert_all(first, &mut filter, meter)?;
    let second = index.insert_all(second, &mut filter, meter)?;
    Ok(([first, second], index.keys.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ledger;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        Labels::from_pairs(pairs.iter().copied())
    }

    fn roster() -> SharedRoster {
        Roster::shared(vec![
            labels(&[("__name__", "m"), ("a", "1"), ("b", "1")]),
            labels(&[("__name__", "m"), ("a", "2"), ("b", "1")]),
            labels(&[("__name__", "n"), ("a", "1"), ("b", "2")]),
        ])
    }

    /// What a bind of a query without limits comes to.
    fn metered<T>(bind: impl FnOnce(&mut Meter<'_>) -> Result<T, OpError>) -> T {
        bind(&mut Meter::new(&Ledger::default())).unwrap()
    }

    fn grouped(roster: &Roster, grouping: &Grouping, drops_name: bool) -> GroupMap {
        metered(|meter| GroupMap::bind(roster, grouping, drops_name, meter))
    }

    fn group(is_without: bool, by: &[&str]) -> (Vec<String>, Vec<u32>) {
        let grouping =
            Grouping { is_without, labels: by.iter().map(|l| (*l).to_owned()).collect() };
        let map = grouped(&roster(), &grouping, false);
        (map.groups.series.iter().map(ToString::to_string).collect(), map.of)
    }

    #[test]
    fn groups_are_what_by_and_without_say() {
        assert_eq!(group(false, &[]), (vec!["{}".to_owned()], vec![0, 0, 0]));
        assert_eq!(
            group(false, &["a", "missing"]),
            (vec![r#"{a="1"}"#.to_owned(), r#"{a="2"}"#.to_owned()], vec![0, 1, 0])
        );
        assert_eq!(
            group(true, &["b"]),
            (vec![r#"{a="1"}"#.to_owned(), r#"{a="2"}"#.to_owned()], vec![0, 1, 0])
        );
        assert_eq!(
            group(false, &["__name__"]),
            (vec![r#"{__name__="m"}"#.to_owned(), r#"{__name__="n"}"#.to_owned()], vec![0, 0, 1])
        );
        let (groups, of) = group(true, &[]);
        assert_eq!((groups[0].as_str(), of), (r#"{a="1", b="1"}"#, vec![0, 1, 2]));
    }

    #[test]
    fn names_that_were_dropped_make_no_groups() {
        let by = Grouping { is_without: false, labels: vec![METRIC_NAME.to_owned()] };
        let map = grouped(&roster(), &by, true);
        assert_eq!((map.groups.series.clone(), map.of), (vec![Labels::empty()], vec![0, 0, 0]));
    }

    #[test]
    fn no_series_make_no_group() {
        let map = grouped(&Roster::default(), &Grouping::default(), false);
        assert!(map.groups.is_empty());
    }

    #[test]
    fn separators_cannot_be_forged() {
        // Texts carry their lengths, so `a="1b"` and `a="1", b=""` never meet.
        let roster = Roster::shared(vec![
            labels(&[("a", "x\u{1}b\u{1}y")]),
            labels(&[("a", "x"), ("b", "y")]),
        ]);
        let by = Grouping { is_without: false, labels: vec!["a".to_owned(), "b".to_owned()] };
        assert_eq!(grouped(&roster, &by, false).of, [0, 1]);
    }

    #[test]
    fn rosters_merge_by_labels() {
        let other = Roster::shared(vec![labels(&[("x", "1")]), roster().series[1].clone()]);
        let (merged, maps) = metered(|meter| GroupMap::merge(&[roster(), other], meter));
        assert_eq!(merged.len(), 4);
        assert_eq!(maps, [vec![0, 1, 2], vec![3, 1]]);
    }

    #[test]
    fn names_go_at_once_or_at_the_end() {
        let all = roster();
        let bare = metered(|meter| roster_without_name(&all, meter));
        assert_eq!(metered(|meter| drop_names(&all, NameRemoval::Immediate, meter)), bare);
        let delayed = metered(|meter| drop_names(&all, NameRemoval::Delayed, meter));
        assert_eq!(delayed.series, all.series);
        assert!(delayed.is_leaving(2) && !all.is_leaving(2));
        assert_eq!(metered(|meter| remove_leaving(&delayed, meter)), bare);
        assert_eq!(metered(|meter| remove_leaving(&all, meter)), all);
        let by = Grouping { is_without: false, labels: vec![METRIC_NAME.to_owned()] };
        assert_eq!(grouped(&delayed, &by, false).groups.leaving, [true, true]);
    }

    #[test]
    fn names_go_with_type_and_unit() {
        let all =
            labels(&[("__name__", "m"), ("__type__", "gauge"), ("__unit__", "s"), ("a", "1")]);
        assert_eq!(without_name(&all), labels(&[("a", "1")]));
    }
}
