//! Three months of samples that nobody has ever sent: written straight into the archive, as a cluster that has run for
//! so long would have left them.
//!
//! ```text
//!  1d, 1h  ├───────────────────── 90 days ─────────────────────┤
//!  5m                                            ├── 7 days ───┤ newest archived day
//!  raw                                                 ├ 2 days┤
//!  nodes                                                       └─ everything later, by the write path
//! ```
//!
//! The record of a merge says up to which day samples have left the nodes. Partitions begin with that, and ask the
//! archive for those days. So the record is there before the nodes are, and files can be written while they start.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use archive::day_files::{DayWriter, replace_rollups};
use archive::delta::TableChange;
use archive::hand_over::{ArchiveStep, DayStep};
use archive::merges::{DayPlan, MergePlan, Merges};
use archive::raw::{DayBuffer, Floats, LabelColumns, Rollups, Table, compare_series};
use archive::store::{ArchiveStore, Config};
use archive::tables::days::DayVersion;
use archive::tables::{Partition, SampleTables};
use chassis::Context;
use futures::future::try_join_all;
use model::rollup::{CutGrid, RolledSeries};
use model::{Clock, Day, Rollup, TenantId, Tier};

use super::series::DemoSeries;

const MINUTE_MS: i64 = 60_000;

/// The demo sets the retention of the two finest tiers to these days, so that both tiers are complete. Filling the
/// default retention would take several times as long.
pub(super) const RAW_DAYS: i64 = 2;
pub(super) const FIVE_MINUTE_DAYS: i64 = 7;

const TIERS: [TierPlan; 4] = [
    // A rate over five minutes needs two samples.
    TierPlan { tier: Tier::Raw, days: RAW_DAYS, step_ms: 5 * MINUTE_MS / 2 },
    TierPlan { tier: Tier::FiveMinutes, days: FIVE_MINUTE_DAYS, step_ms: 5 * MINUTE_MS / 2 },
    TierPlan { tier: Tier::OneHour, days: 90, step_ms: 30 * MINUTE_MS },
    TierPlan { tier: Tier::OneDay, days: 90, step_ms: 60 * MINUTE_MS },
];

/// What a tier gets.
#[derive(Debug, Clone, Copy)]
struct TierPlan {
    tier: Tier,
    days: i64,
    /// Between two samples, or two of those from which its rollups are made.
    step_ms: i64,
}

/// Writes the tiers of all series.
#[derive(Debug)]
struct TierWriter {
    store: ArchiveStore,
    clock: Arc<dyn Clock>,
    /// In the order of files.
    series: Vec<DemoSeries>,
    columns: LabelColumns,
}

/// An archive that has all days up to `newest`, as soon as [`write()`] has written them.
///
/// # Errors
/// When the folder does not take its record.
pub(super) async fn begin(folder: &str, newest: Day) -> anyhow::Result<ArchiveStore> {
    let store = ArchiveStore::open(folder, &Config::default(), |_| None)?;
    record(&store, 1, newest).await?;
    Ok(store)
}

/// Writes all tiers up to the day `newest`.
///
/// # Errors
/// When the store does not take them.
pub(super) async fn write(
    store: ArchiveStore,
    series: Vec<DemoSeries>,
    newest: Day,
    context: &Context,
) -> anyhow::Result<()> {
    let clock = Arc::clone(&context.clock);
    let tables = SampleTables::new(store.clone(), Arc::clone(&clock));
    let writer = Arc::new(TierWriter::new(store.clone(), clock, series));
    let tiers = TIERS.map(|plan| {
        let days: Vec<Day> = (newest.0 + 1 - plan.days..=newest.0).map(Day).collect();
        let partition = |day: &Day| Partition::of(plan.tier, *day);
        let parts = days.chunk_by(|a, b| partition(a) == partition(b)).map(|days| {
            let (writer, days) = (Arc::clone(&writer), days.to_vec());
            // All at once, since each file waits for the disk.
            context.tasks.spawn("write-days", async move { writer.write(plan, &days).await })
        });
        (tables.tier(&TenantId::anonymous(), plan.tier), parts.collect::<Vec<_>>())
    });
    let commits = tiers.into_iter().map(|(table, parts)| async move {
        let mut whole: Option<TableChange> = None;
        for change in try_join_all(parts).await? {
            let change = change?;
            match &mut whole {
                Some(whole) => whole.add.extend(change.add),
                None => whole = Some(change),
            }
        }
        table.commit(&whole.context("a tier has days")?).await?;
        anyhow::Ok(())
    });
    try_join_all(commits).await?;
    // Whoever has looked already hears by another record that there is more.
    record(&store, 2, newest).await
}

/// Notes a merge after which the archive has all days up to `archived`.
async fn record(store: &ArchiveStore, number: u64, archived: Day) -> anyhow::Result<()> {
    let merges = Merges::new(store.clone());
    merges.begin(MergePlan::Day(DayPlan::new(number, archived))).await?;
    let newest = merges.finished(number - 1).await?;
    merges.append(newest.as_ref(), ArchiveStep::Day(DayStep::new(archived))).await?;
    Ok(())
}

impl TierWriter {
    fn new(store: ArchiveStore, clock: Arc<dyn Clock>, mut series: Vec<DemoSeries>) -> Self {
        series.sort_by(|a, b| compare_series(&a.labels, &b.labels));
        let mut names = BTreeMap::new();
        for (name, _) in series.iter().flat_map(|series| series.labels.iter()) {
            *names.entry(name).or_default() += 1;
        }
        let mut columns = LabelColumns::default();
        columns.grow(names);
        Self { store, clock, series, columns }
    }

    /// Writes the files of some days that a table has in one place. Returns what puts them into the table.
    async fn write(&self, plan: TierPlan, days: &[Day]) -> anyhow::Result<TableChange> {
        match plan.tier.resolution_ms() {
            None => self.write_table::<Floats>(plan, days, |samples| samples).await,
            Some(resolution_ms) => {
                let roll_up = |samples| rollups(&samples, days[0], resolution_ms);
                self.write_table::<Rollups>(plan, days, roll_up).await
            }
        }
    }

    async fn write_table<T: Table>(
        &self,
        plan: TierPlan,
        days: &[Day],
        rows: impl Fn(DayBuffer<f64>) -> DayBuffer<T::Value> + Send,
    ) -> anyhow::Result<TableChange> {
        let tables = SampleTables::new(self.store.clone(), Arc::clone(&self.clock));
        let mut writer = DayWriter::<T>::new(
            &self.store,
            tables.tier(&TenantId::anonymous(), plan.tier),
            Partition::of(plan.tier, days[0]),
            self.columns.clone(),
            self.clock.now_ms(),
        );
        for series in &self.series {
            let buffer = rows(samples(series, days, plan.step_ms)?);
            writer.push(&series.labels, buffer.samples()).await?;
        }
        // With equal versions, the rollups count as made from the raw samples.
        let versions = days.iter().map(|day| (*day, DayVersion::default())).collect();
        let files = writer.finish().await?;
        Ok(replace_rollups::<T>(plan.tier, &self.columns, &versions, &[], &files))
    }
}

/// What a series has of some consecutive days.
fn samples(series: &DemoSeries, days: &[Day], step_ms: i64) -> anyhow::Result<DayBuffer<f64>> {
    // A day ends with its midnight, and does not have the one before.
    let start_ms = days[0].previous().end_ms();
    let count = i64::try_from(days.len())? * 24 * 60 * MINUTE_MS / step_ms;
    let times_ms = (1..=count).map(|number| start_ms + number * step_ms);
    let samples = series.samples(times_ms).map(|sample| (sample.timestamp_ms, sample.value));
    let (timestamps_ms, values) = samples.unzip();
    Ok(DayBuffer { timestamps_ms, values, starts_ms: vec![] })
}

/// The rollups of `samples`, which begin with the day `first`.
fn rollups(samples: &DayBuffer<f64>, first: Day, resolution_ms: i64) -> DayBuffer<Rollup> {
    let first_ms = first.previous().end_ms() + resolution_ms;
    let cuts = CutGrid { first_ms, step_ms: resolution_ms, steps: usize::MAX, width_ms: 0 };
    let mut rolled = RolledSeries::default();
    rolled.roll_up(&samples.timestamps_ms, &samples.values, &cuts);
    let RolledSeries { ends_ms: timestamps_ms, rollups: values } = rolled;
    DayBuffer { timestamps_ms, values, starts_ms: vec![] }
}
