//! Distributes the ranges of a tenant's part over threads and compactors.
//!
//! The compactor that has claimed the tenant publishes the ranges, and is the only one that commits. Any compactor claims a
//! range, writes its files, and records them. Until the commit these files are garbage, so a crash or a lost claim at any
//! step only repeats work.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use archive::claims::Claimed;
use archive::raw::LabelColumns;
use archive::shared_ranges::{MergedRange, RangeOffer, SharedRanges};
use chassis::jitter;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

use super::range_merge::RangeMerge;
use crate::error::MergeError;
use crate::workers::Workers;

/// The pause between two checks of the ranges that other compactors are merging.
const PAUSE: Duration = Duration::from_secs(2);

/// A range whose files are older is merged again: a commit refuses files after 12 hours.
const RESULT_AGE_MAX_MS: i64 = 6 * 3_600_000;

/// Results by the numbers of their ranges.
type MergedRanges = BTreeMap<usize, MergedRange>;

/// The ranges of one attempt at a tenant's part.
#[derive(Debug)]
pub(super) struct SharedMerge {
    pub(super) merge: RangeMerge,
    pub(super) offer: RangeOffer,
    pub(super) records: SharedRanges,
    /// Counts the ranges that this compactor merges.
    pub(super) merged: Counter,
}

impl SharedMerge {
    /// Returns the results of all ranges, whichever compactor has merged each.
    pub(super) async fn merge_all(self, workers: &Workers) -> Result<Vec<MergedRange>, MergeError> {
        let count = self.offer.ranges.len();
        if count == 1 {
            return Ok(vec![self.merge_range(0).await?]);
        }
        self.records.set_offer(&self.offer).await?;
        let (shared, mut merged) = (Arc::new(self), MergedRanges::new());
        loop {
            let missing = (0..count).filter(|range| !merged.contains_key(range)).collect();
            merged.extend(Arc::clone(&shared).visit(missing, workers).await?);
            if merged.len() == count {
                return Ok(merged.into_values().collect());
            }
            jitter::sleep(PAUSE).await;
        }
    }

    /// Merges the ranges that no other compactor has claimed.
    pub(super) async fn assist(self, workers: &Workers) -> Result<(), MergeError> {
        let ranges = (0..self.offer.ranges.len()).collect();
        Arc::new(self).visit(ranges, workers).await.map(drop)
    }

    /// Visits each range once. Returns the results that are available.
    async fn visit(
        self: Arc<Self>,
        ranges: VecDeque<usize>,
        workers: &Workers,
    ) -> Result<MergedRanges, MergeError> {
        let (count, queue) = (ranges.len(), Arc::new(Mutex::new(ranges)));
        let work = move || Box::pin(Arc::clone(&self).drain(Arc::clone(&queue)));
        let mut merged = MergedRanges::new();
        for result in workers.run(count, work).await {
            merged.extend(result?);
        }
        Ok(merged)
    }

    /// The work of one thread. After an error, the other threads finish their ranges and stop.
    async fn drain(
        self: Arc<Self>,
        queue: Arc<Mutex<VecDeque<usize>>>,
    ) -> Result<MergedRanges, MergeError> {
        let mut merged = MergedRanges::new();
        loop {
            let Some(range) = queue.lock().pop_front() else { return Ok(merged) };
            let result = self.result_of(range).await.inspect_err(|_| queue.lock().clear())?;
            merged.extend(result.map(|result| (range, result)));
        }
    }

    /// Reads the result of a range, or merges it. `None` while another compactor has claimed it.
    async fn result_of(&self, range: usize) -> Result<Option<MergedRange>, MergeError> {
        let (archive, key) = (&self.merge.archive, &self.offer.key);
        let oldest_ms = archive.clock.now_ms().saturating_sub(RESULT_AGE_MAX_MS);
        if let Some(merged) = self.records.merged(key, range).await?
            && merged.files.iter().flatten().all(|file| file.written_ms >= oldest_ms)
        {
            return Ok(Some(merged));
        }
        let Claimed::Ours(claim) = archive.claims.take(&self.records.work(key, range)).await?
        else {
            return Ok(None);
        };
        let merge = async {
            let merged = self.merge_range(range).await?;
            self.records.set_merged(key, range, &merged).await?;
            Ok::<_, MergeError>(merged)
        };
        let merged = claim.hold(Box::pin(merge)).await;
        // After a success the claim stays, or a compactor that has just missed the result would merge the range again.
        if merged.is_err() {
            claim.give_back().await;
        }
        merged.map(Some)
    }

    async fn merge_range(&self, range: usize) -> Result<MergedRange, MergeError> {
        let columns = LabelColumns::of_table(self.offer.columns.iter().map(String::as_str));
        let merged = Box::pin(self.merge.merge(&self.offer.ranges[range], &columns)).await?;
        self.merged.inc();
        Ok(merged)
    }
}
