//! Deletes beside everything else that a head has. `mixed/deletes.rs` compares them with a naive model, and `fragments.rs`
//! checks queries.

use std::ops::ControlFlow;

use model::append::RejectReason;
use model::cardinality::LabelCardinalityQuery;
use model::closed_days::{ClosedSpan, Closing};
use model::deletes::{ArchivePurge, Delete, DeleteChange, DeleteList, PurgeCounts};
use model::series::SeriesRequest;
use model::{Day, MatchOp};

use super::blocks::{scrapes, write_sealed};
use super::closed::{first_day_leaves, receive_all_of, ship};
use super::mixed::{Sample, labels_of, write_to};
use super::*;
use crate::command::{encode_deletes, encode_forwarded, encode_purge};
use crate::forwarding::ForwardPositions;
use crate::select as lists;
use crate::split::SplitEnd;
use crate::testing::load;

const fn minute(minute: i64) -> TimestampMs {
    BASE_MS + minute * 60_000
}

pub(super) const fn minutes(from: i64, to: i64) -> TimeRange {
    TimeRange::new(minute(from), minute(to))
}

fn addition(label: &str, regex: &str, range: TimeRange) -> DeleteChange {
    let selector = vec![Matcher::new(label, MatchOp::Regex, regex).unwrap()];
    DeleteChange::Add(Arc::new(Delete::new(TenantId::anonymous(), vec![selector], range)))
}

fn ending(id: u64) -> [DeleteChange; 2] {
    [
        DeleteChange::HeadsPurged(id, PurgeCounts::default()),
        DeleteChange::End(id, ArchivePurge::default()),
    ]
}

impl TestHead {
    /// Logs one list with those of the changes that are allowed.
    pub(super) fn change_deletes(&mut self, changes: &[DeleteChange]) {
        let mut list = DeleteList::clone(&self.head.deletes());
        changes.iter().for_each(|change| _ = list.apply(change, 0));
        self.apply(encode_deletes(&list));
    }

    pub(super) fn hide(&mut self, label: &str, regex: &str, range: TimeRange) -> u64 {
        self.change_deletes(&[addition(label, regex, range)]);
        self.head.deletes().last_id
    }

    /// Ends a delete if it is purged.
    pub(super) fn end_delete(&mut self, id: u64) {
        if self.head.purged(id).is_some() {
            self.change_deletes(&ending(id));
        }
    }

    pub(super) fn complete_delete(&mut self, id: u64) {
        self.change_deletes(&[DeleteChange::Purge(id)]);
        self.purge();
        assert_eq!(self.head.purge_position(), None);
        self.end_delete(id);
    }

    fn times_of(&self, series: usize) -> Vec<TimestampMs> {
        self.read(&[], TimeRange::ALL)
            .remove(&labels_of(series))
            .unwrap_or_default()
            .into_keys()
            .collect()
    }

    fn rows(&self, column: Column) -> Vec<Vec<u8>> {
        let mut rows = Vec::new();
        self.store
            .scan(column, &[0], &[1], &mut |_, value| {
                rows.push(value.to_vec());
                ControlFlow::Continue(())
            })
            .unwrap();
        rows
    }
}

fn samples(series: usize, minutes: impl IntoIterator<Item = i64>) -> Vec<Write> {
    minutes.into_iter().map(|at| (labels_of(series), minute(at), 7)).collect()
}

fn request(matcher_sets: Vec<Vec<Matcher>>) -> SeriesRequest {
    SeriesRequest { tenant: TenantId::anonymous(), matcher_sets, range: TimeRange::ALL, limit: 0 }
}

#[test]
fn rows_with_many_blocks_lose_only_the_deleted_samples() {
    let mut rig = TestHead::new();
    // Two passes, so that some series have blocks in two rows.
    for ticks in [0..300, 300..600] {
        write_sealed(&mut rig, &scrapes(0..48, ticks));
        rig.compact();
    }
    let (mut expected, range) = (rig.read(&[], TimeRange::ALL), minutes(31, 127));
    let mut counts = PurgeCounts::default();
    for (_, own) in expected.iter_mut().filter(|(it, _)| !it.get("id").unwrap().ends_with('1')) {
        let samples = own.extract_if(.., |t, _| range.contains(*t)).count() as u64;
        counts = counts.plus(PurgeCounts { series: 1, samples });
    }
    let (id, bytes) = (rig.hide("id", ".*[^1]", range), rig.head.stats().sealed_bytes);
    assert_eq!(rig.read(&[], TimeRange::ALL), expected);
    rig.complete_delete(id);
    assert_eq!(rig.read(&[], TimeRange::ALL), expected);
    assert!(rig.head.stats().sealed_bytes < bytes);
    rig.store.flush().unwrap();
    rig.crash();
    assert_eq!((rig.read(&[], TimeRange::ALL), rig.head.purged(id)), (expected, Some(counts)));
}

#[test]
fn evicted_series_are_hidden_and_purged_with_a_crash_after_each_step() {
    let mut rig = TestHead::new();
    write_sealed(&mut rig, &(0..1_500).flat_map(|i| samples(i, [10, 130])).collect::<Vec<_>>());
    rig.write(&samples(1_500, [600]));
    rig.compact();
    assert_eq!(rig.head.stats().evicted_series, 1_280);
    rig.hide("i", ".*[1-8]", minutes(10, 130));
    rig.hide("i", ".*9", minutes(11, 200));
    let check = |rig: &TestHead| {
        let (found, heads) = (rig.read(&[], TimeRange::ALL), [Arc::clone(&rig.head)]);
        assert_eq!((found.len(), found.values().map(BTreeMap::len).sum::<usize>()), (301, 451));
        for request in [request(vec![]), request(vec![vec![Matcher::equal("__name__", "m")]])] {
            assert!(lists::series(&heads, &request, usize::MAX).unwrap().iter().eq(found.keys()));
            assert_eq!(lists::label_values(&heads, "i", &request).unwrap().len(), 301);
        }
    };
    check(&rig);
    rig.change_deletes(&[1, 2].map(DeleteChange::Purge));
    for _ in 0..2 {
        assert_eq!(rig.head.purged(1), None);
        rig.apply(encode_purge());
        let before = digest(&rig.head);
        rig.store.flush().unwrap();
        rig.crash();
        assert_eq!(digest(&rig.head), before);
        check(&rig);
    }
    assert_eq!(rig.head.purged(1), Some(PurgeCounts { series: 1_200, samples: 2_400 }));
    (1..=2).for_each(|id| rig.end_delete(id));
    check(&rig);
    assert_eq!(rig.head.stats().series, 301);
}

#[test]
fn a_deleted_series_leaves_all_lists_and_then_the_store() {
    let (mut rig, secret) = (TestHead::new(), labels(&[("i", "1"), ("user", "secret")]));
    rig.write(&[(secret.clone(), minute(20), 1), (secret.clone(), minute(200), 1)]);
    rig.write(&samples(0, [19, 200]));
    rig.checkpoint();
    let listed = |rig: &TestHead| {
        let (heads, request) = ([Arc::clone(&rig.head)], request(vec![]));
        let names = lists::label_names(&heads, &request).unwrap();
        assert!(lists::label_names_at_once(&heads, &request).is_none_or(|it| it == names));
        let query = LabelCardinalityQuery { names: vec![], after: None, bytes_max: 1 << 20 };
        let by_label = lists::label_cardinality(&heads, &request, &query, 1 << 20).unwrap();
        let total = lists::cardinality(&heads, &request.tenant, 10);
        assert_eq!((by_label.series, by_label.labels.len()), (total.series, names.len()));
        (total.series, total.label_pairs, names.len())
    };
    let id = rig.hide("i", ".+", minutes(20, 200));
    assert_eq!(listed(&rig), (1, 2, 2));
    rig.change_deletes(&[DeleteChange::Undo(id)]);
    assert_eq!(listed(&rig), (2, 4, 3));
    let id = rig.hide("i", ".+", minutes(20, 200));
    rig.change_deletes(&[DeleteChange::Purge(id)]);
    rig.purge();
    assert_eq!(rig.write(&[(secret, minute(30), 1)]).rejected, [(RejectReason::Deleted, 1)]);
    rig.end_delete(id);
    rig.checkpoint();
    assert_eq!((listed(&rig), rig.rows(Column::Chunks).len()), ((1, 2, 2), 1));
    let mut rows = Column::ALL.into_iter().flat_map(|column| rig.rows(column));
    assert!(!rows.any(|row| String::from_utf8_lossy(&row).contains("secret")));
}

#[test]
fn exemplars_are_hidden_rejected_and_purged() {
    let mut rig = TestHead::new();
    rig.apply(encode_limits(9));
    let written = [(0, 1, "a"), (0, 2, "b"), (1, 2, "c"), (0, 3, "d")];
    exemplars::write(&mut rig, &written.map(|(i, at, trace)| (i, minute(at), 1.0, trace)));
    let traces = |rig: &TestHead| -> String {
        exemplars::found(rig, &[], TimeRange::ALL).into_iter().map(|(.., trace)| trace).collect()
    };
    let id = rig.hide("i", "0|2", minutes(2, 2));
    assert_eq!(exemplars::write(&mut rig, &[(2, minute(2), 1.0, "e")]).exemplars, 0);
    assert_eq!(traces(&rig), "adc");
    rig.complete_delete(id);
    rig.crash();
    assert_eq!(traces(&rig), "adc");
}

#[test]
fn a_whole_tenant_goes_with_its_metadata_and_others_stay() {
    let (mut rig, other) = (TestHead::new(), TenantId::new("other").unwrap());
    let write_other = |rig: &mut TestHead| {
        let mut builder = FrameBuilder::default();
        builder.start(&other);
        let applied = write_to(rig, builder, &[Sample::float(0, minute(1), 7)]);
        (applied.accepted, applied.duplicates)
    };
    let families = |rig: &TestHead| {
        lists::metadata(&[Arc::clone(&rig.head)], &TenantId::anonymous(), None).len()
    };
    rig.write(&samples(0, [1]));
    rig.apply(metadata_frame(&MetadataRecord { kind: 2, family: "m", help: "", unit: "" }));
    assert_eq!(families(&rig), 1);
    let delete = Delete::new(TenantId::anonymous(), vec![vec![]], TimeRange::ALL);
    rig.change_deletes(&[DeleteChange::Add(Arc::new(delete))]);
    assert_eq!((write_other(&mut rig), families(&rig)), ((1, 0), 0));
    rig.complete_delete(1);
    assert_eq!((write_other(&mut rig), families(&rig), rig.head.stats().series), ((0, 1), 0, 1));
    assert_eq!(rig.write(&samples(0, [1])).accepted, 1);
}

#[test]
fn cached_results_end_where_a_delete_or_its_undo_begins() {
    let mut rig = TestHead::new();
    rig.write(&samples(0, 0..60));
    for change in [addition("i", "0", minutes(20, 30)), DeleteChange::Undo(1)] {
        let entry = rig.head.applied();
        rig.change_deletes(&[change]);
        assert_eq!(
            rig.head.read().unchanged_before(&TenantId::anonymous(), BASE_MS, entry),
            minute(20)
        );
    }
}

#[test]
fn a_closing_keeps_hidden_samples_and_what_a_purge_leaves() {
    let mut rig = TestHead::new();
    rig.write(&samples(0, [1, 2, 3, 121, 122]));
    rig.apply(encode_close(minute(240)));
    rig.compact_windows(|hour| hour % 4 == 0);
    let first = rig.head.closed().days.last();
    let shipped = |rig: &TestHead, from| -> Vec<TimestampMs> {
        let span = ClosedSpan { from, to: rig.head.closed().days.last() };
        ship(&rig.head, Day::of(minute(1)), span)
            .into_values()
            .flat_map(BTreeMap::into_keys)
            .collect()
    };
    let id = rig.hide("i", "0", minutes(2, 121));
    assert_eq!(shipped(&rig, Closing::NONE).len(), 5);
    rig.complete_delete(id);
    rig.write(&samples(0, [121]));
    assert_eq!(shipped(&rig, Closing::NONE), [1, 122].map(minute));
    rig.apply(encode_close(minute(240)));
    assert_eq!(shipped(&rig, first), [minute(121)]);
}

#[test]
fn latecomers_are_purged_and_what_has_left_is_erased() {
    let mut rig = TestHead::new();
    rig.write(&samples(0, [1, 2]));
    let (head, tenant) = (Arc::clone(&rig.head), TenantId::anonymous());
    let mut scan =
        head.select(&Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL }).unwrap();
    first_day_leaves(&mut rig);
    rig.write(&samples(0, [3, 4]));
    let id = rig.hide("i", "0", minutes(0, 3));
    rig.complete_delete(id);
    assert!(head.delete_leftovers(head.applied()).unwrap());
    assert_eq!((rig.times_of(0), rig.rows(Column::Chunks).len()), (vec![minute(4)], 1));
    assert_eq!(
        scan.next(1, &mut SampleBlock::default()).unwrap_err().failure.id,
        "err-varve-routes-changed"
    );
}

#[test]
fn archived_blocks_are_erased_from_a_row_with_late_samples() {
    let mut rig = TestHead::new();
    (0..2).for_each(|i| _ = rig.write(&samples(i, [1, 2])));
    rig.apply(encode_close(minute(26 * 60)));
    write_sealed(&mut rig, &samples(0, [3, 4]));
    assert_eq!(rig.compact(), 6);
    receive_all_of(&mut rig, Day::of(minute(1)));
    rig.checkpoint();
    while rig.head.unseen_chunks().is_some() {
        rig.head.delete_unseen_chunks().unwrap();
    }
    let bytes = rig.rows(Column::Chunks).concat().len();
    assert!(rig.head.delete_leftovers(rig.head.applied()).unwrap());
    assert!(rig.rows(Column::Chunks).concat().len() < bytes);
    assert_eq!(rig.times_of(0), [3, 4].map(minute));
}

#[test]
fn rejected_samples_are_not_forwarded_and_erasure_waits_for_the_others() {
    let mut rig = TestHead::new();
    let forwarded = |entry| encode_forwarded(&ForwardPositions([(1, entry)].into()));
    rig.apply(forwarded(0));
    let id = rig.hide("i", "0", minutes(2, 2));
    rig.write(&samples(0, 1..4));
    rig.complete_delete(id);
    let frames = rig.head.kept_commands(1, usize::MAX).unwrap().commands[0].frames();
    assert!(frames[0].samples.iter().map(|it| it.timestamp_ms).eq([1, 3].map(minute)));
    let entry = rig.head.applied();
    assert!(!rig.head.delete_leftovers(entry).unwrap());
    rig.apply(forwarded(entry));
    rig.checkpoint();
    assert!(rig.head.delete_leftovers(entry).unwrap());
}

#[test]
fn moved_samples_are_kept_until_the_purge_begins() {
    let mut rig = TestHead::new();
    let write_moved = |rig: &mut TestHead, at| {
        let mut builder = FrameBuilder::default();
        builder.start_moved(&TenantId::anonymous());
        let applied = write_to(rig, builder, &[Sample::float(0, minute(at), 7)]);
        (applied.accepted, applied.rejected.len())
    };
    let id = rig.hide("i", "0", minutes(0, 9));
    assert_eq!((write_moved(&mut rig, 1), rig.times_of(0).len()), ((1, 0), 0));
    rig.change_deletes(&[DeleteChange::Purge(id)]);
    assert_eq!(write_moved(&mut rig, 2), (0, 0));
}

#[test]
fn both_halves_of_a_split_continue_a_purge() {
    let (lower, upper) = halves();
    let mut found = Vec::new();
    for region in [lower, upper] {
        let mut rig = TestHead::new();
        (0..20).for_each(|i| _ = rig.write(&samples(i, [1, 2])));
        rig.change_deletes(&[addition("i", ".+", minutes(2, 2)), DeleteChange::Purge(1)]);
        rig.apply(encode_split_end(&SplitEnd { split_entry: 0, epoch: 1, region }));
        rig.complete_delete(1);
        found.extend((0..20).flat_map(|i| rig.times_of(i)));
    }
    assert_eq!(found, [minute(1); 20]);
}

#[test]
fn a_head_that_has_missed_a_whole_delete_catches_up() {
    let mut rig = TestHead::new();
    rig.write(&samples(0, [1, 2]));
    rig.change_deletes(
        &[[addition("i", "0", minutes(2, 2)), DeleteChange::Purge(1)], ending(1)].concat(),
    );
    for (version, accepted) in [(2, 0), (4, 1)] {
        assert_eq!((rig.head.deletes_version(), rig.times_of(0)), (version, vec![minute(1)]));
        assert_eq!(rig.write(&samples(0, [2])).accepted, accepted);
        rig.purge();
    }
    rig.apply(encode_deletes(&DeleteList { version: 3, ..DeleteList::default() }));
    assert_eq!((rig.head.deletes_version(), rig.times_of(0).len()), (4, 2));
}

#[test]
fn a_missed_delete_of_a_tenant_keeps_the_samples_after_its_end() {
    let (mut rig, mut list) = (TestHead::new(), DeleteList::default());
    rig.write(&samples(0, [1, 2, 30]));
    let delete = Delete::new(TenantId::anonymous(), vec![vec![]], TimeRange::ALL);
    let start = [DeleteChange::Add(Arc::new(delete)), DeleteChange::Purge(1)];
    for change in start.into_iter().chain(ending(1)).chain([DeleteChange::Erase(1)]) {
        list.apply(&change, minute(20)).unwrap();
    }
    rig.apply(encode_deletes(&list));
    rig.purge();
    assert_eq!((rig.times_of(0), rig.head.missed_deletes_version()), (vec![minute(30)], Some(4)));
    rig.crash();
    assert_eq!((rig.times_of(0), rig.head.deletes_version()), (vec![minute(30)], 5));
}

#[test]
fn a_damaged_chunk_stalls_a_purge_unless_it_is_deleted_whole() {
    let mut rig = TestHead::new();
    rig.write(&samples(0, 0..130));
    rig.checkpoint();
    semantics::damage_first_chunk(&rig);
    rig.change_deletes(&[addition("i", "0", minutes(5, 128)), DeleteChange::Purge(1)]);
    rig.purge();
    assert!(rig.head.purged(1).is_none() && rig.head.take_damage() && rig.head.failure().is_none());
    rig.checkpoint();
    let follower = restore(&rig.store);
    follower.apply(follower.applied() + 1, &encode_purge());
    assert!(follower.failure().is_some(), "a replica stops instead of diverging");
    let id = rig.hide("i", "0", minutes(0, 5));
    rig.complete_delete(id);
    rig.end_delete(1);
    assert_eq!(rig.times_of(0), [minute(129)]);
}

#[test]
fn a_scan_that_overlaps_a_purge_hides_no_corrected_samples() {
    let (mut rig, labels) = (TestHead::new(), load(0, 0));
    let write = |rig: &mut TestHead, minutes: std::ops::Range<i64>| {
        write_sealed(rig, &minutes.map(|at| (labels.clone(), minute(at), 0)).collect::<Vec<_>>());
        rig.spill();
    };
    write(&mut rig, 0..20);
    let id = rig.hide("id", "0-0", minutes(10, 19));
    let (head, tenant) = (Arc::clone(&rig.head), TenantId::anonymous());
    let selection = Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL };
    let scan = head.select(&selection).unwrap();
    rig.complete_delete(id);
    assert_eq!(drain(scan)[&labels].len(), 10);
    write(&mut rig, 10..20);
    assert_eq!(rig.read(&[], TimeRange::ALL)[&labels].len(), 20);
}
