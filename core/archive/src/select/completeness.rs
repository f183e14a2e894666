//! Whether the archive has all that a query needs of it.
//!
//! Usually this compares numbers that are in memory. The store is asked only if one of them is not as it should be.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use model::{Day, Failure, TenantId, TimeRange, TimestampMs};

use super::catalog::TableKind;
use super::snapshot::ArchiveSnapshot;
use crate::gaps::ArchiveGap;
use crate::hand_over::WINDOW_MS;
use crate::restore::RestoreLosses;

impl ArchiveSnapshot {
    /// Checks that nothing is missing of the samples of `tenant` in `range`. Partitions have all samples from `since_ms`
    /// on, and said so before this snapshot was taken.
    ///
    /// # Errors
    /// Names the days or times that have lost samples, or a day that was set aside; or when a table cannot be read.
    #[chassis::boxed]
    pub async fn check_complete(
        &self,
        tenant: &TenantId,
        range: TimeRange,
        since_ms: TimestampMs,
    ) -> Result<(), Failure> {
        let (catalog, archived) = (&self.shared.catalog, &self.archived);
        if range.is_empty() || range.start_ms >= since_ms {
            return Ok(());
        }
        let left = Day::of(since_ms - 1);
        let days = Day::of(range.start_ms)..=Day::of(range.end_ms).min(left);
        archived.check(tenant, std::slice::from_ref(&days))?;
        let read = TimeRange::new(range.start_ms, range.end_ms.min(since_ms - 1));
        // Regions are ignored: a shipment that is missing may be from before a split, and larger than its record says.
        if archived.losses.iter().any(|loss| loss.range().overlaps(read)) {
            // They may have been accepted since.
            let mut losses = catalog.losses.recorded().await?;
            losses.retain(|loss| loss.range().overlaps(read));
            RestoreLosses::failure(&losses).map_or(Ok(()), Err)?;
        }
        let mut gaps = BTreeSet::new();
        // Retention cuts partitions that no longer hand samples over at the start of a window. Any other instant
        // follows a day that has left, or the reach.
        if since_ms % WINDOW_MS != 0 {
            gaps.extend(ArchiveGap::between(archived.day, left));
        }
        let tables = TableKind::all().map(|kind| catalog.files(tenant, kind, archived));
        let tables = try_join_all(tables).await?;
        let expected = archived.table_merges(tenant);
        let is_behind = tables.iter().zip(expected).any(|(table, it)| table.logged_merge() < it);
        if is_behind {
            gaps.extend(catalog.gaps.of_tables(tenant, &expected).await?);
        }
        // A merge that is under way may have recorded a gap, and a known one may have been accepted.
        let is_merging = tables.iter().any(|table| table.logged_merge() > archived.merge);
        let has_gap = archived.gaps.iter().any(|gap| gap.within(tenant, &days).is_some());
        if is_behind || is_merging || has_gap {
            gaps.extend(catalog.gaps.recorded().await?);
        }
        let needed = gaps.iter().filter_map(|gap| gap.within(tenant, &days));
        ArchiveGap::failure(&needed.collect()).map_or(Ok(()), Err)
    }
}
