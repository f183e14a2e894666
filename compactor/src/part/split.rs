//! Splits joined files into days, so that a merge can replace one day without losing the others.
//!
//! All days are split at once, because an import usually continues with the next one. Upkeep joins them again.

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::day_files::{DayReader, MetricRanges, mark_as, replace_rest};
use archive::delta::{DataFile, TableChange, TableOperation};
use archive::digest::Bits;
use archive::raw::{DayBuffer, LabelColumns, Table};
use archive::tables::Partition;
use archive::tables::days::days_of;
use model::{Day, Failure, Tier};

use super::tables::{TableState, samples_in};
use crate::archive::Archive;
use crate::new_files::{NewFiles, differs};

/// Days that are written in one pass. Each holds a row group in memory.
const DAYS_AT_ONCE: usize = 8;

impl TableState {
    /// Makes sure that the files of `day` have no other day. If upkeep joins them afterwards, the merge's commit conflicts.
    pub(super) async fn split<R: Table<Value: Bits>>(
        &mut self,
        archive: &Archive,
        tier: Tier,
        day: Day,
    ) -> Result<(), Failure> {
        // The snapshot that a commit returns may have later commits, too.
        while let (Some(snapshot), old) = (self.snapshot.clone(), self.files(day))
            && days_of(old.iter().map(Arc::as_ref)).len() > 1
        {
            let columns = LabelColumns::of_table(self.columns());
            let new = Box::pin(self.write_days::<R>(archive, tier, &columns, &old)).await?;
            if samples_in(&new) != samples_in(&old) {
                return Err(differs(&self.table, "lack samples of the joined files"));
            }
            let change = replace_rest(&snapshot, &old, &new);
            let change = TableChange { operation: TableOperation::Optimize, ..change };
            self.snapshot = Some(self.table.commit(&change).await?);
        }
        Ok(())
    }

    async fn write_days<R: Table<Value: Bits>>(
        &self,
        archive: &Archive,
        tier: Tier,
        columns: &LabelColumns,
        old: &[Arc<DataFile>],
    ) -> Result<Vec<Arc<DataFile>>, Failure> {
        let days = Vec::from_iter(days_of(old.iter().map(Arc::as_ref)));
        let ranges = MetricRanges::of_files(old.iter().map(Arc::as_ref));
        let create = |day| {
            NewFiles::<R>::new(archive, self.table.clone(), Partition::of(tier, day), columns)
                .with_ranges(ranges.clone())
        };
        let (mut written, mut rollups) = (Vec::new(), DayBuffer::default());
        for days in days.chunks(DAYS_AT_ONCE) {
            let mut new: Vec<_> = days.iter().map(|(day, _)| create(*day)).collect();
            let mut reader = DayReader::<R>::new(&archive.store, self.table.clone(), old);
            while let Some(labels) = reader.next(&mut rollups).await? {
                let end = |day: Day| rollups.timestamps_ms.partition_point(|t| *t <= day.end_ms());
                for ((day, _), new) in days.iter().zip(&mut new) {
                    new.push(&labels, rollups.samples().slice(end(day.previous()), end(*day)))
                        .await?;
                }
            }
            for ((day, of), new) in days.iter().zip(new) {
                let (mut files, _) = Box::pin(new.finish(archive)).await?;
                if files.is_empty() {
                    // A finer tier expires only while this one has the day.
                    files = Box::pin(create(*day).into_version_file(archive)).await?;
                }
                written.extend(mark_as(&files, &BTreeMap::from([(*day, of.clone())])));
            }
        }
        Ok(written)
    }
}
