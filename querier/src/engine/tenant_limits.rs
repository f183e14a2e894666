//! What the tenants of a query may do. Where one asks several of them, the strictest limit holds for the whole query.

use std::collections::HashMap;
use std::sync::Arc;

use chassis::limits::{LimitsWatch, TenantLimits};
use model::time::format_duration;
use model::{Failure, FailureKind, TenantId};
use parking_lot::Mutex;

use crate::query::limiter::PerQueryLimits;

/// Queries at a time, by tenant. Who has none, or may have any number, is not here.
type Counts = Arc<Mutex<HashMap<TenantId, usize>>>;

/// Knows what each tenant may ask, and how many queries it has.
#[derive(Debug, Clone)]
pub(crate) struct QueryAllowance {
    limits: LimitsWatch,
    /// `None` for rules: what limits a tenant's dashboards must not keep its alerts from being evaluated.
    counts: Option<Counts>,
}

/// The place of a query among those of its tenants. Dropped, it is free for another one.
#[derive(Debug)]
pub(crate) struct QueryPlace {
    counts: Counts,
    tenants: Vec<TenantId>,
}

impl QueryAllowance {
    pub(crate) fn new(limits: LimitsWatch) -> Self {
        Self { limits, counts: Some(Counts::default()) }
    }

    /// The same for rules, of which any number may be evaluated at a time.
    pub(crate) fn for_rules(&self) -> Self {
        Self { limits: self.limits.clone(), counts: None }
    }

    pub(super) const fn is_for_rules(&self) -> bool {
        self.counts.is_none()
    }

    /// All limits of one tenant.
    pub(crate) fn of(&self, tenant: &TenantId) -> Arc<TenantLimits> {
        self.limits.of(tenant)
    }

    /// Counts a query of `tenants`, which runs or waits until the place is dropped. `None` if nobody has to count it.
    ///
    /// # Errors
    /// When one of them has as many already as it may have.
    pub(crate) fn begin(&self, tenants: &[TenantId]) -> Result<Option<QueryPlace>, Failure> {
        let Some(counts) = &self.counts else { return Ok(None) };
        let mut place = None::<QueryPlace>;
        for tenant in tenants {
            let max = self.limits.of(tenant).max_concurrent_queries;
            if max == 0 {
                continue;
            }
            let mut running = counts.lock();
            let count = running.entry(tenant.clone()).or_default();
            if *count >= max {
                return Err(too_many(tenant, max));
            }
            *count += 1;
            drop(running);
            let new = || QueryPlace { counts: Arc::clone(counts), tenants: Vec::new() };
            place.get_or_insert_with(new).tenants.push(tenant.clone());
        }
        Ok(place)
    }

    /// What a query of `tenants` may use.
    pub(crate) fn per_query(&self, tenants: &[TenantId]) -> PerQueryLimits {
        PerQueryLimits {
            memory_bytes_max: self
                .strictest(tenants, |own| own.max_estimated_memory_consumption_per_query),
            samples_max: self.strictest(tenants, |own| own.max_samples_per_query),
        }
    }

    /// Refuses a query over `range_ms` if that is longer than one of `tenants` allows.
    ///
    /// # Errors
    /// Names the limit.
    pub(crate) fn check_length(&self, tenants: &[TenantId], range_ms: i64) -> Result<(), Failure> {
        let own = |own: &TenantLimits| usize::try_from(own.max_total_query_length.ms).unwrap_or(0);
        let max_ms = i64::try_from(self.strictest(tenants, own)).unwrap_or(i64::MAX);
        if range_ms <= max_ms {
            return Ok(());
        }
        let text = format!(
            "the total query time range exceeds the limit (query length: {}, limit: {}; max_total_query_length in \
             --limits.file); query a shorter range",
            format_duration(range_ms),
            format_duration(max_ms)
        );
        Err(Failure::new(FailureKind::Execution, "err-varve-query-length", text))
    }

    /// The lowest limit of `tenants`; 0 is none.
    fn strictest(&self, tenants: &[TenantId], limit: impl Fn(&TenantLimits) -> usize) -> usize {
        let limits = tenants.iter().map(|tenant| limit(&self.limits.of(tenant)));
        limits.filter(|limit| *limit > 0).min().unwrap_or(usize::MAX)
    }
}

impl Drop for QueryPlace {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        for tenant in &self.tenants {
            let Some(count) = counts.get_mut(tenant) else { continue };
            *count -= 1;
            if *count == 0 {
                counts.remove(tenant);
            }
        }
    }
}

fn too_many(tenant: &TenantId, max: usize) -> Failure {
    let text = format!(
        "tenant {tenant} has {max} queries running or waiting, which is its limit (max_concurrent_queries in \
         --limits.file); please retry"
    );
    Failure::new(FailureKind::TooMany, "err-varve-concurrent-queries", text)
}

#[cfg(test)]
mod tests {
    use chassis::limits::LimitsTable;
    use config::values::Period;

    use super::*;

    /// The allowance of tenants `a` and `b`, each with limits of its own, and of others.
    fn allowance(a: &TenantLimits, b: &TenantLimits) -> (QueryAllowance, [TenantId; 3]) {
        let ids = ["a", "b", "other"].map(|id| TenantId::new(id).unwrap());
        let limits = LimitsWatch::default();
        let own = ids.iter().cloned().zip([a, b].map(|limits| Arc::new(limits.clone())));
        limits.replace(LimitsTable { overrides: own.collect(), ..LimitsTable::default() });
        (QueryAllowance::new(limits), ids)
    }

    #[test]
    fn a_tenant_has_so_many_queries_at_a_time_and_others_go_on() {
        let two = TenantLimits { max_concurrent_queries: 2, ..TenantLimits::default() };
        let one = TenantLimits { max_concurrent_queries: 1, ..two.clone() };
        let (queries, [a, b, other]) = allowance(&two, &one);
        let begin = |tenants: &[&TenantId]| {
            let tenants: Vec<_> = tenants.iter().map(|tenant| (*tenant).clone()).collect();
            queries.begin(&tenants)
        };
        let first = begin(&[&a]).unwrap();
        let both = begin(&[&a, &b]).unwrap();
        let refused = begin(&[&a]).unwrap_err();
        assert_eq!(
            (refused.kind, refused.id),
            (FailureKind::TooMany, "err-varve-concurrent-queries")
        );
        assert_eq!(
            refused.message,
            "tenant a has 2 queries running or waiting, which is its limit (max_concurrent_queries in --limits.file); \
             please retry"
        );
        assert!(begin(&[&other]).unwrap().is_none(), "nobody counts them");
        drop(first);
        assert!(begin(&[&a, &b]).is_err(), "b has one");
        assert!(begin(&[&a]).is_ok(), "what was refused because of b counts for nobody");
        assert!(queries.for_rules().begin(&[b]).unwrap().is_none());
        drop(both);
        assert!(queries.counts.unwrap().lock().is_empty());
    }

    #[test]
    fn the_strictest_limit_holds_for_a_query_of_several_tenants() {
        let a = TenantLimits {
            max_samples_per_query: 10,
            max_total_query_length: Period { ms: 3_600_000 },
            ..TenantLimits::default()
        };
        let b = TenantLimits {
            max_samples_per_query: 5,
            max_estimated_memory_consumption_per_query: 7,
            ..TenantLimits::default()
        };
        let (queries, [a, b, other]) = allowance(&a, &b);
        let limits = queries.per_query(&[a.clone(), b.clone(), other.clone()]);
        assert_eq!((limits.samples_max, limits.memory_bytes_max), (5, 7));
        assert_eq!(queries.per_query(std::slice::from_ref(&other)).samples_max, usize::MAX);
        assert_eq!(queries.check_length(&[a.clone(), b], 3_600_000), Ok(()));
        assert_eq!(queries.check_length(&[other], i64::MAX), Ok(()));
        let refused = queries.check_length(&[a], 3_600_001).unwrap_err();
        assert_eq!((refused.kind, refused.id), (FailureKind::Execution, "err-varve-query-length"));
        assert_eq!(
            refused.message,
            "the total query time range exceeds the limit (query length: 1h1ms, limit: 1h; max_total_query_length in \
             --limits.file); query a shorter range"
        );
    }
}
