//! Cached chunks save reads of the store, and never change a result.

use std::collections::BTreeSet;

use proptest::prelude::{ProptestConfig, prop, prop_assert_eq, proptest};

use super::*;
use crate::testing::load;

const TICK_MS: i64 = 1_000;

fn write(rig: &mut TestHead, series: usize, ticks: impl Iterator<Item = i64>) {
    let labels = load(0, series);
    let samples: Vec<Write> = ticks.map(|i| (labels.clone(), BASE_MS + i * TICK_MS, 0)).collect();
    rig.write(&samples);
}

/// The number of samples that the first two series have from a tick on, in a scan of all series.
fn counts(rig: &TestHead, from: i64) -> [usize; 2] {
    let found = rig.read(&[], TimeRange::new(BASE_MS + from * TICK_MS, TimestampMs::MAX));
    [0, 1].map(|series| found.get(&load(0, series)).map_or(0, BTreeMap::len))
}

#[test]
fn only_a_series_that_has_stored_another_chunk_is_read_again() {
    let mut rig = TestHead::new();
    (0..12).for_each(|series| write(&mut rig, series, 0..130));
    rig.spill();
    assert_eq!(counts(&rig, 0), [130, 130]);
    // From now on, only the cache has the first chunks.
    let mut batch = rig.store.batch();
    for series in 0..2 {
        batch.delete(Column::Chunks, &ChunkKey::new(series, BASE_MS).encode(STID));
    }
    rig.store.write(batch).unwrap();
    write(&mut rig, 0, 130..250);
    assert_eq!(counts(&rig, 0), [250, 130]);
    rig.spill();
    assert_eq!(counts(&rig, 0), [250 - 120, 130]);
    assert_eq!(counts(&rig, 10), [250 - 120, 120]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn reads_between_writes_find_every_sample(
        steps in prop::collection::vec((0..12_u8, 0..2_usize, 1..130_i64, 0..600_i64), 1..30),
    ) {
        let mut rig = TestHead::new();
        let mut written = [BTreeSet::<i64>::new(), BTreeSet::new()];
        for (action, series, count, from) in steps {
            let newest = written[series].last().copied().unwrap_or(0);
            // In-order samples have even ticks, and late ones have odd ticks.
            let mut ticks: Vec<i64> = Vec::new();
            match action {
                0 => rig.crash(),
                1 => _ = rig.compact(),
                2 => ticks.extend((1..newest).rev().step_by(2).take(70)),
                3..=6 => rig.spill(),
                _ => ticks.extend((1..=count).map(|i| newest + 2 * i)),
            }
            if !ticks.is_empty() {
                write(&mut rig, series, ticks.iter().copied());
            }
            written[series].extend(ticks);
            let expected = written.each_ref().map(|ticks| ticks.range(from..).count());
            prop_assert_eq!(counts(&rig, from), expected);
        }
    }
}
