//! Writes what is left to write, and ends the records that nobody needs any longer. The owner of a tenant's notifications does
//! that once a minute.

use std::collections::HashSet;
use std::sync::Arc;

use alerting::outage::LastOutage;
use cluster::records::Condition;
use model::TimestampMs;
use tracing::debug;

use super::notifier::Notifier;
use super::store::RecordKind;
use super::tenant_alerts::{ENDED_KEPT_MS, TenantAlerts};
use crate::records::split_writes;

/// Renewals are kept for longer than the alerts that they are about.
const RENEWAL_KEPT_MS: i64 = ENDED_KEPT_MS + 5 * 60_000;

/// Deletes records that are `over`, unless somebody has changed them since.
pub(super) async fn tidy_records(notifier: Notifier, over: Vec<Condition>) {
    notifier.write_notices().await;
    // An alert may come back at this moment.
    let deletes = over.into_iter().map(|it| (it.key, None, Some(it.revision).filter(|it| *it > 0)));
    let writes = split_writes(deletes);
    for write in writes {
        if let Err(error) = notifier.clone().write(write).await {
            debug!(%error, "failed to delete expired records; will retry");
            return;
        }
    }
}

impl TenantAlerts {
    /// The records that are over, with their revisions where somebody else may change them. `batches` are the keys of the
    /// groups that go on.
    pub(super) fn over(
        &self,
        batches: &HashSet<&Arc<str>>,
        outage: Option<LastOutage>,
        now_ms: TimestampMs,
    ) -> Vec<Condition> {
        let condition = |key: &str| Condition { key: key.to_owned(), revision: 0 };
        // An outage postpones the resolution of expired alerts, which needs their records.
        let recent = outage.filter(|it| now_ms - it.until_ms < it.lookback_ms + ENDED_KEPT_MS);
        let ended_ms = now_ms - recent.map_or(0, |it| it.tolerance_ms);
        let posted = self.posted_ended_by(ended_ms - ENDED_KEPT_MS);
        let posted = posted.map(|(key, revision)| Condition { revision, ..condition(key) });
        let renewals = self.renewals.iter();
        let renewals =
            renewals.filter(|(_, ends_at_ms)| **ends_at_ms <= ended_ms - RENEWAL_KEPT_MS);
        let silences = self.silences.iter().filter(|silence| silence.is_forgotten(now_ms));
        let notices = self.notices.written().filter(|(_, notice)| notice.is_forgotten(now_ms));
        let silence_key = |id: &str| condition(&RecordKind::Silence.key(&self.tenant, &[id]));
        let groups = self.batches.keys().filter(|key| !batches.contains(key));
        posted
            .chain(renewals.map(|(key, _)| condition(key)))
            .chain(silences.map(|silence| silence_key(&silence.id)))
            .chain(notices.map(|(key, _)| condition(key)))
            .chain(groups.map(|key| condition(key)))
            .collect()
    }
}
