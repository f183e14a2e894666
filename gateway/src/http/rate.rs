//! How many samples a second each tenant may write: a bucket that time fills, and samples empty.
//!
//! A request is taken while its tenant owes nothing, and pays afterwards, also with what is not there yet. So
//! one of any size gets through, and what is refused costs no more than its head.
//!
//! Rule results have buckets of their own, so that a sender at the limit cannot keep them from being stored.

use std::collections::HashMap;
use std::time::Duration;

use chassis::TokenBucket;
use chassis::limits::{LimitsWatch, TenantLimits};
use model::failure::FailureCause;
use model::{Failure, FailureKind, TenantId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The immutable id of a refusal for the tenant's rate.
pub(super) const TOO_FAST: &str = FailureCause::SampleRate.id();

/// What a bucket holds unless the tenant's limits say otherwise, in seconds that it takes to fill it. Scrapes come all
/// at once, and a sender that was away has more to say than usual.
const BURST_S: f64 = 10.0;

/// Tenants that may write at a time and still be counted. As long as there are more, the others write freely.
const TENANTS_MAX: usize = 100_000;

/// The lowest rate limit of rule results, in samples per second.
const RULES_RATE_MIN: f64 = 10_000.0;

/// As [`BURST_S`] for rule results: a group writes those of a whole evaluation interval at once.
const RULES_BURST_S: f64 = 60.0;

/// The buckets of all tenants.
#[derive(Debug)]
pub(super) struct Rates {
    limits: LimitsWatch,
    is_for_rules: bool,
    /// Tenants that are not here have full ones.
    buckets: Mutex<HashMap<TenantId, TokenBucket>>,
}

/// A tenant has written more than it may.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error(
    "tenant {tenant} writes more than {rate} samples a second (--limits.samples-per-second-max, or ingestion_rate in \
     --limits.file); please retry in {wait_s} s"
)]
pub(super) struct TooFast {
    tenant: TenantId,
    rate: f64,
    /// Seconds until it owes nothing.
    pub(super) wait_s: u64,
}

impl TooFast {
    /// The error of a rule whose results are not stored.
    pub(super) fn rule_failure(&self) -> Failure {
        let Self { tenant, rate, .. } = self;
        let text = format!(
            "the rules of tenant {tenant} have exhausted their reserve of {rate} samples per second; evaluate them less \
             often, or set a higher --limits.samples-per-second-max or ingestion_rate in --limits.file"
        );
        Failure::new(FailureKind::Unavailable, TOO_FAST, text)
    }
}

impl Rates {
    /// Full buckets for everybody.
    pub(super) fn new(limits: LimitsWatch) -> Self {
        Self { limits, is_for_rules: false, buckets: Mutex::default() }
    }

    /// The same for rule results.
    pub(super) fn for_rules(limits: LimitsWatch) -> Self {
        Self { is_for_rules: true, ..Self::new(limits) }
    }

    /// The rate of `tenant`, which is 0 without a limit, and the samples that its full bucket holds.
    fn rate_and_burst(&self, tenant: &TenantId) -> (f64, f64) {
        let limits = self.limits.of(tenant);
        if !self.is_for_rules || limits.ingestion_rate == 0.0 {
            return (limits.ingestion_rate, burst(&limits));
        }
        let rate = limits.ingestion_rate.max(RULES_RATE_MIN);
        (rate, burst(&limits).max(rate * RULES_BURST_S))
    }

    /// Whether `tenant` may write now.
    pub(super) fn check(&self, tenant: &TenantId) -> Result<(), TooFast> {
        let (rate, burst) = self.rate_and_burst(tenant);
        if rate == 0.0 {
            return Ok(());
        }
        let Some(bucket) = self.buckets.lock().get(tenant).copied() else { return Ok(()) };
        let owed = bucket.missing(rate, Instant::now()) - burst;
        if owed <= 0.0 {
            return Ok(());
        }
        let wait = Duration::try_from_secs_f64(owed / rate).unwrap_or(Duration::MAX);
        let wait_s = wait.as_secs().saturating_add(u64::from(wait.subsec_nanos() > 0));
        Err(TooFast { tenant: tenant.clone(), rate, wait_s })
    }

    /// Takes what `tenant` has written out of its bucket.
    pub(super) fn charge(&self, tenant: &TenantId, samples: u64) {
        let (rate, _) = self.rate_and_burst(tenant);
        if rate == 0.0 {
            return;
        }
        let now = Instant::now();
        let mut buckets = self.buckets.lock();
        if buckets.len() >= TENANTS_MAX {
            buckets.retain(|tenant, bucket| {
                let (rate, _) = self.rate_and_burst(tenant);
                rate > 0.0 && bucket.missing(rate, now) > 0.0
            });
        }
        if buckets.len() < TENANTS_MAX || buckets.contains_key(tenant) {
            let bucket = buckets.entry(tenant.clone()).or_insert(TokenBucket::full(now));
            bucket.take(samples as f64, rate, now);
        }
    }
}

/// Samples that a full bucket holds.
fn burst(limits: &TenantLimits) -> f64 {
    match (limits.ingestion_burst_factor, limits.ingestion_burst_size) {
        (factor, _) if factor > 0.0 => limits.ingestion_rate * factor,
        (_, 0) => limits.ingestion_rate * BURST_S,
        (_, size) => size as f64,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chassis::limits::LimitsTable;

    use super::*;

    fn limited(ingestion_rate: f64) -> TenantLimits {
        TenantLimits { ingestion_rate, ..TenantLimits::default() }
    }

    fn tenant(id: &str) -> TenantId {
        TenantId::new(id).unwrap()
    }

    fn wait_s(rates: &Rates, tenant: &TenantId) -> Option<u64> {
        rates.check(tenant).err().map(|too_fast| too_fast.wait_s)
    }

    #[tokio::test(start_paused = true)]
    async fn who_has_written_too_much_waits_until_it_is_paid_for() {
        let rates = Rates::new(LimitsWatch::new(limited(100.0)));
        let (one, other) = (tenant("one"), tenant("other"));
        rates.charge(&one, 1_000);
        assert_eq!(wait_s(&rates, &one), None, "a bucket may be emptied at once");
        rates.charge(&one, 250);
        assert_eq!([&one, &other].map(|tenant| wait_s(&rates, tenant)), [Some(3), None]);
        tokio::time::advance(Duration::from_millis(2_500)).await;
        assert_eq!(wait_s(&rates, &one), None);
        tokio::time::advance(Duration::from_secs(3_600)).await;
        rates.charge(&one, 1_100);
        assert_eq!(wait_s(&rates, &one), Some(1), "a bucket holds no more after an hour");
    }

    #[tokio::test(start_paused = true)]
    async fn each_tenant_has_its_rate_and_burst_and_other_ones_hold_at_once() {
        let limits = LimitsWatch::new(limited(10.0));
        let rates = Rates::new(limits.clone());
        let replace = |own: &[(&str, TenantLimits)]| {
            let own = own.iter().map(|(id, limits)| (tenant(id), Arc::new(limits.clone())));
            let default = Arc::new(limited(10.0));
            limits.replace(LimitsTable { default, overrides: own.collect() });
        };
        let sized = TenantLimits { ingestion_burst_size: 300, ..limited(100.0) };
        let factored = TenantLimits { ingestion_burst_factor: 2.0, ..sized.clone() };
        replace(&[("sized", sized), ("factored", factored), ("free", limited(0.0))]);
        let ids = ["sized", "factored", "free", "other"];
        ids.iter().for_each(|id| rates.charge(&tenant(id), 500));
        let waits = || ids.map(|id| wait_s(&rates, &tenant(id)));
        assert_eq!(waits(), [Some(2), Some(3), None, Some(40)]);
        replace(&[("sized", limited(10.0)), ("other", limited(1_000.0))]);
        assert_eq!(waits(), [Some(40), Some(40), None, None]);
    }

    #[tokio::test(start_paused = true)]
    async fn rule_results_have_a_bounded_rate_of_their_own() {
        for (limit, samples, expected) in [
            (0.0, 10_000_000, None),
            (1.0, 600_000, None),
            (1.0, 620_000, Some(2)),
            (100_000.0, 6_300_000, Some(3)),
        ] {
            let rates = Rates::for_rules(LimitsWatch::new(limited(limit)));
            rates.charge(&tenant("a"), samples);
            assert_eq!(wait_s(&rates, &tenant("a")), expected, "{samples} samples at {limit}");
        }
    }

    #[test]
    fn without_a_limit_nobody_waits() {
        let rates = Rates::new(LimitsWatch::default());
        rates.charge(&TenantId::anonymous(), u64::MAX);
        assert_eq!(rates.check(&TenantId::anonymous()), Ok(()));
        assert!(rates.buckets.lock().is_empty(), "and nothing is kept");
    }

    #[tokio::test(start_paused = true)]
    async fn full_buckets_are_forgotten_when_there_are_many() {
        let rates = Rates::new(LimitsWatch::new(limited(100.0)));
        let charge = |i: usize| rates.charge(&tenant(&format!("tenant-{i}")), 1);
        (0..TENANTS_MAX + 5).for_each(charge);
        assert_eq!(rates.buckets.lock().len(), TENANTS_MAX);
        tokio::time::advance(Duration::from_secs(1)).await;
        charge(0);
        assert_eq!(rates.buckets.lock().len(), 1);
    }
}
