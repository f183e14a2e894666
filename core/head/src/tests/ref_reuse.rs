//! Refs are reused, and nothing of a former series ever shows in a new one.

use std::collections::BTreeSet;
use std::ops::Range;

use model::append::RejectReason::{SeriesLimit, UnknownRef};
use model::machine::ReplicaLocation;
use model::shard::position_of;
use model::{Day, MatchOp};

use super::closed::receive_all_of;
use super::*;
use crate::command::{
    encode_forwarded, encode_frames_of_generations, encode_reuse_step, encode_seal_pages,
};
use crate::forwarding::ForwardPositions;
use crate::split::{Split, SplitEnd};
use crate::{Generation, ReuseStage, ReuseStep};

const WINDOW_MS: i64 = 2 * 3_600_000;

/// A gateway: its cache is for one generation.
#[derive(Debug, Clone)]
struct Sender {
    generation: Generation,
    refs: BTreeMap<u32, SeriesRef>,
}

fn series(id: u32) -> Labels {
    labels(&[("__name__", "up"), ("id", &id.to_string()), ("mod", &(id % 3).to_string())])
}

impl Sender {
    fn new(partition: PartitionId, number: u64) -> Self {
        Self { generation: Generation { partition, number }, refs: BTreeMap::new() }
    }

    /// Writes a sample of each series, with its id as the value.
    fn write(
        &mut self,
        rig: &mut TestHead,
        ids: impl IntoIterator<Item = u32>,
        t: i64,
    ) -> AppliedFrame {
        let (mut builder, mut new) = (FrameBuilder::default(), Vec::new());
        builder.start(&TenantId::anonymous());
        for id in ids {
            let known = self.refs.get(&id).copied().map(FrameRef::Known);
            let series = known.unwrap_or_else(|| {
                new.push(id);
                FrameRef::New(builder.add_series(series(id).encoded()))
            });
            builder.push(series, t, f64::from(id));
        }
        let (frame, mut command) = (builder.finish(), Vec::new());
        let Generation { partition, number } = self.generation;
        encode_frames_of_generations(partition, [(number, &frame[..])].into_iter(), &mut command);
        let applied = rig.apply(command).remove(0);
        let learned = new.into_iter().zip(applied.new_refs.iter().copied());
        self.refs.extend(learned.filter(|(_, series)| series.0 < SeriesRef::LIMIT));
        applied
    }

    /// Retires the empty pages, and fences them with the next generation. Returns the sender as it was.
    fn fence(&mut self, rig: &mut TestHead) -> Self {
        rig.apply(encode_reuse_step(ReuseStep::Retire));
        let next = Self::new(self.generation.partition, self.generation.number + 1);
        let (retired_at, _) = rig.head.ref_usage().retired.unwrap();
        rig.apply(encode_reuse_step(ReuseStep::Fence { retired_at, generation: next.generation }));
        std::mem::replace(self, next)
    }
}

/// Proposes to reuse the retired refs, and returns what they still wait for.
fn reuse(rig: &mut TestHead) -> Option<ReuseStage> {
    let (retired_at, _) = rig.head.ref_usage().retired.unwrap();
    rig.apply(encode_reuse_step(ReuseStep::Reuse { retired_at }));
    rig.head.ref_usage().retired.map(|(_, stage)| stage)
}

/// A head whose first two pages are empty, and whose series 512 lives.
fn with_empty_pages() -> (TestHead, Sender) {
    let (mut rig, mut sender) = (TestHead::new(), Sender::new(PARTITION, 1));
    sender.write(&mut rig, 0..513, BASE_MS);
    sender.write(&mut rig, [512], BASE_MS + WINDOW_MS);
    rig.apply(encode_retention(BASE_MS + WINDOW_MS));
    (rig, sender)
}

fn add(model: &mut SamplesBySeries, ids: impl IntoIterator<Item = u32>, t: i64) {
    for id in ids {
        model.entry(series(id)).or_default().insert(t, f64::from(id).to_bits());
    }
}

fn only(ids: impl IntoIterator<Item = u32>, t: i64) -> SamplesBySeries {
    let mut model = SamplesBySeries::new();
    add(&mut model, ids, t);
    model
}

#[test]
fn churn_goes_through_the_same_refs_many_times_and_leaves_what_a_model_has() {
    const NEW: u32 = 300;
    let (mut rig, mut sender) = (TestHead::new(), Sender::new(PARTITION, 1));
    let (mut model, mut stale, mut evicted) = (SamplesBySeries::new(), None::<Sender>, 0);
    let cohort = |round: u32| -> Range<u32> { 1 + round * NEW..1 + (round + 1) * NEW };
    for round in 0..24_u32 {
        let t = BASE_MS + i64::from(round) * WINDOW_MS;
        // Series 0 lives throughout. The others live for two rounds.
        let ids = cohort(round.saturating_sub(1)).start..cohort(round).end;
        let ids = std::iter::once(0).chain(ids);
        assert_eq!(sender.write(&mut rig, ids.clone(), t).rejected, []);
        add(&mut model, ids, t);
        if let Some(stale) = &mut stale {
            let known: Vec<u32> = stale.refs.keys().copied().collect();
            assert!(stale.write(&mut rig, known, t + 1).is_elsewhere);
        }
        let before_ms = t - 2 * WINDOW_MS;
        rig.apply(encode_retention(before_ms));
        model.values_mut().for_each(|samples| samples.retain(|t, _| *t >= before_ms));
        model.retain(|_, samples| !samples.is_empty());
        if rig.head.ref_usage().retired.is_some() {
            assert_eq!(reuse(&mut rig), None);
        } else if rig.head.empty_refs() > 0 {
            stale = Some(sender.fence(&mut rig));
        }
        rig.apply(encode_seal_pages(&(0..16).collect::<Vec<_>>()));
        if round % 3 != 1 {
            rig.compact_windows(|_| round % 3 == 0);
        }
        evicted += rig.head.stats().evicted_series;
        if round % 4 == 1 {
            let before = digest(&rig.head);
            rig.crash();
            assert_eq!(digest(&rig.head), before, "round {round}");
        }
        assert_eq!(rig.read(&[], TimeRange::ALL), model, "round {round}");
        let mut selected = model.clone();
        selected.retain(|labels, _| labels.get("mod") == Some("1"));
        let matcher = Matcher::new("mod", MatchOp::Equal, "1").unwrap();
        assert_eq!(rig.read(&[matcher], TimeRange::ALL), selected, "round {round}");
    }
    let usage = rig.head.ref_usage();
    assert!(usage.assigned < 12 * NEW && evicted > 0, "{usage:?}, {evicted} evicted");

    // One replica has applied the whole log without evicting anything, and one is sent the checkpoint.
    let follower = TestHead::new();
    rig.log.iter().for_each(|(index, command)| _ = follower.head.apply(*index, command));
    assert_eq!(digest(&follower.head), digest(&rig.head));
    rig.checkpoint();
    let copy = restore(&rig.store);
    assert_eq!((digest(&copy), copy.ref_usage()), (digest(&rig.head), usage));
}

#[test]
fn a_partition_whose_refs_are_used_up_takes_new_series_again() {
    let (mut rig, mut sender) = with_empty_pages();
    rig.head.state.write().counters.next_ref = SeriesRef::LIMIT;
    let t = BASE_MS + WINDOW_MS + 1;
    assert_eq!(rig.head.ref_usage().left(), 0);
    assert_eq!(sender.write(&mut rig, [600], t).rejected, [(SeriesLimit, 1)]);
    sender.fence(&mut rig);
    assert_eq!(reuse(&mut rig), None);
    assert_eq!(rig.head.ref_usage().left(), SeriesRef::LIMIT - 256);
    assert_eq!(sender.write(&mut rig, 600..1_200, t).accepted, 600);
    let refs = [600, 1_111, 1_112].map(|id| sender.refs[&id].0);
    assert_eq!(refs, [0, 511, 768], "the page of the series that lives is passed over");
    rig.checkpoint();
    rig.crash();
    assert_eq!(rig.read(&[], TimeRange::new(t, t)), only(600..1_200, t));
    assert_eq!(rig.head.ref_usage().left(), SeriesRef::LIMIT - 256 - 600);
}

#[test]
fn steps_out_of_order_have_no_effect_and_frames_without_a_generation_are_refused() {
    let (mut rig, mut sender) = with_empty_pages();
    let t = BASE_MS + WINDOW_MS + 1;
    assert!(!rig.head.needs_generations());
    rig.apply(encode_reuse_step(ReuseStep::Retire));
    assert!(rig.head.needs_generations());
    let retired = rig.head.ref_usage().retired;
    let generation = Generation { partition: PARTITION, number: 9 };
    rig.apply(encode_reuse_step(ReuseStep::Retire));
    rig.apply(encode_reuse_step(ReuseStep::Fence { retired_at: 1, generation }));
    assert_eq!(reuse(&mut rig), Some(ReuseStage::Fence));
    assert_eq!(rig.head.ref_usage().retired, retired);
    assert_eq!(sender.write(&mut rig, [0, 512], t).rejected, [(UnknownRef, 1)]);
    sender.fence(&mut rig);
    assert!(rig.write(&[(series(1), t, 1)]).is_elsewhere);
    rig.apply(encode_reuse_step(ReuseStep::Reuse { retired_at: 1 }));
    assert_eq!(rig.head.ref_usage().free, 0);
}

#[test]
fn a_page_that_is_being_filled_is_neither_evicted_nor_retired() {
    let (mut rig, mut sender) = with_empty_pages();
    sender.fence(&mut rig);
    reuse(&mut rig);
    sender.write(&mut rig, [600], BASE_MS + WINDOW_MS);
    sender.write(&mut rig, [512], BASE_MS + 2 * WINDOW_MS);
    rig.apply(encode_seal_pages(&[0]));
    rig.checkpoint();
    assert_eq!(rig.head.stats().evicted_series, 0);
    rig.apply(encode_retention(BASE_MS + 2 * WINDOW_MS));
    assert_eq!((rig.head.stats().series, rig.head.empty_refs()), (1, 0));
}

#[test]
fn reuse_waits_for_remote_storages_and_invalidates_cached_results() {
    let (mut rig, mut sender) = with_empty_pages();
    let forwarded = |entry| encode_forwarded(&ForwardPositions(BTreeMap::from([(7, entry)])));
    rig.apply(forwarded(0));
    sender.fence(&mut rig);
    let fenced_at = rig.head.applied();
    rig.apply(forwarded(fenced_at - 1));
    assert_eq!(reuse(&mut rig), Some(ReuseStage::Forwarding));
    rig.apply(forwarded(fenced_at));
    let unchanged = |rig: &TestHead| {
        rig.head.read().unchanged_before(&TenantId::anonymous(), BASE_MS, fenced_at)
    };
    assert_eq!(unchanged(&rig), TimestampMs::MAX);
    assert_eq!(reuse(&mut rig), None);
    assert_eq!(unchanged(&rig), TimestampMs::MIN);
}

#[test]
fn archived_chunks_that_are_still_on_disk_do_not_show_in_a_new_series() {
    [false, true].into_iter().for_each(reuses_archived_refs);
}

fn reuses_archived_refs(is_compacted: bool) {
    let (mut rig, mut sender) = (TestHead::new(), Sender::new(PARTITION, 1));
    sender.write(&mut rig, 0..256, BASE_MS + 5);
    rig.apply(encode_close(BASE_MS + 13 * WINDOW_MS));
    rig.compact_windows(|_| is_compacted);
    receive_all_of(&mut rig, Day::of(BASE_MS + 1));
    sender.fence(&mut rig);
    assert_eq!(reuse(&mut rig), None);
    // Late samples: one at the time of the old chunk, and one after it.
    for t in [BASE_MS + 9, BASE_MS + 5] {
        assert_eq!(sender.write(&mut rig, [600], t).accepted, 1);
    }
    sender.write(&mut rig, [601], BASE_MS + 9);
    assert_eq!([600, 601].map(|id| sender.refs[&id].0), [0, 1]);
    rig.apply(encode_close(BASE_MS + 13 * WINDOW_MS));
    rig.checkpoint();
    let mut model = only([600, 601], BASE_MS + 9);
    add(&mut model, [600], BASE_MS + 5);
    assert_eq!(rig.read(&[], TimeRange::ALL), model);
}

#[test]
fn after_a_split_reuse_waits_for_the_chunks_of_moved_series_once() {
    let (stays, leaves) = halves();
    let is_leaving = |id: &u32| leaves.contains(position_of(&TenantId::anonymous(), &series(*id)));
    let leaving: BTreeSet<u32> = (0..).filter(is_leaving).take(256).collect();
    let staying: Vec<u32> = (0..).filter(|id| !is_leaving(id)).take(257).collect();
    let (mut rig, mut sender) = (TestHead::new(), Sender::new(PARTITION, 1));
    sender.write(&mut rig, leaving, BASE_MS);
    rig.apply(encode_seal_pages(&[0]));
    let replicas = vec![ReplicaLocation { id: 9, node: 1 }];
    rig.apply(encode_split(&Split { to: PartitionId(4), replicas, region: leaves.clone() }));
    let split_entry = rig.head.ownership().split_entry();
    rig.apply(encode_split_end(&SplitEnd { split_entry, epoch: 5, region: stays }));
    rig.apply(encode_forget_foreign(256));
    sender.fence(&mut rig);
    rig.checkpoint();
    rig.crash();
    assert_eq!(reuse(&mut rig), Some(ReuseStage::MovedChunks));
    rig.apply(encode_retention(BASE_MS + WINDOW_MS));
    assert_eq!(reuse(&mut rig), None);

    let t = BASE_MS + WINDOW_MS;
    sender.write(&mut rig, staying.iter().copied(), t);
    assert_eq!(rig.read(&[], TimeRange::ALL), only(staying.iter().copied(), t));
    sender.write(&mut rig, [staying[256]], t + WINDOW_MS);
    rig.apply(encode_seal_pages(&[1]));
    rig.apply(encode_retention(t + WINDOW_MS));
    sender.fence(&mut rig);
    assert_eq!(reuse(&mut rig), None, "no series has moved since");
}

#[test]
fn a_partition_that_is_split_off_begins_with_its_own_first_generation() {
    let (mut rig, mut sender) = with_empty_pages();
    sender.fence(&mut rig);
    reuse(&mut rig);
    rig.checkpoint();
    let store = Arc::<MemoryState>::clone(&rig.store);
    rig.head = Arc::new(Head::restore(PartitionId(4), STID, store).unwrap());
    assert_eq!(rig.head.ref_usage().generation_min, 0);
    let applied = Sender::new(PartitionId(4), 1).write(&mut rig, [600], BASE_MS + WINDOW_MS);
    assert_eq!((applied.accepted, applied.new_refs), (1, vec![SeriesRef(0)]));
}

#[test]
fn commands_and_the_record_have_the_documented_bytes() {
    let generation = Generation { partition: PARTITION, number: 2 };
    assert_eq!(encode_reuse_step(ReuseStep::Retire), [1, 22, 1]);
    assert_eq!(
        encode_reuse_step(ReuseStep::Fence { retired_at: 9, generation }),
        [1, 22, 2, 9, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]
    );
    let step = ReuseStep::Reuse { retired_at: 9 };
    assert_eq!(encode_reuse_step(step), [1, 22, 3, 9, 0, 0, 0, 0, 0, 0, 0]);
    let mut command = Vec::new();
    encode_frames_of_generations(PARTITION, [(2, &b"f"[..])].into_iter(), &mut command);
    assert_eq!(command, [1, 23, 3, 0, 0, 0, 1, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, b'f']);

    let (mut rig, mut sender) = with_empty_pages();
    let key = [0, 0, 0, 0, 0, 0, 0, 7, 0x11];
    rig.checkpoint();
    assert_eq!(rig.store.get(Column::Meta, &key).unwrap(), None);
    sender.fence(&mut rig);
    rig.checkpoint();
    let record = rig.store.get(Column::Meta, &key).unwrap().unwrap();
    let golden: [&[u8]; 5] = [
        &[1, 3, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1],
        &[0],
        &[10, 0, 0, 0, 0, 0, 0, 0, 13, 0, 0, 0, 0, 0, 0, 0],
        &[0xfe, 0xff, 0xff, 0xff, 0x0f],
        &[1, 0, 0x80, 4],
    ];
    assert_eq!(record[..record.len() - 4], golden.concat());
    let usage = rig.head.ref_usage();
    rig.crash();
    assert_eq!(rig.head.ref_usage(), usage);
}
