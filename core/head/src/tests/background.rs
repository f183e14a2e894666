//! Checkpoints, digests, spills and eviction beside later commands.

use model::storage::StateBatch;
use proptest::prelude::{prop, prop_assert_eq, proptest};

use super::*;
use crate::command::encode_seal_pages;
use crate::evicted::IDLE_MS_MIN;
use crate::spill::SPILL_BYTES;

/// The commands of `steps`.
fn commands_of(steps: &[mixed::Step]) -> Vec<Vec<u8>> {
    let mut rig = TestHead::new();
    let mut naive = mixed::Naive::default();
    steps.iter().for_each(|step| mixed::run(&mut rig, &mut naive, step));
    rig.log.into_iter().map(|(_, command)| command).collect()
}

fn apply_all(rig: &mut TestHead, commands: &[Vec<u8>]) {
    commands.iter().for_each(|command| _ = rig.apply(command.clone()));
}

/// One scrape of `count` series with noisy values.
fn scrape(count: u64, at_ms: TimestampMs) -> Vec<u8> {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for id in 0..count {
        builder.add_series(labels(&[("__name__", "m"), ("id", &id.to_string())]).encoded());
        builder.push(FrameRef::New(u32::try_from(id).unwrap()), at_ms, id as f64 / 7.0);
    }
    frames(&[&builder.finish()])
}

fn unstored_bytes(head: &Head) -> usize {
    head.read().sealed.unstored.bytes()
}

proptest! {
    #[test]
    fn a_checkpoint_has_exactly_its_entry_whatever_is_applied_before_it_is_complete(
        steps in prop::collection::vec(mixed::step(), 2..24),
        cut: prop::sample::Index,
    ) {
        let commands = commands_of(&steps);
        let (before, during) = commands.split_at(cut.index(commands.len() + 1));
        let mut rig = TestHead::new();
        apply_all(&mut rig, &before[..before.len() / 2]);
        rig.checkpoint();
        apply_all(&mut rig, &before[before.len() / 2..]);
        let at_entry = digest(&rig.head);
        let mut batch = rig.store.batch();
        let pending = rig.head.checkpoint(&mut batch);
        apply_all(&mut rig, during);
        let checkpointed = pending.complete(&mut batch).unwrap();
        rig.store.write(batch).unwrap();
        rig.store.flush().unwrap();
        prop_assert_eq!(digest(&restore(&rig.store)), at_entry);
        rig.head.checkpoint_done(checkpointed);
        let at_end = digest(&rig.head);
        let samples = mixed::select(&rig.head, TimeRange::ALL);
        if steps.len().is_multiple_of(2) {
            // The next checkpoint must have what changed during this one.
            rig.checkpoint();
        }
        rig.crash();
        prop_assert_eq!(digest(&rig.head), at_end);
        prop_assert_eq!(mixed::select(&rig.head, TimeRange::ALL), samples);
    }

    #[test]
    fn a_digest_describes_its_entry_whatever_is_applied_before_it_is_computed(
        steps in prop::collection::vec(mixed::step(), 2..16),
        cut: prop::sample::Index,
    ) {
        let commands = commands_of(&steps);
        let (before, during) = commands.split_at(cut.index(commands.len() + 1));
        let mut prompt = TestHead::new();
        apply_all(&mut prompt, before);
        prompt.apply(encode_digest());
        let mut late = TestHead::new();
        apply_all(&mut late, before);
        let (index, command) = prompt.log.last().unwrap().clone();
        late.head.apply(index, &command);
        late.log.push((index, command));
        let work = late.head.take_background_work().unwrap();
        apply_all(&mut late, during);
        prop_assert_eq!(late.head.last_digest(), None);
        work();
        prop_assert_eq!(late.head.last_digest(), prompt.head.last_digest());
    }
}

#[test]
fn commands_wait_for_no_record_of_a_series() {
    let waited_bytes = |count| {
        let mut rig = TestHead::new();
        rig.apply(scrape(count, BASE_MS));
        rig.checkpoint();
        rig.apply(scrape(count, BASE_MS + 15_000));
        let mut batch: StateBatch = rig.store.batch();
        drop(rig.head.checkpoint(&mut batch));
        batch.bytes()
    };
    assert_eq!(waited_bytes(8_000), waited_bytes(1_000));
}

#[test]
fn sealed_chunks_wait_for_a_blocked_store_only_within_their_budget() {
    let mut rig = TestHead::new();
    let mut blocked = Vec::new();
    let mut peak_bytes = 0;
    // Each scrape is in the next window, so it seals all chunks.
    for window in 0..12 {
        let at_ms = BASE_MS + window * crate::sealed_chunks::WINDOW_MS;
        rig.head.apply(window.cast_unsigned() + 1, &scrape(10_000, at_ms));
        blocked.extend(rig.head.take_background_work());
        if peak_bytes <= 2 * SPILL_BYTES {
            assert_eq!(rig.store.size_bytes(Column::Chunks), 0, "the command has waited");
        }
        peak_bytes = peak_bytes.max(unstored_bytes(&rig.head));
    }
    assert!(peak_bytes <= rig.head.read().spill_budget_bytes(), "{peak_bytes}");
    assert!(!blocked.is_empty() && rig.store.size_bytes(Column::Chunks) > 0);
    let samples = rig.read(&[Matcher::equal("id", "7")], TimeRange::ALL);
    assert_eq!(samples.values().map(BTreeMap::len).sum::<usize>(), 12);
    blocked.into_iter().for_each(|work| work());
    rig.checkpoint();
    assert_eq!(unstored_bytes(&rig.head), 0);
    rig.crash();
    assert_eq!(rig.read(&[Matcher::equal("id", "7")], TimeRange::ALL), samples);
}

#[test]
fn eviction_lets_commands_in_and_skips_the_pages_that_they_change() {
    const PAGES: u64 = 70;
    let mut rig = TestHead::new();
    rig.apply(scrape(PAGES * 256, BASE_MS));
    (0..2).for_each(|_| rig.checkpoint());
    let now_ms = BASE_MS + 2 * IDLE_MS_MIN;
    rig.head.set_present(now_ms);
    rig.apply(encode_seal_pages(&rig.head.idle_pages(IDLE_MS_MIN)));
    rig.head.finish_checkpoint(write_checkpoint(&rig.head), || {});
    let last = labels(&[("__name__", "m"), ("id", &(PAGES * 256 - 1).to_string())]);
    let head = Arc::clone(&rig.head);
    let mut evicted_pages = Vec::new();
    head.evict_in_steps(|| {
        evicted_pages.push(head.stats().evicted_series / 256);
        rig.write(&[(last.clone(), now_ms, 1)]);
    });
    assert_eq!(evicted_pages, [32, 64, PAGES - 1]);
    assert_eq!(
        rig.read(&[Matcher::equal("__name__", "m")], TimeRange::ALL).len() as u64,
        PAGES * 256
    );
}
