//! Sorting gives the same series within any limits, and its work is linear unless the disk is full.

use std::path::Path;
use std::sync::LazyLock;

use head::testing::{BASE_MS, TestHead, WHOLE_SPAN, closed_series, labels};
use proptest::prelude::{ProptestConfig, proptest};

use super::*;

const DAY: Day = Day::of(BASE_MS + 1);

/// More series than a head returns at a time.
static LARGE: LazyLock<TestHead> = LazyLock::new(|| head_with(40_000));

/// A head with series in no order.
fn head_with(count: u32) -> TestHead {
    let series = |i: u32| {
        let name = (i % 7).to_string();
        let id = (i * 7_919 % count).to_string();
        (labels(&[("__name__", &name), ("id", &id)]), BASE_MS + 1, 0)
    };
    let mut rig = TestHead::new();
    let all: Vec<_> = (0..count).map(series).collect();
    all.chunks(100).for_each(|part| _ = rig.write(part));
    rig
}

fn limits(memory_bytes: usize, directory: &Path, disk_bytes: u64) -> SortLimits {
    SortLimits { memory_bytes, directory: directory.to_owned(), disk_bytes }
}

/// Checks the series and the memory. Returns the number of label sets that were built for each series.
fn sort(head: &Head, limits: &SortLimits, wanted: usize) -> f64 {
    let mut expected = closed_series(head, DAY).unwrap();
    expected.sort_by(compare);
    let mut sorted = SortedSeries::new(DAY, WHOLE_SPAN, limits.clone());
    let mut found = Vec::new();
    while !sorted.is_done() {
        found.extend_from_slice(sorted.next(head, wanted).unwrap());
        let merged = sorted.merge.iter().flat_map(|cursor| match &cursor.rest {
            Run::Memory(series) => series.as_slice(),
            Run::File(_) => &[],
        });
        let in_memory = sorted.pass.iter().flat_map(|pass| &pass.run).chain(merged);
        assert!(in_memory.map(bytes_of).sum::<usize>() <= limits.run_bytes());
    }
    assert!(found == expected);
    assert_eq!(sorted.count(), expected.len());
    sorted.label_sets() as f64 / expected.len() as f64
}

#[test]
fn at_most_two_label_sets_are_built_for_each_series_at_any_size() {
    let directory = tempfile::tempdir().unwrap();
    let limits = limits(128 << 10, directory.path(), u64::MAX);
    assert_eq!(sort(&head_with(500).head, &limits, 256), 1.0);
    for count in [1_000, 8_000] {
        let built = sort(&head_with(count).head, &limits, 256);
        assert!(built > 1.0 && built <= 2.0, "{built} for each of {count} series");
    }
}

#[test]
fn a_full_or_failing_disk_only_takes_more_passes() {
    let directory = tempfile::tempdir().unwrap();
    let rig = head_with(3_000);
    for limits in [
        limits(128 << 10, directory.path(), 0),
        limits(128 << 10, directory.path(), 50_000),
        limits(128 << 10, &directory.path().join("missing"), u64::MAX),
    ] {
        assert!(sort(&rig.head, &limits, 256) > 2.0, "{limits:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    #[ignore = "slow"]
    fn runs_are_as_if_all_were_sorted_at_once(
        memory_bytes in 400_000_usize..6_000_000,
        disk_bytes in 0_u64..3_000_000,
        wanted in 1_usize..900,
    ) {
        let directory = tempfile::tempdir().unwrap();
        sort(&LARGE.head, &limits(memory_bytes, directory.path(), disk_bytes), wanted);
    }
}
