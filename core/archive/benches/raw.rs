//! Nanoseconds a sample to write files of the table `raw` and to read them, and a window of the tiers to write them and to
//! read what `rate` needs; with a fleet's mix of series.

use std::hint::black_box;
use std::sync::Arc;

use archive::raw::{
    DayBuffer, DaySamples, FileBytes, FileContents, FileError, Floats, LabelColumns, RollupNumber,
    Rollups, Table, TableFile, TableWriter, compare_series,
};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use futures::FutureExt as _;
use model::{Labels, Rollup, Tier};
use testkit::mix;

/// Series of a file; some pages of 32.
const SERIES: u64 = 300;

type Series<V> = (Labels, Vec<i64>, Vec<V>);

fn write<T: Table>(series: &[Series<T::Value>]) -> Result<(Vec<u8>, FileContents), FileError> {
    let mut columns = LabelColumns::default();
    columns.grow([("cluster", 1), ("instance", 1), ("job", 1)]);
    let mut writer = TableWriter::<_, T>::new(Vec::new(), columns)?;
    for (labels, timestamps_ms, values) in series {
        writer.push(labels, DaySamples { timestamps_ms, values, starts_ms: &[] })?;
    }
    writer.finish()
}

async fn read<T: Table>(
    file: &TableFile,
    left_out: &[&str],
    samples: &mut DayBuffer<T::Value>,
) -> Result<(), FileError> {
    for row_group in 0..file.row_groups() {
        let rows = file.file().metadata().row_group(row_group).num_rows();
        let rows = std::iter::once(0..usize::try_from(rows).unwrap_or(0));
        let mut reader = file.samples_of::<T>(row_group, rows, left_out)?;
        while reader.next(samples).await?.is_some() {
            black_box(&samples);
        }
    }
    Ok(())
}

fn open((bytes, contents): (Vec<u8>, FileContents)) -> TableFile {
    let bytes = FileBytes::Memory(Arc::from("bench"), bytes.into());
    let opened = TableFile::open(bytes, contents.tail).now_or_never();
    opened.expect("nothing waits for memory").expect("what was written opens")
}

/// The mix in the order of files.
fn sorted<V>(series: impl Fn(u64) -> (Vec<i64>, Vec<V>)) -> Vec<Series<V>> {
    let with_labels = |i| {
        let (timestamps_ms, values) = series(i);
        (mix::labels(i), timestamps_ms, values)
    };
    let mut all: Vec<Series<V>> = (0..SERIES).map(with_labels).collect();
    all.sort_by(|(a, ..), (b, ..)| compare_series(a, b));
    all
}

fn raw(c: &mut Criterion) {
    let series = sorted(|i| (mix::times(i, 1), mix::values(i, 2, 1)));
    let mut group = c.benchmark_group("raw");
    group.throughput(Throughput::Elements(SERIES * mix::DAY_SAMPLES as u64)).sample_size(10);
    group.bench_function("write", |b| b.iter(|| write::<Floats>(black_box(&series))));
    let file = open(write::<Floats>(&series).expect("memory takes it"));
    let mut samples = DayBuffer::default();
    group.bench_function("read", |b| {
        b.iter(|| read::<Floats>(&file, &[], &mut samples).now_or_never());
    });
    group.finish();
}

fn rollups(c: &mut Criterion) {
    let mut group = c.benchmark_group("rollups");
    let needless = RollupNumber::ALL.into_iter().filter(|it| *it != RollupNumber::Corrections);
    let needless: Vec<&str> = needless.map(RollupNumber::column).collect();
    for (tier, days) in [(Tier::FiveMinutes, 1), (Tier::OneHour, 30), (Tier::OneDay, 30)] {
        let width_ms = tier.resolution_ms().expect("it has windows");
        let series: Vec<Series<Rollup>> = sorted(|i| {
            let series = mix::roll_up(&mix::times(i, days), &mix::values(i, 2, days), width_ms);
            (series.ends_ms, series.rollups)
        });
        let windows = series.iter().map(|(_, ends_ms, _)| ends_ms.len() as u64).sum();
        group.throughput(Throughput::Elements(windows)).sample_size(10);
        group.bench_function(BenchmarkId::new("write", tier.name()), |b| {
            b.iter(|| write::<Rollups>(black_box(&series)));
        });
        let file = open(write::<Rollups>(&series).expect("memory takes it"));
        let mut rollups = DayBuffer::default();
        group.bench_function(BenchmarkId::new("read_for_rate", tier.name()), |b| {
            b.iter(|| read::<Rollups>(&file, &needless, &mut rollups).now_or_never());
        });
    }
    group.finish();
}

criterion_group!(benches, raw, rollups);
criterion_main!(benches);
