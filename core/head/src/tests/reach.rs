//! After the receipt of an import, a head is complete only after the newest imported sample.

use model::Day;
use model::closed_days::{ClosedDays, Receipt};
use promql::fragment::{Fragment, Selector, Window};
use promql::grid::Grid;

use super::closed::first_day_leaves;
use super::*;
use crate::select::RemainingFragment;
use crate::split::{Split, SplitEnd};

const REACH_MS: TimestampMs = BASE_MS + 1_000;

fn receipt(reach_ms: TimestampMs) -> Vec<u8> {
    encode_receipt(&Receipt { merge: 1, generation: 1, reach_ms, ..Receipt::default() })
}

fn complete_since_ms(head: &Head) -> TimestampMs {
    let (selector, window) = (Selector::new(vec![]), Window::Instant { lookback_ms: 1 });
    let fragment = Fragment::new(TenantId::anonymous(), Grid::instant(BASE_MS), selector, window);
    RemainingFragment::new(head, &fragment, None).complete().start_ms
}

#[test]
fn the_reach_only_rises_survives_a_restart_and_counts_until_its_day_has_left() {
    let mut rig = TestHead::new();
    rig.write(&[(labels(&[("__name__", "up")]), BASE_MS + 1, 1)]);
    rig.apply(encode_close(BASE_MS + 7_200_000));
    rig.apply(receipt(TimestampMs::MIN));
    assert_eq!(complete_since_ms(&rig.head), TimestampMs::MIN);
    for reach_ms in [REACH_MS, REACH_MS - 1, TimestampMs::MIN] {
        rig.apply(receipt(reach_ms));
        let before = digest(&rig.head);
        rig.checkpoint();
        rig.crash();
        assert_eq!((complete_since_ms(&rig.head), digest(&rig.head)), (REACH_MS + 1, before));
        assert_eq!(rig.read(&[], TimeRange::ALL).len(), 1, "nothing leaves");
    }
    first_day_leaves(&mut rig);
    assert_eq!(complete_since_ms(&rig.head), Day::of(REACH_MS).end_ms() + 1);
}

#[test]
fn a_partition_that_forgets_its_archive_is_complete_and_keeps_its_late_samples() {
    let mut rig = TestHead::new();
    rig.write(&[(labels(&[("__name__", "up")]), BASE_MS + 1, 1)]);
    first_day_leaves(&mut rig);
    rig.write(&[(labels(&[("__name__", "late")]), BASE_MS + 2, 1)]);
    // Seals the late sample.
    rig.apply(encode_close(BASE_MS + 7_200_000));
    let before = rig.read(&[], TimeRange::ALL).len();
    assert!(before > 0 && complete_since_ms(&rig.head) > BASE_MS);
    rig.apply(crate::command::encode_forget_archive());
    rig.checkpoint();
    rig.crash();
    assert_eq!(complete_since_ms(&rig.head), TimestampMs::MIN);
    assert_eq!(rig.read(&[], TimeRange::ALL).len(), before);
}

#[test]
fn the_reach_is_in_the_digest_and_in_both_halves_of_a_split() {
    let (stays, leaves) = halves();
    let split = Split { to: PartitionId(4), replicas: Vec::new(), region: leaves.clone() };
    for (partition, region) in [(PARTITION, stays), (split.to, leaves)] {
        let [one, other] = [REACH_MS, REACH_MS + 1].map(|reach_ms| {
            let head = Head::restore(partition, STID, Arc::new(MemoryState::default())).unwrap();
            head.apply(1, &receipt(reach_ms));
            head.apply(2, &encode_split(&split));
            head.apply(
                3,
                &encode_split_end(&SplitEnd { split_entry: 2, epoch: 1, region: region.clone() }),
            );
            assert_eq!(complete_since_ms(&head), reach_ms + 1);
            digest(&head)
        });
        assert_ne!(one, other);
    }
}

#[test]
fn only_a_higher_reach_invalidates_cached_steps_and_only_up_to_it() {
    let mut rig = TestHead::new();
    rig.apply(receipt(REACH_MS - 1));
    for expected in [[TimestampMs::MIN, TimestampMs::MAX], [TimestampMs::MAX; 2]] {
        let entry = rig.head.read().counters.applied;
        rig.apply(receipt(REACH_MS));
        let unchanged =
            |start_ms| rig.head.read().unchanged_before(&TenantId::anonymous(), start_ms, entry);
        assert_eq!([REACH_MS, REACH_MS + 1].map(unchanged), expected);
    }
}

#[test]
fn the_bytes_are_those_of_the_manual() {
    let (reach, old) = ([2, 1, 0, 0, 0, 0, 0, 0], receipt(TimestampMs::MIN));
    assert_eq!(old[..2], [1, 15]);
    assert_eq!(receipt(0x102), [&[1, 24][..], &reach, &old[2..]].concat());
    let [old, new] = [TimestampMs::MIN, 0x102].map(|reach_ms| {
        let (mut closed, mut bytes) = (ClosedDays::default(), Vec::new());
        closed.receive(&Receipt { reach_ms, ..Receipt::default() });
        closed.encode(&mut bytes);
        bytes
    });
    assert_eq!(new, [&old[..], &reach].concat());
}
