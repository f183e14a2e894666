//! Bounds the memory of the response bodies that are being received.
//!
//! A slow body holds its memory until its timeout, so a single queue would let a few targets fail all others. Therefore the
//! beginning of a body never waits, and each job can receive one small body at a time outside the shared memory.

use std::time::Duration;

use chassis::memory::ProcessMemory;
use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// The process's memory limit divided by this is the shared memory. The slots of jobs have as much again.
const MEMORY_DIVISOR: u64 = 16;
const SHARED_BYTES_MIN: usize = 64 << 20;
/// The bound for a process without a known memory limit.
const SHARED_BYTES_MAX: usize = 1 << 30;
/// This much of a small body is not counted. The read buffer of its connection can be as large.
const UNCOUNTED_BYTES: usize = 256 << 10;
/// The largest body that fits into a job's slot.
const SMALL_BYTES_MAX: usize = 4 << 20;

/// The memory for all bodies of a gateway, counted before decompression.
#[derive(Debug)]
pub(super) struct BodyRoom {
    bytes: Semaphore,
    job_slots: Semaphore,
    /// Admits one body of any size, so that partial bodies cannot deadlock.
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
    /// The `Content-Length`, or 0.
    pub(super) declared_bytes: usize,
    received_bytes: usize,
    /// The total time spent waiting for memory.
    pub(super) waited: Duration,
    held: Option<SemaphorePermit<'a>>,
    slot: Option<(SemaphorePermit<'a>, MutexGuard<'a, ()>)>,
    beyond: Option<MutexGuard<'a, ()>>,
}

impl BodyRoom {
    pub(super) fn new(
        page_bytes_max: usize,
        memory_limit_bytes: u64,
        memory: ProcessMemory,
    ) -> Self {
        let share = usize::try_from(memory_limit_bytes / MEMORY_DIVISOR).unwrap_or(usize::MAX);
        let shared_bytes = share.clamp(SHARED_BYTES_MIN, SHARED_BYTES_MAX);
        Self {
            bytes: Semaphore::new(shared_bytes),
            job_slots: Semaphore::new(shared_bytes / SMALL_BYTES_MAX),
            beyond: Mutex::default(),
            page_bytes_max: page_bytes_max as u64,
            memory,
        }
    }

    /// An empty lease. All targets of a job share `job_turn`.
    pub(super) const fn lease<'a>(&'a self, job_turn: &'a Mutex<()>) -> BodyLease<'a> {
        BodyLease {
            room: self,
            job_turn,
            declared_bytes: 0,
            received_bytes: 0,
            waited: Duration::ZERO,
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
        let is_small = self.received_bytes.max(self.declared_bytes) <= SMALL_BYTES_MAX;
        let is_covered = self.received_bytes <= UNCOUNTED_BYTES || self.slot.is_some();
        if self.beyond.is_some() || (is_small && is_covered) {
            return true;
        }
        let room = self.room;
        let job_turn = self.job_turn;
        let job_slot = async move {
            let turn = job_turn.lock().await;
            room.job_slots.acquire().await.map(|slot| (slot, turn))
        };
        let permits = u32::try_from(bytes.min(SHARED_BYTES_MIN)).unwrap_or(u32::MAX);
        let start = Instant::now();
        let mut is_granted = true;
        tokio::select! {
            biased;
            taken = room.bytes.acquire_many(permits) => match (&mut self.held, taken) {
                (Some(held), Ok(taken)) => held.merge(taken),
                (held, taken) => *held = taken.ok(),
            },
            slot = job_slot, if is_small => self.slot = slot.ok(),
            beyond = room.beyond.lock() => self.beyond = Some(beyond),
            () = tokio::time::sleep_until(deadline) => is_granted = false,
        }
        self.waited += start.elapsed();
        is_granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB_SLOTS: usize = SHARED_BYTES_MIN / SMALL_BYTES_MAX;
    const CHUNK_BYTES: usize = 64 << 10;
    const LARGE_BYTES: usize = 10 << 20;
    const TIMEOUT: Duration = Duration::from_secs(10);

    fn room() -> BodyRoom {
        BodyRoom::new(usize::MAX, 1 << 30, ProcessMemory::default())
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
    ) -> Vec<BodyLease<'a>> {
        let mut leases = Vec::new();
        for job in jobs.iter().cycle().take(count) {
            let mut lease = room.lease(job);
            receive(&mut lease, LARGE_BYTES).await;
            leases.push(lease);
        }
        leases
    }

    #[tokio::test(start_paused = true)]
    async fn no_body_waits_in_a_process_with_enough_memory() {
        let room = BodyRoom::new(usize::MAX, 16 << 30, ProcessMemory::default());
        let jobs = [Mutex::new(())];
        let leases = stalled(&room, &jobs, 60).await;
        assert!(leases.iter().all(|it| it.waited.is_zero()));
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bodies_of_one_job_leave_memory_for_another_job() {
        let room = room();
        let jobs = [Mutex::new(()), Mutex::new(())];
        let _stalled = stalled(&room, &jobs[..1], 500).await;
        for _ in 0..=JOB_SLOTS {
            assert!(receive(&mut room.lease(&jobs[1]), SMALL_BYTES_MAX).await);
        }
        let mut declared = room.lease(&jobs[1]);
        declared.declared_bytes = LARGE_BYTES;
        assert!(!receive(&mut declared, CHUNK_BYTES).await);
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bodies_of_many_jobs_are_bounded_and_delay_no_short_body() {
        let room = room();
        let jobs: Vec<_> = (0..60).map(|_| Mutex::new(())).collect();
        let leases = stalled(&room, &jobs, 300).await;
        assert!(receive(&mut room.lease(&jobs[0]), UNCOUNTED_BYTES).await);
        // The last chunk of a stalled body got no memory.
        let counted: usize =
            leases.iter().map(|it| it.received_bytes - UNCOUNTED_BYTES - CHUNK_BYTES).sum();
        assert!(counted <= SHARED_BYTES_MIN + JOB_SLOTS * SMALL_BYTES_MAX + LARGE_BYTES);
        drop(leases);
        assert!(receive(&mut room.lease(&jobs[0]), 2 * SHARED_BYTES_MIN).await);
    }
}
