//! Removes the samples of a delete from a tenant's tables, finest tier first.
//!
//! Files are rewritten with all their days, and only in the ranges of metrics that change. Days keep their versions and
//! tags. A second attempt finds nothing to change in what the first one has committed.

mod late_edges;
mod series;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use archive::day_files::{
    DayReader, MetricRanges, delete_files, mark_as, replace_rest, replace_rollups,
};
use archive::deletes::{ReplacedFiles, edge_days};
use archive::delta::{DataFile, DeltaTable};
use archive::digest::Bits;
use archive::raw::{DayBuffer, Floats, Histograms, LabelColumns, Table};
use archive::tables::days::days_of;
use archive::tables::{Partition, merge_of};
use model::deletes::Delete;
use model::matcher::satisfies_any;
use model::{Day, Failure, FailureKind, Labels, Tier, TimeRange};

use self::series::{Coarsened, RolledUp, Samples, SeriesPurge};
use super::piece::Kind;
use super::record_gaps;
use super::series_reader::SeriesReader;
use super::tables::TableState;
use crate::archive::Archive;
use crate::day_sets::{DaySet, day_sets};
use crate::history::History;
use crate::new_files::NewFiles;

/// The days that a purge may rewrite. The hint of the next histogram, up to an hour later, refers to a deleted one.
pub(crate) const fn purged_days(delete: &Delete) -> RangeInclusive<Day> {
    Day::of(delete.range.start_ms)..=Day::of(delete.range.end_ms.saturating_add(3_600_000))
}

/// The purge of a delete in the merge that follows `history`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TablePurge<'a> {
    pub(crate) archive: &'a Archive,
    pub(crate) history: &'a History,
    pub(crate) delete: &'a Delete,
}

/// The purge of files that have the same days.
struct SetPurge<'a> {
    archive: &'a Archive,
    delete: &'a Delete,
    tier: Tier,
    state: &'a TableState,
    /// The next finer tier, which is purged already.
    finer: Option<&'a TableState>,
    set: &'a DaySet,
    ranges: MetricRanges,
}

/// A day of the finer tier, from which rollups that the range cuts are computed again.
struct EdgeDay<T: Table> {
    day: Day,
    /// Whether the tier has the day, and none of its series has expired.
    is_complete: bool,
    reader: SeriesReader<T>,
}

/// Removed samples. A day that has changed has an entry, even if it has lost only staleness markers.
type RemovedSamples = BTreeMap<Day, u64>;

/// Fails if one of `windows` is in an incomplete day. What a complete day lacks was removed by another purge.
fn check_cuts<T: Table>(windows: &[TimeRange], edges: &[EdgeDay<T>]) -> Result<(), Failure> {
    for window in windows {
        let day = Day::of(window.end_ms);
        if edges.iter().any(|edge| edge.day == day && !edge.is_complete) {
            return Err(cuts_rollup(*window));
        }
    }
    Ok(())
}

/// A merge or retention has changed `window` since the request was checked.
fn cuts_rollup(window: TimeRange) -> Failure {
    let [start, end] =
        [window.start_ms, window.end_ms].map(|t| format!("{}.{:03}", t / 1_000, t % 1_000));
    let text = format!(
        "the range cuts a rollup whose finer data has expired, so the purge would remove other samples too; to allow \
         that, delete the same series with --start {start} --end {end} --no-preview, and purge that delete"
    );
    Failure::new(FailureKind::Invalid, "err-varve-delete-cuts-rollup", text)
}

impl TablePurge<'_> {
    /// Makes the commits of earlier merges fail, whose compactors may have stalled.
    pub(crate) async fn fence(self) -> Result<(), Failure> {
        let mut states = Vec::new();
        for table in self.archive.tables.of_tenant(&self.delete.tenant) {
            states.push(TableState::read(table).await?);
        }
        let found = states.iter().map(|state| merge_of(state.snapshot.as_deref())).collect();
        record_gaps(self.archive, self.history, &self.delete.tenant, found).await?;
        for state in &states {
            let Some(snapshot) = &state.snapshot else { continue };
            let change = delete_files(snapshot, &[]);
            state.commit(self.history.next_number().cast_signed(), change).await?;
        }
        if self.has_abandoned_merge().await? {
            let names: BTreeSet<_> = states.iter().flat_map(TableState::columns).collect();
            let mut columns = LabelColumns::of_table(names);
            columns.grow([(model::labels::METRIC_NAME, 1)]);
            let (numbers, histograms) = states.split_at(Tier::ALL.len());
            Box::pin(self.create_missing::<Floats>(numbers, &columns)).await?;
            Box::pin(self.create_missing::<Histograms>(histograms, &columns)).await?;
        }
        Ok(())
    }

    /// Whether a merge may have ended without creating tables that a stalled compactor still would.
    async fn has_abandoned_merge(self) -> Result<bool, Failure> {
        let (imports, tenant) = (&self.archive.imports, &self.delete.tenant);
        // In this order, because a piece is recorded as finished before it leaves the queue.
        let waiting = imports.waiting().await?;
        let finished = imports.finished(tenant, None).await?;
        Ok(waiting.iter().any(|name| name.tenant == *tenant)
            || finished.iter().any(|piece| piece.has_failed)
            || self.history.set_aside().iter().any(|(owner, _)| owner == tenant))
    }

    /// Creates the tables of one kind that do not exist, with only the number of this merge.
    async fn create_missing<K: Kind>(
        self,
        states: &[TableState],
        columns: &LabelColumns,
    ) -> Result<(), Failure> {
        let days = BTreeMap::new();
        for (state, tier) in states.iter().zip(Tier::ALL) {
            let empty = match tier {
                _ if state.snapshot.is_some() => continue,
                Tier::Raw => replace_rollups::<K>(tier, columns, &days, &[], &[]),
                _ => replace_rollups::<K::Rollups>(tier, columns, &days, &[], &[]),
            };
            state.commit(self.history.next_number().cast_signed(), empty).await?;
        }
        Ok(())
    }

    /// Purges the month that begins with `month`. No file has days of two months.
    pub(crate) async fn purge_month(self, month: Day) -> Result<(), Failure> {
        self.purge_kind::<Floats>(0, month).await?;
        self.purge_kind::<Histograms>(Tier::ALL.len(), month).await?;
        // Last, so that a log with this merge has all commits of the step.
        Box::pin(self.fence()).await?;
        // A directory that is not mounted has no tables.
        Ok(self.archive.store.check_is_there().await?)
    }

    /// `raw` is the position of the kind's first table among those of the tenant.
    async fn purge_kind<K: Kind>(self, raw: usize, month: Day) -> Result<(), Failure> {
        let tables = self.archive.tables.of_tenant(&self.delete.tenant);
        Box::pin(self.purge_table::<Samples<K>>(&tables, raw, month)).await?;
        Box::pin(self.purge_table::<RolledUp<K>>(&tables, raw + 1, month)).await?;
        Box::pin(self.purge_table::<Coarsened<K>>(&tables, raw + 2, month)).await?;
        Box::pin(self.purge_table::<Coarsened<K>>(&tables, raw + 3, month)).await
    }

    async fn purge_table<P: SeriesPurge>(
        self,
        tables: &[DeltaTable],
        table: usize,
        month: Day,
    ) -> Result<(), Failure> {
        let (Self { archive, delete, .. }, tier) = (self, Tier::ALL[table % Tier::ALL.len()]);
        let state = &TableState::read(tables[table].clone()).await?;
        let Some(snapshot) = &state.snapshot else { return Ok(()) };
        let finer = match tier {
            Tier::Raw => None,
            _ => Some(TableState::read(tables[table - 1].clone()).await?),
        };
        // Otherwise these snapshots might have samples that were written after the delete had ended.
        archive.check_is_open(self.history.next_number()).await?;
        let days = purged_days(delete);
        for set in &day_sets(snapshot) {
            if !set.days.keys().any(|day| days.contains(day) && day.first_of_month() == month) {
                continue;
            }
            let ranges = MetricRanges::of_files(set.files.iter().map(Arc::as_ref));
            let purge =
                SetPurge { archive, delete, tier, state, finer: finer.as_ref(), set, ranges };
            let (mut old, mut new, mut removed) =
                (Vec::new(), purge.new_files(), RemovedSamples::new());
            for range in 0..purge.ranges.count() {
                if Box::pin(purge.scan::<P>(range, None, &mut RemovedSamples::new())).await? {
                    Box::pin(purge.scan::<P>(range, Some(&mut new), &mut removed)).await?;
                    old.extend(purge.files(range));
                }
            }
            if old.is_empty() {
                continue;
            }
            let (mut new, _) = Box::pin(new.finish(archive)).await?;
            if new.is_empty() && old.len() == set.files.len() {
                // Without the day, this tier would count as expired, and finer ones would never expire.
                new = Box::pin(purge.new_files::<P::Table>().into_version_file(archive)).await?;
            }
            let replaced = ReplacedFiles {
                table,
                samples: removed
                    .into_iter()
                    .map(|(day, samples)| (day.to_string(), samples))
                    .collect(),
                files: old.iter().map(|file| state.table.locate(&file.path).to_string()).collect(),
            };
            archive.deletes.add_replaced(delete.id, &replaced).await?;
            state.table.commit(&replace_rest(snapshot, &old, &mark_as(&new, &set.days))).await?;
        }
        Ok(())
    }
}

impl SetPurge<'_> {
    fn files(&self, range: usize) -> Vec<Arc<DataFile>> {
        self.set
            .files
            .iter()
            .filter(|file| self.ranges.number_of_file(file) == Some(range))
            .cloned()
            .collect()
    }

    fn new_files<T: Table<Value: Bits>>(&self) -> NewFiles<T> {
        let (partition, columns) = (
            Partition::of(self.tier, self.set.last()),
            LabelColumns::of_table(self.state.columns()),
        );
        NewFiles::new(self.archive, self.state.table.clone(), partition, &columns)
            .with_ranges(self.ranges.clone())
    }

    /// Writes what remains of a range of metrics to `new`. Without `new`, it stops at the first series that would change.
    /// Returns whether `removed` has anything.
    async fn scan<P: SeriesPurge>(
        &self,
        range: usize,
        mut new: Option<&mut NewFiles<P::Table>>,
        removed: &mut RemovedSamples,
    ) -> Result<bool, Failure> {
        let mut reader = DayReader::<P::Table>::new(
            &self.archive.store,
            self.state.table.clone(),
            &self.files(range),
        );
        let mut edges = self.edge_days::<P::Finer>(range).await?;
        let (mut values, mut finer, is_writing) =
            (DayBuffer::default(), DayBuffer::default(), new.is_some());
        let is_wanted = |labels: &Labels| is_writing || self.delete.matches(labels);
        while let Some(labels) = reader.next_of(&mut values, is_wanted).await? {
            if self.delete.matches(&labels) {
                finer.clear();
                for edge in &mut edges {
                    edge.append(&labels, &mut finer).await?;
                }
                let is_detailed = satisfies_any(&labels, self.set.distributions());
                let derived = P::derive(finer.samples(), self.tier, is_detailed);
                check_cuts(
                    &P::cut_windows(&values, &derived, self.tier, self.delete.range),
                    &edges,
                )?;
                P::remove(&mut values, &derived, self.tier, self.delete.range, removed);
            }
            match &mut new {
                Some(new) => new.push(&labels, values.samples()).await?,
                None if removed.is_empty() => tokio::task::coop::consume_budget().await,
                None => break,
            }
        }
        Ok(!removed.is_empty())
    }

    async fn edge_days<T: Table>(&self, range: usize) -> Result<Vec<EdgeDay<T>>, Failure> {
        let Some(finer) = self.finer else { return Ok(Vec::new()) };
        let (metrics, mut edges) = (self.ranges.get(range), Vec::new());
        for day in
            edge_days(self.delete.range).into_iter().filter(|day| self.set.days.contains_key(day))
        {
            let files = finer.files(day);
            let reader =
                SeriesReader::open_range(self.archive, (&finer.table, &files), &metrics).await?;
            let is_complete = days_of(files.iter().map(Arc::as_ref))
                .get(&day)
                .is_some_and(|of| of.kept.is_none());
            edges.push(EdgeDay { day, is_complete, reader });
        }
        Ok(edges)
    }
}

impl<T: Table> EdgeDay<T> {
    /// Appends what the day has of a series.
    async fn append(
        &mut self,
        labels: &Labels,
        all: &mut DayBuffer<T::Value>,
    ) -> Result<(), Failure> {
        let mut values = DayBuffer::default();
        self.reader.skip_to(labels).await?;
        self.reader.take(labels, &mut values).await?;
        let end = |day: Day| values.timestamps_ms.partition_point(|t| *t <= day.end_ms());
        all.append(values.samples().slice(end(self.day.previous()), end(self.day)));
        Ok(())
    }
}
