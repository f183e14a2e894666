//! What partitions know, compared with the records of merges. The compactor's tests have tables that lose commits.

use model::clock::ManualClock;

use super::*;
use crate::hand_over::DayStep;
use crate::merges::{DayPlan, MergePlan};
use crate::testing::empty_archive;

fn gap(first: i64, last: i64) -> ArchiveGap {
    ArchiveGap { first: Day(first), last: Day(last), tenant: None }
}

/// An archive with a merge for each of these days.
async fn archive(days: &[i64]) -> ArchiveGaps {
    let gaps = ArchiveGaps::new(empty_archive(), Arc::new(ManualClock::new(0)));
    let mut newest = None;
    for day in days.iter().copied().map(Day) {
        let step = ArchiveStep::Day(DayStep::new(day));
        newest = Some(gaps.merges.append(newest.as_ref(), step).await.unwrap().merge);
    }
    gaps
}

fn handed_over(merge: u64, left: i64, late_merges: &[(i64, u64)]) -> HandedOver {
    let late_merges = late_merges.iter().map(|(day, merge)| (Day(*day), *merge)).collect();
    HandedOver { merge, left: Day(left), reach_ms: TimestampMs::MIN, late_merges }
}

#[tokio::test]
async fn exactly_the_days_of_lost_merges_are_recorded_and_their_numbers_are_not_reused() {
    for (known, expected, newest) in [
        (handed_over(3, 11, &[(10, 3)]), vec![], (3, 12)),
        (handed_over(3, 12, &[]), vec![], (3, 12)),
        // Partitions still have the day of the lost merge.
        (handed_over(4, 12, &[]), vec![], (5, 12)),
        (handed_over(6, 14, &[]), vec![gap(13, 14)], (7, 14)),
        (handed_over(2, 14, &[]), vec![gap(13, 14)], (4, 14)),
        (handed_over(4, 11, &[(9, 2), (10, 4)]), vec![gap(10, 10)], (5, 12)),
        (handed_over(8, 13, &[(7, 6), (13, 7), (14, 8)]), vec![gap(7, 7), gap(13, 13)], (9, 13)),
    ] {
        let (gaps, expected) = (archive(&[10, 11, 12]).await, BTreeSet::from_iter(expected));
        assert_eq!(gaps.catch_up(&known).await.unwrap(), expected, "{known:?}");
        assert_eq!(gaps.catch_up(&known).await.unwrap(), BTreeSet::new(), "{known:?}");
        assert_eq!(gaps.find().await.unwrap(), expected, "{known:?}");
        let merges = gaps.merges.finished_after(0).await.unwrap();
        assert_eq!(position(merges.last()), (newest.0, Day(newest.1)), "{known:?}");
        assert_eq!(gaps.accept().await.unwrap(), expected);
        assert_eq!(gaps.catch_up(&known).await.unwrap(), BTreeSet::new(), "{known:?}");
        assert_eq!(gaps.find().await.unwrap(), BTreeSet::new());
    }
}

#[tokio::test]
async fn a_merge_that_is_under_way_ends_first_and_the_gap_is_recorded_meanwhile() {
    let gaps = archive(&[10]).await;
    let plan = MergePlan::Day(DayPlan::new(2, Day(11)));
    gaps.merges.begin(plan).await.unwrap();
    let failure = gaps.catch_up(&handed_over(5, 13, &[])).await.unwrap_err();
    assert_eq!(failure.id, "err-varve-archive-conflict");
    assert_eq!(gaps.recorded().await.unwrap(), BTreeSet::from([gap(11, 13)]));
    assert_eq!(gaps.merges.finished(2).await.unwrap(), None);
}

#[tokio::test]
async fn nothing_is_written_to_a_folder_that_is_not_mounted() {
    let store = ArchiveStore::in_memory();
    let gaps = ArchiveGaps::new(store, Arc::new(ManualClock::new(0)));
    let failure = gaps.catch_up(&handed_over(5, 13, &[])).await.unwrap_err();
    assert_eq!(failure.id, "err-varve-archive-gone");
    assert_eq!(gaps.store.objects().list(None).count().await, 0);
}

#[tokio::test]
async fn names_are_those_of_the_manual() {
    let tenant = Some(TenantId::new("a_b*").unwrap());
    for (gap, path, text) in [
        (gap(20_777, 20_779), "gaps/v1_2026-11-20_2026-11-22_", "2026-11-20 to 2026-11-22"),
        (gap(Day::NONE.0, 20_779), "gaps/v1_none_2026-11-22_", "all days up to 2026-11-22"),
        (
            ArchiveGap { tenant, ..gap(20_779, 20_779) },
            "gaps/v1_2026-11-22_2026-11-22_a_b%2A",
            "2026-11-22 of tenant a_b*",
        ),
    ] {
        assert_eq!((path_of(&gap).as_ref(), gap.to_string().as_str()), (path, text));
        let (gaps, written) = (archive(&[]).await, BTreeSet::from([gap]));
        gaps.record(&written).await.unwrap();
        assert_eq!(gaps.recorded().await.unwrap(), written);
    }
}

#[tokio::test]
async fn a_lost_import_of_days_that_were_never_handed_over_is_a_gap() {
    let (gaps, reach_ms) = (archive(&[10]).await, Day(12).end_ms() - 1);
    let known = HandedOver { reach_ms, ..handed_over(3, 9, &[(12, 2), (11, 3)]) };
    assert_eq!(gaps.catch_up(&known).await.unwrap(), BTreeSet::from([gap(11, 12)]));
    let newest = gaps.merges.newest().await.unwrap().unwrap();
    assert_eq!((newest.archived, newest.reach_ms), (Day(10), reach_ms));
}
