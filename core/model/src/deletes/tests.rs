//! Steps, limits, filters and the encoding of the list.

use proptest::prelude::*;

use super::change::{LIST_BYTES_MAX, RECEIPTS_MAX};
use super::*;
use crate::MatchOp;

fn add(job: &str) -> DeleteChange {
    let selectors = vec![vec![Matcher::equal("job", job)]];
    DeleteChange::Add(Arc::new(Delete::new(
        TenantId::anonymous(),
        selectors,
        TimeRange::new(10, 20),
    )))
}

fn steps(id: u64) -> [DeleteChange; 4] {
    let counts = PurgeCounts { series: 2, samples: 3 };
    [
        DeleteChange::Purge(id),
        DeleteChange::HeadsPurged(id, counts),
        DeleteChange::End(id, ArchivePurge { samples: [5, 6, 7, 8], files: 4 }),
        DeleteChange::Erase(id),
    ]
}

fn after(changes: impl IntoIterator<Item = DeleteChange>) -> DeleteList {
    let mut list = DeleteList::default();
    for change in changes {
        list.apply(&change, 30).unwrap();
    }
    list
}

#[test]
fn steps_can_be_repeated_but_not_skipped() {
    let (mut list, steps) = (after([add("a"), add("a")]), steps(1));
    for (at, step) in steps.iter().enumerate() {
        assert!(steps[at + 1..].iter().all(|later| list.apply(later, 0).is_err()));
        assert_eq!(list.apply(step, 0), Ok(1));
        assert!(steps[..=at].iter().all(|earlier| list.apply(earlier, 0) == Ok(1)));
        assert_eq!(list.version, at as u64 + 2);
    }
}

#[test]
fn undo_and_purge_exclude_each_other() {
    let (undo, purge) = (DeleteChange::Undo(1), DeleteChange::Purge(1));
    let refused = |state| Err(DeleteRefusal::State { id: 1, state });
    assert_eq!(after([add("a"), undo.clone()]).apply(&purge, 0), refused(DeleteState::Undone));
    assert_eq!(after([add("a"), purge]).apply(&undo, 0), refused(DeleteState::Purging));
}

#[test]
fn merges_drop_only_what_was_written_before_the_purge() {
    let (tenant, other) = (TenantId::anonymous(), TenantId::new("other").unwrap());
    let hidden = after([add("a")]);
    assert!(hidden.for_shipment(&tenant, 0).is_empty() && hidden.hidden(&other).is_empty());
    let ranges = |job| hidden.hidden(&tenant).ranges(&Labels::from_pairs([("job", job)]));
    assert_eq!(ranges("a").as_slice(), [TimeRange::new(10, 20)]);
    assert!(ranges("b").is_empty());

    let ended = after([add("a")].into_iter().chain(steps(1)));
    assert!(ended.hidden(&tenant).is_empty() && ended.for_shipment(&other, 0).is_empty());
    assert_eq!([2, 3, 4].map(|at| ended.for_shipment(&tenant, at).is_empty()), [false, true, true]);
}

#[test]
fn old_receipts_are_dropped_and_ended_deletes_are_kept() {
    let first = [add("first")].into_iter().chain(steps(1).into_iter().take(3));
    let list = after(first.chain((2..=300).flat_map(|id| [add("a")].into_iter().chain(steps(id)))));
    assert_eq!(list.deletes.len(), RECEIPTS_MAX + 2);
    assert_eq!([1, 2, 300].map(|id| list.get(id).is_some()), [true, false, true]);
}

#[test]
fn the_list_is_bounded_in_count_and_size() {
    let mut list = after((0..OPEN_DELETES_MAX).map(|job| add(&job.to_string())));
    assert_eq!(list.apply(&add("a"), 0), Err(DeleteRefusal::TooManyOpen));
    let huge = add(&"a".repeat(DELETE_BYTES_MAX));
    assert!(matches!(list.apply(&huge, 0), Err(DeleteRefusal::TooLarge(_))));

    let large = |job: u64| add(&format!("{job:016000}"));
    let mut list = after((0..32).map(large));
    assert_eq!(list.apply(&large(32), 0), Err(DeleteRefusal::ListFull));
    list.apply(&DeleteChange::Undo(1), 0).unwrap();
    assert_eq!(list.apply(&large(32), 0), Ok(33));
    assert!(list.encode().len() <= LIST_BYTES_MAX);
}

#[test]
fn the_encoding_is_stable_and_detects_damage() {
    let selectors = vec![vec![Matcher::new("a", MatchOp::NotRegex, "b.+").unwrap()], Vec::new()];
    let delete = Delete::new(TenantId::new("t").unwrap(), selectors, TimeRange::ALL);
    let delete = Delete { user: "ada".to_owned(), requested_ms: 7, purge_at_ms: 8, ..delete };
    let list = after([add("a"), DeleteChange::Add(Arc::new(delete))].into_iter().chain(steps(1)));
    let bytes = list.encode();
    let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    expect_test::expect_file!["golden_v1.txt"].assert_eq(&hex.concat());
    assert_eq!(DeleteList::decode(&bytes), Ok(list));
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        assert!(DeleteList::decode(&damaged).is_err() && DeleteList::decode(&bytes[..at]).is_err());
    }
}

proptest! {
    #[test]
    fn ranges_behave_like_sets_of_timestamps(
        base in prop::sample::select(vec![i64::MIN, 0, i64::MAX - 19]),
        pairs in prop::collection::vec((0..20_i64, 0..20_i64), 0..6),
        (a, b) in (0..20_i64, 0..20_i64),
    ) {
        let ranges: Vec<_> = pairs.iter().map(|(a, b)| TimeRange::new(base + a, base + b)).collect();
        let deleted: DeletedRanges = ranges.iter().copied().collect();
        let range = TimeRange::new(base + a.min(b), base + a.max(b));
        let (gone, kept): (Vec<i64>, Vec<i64>) =
            (range.start_ms..=range.end_ms).partition(|t| ranges.iter().any(|it| it.contains(*t)));
        prop_assert_eq!(deleted.overlaps(range), !gone.is_empty());
        prop_assert_eq!(deleted.covers(range), kept.is_empty());
        prop_assert!(gone.iter().all(|t| deleted.contains(*t)) && !kept.iter().any(|t| deleted.contains(*t)));
        let remaining = deleted.remaining(range).into_iter().flat_map(|it| it.start_ms..=it.end_ms);
        prop_assert_eq!(remaining.collect::<Vec<_>>(), kept);
    }
}

#[test]
fn missed_deletes_are_held_and_merges_keep_what_is_shipped_afterwards() {
    let tenant = TenantId::anonymous();
    let whole = Delete::new(tenant.clone(), vec![vec![]], TimeRange::ALL);
    let adds = ["known", "purging", "undone", "hidden"].map(add);
    let more = [DeleteChange::Add(Arc::new(whole)), DeleteChange::Purge(2), DeleteChange::Undo(3)];
    let list = after(adds.into_iter().chain(more).chain(steps(5)));
    let held = list.holding_after(1, 40).unwrap();
    let found: Vec<_> =
        held.deletes.iter().map(|it| (it.id, it.is_held(), it.range.end_ms)).collect();
    assert_eq!(
        found,
        [(1, false, 20), (3, false, 20), (4, true, 20), (6, true, 20), (7, true, 30)]
    );
    assert!(!list.for_shipment(&tenant, list.version).is_empty());
    assert!(list.for_shipment(&tenant, held.version).is_empty());
    assert_eq!(list.holding_after(5, 40), None);
}
