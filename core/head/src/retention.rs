//! Retention: old windows leave, and then the series that have nothing else.
//!
//! The cut is rounded down to a window, so that what leaves the store is whole windows. From the
//! command on nothing before it is seen any more; the store's keys are deleted once a checkpoint
//! has made that durable, because a replay of older log entries may still have to look at them.
//! The same command seals what idle series still hold open: an open chunk costs memory, a sealed
//! one does not. So it comes every two hours beside an archive, too, with a cut behind everything
//! that has not left yet.
//!
//! There, samples leave long before they are past their retention. The archive has no exemplars, so a
//! series of which all samples have left stays for its exemplars until these are past it. As each of
//! them has a place in its tenant's ring, such series are few.

use std::collections::BTreeMap;

use model::chunk::XorChunk;
use model::storage::{Column, StorageError};
use model::{Day, TimestampMs};

use crate::append::seal;
use crate::pages::Page;
use crate::sealed_chunks::{ChunkKey, WINDOW_MS, window_hour, window_start_ms};
use crate::spill::Spiller;
use crate::state::{State, StoreView};

/// A series is idle when its newest sample is this much older than the partition's newest.
const IDLE_MS: i64 = 2 * WINDOW_MS;

impl State {
    /// Drops the windows that end at `before_ms` or earlier, and what has nothing else.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub(crate) fn drop_before(
        &mut self,
        before_ms: i64,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        let before_ms = window_start_ms(before_ms).max(self.counters.dropped_before_ms);
        self.counters.dropped_before_ms = before_ms;
        if self.has_archive() {
            self.exemplars.drop_before(before_ms);
            // A series may stay for its exemplars, but not with old samples in its open chunk.
            // These chunks are dropped at once.
            self.seal_before(before_ms, Spiller::NONE);
        }
        self.changes.drop_before(self.counters.applied, before_ms);
        self.sealed.drop_before(window_hour(before_ms));
        self.closed.drop_before(before_ms);
        let changed = self.late.drop_before(before_ms);
        self.mark_changed(&changed);
        self.histograms.drop_before(before_ms);
        self.starts.drop_before(before_ms);
        self.metadata.drop_before(before_ms, self.sample_time_ms(), self.progress.epoch);
        if self.has_archive() {
            self.forget_unused(store)?;
        } else {
            self.drop_evicted_before(before_ms, store)?;
            self.drop_series(before_ms);
        }
        self.seal_idle(self.spiller(store));
        self.deletes.refresh();
        Ok(())
    }

    /// Accepts samples again from the window of `from_ms` on. What was dropped stays dropped.
    ///
    /// # Errors
    /// When dropped chunks cannot be deleted.
    pub(crate) fn readmit(
        &mut self,
        from_ms: TimestampMs,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        let from_ms = window_start_ms(from_ms).max(TimestampMs::MIN + 1);
        if from_ms >= self.counters.dropped_before_ms {
            return Ok(());
        }
        // A deletion in progress would also remove the new chunks.
        drop(self.deleting.lock());
        // A spill may still have dropped chunks.
        self.sealed.unstored.store_all(store)?;
        // A replica that has had no checkpoint since the drop still stores these chunks, and must not read them again.
        let hours = [from_ms, self.counters.dropped_before_ms].map(window_hour);
        let [from, to] = hours.map(|hour| ChunkKey::first(hour, 0).encode(store.state_id));
        store.store.delete_range(Column::Chunks, &from, &to)?;
        self.counters.dropped_before_ms = from_ms;
        // Nor may a checkpoint that is under way delete the new ones.
        let progress = &mut self.progress;
        progress.checkpointed_hour = progress.checkpointed_hour.min(hours[0]);
        progress.deleted_hour = progress.deleted_hour.min(hours[0]);
        Ok(())
    }

    /// Whether samples have left for an archive. Where they never have, older versions may have replicas, which know
    /// nothing else than to drop old series.
    fn has_archive(&self) -> bool {
        self.closed.ever_left() > Day::NONE
    }

    /// Late samples are older than their series' newest, so that one alone decides.
    fn drop_series(&mut self, before_ms: i64) {
        let mut dead = Vec::new();
        for (number, page) in self.pages.iter() {
            let is_dead = |at| page.open(at).last_ms() < before_ms;
            dead.extend(page.refs(number).filter(|(_, at)| is_dead(*at)).map(|(series, _)| series));
        }
        if !dead.is_empty() {
            self.forget(&dead);
        }
    }

    /// Forgets the series that have neither samples nor exemplars here, and counts those that stay for exemplars alone.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub(crate) fn forget_unused(&mut self, store: &StoreView<'_>) -> Result<(), StorageError> {
        self.drop_evicted_unused(store)?;
        let (mut unused, mut without_samples) = (Vec::new(), BTreeMap::new());
        for (number, page) in self.pages.iter() {
            for (series, at) in page.refs(number) {
                if self.has_samples(series, page, at) {
                    continue;
                }
                let tenant = self.index.tenant_of(page.pairs(at));
                match tenant.filter(|tenant| self.exemplars.newest(*tenant, series).is_some()) {
                    Some(tenant) => *without_samples.entry(tenant).or_default() += 1,
                    None => unused.push(series),
                }
            }
        }
        self.without_samples = without_samples;
        if !unused.is_empty() {
            self.forget(&unused);
        }
        Ok(())
    }

    /// Whether a series has samples that have neither left nor been dropped. One that may have latecomers stays until
    /// those have left, too.
    pub(crate) fn has_samples(&self, series: u32, page: &Page, at: usize) -> bool {
        let open = page.open(at);
        let (first, last) = (page.series(at).first_hour(), window_hour(open.last_ms()));
        open.last_ms() >= self.counters.dropped_before_ms
            && (last >= self.sealed.closed.left_before()
                || open.samples() > 0
                || self.sealed.has_windows(first, last)
                || !self.late.of(series).is_empty()
                || self.histograms.of(series).is_some())
    }

    /// Forgets series in memory, given in order of ref. What is sealed of them stays on disk until its window
    /// leaves.
    pub(crate) fn forget(&mut self, dead: &[u32]) {
        self.sweep_evicted();
        let mut pairs = Vec::new();
        let mut fingerprints = Vec::new();
        for (page, at) in dead.iter().filter_map(|series| self.pages.find(*series)) {
            pairs.extend_from_slice(page.pairs(at));
            fingerprints.push(page.series(at).fingerprint);
        }
        pairs.sort_unstable();
        pairs.dedup();
        self.index.remove(&pairs, |series| dead.binary_search(&series).is_ok());
        for (series, fingerprint) in dead.iter().zip(fingerprints) {
            self.leave(fingerprint, *series);
            self.series_dirty.mark(*series);
            self.counters.series -= 1;
        }
        self.pages.remove(dead);
        self.late.remove(dead);
        self.histograms.remove(dead);
        self.starts.remove(dead);
        self.exemplars.remove(dead);
        let pages = &self.pages;
        self.by_fingerprint.shrink_to_fit(|series| pages.fingerprint(*series));
    }

    fn seal_idle(&mut self, mut spiller: Spiller<'_>) {
        let idle_before_ms = self.counters.newest_ms.saturating_sub(IDLE_MS);
        let index = self.counters.applied;
        self.seal_open(&mut spiller, |open| open.last_ms() < idle_before_ms);
        let pages = &self.pages;
        let last_ms = |series| pages.find(series).map(|(page, at)| page.open(at).last_ms());
        let is_idle = |series| last_ms(series).is_none_or(|last_ms| last_ms < idle_before_ms);
        self.histograms.seal_idle(index, &mut self.sealed, &mut spiller, is_idle);
        let changed = self.late.seal_idle(index, &mut self.sealed, &mut self.starts, is_idle);
        self.mark_changed(&changed);
    }

    /// Seals all that the series of these pages hold, so that the pages can be evicted.
    pub(crate) fn seal_pages(&mut self, mut numbers: Vec<u32>, spiller: Spiller<'_>) {
        numbers.sort_unstable();
        numbers.dedup();
        let pages =
            numbers.iter().filter_map(|number| Some(self.pages.page(*number)?.refs(*number)));
        let refs: Vec<u32> = pages.flatten().map(|(series, _)| series).collect();
        self.seal_series(&refs, spiller);
    }

    /// Seals all that these series hold; refs ascend.
    pub(crate) fn seal_series(&mut self, refs: &[u32], mut spiller: Spiller<'_>) {
        self.preserve(refs.iter().copied());
        let index = self.counters.applied;
        let is_listed = |series: u32| refs.binary_search(&series).is_ok();
        self.histograms.seal_idle(index, &mut self.sealed, &mut spiller, is_listed);
        self.late.seal_idle(index, &mut self.sealed, &mut self.starts, is_listed);
        for series in refs.iter().copied() {
            spiller.relieve(&mut self.sealed);
            let Some((page, at)) = self.pages.find_mut(series) else { continue };
            page.changed = self.progress.epoch;
            let open = page.open_mut(at);
            seal(series, open, index, &mut self.sealed, &mut self.starts);
            if self.starts.of(series).is_some() {
                // Only its chunk knows the newest sample's start from now on, so nobody must take the sample from here.
                open.pass_over(open.last_ms());
                self.starts.remove(&[series]);
            }
        }
    }

    /// Seals everything that is older than `before_ms`, which is the end of a window.
    pub(crate) fn seal_before(&mut self, before_ms: TimestampMs, mut spiller: Spiller<'_>) {
        let index = self.counters.applied;
        self.seal_open(&mut spiller, |open| {
            open.first_ms().is_some_and(|first_ms| first_ms < before_ms)
        });
        self.histograms.seal_before(before_ms, index, &mut self.sealed, &mut spiller);
        let (sealed, starts) = (&mut self.sealed, &mut self.starts);
        let changed = self.late.seal_before(before_ms, index, sealed, starts);
        self.mark_changed(&changed);
    }

    /// Seals the open float chunks of which `is_due` is true.
    fn seal_open(&mut self, spiller: &mut Spiller<'_>, is_due: impl Fn(&XorChunk) -> bool) {
        let index = self.counters.applied;
        let is_due = |open: &XorChunk| open.samples() > 0 && is_due(open);
        let pages = self.pages.iter().filter(|(_, page)| page.open_chunks().iter().any(is_due));
        let numbers: Vec<u32> = pages.map(|(number, _)| number).collect();
        for number in numbers {
            spiller.relieve(&mut self.sealed);
            let Some(page) = self.pages.page_mut(number) else { continue };
            page.changed = self.progress.epoch;
            let places: Vec<(u32, usize)> = page.refs(number).collect();
            for (series, at) in places {
                let open = page.open_mut(at);
                if is_due(open) {
                    seal(series, open, index, &mut self.sealed, &mut self.starts);
                }
            }
        }
    }

    fn mark_changed(&mut self, changed: &[u32]) {
        for series in changed {
            if let Some((page, _)) = self.pages.find_mut(*series) {
                page.changed = self.progress.epoch;
            }
        }
    }
}
