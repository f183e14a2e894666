//! When Varve last stopped or could not store samples, as this process has seen it. [`alerting::outage`] says what that means
//! for alerts.
//!
//! Every ruler has either seen an outage or started since, and a start counts as the end of one. So nothing is recorded.

use std::sync::Arc;
use std::time::Duration;

use alerting::outage::LastOutage;
use chassis::Context;
use chassis::problems::ProblemKind;
use cluster::records::RulerLease;
use model::TimestampMs;
use parking_lot::Mutex;

use crate::config::Config;

/// Between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A shorter time without a lease or without a check, such as an election, is no outage.
pub(crate) const INTERRUPTION_MS_MIN: i64 = 8_000;

/// The problems that are outages. Every process has them, whichever partition they concern.
const CAUSES: [ProblemKind; 3] =
    [ProblemKind::WritesRefused, ProblemKind::QuorumLost, ProblemKind::RestoreInProgress];

/// Tracks outages.
#[derive(Debug)]
pub(crate) struct Outages {
    config: Arc<Config>,
    context: Context,
    lease: Arc<dyn RulerLease>,
    seen: Mutex<Seen>,
}

/// The last moments at which Varve did and did not work. Both begin as the start of the process.
#[derive(Debug, Clone, Copy)]
struct Seen {
    working_ms: TimestampMs,
    outage_ms: TimestampMs,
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
    ) -> Arc<Self> {
        let now_ms = context.clock.now_ms();
        let seen = Mutex::new(Seen { working_ms: now_ms, outage_ms: now_ms });
        Arc::new(Self { config, context, lease, seen })
    }

    /// Never completes.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            self.check();
            self.context.tasks.ticker().next(CHECK_INTERVAL).await;
        }
    }

    /// The latest outage.
    pub(crate) fn last(&self) -> LastOutage {
        outage_until(&self.config, self.check().outage_ms)
    }

    /// When Varve last worked: now, unless an outage is ongoing.
    pub(crate) fn working_ms(&self) -> TimestampMs {
        self.check().working_ms
    }

    /// Whether samples cannot be stored, or it is unknown whether they can.
    pub(crate) fn is_ongoing(&self) -> bool {
        self.has_cause() || !self.lease.is_fresh()
    }

    fn has_cause(&self) -> bool {
        CAUSES.into_iter().any(|kind| self.context.problems.has(kind))
    }

    fn check(&self) -> Seen {
        let mut seen = self.seen.lock();
        let now_ms = self.context.clock.now_ms();
        // The last condition is for a clock that was set back.
        if self.has_cause()
            || now_ms - seen.working_ms >= INTERRUPTION_MS_MIN
            || now_ms < seen.outage_ms
        {
            seen.outage_ms = now_ms;
        }
        if !self.is_ongoing() {
            seen.working_ms = now_ms;
        }
        *seen
    }
}
