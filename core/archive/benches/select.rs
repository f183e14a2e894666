//! Milliseconds until a query has its samples: an hour of 1,000 series at 15 s, from a day that was archived; and until it
//! has rollups of 30 days for each hour of 1,000 series.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::iter;
use std::sync::Arc;

use archive::day_files::{DayWriter, replace_rollups};
use archive::delta::{TableChange, TableOperation};
use archive::hand_over::{ArchiveStep, DayStep};
use archive::merges::Merges;
use archive::raw::{
    DaySamples, Floats, LabelColumns, RollupNumber, Rollups, TableWriter, compare_series, schema,
};
use archive::select::{ArchiveReader, ReadCost, Stretch};
use archive::store::ArchiveStore;
use archive::tables::days::DayVersion;
use archive::tables::{DAY_COLUMN, Partition, SampleTables, data_file};
use archive::testing::empty_archive;
use arrow_schema::{DataType, Field, Schema};
use criterion::{Criterion, criterion_group, criterion_main};
use model::clock::ManualClock;
use model::{Clock, Day, Failure, Labels, Matcher, TenantId, Tier, TimeRange};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use testkit::mix;
use tokio::runtime::Runtime;

/// Series of the day; a hundred have the same metric and twenty metrics the same job.
const SERIES: u64 = 4_000;

const HOUR_MS: i64 = 3_600_000;

/// Days of rollups; all of them are archived.
const DAYS: u64 = 30;

/// Writes the day into a store in memory.
async fn archive(clock: &Arc<dyn Clock>) -> ArchiveStore {
    let store = empty_archive();
    let table =
        SampleTables::new(store.clone(), Arc::clone(clock)).table::<Floats>(&TenantId::anonymous());
    let mut columns = LabelColumns::default();
    columns.grow([("cluster", 1), ("instance", 1), ("job", 1)]);
    let mut series: Vec<(Labels, u64)> = (0..SERIES).map(|i| (mix::labels(i), i)).collect();
    series.sort_by(|(a, _), (b, _)| compare_series(a, b));
    let mut writer = TableWriter::<_, Floats>::new(Vec::new(), columns.clone()).expect("it opens");
    for (labels, i) in series {
        let (timestamps_ms, values) = (mix::times(i, 1), mix::values(i, 2, 1));
        let samples = DaySamples { timestamps_ms: &timestamps_ms, values: &values, starts_ms: &[] };
        writer.push(&labels, samples).expect("series ascend");
    }
    let (bytes, contents) = writer.finish().expect("memory takes it");
    let (day, path) = (day(), Path::from("day/file.parquet"));
    store.objects().put(&table.locate(&path), bytes.into()).await.expect("memory takes it");
    let mut fields = schema::<Floats>(&columns).fields().to_vec();
    fields.push(Arc::new(Field::new(DAY_COLUMN, DataType::Date32, false)));
    let change = TableChange {
        operation: TableOperation::Write,
        schema: Arc::new(Schema::new(fields)),
        partition_columns: vec![DAY_COLUMN.to_owned()],
        add: vec![data_file(path, day, &contents, clock.now_ms())],
        remove: Vec::new(),
        transaction: None,
    };
    table.commit(&change).await.expect("nobody else writes");
    let step = ArchiveStep::Day(DayStep::new(day));
    Merges::new(store.clone()).append(None, step).await.expect("nobody else merges");
    store
}

fn day() -> Day {
    Day::of(mix::times(0, 1)[0])
}

/// An hour of ten metrics.
async fn query(reader: &ArchiveReader) -> Result<u64, Failure> {
    let start_ms = mix::times(0, 1)[0] + 9 * HOUR_MS;
    let metrics = Matcher::new("__name__", model::MatchOp::Regex, "metric_0001[0-9]_total");
    let snapshot = reader.snapshot().await?;
    let range = TimeRange::new(start_ms, start_ms + HOUR_MS - 1);
    let tenant = TenantId::anonymous();
    let selected = snapshot.select(&tenant, &[metrics.expect("it compiles")], range).await?;
    let mut cost = ReadCost::default();
    let series = selected.series().len();
    black_box(selected.reader(iter::once(0..series)).next(series, &mut cost).await?);
    Ok(cost.samples)
}

/// Writes the month that ends with the day, hour by hour, in one file.
async fn archive_rollups(store: &ArchiveStore, clock: &Arc<dyn Clock>) {
    let tables = SampleTables::new(store.clone(), Arc::clone(clock));
    let table = tables.tier(&TenantId::anonymous(), Tier::OneHour);
    let mut columns = LabelColumns::default();
    columns.grow([("cluster", 1), ("instance", 1), ("job", 1)]);
    let partition = Partition::of(Tier::OneHour, day());
    let mut writer =
        DayWriter::<Rollups>::new(store, table.clone(), partition, columns.clone(), clock.now_ms());
    let mut series: Vec<(Labels, u64)> = (0..SERIES).map(|i| (mix::labels(i), i)).collect();
    series.sort_by(|(a, _), (b, _)| compare_series(a, b));
    for (labels, i) in series {
        let mut times = mix::times(i, DAYS);
        times.iter_mut().for_each(|t| *t -= (DAYS as i64 - 1) * 24 * HOUR_MS);
        let rolled = mix::roll_up(&times, &mix::values(i, 2, DAYS), HOUR_MS);
        let samples =
            DaySamples { timestamps_ms: &rolled.ends_ms, values: &rolled.rollups, starts_ms: &[] };
        writer.push(&labels, samples).await.expect("series ascend");
    }
    let files = writer.finish().await.expect("memory takes it");
    let days = (0..DAYS as i64).map(|before| (Day(day().0 - before), DayVersion::default()));
    let days: BTreeMap<_, _> = days.collect();
    let change = replace_rollups::<Rollups>(Tier::OneHour, &columns, &days, &[], &files);
    table.commit(&change).await.expect("nobody else writes");
}

/// 30 days of ten metrics.
async fn query_rollups(reader: &ArchiveReader) -> Result<u64, Failure> {
    let end_ms = day().end_ms();
    let range = TimeRange::new(end_ms - DAYS as i64 * 24 * HOUR_MS + 1, end_ms);
    let metrics = Matcher::new("__name__", model::MatchOp::Regex, "metric_0001[0-9]_total");
    let cover = [Stretch { tier: Tier::OneHour, range }];
    let (snapshot, tenant) = (reader.snapshot().await?, TenantId::anonymous());
    let matchers = [metrics.expect("it compiles")];
    let selected = snapshot.select_rolled(&tenant, &matchers, &cover).await?;
    let selected = selected.with_numbers(&[RollupNumber::Corrections]);
    let mut cost = ReadCost::default();
    let series = selected.series().len();
    let mut rollups = selected.reader(iter::once(0..series));
    while black_box(rollups.next(series, &mut cost).await?).series_left() > 0 {}
    Ok(cost.samples)
}

fn select(c: &mut Criterion) {
    let runtime = Runtime::new().expect("threads");
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(1_795_000_000_000));
    let store = runtime.block_on(archive(&clock));
    runtime.block_on(archive_rollups(&store, &clock));
    let reader = ArchiveReader::new(store, clock, 256 << 20);
    let samples = runtime.block_on(query(&reader)).expect("it is archived");
    assert_eq!(samples, 240_000);
    let mut group = c.benchmark_group("select");
    group.sample_size(10);
    group.bench_function("1000_series_1h", |b| {
        b.iter(|| runtime.block_on(query(&reader)).expect("it is archived"));
    });
    let windows = runtime.block_on(query_rollups(&reader)).expect("it is archived");
    assert_eq!(windows, 1_000 * DAYS * 24);
    group.bench_function("1000_series_30d_of_1h", |b| {
        b.iter(|| runtime.block_on(query_rollups(&reader)).expect("it is archived"));
    });
    group.finish();
}

criterion_group!(benches, select);
criterion_main!(benches);
