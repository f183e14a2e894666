//! The purge: log commands that each remove the deleted samples of the next few series from the store.
//!
//! Rows are rewritten in place. They keep their ref and the entry that sealed them, so closings, shipments, recovery copies,
//! forwarding and the caches of gateways are not affected.
//!
//! **Replays.** After a crash the store may be ahead of the checkpoint. So a step needs a checkpoint that covers the start of
//! the purge ([`model::machine::Machine::needs_checkpoint`]). No later command reads or seals a deleted sample, and a step has
//! the same result whether or not its rows are already rewritten.
//!
//! **Damage.** A replica that cannot read a row stops, because it would forget other series than the rest. So the leader
//! first [checks](Head::check_purge) each step. If that fails, the purge waits and the samples stay hidden.

use std::collections::BTreeSet;

use model::deletes::{Delete, DeleteFilter, DeletedRanges, PurgeCounts};
use model::storage::{StateBatch, StorageError};
use model::{TenantId, TimeRange, TimestampMs};

use super::{PURGED, window_range};
use crate::blocks::{MetricHash, MetricHashes};
use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::pages::Page;
use crate::read_cache::RowsVersion;
use crate::sealed_chunks::window_hour;
use crate::select::matching;
use crate::spill::Spiller;
use crate::state::{State, StoreView};

/// Series whose labels a step checks. Part of the command's meaning: it cannot change without a feature level.
const STEP_SERIES: u32 = 4096;
/// The same for the series and windows that it rewrites. Reads and writes of the partition wait meanwhile.
const STEP_WINDOWS: usize = 2048;

/// A series that a step purges.
#[derive(Debug)]
pub(crate) struct PurgedSeries {
    pub(crate) series: u32,
    pub(crate) metric: MetricHash,
    pub(crate) ranges: DeletedRanges,
    /// The windows that may have deleted samples, ascending.
    hours: Vec<i32>,
    /// The id and range of each delete that selects it, and how many samples that has removed.
    removed: Vec<(u64, TimeRange, u64)>,
}

impl PurgedSeries {
    /// For chunks outside of a partition.
    pub(super) fn of_range(series: u32, range: TimeRange) -> Self {
        let (metric, hours) = Default::default();
        Self {
            series,
            metric,
            ranges: DeletedRanges::from_iter([range]),
            hours,
            removed: vec![(0, range, 0)],
        }
    }

    /// Whether the sample at `t` is deleted. If so, it is counted for the oldest delete that covers it.
    pub(super) fn removes(&mut self, t: TimestampMs) -> bool {
        let Some((.., count)) = self.removed.iter_mut().find(|(_, range, _)| range.contains(t))
        else {
            return false;
        };
        *count += 1;
        true
    }
}

impl State {
    /// Seals the series of a delete that has become irreversible, and removes what only memory has.
    pub(super) fn begin_purge(&mut self, delete: &Delete, store: &StoreView<'_>) {
        let Some(tenant) = self.index.find_tenant(delete.tenant.as_str()) else {
            self.deletes.positions.insert(delete.id, PURGED);
            return;
        };
        let found = delete.selectors.iter().flat_map(|it| matching::find(self, &delete.tenant, it));
        let refs: Vec<u32> = found.collect::<BTreeSet<u32>>().into_iter().collect();
        self.seal_series(&refs, self.spiller(store));
        self.exemplars.delete(tenant, &refs, delete.range);
        if delete.is_whole_tenant() {
            self.metadata.retain(self.progress.epoch, |owner, _| owner != tenant);
        }
        self.deletes.positions.insert(delete.id, 0);
        self.deletes.sealed_at = self.counters.applied;
    }

    /// Whether the newest checkpoint is older than the start of a purge.
    pub(crate) const fn purge_needs_checkpoint(&self) -> bool {
        self.sealed.blocks.checkpointed_entry() < self.deletes.sealed_at
    }

    /// Takes the next step of the oldest purge, and of the tenant's other purges that are at the same position.
    ///
    /// # Errors
    /// When the store fails, or a row is damaged.
    pub(crate) fn purge(&mut self, store: &StoreView<'_>) -> Result<(), StorageError> {
        let Some((delete, from)) = self.deletes.unpurged().next() else { return Ok(()) };
        if self.purge_needs_checkpoint() {
            let (operation, reason) = ("a purge", "sealed chunks could not be stored".to_owned());
            return Err(StorageError::Io { operation, path: "the state store".into(), reason });
        }
        let tenant = delete.tenant.clone();
        let (mut batch, next) = self.next_to_purge(&tenant, from, store)?;
        self.load(batch.iter().map(|purged| purged.series / PAGE_LEN), store)?;
        self.rewrite(&mut batch, store)
            .and_then(|()| self.trim_series(&batch, store))
            .inspect_err(|error| store.note(error))?;
        let advanced =
            self.deletes.unpurged().filter(|(it, at)| it.tenant == tenant && *at == from);
        let advanced: Vec<(u64, u32)> = advanced.map(|(delete, _)| (delete.id, next)).collect();
        self.deletes.positions.extend(advanced);
        self.deletes.changed = self.progress.epoch;
        if next == PURGED {
            self.deletes.refresh();
        }
        Ok(())
    }

    fn check_purge(&mut self, store: &StoreView<'_>) -> Result<(), StorageError> {
        let Some((delete, from)) = self.deletes.unpurged().next() else { return Ok(()) };
        let (mut batch, _) = self.next_to_purge(&delete.tenant, from, store)?;
        self.load(batch.iter().map(|purged| purged.series / PAGE_LEN), store)?;
        self.purged_rows(&mut batch, store)?;
        for purged in &batch {
            let Some((page, at)) = self.pages.find(purged.series) else { continue };
            let hours = self.sealed_hours(page, at);
            self.remaining_ms(purged, hours.iter(), store)?;
            self.remaining_ms(purged, hours.iter().rev(), store)?;
        }
        Ok(())
    }

    /// The series of a step, ascending, and the position after it.
    fn next_to_purge(
        &self,
        tenant: &TenantId,
        from: u32,
        store: &StoreView<'_>,
    ) -> Result<(Vec<PurgedSeries>, u32), StorageError> {
        // All purges count: in a replay, the store may already lack the samples of later ones.
        let filter = self.deletes.of(tenant).map(|open| open.irreversible()).unwrap_or_default();
        let owner = self.index.find_tenant(tenant.as_str());
        let (numbers, next_page) = self.next_pages(from / PAGE_LEN, STEP_SERIES);
        let (mut batch, mut windows) = (Vec::new(), 0);
        for number in numbers {
            let Some(page) = self.read_any_page(number, store)? else { continue };
            let own = page.refs(number).filter(|(series, at)| {
                *series >= from && self.index.tenant_of(page.pairs(*at)) == owner
            });
            for purged in
                own.filter_map(|(series, at)| self.plan_series(&filter, series, &page, at))
            {
                if windows >= STEP_WINDOWS {
                    return Ok((batch, purged.series));
                }
                windows += 1 + purged.hours.len();
                batch.push(purged);
            }
        }
        Ok((batch, next_page.map_or(PURGED, |number| number * PAGE_LEN)))
    }

    fn plan_series(
        &self,
        filter: &DeleteFilter,
        series: u32,
        page: &Page,
        at: usize,
    ) -> Option<PurgedSeries> {
        let pairs = page.pairs(at);
        let deletes = filter
            .deletes()
            .iter()
            .filter(|it| it.matches_by(|name| self.label_value(pairs, name)));
        let removed: Vec<(u64, TimeRange, u64)> = deletes.map(|it| (it.id, it.range, 0)).collect();
        if removed.is_empty() {
            return None;
        }
        let ranges: DeletedRanges = removed.iter().map(|(_, range, _)| *range).collect();
        let mut hours = self.sealed_hours(page, at);
        hours.retain(|hour| ranges.overlaps(window_range(*hour)));
        let metric = MetricHashes::default().of(&self.index, pairs);
        Some(PurgedSeries { series, metric, ranges, hours, removed })
    }

    /// The windows that may have sealed samples of a series, ascending.
    fn sealed_hours(&self, page: &Page, at: usize) -> Vec<i32> {
        let last = window_hour(page.open(at).last_ms());
        let hours = self.sealed.windows().range(page.series(at).first_hour()..);
        hours.map(|(hour, _)| *hour).take_while(|hour| *hour <= last).collect()
    }

    /// The changes to the store, and the bytes that they free in each window.
    fn purged_rows(
        &self,
        batch: &mut [PurgedSeries],
        store: &StoreView<'_>,
    ) -> Result<(StateBatch, Vec<(i32, u64)>), StorageError> {
        let hours: BTreeSet<i32> = batch.iter().flat_map(|it| &it.hours).copied().collect();
        let (mut rows, mut freed) = (store.store.batch(), Vec::new());
        for hour in hours {
            let mut series: Vec<_> =
                batch.iter_mut().filter(|it| it.hours.binary_search(&hour).is_ok()).collect();
            let chunk_bytes = self.purge_chunks(hour, &mut series, store, &mut rows)?;
            let block_bytes;
            (rows, block_bytes) = self.purge_blocks(hour, &mut series, store, rows)?;
            freed.push((hour, chunk_bytes + block_bytes));
        }
        Ok((rows, freed))
    }

    /// Replaces the rows that have deleted samples, in one write.
    fn rewrite(
        &mut self,
        batch: &mut [PurgedSeries],
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        let (mut rows, freed) = self.purged_rows(batch, store)?;
        if rows.bytes() == 0 {
            return Ok(());
        }
        for (id, _, samples) in batch.iter().flat_map(|purged| &purged.removed) {
            let counts = self.deletes.counts.entry(*id).or_default();
            *counts =
                counts.plus(PurgeCounts { series: u64::from(*samples > 0), samples: *samples });
        }
        self.deletes.put_counts(store.state_id, &mut rows);
        store.store.write(rows)?;
        self.deletes.rewrites = RowsVersion::default();
        for (hour, bytes) in freed {
            self.sealed.blocks.change_version(hour);
            self.sealed.shrink_window(hour, bytes);
        }
        Ok(())
    }

    /// Sets the first window and the newest sample of each series to what remains, and forgets those that have nothing.
    fn trim_series(
        &mut self,
        batch: &[PurgedSeries],
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        // Samples outside the ranges may have come since the purge began.
        let refs: Vec<u32> = batch.iter().map(|purged| purged.series).collect();
        self.seal_series(&refs, Spiller::NONE);
        let mut empty = Vec::new();
        for purged @ PurgedSeries { series, ranges, .. } in batch {
            let Some((page, at)) = self.pages.find(*series) else { continue };
            let (hours, tenant) =
                (self.sealed_hours(page, at), self.index.tenant_of(page.pairs(at)));
            let first_hour = self.remaining_ms(purged, hours.iter(), store)?.map(window_hour);
            let last_ms = match ranges.contains(page.open(at).last_ms()) {
                true => Some(self.remaining_ms(purged, hours.iter().rev(), store)?),
                false => None,
            };
            if first_hour.is_none()
                && tenant.is_none_or(|it| self.exemplars.newest(it, *series).is_none())
            {
                empty.push(*series);
            } else if let Some((page, at)) = self.pages.find_mut(*series) {
                page.set_first_hour(at, first_hour.unwrap_or(i32::MAX));
                if let Some(last_ms) = last_ms {
                    page.open_mut(at).pass_over(last_ms.unwrap_or(TimestampMs::MIN));
                }
            }
        }
        if !batch.is_empty() {
            // Cached chunks may cover times that can now be written again, even if a replay had no rows to rewrite.
            self.deletes.rewrites = RowsVersion::default();
        }
        if !empty.is_empty() {
            self.forget(&empty);
        }
        Ok(())
    }

    /// The newest remaining sample in the first of `hours` that has one.
    fn remaining_ms<'a>(
        &self,
        purged: &PurgedSeries,
        hours: impl Iterator<Item = &'a i32>,
        store: &StoreView<'_>,
    ) -> Result<Option<TimestampMs>, StorageError> {
        for window in hours.map(|hour| window_range(*hour)).filter(|it| !purged.ranges.covers(*it))
        {
            let times = self.stored_times(window, purged.series, store)?;
            if let Some(t) =
                times.into_iter().rfind(|t| window.contains(*t) && !purged.ranges.contains(*t))
            {
                return Ok(Some(t));
            }
        }
        Ok(None)
    }
}

impl Head {
    /// Reads all that the next step of a purge needs, without taking it. Blocks.
    ///
    /// # Errors
    /// When the step would fail.
    pub fn check_purge(&self) -> Result<(), StorageError> {
        let mut state = self.state.write();
        let store = self.store();
        state.check_purge(&store).inspect_err(|error| store.note(error))
    }
}
