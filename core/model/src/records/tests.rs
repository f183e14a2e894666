//! Writes, fences and owners, also held against a naive map.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::limits::{KEY_BYTES_MAX, RECORDS_BYTES_MAX, RECORDS_MAX, RecordLimit, VALUE_BYTES_MAX};
use super::*;
use crate::codec::{CodecError, FieldReader};

const UNIT: &str = "unit/rules/a";

fn puts(records: &[(&str, &str)]) -> RecordWrite {
    let put = |(key, value): &(&str, &str)| ((*key).to_owned(), value.to_string().into());
    RecordWrite { puts: records.iter().map(put).collect(), ..RecordWrite::default() }
}

fn deletes(keys: &[&str]) -> RecordWrite {
    let deletes = keys.iter().map(|key| (*key).to_owned()).collect();
    RecordWrite { deletes, ..RecordWrite::default() }
}

fn fenced(term: u64, write: RecordWrite) -> RecordWrite {
    RecordWrite { fence: Some(Fence { unit: UNIT.into(), term }), ..write }
}

fn provided(key: &str, revision: u64, write: RecordWrite) -> RecordWrite {
    RecordWrite { conditions: vec![Condition { key: key.to_owned(), revision }], ..write }
}

fn texts(map: &RecordMap) -> Vec<String> {
    let text = |record: Record| {
        format!("{}={}@{}", record.key, String::from_utf8_lossy(&record.value), record.revision)
    };
    map.below("").map(text).collect()
}

#[test]
fn only_the_owner_of_a_unit_writes_for_it() {
    let mut map = RecordMap::default();
    map.apply(1, puts(&[(UNIT, "sum(up)")])).unwrap();
    let refused = Err(RecordRefusal::Fenced { unit: UNIT.into() });
    assert_eq!(map.apply(2, fenced(0, puts(&[("alert/1", "a")]))), refused);
    map.apply(3, puts(&[(&*owner_key(UNIT), "one")])).unwrap();
    assert_eq!(map.apply(4, fenced(0, puts(&[("alert/1", "b")]))), refused);
    assert!(map.apply(5, fenced(3, puts(&[("alert/1", "c")]))).is_ok());
    map.apply(6, puts(&[(&*owner_key(UNIT), "two")])).unwrap();
    assert_eq!(map.apply(7, fenced(3, deletes(&["alert/1"]))), refused);
    assert!(map.apply(8, fenced(6, deletes(&["alert/1"]))).is_ok());
    map.apply(9, deletes(&[UNIT])).unwrap();
    assert!(map.is_empty(), "its owner ends with it");
    assert_eq!(map.apply(10, fenced(6, puts(&[("alert/1", "d")]))), refused);
}

#[test]
fn nothing_is_written_unless_all_conditions_hold() {
    let mut map = RecordMap::default();
    let conflict = |key: &str| Err(RecordRefusal::Conflict { key: key.to_owned() });
    map.apply(1, provided("a", 0, puts(&[("a", "1")]))).unwrap();
    assert_eq!(map.apply(2, provided("a", 0, puts(&[("a", "2"), ("b", "2")]))), conflict("a"));
    assert_eq!(texts(&map), ["a=1@1"]);
    assert!(map.apply(3, provided("a", 1, puts(&[("a", "2"), ("b", "2")]))).is_ok());
    assert_eq!(map.apply(4, provided("a", 1, RecordWrite::default())), conflict("a"));
    assert_eq!(map.apply(5, provided("a", 3, RecordWrite::default())), Ok(vec![]));
}

#[test]
fn a_write_that_is_repeated_because_its_answer_was_lost_succeeds() {
    let mut map = RecordMap::default();
    let write = RecordWrite { deletes: vec!["b".to_owned()], ..puts(&[("a", "1")]) };
    let write = provided("a", 0, write);
    assert_eq!(map.apply(1, write.clone()), Ok(vec!["a".into()]));
    assert_eq!(map.apply(2, write), Ok(vec![]));
    assert_eq!(texts(&map), ["a=1@1"], "and changes nothing");
}

#[test]
fn what_has_changed_is_told_as_long_as_it_is_remembered() {
    let mut map = RecordMap::default();
    map.apply(3, puts(&[("a/1", "x"), ("b/1", "x")])).unwrap();
    map.apply(5, puts(&[("a/2", "y")])).unwrap();
    map.apply(8, deletes(&["a/1", "b/9"])).unwrap();
    let record = map.get("a/2").unwrap();
    let all = RecordSet { records: vec![record.clone()], revision: 9 };
    assert_eq!(map.news("a/", None, 9), Some(RecordEvent::All(all.clone())));
    assert_eq!(map.news("a/", Some(10), 9), Some(RecordEvent::All(all.clone())), "from the future");
    let (puts, deletes) = (vec![record], vec!["a/1".into()]);
    let changed = RecordEvent::Changed { puts, deletes: deletes.clone(), revision: 9 };
    assert_eq!(map.news("a/", Some(4), 9), Some(changed));
    let ended = RecordEvent::Changed { puts: vec![], deletes, revision: 9 };
    assert_eq!(map.news("a/", Some(5), 9), Some(ended));
    assert_eq!(map.news("a/", Some(8), 9), None);
    assert_eq!(map.news("b/", Some(3), 9), None);
    map.begin_after(8);
    assert_eq!(map.news("a/", Some(7), 9), Some(RecordEvent::All(all)), "after a restart");
    assert_eq!(map.news("a/", Some(8), 9), None);
}

#[test]
fn a_follower_that_has_missed_too_much_reads_everything() {
    let mut map = RecordMap::default();
    for revision in 1..=70_000 {
        map.apply(revision, puts(&[("a", &revision.to_string())])).unwrap();
    }
    let is_all = |known| matches!(map.news("", Some(known), 70_000), Some(RecordEvent::All(_)));
    assert_eq!([4_463, 4_464].map(is_all), [true, false]);
}

#[test]
fn what_is_too_large_is_refused_with_the_limit() {
    let (long, large) = ("k".repeat(KEY_BYTES_MAX + 1), "v".repeat(VALUE_BYTES_MAX + 1));
    let many: Vec<String> = (0..40).map(|at| at.to_string()).collect();
    let many: Vec<(&str, &str)> = many.iter().map(|key| (&**key, &large[1..])).collect();
    for (write, limit) in [
        (puts(&[("", "")]), RecordLimit::Key { bytes: 0 }),
        (deletes(&[&long]), RecordLimit::Key { bytes: KEY_BYTES_MAX + 1 }),
        (
            puts(&[("a", &large)]),
            RecordLimit::Value { key: "a".to_owned(), bytes: VALUE_BYTES_MAX + 1 },
        ),
        (puts(&many), RecordLimit::Write { bytes: 40 * VALUE_BYTES_MAX + 70 }),
    ] {
        assert_eq!(write.check_size(), Err(limit));
    }
    assert_eq!(puts(&many[..30]).check_size(), Ok(()));
}

#[test]
fn a_full_map_takes_what_adds_nothing() {
    let mut map = RecordMap::default();
    for revision in 0..RECORDS_MAX {
        let key = revision.to_string();
        map.restore(Record { key: key.into(), value: "v".into(), revision: 1 });
    }
    assert!(matches!(map.check_room(&puts(&[("new", "")])), Err(RecordLimit::Room { .. })));
    assert_eq!(map.check_room(&puts(&[("7", "longer")])), Ok(()));
    assert_eq!(map.check_room(&deletes(&["7"])), Ok(()));
}

/// Adds `count` records below `prefix`. They share one value, so they take little memory.
fn fill(map: &mut RecordMap, prefix: &str, count: usize, value_bytes: usize) {
    let value = Bytes::from(vec![0; value_bytes]);
    for at in 0..count {
        let key = format!("{prefix}{at}").into();
        map.restore(Record { key, value: value.clone(), revision: 1 });
    }
}

fn is_beyond_share(map: &RecordMap, key: &str, value: &str) -> bool {
    let refusal = map.check_room(&puts(&[(key, value)])).err();
    assert!(!matches!(refusal, Some(RecordLimit::Room { .. })), "the cluster has room");
    refusal.is_some()
}

#[test]
fn a_tenant_leaves_as_many_records_free_as_it_uses() {
    let mut map = RecordMap::default();
    fill(&mut map, "alert/a/", RECORDS_MAX / 2 - 1, 1);
    assert!(!is_beyond_share(&map, "posted/a/last", "v"));
    map.apply(2, puts(&[("posted/a/last", "v"), ("alert/a/7", "w")])).unwrap();
    for key in ["alert/a/new", "posted/a/new", "unit/rules/a/new", "notice/a/new", "batch/a/new"] {
        assert!(is_beyond_share(&map, key, "v"), "{key}");
    }
    for key in ["alert/a/7", "silence/a/new", "renewal/a/new", "alert/ab/new"] {
        assert!(!is_beyond_share(&map, key, "longer"), "{key}");
    }
    let text = map.check_room(&puts(&[("alert/a/new", "v")])).unwrap_err().to_string();
    assert!(text.starts_with("tenant a has 125000 records of "), "{text}");
    map.apply(3, deletes(&["alert/a/7"])).unwrap();
    assert!(!is_beyond_share(&map, "alert/a/small/new", "v"));
}

#[test]
fn a_tenant_at_its_share_of_bytes_may_grow_its_records_but_not_fill_the_cluster() {
    let (mut map, all) = (RecordMap::default(), RECORDS_BYTES_MAX / VALUE_BYTES_MAX);
    map.apply(1, puts(&[("alert/a/small", "v")])).unwrap();
    fill(&mut map, "alert/a/", all / 2, VALUE_BYTES_MAX);
    assert!(is_beyond_share(&map, "alert/a/new", "v"));
    assert!(!is_beyond_share(&map, "alert/a/small", "longer"));
    fill(&mut map, "alert/a/", all / 4 * 3, VALUE_BYTES_MAX);
    assert!(is_beyond_share(&map, "alert/a/small", "longer"));
    assert!(!is_beyond_share(&map, "alert/a/small", "w"));
    assert!(!is_beyond_share(&map, "alert/b/new", "v"));
}

#[test]
fn the_only_tenant_of_a_cluster_without_multi_tenancy_may_use_all_room() {
    let (mut map, all) = (RecordMap::default(), RECORDS_BYTES_MAX / VALUE_BYTES_MAX);
    fill(&mut map, "alert/anonymous/", all - 10, VALUE_BYTES_MAX);
    assert!(!is_beyond_share(&map, "alert/anonymous/small/new", "v"));
    map.apply(2, puts(&[("unit/rules/b/group", "v")])).unwrap();
    assert!(is_beyond_share(&map, "alert/anonymous/small/new", "v"));
    map.apply(3, deletes(&["unit/rules/b/group"])).unwrap();
    assert!(!is_beyond_share(&map, "alert/anonymous/small/new", "v"));
}

#[test]
fn an_alert_storm_leaves_room_for_small_rules_of_its_tenant() {
    // The cluster's limit in bytes, and a tenant's share in records.
    for (tenant, count, value_bytes) in [("anonymous", 8_100, VALUE_BYTES_MAX), ("a", 123_000, 1)] {
        let mut map = RecordMap::default();
        fill(&mut map, &format!("alert/{tenant}/storm/"), count, value_bytes);
        fill(&mut map, &format!("notice/{tenant}/storm/"), 100, 1);
        for (kind, rest, fits) in [
            ("alert", "storm/new", false),
            ("notice", "new/0", false),
            ("alert", "storm/7", true),
            ("alert", "small/new", true),
            ("silence", "new", true),
        ] {
            let key = format!("{kind}/{tenant}/{rest}");
            assert_eq!(map.check_room(&puts(&[(key.as_str(), "longer")])).is_ok(), fits, "{key}");
        }
    }
}

fn key() -> impl Strategy<Value = String> {
    prop_oneof![Just("a"), Just("b"), Just("unit/a"), Just("owner/unit/a")].prop_map(str::to_owned)
}

fn write() -> impl Strategy<Value = RecordWrite> {
    let fence =
        proptest::option::of((0..9_u64).prop_map(|term| Fence { unit: "unit/a".into(), term }));
    let condition = (key(), 0..9_u64).prop_map(|(key, revision)| Condition { key, revision });
    let value =
        prop_oneof![Just(Bytes::from("x")), any::<[u8; 2]>().prop_map(|it| it.to_vec().into())];
    (fence, vec(condition, 0..2), vec((key(), value), 0..3), vec(key(), 0..3)).prop_map(
        |(fence, conditions, puts, deletes)| RecordWrite { fence, conditions, puts, deletes },
    )
}

/// Values and revisions by key, changed one after the other.
#[derive(Debug, Clone, Default, PartialEq)]
struct Naive(BTreeMap<String, (Bytes, u64)>);

impl Naive {
    fn revision(&self, key: &str) -> u64 {
        self.0.get(key).map_or(0, |(_, revision)| *revision)
    }

    fn apply(&mut self, revision: u64, write: &RecordWrite) -> bool {
        let mut next = self.clone();
        for (key, value) in &write.puts {
            if next.0.get(key).is_none_or(|(known, _)| known != value) {
                next.0.insert(key.clone(), (value.clone(), revision));
            }
        }
        for key in &write.deletes {
            next.0.remove(key);
            if key == "unit/a" {
                next.0.remove("owner/unit/a");
            }
        }
        let owner = self.0.get("owner/unit/a").map(|(_, revision)| *revision);
        let is_fenced = write.fence.as_ref().is_some_and(|it| owner != Some(it.term));
        let holds = write.conditions.iter().all(|it| self.revision(&it.key) == it.revision);
        let mut keys = write.puts.iter().map(|(key, _)| key);
        // What is put and deleted at once is never done before.
        let is_gone = |it: &String, key: &String| it == key || *key == format!("owner/{it}");
        let is_deleted = |key: &String| write.deletes.iter().any(|it| is_gone(it, key));
        let is_clear = !keys.any(is_deleted);
        let is_done = !write.is_empty() && is_clear && next == *self;
        let is_applied = !is_fenced && (holds || is_done);
        if is_applied {
            *self = next;
        }
        is_applied
    }
}

proptest! {
    #[test]
    fn a_map_is_what_its_writes_say_and_followers_know_it(
        writes in vec(write(), 1..12),
        follows_from in 0..12_u64,
    ) {
        let (mut map, mut naive) = (RecordMap::default(), Naive::default());
        let mut followed = BTreeMap::new();
        for (revision, write) in (1..).zip(writes) {
            let before = texts(&map);
            let changed = map.apply(revision, write.clone());
            prop_assert_eq!(changed.is_ok(), naive.apply(revision, &write), "{:?} to {:?}", write, before);
            if revision < follows_from {
                continue;
            }
            let known = (revision > follows_from).then_some(revision - 1);
            match map.news("", known, revision) {
                Some(RecordEvent::All(set)) => {
                    followed = set.records.into_iter().map(|it| (Arc::clone(&it.key), it)).collect();
                }
                Some(RecordEvent::Changed { puts, deletes, .. }) => {
                    deletes.iter().for_each(|key| drop(followed.remove(key)));
                    followed.extend(puts.into_iter().map(|it| (Arc::clone(&it.key), it)));
                }
                None => {}
            }
            prop_assert!(followed.values().cloned().eq(map.below("")));
        }
        let known = map.below("").map(|it| (it.key.to_string(), (it.value, it.revision)));
        prop_assert_eq!(known.collect::<BTreeMap<_, _>>(), naive.0);
        let bytes: usize = map.below("").map(|it| it.key.len() + it.value.len()).sum();
        prop_assert_eq!(map.bytes(), bytes);
    }

    #[test]
    fn a_write_comes_back_from_its_bytes_and_a_part_of_them_is_none(write in write()) {
        let mut bytes = Vec::new();
        write.encode(&mut bytes);
        prop_assert_eq!(RecordWrite::decode(&mut FieldReader(&bytes)), Ok(write));
        for end in 0..bytes.len() {
            let cut = RecordWrite::decode(&mut FieldReader(&bytes[..end]));
            prop_assert_eq!(cut, Err(CodecError::Cut));
        }
    }
}

#[test]
fn a_write_of_usage_involves_no_other_record() {
    let usage = RecordWrite { deletes: vec!["usage/a".to_owned()], ..RecordWrite::default() };
    assert!(usage.is_usage());
    let key = || "silence/a".to_owned();
    for write in [
        RecordWrite::default(),
        RecordWrite { puts: vec![(key(), Bytes::new())], ..usage.clone() },
        RecordWrite { conditions: vec![Condition { key: key(), revision: 0 }], ..usage.clone() },
        RecordWrite { fence: Some(Fence { unit: key().into(), term: 1 }), ..usage },
    ] {
        assert!(!write.is_usage(), "{write:?}");
    }
}
