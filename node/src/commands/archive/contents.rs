//! What an archive has, from the logs of its tables and the records of its merges.

use std::collections::{BTreeMap, BTreeSet};

use archive::ArchiveError;
use archive::delta::{DataFile, DeltaTable};
use archive::gaps::ArchiveGaps;
use archive::inbox::Inbox;
use archive::merges::{MergePlan, Merges};
use archive::raw::FileTail;
use archive::store::ArchiveStore;
use archive::tables::days::days_of;
use archive::tables::{SampleTables, histogram_table, samples_of, tail_of};
use chassis::Context;
use compactor::Compactor;
use futures::{StreamExt, TryStreamExt, stream};
use model::{Day, TenantId, Tier};
use serde::Serialize;
use uuid::Uuid;

/// Logs and records that are read at once.
const READS_MAX: usize = 16;

/// The tiers that have rollups and no samples.
const ROLLED_TIERS: [Tier; 3] = [Tier::FiveMinutes, Tier::OneHour, Tier::OneDay];

/// Merges that may have ended within a day. What they took is deleted after that.
const MERGES_OF_A_DAY: u64 = 200;

/// An archive that is looked at.
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) store: ArchiveStore,
    owner: Uuid,
    tables: SampleTables,
}

/// `varve archive ls`.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct ArchiveOverview {
    pub(super) archive: String,
    pub(super) cluster: String,
    /// The newest archived day; none before the first merge.
    pub(super) archived: Option<Day>,
    /// The merge that has begun and not ended.
    pub(super) merging: Option<Merging>,
    /// What waits to be merged, by day.
    pub(super) inbox: Vec<Waiting>,
    /// Tenants' days that could not be merged, and cannot be read until then.
    pub(super) set_aside: Vec<SetAside>,
    /// Days that are recorded to have lost samples.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) incomplete: Vec<String>,
    /// Days with samples.
    pub(super) days: Vec<ArchivedDay>,
    /// What is kept of older ones.
    pub(super) rollups: Vec<ArchivedRollups>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Merging {
    pub(super) number: u64,
    pub(super) day: Day,
    /// Objects of the inbox.
    pub(super) shipments: usize,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Waiting {
    pub(super) day: Day,
    pub(super) shipments: u64,
    pub(super) bytes: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct SetAside {
    pub(super) tenant: String,
    pub(super) day: Day,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct ArchivedDay {
    pub(super) day: Day,
    pub(super) bytes: u64,
    pub(super) files: u64,
    pub(super) samples: u64,
    pub(super) tenants: usize,
}

/// The tables of a tier.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct ArchivedRollups {
    pub(super) tier: &'static str,
    pub(super) first: Day,
    pub(super) last: Day,
    pub(super) bytes: u64,
    pub(super) files: u64,
}

/// A file of a table: a row of `varve archive show`.
#[derive(Debug, Clone, Serialize)]
pub(super) struct ArchivedFile {
    /// Its first day. Only files of rollups have several.
    pub(super) first: Day,
    pub(super) last: Day,
    pub(super) tenant: String,
    pub(super) table: &'static str,
    /// From the beginning of the store.
    pub(super) path: String,
    pub(super) bytes: u64,
    pub(super) samples: u64,
    /// No metric name in it is less, and none is greater.
    pub(super) metrics: (String, String),
    /// By which it can be opened; none if the log does not tell.
    #[serde(skip)]
    pub(super) tail: Option<FileTail>,
}

impl Contents {
    pub(super) fn new(store: ArchiveStore, owner: Uuid) -> Self {
        let tables = SampleTables::new(store.clone(), Context::system().clock);
        Self { store, owner, tables }
    }

    /// How far the archive is, and what it has.
    pub(super) async fn overview(&self) -> anyhow::Result<ArchiveOverview> {
        let merges = Merges::new(self.store.clone());
        let newest = merges.newest().await?;
        let merged = newest.as_ref().map_or(0, |merge| merge.number);
        let merging = match merges.open(merged + 1).await {
            // No merge is under way.
            Err(ArchiveError::Moving { .. }) => None,
            merging => merging?,
        };
        let files = self.files(&[]).await?;
        let merging = merging.map(|plan| Merging {
            number: plan.number(),
            day: plan.day(),
            shipments: plan.inputs().len(),
        });
        Ok(ArchiveOverview {
            archive: self.store.to_string(),
            cluster: self.owner.to_string(),
            archived: newest.as_ref().map(|merge| merge.archived).filter(|day| *day != Day::NONE),
            merging,
            inbox: self.waiting(merged).await?,
            set_aside: self.set_aside().await?,
            incomplete: self.gaps().recorded().await?.iter().map(ToString::to_string).collect(),
            days: by_day(&files),
            rollups: ROLLED_TIERS.into_iter().filter_map(|tier| rollups(tier, &files)).collect(),
        })
    }

    /// Tenants' days that could not be merged.
    pub(super) async fn set_aside(&self) -> anyhow::Result<Vec<SetAside>> {
        let newest = Merges::new(self.store.clone()).newest().await?;
        let parts = newest.into_iter().flat_map(|merge| merge.set_aside);
        Ok(parts.map(|(tenant, day)| SetAside { tenant: tenant.to_string(), day }).collect())
    }

    /// The days that have lost samples.
    pub(super) fn gaps(&self) -> ArchiveGaps {
        ArchiveGaps::new(self.store.clone(), Context::system().clock)
    }

    /// Has a day merged again. Returns the number of the merge.
    pub(super) async fn retry(&self, day: Day) -> anyhow::Result<u64> {
        let clock = Context::system().clock;
        let begun = Compactor::retry(self.store.clone(), clock, day).await;
        begun.map_err(|failure| anyhow::anyhow!(failure.message))
    }

    /// What of the inbox no merge up to `merged` has taken.
    async fn waiting(&self, merged: u64) -> anyhow::Result<Vec<Waiting>> {
        let merges = Merges::new(self.store.clone());
        let plans = stream::iter(merged.saturating_sub(MERGES_OF_A_DAY).max(1)..=merged);
        let plans = plans.map(|number| merges.open(number)).buffered(READS_MAX);
        let plans: Vec<_> = plans.try_collect().await?;
        let taken = plans.iter().flatten().flat_map(MergePlan::inputs);
        let taken: BTreeSet<_> = taken.map(|input| &input.path).collect();
        let mut days = BTreeMap::<Day, Waiting>::new();
        for object in Inbox::new(self.store.clone()).list().await? {
            let day = object.shipment.day;
            if !taken.contains(&object.path) {
                let waiting = days.entry(day).or_insert(Waiting { day, shipments: 0, bytes: 0 });
                waiting.shipments += 1;
                waiting.bytes += object.bytes;
            }
        }
        Ok(days.into_values().collect())
    }

    /// The files of these days, or of all without any; by day, tenant, table and metric.
    pub(super) async fn files(&self, days: &[Day]) -> anyhow::Result<Vec<ArchivedFile>> {
        let tables = self.tables.tenants().await?.into_iter().flat_map(|tenant| {
            let tables = &self.tables;
            let numbers = Tier::ALL.map(|tier| (tier.name(), tables.tier(&tenant, tier)));
            let histograms =
                Tier::ALL.map(|tier| (histogram_table(tier), tables.histogram_tier(&tenant, tier)));
            let all = numbers.into_iter().chain(histograms);
            all.map(|(name, table)| (tenant.clone(), name, table)).collect::<Vec<_>>()
        });
        let files = stream::iter(tables).map(|(tenant, name, table)| async move {
            let snapshot = table.snapshot().await?;
            let has_any = |of_file: &BTreeSet<Day>| {
                days.is_empty() || days.iter().any(|day| of_file.contains(day))
            };
            let mut files = Vec::new();
            for file in snapshot.iter().flat_map(|snapshot| snapshot.files()) {
                let of_file = days_of([&**file]).into_keys().collect();
                if has_any(&of_file) {
                    files.push(ArchivedFile::of(&tenant, name, &table, file, &of_file));
                }
            }
            anyhow::Ok(files)
        });
        let files: Vec<Vec<_>> = files.buffered(READS_MAX).try_collect().await?;
        let mut files: Vec<_> = files.into_iter().flatten().collect();
        files.sort_by(|one, other| {
            let place = |file: &ArchivedFile| (file.first, file.tenant.clone(), file.table);
            (place(one), &one.metrics).cmp(&(place(other), &other.metrics))
        });
        Ok(files)
    }
}

impl ArchivedFile {
    fn of(
        tenant: &TenantId,
        name: &'static str,
        table: &DeltaTable,
        file: &DataFile,
        days: &BTreeSet<Day>,
    ) -> Self {
        Self {
            first: days.first().copied().unwrap_or(Day::NONE),
            last: days.last().copied().unwrap_or(Day::NONE),
            tenant: tenant.to_string(),
            table: name,
            path: table.locate(&file.path).to_string(),
            bytes: file.bytes,
            samples: samples_of(file).unwrap_or_default(),
            metrics: (file.statistics.metric_min.clone(), file.statistics.metric_max.clone()),
            tail: tail_of(file),
        }
    }

    /// Whether it has rollups, whose samples other files have, or had.
    pub(super) fn is_rolled(&self) -> bool {
        ROLLED_TIERS.into_iter().any(|tier| self.is_of(tier))
    }

    /// Whether it is of this tier, with numbers or histograms.
    fn is_of(&self, tier: Tier) -> bool {
        [tier.name(), histogram_table(tier)].contains(&self.table)
    }

    /// Its day, or the first and the last one.
    pub(super) fn days(&self) -> String {
        let Self { first, last, .. } = self;
        if first == last { first.to_string() } else { format!("{first} to {last}") }
    }
}

fn by_day(files: &[ArchivedFile]) -> Vec<ArchivedDay> {
    let files: Vec<_> = files.iter().filter(|file| !file.is_rolled()).collect();
    let days = files.chunk_by(|one, other| one.first == other.first).map(|files| ArchivedDay {
        day: files[0].first,
        bytes: files.iter().map(|file| file.bytes).sum(),
        files: files.len() as u64,
        samples: files.iter().map(|file| file.samples).sum(),
        tenants: files.iter().map(|file| &file.tenant).collect::<BTreeSet<_>>().len(),
    });
    days.collect()
}

fn rollups(tier: Tier, files: &[ArchivedFile]) -> Option<ArchivedRollups> {
    let files = || files.iter().filter(|file| file.is_of(tier));
    Some(ArchivedRollups {
        tier: tier.name(),
        first: files().map(|file| file.first).min()?,
        last: files().map(|file| file.last).max()?,
        bytes: files().map(|file| file.bytes).sum(),
        files: files().count() as u64,
    })
}
