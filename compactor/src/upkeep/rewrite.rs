//! Rewrites files of a table: without some of their series, or several days as one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use archive::day_files::{DayReader, MetricRanges, mark_as, replace_rollups};
use archive::delta::{DataFile, DeltaTable, TableChange, TableOperation, TableSnapshot};
use archive::digest::Bits;
use archive::raw::{DayBuffer, LabelColumns, Table};
use archive::tables::Partition;
use model::{Day, Failure, Tier};

use super::tenant::KeptTable;
use crate::archive::Archive;
use crate::day_sets::{DaySet, day_sets, next_join};
use crate::new_files::NewFiles;
use crate::next_series::NextSeries;
use crate::retention::KeptSeries;

/// Writes the series of some days that are kept into new files. `None` if there are no others.
pub(super) async fn rest_of<T: Table<Value: Bits>>(
    archive: &Archive,
    KeptTable { table, tier, .. }: &KeptTable,
    snapshot: &TableSnapshot,
    set: &DaySet,
    kept: &KeptSeries<'_>,
) -> Result<Option<Vec<Arc<DataFile>>>, Failure> {
    let _turn = archive.workers.turns.take().await;
    let reader = || DayReader::<T>::new(&archive.store, table.clone(), &set.files);
    let mut samples = DayBuffer::default();
    if reader().next_of(&mut samples, |labels| !kept.has(labels)).await?.is_none() {
        return Ok(None);
    }
    let partition = Partition::of(*tier, set.last());
    let mut new = NewFiles::<T>::new(archive, table.clone(), partition, &columns(snapshot))
        .with_ranges(ranges_of(set));
    let mut rest = reader();
    while let Some(labels) = rest.next_of(&mut samples, |labels| kept.has(labels)).await? {
        new.push(&labels, samples.samples()).await?;
    }
    let (files, _) = new.finish(archive).await?;
    Ok(Some(mark_as(&files, &set.days)))
}

/// Joins days of a tier, as long as there are enough. Those before `changing` do not change any more.
pub(super) async fn join<T: Table<Value: Bits>>(
    archive: &Archive,
    KeptTable { table, tier, .. }: &KeptTable,
    changing: Day,
) -> Result<(), Failure> {
    loop {
        let Some(snapshot) = table.snapshot().await? else { return Ok(()) };
        let sets = day_sets(&snapshot);
        let Some(joined) = next_join(&sets, changing) else { return Ok(()) };
        // An import would split them again.
        if !archive.imports.waiting().await?.is_empty() {
            return Ok(());
        }
        let _turn = archive.workers.turns.take().await;
        let mut sets: Vec<DaySet> = joined.into_iter().cloned().collect();
        sets.sort_by_key(|set| set.days.first_key_value().map(|(day, _)| *day));
        let join = DayJoin {
            archive: archive.clone(),
            table: table.clone(),
            tier: *tier,
            columns: columns(&snapshot),
            sets,
        };
        archive.workers.run_on_thread(move || Box::pin(join.run::<T>())).await?;
    }
}

/// One join of days, for any thread.
#[derive(Debug, Clone)]
struct DayJoin {
    archive: Archive,
    table: DeltaTable,
    tier: Tier,
    columns: LabelColumns,
    /// The days to join, oldest first.
    sets: Vec<DaySet>,
}

impl DayJoin {
    async fn run<T: Table<Value: Bits>>(self) -> Result<(), Failure> {
        let Self { archive, table, tier, columns, sets } = &self;
        let partition = Partition::of(*tier, sets[0].last());
        let ranges = sets.iter().map(ranges_of).max_by_key(MetricRanges::count);
        let mut new = NewFiles::<T>::new(archive, table.clone(), partition, columns)
            .with_ranges(ranges.unwrap_or_default());
        join_into(&mut new, archive, table, sets).await?;
        let (mut files, _) = Box::pin(new.finish(archive)).await?;
        if files.is_empty() {
            // A purge has emptied these days. A finer tier expires only while this one has them.
            let empty = NewFiles::<T>::new(archive, table.clone(), partition, columns);
            files = Box::pin(empty.into_version_file(archive)).await?;
        }
        let files = mark_as(&files, &sets.iter().flat_map(|set| set.days.clone()).collect());
        let days: BTreeMap<_, _> = sets.iter().flat_map(DaySet::versions).collect();
        let old: Vec<_> = sets.iter().flat_map(|set| set.files.iter().cloned()).collect();
        let change = replace_rollups::<T>(*tier, columns, &days, &old, &files);
        table.commit(&TableChange { operation: TableOperation::Optimize, ..change }).await?;
        Ok(())
    }
}

/// Merges the series of all days.
async fn join_into<T: Table<Value: Bits>>(
    new: &mut NewFiles<T>,
    archive: &Archive,
    table: &DeltaTable,
    days: &[DaySet],
) -> Result<(), Failure> {
    let mut runs: Vec<(DayReader<T>, DayBuffer<T::Value>)> = Vec::new();
    let mut next = BinaryHeap::new();
    for (run, set) in days.iter().enumerate() {
        let mut reader = DayReader::new(&archive.store, table.clone(), &set.files);
        let mut rollups = DayBuffer::default();
        let first = reader.next(&mut rollups).await?;
        next.extend(first.map(|labels| Reverse(NextSeries { labels, run })));
        runs.push((reader, rollups));
    }
    let mut all = DayBuffer::default();
    while let Some(Reverse(first)) = next.peek() {
        let labels = first.labels.clone();
        all.clear();
        while let Some(Reverse(first)) = next.peek()
            && first.labels == labels
        {
            let run = first.run;
            let (reader, rollups) = &mut runs[run];
            all.append(rollups.samples());
            let following = reader.next(rollups).await?;
            next.pop();
            next.extend(following.map(|labels| Reverse(NextSeries { labels, run })));
        }
        // Nothing to do, unless a day was archived after those around it.
        all.sort();
        new.push(&labels, all.samples()).await?;
    }
    Ok(())
}

/// Rewritten files keep these ranges, so that a late sample touches few of them.
fn ranges_of(set: &DaySet) -> MetricRanges {
    MetricRanges::of_files(set.files.iter().map(Arc::as_ref))
}

/// The labels that have columns in a table.
fn columns(table: &TableSnapshot) -> LabelColumns {
    LabelColumns::of_table(table.schema().fields().iter().map(|field| field.name().as_str()))
}
