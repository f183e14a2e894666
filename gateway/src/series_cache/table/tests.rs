//! The table against a map, and what it keeps when it is full.

use std::collections::HashMap;
use std::time::Duration;

use proptest::prelude::{
    Just, Strategy, any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest,
};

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
    Relearn,
    Forget(u16),
    Wait(Duration),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..400_u32, 0..4_u16, any::<u32>()).prop_map(|(k, p, s)| Step::Insert(k, p, s)),
        6 => (0..400_u32).prop_map(Step::Find),
        2 => Just(Step::Relearn),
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
        let (mut table, mut model) = (Table::new(max, next_sweep), HashMap::<u32, SeriesLocation>::new());
        let mut sweeps = HashMap::<u32, u8>::new();
        for step in steps {
            match step {
                Step::Insert(k, p, s) => {
                    table.insert(key(k), location(p, s));
                    if model.len() < max || model.contains_key(&k) {
                        model.insert(k, location(p, s));
                        sweeps.insert(k, 0);
                    }
                }
                Step::Find(k) => {
                    prop_assert_eq!(table.find(key(k)), model.get(&k).copied());
                    sweeps.insert(k, 0);
                }
                Step::Relearn => table.count_return(),
                Step::Forget(position) => {
                    table.retain(|p| p != position);
                    model.retain(|_, location| location.position != position);
                }
                Step::Wait(time) => {
                    let before = model.len();
                    now += time;
                    let (is_due, evicted) = (now >= next_sweep, table.sweep(now, None));
                    let has = |k: u32| table.seek(key(k)).is_some_and(|at| table.slots[at].is_used);
                    let in_use = model.keys().filter(|k| sweeps[*k] == 0).count();
                    let youngest_gone = model.keys().filter(|k| !has(**k)).map(|k| sweeps[k]).min();
                    model.retain(|k, _| has(*k));
                    prop_assert_eq!(evicted, before - model.len());
                    let limit = youngest_gone.unwrap_or(u8::MAX);
                    prop_assert!(limit > u8::from(!is_due));
                    prop_assert!(model.keys().all(|k| sweeps[k] < limit));
                    if is_due {
                        next_sweep = now + SWEEP_INTERVAL;
                        prop_assert!(model.len() <= in_use * KEPT_PER_HIT_MAX);
                        prop_assert!(model.keys().all(|k| sweeps[k] < IDLE_INTERVALS_MAX));
                        for count in sweeps.values_mut() {
                            *count = count.saturating_add(1);
                        }
                    }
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

#[test]
fn an_idle_entry_stays_for_two_hours_unless_its_room_is_needed() {
    let start = Instant::now();
    let after_sweeps = |sweeps: u32| {
        let mut table = Table::new(8, start);
        table.insert(key(0), location(0, 0));
        for sweep in 0..sweeps {
            table.insert(key(1), location(0, 1));
            table.count_return();
            table.sweep(start + SWEEP_INTERVAL * sweep, None);
        }
        table
    };
    assert_eq!([12, 13].map(|sweeps| after_sweeps(sweeps).size().entries), [2, 1]);
    let mut table = after_sweeps(2);
    for i in 2..9 {
        table.sweep(start + SWEEP_INTERVAL, None);
        table.insert(key(i), location(0, i));
    }
    assert!((0..9).all(|i| table.find(key(i)).is_some() == (i > 0)));
}

#[test]
fn idle_entries_stay_only_while_series_return() {
    let start = Instant::now();
    let mut table = Table::new(1_000, start);
    for i in 0..100 {
        table.insert(key(i), location(0, i));
    }
    assert_eq!(table.sweep(start, None), 0);
    // The series in use, how many of them are learned again, and how many entries the sweep forgets.
    let intervals = [(0..80, 10, 0), (10..90, 0, 0), (1..81, 0, 20)];
    for (sweep, (in_use, relearned, evicted)) in (1_u32..).zip(intervals) {
        assert_eq!(in_use.filter_map(|i| table.find(key(i))).count(), 80);
        for _ in 0..relearned {
            table.count_return();
        }
        assert_eq!(table.sweep(start + SWEEP_INTERVAL * sweep, None), evicted, "{sweep}");
    }
}
