//! HA pairs: of senders that scrape the same targets, the samples of one are stored.
//!
//! ```text
//!  request ─► first series: to which pair does it belong, and who sends it? ─ neither label, or one ─► stored as it is
//!                │ both
//!                ▼                 ┌─ elected ──────► stored, without the label that tells replicas apart
//!             known pairs ─────────┤
//!                ▲                 └─ another one ──► acknowledged, and held for a change-over
//!                │ every 15 s, and when a request waits
//!                ▼
//!             leader of the meta group, which has replicas elected
//! ```
//!
//! As in Mimir, the first series speaks for all of its request, and a tenant's limits say whether pairs are looked for, and by
//! which labels. A default cluster can stand in for a missing cluster label. The [`audit`] reports senders for which
//! this drops series that are not duplicates.

pub(crate) mod audit;
pub(crate) mod config;
pub(crate) mod contents;
mod held;
mod known;
pub(crate) mod metrics;
pub(crate) mod replica_label;
pub(crate) mod suggestion;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chassis::limits::TenantLimits;
use cluster::client::{HaPairsClient, HaPairsError};
use cluster::ha_pairs::{HaElection, HaPair, HaPairStatus, HaReport, HaSighting};
use model::{Clock, Failure, FailureKind, TenantId, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{info, warn};

use self::config::HaTrackerConfig;
use crate::remote_write::first_series::FirstSeries;
use audit::Audit;
use known::{ANSWER_TIMEOUT, KnownPairs};
use metrics::HaPairMetrics;

pub(crate) use held::HeldRequest;
pub(crate) use known::{Decision, HaTimeouts, Recovery};
pub(crate) use metrics::HaOutcome;

/// Longer names are no labels of pairs: the meta group keeps them.
const NAME_BYTES_MAX: usize = 256;
/// The longest time between two looks at what the leader has to hear.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Samples may be so far ahead of the clock. Others are not stored.
const AHEAD_MS_MAX: i64 = 10 * 60 * 1_000;

/// Finds out which replicas are elected. One for the whole gateway.
#[derive(Debug)]
pub(crate) struct HaTracker {
    client: HaPairsClient,
    clock: Arc<dyn Clock>,
    timeouts: HaTimeouts,
    pairs_max: u32,
    known: Mutex<KnownPairs>,
    /// A request waits for a report.
    awaited: Notify,
    /// Reports that are over, and recoveries.
    news: watch::Sender<u64>,
    metrics: HaPairMetrics,
    pub(crate) audit: Mutex<Audit>,
    /// Notified when the audit has a request to decode.
    pub(crate) discarded: Notify,
}

/// Who sends a request, by its first series.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HaSender {
    pub(crate) pair: HaPair,
    pub(crate) replica: Arc<str>,
    /// When the first sample was taken.
    pub(crate) timestamp_ms: Option<TimestampMs>,
    /// A hash of the labels `job` and `cluster`, by which the audit varies the requests that it decodes.
    job_hash: u64,
    /// The source address of the request, for warnings.
    pub(crate) address: Option<IpAddr>,
}

impl HaSender {
    /// `None` unless the series has the tenant's replica label, and its cluster label or a default for that.
    pub(crate) fn of(
        tenant: &TenantId,
        limits: &TenantLimits,
        first: &FirstSeries<'_>,
    ) -> Option<Self> {
        let is_name = |value: &&str| (1..=NAME_BYTES_MAX).contains(&value.len());
        let replica = first.label(&limits.ha_replica_label).filter(is_name)?;
        let cluster = first.label(&limits.ha_cluster_label).unwrap_or(&limits.ha_default_cluster);
        let cluster = Some(cluster).filter(is_name)?;
        let pair = HaPair { tenant: tenant.clone(), cluster: cluster.into() };
        let job = (first.label("job"), first.label("cluster"));
        let job_hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(job);
        Some(Self {
            pair,
            replica: replica.into(),
            timestamp_ms: first.timestamp_ms,
            job_hash,
            address: None,
        })
    }
}

impl HaTracker {
    pub(crate) fn new(
        config: &HaTrackerConfig,
        client: HaPairsClient,
        clock: Arc<dyn Clock>,
        metrics: HaPairMetrics,
    ) -> Self {
        let timeouts = config.timeouts();
        Self {
            client,
            clock,
            timeouts,
            pairs_max: config.clusters_max,
            known: Mutex::new(KnownPairs::new(timeouts, config.held_bytes_max)),
            awaited: Notify::new(),
            news: watch::Sender::new(0),
            metrics,
            audit: Mutex::default(),
            discarded: Notify::new(),
        }
    }

    /// What becomes of a request. Mostly that is known at once.
    ///
    /// # Errors
    /// When the tenant has too many pairs, or nobody can say who is elected.
    pub(crate) async fn decide(&self, sender: &HaSender) -> Result<Decision, Failure> {
        let HaSender { pair, replica, timestamp_ms, .. } = sender;
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        loop {
            // Before the decision, so that no news is missed.
            let mut news = self.news.subscribe();
            let decision = self.known.lock().decide(pair, replica, *timestamp_ms, Instant::now());
            match decision {
                Decision::Waits => self.awaited.notify_one(),
                Decision::Refused => return Err(self.too_many(pair)),
                Decision::FailoverPending => return Err(no_failover(pair)),
                decision => return Ok(decision),
            }
            if tokio::time::timeout_at(deadline, news.changed()).await.is_err() {
                break;
            }
        }
        let alone = self.known.lock().decide_alone(pair, replica, *timestamp_ms);
        alone.filter(|it| *it != Decision::FailoverPending).ok_or_else(|| no_election(pair))
    }

    /// Keeps a duplicate, in case its replica is elected soon, and offers it to the audit.
    pub(crate) fn hold(&self, sender: &HaSender, request: HeldRequest) {
        if self.audit.lock().offer(sender, &request) {
            self.discarded.notify_one();
        }
        let mut known = self.known.lock();
        known.hold(&sender.pair, request, Instant::now());
        self.metrics.set_held(known.held_bytes());
    }

    /// The election of a pair and its newest stored sample, as far as this gateway knows them.
    pub(crate) fn progress(&self, pair: &HaPair) -> Option<(HaElection, Option<TimestampMs>)> {
        self.known.lock().progress(pair)
    }

    /// Notes the newest sample of what is stored of a pair.
    pub(crate) fn note_stored(&self, pair: &HaPair, newest_ms: Option<TimestampMs>) {
        let latest_ms = self.clock.now_ms().saturating_add(AHEAD_MS_MAX);
        let newest_ms = newest_ms.filter(|newest_ms| *newest_ms <= latest_ms);
        self.known.lock().note_stored(pair, newest_ms);
    }

    /// Everything of a recovery is stored that can be. Requests that came later go on.
    pub(crate) fn end_recovery(&self, pair: &HaPair) {
        self.known.lock().end_recovery(pair);
        self.news.send_modify(|news| *news += 1);
    }

    pub(crate) fn now_ms(&self) -> TimestampMs {
        self.clock.now_ms()
    }

    /// Who is elected for the pairs of a tenant.
    ///
    /// # Errors
    /// When the meta group has no leader.
    pub(crate) async fn list(
        &self,
        tenant: &TenantId,
    ) -> Result<Vec<(HaPair, HaPairStatus)>, Failure> {
        let mut pairs = self.client.list().await.map_err(Failure::from)?;
        pairs.retain(|(pair, _)| pair.tenant == *tenant);
        Ok(pairs)
    }

    /// Tells the leader of the meta group what it has to hear, for ever. Has `recover` store what was not.
    pub(crate) async fn run(&self, recover: impl Fn(Recovery) + Send + Sync) {
        let pause = LOOK_INTERVAL.min(self.timeouts.update / 4);
        let mut obstacle = String::new();
        loop {
            tokio::time::timeout(pause, self.awaited.notified()).await.ok();
            let sightings = self.known.lock().take_due(Instant::now());
            if sightings.is_empty() {
                continue;
            }
            let reported = self.report(sightings, &recover).await;
            let reason = reported.err().map(|error| error.to_string()).unwrap_or_default();
            if obstacle != reason && !reason.is_empty() {
                warn!(%reason, "HA replica election is unavailable");
            }
            obstacle = reason;
            self.news.send_modify(|news| *news += 1);
        }
    }

    async fn report(
        &self,
        sightings: Vec<HaSighting>,
        recover: &(impl Fn(Recovery) + Sync),
    ) -> Result<(), HaPairsError> {
        let (failover, pairs_max) = (self.timeouts.failover, self.pairs_max);
        let (report, sent_at) = (HaReport { sightings, failover, pairs_max }, Instant::now());
        let answers = tokio::time::timeout(ANSWER_TIMEOUT, self.client.report(&report)).await;
        let silent = |_| Err(HaPairsError::Away("request timed out".to_owned()));
        let mut known = self.known.lock();
        let recoveries = match answers.unwrap_or_else(silent) {
            Ok(answers) => known.learn(&report.sightings, answers, sent_at),
            Err(error) => {
                known.learn_error(&error, sent_at);
                return Err(error);
            }
        };
        self.metrics.set_held(known.held_bytes());
        drop(known);
        self.metrics.count_change_overs(recoveries.len());
        for recovery in recoveries {
            let HaPair { tenant, cluster } = &recovery.pair;
            let held = recovery.requests.len();
            info!(%tenant, %cluster, held, "HA pair failed over to another replica");
            if held > 0 {
                recover(recovery);
            }
        }
        Ok(())
    }

    fn too_many(&self, pair: &HaPair) -> Failure {
        let (HaPair { tenant, cluster }, limit) = (pair, self.pairs_max);
        let text = format!(
            "tenant {tenant} has more than {limit} HA clusters (--ha-tracker.clusters-max), so {cluster:?} is \
             rejected; remove the replica label from senders without a second replica"
        );
        Failure::new(FailureKind::Invalid, "err-varve-too-many-ha-clusters", text)
    }
}

/// Nothing is known of a pair, and the leader of the meta group does not answer.
fn no_election(pair: &HaPair) -> Failure {
    let text = format!(
        "cannot determine the elected replica of HA cluster {:?}; please retry",
        pair.cluster
    );
    Failure::new(FailureKind::Unavailable, "err-varve-no-ha-election", text)
}

/// The response to a standby whose samples may be the only ones.
fn no_failover(pair: &HaPair) -> Failure {
    let text = format!(
        "the elected replica of HA cluster {:?} may have stopped, and the pair cannot fail over until a leader of the \
         meta group has confirmed that; please retry",
        pair.cluster
    );
    Failure::new(FailureKind::Unavailable, "err-varve-no-ha-election", text)
}

#[cfg(test)]
pub(crate) mod tests;
