//! Replaces the deltas of an entry with running totals, just before it is proposed.
//!
//! Each acknowledged delta is in its total once, because nothing else adds to its series between the read and the apply:
//!
//! - The queue begins such an entry only when no other is in flight.
//! - The leader first applies what earlier leaders have logged, and proposes only in the term in which it has read.
//! - No two frames of deltas in an entry share a series. Apply may reject one frame and accept the next, as during a split.

use std::collections::BTreeSet;
use std::sync::Arc;

use chassis::blocking;
use consensus::{COMMAND_BYTES_MAX, GroupError, TermFence};
use head::{DeltaFrame, DeltaOutcome, DeltaSumError};
use model::frame::{FrameView, OUT_OF_ORDER_WINDOW_MS};
use model::{Failure, FailureKind};

use super::admission::{Admitted, invalid};
use super::sift::Refused;
use super::{AdmittedFrame, Appender, ENTRY_BYTES, Waiting, unknown};
use crate::planted::{self, Bug};

/// Leaves room for the entry's other totals, its ordinary frames, and their headers.
const TOTALS_BYTES_MAX: usize = COMMAND_BYTES_MAX - 3 * ENTRY_BYTES;

/// What the values of a queued frame are.
#[derive(Debug, Default)]
pub(super) enum Temporality {
    /// To be stored as they are.
    #[default]
    Cumulative,
    /// Deltas, with their out-of-order window.
    Deltas { window_ms: i64 },
    /// The totals of deltas.
    Summed(Box<DeltaOutcome>),
}

impl Temporality {
    pub(super) const fn is_deltas(&self) -> bool {
        matches!(self, Self::Deltas { .. })
    }
}

impl AdmittedFrame {
    pub(super) fn temporality(&self) -> Temporality {
        if !model::frame::has_deltas(&self.admitted.frame) {
            return Temporality::Cumulative;
        }
        let window_ms = if self.is_clock_behind() { i64::MAX } else { self.window_ms() };
        Temporality::Deltas { window_ms: window_ms.max(OUT_OF_ORDER_WINDOW_MS) }
    }

    /// Whether it has deltas, and some node may not support them.
    pub(super) fn needs_delta_permit(&self) -> bool {
        self.temporality().is_deltas() && !self.appender.out_of_order.deltas.is_granted()
    }
}

impl Appender {
    /// Waits for the feature level, so that deltas do not depend on which node leads.
    pub(super) async fn request_delta_permit(&self) -> Result<(), Failure> {
        match self.out_of_order.deltas.request(self.timeout / 2).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(model::frame::deltas_unsupported()),
        }
    }

    /// Adds the zeros of `created-timestamp-zero-ingestion` to a frame of cumulative samples.
    pub(super) fn add_start_zeros(&self, admitted: &mut Admitted) -> Result<(), Failure> {
        let added = head::add_start_zeros(self.group.machine(), &admitted.frame);
        if let Some((frame, zeros)) = added.map_err(failure)? {
            let view = FrameView::parse(&frame).map_err(|error| invalid(&error))?;
            admitted.refused.push(Refused::with_added(&view, zeros));
            admitted.frame = frame;
        }
        Ok(())
    }

    /// Sums the deltas in `batch`. Frames that fail are answered, and those that must wait return to the queue.
    ///
    /// # Errors
    /// When this node does not lead. `batch` is unchanged then.
    pub(super) async fn sum_deltas(
        &self,
        batch: &mut Vec<Waiting>,
    ) -> Result<Option<TermFence>, GroupError> {
        let is_fenced = !planted::has(Bug::DeltasBesideEntryInFlight);
        let fence = if is_fenced { Some(self.group.fence().await?) } else { None };
        let term = fence.as_ref().map_or(0, TermFence::term);
        self.identities.lock().advance(term, self.clock.now_ms());
        let has_several = batch.iter().filter(|it| it.temporality.is_deltas()).count() > 1;
        let (mut series, mut deferred, mut bytes) =
            (has_several.then(BTreeSet::new), Vec::new(), 0);
        for mut waiting in std::mem::take(batch) {
            let Temporality::Deltas { window_ms } = waiting.temporality else {
                batch.push(waiting);
                continue;
            };
            // Its sender has timed out and retries. Without this, a backlog for one series would never shrink.
            if waiting.answer.is_closed() {
                continue;
            }
            if !deferred.is_empty() || bytes >= ENTRY_BYTES {
                deferred.push(waiting);
                continue;
            }
            match self.sum_frame(&mut waiting, window_ms, series.as_mut()).await {
                Ok(true) => {
                    bytes += waiting.frame.len();
                    batch.push(waiting);
                }
                Ok(false) => deferred.push(waiting),
                Err(failure) => _ = waiting.answer.send(Err(failure)),
            }
        }
        self.queue.put_back(deferred);
        Ok(fence)
    }

    /// Returns `false` if the frame has one of the entry's `series`.
    async fn sum_frame(
        &self,
        waiting: &mut Waiting,
        window_ms: i64,
        series: Option<&mut BTreeSet<u64>>,
    ) -> Result<bool, Failure> {
        let head = Arc::clone(self.group.machine());
        let deltas = DeltaFrame::resolve(&head, &waiting.frame).map_err(failure)?;
        if let Some(series) = series {
            if deltas.series_ids().any(|id| series.contains(&id)) {
                return Ok(false);
            }
            series.extend(deltas.series_ids());
        }
        let is_slow = deltas.is_slow(&head);
        let identities = Arc::clone(&self.identities);
        let sum = move || deltas.sum(&head, &identities.lock(), window_ms, TOTALS_BYTES_MAX);
        // This task proposes for all partitions of the node.
        let summed = match is_slow {
            true => blocking::run(sum).await.map_err(|error| unknown(error.to_string()))?,
            false => sum(),
        };
        let (frame, outcome) = summed.map_err(failure)?;
        (waiting.frame, waiting.temporality) = (frame, Temporality::Summed(Box::new(outcome)));
        Ok(true)
    }
}

fn failure(error: DeltaSumError) -> Failure {
    match error {
        DeltaSumError::Frame(_) | DeltaSumError::Tenant(_) => invalid(&error),
        DeltaSumError::Storage(error) => unknown(error.to_string()),
        DeltaSumError::TooLarge(_) => {
            Failure::new(FailureKind::TooLarge, "err-varve-body-too-large", error.to_string())
        }
    }
}
