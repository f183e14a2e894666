//! An archive in memory, and all of its samples beside it in a naive list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow_schema::{DataType, Field, Schema};
use model::clock::ManualClock;
use model::histogram::{BucketSpan, Side};
use model::rollup::SampleRollup;
use model::{Day, Histogram, Labels, TenantId, Tier, TimestampMs};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use tempfile::TempDir;
use testkit::mix;

use super::super::{ArchiveReader, ArchivedSamples, SelectionLimit};
use crate::day_files::{DayWriter, delete_files, replace_rollups};
use crate::delta::{DataFile, DeltaTable, TableChange, TableOperation};
use crate::hand_over::{FinishedMerge, Merged};
use crate::merges::Merges;
use crate::raw::{
    DayBuffer, Floats, HistogramRollups, Histograms, LabelColumns, Rollups, SampleTable, Table,
    TableWriter, compare_series, schema,
};
use crate::store::{ArchiveStore, DiskCache, ReadCache};
use crate::tables::days::{DayVersion, days_of_file};
use crate::tables::{DAY_COLUMN, Partition, SampleTables, data_file, day_of};
use crate::testing::empty_archive;

pub(super) const NOW_MS: i64 = 1_795_000_000_000;

/// A sample's value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    /// Its bits, since a NaN equals nothing.
    Number(u64),
    Histogram(Arc<Histogram>),
}

impl Value {
    pub(super) fn number(&self) -> Option<f64> {
        match self {
            Self::Number(bits) => Some(f64::from_bits(*bits)),
            Self::Histogram(_) => None,
        }
    }

    pub(super) fn histogram(&self) -> Option<Arc<Histogram>> {
        match self {
            Self::Number(_) => None,
            Self::Histogram(histogram) => Some(Arc::clone(histogram)),
        }
    }
}

/// All samples of a tenant, series by series.
pub(super) type Samples = BTreeMap<Labels, BTreeMap<TimestampMs, Value>>;

#[derive(Debug)]
pub(super) struct World {
    store: ArchiveStore,
    pub(super) clock: Arc<ManualClock>,
    tables: SampleTables,
    merges: Merges,
    pub(super) tenant: TenantId,
    pub(super) samples: Samples,
    merge: u64,
    archived: Day,
    file_series: usize,
    /// Labels that have a column.
    pub(super) columns: LabelColumns,
}

/// Irregular numbers.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn next(&mut self) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        self.0 ^ self.0 >> 32
    }

    /// One of several.
    pub(super) fn pick<T, const N: usize>(&mut self, of: [T; N]) -> T {
        let at = usize::try_from(self.below(N as u64)).unwrap();
        of.into_iter().nth(at).unwrap()
    }

    /// A number from 0 on.
    pub(super) fn below(&mut self, end: u64) -> i64 {
        i64::try_from(self.next() % end).unwrap()
    }
}

impl World {
    /// An empty archive in memory, whose files will have at most `file_series`.
    pub(super) fn new(file_series: usize) -> Self {
        Self::in_store(empty_archive(), file_series)
    }

    /// The same in `store`, which is somebody's.
    pub(super) fn in_store(store: ArchiveStore, file_series: usize) -> Self {
        let mut columns = LabelColumns::default();
        columns.grow([("job", 3), ("instance", 2)]);
        let clock = Arc::new(ManualClock::new(NOW_MS));
        Self {
            tables: SampleTables::new(store.clone(), Arc::<ManualClock>::clone(&clock)),
            merges: Merges::new(store.clone()),
            store,
            clock,
            tenant: TenantId::anonymous(),
            samples: Samples::new(),
            merge: 0,
            archived: Day::NONE,
            file_series,
            columns,
        }
    }

    pub(super) fn reader(&self, cache_bytes: usize) -> ArchiveReader {
        ArchiveReader::new(self.store.clone(), Arc::<ManualClock>::clone(&self.clock), cache_bytes)
    }

    /// A reader whose queries gather no more than `limit` allows.
    pub(super) fn reader_within(&self, limit: Arc<dyn SelectionLimit>) -> ArchiveReader {
        let cache = ReadCache { selection_limit: Some(limit), ..ReadCache::default() };
        let clock = Arc::<ManualClock>::clone(&self.clock);
        ArchiveReader::with_cache(self.store.clone(), clock, cache)
    }

    /// A reader that also has what others have left in `folder`.
    pub(super) fn reader_with_disk(&self, memory_bytes: usize, folder: &TempDir) -> ArchiveReader {
        let disk = Some(DiskCache::open_with_room(folder.path(), 64 << 20).unwrap());
        let cache = ReadCache { memory_bytes, disk, ..ReadCache::default() };
        let clock = Arc::<ManualClock>::clone(&self.clock);
        ArchiveReader::with_cache(self.store.clone(), clock, cache)
    }

    /// Brings samples into the archive, one merge for each of their days.
    pub(super) async fn merge(
        &mut self,
        new: impl IntoIterator<Item = (Labels, TimestampMs, Value)>,
    ) {
        let mut days = BTreeSet::new();
        for (labels, t, value) in new {
            days.insert(Day::of(t));
            // Of two values the first one stays.
            self.samples.entry(labels).or_default().entry(t).or_insert(value);
        }
        for day in days {
            self.replace::<Floats>(day, Value::number).await;
            self.replace::<Histograms>(day, Value::histogram).await;
            self.finish(day, BTreeSet::new()).await;
        }
    }

    /// Ends a merge of `day`.
    pub(super) async fn finish(&mut self, day: Day, set_aside: BTreeSet<(TenantId, Day)>) {
        self.merge += 1;
        self.archived = self.archived.max(day);
        let (number, archived) = (self.merge, self.archived);
        let merged = Merged::of_day(day, Vec::new(), Vec::new());
        let merge = FinishedMerge { number, merged, archived, set_aside, ..<_>::default() };
        self.merges.put(merge).await.unwrap();
    }

    /// Gives a tier some days of a month, in one file, in the place of what it has of them.
    pub(super) async fn roll_up(&self, tier: Tier, days: &[Day]) {
        let numbers = [Tier::Raw, tier].map(|tier| self.tier(tier));
        self.roll_up_into::<Rollups>(numbers, tier, days, Value::number).await;
        let histograms =
            [Tier::Raw, tier].map(|tier| self.tables.histogram_tier(&self.tenant, tier));
        self.roll_up_into::<HistogramRollups>(histograms, tier, days, Value::histogram).await;
    }

    /// Rolls up what `value` returns of samples. `raw` has the same.
    async fn roll_up_into<T: Table<Value: SampleRollup>>(
        &self,
        [raw, table]: [DeltaTable; 2],
        tier: Tier,
        days: &[Day],
        value: impl Fn(&Value) -> Option<<T::Value as SampleRollup>::Sample>,
    ) {
        let partition = Partition::of(tier, days[0]);
        let columns = self.columns.clone();
        let mut writer =
            DayWriter::<T>::new(&self.store, table.clone(), partition, columns, NOW_MS);
        let mut series: Vec<_> = self.samples.iter().collect();
        series.sort_by(|(a, _), (b, _)| compare_series(a, b));
        for (labels, samples) in series {
            let of_days = samples.iter().filter(|(t, _)| days.contains(&Day::of(**t)));
            let of_kind = of_days.filter_map(|(t, it)| Some((*t, value(it)?)));
            let (timestamps_ms, values): (Vec<_>, Vec<_>) = of_kind.unzip();
            let width_ms = tier.resolution_ms().unwrap();
            let rolled = mix::roll_up::<T::Value>(&timestamps_ms, &values, width_ms);
            let (timestamps_ms, values) = (rolled.ends_ms, rolled.rollups);
            let windows = DayBuffer { timestamps_ms, values, starts_ms: Vec::new() };
            writer.push(labels, windows.samples()).await.unwrap();
        }
        let new = writer.finish().await.unwrap();
        let (mut versions, mut old) = (BTreeMap::new(), Vec::new());
        for day in days {
            let samples = files_of(&raw, *day).await;
            versions.insert(*day, DayVersion::of(samples.iter().map(|file| &**file)));
            old.extend(files_of(&table, *day).await);
        }
        old.dedup();
        if !(old.is_empty() && new.is_empty()) {
            let change = replace_rollups::<T>(tier, &self.columns, &versions, &old, &new);
            table.commit(&change).await.unwrap();
        }
    }

    /// A table of the tenant.
    pub(super) fn tier(&self, tier: Tier) -> DeltaTable {
        self.tables.tier(&self.tenant, tier)
    }

    /// Takes the numbers of a day out of their table, as happens at the end of their retention.
    pub(super) async fn delete(&self, day: Day) {
        let table = self.tables.table::<Floats>(&self.tenant);
        let snapshot = table.snapshot().await.unwrap().unwrap();
        let over = snapshot.files().filter(|file| day_of(file) == Some(day));
        let over: Vec<_> = over.cloned().collect();
        table.commit(&delete_files(&snapshot, &over)).await.unwrap();
    }

    /// Writes all samples of a day anew, in the place of the files that it has.
    async fn replace<T: SampleTable>(&self, day: Day, value: impl Fn(&Value) -> Option<T::Value>) {
        let table = self.tables.table::<T>(&self.tenant);
        let mut series = Vec::new();
        for (labels, samples) in &self.samples {
            let of_day = samples.iter().filter(|(t, _)| Day::of(**t) == day);
            let (timestamps_ms, values): (Vec<_>, Vec<_>) =
                of_day.filter_map(|(t, it)| Some((*t, value(it)?))).unzip();
            series.push((labels, DayBuffer { timestamps_ms, values, starts_ms: Vec::new() }));
        }
        series.retain(|(_, samples)| !samples.values.is_empty());
        series.sort_by(|(a, _), (b, _)| compare_series(a, b));
        let mut add = Vec::new();
        for (number, series) in series.chunks(self.file_series).enumerate() {
            let mut writer = TableWriter::<_, T>::new(Vec::new(), self.columns.clone()).unwrap();
            series.iter().for_each(|(labels, day)| writer.push(labels, day.samples()).unwrap());
            let (bytes, contents) = writer.finish().unwrap();
            // With characters that the log has to escape.
            let path = Path::parse(format!("day={day}/é {}-{number}.parquet", self.merge)).unwrap();
            self.store.objects().put(&table.locate(&path), bytes.into()).await.unwrap();
            add.push(data_file(path, day, &contents, NOW_MS));
        }
        let old = table.snapshot().await.unwrap();
        let old = old.iter().flat_map(|table| table.files()).filter(|it| day_of(it) == Some(day));
        let remove: Vec<Path> = old.map(|file| file.path.clone()).collect();
        if !add.is_empty() || !remove.is_empty() {
            table.commit(&change::<T>(&self.columns, add, remove)).await.unwrap();
        }
    }

    /// The files of all tables.
    pub(super) async fn files(&self) -> Vec<Path> {
        let mut files = Vec::new();
        for table in [
            self.tables.table::<Floats>(&self.tenant),
            self.tables.table::<Histograms>(&self.tenant),
        ] {
            let snapshot = table.snapshot().await.unwrap();
            files.extend(
                snapshot.iter().flat_map(|it| it.files()).map(|file| table.locate(&file.path)),
            );
        }
        files
    }

    pub(super) const fn store(&self) -> &ArchiveStore {
        &self.store
    }

    pub(super) fn objects(&self) -> &Arc<dyn ObjectStore> {
        self.store.objects()
    }
}

/// The files that a table has of a day.
pub(super) async fn files_of(table: &DeltaTable, day: Day) -> Vec<Arc<DataFile>> {
    let snapshot = table.snapshot().await.unwrap();
    let files = snapshot.iter().flat_map(|snapshot| snapshot.files());
    let has_day = |file: &&Arc<DataFile>| days_of_file(file).iter().any(|(of, _)| *of == day);
    files.filter(has_day).cloned().collect()
}

fn change<T: SampleTable>(
    columns: &LabelColumns,
    add: Vec<DataFile>,
    remove: Vec<Path>,
) -> TableChange {
    let mut fields = schema::<T>(columns).fields().to_vec();
    fields.push(Arc::new(Field::new(DAY_COLUMN, DataType::Date32, false)));
    TableChange {
        operation: TableOperation::Write,
        schema: Arc::new(Schema::new(fields)),
        partition_columns: vec![DAY_COLUMN.to_owned()],
        add,
        remove,
        transaction: None,
    }
}

/// What was read of a series, as the naive list has it.
pub(super) fn values(samples: ArchivedSamples) -> Vec<(TimestampMs, Value)> {
    let ArchivedSamples { numbers, histograms } = samples;
    assert!(numbers.timestamps_ms.is_sorted() && histograms.timestamps_ms.is_sorted());
    let numbers_found = numbers.values.iter().map(|value| Value::Number(value.to_bits()));
    let histograms_found = histograms.values.into_iter().map(Value::Histogram);
    let mut found: Vec<_> = numbers.timestamps_ms.into_iter().zip(numbers_found).collect();
    found.extend(histograms.timestamps_ms.into_iter().zip(histograms_found));
    found.sort_by_key(|(t, _)| *t);
    found
}

/// Histograms of different numbers have different layouts.
pub(super) fn histogram(number: i32) -> Value {
    let spans = vec![BucketSpan { offset: number, length: 1 }];
    let positive = Side { spans, counts: vec![f64::from(number.abs())] };
    let count = f64::from(number.abs());
    Value::Histogram(Arc::new(Histogram { positive, count, sum: 0.5, ..Histogram::default() }))
}
