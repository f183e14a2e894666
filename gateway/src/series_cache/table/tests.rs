//! The table against a map, and what it keeps when it is full.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use proptest::prelude::{Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};

use super::*;
use crate::series_cache::sweep_timer::SWEEP_INTERVAL;

fn location(position: u16, series: u32) -> SeriesLocation {
    SeriesLocation { position, series: SeriesRef(series) }
}

/// A key as xxh3 would make it.
fn key(i: u32) -> Key {
    let hash = xxhash_rust::xxh3::xxh3_128(&i.to_le_bytes()).to_le_bytes();
    [0, 1, 2].map(|word| u32::from_le_bytes(hash.as_chunks::<4>().0[word]))
}

#[derive(Debug, Clone)]
enum Step {
    Insert(u32, u16, u32),
    Find(u32),
    Forget(u16),
    Wait(Duration),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..400_u32, 0..4_u16, any::<u32>()).prop_map(|(k, p, s)| Step::Insert(k, p, s)),
        6 => (0..400_u32).prop_map(Step::Find),
        1 => (0..4_u16).prop_map(Step::Forget),
        1 => (0..8_u64).prop_map(|minutes| Step::Wait(Duration::from_mins(minutes))),
    ]
}

proptest! {
    #[test]
    fn a_table_is_a_map_with_a_limit_that_forgets_idle_entries(
        steps in prop::collection::vec(step(), 0..600),
        max in prop_oneof![1..20_usize, 20..400_usize],
    ) {
        let (mut now, mut next_sweep) = (Instant::now(), Instant::now());
        let (mut table, mut model) = (Table::new(max, next_sweep), HashMap::new());
        let mut used = HashSet::new();
        for step in steps {
            match step {
                Step::Insert(k, p, s) => {
                    table.insert(key(k), location(p, s));
                    if model.len() < max || model.contains_key(&k) {
                        model.insert(k, location(p, s));
                        used.insert(k);
                    }
                }
                Step::Find(k) => {
                    prop_assert_eq!(table.find(key(k)), model.get(&k).copied());
                    used.insert(k);
                }
                Step::Forget(position) => {
                    table.retain(|p| p != position);
                    model.retain(|_, location| location.position != position);
                }
                Step::Wait(time) => {
                    let before = model.len();
                    now += time;
                    if now >= next_sweep {
                        next_sweep = now + SWEEP_INTERVAL;
                        model.retain(|k, _| used.contains(k));
                        used.clear();
                    }
                    prop_assert_eq!(table.sweep(now, None), before - model.len());
                }
            }
            prop_assert_eq!(table.size().entries, model.len());
        }
    }
}

#[test]
fn an_entry_costs_at_most_32_bytes_at_every_size() {
    let mut table = Table::new(1 << 20, Instant::now());
    for i in 0..50_000 {
        table.insert(key(i), location(0, i));
        let CacheSize { entries, bytes } = table.size();
        if entries > 1_000 {
            assert!(bytes <= entries * 32, "{bytes} bytes for {entries} entries");
        }
    }
}

#[test]
fn the_memory_of_forgotten_entries_is_given_back() {
    let now = Instant::now();
    let mut table = Table::new(1 << 20, now);
    for i in 0..10_000 {
        table.insert(key(i), location(0, i));
    }
    assert_eq!(table.sweep(now, None), 0);
    assert_eq!((0..1_000).filter_map(|i| table.find(key(i))).count(), 1_000);
    assert_eq!(table.sweep(now + SWEEP_INTERVAL, None), 9_000);
    assert_eq!(table.size(), CacheSize { entries: 1_000, bytes: 30_000 });
}

#[test]
fn a_removal_keeps_the_other_entries() {
    // Two neighboring homes, at both ends of the table.
    let key = |i: u32| [if i.is_multiple_of(2) { u32::MAX } else { 0 }, i, 0];
    for removed in 0..=12 {
        let mut table = Table::new(100, Instant::now());
        table.remove(key(removed));
        for i in 0..12 {
            table.insert(key(i), location(0, i));
        }
        table.remove(key(removed));
        for i in 0..12 {
            assert_eq!(table.find(key(i)), (i != removed).then_some(location(0, i)));
        }
        assert_eq!(table.size().entries, if removed < 12 { 11 } else { 12 });
    }
}
