//! A tenant's part of a merge: from shipments and the day's files to new files of that day.
//!
//! ```text
//!  the day's files ─┐                    ┌─► numbers ────► raw, 5m, 1h, 1d  ┐
//!  shipments ───────┴► one sorted run ───┴─► histograms ─► the same of them ┴► read back, compared ─► commits
//! ```
//!
//! This is done for each range of metrics that the shipments touch ([`survey`]), on any thread or compactor ([`sharing`]).
//! The files of other ranges stay. Each table gets all ranges in one commit.
//!
//! Series come in the order of files from everywhere, so that memory does not grow with the day. Each sample is decoded
//! once, and encoded once.
//!
//! Rollups are made of whole days. Once retention has taken some of a day's samples, what comes late is added to the rollups
//! that it has ([`late_rollups`]).

mod late_rollups;
mod new_day;
mod piece;
mod purge;
mod range_merge;
mod runs;
mod series_day;
mod series_reader;
mod sharing;
mod split;
mod survey;
mod tables;

use std::sync::Arc;

use archive::day_files::MetricRanges;
use archive::inbox::ShipmentObject;
use archive::merges::DayPlan;
use archive::raw::{Floats, LabelColumns};
use archive::shared_ranges::{RangeOffer, SharedRanges};
use model::deletes::DeleteList;
use model::{Failure, TenantId};

use self::new_day::WantedRollups;
pub(crate) use self::piece::PieceMerge;
pub(crate) use self::purge::{TablePurge, purged_days};
use self::range_merge::RangeMerge;
use self::sharing::SharedMerge;
use self::survey::Survey;
use self::tables::{DayFiles, PartTables, TableState};
use crate::archive::Archive;
use crate::error::MergeError;
use crate::history::History;
use crate::progress::PartProgress;
use crate::resources::MergeResources;

/// Shipments that are opened at a time: each waits for the store.
const OPENED_AT_ONCE: usize = 16;

/// A tenant's part of a merge.
#[derive(Debug)]
pub(crate) struct Part<'a> {
    pub(crate) resources: &'a MergeResources,
    pub(crate) plan: &'a DayPlan,
    pub(crate) tenant: &'a TenantId,
    /// The merges before this one.
    pub(crate) history: &'a History,
    pub(crate) deletes: &'a Arc<DeleteList>,
    /// What the merge takes, in the order in which values count.
    pub(crate) objects: &'a [ShipmentObject],
    /// Which of these have series of the tenant.
    pub(crate) inputs: &'a [usize],
    pub(crate) progress: PartProgress,
}

/// Records which days a tenant's tables have lost, given the merges `found` in them. The next commits would hide that.
async fn record_gaps(
    archive: &Archive,
    history: &History,
    tenant: &TenantId,
    found: Vec<u64>,
) -> Result<(), Failure> {
    let (expected, gaps) = (history.tables_of(tenant), &archive.gaps);
    if found.into_iter().zip(expected).any(|(found, expected)| found < expected) {
        gaps.record(&Box::pin(gaps.of_tables(tenant, &expected)).await?).await?;
    }
    Ok(())
}

impl Part<'_> {
    /// Whether the tenant's tables have this merge, or a later one.
    pub(crate) async fn is_committed(&self) -> Result<bool, MergeError> {
        let numbers = TableState::read(self.resources.archive.tables.table::<Floats>(self.tenant));
        Ok(numbers.await?.merge() >= Some(self.plan.number.cast_signed()))
    }

    /// Makes the part, which has failed `failures` times. Returns how many samples were written; 0 if it had been made
    /// already.
    pub(crate) async fn merge(&self, failures: u32) -> Result<u64, MergeError> {
        if self.is_committed().await? {
            return Ok(0);
        }
        let mut tables = PartTables::read(self).await?;
        let found = tables.merges().collect();
        record_gaps(&self.resources.archive, self.history, self.tenant, found).await?;
        Box::pin(tables.split_joined(&self.resources.archive)).await?;
        let merge = self.range_merge(Some(&tables));
        let (columns, offer) = self.divide(&merge, &mut tables, failures).await?;
        let merged = self.shared(merge, offer).merge_all(&self.resources.archive.workers);
        let (mut new, mut samples) = (DayFiles::default(), 0);
        for range in Box::pin(merged).await? {
            samples += range.samples;
            new.extend(range.files);
        }
        // Others may have ended the merge without this part, and purged a delete since.
        if self.resources.archive.merges.finished(self.plan.number).await?.is_some() {
            return Ok(0);
        }
        Box::pin(tables.add_to_rollups(self, &columns, &new)).await?;
        Box::pin(tables.add_version_files(&self.resources.archive, &columns, &mut new)).await?;
        tables.replace(&columns, new).await?;
        Ok(samples)
    }

    /// The ranges that the compactor which has claimed the tenant offers to others.
    pub(crate) async fn offer(&self) -> Result<Option<RangeOffer>, MergeError> {
        Ok(self.records().offer().await?)
    }

    /// Merges offered ranges, unless this compactor sees other inputs or has other settings.
    pub(crate) async fn assist(&self, offer: RangeOffer) -> Result<(), MergeError> {
        let merge = self.range_merge(Some(&PartTables::read(self).await?));
        if merge.key(&offer) != offer.key || self.is_committed().await? {
            return Ok(());
        }
        Box::pin(self.shared(merge, offer).assist(&self.resources.archive.workers)).await
    }

    /// Reads all that the merge has of the tenant, and writes nothing. So a part that is set aside is known to be whole.
    pub(crate) async fn read_whole(&self) -> Result<(), MergeError> {
        self.range_merge(None).read_whole().await
    }

    /// Chooses the ranges to be merged, and the labels that get columns in all tables. Limits `tables` to these ranges.
    async fn divide(
        &self,
        merge: &RangeMerge,
        tables: &mut PartTables,
        failures: u32,
    ) -> Result<(LabelColumns, RangeOffer), MergeError> {
        // A merge without shipments repairs the day, so it rewrites all of it.
        let existing = match self.inputs.is_empty() {
            true => MetricRanges::default(),
            false => tables.ranges(&merge.distributions),
        };
        let mut survey = Survey::read(self, &existing).await?;
        if survey.touched.is_empty() {
            survey.touched.extend(0..existing.count());
        }
        tables.limit_to(&existing, &mut survey.touched);
        for file in tables.numbers.old.samples.iter().chain(&tables.histograms.old.samples) {
            survey.add_file(file);
        }
        let mut columns = LabelColumns::of_table(tables.columns());
        columns.grow(survey.series_by_name.iter().map(|(name, series)| (name.as_str(), *series)));
        let offer = RangeOffer {
            key: String::new(),
            failures,
            series: survey.series,
            columns: columns.names().iter().map(ToString::to_string).collect(),
            ranges: survey.ranges(&existing, self.resources.range_bytes),
        };
        Ok((columns, RangeOffer { key: merge.key(&offer), ..offer }))
    }

    /// Without `tables`, it has only the shipments.
    fn range_merge(&self, tables: Option<&PartTables>) -> RangeMerge {
        let old = tables.map(|PartTables { numbers, histograms, .. }| DayFiles {
            numbers: numbers.old.clone(),
            histograms: histograms.old.clone(),
        });
        let wanted = tables.map(|PartTables { numbers, histograms, .. }| WantedRollups {
            numbers: numbers.left.is_none(),
            histograms: histograms.left.is_none(),
        });
        RangeMerge {
            archive: self.resources.archive.clone(),
            progress: self.progress.clone(),
            tenant: self.tenant.clone(),
            day: self.plan.day,
            deletes: Arc::clone(self.deletes),
            shipments: self.inputs.iter().map(|at| (*at, self.objects[*at].clone())).collect(),
            old: old.unwrap_or_default(),
            wanted: wanted.unwrap_or_default(),
            distributions: self.resources.retention.distributions.of_tenant(self.tenant),
        }
    }

    fn shared(&self, merge: RangeMerge, offer: RangeOffer) -> SharedMerge {
        self.progress.set_total(offer.series);
        let merged = self.resources.metrics.ranges.clone();
        SharedMerge { merge, offer, records: self.records(), merged }
    }

    fn records(&self) -> SharedRanges {
        SharedRanges::new(self.resources.archive.store.clone(), self.plan.number, self.tenant)
    }
}
