//! An archive in memory with some samples, as merges leave it.

mod layout;

use std::collections::BTreeMap;
use std::sync::Arc;

use ::archive::Path;
use ::archive::day_files::{
    DayWriter, delete_files, mark_distributions, mark_rest, replace_rollups,
};
use ::archive::delta::{DeltaTable, TableChange, TableOperation};
use ::archive::hand_over::{ArchiveStep, DayStep, FinishedMerge};
use ::archive::merges::Merges;
use ::archive::raw::{
    DayBuffer, DetailedRollups, FileTail, Floats, HistogramRollups, Histograms, LabelColumns,
    SampleTable, Table, TableWriter, schema,
};
use ::archive::store::ArchiveStore;
use ::archive::tables::days::{DayVersion, set_estimated};
use ::archive::tables::{DAY_COLUMN, Partition, SampleTables, data_file, day_of, tail_of};
use ::archive::testing::empty_archive;
use arrow_schema::{DataType, Field, Schema};
use futures::stream::{self, StreamExt};
use model::rollup::{CutGrid, DetailedRollup, HistogramRollup, RolledValues, SampleRollup};
use model::{Clock, Day, Labels, Matcher, Rollup, TenantId, Tier, TimestampMs};
use promql::memory::MemorySeries;

use self::layout::{OldRollups, padding};

/// The metric whose rollups have distributions.
const DISTRIBUTED: &str = "http_total";

/// The pages of a file of float rollups.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PageLayout {
    /// Whether they have the size of version 0.4.0.
    pub(crate) is_old: bool,
    /// The row of the test's series after which a page ends, modulo their number of rows. `None` adds no padding.
    pub(crate) last_row: Option<usize>,
}

/// An archive that gets a day at a time.
#[derive(Debug)]
pub(crate) struct FilledArchive {
    pub(crate) store: ArchiveStore,
    clock: Arc<dyn Clock>,
    merges: u64,
    /// The newest day.
    pub(crate) archived: Day,
    /// Days up to this instant are imported, and do not count as archived.
    pub(crate) reach_ms: TimestampMs,
    pub(crate) is_restoring: bool,
    /// Whether new rollups are marked as estimated.
    pub(crate) is_estimated: bool,
    /// The layout of new rollups.
    pub(crate) layout: PageLayout,
    /// All that were ever written.
    files: Vec<Path>,
}

impl FilledArchive {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let (store, archived) = (empty_archive(), Day::NONE);
        Self {
            store,
            clock,
            merges: 0,
            archived,
            reach_ms: TimestampMs::MIN,
            is_restoring: false,
            is_estimated: false,
            layout: PageLayout::default(),
            files: vec![],
        }
    }

    /// Merges the samples that `series` have of `day`, in the place of those that it has. They are in the order of the
    /// archive.
    pub(crate) async fn merge(&mut self, day: Day, series: &[MemorySeries]) {
        self.merges += 1;
        if day > Day::of_newest(self.reach_ms) {
            self.archived = self.archived.max(day);
        }
        let start_of = |of: &MemorySeries, t| of.starts_ms.get(&t).copied().unwrap_or(0);
        let numbers = series.iter().map(|of| {
            let samples = of.numbers.iter().map(|(t, value)| (*t, *value, start_of(of, *t)));
            (of.labels.clone(), samples_of(day, samples))
        });
        self.write::<Floats>(day, numbers.collect()).await;
        let histograms = series.iter().map(|of| {
            let samples = of.histograms.iter();
            let samples = samples.map(|(t, value)| (*t, Arc::clone(value), start_of(of, *t)));
            (of.labels.clone(), samples_of(day, samples))
        });
        self.write::<Histograms>(day, histograms.collect()).await;
        let mut newest = FinishedMerge::default();
        newest.number = self.merges - 1;
        newest.is_restoring = self.is_restoring;
        let step =
            DayStep { archived: self.archived, reach_ms: self.reach_ms, ..DayStep::new(day) };
        Merges::new(self.store.clone())
            .append(Some(&newest), ArchiveStep::Day(step))
            .await
            .unwrap();
    }

    /// Rolls the samples that `series` have of `day` up, for all tiers.
    pub(crate) async fn roll_up(&self, day: Day, series: &[MemorySeries]) {
        self.roll_up_for(&Tier::ALL[1..], day, series).await;
    }

    /// The same for some `tiers`.
    pub(crate) async fn roll_up_for(&self, tiers: &[Tier], day: Day, series: &[MemorySeries]) {
        let (tables, tenant) = (self.tables(), TenantId::anonymous());
        let numbers = series.iter().map(|of| {
            let samples = of.numbers.iter().map(|(t, value)| (*t, *value, 0));
            (&of.labels, samples_of(day, samples))
        });
        let tier = |tier| tables.tier(&tenant, tier);
        let of = |labels: &Labels, t: &[TimestampMs], values: &[f64]| {
            if labels.metric_name() == DISTRIBUTED {
                DetailedRollup::of_samples(t, values)
            } else {
                Rollup::of_samples(t, values).into()
            }
        };
        let numbers: Vec<_> = numbers.collect();
        if self.layout.is_old {
            Box::pin(self.roll_up_into::<OldRollups>(tier, tiers, day, &numbers, of)).await;
        } else {
            Box::pin(self.roll_up_into::<DetailedRollups>(tier, tiers, day, &numbers, of)).await;
        }
        let histograms = series.iter().map(|of| {
            let samples = of.histograms.iter().map(|(t, value)| (*t, Arc::clone(value), 0));
            (&of.labels, samples_of(day, samples))
        });
        let tier = |tier| tables.histogram_tier(&tenant, tier);
        let of =
            |_: &Labels, t: &[TimestampMs], values: &[_]| HistogramRollup::of_samples(t, values);
        let histograms: Vec<_> = histograms.collect();
        Box::pin(self.roll_up_into::<HistogramRollups>(tier, tiers, day, &histograms, of)).await;
    }

    /// The same for samples of one kind, which `tables` have.
    #[expect(clippy::future_not_send, reason = "a test awaits it on its own thread")]
    async fn roll_up_into<T: Table<Value: SampleRollup>>(
        &self,
        tables: impl Fn(Tier) -> DeltaTable,
        tiers: &[Tier],
        day: Day,
        series: &[(&Labels, DayBuffer<<T::Value as SampleRollup>::Sample>)],
        of: impl Fn(&Labels, &[TimestampMs], &[<T::Value as SampleRollup>::Sample]) -> T::Value,
    ) {
        let Some(raw) = tables(Tier::Raw).snapshot().await.unwrap() else { return };
        let files = raw.files().filter(|file| day_of(file) == Some(day));
        let days = BTreeMap::from([(day, DayVersion::of(files.map(|file| &**file)))]);
        for tier in tiers {
            let (table, step_ms) = (tables(*tier), tier.resolution_ms().unwrap());
            let first_ms = day.previous().end_ms() + step_ms;
            let cuts = CutGrid { first_ms, step_ms, steps: 288, width_ms: 0 };
            let (partition, now_ms) = (Partition::of(*tier, day), self.clock.now_ms());
            let mut writer =
                DayWriter::<T>::new(&self.store, table.clone(), partition, label_columns(), now_ms);
            let mut all = vec![];
            for (labels, DayBuffer { timestamps_ms, values, .. }) in series {
                let mut rolled = RolledValues::<T::Value>::default();
                rolled.roll_up_by(|t, values| of(labels, t, values), timestamps_ms, values, &cuts);
                let (timestamps_ms, values) = (rolled.ends_ms, rolled.rollups);
                let rolled = DayBuffer { timestamps_ms, values, starts_ms: vec![] };
                all.push((Labels::clone(labels), rolled));
            }
            if let Some(last_row) = self.layout.last_row.filter(|_| T::IS_ROW_A_VALUE) {
                let rows: usize = all.iter().map(|(_, rolled)| rolled.values.len()).sum();
                let missing = T::ENCODINGS.page_rows - 1 - last_row % rows;
                let sample = &series[0].1.values[..1];
                let start_ms = day.previous().end_ms() + 1;
                let first = padding(missing, start_ms, |labels, t| of(labels, &[t], sample));
                all = first.into_iter().chain(all).collect();
            }
            for (labels, rolled) in &all {
                writer.push(labels, rolled.samples()).await.unwrap();
            }
            let files = writer.finish().await.unwrap();
            let distributed = vec![vec![Matcher::equal("__name__", DISTRIBUTED)]];
            let mut files = mark_distributions(&files, &distributed);
            for file in &mut files {
                set_estimated(Arc::make_mut(file), self.is_estimated.then_some(day));
            }
            let change = replace_rollups::<T>(*tier, &label_columns(), &days, &[], &files);
            table.commit(&change).await.unwrap();
        }
    }

    /// Takes a day out of the tables of a tier, as happens at the end of its retention.
    pub(crate) async fn expire(&self, tier: Tier, day: Day) {
        let (tables, tenant) = (self.tables(), TenantId::anonymous());
        for table in [tables.tier(&tenant, tier), tables.histogram_tier(&tenant, tier)] {
            let Some(snapshot) = table.snapshot().await.unwrap() else { continue };
            let over = snapshot.files().filter(|file| day_of(file) == Some(day));
            let over: Vec<_> = over.cloned().collect();
            table.commit(&delete_files(&snapshot, &over)).await.unwrap();
        }
    }

    /// Rewrites the raw floats of a day with only the series that a retention override keeps.
    pub(crate) async fn keep_only(&self, day: Day, series: &[MemorySeries], kept: Matcher) {
        let table = self.tables().tier(&TenantId::anonymous(), Tier::Raw);
        let snapshot = table.snapshot().await.unwrap().unwrap();
        let old: Vec<_> = snapshot.files().filter(|it| day_of(it) == Some(day)).cloned().collect();
        let days = BTreeMap::from([(day, DayVersion::of(old.iter().map(|file| &**file)))]);
        let (partition, now_ms) = (Partition::of(Tier::Raw, day), self.clock.now_ms());
        let mut writer = DayWriter::<Floats>::new(
            &self.store,
            table.clone(),
            partition,
            label_columns(),
            now_ms,
        );
        for of in
            series.iter().filter(|of| kept.matches(of.labels.get(kept.name()).unwrap_or_default()))
        {
            let samples = samples_of(day, of.numbers.iter().map(|(t, value)| (*t, *value, 0)));
            writer.push(&of.labels, samples.samples()).await.unwrap();
        }
        let add = mark_rest(&writer.finish().await.unwrap(), &days, &[vec![kept]]);
        let add = add.into_iter().map(Arc::unwrap_or_clone).collect();
        table.commit(&TableChange { add, ..delete_files(&snapshot, &old) }).await.unwrap();
    }

    /// Deletes all samples from the store. The tables still name their files.
    pub(crate) async fn lose_samples(&mut self) {
        let files = stream::iter(std::mem::take(&mut self.files)).map(Ok).boxed();
        let mut deleted = self.store.objects().delete_stream(files);
        while let Some(deleted) = deleted.next().await {
            deleted.unwrap();
        }
    }

    /// The path and the tail of a file with floats of `tier`.
    pub(crate) async fn first_file(&self, tier: Tier) -> (Path, FileTail) {
        let table = self.tables().tier(&TenantId::anonymous(), tier);
        let snapshot = table.snapshot().await.unwrap().unwrap();
        let file = snapshot.files().next().unwrap();
        (table.locate(&file.path), tail_of(file).unwrap())
    }

    fn tables(&self) -> SampleTables {
        SampleTables::new(self.store.clone(), Arc::clone(&self.clock))
    }

    async fn write<T: SampleTable>(
        &mut self,
        day: Day,
        series: Vec<(Labels, DayBuffer<T::Value>)>,
    ) {
        let columns = label_columns();
        let mut writer = TableWriter::<Vec<u8>, T>::new(vec![], columns.clone()).unwrap();
        for (labels, samples) in &series {
            writer.push(labels, samples.samples()).unwrap();
        }
        let (object, contents) = writer.finish().unwrap();
        if contents.samples == 0 {
            return;
        }
        let table = self.tables().table::<T>(&TenantId::anonymous());
        let old = table.snapshot().await.unwrap();
        let old = old.iter().flat_map(|table| table.files()).filter(|it| day_of(it) == Some(day));
        let remove = old.map(|file| file.path.clone()).collect();
        let path = Path::parse(format!("{DAY_COLUMN}={day}/{}.parquet", self.merges)).unwrap();
        let stored = table.locate(&path);
        let objects = self.store.objects();
        objects.put_opts(&stored, object.into(), Default::default()).await.unwrap();
        self.files.push(stored);
        let mut fields: Vec<_> = schema::<T>(&columns).fields().iter().cloned().collect();
        fields.push(Arc::new(Field::new(DAY_COLUMN, DataType::Date32, false)));
        let change = TableChange {
            operation: TableOperation::Write,
            schema: Arc::new(Schema::new(fields)),
            partition_columns: vec![DAY_COLUMN.to_owned()],
            add: vec![data_file(path, day, &contents, self.clock.now_ms())],
            remove,
            transaction: None,
        };
        table.commit(&change).await.unwrap();
    }
}

fn label_columns() -> LabelColumns {
    let mut columns = LabelColumns::default();
    columns.grow([("instance", 2), ("code", 1)]);
    columns
}

fn samples_of<V>(
    day: Day,
    samples: impl Iterator<Item = (TimestampMs, V, TimestampMs)>,
) -> DayBuffer<V> {
    let mut buffer = DayBuffer::default();
    for (t, value, start_ms) in samples.filter(|(t, ..)| Day::of(*t) == day) {
        buffer.timestamps_ms.push(t);
        buffer.values.push(value);
        buffer.starts_ms.push(start_ms);
    }
    if buffer.starts_ms.iter().all(|start_ms| *start_ms == 0) {
        buffer.starts_ms.clear();
    }
    buffer
}
