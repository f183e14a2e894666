//! Writes many series straight into the `1h` tier of an archive, as if their finer samples had expired. Sending and merging
//! them would take hours.

use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use ::archive::day_files::{DayWriter, replace_rollups};
use ::archive::delta::{DataFile, DeltaTable};
use ::archive::hand_over::{ArchiveStep, DayStep};
use ::archive::merges::{DayPlan, MergePlan, Merges};
use ::archive::raw::{DayBuffer, LabelColumns, Rollups, compare_series};
use ::archive::store::{ArchiveStore, Config};
use ::archive::tables::days::DayVersion;
use ::archive::tables::{Partition, SampleTables};
use model::clock::ManualClock;
use model::{Day, Labels, Rollup, TenantId, Tier};
use testkit::clock::now_ms;

/// The name of all series.
pub const METRIC: &str = "queue_length";

/// How many values the label `job` has.
pub const JOBS: u32 = 10;

const HOUR_MS: i64 = 3_600_000;

/// The days before today that stay in the partitions.
const RECENT_DAYS: i64 = 3;

/// Gauges with two samples in each hour.
#[derive(Debug, Clone, Copy)]
pub struct RollupArchive {
    series: u32,
    days: u32,
    newest: Day,
}

impl RollupArchive {
    /// So many `series` over so many `days`, which end a few days ago.
    #[must_use]
    pub fn new(series: u32, days: u32) -> Self {
        Self { series, days, newest: Day(Day::of(now_ms()).0 - RECENT_DAYS) }
    }

    /// The end of its last hour.
    #[must_use]
    pub fn end_ms(&self) -> i64 {
        self.newest.end_ms()
    }

    /// Writes it into a new `folder`, which no cluster has claimed yet.
    ///
    /// # Errors
    /// When the folder cannot be written.
    pub fn write(&self, folder: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(folder)?;
        let store =
            ArchiveStore::open(&folder.display().to_string(), &Config::default(), |_| None)?;
        let mut series: Vec<(Labels, u32)> = (0..self.series).map(|it| (labels(it), it)).collect();
        series.sort_by(|(a, _), (b, _)| compare_series(a, b));
        let days: Vec<Day> =
            (self.newest.0 + 1 - i64::from(self.days)..=self.newest.0).map(Day).collect();
        let partition = |day: &Day| Partition::of(Tier::OneHour, *day);
        for days in days.chunk_by(|a, b| partition(a) == partition(b)) {
            let files = write_in_parallel(&store, &series, days)?;
            let versions = days.iter().map(|day| (*day, DayVersion::default())).collect();
            let change =
                replace_rollups::<Rollups>(Tier::OneHour, &columns(), &versions, &[], &files);
            runtime()?.block_on(table(&store).commit(&change))?;
        }
        runtime()?.block_on(record_merge(store, self.newest))
    }
}

fn labels(series: u32) -> Labels {
    let (job, instance) = (format!("job-{}", series % JOBS), format!("host-{series}"));
    Labels::from_pairs([("__name__", METRIC), ("instance", &*instance), ("job", &*job)])
}

fn columns() -> LabelColumns {
    let mut columns = LabelColumns::default();
    columns.grow([("instance", 1), ("job", 1)]);
    columns
}

fn table(store: &ArchiveStore) -> DeltaTable {
    let tables = SampleTables::new(store.clone(), Arc::new(ManualClock::new(now_ms())));
    tables.tier(&TenantId::anonymous(), Tier::OneHour)
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// Each core writes the files of one range of series.
fn write_in_parallel(
    store: &ArchiveStore,
    series: &[(Labels, u32)],
    days: &[Day],
) -> anyhow::Result<Vec<Arc<DataFile>>> {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let mut writers = vec![];
        for series in series.chunks(series.len().div_ceil(threads).max(1)) {
            writers
                .push(scope.spawn(move || runtime()?.block_on(write_files(store, series, days))));
        }
        let mut files = vec![];
        for writer in writers {
            files.extend(writer.join().expect("a panic has ended the program")?);
        }
        Ok(files)
    })
}

async fn write_files(
    store: &ArchiveStore,
    series: &[(Labels, u32)],
    days: &[Day],
) -> anyhow::Result<Vec<Arc<DataFile>>> {
    let partition = Partition::of(Tier::OneHour, days[0]);
    let mut writer = DayWriter::<Rollups>::new(store, table(store), partition, columns(), now_ms());
    let (start_ms, hours) = (days[0].previous().end_ms(), i64::try_from(days.len())? * 24);
    let timestamps_ms: Vec<i64> = (1..=hours).map(|hour| start_ms + hour * HOUR_MS).collect();
    let mut rollups = DayBuffer { timestamps_ms, values: vec![], starts_ms: vec![] };
    for (labels, number) in series {
        rollups.values.clear();
        rollups.values.extend(rollups.timestamps_ms.iter().map(|end_ms| rollup(*number, *end_ms)));
        writer.push(labels, rollups.samples()).await?;
    }
    Ok(writer.finish().await?)
}

fn rollup(series: u32, end_ms: i64) -> Rollup {
    let value = ((i64::from(series) * 31 + end_ms / HOUR_MS * 17) % 1_000) as f64;
    Rollup::of_samples(&[end_ms - HOUR_MS / 2, end_ms], &[value, value + 2.0])
}

/// New partitions read from this record that all days up to `archived` are in the archive.
async fn record_merge(store: ArchiveStore, archived: Day) -> anyhow::Result<()> {
    let merges = Merges::new(store);
    merges.begin(MergePlan::Day(DayPlan::new(1, archived))).await?;
    merges.append(None, ArchiveStep::Day(DayStep::new(archived))).await?;
    Ok(())
}
