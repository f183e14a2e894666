//! Charges large allocations to the memory limit of the process before they are made.
//!
//! The ingester measures resident memory twice a second, which is too late for work that takes hundreds of megabytes at
//! once, such as a scraped page or a list of series. Such work holds a [`MemoryLease`] for what it is about to allocate.
//! A lease grows only while resident memory and all leases together stay below its [`MemoryLevel`].
//! Leases of less than [`STEP_BYTES`] are free, so ordinary work neither measures nor fails.
//!
//! Queries have a higher ceiling, which a [`MemoryGuard`] enforces: a node that is full of series must still show which
//! ones these are, but the queries' own limit, added to the series, is more than the process may use. The count of its
//! series, and the smallest [step](ProcessMemory::step) of background work, have that ceiling too.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use model::{Failure, FailureKind};
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::process;

/// A lease grows, and memory is measured, in steps of at least this size.
pub const STEP_BYTES: usize = 8 << 20;

/// A query is checked against the ceiling each time that it has grown by this much. Smaller ones never are.
const QUERY_STEP_BYTES: usize = 4 << 20;

/// The most that running queries are assumed to have reserved and not yet written to.
const UNTOUCHED_BYTES_MAX: usize = 256 << 20;

/// The default limit of writes, in percent of what the process may use.
pub(crate) const LIMIT_PERCENT: u64 = 85;

/// The ceiling of queries, in percent of what the process may use.
const QUERY_CEILING_PERCENT: u64 = 92;

/// The time between two measurements of [`ProcessMemory::watch`].
const WATCH_INTERVAL: Duration = Duration::from_millis(20);

/// The level from which the kernel is about to kill the process, in percent of what it may use.
const FATAL_PERCENT: u64 = 95;

/// The time between two attempts of [`ProcessMemory::step`].
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// Caches leave this much memory for new series, or an eighth of their limit if that is less.
const CACHE_MARGIN_BYTES: u64 = 256 << 20;

/// The memory limit of a process. Clones share it. By default there is no limit.
#[derive(Debug, Clone, Default)]
pub struct ProcessMemory(Option<Arc<Budget>>);

#[derive(Debug)]
struct Budget {
    /// `--ingester.memory-limit`, if it is set.
    configured_bytes: Option<u64>,
    /// The memory that the process may use. A container can be resized while it runs.
    usable_bytes: AtomicU64,
    resident_bytes: fn() -> Option<u64>,
    leased_bytes: Mutex<u64>,
    /// The memory that steps of background work may use beyond their charge. Only other steps leave it alone.
    granted_bytes: AtomicU64,
    /// The sizes of the running queries at their last checks.
    query_bytes: AtomicU64,
    /// The largest lease of a recent scrape.
    scrape_peak_bytes: AtomicU64,
}

/// The level up to which a lease may grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemoryLevel {
    /// New series are refused above it.
    Series,
    /// Writes are refused above it. Scrapes may use it, because existing series must still be stored on a full node.
    Writes,
    /// The ceiling of queries, for work that leads out of a shortage.
    Queries,
}

/// Memory that its holder is about to allocate. It is released when this is dropped.
#[derive(Debug)]
pub struct MemoryLease {
    memory: ProcessMemory,
    level: MemoryLevel,
    bytes: usize,
    /// The part of `bytes` that other leases must leave alone.
    charged_bytes: usize,
    /// The share of this lease in [`Budget::granted_bytes`].
    granted_bytes: u64,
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
    /// The memory of this process, which refuses writes above `configured_bytes`, or above [`default_limit_bytes`].
    #[must_use]
    pub fn new(configured_bytes: Option<u64>) -> Self {
        let usable_bytes = process::usable_memory_bytes().unwrap_or(u64::MAX);
        Self::within(configured_bytes, usable_bytes, process::resident_bytes)
    }

    /// The same with another source for the resident memory. The limit is also the ceiling of queries.
    #[must_use]
    pub fn measured_by(limit_bytes: u64, resident_bytes: fn() -> Option<u64>) -> Self {
        Self::within(Some(limit_bytes), limit_bytes, resident_bytes)
    }

    fn within(
        configured_bytes: Option<u64>,
        usable_bytes: u64,
        resident_bytes: fn() -> Option<u64>,
    ) -> Self {
        Self(Some(Arc::new(Budget {
            configured_bytes,
            usable_bytes: AtomicU64::new(usable_bytes),
            resident_bytes,
            leased_bytes: Mutex::new(0),
            granted_bytes: AtomicU64::new(0),
            query_bytes: AtomicU64::new(0),
            scrape_peak_bytes: AtomicU64::new(0),
        })))
    }

    /// The resident memory above which writes are refused, if there is a limit.
    #[must_use]
    pub fn limit_bytes(&self) -> Option<u64> {
        self.0.as_deref().map(Budget::limit_bytes)
    }

    /// The distance from the limit of writes to the ceiling of queries. A limit that is set low gets no more than a default one.
    #[must_use]
    pub fn headroom_bytes(&self) -> u64 {
        let Some(budget) = &self.0 else { return 0 };
        let limit_bytes = budget.limit_bytes();
        let default_bytes = limit_bytes / LIMIT_PERCENT * (QUERY_CEILING_PERCENT - LIMIT_PERCENT);
        default_bytes.min(budget.level_bytes(MemoryLevel::Queries) - limit_bytes)
    }

    pub(crate) fn set_usable_bytes(&self, bytes: u64) {
        let Some(budget) = &self.0 else { return };
        if budget.usable_bytes.swap(bytes, Ordering::Relaxed) != bytes {
            info!(bytes, "the memory that the process may use has changed");
        }
    }

    /// The memory that is left until new series are refused.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.bytes_below(MemoryLevel::Series)
    }

    /// The memory that the process may use, or `u64::MAX` if that is not known.
    #[must_use]
    pub fn usable_bytes(&self) -> u64 {
        self.0.as_ref().map_or(u64::MAX, |it| it.usable_bytes.load(Ordering::Relaxed))
    }

    /// The distance from the resident memory to `level`.
    #[must_use]
    pub fn bytes_below(&self, level: MemoryLevel) -> u64 {
        let below = |it: &Budget| it.level_bytes(level).saturating_sub(it.resident_bytes());
        self.0.as_deref().map_or(u64::MAX, below)
    }

    /// The memory that is available to series later: caches shrink, and queries and leased work end.
    #[must_use]
    pub fn yielding_bytes(&self) -> u64 {
        let Some(budget) = &self.0 else { return 0 };
        let query_bytes = budget.query_bytes.load(Ordering::Relaxed);
        model::cache::yielding_bytes() + query_bytes + *budget.leased_bytes.lock()
    }

    /// The memory that new series must leave, so that large targets can still be scraped. A page and its unpacked copy take
    /// as much again as its lease. At most a tenth of the limit is kept, so that ordinary series are still admitted.
    #[must_use]
    pub fn scrape_bytes(&self) -> u64 {
        let Some(budget) = &self.0 else { return 0 };
        (2 * budget.scrape_peak_bytes.load(Ordering::Relaxed)).min(budget.limit_bytes() / 10)
    }

    /// Forgets a 64th of the peak of scrapes. Called every five seconds, that halves it in four minutes.
    pub(crate) fn age_scrape_peak(&self) {
        let Some(budget) = &self.0 else { return };
        let peak = &budget.scrape_peak_bytes;
        peak.fetch_sub(peak.load(Ordering::Relaxed) / 64, Ordering::Relaxed);
    }

    /// Lets the caches grow into the free memory, or shrinks them before new series are refused.
    pub(crate) fn size_caches(&self) {
        let Some(budget) = &self.0 else { return };
        let limit_bytes = budget.series_limit_bytes();
        let level_bytes = limit_bytes - CACHE_MARGIN_BYTES.min(limit_bytes / 8);
        model::cache::fit_into(level_bytes, budget.resident_bytes());
    }

    /// Waits until the kernel is about to kill the process.
    pub async fn exhausted(&self) {
        let Some(budget) = &self.0 else { return std::future::pending().await };
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            // A configured limit wins, because `MemoryHigh=` and `ulimit -v` can understate the usable memory.
            let fatal_bytes = budget.limit_bytes().max(budget.percent(FATAL_PERCENT));
            if process::anonymous_bytes() > Some(fatal_bytes) {
                return;
            }
        }
    }

    /// The guard of a new query.
    #[must_use]
    pub fn guard(&self) -> MemoryGuard {
        MemoryGuard { memory: self.clone(), checked_bytes: AtomicUsize::new(0) }
    }

    /// Whether the process is within an eighth of the level at which new series are refused.
    pub(crate) fn is_short(&self) -> bool {
        self.0.as_ref().is_some_and(|it| it.resident_bytes() > it.series_limit_bytes() / 8 * 7)
    }

    /// An empty lease that may grow until new series would be refused.
    #[must_use]
    pub fn lease(&self) -> MemoryLease {
        self.lease_up_to(MemoryLevel::Series)
    }

    /// An empty lease that may grow up to `level`.
    #[must_use]
    pub fn lease_up_to(&self, level: MemoryLevel) -> MemoryLease {
        MemoryLease { memory: self.clone(), level, bytes: 0, charged_bytes: 0, granted_bytes: 0 }
    }

    /// Allows one step of background work from `bytes_min` to `bytes_max`: half of the memory that is free or in caches, and
    /// that no other step was allowed. The lease covers only `bytes_min`, because few steps use their whole allowance. The call
    /// waits until that fits below the ceiling of queries.
    pub async fn step(&self, bytes_min: usize, bytes_max: usize) -> MemoryLease {
        let mut has_warned = false;
        loop {
            match self.try_step(bytes_min, bytes_max) {
                Ok(lease) => return lease,
                Err(error) if !has_warned => warn!("background work waits, because {error}"),
                Err(_) => {}
            }
            has_warned = true;
            tokio::time::sleep(STEP_INTERVAL).await;
        }
    }

    fn try_step(&self, bytes_min: usize, bytes_max: usize) -> Result<MemoryLease, MemoryExhausted> {
        let taken_bytes = self.0.as_deref().map_or(0, Budget::taken_bytes);
        let spare_bytes = self.free_bytes().saturating_add(model::cache::yielding_bytes());
        let half = spare_bytes.saturating_sub(taken_bytes) / 2;
        let mut lease = self.lease_up_to(MemoryLevel::Queries);
        lease.cover(bytes_min)?;
        lease.bytes = usize::try_from(half).unwrap_or(usize::MAX).clamp(bytes_min, bytes_max);
        if let Some(budget) = &self.0 {
            lease.granted_bytes = (lease.bytes - lease.charged_bytes) as u64;
            budget.granted_bytes.fetch_add(lease.granted_bytes, Ordering::Relaxed);
        }
        Ok(lease)
    }

    /// [`MemoryLease::watch`] with a new lease.
    ///
    /// # Errors
    /// Those of [`MemoryLease::watch`].
    pub async fn watch<T>(&self, work: impl Future<Output = T>) -> Result<T, MemoryExhausted> {
        self.lease().watch(work).await
    }
}

impl Budget {
    fn limit_bytes(&self) -> u64 {
        self.configured_bytes.unwrap_or_else(|| self.percent(LIMIT_PERCENT))
    }

    fn series_limit_bytes(&self) -> u64 {
        series_limit_bytes(self.limit_bytes())
    }

    fn level_bytes(&self, level: MemoryLevel) -> u64 {
        match level {
            MemoryLevel::Series => self.series_limit_bytes(),
            MemoryLevel::Writes => self.limit_bytes(),
            MemoryLevel::Queries => self.limit_bytes().max(self.percent(QUERY_CEILING_PERCENT)),
        }
    }

    /// The memory that leases and steps may use.
    fn taken_bytes(&self) -> u64 {
        *self.leased_bytes.lock() + self.granted_bytes.load(Ordering::Relaxed)
    }

    fn percent(&self, percent: u64) -> u64 {
        self.usable_bytes.load(Ordering::Relaxed) / 100 * percent
    }

    fn resident_bytes(&self) -> u64 {
        (self.resident_bytes)().unwrap_or_default()
    }
}

impl MemoryLease {
    /// The memory that the holder may allocate.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows the lease to `bytes`. Growth of less than [`STEP_BYTES`] since the last measurement is free.
    ///
    /// # Errors
    /// When the process has no room for it. The lease keeps its size.
    pub fn cover(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        let is_step = bytes.saturating_sub(self.charged_bytes) >= STEP_BYTES;
        if let Some(budget) = self.memory.0.as_ref().filter(|_| is_step) {
            let level_bytes = budget.level_bytes(self.level);
            let unused_bytes = level_bytes.saturating_sub(budget.resident_bytes());
            let mut leased_bytes = budget.leased_bytes.lock();
            let others_bytes = *leased_bytes - self.charged_bytes as u64;
            let free_bytes = unused_bytes.saturating_sub(others_bytes);
            let needed_bytes = bytes as u64;
            if needed_bytes > free_bytes {
                return Err(MemoryExhausted { needed_bytes, free_bytes });
            }
            *leased_bytes = others_bytes + needed_bytes;
            if self.level == MemoryLevel::Writes {
                budget.scrape_peak_bytes.fetch_max(needed_bytes, Ordering::Relaxed);
            }
            self.charged_bytes = bytes;
        }
        self.bytes = self.bytes.max(bytes);
        Ok(())
    }

    /// Runs `work`, which allocates gradually, and cannot tell how much in advance. It needs as much again afterwards.
    ///
    /// # Errors
    /// When the process has grown meanwhile by more than it has left; `work` is dropped then.
    pub async fn watch<T>(mut self, work: impl Future<Output = T>) -> Result<T, MemoryExhausted> {
        let Some(budget) = self.memory.0.clone() else { return Ok(work.await) };
        let exhausted = async {
            let mut first_bytes = None;
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                let bytes = budget.resident_bytes();
                let grown = bytes.saturating_sub(*first_bytes.get_or_insert(bytes));
                if let Err(error) = self.cover(usize::try_from(grown).unwrap_or(usize::MAX)) {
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
        let before = self.checked_bytes.fetch_max(bytes, Ordering::Relaxed);
        if let Some(budget) = &self.memory.0 {
            budget.query_bytes.fetch_add(bytes.saturating_sub(before) as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    fn check_room(&self, needed_bytes: usize) -> Result<(), Failure> {
        let Some(budget) = &self.memory.0 else { return Ok(()) };
        let used_bytes = budget.resident_bytes().saturating_add(*budget.leased_bytes.lock());
        let free_bytes = budget.level_bytes(MemoryLevel::Queries).saturating_sub(used_bytes);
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

impl Drop for MemoryGuard {
    fn drop(&mut self) {
        let bytes = *self.checked_bytes.get_mut() as u64;
        if let Some(budget) = self.memory.0.as_ref().filter(|_| bytes > 0) {
            budget.query_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

impl Drop for MemoryLease {
    fn drop(&mut self) {
        let Some(budget) = &self.memory.0 else { return };
        if self.charged_bytes > 0 {
            *budget.leased_bytes.lock() -= self.charged_bytes as u64;
        }
        if self.granted_bytes > 0 {
            budget.granted_bytes.fetch_sub(self.granted_bytes, Ordering::Relaxed);
        }
    }
}

/// The limit of writes without `--ingester.memory-limit`. There is none if the usable memory is not known.
#[must_use]
pub fn default_limit_bytes() -> u64 {
    process::usable_memory_bytes().map_or(u64::MAX, |bytes| bytes / 100 * LIMIT_PERCENT)
}

/// The memory to give a process that uses `used_bytes`, so that it can grow by a quarter before new series are refused.
#[must_use]
pub const fn needed_bytes(used_bytes: u64) -> u64 {
    (used_bytes / series_limit_bytes(LIMIT_PERCENT)).saturating_mul(125)
}

/// The resident memory up to which new series are accepted: 80 % of what the process may use, if the limit is 85 %.
#[must_use]
pub const fn series_limit_bytes(limit_bytes: u64) -> u64 {
    limit_bytes / 17 * 16
}

#[cfg(test)]
mod tests;
