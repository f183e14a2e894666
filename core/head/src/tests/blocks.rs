//! Compaction changes no result, and does a bounded amount of work.

mod faults;

use std::ops::{ControlFlow, Range};

use model::closed_days::{ClosedSpan, Closing, Receipt};
use model::{Day, MatchOp};
use proptest::prelude::{ProptestConfig, any, prop, prop_assert_eq, proptest};

use super::closed::ship;
use super::*;
use crate::command::encode_seal_pages;
use crate::sealed_chunks::{WINDOW_MS, window_hour};
use crate::{CompactionBacklog, CompactionStep};

const TARGET_SERIES: u32 = 12;

fn series(id: u32) -> Labels {
    let (name, target) = (format!("m{}", id % 3), (id / TARGET_SERIES).to_string());
    labels(&[("__name__", &name), ("id", &id.to_string()), ("target", &target)])
}

fn noise(a: u32, b: i64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(&b.to_le_bytes(), u64::from(a))
}

/// Counters, constants and arbitrary bits, 15 seconds apart. Every other target has jitter.
pub(super) fn scrapes(ids: impl IntoIterator<Item = u32>, ticks: Range<i64>) -> Vec<Write> {
    let of_series = |id: u32| {
        let (labels, target) = (series(id), id / TARGET_SERIES);
        ticks.clone().map(move |tick| {
            let jitter_ms = if target % 2 == 0 { noise(target, tick) % 9_000 } else { 7 };
            let bits = [(tick as f64).to_bits(), (-0.0_f64).to_bits(), noise(id, tick)];
            let t = BASE_MS + tick * 15_000 + jitter_ms.cast_signed();
            (labels.clone(), t, bits[id as usize % 3])
        })
    };
    ids.into_iter().flat_map(of_series).collect()
}

/// Writes samples, and seals all open chunks.
pub(super) fn write_sealed(rig: &mut TestHead, samples: &[Write]) {
    for of_series in samples.chunk_by(|one, next| one.0 == next.0) {
        assert_eq!(rig.write(of_series).accepted as usize, of_series.len());
    }
    let pages: Vec<u32> = rig.head.read().pages.iter().map(|(number, _)| number).collect();
    rig.apply(encode_seal_pages(&pages));
}

/// A head with a checkpoint of these samples, all sealed.
fn checkpointed(samples: &[Write]) -> TestHead {
    let mut rig = TestHead::new();
    write_sealed(&mut rig, samples);
    rig.checkpoint();
    rig
}

fn by_series(samples: impl IntoIterator<Item = Write>) -> SamplesBySeries {
    let mut all = SamplesBySeries::new();
    samples
        .into_iter()
        .for_each(|(labels, t, bits)| _ = all.entry(labels).or_default().insert(t, bits));
    all
}

/// The chunks and rows in the store.
fn rows(rig: &TestHead) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut rows = BTreeMap::new();
    let visit = &mut |key: &[u8], value: &[u8]| {
        rows.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    };
    rig.store.scan(Column::Chunks, &[0], &[u8::MAX], visit).unwrap();
    rows
}

fn chunks(rig: &TestHead) -> usize {
    rows(rig).keys().filter_map(|key| ChunkKey::decode(key)).count()
}

pub(super) fn stored_bytes(rig: &TestHead) -> u64 {
    rig.store.size_bytes(Column::Chunks)
}

/// Compacts all windows in steps of `budget`.
fn steps(head: &Head, budget: usize) -> impl Iterator<Item = CompactionStep> {
    std::iter::from_fn(move || head.compact_step(&|_, _| true, budget, || {}).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn any_selection_reads_the_same_after_any_passes(
        passes in prop::collection::vec((any::<u64>(), 1..200_i64, 0..20_000_usize), 1..5),
        queries in prop::collection::vec((any::<u64>(), 0..600_i64, 0..600_i64), 4),
    ) {
        let ids = |mask: u64| (0..64).filter(move |id| mask >> id & 1 == 1);
        let (mut rig, mut tick, mut written) = (TestHead::new(), 200, Vec::new());
        // The series span two segments.
        rig.head.state.write().counters.next_ref = (1 << 14) - 20;
        for (mask, ticks, budget) in passes {
            let samples = scrapes(ids(mask), tick..tick + ticks);
            write_sealed(&mut rig, &samples);
            rig.checkpoint();
            let compacted: u64 = steps(&rig.head, budget).map(|step| step.samples).sum();
            prop_assert_eq!((compacted, chunks(&rig)), (samples.len() as u64, 0));
            written.extend(samples);
            tick += ticks;
        }
        for (mask, start, ticks) in queries.into_iter().chain([(u64::MAX, 0, 1_000)]) {
            let range = TimeRange::new(BASE_MS + start * 15_000, BASE_MS + (start + ticks) * 15_000);
            let ids: Vec<String> = ids(mask).map(|id| id.to_string()).collect();
            let matcher = Matcher::new("id", MatchOp::Regex, &ids.join("|")).unwrap();
            let mut expected = by_series(written.iter().filter(|it| range.contains(it.1)).cloned());
            expected.retain(|labels, _| ids.iter().any(|id| labels.get("id") == Some(id)));
            prop_assert_eq!(rig.read(&[matcher], range), expected);
        }
    }
}

#[test]
fn a_window_is_due_when_it_is_filled_and_checkpointed_also_after_a_restart() {
    let backlog = |rig: &TestHead| {
        let CompactionBacklog { due, awaiting_checkpoint } = rig.head.compaction_backlog();
        (due, awaiting_checkpoint)
    };
    let compact = |rig: &TestHead| -> u64 {
        std::iter::from_fn(|| rig.head.compact_blocks().unwrap()).map(|step| step.samples).sum()
    };
    let mut rig = checkpointed(&scrapes([0], 0..490));
    assert_eq!((backlog(&rig), compact(&rig)), ((0, 0), 0));
    rig.write(&scrapes([0], 490..510));
    assert_eq!((backlog(&rig), compact(&rig)), ((0, 1), 0));
    rig.checkpoint();
    assert_eq!(backlog(&rig), (1, 0));
    rig.crash();
    assert_eq!((backlog(&rig), compact(&rig)), ((1, 0), 480));
    rig.store.flush().unwrap();
    rig.crash();
    assert_eq!(backlog(&rig), (0, 0));
    assert!(!rig.head.read().sealed.blocks.content(window_hour(BASE_MS)).has_chunks);
    rig.write(&scrapes([1], 0..120));
    rig.spill();
    assert_eq!((backlog(&rig), compact(&rig)), ((0, 1), 0));
    rig.checkpoint();
    rig.crash();
    assert_eq!((backlog(&rig), compact(&rig)), ((1, 0), 120));
}

#[test]
fn sizes_follow_the_store_also_after_a_restart_without_a_checkpoint() {
    let mut rig = checkpointed(&scrapes((0..TARGET_SERIES).filter(|id| id % 3 < 2), 0..480));
    let before = stored_bytes(&rig);
    assert_eq!(rig.head.stats().sealed_bytes, before);
    rig.compact();
    rig.store.flush().unwrap();
    rig.crash();
    let (reported, stored) = (rig.head.stats().sealed_bytes, stored_bytes(&rig));
    assert!(stored < before / 5, "jittered timestamps are stored once: {stored} of {before}");
    assert!((stored - 100..=stored).contains(&reported), "{reported} of {stored}");
    assert_eq!(rig.head.window_bytes(), BTreeMap::from([(window_hour(BASE_MS), reported)]));
}

#[test]
fn steps_are_bounded_at_any_sample_rate() {
    let sample = |i| (series(0), BASE_MS + i, noise(0, i));
    let samples: Vec<Write> = (0..40_000).map(sample).collect();
    let mut rig = checkpointed(&samples);
    assert_eq!(steps(&rig.head, 1_000).map(|step| step.samples).max(), Some(8_160));
    assert_eq!(chunks(&rig), 0);
    assert_eq!(rig.write(&[0, 8_159, 8_160, 39_998].map(sample)).duplicates, 4);
    assert_eq!(rig.read(&[], TimeRange::ALL), by_series(samples));
}

#[test]
fn a_later_pass_rewrites_only_the_row_that_it_adds_to() {
    let mut rig = checkpointed(&scrapes(0..600, 0..20));
    rig.compact();
    let before = rows(&rig);
    write_sealed(&mut rig, &scrapes([302], 20..30));
    assert_eq!(rig.compact(), 10);
    let after = rows(&rig);
    let changed = before.iter().filter(|(key, value)| after.get(*key) != Some(value));
    assert_eq!(changed.count(), 2, "a row and the window's record");
}

#[test]
fn a_block_has_no_chunks_from_both_sides_of_a_closing() {
    let (mut rig, day, mut spans) = (TestHead::new(), Day::of(BASE_MS + 1), Vec::new());
    let mut from = Closing::NONE;
    for ticks in [500..510, 510..520, 520..530] {
        rig.write(&scrapes([0], ticks));
        rig.apply(encode_close(BASE_MS + 13 * WINDOW_MS));
        let to = rig.head.closed().days.last();
        spans.push(ClosedSpan { from: std::mem::replace(&mut from, to), to });
    }
    let shipments = || spans.iter().map(|span| ship(&rig.head, day, *span)).collect::<Vec<_>>();
    let before = shipments();
    assert_eq!((rig.compact(), shipments()), (30, before));
    spans.truncate(1);
    rig.apply(encode_receipt(&Receipt {
        merge: 1,
        generation: 1,
        day,
        spans,
        leaves: day,
        ..<_>::default()
    }));
    assert!(rig.head.awaits_checkpoint() && !rig.head.delete_left_chunks_if_idle().unwrap());
    rig.checkpoint();
    assert!(rig.head.delete_left_chunks_if_idle().unwrap());
    assert_eq!(rig.read(&[], TimeRange::ALL), by_series(scrapes([0], 510..530)));
}

#[test]
fn windows_at_the_ends_of_time_keep_their_chunks() {
    let times = [i64::MIN + 5, -WINDOW_MS, -1, 0, i64::MAX - 5];
    let samples = times.map(|t| (series(0), t, 1));
    let rig = checkpointed(&samples);
    assert_eq!((rig.compact(), chunks(&rig)), (3, 2));
    assert_eq!(rig.read(&[], TimeRange::ALL), by_series(samples));
}

#[test]
fn cached_blocks_are_used_after_an_ended_series_has_left_the_range() {
    let samples = [scrapes([0], 0..10), scrapes(1..20, 0..1_000)].concat();
    let rig = checkpointed(&samples);
    rig.compact();
    assert_eq!((chunks(&rig), rig.read(&[], TimeRange::ALL)), (0, by_series(samples.clone())));
    // From here on, only the cache has the blocks.
    let mut batch = rig.store.batch();
    rows(&rig).keys().for_each(|key| batch.delete(Column::Chunks, key));
    rig.store.write(batch).unwrap();
    let range = TimeRange::new(BASE_MS + 600 * 15_000, BASE_MS + 1_001 * 15_000);
    let expected = by_series(samples.into_iter().filter(|(_, t, _)| range.contains(*t)));
    assert_eq!(rig.read(&[], range), expected);
}
