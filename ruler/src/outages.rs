//! When Varve last stopped or could not store samples, as this process has seen it. [`alerting::outage`] says what that means
//! for alerts.
//!
//! Every ruler has either seen an outage or started since, and a start counts as the end of one. So nothing is recorded.
//!
//! An outage of some partitions counts only for the tenants whose keys these can have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::outage::LastOutage;
use chassis::Context;
use chassis::conditions::PartitionOutage;
use cluster::RoutingTableWatch;
use cluster::records::RulerLease;
use model::{KeyRange, PartitionId, TenantId, TimestampMs};
use parking_lot::{Mutex, MutexGuard};

use crate::config::Config;

/// Between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A shorter time without a lease or without a check, such as an election, is no outage.
pub(crate) const INTERRUPTION_MS_MIN: i64 = 8_000;

/// Tracks outages.
#[derive(Debug)]
pub(crate) struct Outages {
    config: Arc<Config>,
    context: Context,
    lease: Arc<dyn RulerLease>,
    routes: RoutingTableWatch,
    history: Mutex<History>,
}

#[derive(Debug)]
struct History {
    /// What concerns all tenants.
    all: Seen,
    /// The latest outage of each partition, with the keys that it had then.
    partitions: BTreeMap<PartitionId, (KeyRange, Seen)>,
}

/// The last moments at which Varve did and did not work. Both begin as the start of the process.
#[derive(Debug, Clone, Copy)]
struct Seen {
    working_ms: TimestampMs,
    outage_ms: TimestampMs,
    is_ongoing: bool,
}

/// An outage that has lasted until `until_ms`.
pub(crate) const fn outage_until(config: &Config, until_ms: TimestampMs) -> LastOutage {
    let (lookback_ms, tolerance_ms) = (config.lookback_ms, config.outage_tolerance_ms);
    LastOutage { until_ms, lookback_ms, tolerance_ms }
}

impl Outages {
    pub(crate) fn new(
        config: Arc<Config>,
        context: Context,
        lease: Arc<dyn RulerLease>,
        routes: RoutingTableWatch,
    ) -> Arc<Self> {
        let now_ms = context.clock.now_ms();
        let all = Seen { working_ms: now_ms, outage_ms: now_ms, is_ongoing: false };
        let history = Mutex::new(History { all, partitions: BTreeMap::new() });
        Arc::new(Self { config, context, lease, routes, history })
    }

    /// Never completes.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            drop(self.check());
            self.context.tasks.ticker().next(CHECK_INTERVAL).await;
        }
    }

    /// The latest outage of `tenant`.
    pub(crate) fn last(&self, tenant: &TenantId) -> LastOutage {
        outage_until(&self.config, self.seen_by(tenant).outage_ms)
    }

    /// When Varve last worked for `tenant`: now, unless an outage is ongoing.
    pub(crate) fn working_ms(&self, tenant: &TenantId) -> TimestampMs {
        self.seen_by(tenant).working_ms
    }

    /// Whether samples of `tenant` cannot be stored, or it is unknown whether they can.
    pub(crate) fn is_ongoing(&self, tenant: &TenantId) -> bool {
        self.seen_by(tenant).is_ongoing
    }

    fn seen_by(&self, tenant: &TenantId) -> Seen {
        let (history, keys) = (self.check(), KeyRange::of_tenant(tenant));
        let own = history.partitions.values().filter(|(of, _)| of.overlaps(keys));
        own.fold(history.all, |all, (_, seen)| Seen {
            working_ms: if seen.is_ongoing {
                all.working_ms.min(seen.working_ms)
            } else {
                all.working_ms
            },
            outage_ms: all.outage_ms.max(seen.outage_ms),
            is_ongoing: all.is_ongoing || seen.is_ongoing,
        })
    }

    fn check(&self) -> MutexGuard<'_, History> {
        let mut history = self.history.lock();
        let History { all, partitions } = &mut *history;
        let now_ms = self.context.clock.now_ms();
        let conditions = self.context.conditions.current();
        let affects_all = conditions.is_restoring || conditions.outage == PartitionOutage::All;
        let affected = match conditions.outage {
            PartitionOutage::Of(partitions) => partitions,
            PartitionOutage::All => BTreeSet::new(),
        };
        // An outage of all tenants supersedes those that were over by then.
        partitions.retain(|_, (_, seen)| seen.is_ongoing || seen.outage_ms > all.outage_ms);
        for (id, (_, seen)) in &mut *partitions {
            seen.is_ongoing &= affected.contains(id);
            seen.outage_ms = seen.outage_ms.min(now_ms);
        }
        for id in affected {
            let keys = self.routes.current().regions.region(id).keys().unwrap_or(KeyRange::ALL);
            let ongoing = partitions.get(&id).map(|(_, seen)| *seen).filter(|it| it.is_ongoing);
            let working_ms = ongoing.unwrap_or(*all).working_ms;
            partitions.insert(id, (keys, Seen { working_ms, outage_ms: now_ms, is_ongoing: true }));
        }
        // The last condition is for a clock that was set back.
        if affects_all || now_ms - all.working_ms >= INTERRUPTION_MS_MIN || now_ms < all.outage_ms {
            all.outage_ms = now_ms;
        }
        all.is_ongoing = affects_all || !self.lease.is_fresh();
        if !all.is_ongoing {
            all.working_ms = now_ms;
        }
        history
    }
}
