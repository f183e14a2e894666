//! What has to be told at a flush, decided from what is known at that moment.
//!
//! ```text
//!  alerts of the group ─► inhibited? ─► route mute now? ─► silenced? ─► for each integration: is it news? ─► messages
//! ```
//!
//! Which alerts that have ended still matter follows from the notices: those that some integration believes to fire, and those
//! that have ended since it was last told. So a ruler that takes a group over goes on where the former one stopped.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use alerting::batch::{Batch, flushed};
use alerting::config::receiver::Receiver;
use alerting::notice::{NoticeTerms, NoticeUpdate, NotificationLogEntry, decide};
use alerting::notification::{Notification, NotificationReason};
use alerting::outage::LastOutage;
use alerting::posted_alert::PostedAlert;
use alerting::route::RouteNode;
use model::{Labels, TimestampMs};

use super::held_alert::{CLOCK_SKEW_MS, DELAYED_FIRING_MS, HeldAlert};
use super::store::RecordKind;
use super::tenant_alerts::{AlertGroup, ENDED_KEPT_MS, GroupId, TenantAlerts};
use crate::copies::is_sent_by_copy;
use crate::routing::Routing;

/// When a flush is, and what it may say.
#[derive(Debug, Clone, Copy)]
pub(super) struct FlushTerms {
    /// The instant at which it was due.
    pub(super) at_ms: TimestampMs,
    /// When the group was due for the first time.
    pub(super) first_flush_ms: TimestampMs,
    /// Nobody knows whether alerts have ended: only firing ones are sent.
    pub(super) firing_only: bool,
    pub(super) withheld: Withheld,
    pub(super) outage: Option<LastOutage>,
}

impl FlushTerms {
    /// Whether an alert's sender may only have been unable to renew it. It keeps firing for receivers that know of it.
    fn keeps(&self, held: &HeldAlert) -> bool {
        self.outage.is_some_and(|outage| held.has_expired_in(outage, self.at_ms))
    }
}

/// The alerts that a flush leaves out.
#[derive(Debug, Clone, Copy)]
pub(super) enum Withheld {
    Nothing,
    /// Rules cannot be trusted. The watchdog alert is not resolved: a dead man's switch may take any message as a sign of life.
    Watchdog,
    /// The cluster is a copy, and sends only the alert that says so.
    AllOfCopy,
    /// The cluster is a drill.
    All,
}

/// The messages of a flush.
#[derive(Debug)]
pub(super) struct Flush {
    pub(super) routing: Arc<Routing>,
    /// The number of the route.
    pub(super) route: usize,
    pub(super) group_key: String,
    pub(super) group_labels: Labels,
    pub(super) messages: Vec<FlushMessage>,
}

/// What one integration has to be told.
#[derive(Debug)]
pub(super) struct FlushMessage {
    /// Its number in the receiver.
    pub(super) integration: usize,
    /// The key of its notice.
    pub(super) notice_key: Arc<str>,
    pub(super) update: NoticeUpdate,
}

impl TenantAlerts {
    /// What a group's receiver has to be told. `None` if the group has ended: nothing fires, and everybody knows.
    pub(super) fn flush(&self, id: &GroupId, terms: FlushTerms) -> Option<Flush> {
        let group = self.group(id)?;
        let (route, receiver) = self.routing.route(id.route)?;
        let alerts = self.alerts_to_tell(group, receiver, terms);
        if alerts.is_empty() {
            return None;
        }
        let now_ms = terms.at_ms;
        let is_mute = !self.routing.intervals.muted_by(route, now_ms).is_empty();
        let is_told = |held: &&HeldAlert| {
            let is_stopped = match terms.withheld {
                Withheld::Nothing => false,
                Withheld::Watchdog => held.is_own_watchdog(),
                Withheld::AllOfCopy => !is_sent_by_copy(&held.alert.labels),
                Withheld::All => true,
            };
            !is_mute && !is_stopped && !self.is_suppressed(held, now_ms)
        };
        let alerts = alerts.into_iter().filter(is_told).map(|held| {
            match held.delay.contains(&now_ms) || terms.keeps(held) {
                true => Cow::Owned(PostedAlert { ends_at_ms: None, ..(*held.alert).clone() }),
                false => Cow::Borrowed(&*held.alert),
            }
        });
        let alerts: Vec<_> = alerts.collect();
        let messages = match alerts.is_empty() {
            true => Vec::new(),
            false => self.messages(group, (route, receiver), &alerts, terms),
        };
        Some(Flush {
            routing: Arc::clone(&self.routing),
            route: id.route,
            group_key: group.key.clone(),
            group_labels: id.labels.clone(),
            messages,
        })
    }

    fn is_suppressed(&self, held: &HeldAlert, at_ms: TimestampMs) -> bool {
        self.inhibitions.inhibited_by(&held.alert.labels, at_ms).is_some()
            || !held.silenced_by(&self.silences, at_ms).is_empty()
    }

    /// [Delays](HeldAlert::delay) the alerts of a group that have ended, and that a flush would have sent if it had been on time.
    pub(super) fn delay_missed(&mut self, id: &GroupId, batch: Batch, now_ms: TimestampMs) {
        let Some((group, (route, receiver))) = self.group(id).zip(self.routing.route(id.route))
        else {
            return;
        };
        let notices = self.notices_of(group, receiver);
        let missed = self.alerts_of(group).filter_map(|(alert, held)| {
            let recently = now_ms - ENDED_KEPT_MS..=now_ms;
            let ends_at_ms = held.alert.ends_at_ms.filter(|end_ms| recently.contains(end_ms))?;
            let due_ms = batch.last_flush_ms(&route.timings, ends_at_ms - 1)?;
            let is_missed = held.alert.starts_at_ms <= due_ms
                && notices.iter().all(|it| it.at_ms < due_ms && !it.firing.contains_key(&alert))
                && self.routing.intervals.muted_by(route, due_ms).is_empty()
                && !self.is_suppressed(held, due_ms);
            is_missed.then_some((alert, due_ms))
        });
        let missed: Vec<_> = missed.collect();
        for (alert, due_ms) in missed {
            self.delay(alert, due_ms..now_ms + DELAYED_FIRING_MS);
        }
    }

    /// An alert of a group that needs a notification, now or once nothing mutes it. Firing alerts come first.
    pub(super) fn first_to_tell(&self, id: &GroupId, now_ms: TimestampMs) -> Option<&HeldAlert> {
        let group = self.group(id)?;
        let (_, receiver) = self.routing.route(id.route)?;
        let terms = FlushTerms {
            at_ms: now_ms,
            first_flush_ms: 0,
            firing_only: false,
            withheld: Withheld::Nothing,
            outage: None,
        };
        let alerts = self.alerts_to_tell(group, receiver, terms).into_iter();
        alerts.min_by_key(|held| (held.alert.is_resolved_at(now_ms), held.alert.starts_at_ms))
    }

    /// The labels of a group's route as its next notification would have them.
    pub(crate) fn route_labels(&self, id: &GroupId, now_ms: TimestampMs) -> Labels {
        let (Some(group), Some(receiver)) = (self.group(id), self.receiver(id)) else {
            return Labels::empty();
        };
        let alerts = self.alerts_of(group).map(|(_, held)| (*held.alert).clone()).collect();
        let notification = Notification {
            receiver: receiver.name.clone(),
            group_key: group.key.clone(),
            group_labels: id.labels.clone(),
            route_labels: Labels::empty(),
            alerts: flushed(alerts, now_ms),
            reason: NotificationReason::First,
            at_ms: now_ms,
            number: 0,
        };
        self.routing.route_labels(id.route, &notification)
    }

    /// The alerts of a group that fire, and those of whose end somebody has to hear.
    fn alerts_to_tell<'a>(
        &'a self,
        group: &'a AlertGroup,
        receiver: &Receiver,
        terms: FlushTerms,
    ) -> Vec<&'a HeldAlert> {
        let notices = self.notices_of(group, receiver);
        let believed: HashSet<_> = notices.iter().flat_map(|notice| notice.firing.keys()).collect();
        let first_told_ms = notices.iter().map(|notice| notice.at_ms).min();
        let alerts = self.alerts_of(group).filter(|(fingerprint, held)| {
            let ended = held.alert.ends_at_ms.filter(|end_ms| *end_ms <= terms.at_ms);
            let Some(ends_at_ms) = ended.filter(|_| !held.delay.contains(&terms.at_ms)) else {
                return true;
            };
            let is_news = first_told_ms.is_some_and(|told_ms| ends_at_ms > told_ms);
            !terms.firing_only
                && (believed.contains(fingerprint) || (is_news && !terms.keeps(held)))
        });
        alerts.map(|(_, held)| held).collect()
    }

    fn messages(
        &self,
        group: &AlertGroup,
        (route, receiver): (&RouteNode, &Receiver),
        alerts: &[Cow<'_, PostedAlert>],
        terms: FlushTerms,
    ) -> Vec<FlushMessage> {
        let integrations = receiver.integrations.iter().enumerate();
        let messages = integrations.filter_map(|(integration, settings)| {
            let notice_key = self.notice_key(group, receiver, integration);
            let last = self.notices.get(&notice_key);
            let notice_terms = NoticeTerms {
                sends_resolved: settings.sends_resolved(),
                timings: route.timings,
                first_flush_ms: terms.first_flush_ms,
            };
            let mut update = decide(last, alerts, &notice_terms, terms.at_ms)?;
            update.alerts = flushed(update.alerts, terms.at_ms);
            if let Some(last) = last.filter(|_| terms.firing_only) {
                // Those that may have ended are sent later.
                for (alert, starts_at_ms) in &last.firing {
                    update.notice.firing.entry(*alert).or_insert(*starts_at_ms);
                }
            }
            Some(FlushMessage { integration, notice_key: notice_key.into(), update })
        });
        messages.collect()
    }

    fn notices_of(&self, group: &AlertGroup, receiver: &Receiver) -> Vec<&NotificationLogEntry> {
        let keys = (0..receiver.integrations.len()).map(|at| self.notice_key(group, receiver, at));
        keys.filter_map(|key| self.notices.get(&key)).collect()
    }

    fn notice_key(&self, group: &AlertGroup, receiver: &Receiver, integration: usize) -> String {
        let integration = receiver.integration_key(integration);
        RecordKind::Notice.key(&self.tenant, &[&group.hash, &receiver.name, &integration])
    }
}

impl Flush {
    /// Drops repetitions and expiries. A stand-in may be cut off from a working cluster, and then misses resolutions and renewals.
    pub(super) fn only_changes(mut self) -> Self {
        let has_expired = |alert: &PostedAlert| {
            alert.ends_at_ms.is_some_and(|end_ms| end_ms >= alert.updated_at_ms + CLOCK_SKEW_MS)
        };
        self.messages.retain(|FlushMessage { update, .. }| match update.reason {
            // A lost page is worse than a false resolution beside it.
            NotificationReason::First | NotificationReason::NewAlerts => true,
            NotificationReason::Repeat => false,
            _ => !update.alerts.iter().any(has_expired),
        });
        self
    }

    pub(super) fn receiver(&self) -> Option<&Receiver> {
        self.routing.route(self.route).map(|(_, receiver)| receiver)
    }

    /// The time from this flush to the next.
    pub(super) fn interval(&self) -> Duration {
        let interval_ms =
            self.routing.route(self.route).map(|(it, _)| it.timings.group_interval_ms);
        Duration::from_millis(interval_ms.unwrap_or_default().unsigned_abs())
    }

    /// The message to an integration, before it has a form.
    pub(super) fn notification(&self, receiver: &Receiver, update: &NoticeUpdate) -> Notification {
        let notification = Notification {
            receiver: receiver.name.clone(),
            group_key: self.group_key.clone(),
            group_labels: self.group_labels.clone(),
            route_labels: Labels::empty(),
            alerts: update.alerts.clone(),
            reason: update.reason,
            at_ms: update.notice.at_ms,
            number: update.notice.number,
        };
        let route_labels = self.routing.route_labels(self.route, &notification);
        Notification { route_labels, ..notification }
    }
}
