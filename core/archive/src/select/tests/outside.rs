//! Other people's programs read our tables: `outside_readers.py` gets each sample and each rollup back to the bit, by the SQL
//! of the manual.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::process::Command;
use std::sync::Arc;

use model::histogram::{BucketSpan, CUSTOM_SCHEMA, ResetHint, Side};
use model::labels::METRIC_NAME;
use model::rollup::RolledSeries;
use model::sample::{is_stale, stale_nan};
use model::{Day, Histogram, Labels, Rollup, Tier, TimestampMs};
use serde_json::{Value as Json, json};
use testkit::mix;

use super::world::{NOW_MS, Random, Samples, Value, World, histogram};
use super::{DAY_MS, START_MS, labels};
use crate::day_files::{DayWriter, replace_rollups};
use crate::raw::{Floats, Rollups, Table};
use crate::store::{ArchiveStore, Config};
use crate::tables::Partition;
use crate::tables::days::DayVersion;

const SCRIPT: &str = include_str!("outside_readers.py");
const MANUAL: &str = include_str!("../../../../../docs/internals/formats/archive.md");
/// Merges, each of one day, so that tables get a checkpoint and commits behind it.
const MERGES: u64 = 13;
/// Ends of days that have samples.
const DAYS: [TimestampMs; 3] = [START_MS + DAY_MS, START_MS, 0];

const HOUR_MS: i64 = 3_600_000;

/// Labels of a series, as text.
type Texts = BTreeMap<String, String>;

/// Labels and time of a sample, and its value as the script has it.
type Found = BTreeMap<(Texts, TimestampMs), Json>;

/// Any kind of value.
fn value(random: &mut Random) -> Value {
    let number = match random.next() % 10 {
        0..3 => random.below(1_000_000) as f64 / 100.0,
        3 => f64::from_bits(random.next()),
        // NaNs with bits of their own.
        4 => f64::from_bits(0x7ff8_0000_0000_0000 | random.next() >> 13),
        5 => random.pick([-0.0, f64::INFINITY, f64::NEG_INFINITY, f64::MIN_POSITIVE]),
        6 => stale_nan(),
        7 => return histogram(i32::try_from(random.below(5)).unwrap()),
        _ => return Value::Histogram(Arc::new(any_histogram(random))),
    };
    Value::Number(number.to_bits())
}

/// One with negative buckets or bounds of its own, or a staleness marker.
fn any_histogram(random: &mut Random) -> Histogram {
    let counts = vec![random.below(9) as f64 / 2.0, random.below(9) as f64];
    let side = Side { spans: vec![BucketSpan { offset: 1, length: 2 }], counts };
    let whole = Histogram {
        count: random.below(99) as f64,
        sum: f64::from_bits(random.next() >> 2),
        positive: side.clone(),
        ..Histogram::default()
    };
    match random.next() % 3 {
        0 => Histogram { sum: stale_nan(), ..Histogram::default() },
        1 => Histogram {
            schema: CUSTOM_SCHEMA,
            custom_bounds: Arc::from([0.1, 1.0, 2.5]),
            hint: ResetHint::Gauge,
            ..whole
        },
        _ => Histogram {
            schema: 3,
            zero_threshold: 1e-128,
            zero_count: 1.0,
            negative: side,
            hint: ResetHint::NotReset,
            ..whole
        },
    }
}

/// Series whose labels other programs may stumble over. The last one has 3,000.
fn series() -> Vec<Labels> {
    let many = (0..3_000).map(|i| (format!("label_{i}"), i.to_string()));
    vec![
        labels(&[]),
        labels(&[(METRIC_NAME, "up"), ("job", "a")]),
        labels(&[(METRIC_NAME, "up"), ("Job", "a"), ("JOB", "b"), ("job", "c")]),
        labels(&[
            ("series", "1"),
            ("time", "2"),
            ("labels_rest", "3"),
            ("ints", "4"),
            ("day", "5"),
        ]),
        labels(&[
            (METRIC_NAME, "größe"),
            ("größe", "ß"),
            ("a b", "{}"),
            ("a.b", "'\"\\"),
            ("🪨", "\n"),
        ]),
        Labels::from_pairs(many),
    ]
}

/// A value as the script has it.
fn shown(value: &Value) -> Json {
    let histogram = match value {
        Value::Number(bits) if is_stale(f64::from_bits(*bits)) => return json!("stale"),
        Value::Number(bits) => return json!(bits),
        Value::Histogram(histogram) if is_stale(histogram.sum) => return json!("stale"),
        Value::Histogram(histogram) => histogram,
    };
    let bits = |values: &[f64]| values.iter().map(|value| value.to_bits()).collect::<Vec<_>>();
    let spans = |side: &Side| {
        side.spans
            .iter()
            .flat_map(|span| [i64::from(span.offset), i64::from(span.length)])
            .collect::<Vec<_>>()
    };
    let Histogram { schema, zero_threshold, positive, negative, count, zero_count, sum, .. } =
        &**histogram;
    let hint = match histogram.hint {
        ResetHint::Unknown => 0,
        ResetHint::Reset => 1,
        ResetHint::NotReset => 2,
        ResetHint::Gauge => 3,
    };
    json!([
        [schema, zero_threshold.to_bits(), bits(&histogram.custom_bounds)],
        [spans(positive), spans(negative)],
        [hint, sum.to_bits(), count.to_bits(), zero_count.to_bits()],
        bits(&[&positive.counts[..], &negative.counts].concat()),
    ])
}

/// The rollup of a window as the script has it.
fn shown_rollup(end_ms: TimestampMs, rollup: &Rollup) -> Json {
    let Rollup { is_stale, count, first_ms, last_ms, resets, changes, .. } = rollup;
    let Rollup { first, last, corrections, sum, min, max, .. } = rollup;
    if *count == 0 {
        return json!([is_stale, count]);
    }
    let [first, last, corrections, sum, min, max] =
        [first, last, corrections, sum, min, max].map(|value| value.to_bits());
    let ages_ms = [end_ms - first_ms, end_ms - last_ms];
    json!([
        is_stale,
        count,
        ages_ms[0],
        ages_ms[1],
        resets,
        changes,
        first,
        last,
        corrections,
        sum,
        min,
        max
    ])
}

/// What the script has to find.
fn expected(samples: &Samples) -> Found {
    let mut found = Found::new();
    for (labels, samples) in samples {
        let mut labels: Texts =
            labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        found.extend(samples.iter().map(|(t, value)| ((labels.clone(), *t), shown(value))));
        let numbers = samples.iter().filter_map(|(t, value)| match value {
            Value::Number(bits) => Some((*t, f64::from_bits(*bits))),
            Value::Histogram(_) => None,
        });
        let (t, values): (Vec<_>, Vec<_>) = numbers.unzip();
        let RolledSeries { ends_ms, rollups } = mix::roll_up(&t, &values, HOUR_MS);
        labels.insert("window".to_owned(), "1h".to_owned());
        let windows = ends_ms.into_iter().zip(&rollups);
        let shown = |(end_ms, rollup)| ((labels.clone(), end_ms), shown_rollup(end_ms, rollup));
        found.extend(windows.map(shown));
    }
    found
}

/// Adds the file without rows that a day with several ranges of metrics has.
async fn add_version_file<T: Table>(world: &World, tier: Tier, day: Day) {
    let (table, partition) = (world.tier(tier), Partition::of(tier, day));
    let columns = world.columns.clone();
    let mut writer = DayWriter::<T>::new(world.store(), table.clone(), partition, columns, NOW_MS);
    writer.write_version_file().await.unwrap();
    let files = writer.finish().await.unwrap();
    let days = BTreeMap::from([(day, DayVersion::default())]);
    table.commit(&replace_rollups::<T>(tier, &world.columns, &days, &[], &files)).await.unwrap();
}

/// Runs the script, and returns what each of its readers has found.
fn read_outside(folder: &std::path::Path) -> Vec<(String, Found)> {
    let python = std::env::var_os("VARVE_PYTHON3").unwrap_or_else(|| OsString::from("python3"));
    let (_, view) = MANUAL.split_once("```sql\n").unwrap();
    let (view, _) = view.split_once("```").unwrap();
    let output = Command::new(python).args(["-c", SCRIPT]).arg(folder).arg(view).output().unwrap();
    assert!(
        output.status.success(),
        "the readers do not run; `cargo xtask test --full --install` installs them, or VARVE_PYTHON3 says which Python has them: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    let of_reader = |line: &[u8]| {
        let (reader, samples): (String, Vec<(Texts, TimestampMs, Json)>) =
            serde_json::from_slice(line).unwrap();
        let count = samples.len();
        let found: Found =
            samples.into_iter().map(|(labels, t, value)| ((labels, t), value)).collect();
        assert_eq!(found.len(), count, "{reader} finds samples twice");
        (reader, found)
    };
    lines.map(of_reader).collect()
}

/// Checks that the script has this many `readers`, and that each finds exactly the `expected` values.
fn assert_read_outside(tables: &std::path::Path, readers: usize, expected: &Found) {
    let read = read_outside(tables);
    assert_eq!(read.len(), readers);
    for (reader, found) in read {
        for (sample, value) in expected {
            assert_eq!(found.get(sample), Some(value), "{reader}: {sample:?}");
        }
        assert_eq!(found.len(), expected.len(), "{reader}");
    }
}

/// An empty archive in `folder`, whose raw files will have at most `file_series`.
async fn world_in(folder: &std::path::Path, file_series: usize) -> World {
    let url = folder.to_str().unwrap();
    let store = ArchiveStore::open(url, &Config::default(), |_| None).unwrap();
    store.claim(uuid::Uuid::nil()).await.unwrap();
    World::in_store(store, file_series)
}

#[tokio::test]
#[ignore = "needs python"]
async fn duckdb_and_delta_rs_read_each_sample_and_rollup_to_the_bit() {
    let folder = tempfile::tempdir().unwrap();
    let mut world = world_in(folder.path(), 4).await;
    let (series, mut random) = (series(), Random(20_261_123));
    for merge in 0..MERGES {
        let day_end_ms = DAYS[usize::try_from(merge).unwrap() % DAYS.len()];
        let mut new = Vec::new();
        for (at, labels) in series.iter().enumerate() {
            let samples = if at == series.len() - 1 { 1 } else { 20 };
            new.extend((0..samples).map(|_| {
                // Midnight belongs to the day that it ends.
                let any_ms = random.below(DAY_MS.unsigned_abs());
                let before_ms = random.pick([0, DAY_MS - 1, any_ms]);
                (labels.clone(), day_end_ms - before_ms, value(&mut random))
            }));
        }
        // Later files have more columns.
        let names = ["größe", "a b", "Job", "series", "label_7"];
        world
            .columns
            .grow(names.into_iter().take(usize::try_from(merge).unwrap()).map(|name| (name, 1)));
        world.merge(new).await;
        let day = Day::of(day_end_ms);
        world.roll_up(Tier::OneHour, &[day]).await;
        Box::pin(add_version_file::<Floats>(&world, Tier::Raw, day)).await;
        Box::pin(add_version_file::<Rollups>(&world, Tier::OneHour, day)).await;
    }
    let expected = expected(&world.samples);
    let tables = folder.path().join("tenants/anonymous");
    assert_eq!(fs::read_dir(&tables).unwrap().count(), 4);
    assert_read_outside(&tables, 4, &expected);
}

#[tokio::test]
#[ignore = "needs python"]
async fn duckdb_and_delta_rs_read_files_with_several_pages() {
    const SERIES: usize = 400;
    let folder = tempfile::tempdir().unwrap();
    let mut world = world_in(folder.path(), SERIES).await;
    let mut random = Random(7);
    let mut new = Vec::new();
    for number in 0..SERIES {
        let instance = number.to_string();
        let labels = labels(&[(METRIC_NAME, "up"), ("instance", &instance)]);
        new.extend(
            (1..=24).map(|hour| (labels.clone(), START_MS + hour * HOUR_MS, value(&mut random))),
        );
    }
    world.merge(new).await;
    world.roll_up(Tier::OneHour, &[Day::of(START_MS + DAY_MS)]).await;
    let expected = expected(&world.samples);
    let windows = expected.keys().filter(|(labels, _)| labels.contains_key("window")).count();
    assert!(windows > 2 * Rollups::ENCODINGS.page_rows, "{windows}");
    assert!(world.samples.len() > 2 * Floats::ENCODINGS.list_page_rows);
    assert_read_outside(&folder.path().join("tenants/anonymous"), 2, &expected);
}
