//! A head whose partition is split, beside the head of what is made from it.

use std::ops::ControlFlow;

use model::Key;
use model::append::RejectReason;
use model::machine::{GroupId, ReplicaLocation};
use model::shard::position_of;

use super::blocks::{scrapes, stored_bytes, write_sealed};
use super::*;
use crate::split::{Split, SplitEnd};

const NEW: PartitionId = PartitionId(4);

/// One by slots, and one by key that leaves 50 of the first hundred [`series`] on each side.
fn cuts() -> [Cut; 2] {
    let mut keys = [0, 1].map(|i| Key::of(&TenantId::anonymous(), series(i).metric_name()));
    keys.sort_unstable();
    [Cut::Slots, Cut::Key(keys[1])]
}

/// The region that stays, and the one that leaves.
fn parts(cut: Cut) -> (Region, Region) {
    Region::all().split(cut).unwrap()
}

fn split(cut: Cut) -> Split {
    Split { to: NEW, replicas: vec![ReplicaLocation { id: 9, node: 1 }], region: parts(cut).1 }
}

/// The command that leaves `rig` with `region`.
fn keep(rig: &TestHead, epoch: u64, region: Region) -> Vec<u8> {
    let split_entry = rig.head.ownership().split_entry();
    encode_split_end(&SplitEnd { split_entry, epoch, region })
}

fn series(i: i64) -> Labels {
    labels(&[("__name__", if i % 2 == 0 { "up" } else { "down" }), ("i", &i.to_string())])
}

fn leaves(cut: Cut, labels: &Labels) -> bool {
    parts(cut).1.contains(position_of(&TenantId::anonymous(), labels))
}

/// Each series with one sample, of which some are late.
fn writes(t: i64) -> Vec<Write> {
    (0..100).map(|i| (series(i), BASE_MS + t - i % 2, 7)).collect()
}

/// A head with a hundred series that is about to be split.
fn rig() -> TestHead {
    let mut rig = TestHead::new();
    for t in [20, 10, 30] {
        rig.write_known(&writes(t));
    }
    rig
}

fn expected(rig: &TestHead, cut: Cut, leaves_too: bool) -> SamplesBySeries {
    let mut all = rig.read(&[], TimeRange::ALL);
    all.retain(|labels, _| leaves(cut, labels) == leaves_too);
    assert!((30..70).contains(&all.len()), "{}", all.len());
    all
}

#[test]
fn nothing_is_written_to_a_region_that_leaves_and_all_of_it_is_read() {
    cuts().into_iter().for_each(check_writes_and_reads);
}

fn check_writes_and_reads(cut: Cut) {
    let mut rig = rig();
    let before = rig.read(&[], TimeRange::ALL);
    rig.apply(encode_split(&split(cut)));
    let one = |leaving: bool, known: bool| {
        let of = |i: &i64| leaves(cut, &series(*i)) == leaving;
        let i = if known { 0..100 } else { 100..200 }.find(of).unwrap();
        (series(i), BASE_MS + 40, 8)
    };
    for refused in [one(true, true), one(true, false)] {
        let applied = rig.write_known(&[one(false, true), refused]);
        assert_eq!(applied, AppliedFrame { is_elsewhere: true, ..AppliedFrame::default() });
    }
    assert_eq!(rig.read(&[], TimeRange::ALL), before, "a frame is applied whole or not at all");
    assert_eq!(rig.write_known(&[one(false, true), one(false, false)]).accepted, 2);
    // It was all for nothing: the partition stays whole.
    let all = Region::all();
    let outdated = encode_split_end(&SplitEnd { split_entry: 1, epoch: 0, region: all.clone() });
    rig.apply(outdated);
    assert!(rig.write_known(&[one(true, true)]).is_elsewhere, "it was for an earlier split");
    rig.apply(keep(&rig, 0, all));
    assert_eq!(rig.write_known(&[one(true, true)]).accepted, 1);
    // It is split again before it has looked for what it may forget.
    let before = rig.read(&[], TimeRange::ALL);
    rig.apply(encode_split(&split(cut)));
    assert_eq!(rig.read(&[], TimeRange::ALL), before);
}

#[test]
fn what_is_kept_are_the_series_of_the_region_also_after_a_restart() {
    for (cut, is_stored) in cuts().into_iter().flat_map(|cut| [(cut, false), (cut, true)]) {
        let mut rig = rig();
        rig.checkpoint();
        let kept = expected(&rig, cut, false);
        let version = rig.head.read().counters.applied;
        rig.apply(encode_split(&split(cut)));
        rig.apply(keep(&rig, 5, parts(cut).0));
        assert_eq!(rig.read(&[], TimeRange::ALL), kept);
        let state = rig.head.read();
        assert_eq!(
            (state.counters.series, state.ownership.epoch),
            (100, 5),
            "out of sight for now"
        );
        let unchanged = state.unchanged_before(&TenantId::anonymous(), BASE_MS, version);
        assert_eq!(unchanged, TimestampMs::MIN, "answers that were kept have other series");
        drop(state);
        let leaving = (0..100).map(series).find(|labels| leaves(cut, labels)).unwrap();
        let late = [(leaving, BASE_MS + 50, 1)];
        assert!(rig.write_known(&late).is_elsewhere);
        rig.apply(encode_forget_foreign(1));
        assert_eq!(rig.head.read().counters.series as usize, kept.len());
        assert_eq!(rig.head.ownership().foreign_from_page, None);
        assert_eq!(rig.write_known(&late).rejected, [(RejectReason::UnknownRef, 1)]);
        assert!(rig.write(&late).is_elsewhere, "by labels for good");
        if is_stored {
            rig.checkpoint();
        }
        let before = digest(&rig.head);
        rig.crash();
        assert_eq!(digest(&rig.head), before);
        assert_eq!(rig.head.ownership_epoch(), 5);
        assert_eq!(rig.read(&[], TimeRange::ALL), kept);
    }
}

#[test]
fn what_series_have_left_on_disk_is_swept_once_a_checkpoint_says_that_they_are_gone() {
    cuts().into_iter().for_each(check_sweep);
}

fn check_sweep(cut: Cut) {
    const WINDOW_MS: i64 = 2 * 3_600_000;
    let mut rig = rig();
    for window in 1..4 {
        rig.write_known(&writes(window * WINDOW_MS));
    }
    rig.checkpoint();
    let stored = |rig: &TestHead| {
        let mut series = Vec::new();
        let visit = &mut |key: &[u8], _: &[u8]| {
            series.extend(ChunkKey::decode(key).map(|chunk| chunk.series));
            ControlFlow::Continue(())
        };
        rig.store.scan(Column::Chunks, &[0], &[u8::MAX], visit).unwrap();
        series
    };
    let (kept, all) = (expected(&rig, cut, false), stored(&rig).len());
    rig.apply(keep(&rig, 5, parts(cut).0));
    rig.apply(encode_forget_foreign(1));
    assert!(rig.head.unseen_chunks().is_none(), "a replay would look at it");
    let before = digest(&rig.head);
    rig.checkpoint();
    rig.head.delete_unseen_chunks().unwrap();
    rig.checkpoint();
    rig.crash();
    while rig.head.unseen_chunks().is_some() {
        rig.head.delete_unseen_chunks().unwrap();
    }
    assert_eq!(digest(&rig.head), before, "another replica may sweep later");
    let left = stored(&rig);
    assert!((all / 4..all).contains(&left.len()), "{} of {all}", left.len());
    assert!(left.iter().all(|series| rig.head.labels(SeriesRef(*series)).is_some()));
    assert_eq!(rig.read(&[], TimeRange::ALL), kept);
}

#[test]
fn blocks_of_series_that_have_left_are_swept() {
    let cut = Cut::Slots;
    for is_compacted_first in [true, false] {
        let mut rig = TestHead::new();
        write_sealed(&mut rig, &scrapes(0..100, 0..50));
        rig.compact_windows(|_| is_compacted_first);
        let (kept, before) = (expected(&rig, cut, false), stored_bytes(&rig));
        rig.apply(keep(&rig, 5, parts(cut).0));
        rig.apply(encode_forget_foreign(1));
        rig.compact();
        while rig.head.unseen_chunks().is_some() {
            rig.head.delete_unseen_chunks().unwrap();
        }
        let (stored, reported) = (stored_bytes(&rig), rig.head.stats().sealed_bytes);
        assert!(stored < before * 3 / 4, "{stored} of {before}");
        assert!(reported.abs_diff(stored) < stored / 2, "{reported} for {stored}");
        assert_eq!(rig.read(&[], TimeRange::ALL), kept);
    }
}

#[test]
fn a_copy_has_all_of_the_partition_at_the_split_and_becomes_the_other_half() {
    cuts().into_iter().for_each(check_copy);
}

fn check_copy(cut: Cut) {
    let mut rig = rig();
    let expected = expected(&rig, cut, true);
    let store: Arc<MemoryState> = Arc::default();
    let copy = Head::restore(NEW, STID, Arc::<MemoryState>::clone(&store)).unwrap();
    rig.apply(encode_split(&split(cut)));
    let group = |replica| GroupId { partition: PARTITION.0, replica };
    for (index, command) in &rig.log {
        assert!(!copy.has_all_of(group(9)));
        copy.apply(*index, command);
    }
    assert!(copy.has_all_of(group(9)) && !copy.has_all_of(group(8)));
    assert!(!rig.head.has_all_of(group(9)), "it is the one that is copied");
    write_checkpoint(&copy);
    let copy = Head::restore(NEW, STID, store).unwrap();
    assert!(copy.has_all_of(group(9)), "a restart changes nothing");
    let (last, _) = rig.log.last().unwrap();
    copy.apply(last + 2, &keep(&rig, 1, parts(cut).1));
    assert_eq!(read(&copy, &[], TimeRange::ALL), expected);
    assert!(!copy.is_copy() && !copy.has_all_of(group(9)));
}
