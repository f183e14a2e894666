//! When alerts are held: while samples cannot be stored, and afterwards until scrapes and senders have caught up. A missing
//! sample is then no evidence that an alert has ended, or that a series is absent.
//!
//! ```text
//!  ── outage ──┬── catch-up: 3 × the outage, at most 5m ──┬── backlog: until 3 × the outage, at most 1h ──┬── normal
//!   all alerts │ all alerts                               │ rules whose series have not all returned      │
//! ```
//!
//! An outage is a time in which no ruler saw a quorum that accepts writes. Rulers record a heartbeat while they see one, so a
//! process that starts, or was cut off, learns whether the cluster had an outage or only it had.
//!
//! Samples may also be incomplete without an outage: targets are not scraped, or a tenant's new series are refused. That can
//! last, so it only keeps alerts from resolving ([`AlertHold::lacks_samples`]). So does a delete of recent samples.
//!
//! During a restore, history is missing, so the catch-up lasts until that is complete.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alerting::alert::ALERT_NAME;
use chassis::Ticker;
use chassis::problems::{ProblemKind, Problems};
use cluster::records::{RecordWrite, Records, RulerLease};
use model::{Clock, Failure, Labels, TenantId, TimestampMs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::{debug, info, warn};

use crate::packed::{pack, unpack};
use crate::role::RulerParts;

/// The key of the heartbeat's record.
const HEARTBEAT_KEY: &str = "heartbeat/rules";

/// Between two checks of this process.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Between two writes of the heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// Shorter interruptions, such as elections, are no outage.
const OUTAGE_MS_MIN: i64 = 8_000;

/// Alerts are held for so many times the length of an outage.
const HOLD_FACTOR: i64 = 3;

/// Several scrapes at the usual intervals, and the recording rules that follow them.
const CATCH_UP_MS_MAX: i64 = 5 * 60_000;

/// Series that have not returned by then are considered gone.
const BACKLOG_MS_MAX: i64 = 60 * 60_000;

/// After a shorter outage, such as a restart, the watchdog resumes at once: nobody should be paged for an upgrade.
const LONG_OUTAGE_MS: i64 = 60_000;

/// An outage that ends further in the future was measured by a clock that has since been set back.
const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// The usual names of the alert that always fires, for a dead man's switch.
const WATCHDOGS: [&str; 2] = ["Watchdog", "DeadMansSwitch"];

/// Why alerts are held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hold {
    /// Samples cannot be stored, or it is not known whether they can.
    Outage,
    /// Scrapes and senders are resuming.
    CatchUp { is_after_long_outage: bool },
    /// Senders may still be working through what they have queued since `since_ms`.
    Backlog { since_ms: TimestampMs },
}

/// Tracks outages, and says whether alerts are held.
#[derive(Debug)]
pub(crate) struct AlertHold {
    ticker: Ticker,
    records: Arc<dyn Records>,
    lease: Arc<dyn RulerLease>,
    clock: Arc<dyn Clock>,
    problems: Problems,
    /// `None` until this process has seen a healthy cluster.
    last: Mutex<Option<Heartbeat>>,
    /// Whether the cluster is known to have a heartbeat's record.
    is_recorded: AtomicBool,
}

/// The value of the heartbeat's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Heartbeat {
    /// When a ruler last saw a quorum that accepts writes.
    at_ms: TimestampMs,
    /// The last one before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outage: Option<Outage>,
    /// When targets were last known not to be scraped, until the catch-up after that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unscraped_ms: Option<TimestampMs>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Outage {
    from_ms: TimestampMs,
    until_ms: TimestampMs,
    /// Less than the time between the two, if several outages have followed each other.
    length_ms: i64,
}

impl AlertHold {
    pub(crate) fn new(parts: &RulerParts) -> Arc<Self> {
        Arc::new(Self {
            ticker: parts.context.tasks.ticker(),
            records: Arc::clone(&parts.records),
            lease: Arc::clone(&parts.lease),
            clock: Arc::clone(&parts.context.clock),
            problems: parts.context.problems.clone(),
            last: Mutex::new(None),
            is_recorded: AtomicBool::new(false),
        })
    }

    /// Checks the cluster and records heartbeats. Never completes.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.check_periodically(), self.write_heartbeats());
    }

    /// Why alerts are held whose rules read the samples at `sample_ms`; `None` if they are not.
    pub(crate) fn at(&self, sample_ms: TimestampMs) -> Option<Hold> {
        let Some(heartbeat) = self.current() else { return Some(Hold::Outage) };
        let hold = heartbeat.outage.and_then(|outage| outage.hold(sample_ms));
        if self.is_restoring() && !hold.is_some_and(Hold::covers_all_rules) {
            return Some(Hold::CatchUp { is_after_long_outage: false });
        }
        hold
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.problems.has(ProblemKind::RestoreInProgress)
    }

    /// The same for the present.
    pub(crate) fn now(&self) -> Option<Hold> {
        self.at(self.clock.now_ms())
    }

    /// Whether some series of a tenant may be missing although writes succeed.
    pub(crate) fn lacks_samples(&self, tenant: &TenantId) -> bool {
        let was_unscraped = self.last.lock().is_some_and(|last| last.unscraped_ms.is_some());
        was_unscraped || self.problems.refused_series().concerns(tenant.as_str())
    }

    /// Whether a delete may have hidden the newest samples before `sample_ms`. Call it after the query: the record is written
    /// before the delete.
    pub(crate) async fn follows_delete(
        &self,
        tenant: &TenantId,
        sample_ms: TimestampMs,
    ) -> Result<bool, Failure> {
        let prefix = format!("deleted/{tenant}/");
        let found = self.records.read(&prefix).await?;
        let mut ends_ms =
            found.records.iter().filter_map(|it| it.key.strip_prefix(&prefix)?.parse::<i64>().ok());
        Ok(ends_ms.any(|until_ms| sample_ms < until_ms))
    }

    /// Brings the hold up to date. Called before it is used, so that the first evaluation after a start is not held in vain.
    pub(crate) async fn check(&self) {
        self.update().await;
        // Before the first alert fires: without a heartbeat, the next start would not notice an outage.
        if !self.is_recorded.load(Ordering::Relaxed) {
            self.record().await;
        }
    }

    async fn update(&self) {
        if !self.is_healthy() {
            return;
        }
        let mut recorded = None;
        if self.current().is_none() {
            let Ok(found) = self.records.read(HEARTBEAT_KEY).await else { return };
            recorded = found.records.first().and_then(|record| unpack(&record.value).ok());
            self.is_recorded.fetch_or(recorded.is_some(), Ordering::Relaxed);
        }
        let now_ms = self.clock.now_ms();
        let stops_scrapes = [ProblemKind::ScrapeJobsLost, ProblemKind::DiscoveryFailing];
        // After a restore, recording rules have yet to replace what they computed without history.
        let is_unscraped = self.is_restoring()
            || stops_scrapes.into_iter().any(|kind| self.problems.is_in_cluster(kind));
        let mut last = self.last.lock();
        let known = [*last, recorded].into_iter().flatten().reduce(Heartbeat::merge);
        let first = Heartbeat { at_ms: now_ms, outage: None, unscraped_ms: None };
        let next = known.map_or(first, |known| known.next(now_ms));
        let unscraped_ms = is_unscraped.then_some(now_ms).or(next.unscraped_ms);
        *last = Some(Heartbeat { unscraped_ms, ..next });
    }

    fn is_healthy(&self) -> bool {
        let stops_writes = [ProblemKind::WritesRefused, ProblemKind::QuorumLost];
        self.lease.is_fresh() && !stops_writes.into_iter().any(|kind| self.problems.has(kind))
    }

    /// The last heartbeat, if the cluster is healthy and no outage can have followed it.
    fn current(&self) -> Option<Heartbeat> {
        let last = (*self.last.lock())?;
        let is_recent = self.clock.now_ms() - last.at_ms < OUTAGE_MS_MIN;
        (is_recent && self.is_healthy()).then_some(last)
    }

    fn owns_units(&self) -> bool {
        !self.lease.units().borrow().is_empty()
    }

    async fn check_periodically(&self) {
        let mut was_held = false;
        loop {
            self.check().await;
            let is_held = self.owns_units() && self.now().is_some_and(Hold::covers_all_rules);
            match (std::mem::replace(&mut was_held, is_held), is_held) {
                (false, true) => warn!(
                    "alerts are held until writes succeed, and scrapes and senders have caught up"
                ),
                (true, false) => info!("alerts are no longer held"),
                _ => {}
            }
            self.ticker.next(CHECK_INTERVAL).await;
        }
    }

    async fn write_heartbeats(&self) {
        loop {
            if self.record().await {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            } else {
                self.ticker.next(CHECK_INTERVAL).await;
            }
        }
    }

    /// Writes the heartbeat. Returns whether there was one to write.
    async fn record(&self) -> bool {
        // A cluster without rules or receivers needs none, and may not have records enabled.
        let Some(heartbeat) = self.current().filter(|_| self.owns_units()) else { return false };
        let puts = vec![(HEARTBEAT_KEY.to_owned(), pack(&heartbeat))];
        match self.records.write(RecordWrite { puts, ..RecordWrite::default() }).await {
            Ok(_) => self.is_recorded.store(true, Ordering::Relaxed),
            Err(error) => debug!(%error, "failed to record rule heartbeat"),
        }
        true
    }
}

impl Hold {
    pub(crate) const fn covers_all_rules(self) -> bool {
        !matches!(self, Self::Backlog { .. })
    }

    /// Whether notifications of the watchdog alert are withheld.
    pub(crate) const fn stops_watchdog(self) -> bool {
        matches!(self, Self::Outage | Self::CatchUp { is_after_long_outage: true })
    }
}

/// Whether an alert says that alerting works.
pub(crate) fn is_watchdog(labels: &Labels) -> bool {
    labels.get(ALERT_NAME).is_some_and(|name| WATCHDOGS.contains(&name))
}

impl Heartbeat {
    /// What two rulers know together.
    fn merge(self, other: Self) -> Self {
        let outages = self.outage.into_iter().chain(other.outage);
        let outage = outages.max_by_key(|outage| outage.end_ms(CATCH_UP_MS_MAX));
        Self {
            at_ms: self.at_ms.max(other.at_ms),
            outage,
            unscraped_ms: self.unscraped_ms.max(other.unscraped_ms),
        }
    }

    /// The heartbeat that follows this one at `now_ms`.
    fn next(self, now_ms: TimestampMs) -> Self {
        let plausible = self.outage.filter(|it| it.until_ms <= now_ms + CLOCK_SKEW_MS_MAX);
        let recent = now_ms - CATCH_UP_MS_MAX..=now_ms + CLOCK_SKEW_MS_MAX;
        let unscraped_ms = self.unscraped_ms.filter(|at_ms| recent.contains(at_ms));
        let length_ms = now_ms - self.at_ms;
        if length_ms < OUTAGE_MS_MIN {
            return Self { at_ms: now_ms, outage: plausible, unscraped_ms };
        }
        // A short outage must not end the catch-up after a long one.
        let earlier = plausible.filter(|it| self.at_ms < it.end_ms(CATCH_UP_MS_MAX));
        let outage = Outage {
            from_ms: earlier.map_or(self.at_ms, |it| it.from_ms),
            until_ms: now_ms,
            length_ms: earlier.map_or(length_ms, |it| it.length_ms.max(length_ms)),
        };
        Self { at_ms: now_ms, outage: Some(outage), unscraped_ms }
    }
}

impl Outage {
    /// When a phase of the hold ends that lasts at most `phase_ms_max`.
    fn end_ms(self, phase_ms_max: i64) -> TimestampMs {
        self.until_ms + self.length_ms.saturating_mul(HOLD_FACTOR).min(phase_ms_max)
    }

    fn hold(self, sample_ms: TimestampMs) -> Option<Hold> {
        if sample_ms < self.end_ms(CATCH_UP_MS_MAX) {
            return Some(Hold::CatchUp { is_after_long_outage: self.length_ms >= LONG_OUTAGE_MS });
        }
        let backlog = Hold::Backlog { since_ms: self.from_ms };
        (sample_ms < self.end_ms(BACKLOG_MS_MAX)).then_some(backlog)
    }
}

#[cfg(test)]
mod tests;
