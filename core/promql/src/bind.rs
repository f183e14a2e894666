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
use model::labels::METRIC_NAME;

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
pub(crate) use matching::{MatchGroup, MatchTable};
pub use relabel::Relabel;
pub(crate) use sets::SetTable;

/// The labels that describe a metric rather than a series; they go when a computation makes
/// another metric of it.
pub const METADATA_LABELS: [&str; 3] = [METRIC_NAME, METRIC_TYPE, "__unit__"];

/// The label that holds the metric's type.
pub(crate) const METRIC_TYPE: &str = "__type__";

/// Which group each series belongs to.
#[derive(Debug, Clone)]
pub struct GroupMap {
    /// Labels of the groups, in order of first appearance.
    pub groups: SharedRoster,
    /// The group of each series.
    pub of: Vec<u32>,
}

/// Numbers distinct keys in order of appearance, without an allocation for a known one.
#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    table: HashTable<u32>,
    ends: Vec<usize>,
    bytes: Vec<u8>,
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
        let is_without = grouping.is_without;
        let keep = |name: &[u8]| {
            let is_listed = grouping.labels.iter().any(|label| label.as_bytes() == name);
            let is_kept =
                if is_without { !is_listed && name != METRIC_NAME.as_bytes() } else { is_listed };
            is_kept && !(drops_name && describes_metric(name))
        };
        let (mut index, mut groups, mut key) = (KeyIndex::default(), vec![], vec![]);
        let of = roster.series.iter().map(|labels| {
            key.clear();
            put_labels(&mut key, labels, keep);
            let group = index.get_or_insert(&key);
            let mut bytes = 0;
            if group as usize == groups.len() {
                let labels = labels.retain_raw(keep);
                bytes = 2 * labels_bytes(&labels);
                groups.push(labels);
            }
            meter.series(bytes)?;
            Ok(group)
        });
        let of = of.collect::<Result<Vec<u32>, OpError>>()?;
        let groups = Roster { leaving: leaving(roster, &of), series: groups };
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
        let (mut index, mut merged) = (KeyIndex::default(), vec![]);
        let mut place = |labels: &Labels| {
            let group = index.get_or_insert(labels.encoded());
            let mut bytes = size_of::<u32>();
            if group as usize == merged.len() {
                bytes += labels_bytes(labels);
                merged.push(labels.clone());
            }
            meter.series(bytes)?;
            Ok(group)
        };
        let maps = rosters.iter().map(|roster| roster.series.iter().map(&mut place).collect());
        let maps = maps.collect::<Result<Vec<Vec<u32>>, OpError>>()?;
        Ok((Roster::shared(merged), maps))
    }
}

impl KeyIndex {
    /// The number of `key`; the next free one when it is new.
    pub(crate) fn get_or_insert(&mut self, key: &[u8]) -> u32 {
        let hash = self.hasher.hash_one(key);
        let (ends, bytes, hasher) = (&self.ends, &self.bytes, &self.hasher);
        let key_of = |i: u32| {
            let start = if i == 0 { 0 } else { ends[i as usize - 1] };
            &bytes[start..ends[i as usize]]
        };
        if let Some(known) = self.table.find(hash, |i| key_of(*i) == key) {
            return *known;
        }
        let next = series_index(ends.len());
        self.table.insert_unique(hash, next, |i| hasher.hash_one(key_of(*i)));
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
        next
    }

    /// The number of `key`, if it is known.
    pub(crate) fn get(&self, key: &[u8]) -> Option<u32> {
        let key_of = |i: u32| {
            let start = if i == 0 { 0 } else { self.ends[i as usize - 1] };
            &self.bytes[start..self.ends[i as usize]]
        };
        self.table.find(self.hasher.hash_one(key), |i| key_of(*i) == key).copied()
    }

    /// How many distinct keys there are.
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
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
    if labels.raw().any(|label| describes_metric(label.name)) {
        labels.retain_raw(|name| !describes_metric(name))
    } else {
        labels.clone()
    }
}

/// The same series without the labels that describe a metric.
///
/// # Errors
/// When the query may not go on.
pub fn roster_without_name(
    roster: &Roster,
    meter: &mut Meter<'_>,
) -> Result<SharedRoster, OpError> {
    renamed(roster.series.iter(), meter, without_name)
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
    let series = roster.series.iter().zip(&roster.leaving);
    renamed(
        series,
        meter,
        |(labels, is_leaving)| {
            if *is_leaving { without_name(labels) } else { labels.clone() }
        },
    )
}

/// Series with new labels, one for each of `from`.
fn renamed<T>(
    from: impl Iterator<Item = T>,
    meter: &mut Meter<'_>,
    name: impl Fn(T) -> Labels,
) -> Result<SharedRoster, OpError> {
    let series = from.map(|one| {
        let labels = name(one);
        meter.series(labels_bytes(&labels))?;
        Ok(labels)
    });
    Ok(Roster::shared(series.collect::<Result<_, OpError>>()?))
}

/// Appends the labels that `keep` wants, in their encoding.
pub(crate) fn put_labels(out: &mut Vec<u8>, labels: &Labels, keep: impl Fn(&[u8]) -> bool) {
    for label in labels.raw().filter(|label| keep(label.name)) {
        out.extend_from_slice(label.encoded);
    }
}

fn describes_metric(name: &[u8]) -> bool {
    METADATA_LABELS.iter().any(|label| label.as_bytes() == name)
}

/// Whether `name` takes part in a match.
fn is_matched(matching: &Matching, name: &[u8]) -> bool {
    let is_listed = matching.labels.iter().any(|label| label.as_bytes() == name);
    if matching.is_on { is_listed } else { !is_listed && name != METRIC_NAME.as_bytes() }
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
