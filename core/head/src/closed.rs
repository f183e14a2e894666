//! What a partition has closed: fixed by its log, read for shipments, and given up by receipts.
//!
//! ```text
//!  close ─► whatever is open in closed windows is sealed ─► reading ─► a shipment ─► shipped_chunks, in the compactor
//!  receipt ─► chunks that the archive has are seen by nobody ─► unseen_chunks: deleted from the disk
//!  keep window ─► what cannot be read is not shipped, so its window stays, and queries fail as before
//! ```
//!
//! A sealed chunk is in a closing if its entry is, and its window. None is partly in one: samples that come for a closed
//! window begin another chunk. [`model::closed_days`] explains what that means for the archive.

mod changed;
mod late_merges;
mod reading;
mod shipped_chunks;
mod windows;

use model::closed_days::{ClosedDays, Closing, Receipt};
use model::storage::StorageError;
use model::{Day, TimeRange, TimestampMs};

use crate::sealed_chunks::{WINDOW_MS, window_hour, window_start_ms};
use crate::spill::Spiller;
use crate::state::{State, StoreView};

pub use changed::{ChangedLabels, ChangedSamples, ChangedSeries};
pub(crate) use late_merges::LateMerges;
pub use reading::{ClosedPartition, ClosedSeries, UnreadableSamples};
pub use shipped_chunks::{DamagedChunk, ShippedChunks};
pub(crate) use windows::{ClosedWindows, Departure, WindowChange};

/// In milliseconds.
const HOUR_MS: i64 = 3_600_000;

/// The entry by which the chunks of a window were sealed that have left; 0 if none have.
pub(crate) fn left_by(closed: &ClosedDays, hour: i32) -> u64 {
    let start_ms = i64::from(hour) * HOUR_MS;
    let leaving = closed.leaving(start_ms);
    if leaving.before_ms >= start_ms + WINDOW_MS { leaving.entry } else { 0 }
}

impl State {
    /// Closes the windows that end at `before_ms` or earlier. Not while the partition is split, since its copy would go
    /// on with them; whoever proposed this tries again.
    pub(crate) fn close(&mut self, before_ms: TimestampMs, spiller: Spiller<'_>) {
        if self.ownership.split.is_some() {
            return;
        }
        let closed_ms = self.closed.last().before_ms;
        let before_ms = window_start_ms(before_ms).max(closed_ms);
        self.seal_before(before_ms, spiller);
        let hours = window_hour(closed_ms)..window_hour(before_ms);
        let windows =
            self.sealed.windows().range(hours).map(|(hour, _)| i64::from(*hour) * HOUR_MS);
        let days = windows.flat_map(|start_ms| [Day::of(start_ms), Day::of(start_ms + 1)]);
        self.closed.close(Closing { entry: self.counters.applied, before_ms }, days);
        self.sealed.closed.follow(&self.closed);
    }

    /// Notes what the archive has, and lets go what of that is old enough.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub(crate) fn receive(
        &mut self,
        receipt: &Receipt,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        self.late_merges.note(receipt, &self.closed);
        if receipt.reach_ms > self.closed.reach_ms() {
            // Cached steps up to here may lack samples that the archive had already, so its version does not show it.
            self.changes.drop_before(self.counters.applied, receipt.reach_ms.saturating_add(1));
        }
        self.closed.receive(receipt);
        self.sealed.closed.follow(&self.closed);
        let (entry, closed) = (self.counters.applied, &self.closed);
        if !self.sealed.leave(entry, |hour| left_by(closed, hour)) {
            return Ok(());
        }
        self.progress.last_unseen = self.progress.epoch;
        // For whoever has kept an answer nothing has changed: the archive has these samples. From when on they are all
        // here is reported to every reader.
        self.forget_unused(store)
    }

    /// What of `range` it may have samples of: not what retention has dropped, nor what has left and got no latecomers.
    pub(crate) fn held(&self, range: TimeRange) -> TimeRange {
        let start_ms = range.start_ms.max(self.counters.dropped_before_ms);
        let (first, left_before) = (window_hour(start_ms), self.sealed.closed.left_before());
        if first >= left_before {
            return TimeRange::new(start_ms, range.end_ms);
        }
        let sealed = self.sealed.windows().range(first..left_before).next().map(|(hour, _)| *hour);
        let mut days = self.closed.latecomer_days();
        let open = days.find(|day| day.end_ms() >= start_ms);
        let open = open.map(|day| window_hour(day.previous().end_ms().saturating_add(1)));
        let hour = sealed.into_iter().chain(open).fold(left_before, i32::min);
        TimeRange::new(start_ms.max(i64::from(hour) * HOUR_MS), range.end_ms)
    }

    /// Sealed samples before this may have left.
    pub(crate) fn left_before_ms(&self) -> TimestampMs {
        i64::from(self.sealed.closed.left_before()) * HOUR_MS
    }
}
