//! Checks that the 5-minute rollups at the ends of a range can be computed again from raw samples.
//!
//! Of a series that has expired, raw has only late samples. Only the counts show whether these are all samples of a window,
//! and only until the purge has changed raw.

use std::sync::Arc;

use archive::day_files::DayReader;
use archive::deletes::edge_days;
use archive::delta::DeltaTable;
use archive::digest::Bits;
use archive::raw::{DayBuffer, Floats, Histograms};
use archive::tables::days::days_of;
use archive::{ArchiveError, Path};
use futures::TryStreamExt as _;
use model::rollup::SampleRollup;
use model::{Day, Failure, Labels, Tier, TimeRange};

use super::{TablePurge, cuts_rollup};
use crate::part::piece::Kind;
use crate::part::series_reader::SeriesReader;
use crate::part::tables::TableState;

impl TablePurge<'_> {
    /// Fails if the range cuts a rollup of which raw has only some samples.
    pub(crate) async fn check_late_edges(self) -> Result<(), Failure> {
        // A purge writes such a record after this check has passed, and before it changes any file.
        let object = Path::from(format!("purges/{}/replaced", self.delete.id));
        let replaced = self.archive.store.objects().list(Some(&object)).try_next().await;
        if replaced
            .map_err(|source| ArchiveError::Store { action: "list", object, source })?
            .is_some()
        {
            return Ok(());
        }
        let tables = self.archive.tables.of_tenant(&self.delete.tenant);
        let (numbers, histograms) = tables.split_at(Tier::ALL.len());
        for day in edge_days(self.delete.range) {
            Box::pin(self.check_day::<Floats>(numbers, day)).await?;
            Box::pin(self.check_day::<Histograms>(histograms, day)).await?;
        }
        Ok(())
    }

    async fn check_day<K: Kind>(self, tables: &[DeltaTable], day: Day) -> Result<(), Failure> {
        let raw = TableState::read(tables[Tier::Raw as usize].clone()).await?;
        let files = raw.files(day);
        if days_of(files.iter().map(Arc::as_ref)).get(&day).is_none_or(|of| of.kept.is_none()) {
            return Ok(());
        }
        let mut late = SeriesReader::<K>::open(self.archive, (&raw.table, &files[..])).await?;
        let rolled = TableState::read(tables[Tier::FiveMinutes as usize].clone()).await?;
        let mut reader = DayReader::<K::Rollups>::new(
            &self.archive.store,
            rolled.table.clone(),
            &rolled.files(day),
        );
        let (mut samples, mut rollups) = (DayBuffer::default(), DayBuffer::default());
        let is_wanted = |labels: &Labels| self.delete.matches(labels);
        while let Some(labels) = reader.next_of(&mut rollups, is_wanted).await? {
            late.skip_to(&labels).await?;
            late.take(&labels, &mut samples).await?;
            check_series(&samples, &rollups, self.delete.range)?;
        }
        Ok(())
    }
}

fn check_series<V: Bits, R: SampleRollup>(
    samples: &DayBuffer<V>,
    rollups: &DayBuffer<R>,
    range: TimeRange,
) -> Result<(), Failure> {
    let width_ms = Tier::FiveMinutes.resolution_ms().unwrap_or(1);
    for (end_ms, rollup) in rollups.timestamps_ms.iter().zip(&rollups.values) {
        let window = TimeRange::new(end_ms.saturating_sub(width_ms - 1), *end_ms);
        let (first_ms, last_ms) = rollup.times_ms();
        let is_kept = |t: i64| window.contains(t) && !range.contains(t);
        if range.overlaps(TimeRange::new(first_ms, last_ms))
            && (is_kept(first_ms) || is_kept(last_ms))
        {
            let all = samples.timestamps_ms.iter().zip(&samples.values);
            let count: u64 =
                all.filter(|(t, _)| window.contains(**t)).map(|(_, it)| it.live()).sum();
            if count < rollup.count() {
                return Err(cuts_rollup(window));
            }
        }
    }
    Ok(())
}
