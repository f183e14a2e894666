//! The memory that the queries of one querier share.
//!
//! With multi-tenancy, the queries of a tenant hold at most [`HELD_PER_FREE`] times as much as stays free, as with query
//! slots. So a busy tenant takes three quarters of what the others leave. A query of several tenants counts for each.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use chassis::memory::{MemoryGuard, ProcessMemory};
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use datafusion::execution::memory_pool::{
    GreedyMemoryPool, MemoryConsumer, MemoryPool, MemoryReservation,
};
use model::{Failure, FailureKind, TenantId};
use parking_lot::Mutex;

use super::failure::{from_datafusion, to_datafusion};

/// How many bytes a tenant may hold for each one that is free.
const HELD_PER_FREE: usize = 3;

/// The bytes of each tenant that has queries.
type HeldByTenant = Mutex<HashMap<TenantId, Weak<AtomicUsize>>>;

/// The memory of all queries. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct QueryPool {
    total: Arc<dyn MemoryPool>,
    bytes_max: usize,
    /// `None` if one tenant may have all.
    held: Option<Arc<HeldByTenant>>,
    process: ProcessMemory,
}

/// The memory of one query.
#[derive(Debug)]
pub(crate) struct QueryMemory {
    /// What is split off stays charged to the same tenants.
    pub(super) reservation: MemoryReservation,
    pool: Arc<dyn MemoryPool>,
    guard: MemoryGuard,
    /// The most that the query has held or asked to hold.
    peak_bytes: AtomicUsize,
}

/// The pool as the tenants of one query may use it.
#[derive(Debug)]
struct TenantShare {
    total: Arc<dyn MemoryPool>,
    bytes_max: usize,
    held: Vec<Arc<AtomicUsize>>,
}

impl QueryPool {
    pub(crate) fn new(
        bytes_max: usize,
        is_shared_by_tenants: bool,
        process: ProcessMemory,
    ) -> Self {
        let total = Arc::new(GreedyMemoryPool::new(bytes_max));
        Self { total, bytes_max, held: is_shared_by_tenants.then(Arc::default), process }
    }

    /// The same without shares: a tenant's dashboards must not keep its alerts from being evaluated.
    pub(crate) fn for_rules(&self) -> Self {
        Self { held: None, ..self.clone() }
    }

    /// What all queries have reserved.
    pub(crate) const fn total(&self) -> &Arc<dyn MemoryPool> {
        &self.total
    }

    /// The memory of the whole process.
    pub(crate) const fn process(&self) -> &ProcessMemory {
        &self.process
    }

    /// The memory of a new query of `tenants`.
    pub(crate) fn register(&self, tenants: &[TenantId]) -> QueryMemory {
        let mut pool = Arc::clone(&self.total);
        if let Some(by_tenant) = &self.held {
            let held = tenants.iter().map(|tenant| held_by(by_tenant, tenant)).collect();
            pool = Arc::new(TenantShare { total: pool, bytes_max: self.bytes_max, held });
        }
        let reservation = MemoryConsumer::new("query").register(&pool);
        QueryMemory {
            reservation,
            pool,
            guard: self.process.guard(),
            peak_bytes: AtomicUsize::new(0),
        }
    }

    /// Rewords the failure of a full pool if `query` itself has filled most of it, since a retry is then unlikely to help.
    ///
    /// The failed reservation cannot decide this: it may be that of a read-ahead buffer, which belongs to no query.
    pub(crate) fn explain_exhaustion(&self, failure: Failure, query: &QueryMemory) -> Failure {
        let needed = query.peak_bytes.load(Ordering::Relaxed);
        let max = self.bytes_max;
        if needed <= max / 2 || ![pool_exhausted(), share_exhausted()].contains(&failure) {
            return failure;
        }
        let text = format!(
            "query ran out of memory: it needs at least {needed} bytes, and all queries share {max} \
             (--query.total-memory-bytes-max); select fewer series, take a shorter range, or raise the limit"
        );
        Failure { message: text.into(), ..failure }
    }
}

fn held_by(by_tenant: &HeldByTenant, tenant: &TenantId) -> Arc<AtomicUsize> {
    let mut by_tenant = by_tenant.lock();
    if let Some(held) = by_tenant.get(tenant).and_then(Weak::upgrade) {
        return held;
    }
    by_tenant.retain(|_, held| held.strong_count() > 0);
    let held = Arc::new(AtomicUsize::new(0));
    by_tenant.insert(tenant.clone(), Arc::downgrade(&held));
    held
}

impl QueryMemory {
    /// Reserves `bytes` more.
    ///
    /// # Errors
    /// When the pool, the share of a tenant, or the process has no room for them.
    pub(crate) fn grow(&self, bytes: usize) -> Result<(), Failure> {
        let needed = self.reservation.size().saturating_add(bytes);
        self.peak_bytes.fetch_max(needed, Ordering::Relaxed);
        self.reservation.try_grow(bytes).map_err(|error| match error {
            DataFusionError::External(_) => from_datafusion(&error),
            _ => pool_exhausted(),
        })?;
        let checked = self.guard.check(self.reservation.size(), bytes, || self.pool.reserved());
        checked.inspect_err(|_| self.reservation.shrink(bytes))
    }
}

pub(crate) fn pool_exhausted() -> Failure {
    exhausted("the running queries use all of their memory")
}

fn share_exhausted() -> Failure {
    exhausted("the queries of this tenant use their whole share of the memory")
}

pub(super) fn exhausted(what: &str) -> Failure {
    let text = format!("{what} (--query.total-memory-bytes-max); please retry");
    Failure::new(FailureKind::Unavailable, "err-varve-total-query-memory", text)
}

impl TenantShare {
    /// Charges all tenants, and returns the most that one of them holds then.
    fn charge(&self, bytes: usize) -> usize {
        let held = self.held.iter().map(|held| held.fetch_add(bytes, Ordering::Relaxed) + bytes);
        held.max().unwrap_or_default()
    }

    fn refund(&self, bytes: usize) {
        for held in &self.held {
            held.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

impl MemoryPool for TenantShare {
    fn name(&self) -> &str {
        "tenant share"
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.total.grow(reservation, additional);
        self.charge(additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.refund(shrink);
        self.total.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> DataFusionResult<()> {
        // The share is checked first, so that a refused request never takes memory from others.
        let most = self.charge(additional);
        let free = self.bytes_max.saturating_sub(self.total.reserved().saturating_add(additional));
        let grown = if most <= free.saturating_mul(HELD_PER_FREE) {
            self.total.try_grow(reservation, additional)
        } else {
            Err(to_datafusion(share_exhausted()))
        };
        grown.inspect_err(|_| self.refund(additional))
    }

    fn reserved(&self) -> usize {
        self.total.reserved()
    }
}

impl fmt::Display for TenantShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::failure::cut_off;

    #[test]
    fn a_tenant_leaves_memory_to_other_tenants_and_to_rules() {
        let pool = QueryPool::new(400, true, ProcessMemory::default());
        let both = ["noisy", "quiet"].map(|id| TenantId::new(id).unwrap());
        let (noisy, quiet) = both.split_at(1);
        let first = pool.register(noisy);
        first.grow(300).unwrap();
        // A response that its client does not read.
        let unsent = first.reservation.split(300);
        drop(first);
        let refused = pool.register(noisy).grow(1).unwrap_err();
        assert!(refused.message.contains("this tenant"), "{refused}");
        assert!(pool.register(&both).grow(1).is_err());
        assert_eq!(pool.register(quiet).grow(75), Ok(()));
        assert_eq!(pool.for_rules().register(noisy).grow(100), Ok(()));
        drop(unsent);
        assert_eq!(pool.register(noisy).grow(300), Ok(()));
        assert_eq!(pool.total().reserved(), 0);
    }

    #[test]
    fn without_multi_tenancy_a_query_may_take_all() {
        let pool = QueryPool::new(400, false, ProcessMemory::default());
        let query = pool.register(&[TenantId::anonymous()]);
        assert_eq!(query.grow(400), Ok(()));
        assert_eq!(query.grow(1).unwrap_err().id, "err-varve-total-query-memory");
    }

    #[test]
    fn only_a_query_that_others_crowd_out_is_told_to_retry() {
        for is_shared_by_tenants in [false, true] {
            let pool = QueryPool::new(400, is_shared_by_tenants, ProcessMemory::default());
            let large = pool.register(&[TenantId::anonymous()]);
            let small = pool.register(&[TenantId::anonymous()]);
            large.grow(300).unwrap();
            for (query, should_retry) in [(&large, false), (&small, true)] {
                for failure in [query.grow(101).unwrap_err(), pool_exhausted()] {
                    let failure = pool.explain_exhaustion(failure, query);
                    assert_eq!(failure.message.contains("retry"), should_retry, "{failure}");
                }
            }
            assert_eq!(pool.explain_exhaustion(cut_off(), &large), cut_off());
        }
    }

    #[test]
    fn queries_do_not_take_memory_that_series_have_taken() {
        let process = ProcessMemory::measured_by(100 << 20, || Some(80 << 20));
        let pool = QueryPool::new(1 << 30, false, process);
        let [first, second] = [(); 2].map(|()| pool.register(&[TenantId::anonymous()]));
        assert_eq!(first.grow(15 << 20), Ok(()));
        let refused = second.grow(15 << 20).unwrap_err();
        assert!(refused.message.contains("add memory"), "{refused}");
        assert_eq!(pool.total().reserved(), 15 << 20);
    }
}
