//! The alerts of a ruler that has no Alertmanagers, such as one that was started without its configuration. It owns groups like
//! any other, so the rulers that have Alertmanagers collect its alerts and send them as their own.
//!
//! The collectors ask, so a cluster without external Alertmanagers sends no messages for this, and keeps no alerts.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use alerting::posted_alert::PostedAlert;
use model::{Labels, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::warn;

/// How long after the last request alerts are still kept for the next one.
const COLLECTOR_TIMEOUT: Duration = Duration::from_secs(30);

/// The alerts that wait for another ruler.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    alerts: VecDeque<RelayedAlert>,
    /// When a ruler last asked for them.
    collected: Option<Instant>,
}

/// An alert on its way to another ruler, without external labels: those of the collector apply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RelayedAlert {
    tenant: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    starts_at_ms: TimestampMs,
    ends_at_ms: Option<TimestampMs>,
    updated_at_ms: TimestampMs,
    generator_url: String,
}

impl Outbox {
    pub(super) fn has_collector(&self) -> bool {
        self.collected.is_some_and(|collected| collected.elapsed() < COLLECTOR_TIMEOUT)
    }

    /// Adds alerts if somebody collects them. Beyond `alerts_max`, the oldest ones are dropped.
    pub(super) fn push(&mut self, tenant: &TenantId, alerts: Vec<PostedAlert>, alerts_max: usize) {
        if !self.has_collector() {
            return;
        }
        self.alerts.extend(alerts.into_iter().map(|alert| RelayedAlert::new(tenant, alert)));
        let excess = self.alerts.len().saturating_sub(alerts_max);
        if excess > 0 {
            self.alerts.drain(..excess);
            warn!(
                excess,
                "too many alerts queued for a ruler with Alertmanagers; dropping the oldest"
            );
        }
    }

    /// Removes and returns at most `count` alerts.
    pub(super) fn take(&mut self, count: usize) -> Vec<RelayedAlert> {
        // Old alerts could overwrite a newer state in the Alertmanagers.
        if !self.has_collector() {
            self.alerts.clear();
        }
        self.collected = Some(Instant::now());
        let count = count.min(self.alerts.len());
        self.alerts.drain(..count).collect()
    }
}

impl RelayedAlert {
    fn new(tenant: &TenantId, alert: PostedAlert) -> Self {
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        Self {
            tenant: tenant.to_string(),
            labels: alert.labels.iter().map(owned).collect(),
            annotations: alert.annotations.iter().map(owned).collect(),
            starts_at_ms: alert.starts_at_ms,
            ends_at_ms: alert.ends_at_ms,
            updated_at_ms: alert.updated_at_ms,
            generator_url: alert.generator_url,
        }
    }

    /// `None` if its tenant has no valid name.
    pub(super) fn into_posted(self) -> Option<(TenantId, PostedAlert)> {
        let alert = PostedAlert {
            labels: Labels::from_pairs(&self.labels),
            annotations: self.annotations.into(),
            starts_at_ms: self.starts_at_ms,
            ends_at_ms: self.ends_at_ms,
            updated_at_ms: self.updated_at_ms,
            generator_url: self.generator_url,
        };
        Some((TenantId::new(&self.tenant).ok()?, alert))
    }
}
