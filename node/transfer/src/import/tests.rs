//! The parts of an import that need no cluster.

use std::sync::Arc;

use archive::imports::Overlap;
use archive::raw::{DayBuffer, DaySamples, compare_series};
use model::histogram::ResetHint;
use model::rollup::HistogramRollup;
use model::{Histogram, Labels, Matcher, Rollup, Tier, TimeRange};
use proptest::prelude::*;

use super::conflicts::{CONFLICTING, DIFFERING, REPEATED};
use super::join::{DayJoin, JoinedSeries, roll_up};
use super::plan::{piece_id, units_by_day};
use super::*;
use crate::source::SeriesSink;

const DAY: Day = Day(20_000);
const START_MS: i64 = DAY.previous().end_ms();
const HOUR_MS: i64 = 3_600_000;
const NOW_MS: i64 = START_MS + 240 * HOUR_MS;

/// From `metric a=1 b=2`.
fn labels(text: &str) -> Labels {
    Labels::from_pairs(
        text.split_whitespace().map(|it| it.split_once('=').unwrap_or(("__name__", it))),
    )
}

fn options() -> ImportOptions {
    ImportOptions {
        selectors: vec![],
        range: TimeRange::ALL,
        labels: Labels::empty(),
        normalizes_le: false,
        relabel: Arc::new([]),
        replica_labels: vec!["replica".to_owned()],
        overlap: Overlap::Fill,
        work_directory: std::env::temp_dir(),
        skips_damaged: false,
        repeats: false,
        verifies: false,
    }
}

fn file(tier: Tier, external: &str) -> SourceUnit {
    SourceUnit { id: "a".into(), name: "a".into(), range: None, tier, labels: labels(external) }
}

fn block(tier: Tier, external: &str, start_h: i64, end_h: i64) -> SourceUnit {
    let start_ms = START_MS + i64::from(tier != Tier::Raw);
    let range = TimeRange::new(start_ms + start_h * HOUR_MS, start_ms + end_h * HOUR_MS - 1);
    SourceUnit { range: Some(range), ..file(tier, external) }
}

fn buffer<V: Clone>(offsets_ms: impl IntoIterator<Item = i64>, value: V) -> DayBuffer<V> {
    let timestamps_ms: Vec<i64> = offsets_ms.into_iter().map(|ms| START_MS + ms).collect();
    DayBuffer { values: vec![value; timestamps_ms.len()], timestamps_ms, starts_ms: vec![] }
}

/// Spills a unit of the source, or Varve's samples without a number.
fn spill(
    unit: &SourceUnit,
    number: Option<usize>,
    read: impl FnOnce(&mut dyn SeriesSink),
) -> SpilledUnit {
    let (options, directory) = (options(), tempfile::tempdir().unwrap());
    let work = WorkDirectory::create(directory.path()).unwrap();
    let mut sink = UnitSink::new(&work, unit, None, &|_| true);
    if let Some(number) = number {
        sink = sink.of_source(number, &options, NOW_MS);
    }
    read(&mut sink);
    sink.finish(Ok(())).unwrap()
}

fn spill_up(external: &str, number: Option<usize>, samples: &DayBuffer<f64>) -> SpilledUnit {
    spill(&file(Tier::Raw, external), number, |sink| {
        sink.series(&labels("up")).unwrap();
        sink.floats(samples.samples()).unwrap();
    })
}

fn join<T>(units: &[SpilledUnit], day: Day, map: impl Fn(JoinedSeries<'_>) -> T) -> Vec<T> {
    let mut spilled = SpilledDay::default();
    units.iter().filter_map(|unit| unit.days.get(&day)).for_each(|runs| spilled.add(runs));
    let mut join = DayJoin::new(day, spilled, Overlap::Fill).unwrap();
    std::iter::from_fn(|| join.next_series().unwrap().map(&map)).collect()
}

fn pairs<V: Clone>(samples: DaySamples<'_, V>) -> Vec<(i64, V)> {
    samples.timestamps_ms.iter().map(|t| t - START_MS).zip(samples.values.iter().cloned()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 40,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn each_timestamp_comes_once_in_its_day_with_its_first_value(
        batches in prop::collection::vec((0..9, prop::collection::vec((0_i64..7, -2_i64..3), 0..9)), 0..150),
    ) {
        let mut expected = BTreeMap::new();
        let units = [spill(&file(Tier::Raw, ""), Some(0), |sink| {
            for (value, (series, times)) in batches.iter().enumerate() {
                let labels = labels(&format!("m{} a={series} job={}", series % 2, 9 - series));
                let samples = buffer(times.iter().map(|(half, ms)| half * 12 * HOUR_MS + ms), value as f64);
                sink.series(&labels).unwrap();
                sink.floats(samples.samples()).unwrap();
                for (ms, value) in pairs(samples.samples()) {
                    expected.entry((Day::of(START_MS + ms), labels.clone(), ms)).or_insert(value);
                }
            }
        })];
        let mut found = BTreeMap::new();
        for day in (-2..5).map(|days| Day(DAY.0 + days)) {
            let series = join(&units, day, |it| (it.labels, pairs(it.floats)));
            prop_assert!(series.is_sorted_by(|a, b| compare_series(&a.0, &b.0).is_lt()));
            for (labels, samples) in series {
                prop_assert!(samples.is_sorted_by(|a, b| a.0 < b.0));
                found.extend(samples.into_iter().map(|(ms, value)| ((day, labels.clone(), ms), value)));
            }
        }
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn varve_is_preferred_and_then_replicas_by_name_also_across_midnight() {
    let minutes = |range: std::ops::Range<i64>, ms| range.map(move |minute| minute * 60_000 + ms);
    let units = [
        spill_up("replica=b", Some(0), &buffer(minutes(-9..40, 5_000), 2.0)),
        spill_up(
            "replica=a",
            Some(1),
            &buffer(minutes(-9..10, -5_000).chain(minutes(20..40, -5_000)), 1.0),
        ),
        spill_up("", None, &buffer(minutes(30..50, 0), 0.0)),
    ];
    let parts = [(1..10, -5_000, 1.0), (10..20, 5_000, 2.0), (20..30, -5_000, 1.0)];
    let expected =
        parts.map(|(range, ms, value)| pairs(buffer(minutes(range, ms), value).samples()));
    assert_eq!(
        join(&units, DAY, |it| (it.labels, pairs(it.floats))),
        [(labels("up"), expected.concat())]
    );
}

/// What `day` drops, by reason.
fn conflicts(units: &[SpilledUnit], day: Day) -> BTreeMap<&'static str, SkippedSamples> {
    let mut spilled = SpilledDay::default();
    units.iter().filter_map(|unit| unit.days.get(&day)).for_each(|runs| spilled.add(runs));
    let mut join = DayJoin::new(day, spilled, Overlap::Fill).unwrap();
    while join.next_series().unwrap().is_some() {}
    join.conflicts.skipped
}

#[test]
fn dropped_values_are_counted_once_in_their_day_but_not_those_of_other_replicas() {
    let values = vec![1.0, 5.0, 9.0, 1.0, model::sample::stale_nan()];
    let histogram =
        |count| Arc::new(Histogram { count, zero_count: count, ..Histogram::default() });
    let units = [
        spill_up("", Some(0), &DayBuffer { values, ..buffer([1; 5], 0.0) }),
        spill_up("", Some(1), &buffer([1, 2, 3], 7.0)),
        spill(&file(Tier::Raw, ""), Some(2), |sink| {
            sink.series(&labels("up")).unwrap();
            sink.histograms(buffer([2, 4], histogram(1.0)).samples()).unwrap();
            sink.histograms(buffer([4], histogram(2.0)).samples()).unwrap();
        }),
        spill_up("replica=b", Some(3), &buffer([1], 8.0)),
        spill_up("", None, &DayBuffer { values: vec![7.0, 6.0], ..buffer([2, 3], 0.0) }),
    ];
    let found = conflicts(&units, DAY);
    assert_eq!([CONFLICTING, REPEATED, DIFFERING].map(|what| found[what].count), [5, 1, 1]);
    let example = &found[CONFLICTING].example;
    let start = r#"{__name__="up"} at 2024-10-04T00:00:00.001Z: 5 after 1; "#;
    assert!(example.starts_with(start), "{example}");
    assert!(conflicts(&units, DAY.previous()).is_empty());
}

#[test]
fn rollups_of_the_same_times_conflict_if_their_sums_differ() {
    let hour = |number, value: f64| {
        let samples = buffer((1..=60).map(|minute| minute * 60_000), value);
        spill(&file(Tier::OneHour, ""), Some(number), |sink| {
            sink.series(&labels("up")).unwrap();
            sink.rollups(roll_up::<Rollup>(samples.samples(), Tier::OneHour).samples()).unwrap();
        })
    };
    assert!(conflicts(&[hour(0, 1.0), hour(1, 1.0)], DAY).is_empty());
    assert_eq!(conflicts(&[hour(0, 1.0), hour(1, 2.0)], DAY)[CONFLICTING].count, 60);
}

#[test]
fn an_imported_day_does_not_displace_samples_of_the_next_one() {
    let units = [
        spill_up("", Some(0), &buffer([-60_000, -1, 1, HOUR_MS], 1.0)),
        spill_up("", None, &buffer([-60_000, -1, HOUR_MS], 1.0)),
    ];
    assert_eq!(join(&units, DAY, |it| pairs(it.floats)), [[(1, 1.0)]]);
}

#[test]
fn rollups_fill_windows_without_samples_and_add_their_peaks_to_the_others() {
    let mut samples = buffer((1..=180).map(|minute| minute * 60_000), 0.0);
    samples.values = (0..180).map(|at| f64::from(at % 7) + 0.5).collect();
    let hours = roll_up::<Rollup>(samples.samples(), Tier::OneHour);
    let raw = buffer((1..=60).map(|minute| minute * 60_000), 9.0);
    let units = [
        spill(&file(Tier::OneHour, ""), Some(0), |sink| {
            sink.series(&labels("up")).unwrap();
            sink.rollups(hours.samples()).unwrap();
        }),
        spill_up("", Some(1), &raw),
        spill_up("", None, &buffer([3 * HOUR_MS], 1.0)),
    ];
    let first = Rollup { min: 0.5, ..Rollup::of_samples(&raw.timestamps_ms, &raw.values) };
    let expected = vec![(HOUR_MS, first), (2 * HOUR_MS, hours.values[1])];
    assert_eq!(
        join(&units, DAY, |it| (it.floats.values.len(), pairs(it.rollups))),
        [(0, expected)]
    );
}

#[test]
fn the_fuller_window_of_two_replicas_is_imported() {
    let histogram = Arc::new(Histogram { count: 1.0, zero_count: 1.0, ..Histogram::default() });
    let hour = |replica, minutes: i64| {
        let times = || (1..=minutes).map(|minute| minute * 60_000);
        spill(&file(Tier::OneHour, replica), Some(0), |sink| {
            sink.series(&labels("up")).unwrap();
            let (floats, histograms) =
                (buffer(times(), 1.0), buffer(times(), Arc::clone(&histogram)));
            sink.rollups(roll_up::<Rollup>(floats.samples(), Tier::OneHour).samples()).unwrap();
            let rollups = roll_up::<HistogramRollup>(histograms.samples(), Tier::OneHour);
            sink.histogram_rollups(rollups.samples()).unwrap();
        })
    };
    for (a, b) in [(10, 60), (60, 10)] {
        let found = join(&[hour("replica=a", a), hour("replica=b", b)], DAY, |it| {
            let counts = [it.rollups.values[0].count, it.stored_histograms.values[0].count];
            (counts, it.has_estimated_histograms)
        });
        assert_eq!(found, [([60, 60], true)]);
    }
}

#[test]
fn histograms_and_start_timestamps_are_kept_and_invalid_input_is_counted() {
    let histogram =
        |count| Arc::new(Histogram { count, zero_count: count, ..Histogram::default() });
    let histograms = DayBuffer { starts_ms: vec![7; 300], ..buffer(1..=300, histogram(2.0)) };
    let floats = buffer([-START_MS, 1, 241 * HOUR_MS], 1.0);
    let units = [spill(&file(Tier::Raw, ""), Some(0), |sink| {
        assert!(!sink.series(&labels("")).unwrap());
        sink.series(&labels("latency")).unwrap();
        sink.histograms(histograms.samples()).unwrap();
        sink.histograms(buffer([400], histogram(-1.0)).samples()).unwrap();
        sink.floats(DaySamples { starts_ms: &[3, 4, 5], ..floats.samples() }).unwrap();
    })];
    let found = join(&units, DAY, |it| {
        let counts: Vec<f64> = it.histograms.values.iter().map(|it| it.count).collect();
        (it.floats.starts_ms.to_vec(), it.histograms.starts_ms.to_vec(), counts)
    });
    assert_eq!(found, [(vec![4], vec![7; 299], vec![2.0; 299])]);
    let skipped: Vec<_> =
        units[0].skipped.iter().map(|(what, it)| format!("{} {what}", it.count)).collect();
    assert_eq!(
        skipped.join(", "),
        "1 invalid native histograms, 1 samples before 2000, 1 samples in the future, 1 series with invalid labels"
    );
}

#[test]
fn reset_hints_are_kept_unless_another_replica_adds_samples() {
    let value = Arc::new(Histogram { hint: ResetHint::NotReset, ..Histogram::default() });
    let units = [("replica=a", 1), ("replica=b", HOUR_MS)].map(|(replica, ms)| {
        spill(&file(Tier::Raw, replica), Some(0), |sink| {
            sink.series(&labels("latency")).unwrap();
            sink.histograms(buffer([ms], Arc::clone(&value)).samples()).unwrap();
        })
    });
    let hints =
        |it: JoinedSeries<'_>| Vec::from_iter(it.histograms.values.iter().map(|it| it.hint));
    assert_eq!(join(&units[..1], DAY, hints), [[ResetHint::NotReset]]);
    assert_eq!(join(&units, DAY, hints), [[ResetHint::Unknown; 2]]);
}

#[test]
fn a_day_is_read_from_the_finest_blocks_that_cover_it() {
    let units = [
        block(Tier::Raw, "a=1", 48, 72),
        block(Tier::FiveMinutes, "a=1", 12, 72),
        block(Tier::OneHour, "a=1", 0, 72),
        block(Tier::OneHour, "a=2", 24, 48),
    ];
    let by_day: Vec<_> = units_by_day(&units, TimeRange::ALL).into_values().collect();
    assert_eq!(by_day, [vec![1, 2], vec![0, 1, 3], vec![0]]);
}

#[test]
fn a_day_has_the_same_id_while_it_has_the_same_samples() {
    let (own, before) = (block(Tier::Raw, "", 0, 2), block(Tier::Raw, "", -2, 0));
    let id = |units: &[&SourceUnit], hours| {
        let range = TimeRange { end_ms: START_MS + hours * HOUR_MS, ..DAY.range() };
        piece_id("", units.iter().copied(), range)
    };
    assert_eq!(id(&[&own], 24), id(&[&before, &own], 3));
    assert_ne!(id(&[&own], 24), id(&[&own], 1));
    let hash = |times: [i64; 3], value| spill_up("", Some(0), &buffer(times, value)).hashes[&DAY];
    assert_eq!(hash([0, 1, 2], 1.0), hash([2, 1, -1], 1.0));
    assert_ne!(hash([0, 1, 2], 1.0), hash([0, 1, 2], 2.0));
}

#[test]
fn labels_are_matched_added_and_normalized() {
    let selectors = vec![vec![Matcher::equal("cluster", "eu")]];
    let options = ImportOptions {
        selectors,
        labels: labels("env=prod job=x"),
        normalizes_le: true,
        ..options()
    };
    let map = |own| options.map_labels(&labels(own), &labels("cluster=eu replica=a"));
    let mapped = map("x_bucket job=api le=1").unwrap();
    assert_eq!(mapped.labels, labels("x_bucket cluster=eu env=prod job=api le=1.0"));
    assert_eq!(mapped.replica, labels("replica=a"));
    assert_eq!(map("x le=1").unwrap().labels.get("le"), Some("1"));
    assert_eq!(map("x cluster=us"), None);
}

#[test]
fn the_warning_about_live_series_names_the_flag() {
    let remedy = |sample: &str, live: &str| {
        let sample: Vec<Labels> = sample.split(',').map(labels).collect();
        let found = continuity::compare(&sample, &live.split(',').map(labels).collect(), false);
        found.warning.map(|it| it[it.find("--").unwrap()..].to_owned()).unwrap_or_default()
    };
    assert_eq!(remedy("a,b,c", "a,b"), "");
    assert_eq!(remedy("a job=2", "a job=1 dc=x,a job=2 dc=x"), "--label dc=x");
    assert_eq!(remedy("a replica=0", "a"), "--replica-label replica");
    assert_eq!(
        remedy("a prometheus=k8s prometheus_replica=0", "a"),
        "--replica-label prometheus --replica-label prometheus_replica"
    );
    assert_eq!(remedy("a,b,c_bucket le=1", "a,b,c_bucket le=1.0"), "--normalize-le");
    assert_eq!(remedy("a job=1", "a job=2"), "--relabel.file");
    assert_eq!(remedy("a", "b"), "--url");
    let with_tenants = continuity::compare(&[labels("a")], &[labels("b")].into(), true);
    assert!(with_tenants.warning.unwrap().ends_with("check --url and --tenant"));
}
