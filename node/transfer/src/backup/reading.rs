//! Reads the selected series of some days of a backup. Tables come first, so their samples are preferred.

use std::sync::Arc;

use archive::day_files::DayReader;
use archive::inbox::{Inbox, ShipmentObject};
use archive::raw::{
    DayBuffer, DaySamples, DetailedRollups, Floats, HistogramRollups, Histograms, Table,
};
use archive::store::ArchiveStore;
use head::ShippedChunks;
use model::deletes::DeleteFilter;
use model::matcher::satisfies_any;
use model::{Failure, FailureKind, Labels, Rollup, Tier, TimeRange};
use promql::source::SampleBlock;

use super::GenerationSource;
use super::days::{BackupDays, TierFiles, may_have};
use crate::import::coarsen;
use crate::source::{InputError, SeriesSink, SourceFilter, StoredRollups};

/// Passes values of the current series to a sink.
type Pass<'a, V> = dyn Fn(&mut dyn SeriesSink, DaySamples<'_, V>) -> Result<(), InputError> + 'a;

/// One reading of a unit.
pub(super) struct DaysReader<'a> {
    source: &'a GenerationSource,
    archive: ArchiveStore,
    days: &'a BackupDays,
    filter: &'a SourceFilter,
    range: TimeRange,
}

impl<'a> DaysReader<'a> {
    pub(super) fn new(
        source: &'a GenerationSource,
        days: &'a BackupDays,
        filter: &'a SourceFilter,
    ) -> Self {
        let (archive, range) = (source.backup.archive(), days.range().intersection(filter.range));
        Self { source, archive, days, filter, range }
    }

    pub(super) fn read(&self, sink: &mut dyn SeriesSink) -> Result<(), InputError> {
        let tier = self.days.tier;
        match &self.days.floats {
            Some(files) if files.tier == Tier::Raw => {
                self.read_table::<Floats>(files, sink, &|sink, samples| sink.floats(samples))?;
            }
            Some(files) => self.read_table::<DetailedRollups>(files, sink, &|sink, rollups| {
                let DayBuffer { timestamps_ms, values, starts_ms } = &coarsen(rollups, tier);
                if !files.is_estimated {
                    let rollups = DaySamples { timestamps_ms, values, starts_ms };
                    return sink.stored_rollups(StoredRollups::Floats(rollups));
                }
                let values: Vec<Rollup> = values.iter().map(|it| it.rollup).collect();
                sink.rollups(DaySamples { timestamps_ms, values: &values, starts_ms })
            })?,
            None => {}
        }
        match &self.days.histograms {
            Some(files) if files.tier == Tier::Raw => {
                self.read_table::<Histograms>(files, sink, &|sink, it| sink.histograms(it))?;
            }
            Some(files) => self.read_table::<HistogramRollups>(files, sink, &|sink, rollups| {
                let rollups = coarsen(rollups, tier);
                match files.is_estimated {
                    true => sink.histogram_rollups(rollups.samples()),
                    false => sink.stored_rollups(StoredRollups::Histograms(rollups.samples())),
                }
            })?,
            None => {}
        }
        self.days.shipped.iter().try_for_each(|object| self.read_shipped(object, sink))
    }

    fn read_table<T: Table>(
        &self,
        TierFiles { tier, table, files, .. }: &TierFiles,
        sink: &mut dyn SeriesSink,
        pass: &Pass<'_, T::Value>,
    ) -> Result<(), InputError> {
        let GenerationSource { tenant, deletes, runtime, .. } = self.source;
        // A purge that was in progress has not reached all tables.
        let purging =
            deletes.open().filter(|it| it.tenant == *tenant && it.state.is_irreversible());
        let purging: DeleteFilter = purging.cloned().collect();
        let files = files.iter().filter(|file| may_have(file, &self.filter.selectors));
        let files: Vec<_> = files.map(Arc::clone).collect();
        let mut reader = DayReader::<T>::new(&self.archive, table.clone(), &files);
        let (mut buffer, width_ms) = (DayBuffer::default(), tier.resolution_ms().unwrap_or(1));
        loop {
            let next = Box::pin(reader.next_of(&mut buffer, |labels| self.is_wanted(labels)));
            let Some(labels) = runtime.block_on(next).map_err(failed)? else { return Ok(()) };
            if !sink.series(&labels)? {
                continue;
            }
            for part in purging.ranges(&labels).remaining(self.days.range()) {
                let times = &buffer.timestamps_ms;
                let start = times.partition_point(|t| t - width_ms + 1 < part.start_ms);
                let end = times.partition_point(|t| *t <= part.end_ms);
                pass(sink, buffer.samples().slice(start, end.max(start)))?;
            }
        }
    }

    fn read_shipped(
        &self,
        object: &ShipmentObject,
        sink: &mut dyn SeriesSink,
    ) -> Result<(), InputError> {
        let GenerationSource { tenant, deletes, runtime, .. } = self.source;
        let inbox = Inbox::new(self.archive.clone());
        let file = runtime.block_on(Box::pin(inbox.open(object))).map_err(failed)?;
        let purged = deletes.for_shipment(tenant, file.deletes_version());
        let (mut rows, mut decoder) =
            (file.series(tenant).map_err(failed)?, ShippedChunks::default());
        while let Some(row) = runtime.block_on(rows.next()).map_err(failed)? {
            if !self.is_wanted(&row.labels) || !sink.series(&row.labels)? {
                continue;
            }
            for part in purged.ranges(&row.labels).remaining(self.range) {
                let (chunks, mut block) =
                    (row.chunks.iter().map(|it| &it[..]), SampleBlock::default());
                let read = decoder.read(row.series, chunks, part, &mut block);
                read.map_err(|error| InputError::Damaged(format!("{}: {error}", object.path)))?;
                pass_block(&block, sink)?;
            }
        }
        Ok(())
    }

    fn is_wanted(&self, labels: &Labels) -> bool {
        let selectors = &self.filter.selectors;
        (selectors.is_empty() || satisfies_any(labels, selectors)) && self.days.has(labels)
    }
}

fn pass_block(block: &SampleBlock, sink: &mut dyn SeriesSink) -> Result<(), InputError> {
    let SampleBlock { timestamps_ms, values, starts_ms, histograms, .. } = block;
    sink.floats(DaySamples { timestamps_ms, values, starts_ms })?;
    sink.histograms(DaySamples {
        timestamps_ms: &histograms.timestamps_ms,
        values: &histograms.values,
        starts_ms: &histograms.starts_ms,
    })
}

fn failed(error: impl Into<Failure>) -> InputError {
    let failure: Failure = error.into();
    let text = failure.message.replace("of the archive", "of the backup");
    match failure.kind == FailureKind::Corrupt {
        false => InputError::Failed(text),
        // The remedy that follows is for the files of a running cluster.
        true => InputError::Damaged(format!(
            "{}; try another --generation",
            text.split("; ").next().unwrap_or_default()
        )),
    }
}
