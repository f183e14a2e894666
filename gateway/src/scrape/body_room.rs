//! Bounds the memory of the response bodies that are being received.
//!
//! A slow body holds its memory until its timeout, so a single queue would let a few targets fail all others. Small bodies
//! therefore have reserves. Each chunk takes the first of these that is available:
//!
//! | memory | open to |
//! |---|---|
//! | `first_bytes` | the beginning of a small body |
//! | `bytes` | every body |
//! | `quick_slots` | a small body of a target whose last body was small and arrived quickly |
//! | `job_slots` | one small body of each job |
//! | `beyond` | one body of any size, so that partial bodies cannot deadlock |

use std::time::Duration;

use chassis::memory::ProcessMemory;
use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// The size of `first_bytes`, and of `bytes`.
const POOL_BYTES: usize = 64 << 20;
/// This much of a body is not counted. The read buffer of its connection is at least as large.
const UNCOUNTED_BYTES: usize = 8 << 10;
/// The most that one body takes of `first_bytes`.
const FIRST_BYTES_MAX: usize = 256 << 10;
/// The largest body that fits into a slot.
const SMALL_BYTES_MAX: usize = 4 << 20;
const QUICK_SLOTS: usize = 4;
const JOB_SLOTS: usize = 12;
/// The longest that a quick target takes from its headers to the end of its body.
const QUICK_DURATION_MAX: Duration = Duration::from_secs(1);

/// The memory for all bodies of a gateway, counted before decompression.
#[derive(Debug)]
pub(super) struct BodyRoom {
    first_bytes: Semaphore,
    bytes: Semaphore,
    quick_slots: Semaphore,
    job_slots: Semaphore,
    beyond: Mutex<()>,
    /// The largest page that can be decompressed.
    pub(super) page_bytes_max: u64,
    pub(super) memory: ProcessMemory,
}

/// The memory of one body. It is released when this is dropped.
#[derive(Debug)]
pub(super) struct BodyLease<'a> {
    pub(super) room: &'a BodyRoom,
    job_turn: &'a Mutex<()>,
    was_quick: bool,
    /// The `Content-Length`, or 0.
    pub(super) declared_bytes: usize,
    received_bytes: usize,
    /// The total time spent waiting for memory.
    pub(super) waited: Duration,
    first: Option<SemaphorePermit<'a>>,
    held: Option<SemaphorePermit<'a>>,
    slot: Option<(SemaphorePermit<'a>, Option<MutexGuard<'a, ()>>)>,
    beyond: Option<MutexGuard<'a, ()>>,
}

impl BodyRoom {
    pub(super) fn new(page_bytes_max: usize, memory: ProcessMemory) -> Self {
        Self {
            first_bytes: Semaphore::new(POOL_BYTES),
            bytes: Semaphore::new(POOL_BYTES),
            quick_slots: Semaphore::new(QUICK_SLOTS),
            job_slots: Semaphore::new(JOB_SLOTS),
            beyond: Mutex::default(),
            page_bytes_max: page_bytes_max as u64,
            memory,
        }
    }

    /// An empty lease. All targets of a job share `job_turn`; `was_quick` is the target's last [`BodyLease::is_quick`].
    pub(super) const fn lease<'a>(
        &'a self,
        job_turn: &'a Mutex<()>,
        was_quick: bool,
    ) -> BodyLease<'a> {
        BodyLease {
            room: self,
            job_turn,
            was_quick,
            declared_bytes: 0,
            received_bytes: 0,
            waited: Duration::ZERO,
            first: None,
            held: None,
            slot: None,
            beyond: None,
        }
    }
}

impl BodyLease<'_> {
    /// Waits for memory for another chunk of `bytes`. Returns `false` if there is none by `deadline`.
    pub(super) async fn extend(&mut self, bytes: usize, deadline: Instant) -> bool {
        self.received_bytes += bytes;
        let is_small = self.is_small();
        let is_covered = self.beyond.is_some() || (is_small && self.slot.is_some());
        if is_covered || self.received_bytes <= UNCOUNTED_BYTES {
            return true;
        }
        let room = self.room;
        let job_turn = self.job_turn;
        let job_slot = async move {
            let turn = job_turn.lock().await;
            room.job_slots.acquire().await.map(|slot| (slot, Some(turn)))
        };
        let permits = u32::try_from(bytes.min(POOL_BYTES)).unwrap_or(u32::MAX);
        let is_first = is_small && self.received_bytes <= FIRST_BYTES_MAX;
        let is_quick = is_small && self.was_quick;
        let start = Instant::now();
        let mut is_granted = true;
        tokio::select! {
            biased;
            taken = room.first_bytes.acquire_many(permits), if is_first => merge(&mut self.first, taken.ok()),
            taken = room.bytes.acquire_many(permits) => merge(&mut self.held, taken.ok()),
            slot = room.quick_slots.acquire(), if is_quick => self.slot = slot.ok().map(|slot| (slot, None)),
            slot = job_slot, if is_small => self.slot = slot.ok(),
            beyond = room.beyond.lock() => self.beyond = Some(beyond),
            () = tokio::time::sleep_until(deadline) => is_granted = false,
        }
        self.waited += start.elapsed();
        is_granted
    }

    /// Whether the target counts as quick after its body was read for `duration`. A partial body can only disprove that.
    pub(super) fn is_quick(&self, duration: Duration, is_complete: bool) -> bool {
        (is_complete || self.was_quick)
            && self.is_small()
            && duration.saturating_sub(self.waited) <= QUICK_DURATION_MAX
    }

    fn is_small(&self) -> bool {
        self.received_bytes.max(self.declared_bytes) <= SMALL_BYTES_MAX
    }
}

fn merge<'a>(held: &mut Option<SemaphorePermit<'a>>, taken: Option<SemaphorePermit<'a>>) {
    match (held, taken) {
        (Some(held), Some(taken)) => held.merge(taken),
        (held, taken) => *held = taken,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK_BYTES: usize = 64 << 10;
    const LARGE_BYTES: usize = 10 << 20;
    const TIMEOUT: Duration = Duration::from_secs(10);

    fn room() -> BodyRoom {
        BodyRoom::new(usize::MAX, ProcessMemory::default())
    }

    /// Returns whether all `bytes` got memory.
    async fn receive(lease: &mut BodyLease<'_>, bytes: usize) -> bool {
        for at in (0..bytes).step_by(CHUNK_BYTES) {
            if !lease.extend(CHUNK_BYTES.min(bytes - at), Instant::now() + TIMEOUT).await {
                return false;
            }
        }
        true
    }

    /// Large bodies that keep all the memory that they can get.
    async fn stalled<'a>(
        room: &'a BodyRoom,
        jobs: &'a [Mutex<()>],
        count: usize,
        was_quick: bool,
    ) -> Vec<BodyLease<'a>> {
        let mut leases = Vec::new();
        for job in jobs.iter().cycle().take(count) {
            let mut lease = room.lease(job, was_quick);
            receive(&mut lease, LARGE_BYTES).await;
            leases.push(lease);
        }
        leases
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bodies_of_one_job_leave_memory_for_another_job() {
        let room = room();
        let jobs = [Mutex::new(()), Mutex::new(())];
        let _stalled = stalled(&room, &jobs[..1], 500, true).await;
        assert!(receive(&mut room.lease(&jobs[1], false), SMALL_BYTES_MAX).await);
        let mut declared = room.lease(&jobs[1], true);
        declared.declared_bytes = LARGE_BYTES;
        assert!(!receive(&mut declared, CHUNK_BYTES).await);
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bodies_of_all_jobs_are_bounded_and_leave_memory_for_quick_targets() {
        let room = room();
        let jobs: Vec<_> = (0..60).map(|_| Mutex::new(())).collect();
        let mut leases = stalled(&room, &jobs, 60, false).await;
        assert!(receive(&mut room.lease(&jobs[0], false), FIRST_BYTES_MAX).await);
        leases.extend(stalled(&room, &jobs, 2_000, false).await);
        assert!(receive(&mut room.lease(&jobs[0], false), 100).await);
        assert!(receive(&mut room.lease(&jobs[0], true), SMALL_BYTES_MAX).await);
        let granted: usize = leases.iter().map(|it| it.received_bytes - CHUNK_BYTES).sum();
        assert!(granted <= 2 * POOL_BYTES + JOB_SLOTS * SMALL_BYTES_MAX + LARGE_BYTES);
        drop(leases);
        assert!(receive(&mut room.lease(&jobs[0], false), 2 * POOL_BYTES).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_target_is_quick_after_a_small_complete_body_that_only_waited_for_memory() {
        let room = room();
        let job = Mutex::new(());
        let mut lease = room.lease(&job, false);
        assert!(!lease.is_quick(TIMEOUT, true));
        lease.waited = TIMEOUT;
        assert!(lease.is_quick(TIMEOUT, true));
        assert!(!lease.is_quick(TIMEOUT, false));
        assert!(receive(&mut lease, LARGE_BYTES).await);
        assert!(!lease.is_quick(TIMEOUT, true));
    }
}
