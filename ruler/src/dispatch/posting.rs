//! Alerts that others post: writes what is new about them.
//!
//! The response is sent once the write is committed. Several rulers may receive the same alert at the same time, so each write
//! is conditional, and is retried after a conflict. Alerts that cannot be written are [kept in memory](super::stand_in).

use std::collections::BTreeMap;
use std::time::Duration;

use alerting::posted_alert::Fingerprint;
use bytes::Bytes;
use chassis::jitter;
use cluster::records::RecordWriteError;
use model::{Failure, FailureKind, TenantId, TimestampMs};
use tokio::time::{sleep, timeout};

use super::Dispatcher;
use super::held_alert::DELAYED_FIRING_MS;
use super::posted::{Change, PostedRecord};
use super::store::RecordKind;
use super::tenant_alerts::TenantAlerts;
use crate::records::packed::pack;
use crate::records::split_writes;

/// From one attempt to the next.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long a request waits for its alerts to be written: longer than an election. Prometheus sends nothing else meanwhile.
const RECORD_TIMEOUT: Duration = Duration::from_secs(3);

/// How much longer it waits if the lease shows that there is a quorum. The sum is half of Prometheus' timeout.
const SLOW_RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Alerts that are new or differ, each with the revision of its record, or 0 if it has none.
pub(super) type Changes = BTreeMap<Fingerprint, (PostedRecord, u64)>;

/// What has to be written of posted alerts.
#[derive(Debug, Default, PartialEq, Eq)]
struct Posting {
    new: Changes,
    changed: Changes,
    /// What only ends later, with the end that is known.
    renewals: BTreeMap<Fingerprint, ((PostedRecord, u64), TimestampMs)>,
}

impl Dispatcher {
    /// Takes over alerts that somebody has posted.
    ///
    /// # Errors
    /// When there are too many, nobody would be notified of them, or they are not stored although there is a quorum.
    pub(crate) async fn post(&self, id: &TenantId, alerts: &[PostedRecord]) -> Result<(), Failure> {
        let (tenant, now_ms) = (self.store.tenant(id), self.now_ms());
        let known = |alert: &PostedRecord| tenant.alerts.read().posted(alert.fingerprint());
        let mut ends: Vec<PostedRecord> = alerts
            .iter()
            .filter(|it| it.ends_at_ms <= now_ms && known(it).is_none())
            .cloned()
            .collect();
        let in_progress = tenant.posts.subscribe();
        let outcome = self.accept(id, alerts).await;
        drop(in_progress);
        if ends.is_empty() {
            return outcome;
        }
        // These resolutions may have overtaken the requests that start their alerts.
        _ = timeout(RECORD_TIMEOUT + SLOW_RECORD_TIMEOUT, tenant.posts.closed()).await;
        ends.retain(|end| known(end).is_some_and(|(it, _)| it.updated_at_ms < end.updated_at_ms));
        if ends.is_empty() { outcome } else { outcome.and(self.accept(id, &ends).await) }
    }

    /// Records alerts, or else keeps them in memory.
    async fn accept(&self, id: &TenantId, alerts: &[PostedRecord]) -> Result<(), Failure> {
        // Before the wait: an alert that expires during it must not be missed, nor hide its resolution.
        let now_ms = self.now_ms();
        let has_quorum = || self.lease.is_fresh();
        let tries_writing = has_quorum() || !(self.is_isolated() || self.stand_in.is_active(id));
        if tries_writing {
            let expiry = async {
                sleep(RECORD_TIMEOUT).await;
                if has_quorum() {
                    sleep(SLOW_RECORD_TIMEOUT).await;
                }
            };
            tokio::select! {
                outcome = self.record_posted(id, alerts) => match outcome {
                    Err(Failure { kind: FailureKind::Unavailable | FailureKind::Timeout, .. }) => {}
                    _ => return outcome,
                },
                () = expiry => {}
            }
        }
        let known = self.routed(id).await?;
        let Posting { new, mut changed, renewals } =
            Posting::new(&known.alerts.read(), alerts, now_ms);
        for (alert, (change, _)) in renewals {
            changed.entry(alert).or_insert(change);
        }
        let waited = tries_writing.then(|| now_ms..self.now_ms() + DELAYED_FIRING_MS);
        self.add_unrecorded(id, changed, waited.as_ref())?;
        self.store.check_room(id, new.len())?;
        self.add_unrecorded(id, new, waited.as_ref())?;
        if tries_writing && has_quorum() {
            let text =
                "the alerts were not stored in time, and only this node has them; please retry";
            return Err(Failure::new(FailureKind::Unavailable, "err-varve-alerts-behind", text));
        }
        Ok(())
    }

    /// Retries conflicts until it is dropped.
    async fn record_posted(
        &self,
        tenant: &TenantId,
        alerts: &[PostedRecord],
    ) -> Result<(), Failure> {
        loop {
            let known = self.known(tenant).await?;
            let now_ms = self.now_ms();
            let Posting { new, changed, renewals } =
                Posting::new(&known.alerts.read(), alerts, now_ms);
            for (alert, ((record, _), known_ms)) in &renewals {
                self.renewals.add((tenant.clone(), *alert), record.ends_at_ms, *known_ms, now_ms);
            }
            // Known alerts come first: they would expire if they were refused together with the new ones.
            let mut written = self.write_posting(tenant, changed, Vec::new()).await;
            if written.is_ok() && !new.is_empty() {
                self.store.check_room(tenant, new.len())?;
                written = self.write_posting(tenant, new, Vec::new()).await;
            }
            match written {
                Ok(revision) => {
                    // Whoever asks here next finds them.
                    self.store.arrived(revision).await;
                    return Ok(());
                }
                Err(RecordWriteError::Failed(failure)) => return Err(failure),
                // Another ruler has got the same alert.
                Err(_) => jitter::sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Writes alerts together with the notification log entries about them, and returns the revision of the last write. If
    /// they need several writes, the order is such that the owner never sends a new page for a part of them.
    pub(super) async fn write_posting(
        &self,
        tenant: &TenantId,
        records: Changes,
        notices: Vec<(String, Bytes)>,
    ) -> Result<u64, RecordWriteError> {
        if records.is_empty() && notices.is_empty() {
            return Ok(0);
        }
        self.ensure_unit(tenant).await?;
        let (mut puts, mut firing) = (Vec::new(), Vec::new());
        for (alert, (record, known)) in records {
            let key = RecordKind::Posted.key(tenant, &[&alert.to_string()]);
            let list = if record.ends_at_ms <= self.now_ms() { &mut puts } else { &mut firing };
            list.push((key, Some(pack(&record)), Some(known)));
        }
        puts.extend(notices.into_iter().map(|(key, value)| (key, Some(value), None)).chain(firing));
        let mut revision = 0;
        for write in split_writes(puts) {
            revision = self.records.write(write).await?;
        }
        Ok(revision)
    }
}

impl Posting {
    fn new(held: &TenantAlerts, alerts: &[PostedRecord], now_ms: TimestampMs) -> Self {
        let mut posting = Self::default();
        for alert in alerts {
            let fingerprint = alert.fingerprint();
            let known = held.posted(fingerprint);
            let changes = if known.is_some() { &mut posting.changed } else { &mut posting.new };
            // The same alert may be there more than once.
            let earlier = changes.get(&fingerprint).cloned();
            let is_unwritten = earlier.is_some() || held.unrecorded.contains_key(&fingerprint);
            let (known, revision) = earlier.or(known).map_or((None, 0), |(it, at)| (Some(it), at));
            let merged = known.as_ref().map(|known| known.merge(alert.clone(), now_ms));
            let merged = merged.unwrap_or_else(|| alert.clone());
            match (merged.change_since(known.as_ref(), now_ms), known) {
                (Change::None, _) if !is_unwritten => {}
                (Change::Renewal, Some(known)) if !is_unwritten => {
                    posting.renewals.insert(fingerprint, ((merged, revision), known.ends_at_ms));
                }
                _ => drop(changes.insert(fingerprint, (merged, revision))),
            }
        }
        posting
    }
}
