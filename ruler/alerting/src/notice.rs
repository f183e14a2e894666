//! What one integration of a receiver was last sent for a group, and whether it has to be notified again.
//!
//! An alert that has been sent is known by its labels and by when it began. One that ended and fires again is a new one,
//! even if nobody was notified of the end because a silence was active then.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::batch::SKEW_MS;
use crate::config::RETENTION_MS;
use crate::notification::NotificationReason;
use crate::posted_alert::{Fingerprint, PostedAlert};
use crate::route::RouteTimings;

/// The last message to an integration about a group. It is recorded as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NotificationLogEntry {
    /// The flush for which it was sent.
    pub at_ms: TimestampMs,
    /// That of the message; each message about the group has a higher one.
    pub number: u64,
    /// The alerts that were firing, with when they began.
    pub firing: BTreeMap<Fingerprint, TimestampMs>,
    /// Those that had ended.
    pub resolved: BTreeMap<Fingerprint, TimestampMs>,
    /// What the integration needs for the next message, such as the place of this one in a chat that it will change.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kept: BTreeMap<String, String>,
    /// When it counts no longer.
    pub expires_at_ms: TimestampMs,
}

/// When an integration is notified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoticeTerms {
    /// Whether it is notified of resolved alerts.
    pub sends_resolved: bool,
    /// Those of the route.
    pub timings: RouteTimings,
    /// That of the group's [`Batch`](crate::batch::Batch).
    pub first_flush_ms: TimestampMs,
}

/// What has changed for an integration.
#[derive(Debug, Clone, PartialEq)]
pub struct NoticeUpdate {
    /// Why it is notified.
    pub reason: NotificationReason,
    /// The alerts to send. If there are none, no message is sent, but the notice is recorded all the same.
    pub alerts: Vec<PostedAlert>,
    /// What to record once the message has arrived. The message has its number.
    pub notice: NotificationLogEntry,
}

impl NotificationLogEntry {
    /// Whether nobody needs its record any longer.
    #[must_use]
    pub const fn is_forgotten(&self, now_ms: TimestampMs) -> bool {
        self.expires_at_ms <= now_ms
    }

    /// Whether people know that an alert fires. Its beginning may have moved since, if several senders know it.
    fn knows_firing(&self, fingerprint: Fingerprint, starts_at_ms: TimestampMs) -> bool {
        let told = self.firing.get(&fingerprint);
        told.is_some_and(|told_start_ms| starts_at_ms <= self.at_ms.max(*told_start_ms))
    }

    fn is_due_again(&self, terms: &NoticeTerms, now_ms: TimestampMs) -> bool {
        let RouteTimings { repeat_interval_ms, group_interval_ms, .. } = terms.timings;
        // A notice of a clock that was far ahead must not postpone all repetitions until its time.
        let ahead_ms_max = repeat_interval_ms.max(group_interval_ms).saturating_add(2 * SKEW_MS);
        self.at_ms.saturating_add(repeat_interval_ms) <= now_ms
            || self.at_ms.saturating_sub(now_ms) > ahead_ms_max
    }
}

impl NoticeTerms {
    /// How long a notice counts at least: until the next one is due, and once more in case that fails.
    fn keep_ms(&self) -> i64 {
        let next_ms = self.timings.repeat_interval_ms.max(self.timings.group_interval_ms);
        next_ms.saturating_mul(2).clamp(1, RETENTION_MS)
    }

    /// The number of a message about a group of which no notice is left. A repeated attempt has the same, and no message from
    /// before the last notice was forgotten has it: it is a time, and there is one for each period that notices are kept.
    fn first_number(&self, now_ms: TimestampMs) -> u64 {
        let gone_ms = now_ms.saturating_sub(self.first_flush_ms).max(0);
        u64::try_from(now_ms - gone_ms % self.keep_ms()).unwrap_or_default()
    }
}

/// Says whether an integration has to be notified at a flush. `alerts` are those of the group that nothing mutes, in any order;
/// `now_ms` is when the flush was due. Mostly there is nothing to send, so they are copied only if there is.
#[must_use]
pub fn decide<A: Borrow<PostedAlert>>(
    last: Option<&NotificationLogEntry>,
    alerts: &[A],
    terms: &NoticeTerms,
    now_ms: TimestampMs,
) -> Option<NoticeUpdate> {
    let last = last.filter(|notice| !notice.is_forgotten(now_ms));
    let (mut firing, mut resolved) = (BTreeMap::new(), BTreeMap::new());
    let alerts = || alerts.iter().map(Borrow::<PostedAlert>::borrow);
    for alert in alerts() {
        let list = if alert.is_resolved_at(now_ms) { &mut resolved } else { &mut firing };
        list.insert(alert.fingerprint(), alert.starts_at_ms);
    }
    let reason = reason(last, &firing, &resolved, terms, now_ms)?;
    let is_told = |alert: &&PostedAlert| terms.sends_resolved || !alert.is_resolved_at(now_ms);
    // Whoever believes that something fires has to hear of its end, even if a silence is in between.
    let keep_ms = if firing.is_empty() { terms.keep_ms() } else { RETENTION_MS };
    // What was kept belongs to an incident that is over.
    let ongoing = last.filter(|_| reason != NotificationReason::First);
    let notice = NotificationLogEntry {
        at_ms: now_ms,
        number: last.map_or_else(|| terms.first_number(now_ms), |notice| notice.number + 1),
        firing,
        resolved,
        kept: ongoing.map(|notice| notice.kept.clone()).unwrap_or_default(),
        expires_at_ms: now_ms.saturating_add(keep_ms),
    };
    Some(NoticeUpdate { reason, alerts: alerts().filter(is_told).cloned().collect(), notice })
}

fn reason(
    last: Option<&NotificationLogEntry>,
    firing: &BTreeMap<Fingerprint, TimestampMs>,
    resolved: &BTreeMap<Fingerprint, TimestampMs>,
    terms: &NoticeTerms,
    now_ms: TimestampMs,
) -> Option<NotificationReason> {
    let Some(last) = last else {
        return (!firing.is_empty()).then_some(NotificationReason::First);
    };
    if !firing.iter().all(|(alert, starts_at_ms)| last.knows_firing(*alert, *starts_at_ms)) {
        let were_any = !last.firing.is_empty();
        return Some(if were_any {
            NotificationReason::NewAlerts
        } else {
            NotificationReason::First
        });
    }
    if firing.is_empty() {
        // What has come and gone since is news to nobody.
        let has_ended = last.firing.keys().any(|alert| resolved.contains_key(alert));
        return has_ended.then_some(NotificationReason::AllResolved);
    }
    let is_known = |alert: &Fingerprint| last.resolved.contains_key(alert);
    if terms.sends_resolved && !resolved.keys().all(is_known) {
        return Some(NotificationReason::SomeResolved);
    }
    last.is_due_again(terms, now_ms).then_some(NotificationReason::Repeat)
}

#[cfg(test)]
mod tests;
