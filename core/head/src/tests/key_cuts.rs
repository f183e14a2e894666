//! Splits by key: what each part has afterwards, and where a partition would be cut.

use std::collections::BTreeSet;

use model::machine::ReplicaLocation;
use model::shard::position_of;
use model::{Key, KeyRange, SlotSet};
use proptest::prelude::{ProptestConfig, any, prop, prop_assert, prop_assert_eq, proptest};

use super::blocks::{scrapes, stored_bytes, write_sealed};
use super::*;
use crate::IDLE_MS_MIN;
use crate::command::encode_seal_pages;
use crate::select::metadata;
use crate::split::{Split, SplitEnd};

const FAMILIES: [&str; 6] = ["up", "node_load1", "node_load5", "kube_pod_info", "rpc", "job:rpc"];
const PARTS: [&str; 3] = ["_bucket", "_sum", "_count"];

fn key(name: &str) -> Key {
    Key::of(&TenantId::anonymous(), name)
}

fn samples(name: &str, instances: impl IntoIterator<Item = u32>) -> Vec<Write> {
    let series = |i: u32| labels(&[("__name__", name), ("i", &i.to_string())]);
    instances.into_iter().map(|i| (series(i), BASE_MS, 1)).collect()
}

fn describe(rig: &mut TestHead, family: &str) -> AppliedFrame {
    let record = MetadataRecord { kind: 3, family, help: "Help.", unit: "" };
    rig.apply(metadata_frame(&record)).remove(0)
}

fn families(rig: &TestHead) -> Vec<String> {
    let found = metadata(std::slice::from_ref(&rig.head), &TenantId::anonymous(), None);
    found.into_iter().map(|it| it.family).collect()
}

fn keep(rig: &mut TestHead, region: &Region) {
    let split_entry = rig.head.ownership().split_entry();
    rig.apply(encode_split_end(&SplitEnd { split_entry, epoch: 1, region: region.clone() }));
}

fn sweep(rig: &mut TestHead) {
    rig.apply(encode_forget_foreign(u32::MAX));
    rig.checkpoint();
    while rig.head.unseen_chunks().is_some() {
        rig.head.delete_unseen_chunks().unwrap();
    }
}

/// A head with a histogram for each family and instance, and the metadata of all families.
fn with_histograms(histograms: &[(usize, u32)]) -> TestHead {
    let mut rig = TestHead::new();
    for (family, instance) in histograms {
        let names = PARTS.map(|part| format!("{}{part}", FAMILIES[*family]));
        rig.write(&names.map(|name| samples(&name, [*instance])).concat());
    }
    for family in FAMILIES {
        describe(&mut rig, family);
    }
    rig
}

/// Checkpoints if asked to, restarts, and checks that nothing has changed.
fn restart(rig: &mut TestHead, is_stored: bool) {
    let before = (digest(&rig.head), rig.head.region());
    if is_stored {
        rig.checkpoint();
    }
    rig.crash();
    assert_eq!((digest(&rig.head), rig.head.region()), before);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn each_histogram_and_each_family_ends_in_exactly_one_part(
        histograms in prop::collection::vec((0..FAMILIES.len(), 0..8_u32), 1..20),
        cut in 0..FAMILIES.len() + 2,
        is_stored in any::<[bool; 3]>(),
    ) {
        let cuts = FAMILIES.map(|name| Cut::Key(key(name))).into_iter();
        let cut = cuts.chain([Cut::Key(Key(1)), Cut::Slots]).nth(cut).unwrap();
        let (lower, upper) = Region::all().split(cut).unwrap();
        let whole = with_histograms(&histograms).read(&[], TimeRange::ALL);
        let split = Split { to: PartitionId(4), replicas: Vec::new(), region: upper.clone() };
        let (mut series, mut described) = (Vec::new(), Vec::new());
        for region in [lower, upper] {
            let mut rig = with_histograms(&histograms);
            rig.apply(encode_split(&split));
            restart(&mut rig, is_stored[0]);
            keep(&mut rig, &region);
            restart(&mut rig, is_stored[1]);
            let own = rig.read(&[], TimeRange::ALL);
            rig.apply(encode_forget_foreign(u32::MAX));
            restart(&mut rig, is_stored[2]);
            prop_assert_eq!(&rig.read(&[], TimeRange::ALL), &own);
            let is_own = |it: &Labels| region.contains(position_of(&TenantId::anonymous(), it));
            prop_assert!(own.keys().all(is_own));
            let histogram = |it: &Labels| {
                (model::shard::family(it.metric_name()).to_owned(), it.get("i").map(str::to_owned))
            };
            let distinct: BTreeSet<_> = own.keys().map(histogram).collect();
            prop_assert_eq!(distinct.len() * PARTS.len(), own.len());
            let own_families = families(&rig);
            for family in FAMILIES {
                let is_kept = own_families.iter().any(|own| own == family);
                prop_assert_eq!(describe(&mut rig, family).is_elsewhere, !is_kept);
            }
            series.extend(own);
            described.extend(own_families);
        }
        series.sort();
        prop_assert_eq!(series, Vec::from_iter(whole));
        described.sort();
        prop_assert_eq!(described, Vec::from_iter(BTreeSet::from(FAMILIES)));
    }
}

#[test]
fn a_partition_that_keeps_only_key_0_has_no_series_and_takes_none() {
    let mut rig = TestHead::new();
    write_sealed(&mut rig, &scrapes(0..30, 0..50));
    describe(&mut rig, "m0");
    keep(&mut rig, &Region::all().split(Cut::Key(Key(1))).unwrap().0);
    assert_eq!((rig.head.active_series(), rig.head.median_key()), (0, None));
    sweep(&mut rig);
    restart(&mut rig, true);
    let stats = rig.head.stats();
    assert_eq!([stats.series, stats.pairs, stats.samples, stats.sealed_bytes], [0; 4]);
    assert_eq!((rig.head.series_of(&TenantId::anonymous()), families(&rig).len()), (0, 0));
    assert!(rig.write(&samples("up", [0])).is_elsewhere);
}

#[test]
fn the_size_of_a_window_is_measured_because_metrics_differ() {
    let names = if key("a") < key("b") { ["a", "b"] } else { ["b", "a"] };
    let (lower, upper) = Region::all().split(Cut::Key(key(names[1]))).unwrap();
    let dense = (0..400).flat_map(|tick: u32| {
        let (t, bits) = (BASE_MS + i64::from(tick) * 15_000, f64::from(tick).sqrt().to_bits());
        samples(names[0], 0..20).into_iter().map(move |(series, ..)| (series, t, bits))
    });
    let mut written: Vec<Write> = dense.chain(samples(names[1], 0..20)).collect();
    written.sort();
    for (region, is_compacted) in [(&lower, false), (&lower, true), (&upper, false), (&upper, true)]
    {
        let mut rig = TestHead::new();
        write_sealed(&mut rig, &written);
        rig.compact_windows(|_| is_compacted);
        keep(&mut rig, region);
        sweep(&mut rig);
        let (stored, reported) = (stored_bytes(&rig), rig.head.stats().sealed_bytes);
        assert!(reported.abs_diff(stored) < stored / 4, "{reported} for {stored}");
    }
}

#[test]
fn the_median_ignores_series_that_have_left() {
    let mut names = FAMILIES;
    names.sort_by_key(|name| key(name));
    let mut rig = TestHead::new();
    assert_eq!((rig.head.median_key(), rig.head.active_series()), (None, 0));
    for (name, count) in names.into_iter().zip([10, 10, 10, 10, 20, 60]) {
        rig.write(&samples(name, 0..count));
    }
    let below = |head: &Head| {
        head.median_key().map(|cut| names.iter().filter(|name| key(name) < cut).count())
    };
    let counts = |head: &Head| (head.active_series(), head.series_of(&TenantId::anonymous()));
    assert_eq!((below(&rig.head), counts(&rig.head)), (Some(5), (120, 120)));
    keep(&mut rig, &Region::all().split(Cut::Key(key(names[5]))).unwrap().0);
    assert_eq!((below(&rig.head), counts(&rig.head)), (Some(3), (60, 0)));
    rig.apply(encode_forget_foreign(u32::MAX));
    assert_eq!((below(&rig.head), counts(&rig.head)), (Some(3), (60, 60)));
}

#[test]
fn a_sample_finds_the_median_of_series_that_alternate() {
    let mut rig = TestHead::new();
    for i in 0..4096 {
        rig.write(&[samples("a", [i]), samples("b", [i])].concat());
    }
    let cut = rig.head.median_key().unwrap();
    assert_ne!(key("a") < cut, key("b") < cut);
}

#[test]
fn commands_with_a_key_range_are_a_disk_contract() {
    let keys = KeyRange { first: Key(0x0102), last: Key(u64::MAX) };
    let region = Region::new(keys, SlotSet::range(0, 0x7fff));
    let band: [&[u8]; 4] =
        [&[255, 255, 1, 0, 0, 0], &[2, 1, 0, 0, 0, 0, 0, 0], &[255; 8], &[1, 0, 0, 0, 255, 127]];
    let replicas = vec![ReplicaLocation { id: 9, node: 2 }];
    let split = Split { to: PartitionId(4), replicas, region: region.clone() };
    let fields = vec![1, 10, 4, 0, 0, 0, 1, 0, 9, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0];
    let begin = [fields, band.concat()].concat();
    assert_eq!(encode_split(&split), begin);
    let end = [vec![1, 11, 1, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0], band.concat()].concat();
    assert_eq!(
        encode_split_end(&SplitEnd { split_entry: 1, epoch: 5, region: region.clone() }),
        end
    );
    let mut rig = TestHead::new();
    rig.apply(begin);
    assert_eq!(rig.head.ownership().split.map(|current| current.split), Some(split));
    rig.apply(end);
    assert_eq!(rig.head.region(), Some(region));
}

#[test]
fn a_quiet_partition_evicts_its_series_by_the_samples_of_others() {
    let mut rig = TestHead::new();
    rig.write(&samples("up", 0..300));
    rig.checkpoint();
    describe(&mut rig, "up");
    rig.checkpoint();
    assert!(rig.head.idle_pages(IDLE_MS_MIN).is_empty());
    rig.head.set_present(BASE_MS + IDLE_MS_MIN + 1);
    let (pages, before) = (rig.head.idle_pages(IDLE_MS_MIN), rig.read(&[], TimeRange::ALL));
    rig.apply(encode_seal_pages(&pages));
    rig.checkpoint();
    assert_eq!(rig.head.active_series(), 300 - 256);
    assert_eq!(rig.read(&[], TimeRange::ALL), before);
}
