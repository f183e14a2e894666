//! Later ends of alerts that other senders go on to send. They are gathered, and written many in one record,
//! `renewal/TENANT/ID`, once the ends that are known come near: twenty bytes an alert every few minutes.
//!
//! What is gathered and lost with this process does no harm: half of an alert's time is left then, and its sender sends
//! it again long before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerting::posted_alert::Fingerprint;
use bytes::Bytes;
use chassis::jitter;
use cluster::records::{RecordWrite, Records};
use model::{Clock, TenantId, TimestampMs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tracing::warn;
use uuid::Uuid;

use super::store::RecordKind;
use crate::records::packed::pack;

/// The most alerts in one record, which has 64 KiB.
const RECORD_ALERTS_MAX: usize = 3_000;

/// From one write to the next.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The value of a record `renewal/TENANT/ID`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RenewalRecord {
    /// Alerts by the time at which they end.
    pub(super) ends: BTreeMap<TimestampMs, Vec<Fingerprint>>,
}

/// What waits to be written.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    waiting: Mutex<BTreeMap<(TenantId, Fingerprint), Waiting>>,
    has_more: Notify,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Waiting {
    ends_at_ms: TimestampMs,
    /// When it has to be written.
    due_ms: TimestampMs,
}

impl RenewalRecord {
    /// The alerts with their new ends.
    pub(super) fn alerts(&self) -> impl Iterator<Item = (Fingerprint, TimestampMs)> {
        let ends = self.ends.iter();
        ends.flat_map(|(ends_at_ms, alerts)| alerts.iter().map(|alert| (*alert, *ends_at_ms)))
    }

    /// When the last of them ends.
    pub(super) fn ends_at_ms(&self) -> TimestampMs {
        self.ends.last_key_value().map_or(0, |(ends_at_ms, _)| *ends_at_ms)
    }
}

impl Renewals {
    /// Has an alert end at `ends_at_ms`. All others know that it ends at `known_ms`.
    pub(super) fn add(
        &self,
        alert: (TenantId, Fingerprint),
        ends_at_ms: TimestampMs,
        known_ms: TimestampMs,
        now_ms: TimestampMs,
    ) {
        let due_ms = known_ms - (ends_at_ms - now_ms) / 2;
        let mut all = self.waiting.lock();
        let waiting = all.entry(alert).or_insert(Waiting { ends_at_ms, due_ms });
        waiting.ends_at_ms = waiting.ends_at_ms.max(ends_at_ms);
        waiting.due_ms = waiting.due_ms.min(due_ms);
        self.has_more.notify_one();
    }

    /// Writes what is due. Never completes.
    pub(super) async fn run(self: Arc<Self>, records: Arc<dyn Records>, clock: Arc<dyn Clock>) {
        loop {
            self.await_due(&*clock).await;
            self.write(&*records).await;
            jitter::sleep(WRITE_INTERVAL).await;
        }
    }

    async fn await_due(&self, clock: &dyn Clock) {
        loop {
            let left_ms = self.next_due_ms().map(|due_ms| due_ms - clock.now_ms());
            let pause = match left_ms {
                Some(..=0) => return,
                Some(left_ms) => Duration::from_millis(left_ms.unsigned_abs()),
                None => Duration::MAX,
            };
            // One that is added may be due earlier.
            _ = tokio::time::timeout(pause, self.has_more.notified()).await;
        }
    }

    fn next_due_ms(&self) -> Option<TimestampMs> {
        self.waiting.lock().values().map(|waiting| waiting.due_ms).min()
    }

    /// Writes everything, also what is not due: then it does not make another record soon.
    async fn write(&self, records: &dyn Records) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let mut tenants: BTreeMap<TenantId, Vec<(Fingerprint, Waiting)>> = BTreeMap::new();
        for ((tenant, alert), waiting) in waiting {
            tenants.entry(tenant).or_default().push((alert, waiting));
        }
        for (tenant, alerts) in tenants {
            for alerts in alerts.chunks(RECORD_ALERTS_MAX) {
                let puts = vec![record(&tenant, alerts)];
                let write = RecordWrite { puts, ..RecordWrite::default() };
                if let Err(error) = records.write(write).await {
                    warn!(%tenant, alerts = alerts.len(), %error, "failed to write alert renewals; will retry");
                    self.put_back(&tenant, alerts);
                }
            }
        }
    }

    fn put_back(&self, tenant: &TenantId, alerts: &[(Fingerprint, Waiting)]) {
        let mut all = self.waiting.lock();
        for (alert, waiting) in alerts {
            // A later POST says more.
            all.entry((tenant.clone(), *alert)).or_insert(*waiting);
        }
    }
}

fn record(tenant: &TenantId, alerts: &[(Fingerprint, Waiting)]) -> (String, Bytes) {
    let mut renewal = RenewalRecord::default();
    for (alert, waiting) in alerts {
        renewal.ends.entry(waiting.ends_at_ms).or_default().push(*alert);
    }
    (RecordKind::Renewal.key(tenant, &[&Uuid::new_v4().to_string()]), pack(&renewal))
}

#[cfg(test)]
mod tests {
    use chassis::Tasks;
    use cluster::records::MemoryRecords;
    use model::clock::ManualClock;

    use super::*;
    use crate::records::packed::unpack;

    const MINUTE_MS: i64 = 60_000;

    #[tokio::test(start_paused = true)]
    async fn many_later_ends_are_one_record_before_the_known_ones_pass() {
        let clock = Arc::new(ManualClock::new(0));
        let (records, renewals) = (MemoryRecords::default(), Arc::new(Renewals::default()));
        let shared: Arc<dyn Records> = Arc::new(records.clone());
        let running = Arc::clone(&renewals).run(shared, Arc::<ManualClock>::clone(&clock));
        Tasks::new().spawn("renewals", running);
        // A Prometheus sends every minute, each time with an end in four minutes.
        for minute in 1..=2 {
            let now_ms = minute * MINUTE_MS;
            clock.set(now_ms);
            for alert in 0..1_000 {
                let alert = (TenantId::anonymous(), Fingerprint(alert));
                renewals.add(alert, now_ms + 4 * MINUTE_MS, 4 * MINUTE_MS, now_ms);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            let written = records.read("").await.unwrap().records;
            assert_eq!(written.len(), usize::from(minute == 2), "after {minute} minutes");
        }
        let written = records.read("renewal/anonymous/").await.unwrap().records;
        let renewal: RenewalRecord = unpack(&written[0].value).unwrap();
        assert_eq!(renewal.ends_at_ms(), 6 * MINUTE_MS);
        let alerts: Vec<_> = renewal.alerts().collect();
        assert_eq!((alerts.len(), alerts[1]), (1_000, (Fingerprint(1), 6 * MINUTE_MS)));
        assert!(written[0].value.len() < 20 * 1_000, "{} B", written[0].value.len());
    }
}
