//! Charges large allocations to the memory limit of the process before they are made.
//!
//! The ingester measures resident memory twice a second, which is too late for work that takes hundreds of megabytes at
//! once, such as a scraped page or a list of series. Such work holds a [`MemoryLease`] for what it is about to allocate.
//! A lease grows only while resident memory and all leases together stay below the level at which new series are
//! refused. Leases of less than [`STEP_BYTES`] are free, so ordinary work neither measures nor fails.
//!
//! Queries have a higher ceiling, which a [`MemoryGuard`] enforces: a node that is full of series must still show which
//! ones these are, but the queries' own limit, added to the series, is more than the process may use.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use model::{Failure, FailureKind};
use parking_lot::Mutex;

use crate::process;

/// A lease grows, and memory is measured, in steps of at least this size.
pub const STEP_BYTES: usize = 8 << 20;

/// A query is checked against the ceiling each time that it has grown by this much. Smaller ones never are.
const QUERY_STEP_BYTES: usize = 4 << 20;

/// The most that running queries are assumed to have reserved and not yet written to.
const UNTOUCHED_BYTES_MAX: usize = 256 << 20;

/// The ceiling of queries, in percent of what the process may use.
const QUERY_CEILING_PERCENT: u64 = 92;

/// The time between two measurements of [`ProcessMemory::watch`].
const WATCH_INTERVAL: Duration = Duration::from_millis(20);

/// The memory limit of a process. Clones are the same. By default there is no limit.
#[derive(Debug, Clone, Default)]
pub struct ProcessMemory(Option<Arc<Budget>>);

#[derive(Debug)]
struct Budget {
    limit_bytes: u64,
    query_ceiling_bytes: u64,
    resident_bytes: fn() -> Option<u64>,
    leased_bytes: Mutex<u64>,
}

/// Memory that its holder is about to allocate. It is released when this is dropped.
#[derive(Debug)]
pub struct MemoryLease {
    memory: ProcessMemory,
    bytes: usize,
}

/// Fails one query before its growth takes the process to the ceiling.
#[derive(Debug)]
pub struct MemoryGuard {
    memory: ProcessMemory,
    /// The size of the query at the last check.
    checked_bytes: AtomicUsize,
}

/// The process has too little memory left for some work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "it needs at least {needed_bytes} bytes of memory, and the process has {free_bytes} left (--ingester.memory-limit)"
)]
pub struct MemoryExhausted {
    needed_bytes: u64,
    free_bytes: u64,
}

impl ProcessMemory {
    /// The memory of this process, which refuses writes above `limit_bytes`.
    #[must_use]
    pub fn new(limit_bytes: u64) -> Self {
        let usable_bytes = process::usable_memory_bytes().unwrap_or(u64::MAX);
        let ceiling_bytes = limit_bytes.max(usable_bytes / 100 * QUERY_CEILING_PERCENT);
        Self::with_ceiling(limit_bytes, ceiling_bytes, process::resident_bytes)
    }

    /// The same with another source for the resident memory. The limit is also the ceiling of queries.
    #[must_use]
    pub fn measured_by(limit_bytes: u64, resident_bytes: fn() -> Option<u64>) -> Self {
        Self::with_ceiling(limit_bytes, limit_bytes, resident_bytes)
    }

    fn with_ceiling(
        limit_bytes: u64,
        query_ceiling_bytes: u64,
        resident_bytes: fn() -> Option<u64>,
    ) -> Self {
        let (limit_bytes, leased_bytes) = (series_limit_bytes(limit_bytes), Mutex::new(0));
        let budget = Budget { limit_bytes, query_ceiling_bytes, resident_bytes, leased_bytes };
        Self(Some(Arc::new(budget)))
    }

    /// The guard of a new query.
    #[must_use]
    pub fn guard(&self) -> MemoryGuard {
        MemoryGuard { memory: self.clone(), checked_bytes: AtomicUsize::new(0) }
    }

    /// Whether the process is within an eighth of the level at which new series are refused.
    pub(crate) fn is_short(&self) -> bool {
        let Some(budget) = &self.0 else { return false };
        (budget.resident_bytes)().is_some_and(|bytes| bytes > budget.limit_bytes / 8 * 7)
    }

    /// An empty lease.
    #[must_use]
    pub fn lease(&self) -> MemoryLease {
        MemoryLease { memory: self.clone(), bytes: 0 }
    }

    /// Runs `work`, which allocates gradually, and cannot tell how much in advance. It needs as much again afterwards.
    ///
    /// # Errors
    /// When the process has grown meanwhile by more than it has left; `work` is dropped then.
    pub async fn watch<T>(&self, work: impl Future<Output = T>) -> Result<T, MemoryExhausted> {
        let Some(budget) = &self.0 else { return Ok(work.await) };
        let exhausted = async {
            let (mut lease, mut first_bytes) = (self.lease(), None);
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                let bytes = (budget.resident_bytes)().unwrap_or_default();
                let grown = bytes.saturating_sub(*first_bytes.get_or_insert(bytes));
                if let Err(error) = lease.cover(usize::try_from(grown).unwrap_or(usize::MAX)) {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            done = work => Ok(done),
            error = exhausted => Err(error),
        }
    }
}

impl MemoryLease {
    /// Grows the lease to `bytes`, unless it is less than [`STEP_BYTES`] short of that.
    ///
    /// # Errors
    /// When the process has no room for it. The lease keeps its size.
    pub fn cover(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        let is_step = bytes.saturating_sub(self.bytes) >= STEP_BYTES;
        let Some(budget) = self.memory.0.as_ref().filter(|_| is_step) else { return Ok(()) };
        let resident_bytes = (budget.resident_bytes)().unwrap_or_default();
        let mut leased_bytes = budget.leased_bytes.lock();
        let others_bytes = *leased_bytes - self.bytes as u64;
        let free_bytes =
            budget.limit_bytes.saturating_sub(resident_bytes).saturating_sub(others_bytes);
        let needed_bytes = bytes as u64;
        if needed_bytes > free_bytes {
            return Err(MemoryExhausted { needed_bytes, free_bytes });
        }
        *leased_bytes = others_bytes + needed_bytes;
        self.bytes = bytes;
        Ok(())
    }
}

impl MemoryGuard {
    /// Checks a query that grows by `added_bytes` to `bytes`. `reserved_bytes` is what all queries have reserved, this one
    /// included. There must be room for that once more, because memory is only resident once it is written to.
    ///
    /// # Errors
    /// When the process has no room for it.
    #[inline]
    pub fn check(
        &self,
        bytes: usize,
        added_bytes: usize,
        reserved_bytes: impl FnOnce() -> usize,
    ) -> Result<(), Failure> {
        if bytes.saturating_sub(self.checked_bytes.load(Ordering::Relaxed)) < QUERY_STEP_BYTES {
            return Ok(());
        }
        self.check_room(added_bytes.max(reserved_bytes().min(UNTOUCHED_BYTES_MAX)))?;
        self.checked_bytes.store(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn check_room(&self, needed_bytes: usize) -> Result<(), Failure> {
        let Some(budget) = &self.memory.0 else { return Ok(()) };
        let resident_bytes = (budget.resident_bytes)().unwrap_or_default();
        let used_bytes = resident_bytes.saturating_add(*budget.leased_bytes.lock());
        let free_bytes = budget.query_ceiling_bytes.saturating_sub(used_bytes);
        if needed_bytes as u64 <= free_bytes {
            return Ok(());
        }
        let text = format!(
            "the running queries need {needed_bytes} more bytes of memory, and the process has {free_bytes} left; retry, \
             select fewer series, or add memory"
        );
        Err(Failure::new(FailureKind::Unavailable, "err-varve-total-query-memory", text))
    }
}

impl Drop for MemoryLease {
    fn drop(&mut self) {
        if let Some(budget) = self.memory.0.as_ref().filter(|_| self.bytes > 0) {
            *budget.leased_bytes.lock() -= self.bytes as u64;
        }
    }
}

/// The resident memory up to which new series are accepted: 80 % of what the process may use, if the limit is 85 %.
#[must_use]
pub const fn series_limit_bytes(limit_bytes: u64) -> u64 {
    limit_bytes / 17 * 16
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn leases_share_what_is_not_resident() {
        let memory = ProcessMemory::measured_by(170 << 20, || Some(100 << 20));
        let (mut first, mut second) = (memory.lease(), memory.lease());
        first.cover(20 * MIB).unwrap();
        first.cover(40 * MIB).unwrap();
        let expected = MemoryExhausted { needed_bytes: 21 << 20, free_bytes: 20 << 20 };
        assert_eq!(second.cover(21 * MIB), Err(expected));
        drop(first);
        assert_eq!(second.cover(60 * MIB), Ok(()));
    }

    #[test]
    fn small_leases_are_granted_above_the_limit() {
        let mut lease = ProcessMemory::measured_by(1, || Some(u64::MAX)).lease();
        assert_eq!(lease.cover(STEP_BYTES - 1), Ok(()));
        assert!(lease.cover(STEP_BYTES).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn watched_work_ends_before_it_reaches_the_limit() {
        static RESIDENT: AtomicU64 = AtomicU64::new(0);
        let grow = || Some(RESIDENT.fetch_add(5 << 20, Ordering::Relaxed));
        let memory = ProcessMemory::measured_by(170 << 20, grow);
        assert_eq!(memory.watch(async { 1 }).await, Ok(1));
        assert!(memory.watch(std::future::pending::<()>()).await.is_err());
        assert!(RESIDENT.load(Ordering::Relaxed) < 160 << 20);
    }

    #[test]
    fn queries_grow_beyond_the_limit_of_writes_up_to_their_ceiling() {
        let memory = ProcessMemory::with_ceiling(85 << 20, 100 << 20, || Some(90 << 20));
        let check = |mib, all_mib: usize| memory.guard().check(mib * MIB, MIB, || all_mib * MIB);
        assert_eq!(check(10, 10), Ok(()));
        assert_eq!(check(5, 11).unwrap_err().id, "err-varve-total-query-memory");
        assert_eq!(check(3, 50), Ok(()), "a small query is not checked");
        assert!(memory.is_short());
    }

    #[test]
    fn queries_leave_leased_memory_alone() {
        let memory = ProcessMemory::measured_by(170 << 20, || Some(100 << 20));
        let mut lease = memory.lease();
        lease.cover(50 * MIB).unwrap();
        assert!(memory.guard().check(21 * MIB, 21 * MIB, || 0).is_err());
        drop(lease);
        assert_eq!(memory.guard().check(21 * MIB, 21 * MIB, || 0), Ok(()));
        assert!(!memory.is_short());
    }
}
