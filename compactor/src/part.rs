//! A tenant's part of a merge: from shipments and the day's files to new files of that day.
//!
//! ```text
//!  the day's files ─┐                    ┌─► numbers ────► raw, 5m, 1h, 1d  ┐
//!  shipments ───────┴► one sorted run ───┴─► histograms ─► the same of them ┴► read back, compared ─► commits
//! ```
//!
//! Series come in the order of files from everywhere, so that memory does not grow with the day. Each sample is decoded
//! once, and encoded once.
//!
//! Rollups are made of whole days. Once retention has taken some of a day's samples, what comes late is added to the rollups
//! that it has ([`late_rollups`]).

mod late_rollups;
mod new_day;
mod runs;
mod series_day;
mod tables;

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::day_files::DayReader;
use archive::delta::DataFile;
use archive::inbox::ShipmentObject;
use archive::merges::MergePlan;
use archive::raw::{Floats, Histograms, LabelColumns};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{TenantId, TimeRange};

use self::new_day::{NewDay, WantedRollups};
use self::runs::{Run, SeriesMerge};
use self::series_day::SeriesDay;
use self::tables::{DayFiles, PartTables};
use crate::archive::Archive;
use crate::error::MergeError;
use crate::history::History;
use crate::progress::Progress;
use crate::retention::Distributions;

/// Shipments that are merged at a time. Each takes 3 MiB for what it reads ahead. If there are more, some are merged into
/// files of their own first.
const RUNS_MAX: usize = 160;

/// Shipments that are opened at a time: each waits for the store.
const OPENED_AT_ONCE: usize = 16;

/// A tenant's part of a merge.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Part<'a> {
    pub(crate) archive: &'a Archive,
    pub(crate) plan: &'a MergePlan,
    pub(crate) tenant: &'a TenantId,
    /// The merges before this one.
    pub(crate) history: &'a History,
    /// What the merge takes, in the order in which values count.
    pub(crate) objects: &'a [ShipmentObject],
    /// Which of these have series of the tenant.
    pub(crate) inputs: &'a [usize],
    pub(crate) progress: &'a Progress,
    pub(crate) distributions: &'a Distributions,
}

impl Part<'_> {
    /// Whether the tenant's tables have this merge, or a later one.
    pub(crate) async fn is_committed(&self) -> Result<bool, MergeError> {
        tables::is_committed(self).await
    }

    /// Makes the part. Returns how many samples were written; 0 if it had been made already.
    pub(crate) async fn merge(&self) -> Result<u64, MergeError> {
        if self.is_committed().await? {
            return Ok(0);
        }
        let tables = PartTables::read(self).await?;
        self.record_gaps(&tables).await?;
        let columns = self.columns(&tables).await?;
        // What the day has already counts before all shipments.
        let (numbers, histograms) = (&tables.numbers.old, &tables.histograms.old);
        let mut runs = self.runs_of(&numbers.samples, &histograms.samples);
        if self.inputs.len() <= RUNS_MAX {
            runs.extend(self.open(self.inputs).await?);
        } else {
            for group in self.inputs.chunks(RUNS_MAX) {
                // No commit names these files, so they are deleted like all garbage.
                let shipments = self.open(group).await?;
                let written = self.write(shipments, &columns, WantedRollups::default());
                let (files, _) = Box::pin(written).await?;
                runs.extend(self.runs_of(&files.numbers.samples, &files.histograms.samples));
            }
        }
        let wanted = WantedRollups {
            numbers: tables.numbers.left.is_none(),
            histograms: tables.histograms.left.is_none(),
        };
        let (new, samples) = Box::pin(self.write(runs, &columns, wanted)).await?;
        Box::pin(tables.add_to_rollups(self, &columns, &new)).await?;
        tables.replace(&columns, new).await?;
        Ok(samples)
    }

    /// Reads all that the merge has of the tenant, and writes nothing. So a part that is set aside is known to be whole.
    pub(crate) async fn read_whole(&self) -> Result<(), MergeError> {
        for group in self.inputs.chunks(RUNS_MAX) {
            let runs = self.open(group).await?;
            let mut merge = SeriesMerge::new(runs, self.range()).await?;
            let mut day = SeriesDay::default();
            while merge.next(&mut day).await?.is_some() {}
        }
        Ok(())
    }

    /// Records which days the tables have lost. The commits of this merge would hide that.
    async fn record_gaps(&self, tables: &PartTables) -> Result<(), MergeError> {
        let expected = self.history.tables_of(self.tenant);
        if tables.merges().zip(expected).any(|(found, expected)| found < expected) {
            let gaps = Box::pin(self.archive.gaps.of_tables(self.tenant, &expected)).await?;
            self.archive.gaps.record(&gaps).await?;
        }
        Ok(())
    }

    /// The samples of the day.
    const fn range(&self) -> TimeRange {
        let first_ms = self.plan.day.previous().end_ms().saturating_add(1);
        TimeRange::new(first_ms, self.plan.day.end_ms())
    }

    /// Chooses the labels that get columns, which are the same ones in all tables.
    async fn columns(&self, tables: &PartTables) -> Result<LabelColumns, MergeError> {
        let names = stream::iter(self.inputs).map(|at| async {
            let names = async {
                let file = self.archive.inbox.open(&self.objects[*at]).await?;
                file.label_names(self.tenant).await
            };
            names.await.map_err(MergeError::of_input(*at))
        });
        let mut names = names.buffered(OPENED_AT_ONCE);
        let (mut series_by_name, mut series) = (BTreeMap::<String, u64>::new(), 0);
        while let Some(names) = names.try_next().await? {
            // Nearly every series has a metric name, so this is how many there are.
            series += names.values().max().copied().unwrap_or_default();
            for (name, series) in names {
                *series_by_name.entry(name).or_default() += series;
            }
        }
        self.progress.set_total(series);
        let mut columns = LabelColumns::of_table(tables.columns());
        columns.grow(series_by_name.iter().map(|(name, series)| (name.as_str(), *series)));
        Ok(columns)
    }

    /// Opens shipments.
    async fn open(&self, inputs: &[usize]) -> Result<Vec<Run>, MergeError> {
        let opened = stream::iter(inputs).map(|at| async {
            let failed = MergeError::of_input(*at);
            let file = self.archive.inbox.open(&self.objects[*at]).await.map_err(&failed)?;
            Ok(Run::shipment(*at, file.series(self.tenant).map_err(&failed)?))
        });
        opened.buffered(OPENED_AT_ONCE).try_collect().await
    }

    /// Reads samples that are in files already.
    fn runs_of(&self, numbers: &[Arc<DataFile>], histograms: &[Arc<DataFile>]) -> Vec<Run> {
        let Archive { store, tables, .. } = self.archive;
        let numbers = DayReader::new(store, tables.table::<Floats>(self.tenant), numbers);
        let histograms = DayReader::new(store, tables.table::<Histograms>(self.tenant), histograms);
        vec![Run::numbers(numbers), Run::histograms(histograms)]
    }

    /// Merges runs into new files, of samples alone or of rollups, too. Reads these, and compares them with what went in.
    async fn write(
        &self,
        runs: Vec<Run>,
        columns: &LabelColumns,
        wanted: WantedRollups,
    ) -> Result<(DayFiles, u64), MergeError> {
        let mut merge = SeriesMerge::new(runs, self.range()).await?;
        let mut new = NewDay::new(*self, columns, wanted);
        let mut day = SeriesDay::default();
        while let Some(labels) = merge.next(&mut day).await? {
            new.push(&labels, &day).await?;
            self.progress.set_done(merge.read);
        }
        Box::pin(new.finish()).await
    }
}
