//! Merges a range of metrics: from shipments and the day's files to new files, which are not committed yet.

use std::sync::Arc;

use archive::day_files::{DayReader, MetricRange};
use archive::delta::DataFile;
use archive::inbox::ShipmentObject;
use archive::raw::LabelColumns;
use archive::shared_ranges::{MergedRange, RangeOffer};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::deletes::DeleteList;
use model::{Day, Matcher, TenantId, Tier};
use xxhash_rust::xxh3::xxh3_128;

use super::OPENED_AT_ONCE;
use super::new_day::{NewDay, WantedRollups};
use super::runs::{Run, SeriesMerge};
use super::series_day::SeriesDay;
use super::tables::DayFiles;
use crate::archive::Archive;
use crate::error::MergeError;
use crate::progress::PartProgress;

/// The most shipments that are merged at a time. If there are more, some are merged into files of their own first.
const RUNS_MAX: usize = 160;
/// The memory into which one run reads ahead.
const RUN_BYTES: usize = 3 << 20;

/// The inputs and settings of a tenant's part, for any thread.
#[derive(Debug)]
pub(super) struct RangeMerge {
    pub(super) archive: Archive,
    pub(super) progress: PartProgress,
    pub(super) tenant: TenantId,
    pub(super) day: Day,
    /// Each with its place in the merge, in the order in which values count.
    pub(super) shipments: Vec<(usize, ShipmentObject)>,
    pub(super) deletes: Arc<DeleteList>,
    /// The files that the day has.
    pub(super) old: DayFiles,
    pub(super) wanted: WantedRollups,
    /// Series that satisfy all matchers of one of these sets have distributions.
    pub(super) distributions: Vec<Vec<Matcher>>,
}

impl RangeMerge {
    /// A hash of everything that new files depend on. Compactors with the same key write equivalent files.
    pub(super) fn key(&self, offer: &RangeOffer) -> String {
        let RangeOffer { failures, columns, ranges, .. } = offer;
        let shipments = self.shipments.iter().map(|(_, object)| &object.path);
        let old = self.old.numbers.samples.iter().chain(&self.old.histograms.samples);
        let inputs: Vec<_> = shipments.chain(old.map(|file| &file.path)).collect();
        let sets = self.distributions.iter();
        let sets: Vec<Vec<_>> =
            sets.map(|set| set.iter().map(Matcher::to_string).collect()).collect();
        let all = format!("{:?}", (self.day, inputs, self.wanted, sets, failures, columns, ranges));
        format!("{:032x}", xxh3_128(all.as_bytes()))
    }

    /// Writes the files of one range, and verifies them.
    pub(super) async fn merge(
        &self,
        metrics: &MetricRange,
        columns: &LabelColumns,
    ) -> Result<MergedRange, MergeError> {
        // What the day has already counts before all shipments.
        let mut runs = self.runs_of(&self.old, metrics);
        if self.shipments.len() <= self.runs_max() {
            runs.extend(self.open(&self.shipments, metrics).await?);
        } else {
            for group in self.shipments.chunks(self.runs_max()) {
                // No commit names these files, so they are deleted like all garbage.
                let shipments = self.open(group, metrics).await?;
                let written = self.write(shipments, metrics, columns, WantedRollups::default());
                let (files, _) = Box::pin(written).await?;
                runs.extend(self.runs_of(&files, metrics));
            }
        }
        let (files, samples) = Box::pin(self.write(runs, metrics, columns, self.wanted)).await?;
        Ok(MergedRange { samples, files: files.into_tables() })
    }

    /// Reads all shipments, and writes nothing.
    pub(super) async fn read_whole(&self) -> Result<(), MergeError> {
        let all = MetricRange::default();
        for group in self.shipments.chunks(self.runs_max()) {
            let runs = self.open(group, &all).await?;
            let mut merge = SeriesMerge::new(runs, self.day.range()).await?;
            let mut day = SeriesDay::default();
            while merge.next(&mut day).await?.is_some() {}
        }
        Ok(())
    }

    /// The shipments that fit into half of the turn's memory. Fewer than the root of their number would leave more files to merge.
    fn runs_max(&self) -> usize {
        let fitting = self.archive.workers.turns.bytes() / 2 / RUN_BYTES;
        fitting.max(self.shipments.len().isqrt() + 1).min(RUNS_MAX)
    }

    /// Opens shipments.
    async fn open(
        &self,
        shipments: &[(usize, ShipmentObject)],
        metrics: &MetricRange,
    ) -> Result<Vec<Run>, MergeError> {
        let opened = stream::iter(0..shipments.len()).map(|number| async move {
            let (at, object) = &shipments[number];
            let failed = MergeError::of_input(*at);
            let file = self.archive.inbox.open(object).await.map_err(&failed)?;
            let reader = file.series_in(&self.tenant, metrics).await.map_err(failed)?;
            let deleted = self.deletes.for_shipment(&self.tenant, file.deletes_version());
            Ok(Run::shipment(*at, reader, deleted.within(self.day.range())))
        });
        opened.buffered(OPENED_AT_ONCE).try_collect().await
    }

    /// Reads samples that are in files already.
    fn runs_of(&self, files: &DayFiles, metrics: &MetricRange) -> Vec<Run> {
        let Archive { store, tables, .. } = &self.archive;
        let in_range = |files: &[Arc<DataFile>]| -> Vec<_> {
            files.iter().filter(|file| metrics.overlaps(file)).cloned().collect()
        };
        let table = tables.tier(&self.tenant, Tier::Raw);
        let numbers = DayReader::new(store, table, &in_range(&files.numbers.samples));
        let table = tables.histogram_tier(&self.tenant, Tier::Raw);
        let histograms = DayReader::new(store, table, &in_range(&files.histograms.samples));
        vec![Run::numbers(numbers, metrics), Run::histograms(histograms, metrics)]
    }

    /// Merges runs into new files, of samples alone or of rollups, too. Reads these, and compares them with what went in.
    async fn write(
        &self,
        runs: Vec<Run>,
        metrics: &MetricRange,
        columns: &LabelColumns,
        wanted: WantedRollups,
    ) -> Result<(DayFiles, u64), MergeError> {
        let mut merge = SeriesMerge::new(runs, self.day.range()).await?;
        let mut new = NewDay::new(self, metrics, columns, wanted);
        let mut day = SeriesDay::default();
        while let Some(labels) = merge.next(&mut day).await? {
            new.push(&labels, &day).await?;
            self.progress.add_done(std::mem::take(&mut merge.read));
        }
        Box::pin(new.finish()).await
    }
}
