//! Frames that wait for their entry, bounded by bytes, and the limit on a partition's entries in flight.

use std::collections::VecDeque;

use head::command::FRAME_COMMANDS_IN_FLIGHT_MAX;
use model::{Failure, FailureKind};
use parking_lot::Mutex;

use super::Waiting;
use crate::planted::{self, Bug};

/// A queue of frames; one task takes from it.
#[derive(Debug)]
pub(super) struct Queue {
    bytes_max: usize,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Inner {
    waiting: VecDeque<Waiting>,
    bytes: usize,
    /// How many of the waiting frames have deltas.
    delta_frames: usize,
    entries: Entries,
    /// The proposer has the partition on its list.
    is_scheduled: bool,
    /// All waiting frames wait for the end of a round.
    is_held: bool,
    is_closed: bool,
}

/// Entries that were begun and are not answered yet.
#[derive(Debug, Default)]
struct Entries {
    in_flight: usize,
    /// The last one is not proposed yet. The next one must not overtake it.
    is_proposing: bool,
}

impl Inner {
    fn allows_entry(&self) -> bool {
        // Deltas are added to what earlier entries have stored.
        let is_exclusive = self.delta_frames > 0 && !planted::has(Bug::DeltasBesideEntryInFlight);
        let in_flight_max = if is_exclusive { 1 } else { FRAME_COMMANDS_IN_FLIGHT_MAX };
        !self.is_held && !self.entries.is_proposing && self.entries.in_flight < in_flight_max
    }
}

impl Queue {
    /// An empty queue for at most `bytes_max`; one frame may always wait.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, inner: Mutex::default() }
    }

    /// Adds a frame at the end.
    pub(super) fn push(&self, waiting: Waiting) -> Result<(), Failure> {
        let bytes = waiting.frame.len();
        let mut inner = self.inner.lock();
        if inner.is_closed {
            return Err(unavailable("err-varve-stopping", "the node is stopping".to_owned()));
        }
        if inner.bytes > 0 && inner.bytes + bytes > self.bytes_max {
            let text = format!(
                "{} bytes are already queued for the log, the limit is {} (--ingester.queue-bytes-max)",
                inner.bytes, self.bytes_max
            );
            return Err(unavailable("err-varve-overloaded", text));
        }
        inner.bytes += bytes;
        inner.delta_frames += usize::from(waiting.temporality.is_deltas());
        inner.waiting.push_back(waiting);
        Ok(())
    }

    /// Keeps the next frames from entries until [`Queue::release`], unless they can join frames that are due.
    pub(super) fn hold(&self) {
        let mut inner = self.inner.lock();
        inner.is_held |= inner.waiting.is_empty();
    }

    /// Makes all waiting frames due.
    pub(super) fn release(&self) {
        self.inner.lock().is_held = false;
    }

    /// Returns frames of deltas to the front, for the next entry.
    pub(super) fn put_back(&self, frames: Vec<Waiting>) {
        let mut inner = self.inner.lock();
        if inner.is_closed {
            return;
        }
        for waiting in frames.into_iter().rev() {
            inner.bytes += waiting.frame.len();
            inner.delta_frames += 1;
            inner.is_held = false;
            inner.waiting.push_front(waiting);
        }
    }

    /// Whether an entry can begin and is not scheduled yet. The caller must then arrange for [`Queue::begin_entry`].
    pub(super) fn schedule(&self) -> bool {
        let mut inner = self.inner.lock();
        let is_due = !inner.is_scheduled && !inner.waiting.is_empty() && inner.allows_entry();
        inner.is_scheduled |= is_due;
        is_due
    }

    /// The frames of the next entry, in order: the first, and further ones up to `bytes` and `frames`. Empty if no entry can
    /// begin now.
    pub(super) fn begin_entry(&self, bytes: usize, frames: usize) -> Vec<Waiting> {
        let mut inner = self.inner.lock();
        inner.is_scheduled = false;
        if inner.waiting.is_empty() || !inner.allows_entry() {
            return Vec::new();
        }
        inner.entries = Entries { in_flight: inner.entries.in_flight + 1, is_proposing: true };
        let mut taken = 0;
        let mut count = 0;
        for waiting in inner.waiting.iter().take(frames) {
            if count > 0 && taken + waiting.frame.len() > bytes {
                break;
            }
            taken += waiting.frame.len();
            count += 1;
        }
        inner.bytes -= taken;
        let batch: Vec<Waiting> = inner.waiting.drain(..count).collect();
        inner.delta_frames -= batch.iter().filter(|it| it.temporality.is_deltas()).count();
        batch
    }

    /// Records that the last entry was passed to Raft.
    pub(super) fn end_proposal(&self) {
        self.inner.lock().entries.is_proposing = false;
    }

    /// Records that an entry was applied or has failed.
    pub(super) fn end_entry(&self) {
        self.inner.lock().entries.in_flight -= 1;
    }

    /// Refuses what comes; whoever waits learns that it is over.
    pub(super) fn close(&self) {
        let mut inner = self.inner.lock();
        inner.is_closed = true;
        inner.waiting.clear();
        inner.bytes = 0;
        inner.delta_frames = 0;
    }
}

fn unavailable(id: &'static str, text: String) -> Failure {
    Failure::new(FailureKind::Unavailable, id, text)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;
    use crate::partitions::append::deltas::Temporality;

    fn waiting(bytes: usize) -> Waiting {
        let (frame, answer) = (Bytes::from(vec![0; bytes]), oneshot::channel().0);
        Waiting {
            frame,
            generation: 1,
            refused: Vec::new(),
            temporality: Temporality::default(),
            answer,
        }
    }

    #[test]
    fn batches_are_bounded_and_in_order() {
        let queue = Queue::new(1_000);
        for bytes in [300, 10, 20, 5, 5] {
            queue.push(waiting(bytes)).unwrap();
        }
        let next = |bytes, frames| -> Vec<usize> {
            let batch = queue.begin_entry(bytes, frames);
            queue.end_proposal();
            queue.end_entry();
            batch.iter().map(|waiting| waiting.frame.len()).collect()
        };
        assert_eq!(next(100, 9), [300], "an oversized frame goes alone");
        assert_eq!(next(32, 9), [10, 20]);
        assert_eq!(next(32, 1), [5]);
        assert_eq!(next(32, 1), [5]);
    }

    #[test]
    fn entries_are_proposed_in_order_and_limited_in_number() {
        let queue = Queue::new(1_000);
        for _ in 0..=FRAME_COMMANDS_IN_FLIGHT_MAX {
            queue.push(waiting(1)).unwrap();
        }
        for _ in 0..FRAME_COMMANDS_IN_FLIGHT_MAX {
            assert_eq!([queue.schedule(), queue.schedule()], [true, false]);
            assert_eq!(queue.begin_entry(1, 1).len(), 1);
            assert!(!queue.schedule(), "the entry is not proposed yet");
            queue.end_proposal();
        }
        assert!(!queue.schedule());
        assert!(queue.begin_entry(1, 1).is_empty());
        queue.end_entry();
        assert!(queue.schedule());
    }

    #[test]
    fn held_frames_wait_for_their_release_but_delay_no_others() {
        let queue = Queue::new(1_000);
        let push_held = || {
            queue.hold();
            queue.push(waiting(1)).unwrap();
            queue.schedule()
        };
        let take = || {
            let frames = queue.begin_entry(9, 9).len();
            queue.end_proposal();
            queue.end_entry();
            frames
        };
        assert!(!push_held());
        queue.release();
        assert!(push_held(), "it joins a frame that is due");
        assert_eq!(take(), 2);
        assert!(!push_held());
        queue.put_back(Vec::new());
        assert!(!queue.schedule());
        queue.put_back(vec![Waiting {
            temporality: Temporality::Deltas { window_ms: 1 },
            ..waiting(1)
        }]);
        assert!(queue.schedule(), "deltas that were put back do not wait again");
        assert_eq!(take(), 2);
    }

    #[test]
    fn what_exceeds_the_bound_may_be_retried() {
        let queue = Queue::new(100);
        queue.push(waiting(300)).unwrap();
        let refused = queue.push(waiting(1)).unwrap_err();
        assert_eq!((refused.id, refused.is_retryable()), ("err-varve-overloaded", true));
        queue.close();
        assert_eq!(queue.push(waiting(1)).unwrap_err().id, "err-varve-stopping");
    }
}
