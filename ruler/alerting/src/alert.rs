//! An alert of a rule, and what becomes of it at each evaluation.
//!
//! ```text
//!  in the result ─► pending ── lasts for `for` ─► firing ── gone, `keep_firing_for` over ─► inactive ── 15m ─► gone
//!                     │ gone                        │ `for` became longer                      │ in the result
//!                     ▼                             ▼                                          ▼
//!                   no alert                      pending                                    a new alert
//! ```
//!
//! Once a notification of an alert may have been sent, the alert is kept until its resolution can be sent.
//!
//! serde writes it as the JSON of its record (`docs/internals/formats/alerting.md`).

mod record;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::labels::METRIC_NAME;
use model::{Labels, LabelsBuilder, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::posted_alert::{Fingerprint, PostedAlert};

/// The label with the name of an alert.
pub const ALERT_NAME: &str = "alertname";

/// The metric that is 1 for each alert.
pub const ALERTS: &str = "ALERTS";

/// The metric that says since when each alert is active, in seconds since 1970.
pub const ALERTS_FOR_STATE: &str = "ALERTS_FOR_STATE";

/// The label of [`ALERTS`] with the state.
const ALERT_STATE: &str = "alertstate";

/// The memory of an alert without its texts, and of an annotation without its texts in one copy.
const ALERT_BYTES: usize = 3 << 10;
const ANNOTATION_BYTES: usize = 48;

/// The copies of an alert's texts at the peak: two evaluations, the record, the dispatcher, a notification and a listing, with
/// their encoded forms.
const TEXT_COPIES: usize = 8;

/// A label set in the result of an alerting rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Alert {
    /// With `alertname`, and those of the rule.
    #[serde(with = "record::labels")]
    pub labels: Labels,
    /// Expanded at the last evaluation.
    pub annotations: BTreeMap<String, String>,
    /// How far it is.
    pub state: AlertState,
    /// What the expression gave at the last evaluation.
    #[serde(with = "record::value")]
    pub value: f64,
    /// Since when it has been in the result.
    pub active_at_ms: TimestampMs,
    /// When it last began to fire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fired_at_ms: Option<TimestampMs>,
    /// When that ended. A pending alert may have fired earlier, and has both times then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resolved_at_ms: Option<TimestampMs>,
    /// Since when it only fires because of `keep_firing_for` or an [outage](crate::outage).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_firing_since_ms: Option<TimestampMs>,
    /// A link to the graph of the rule's expression.
    pub generator_url: Arc<str>,
    /// When its record was last written. The record may have older annotations than the alert.
    pub recorded_at_ms: TimestampMs,
    /// Whether the record has.
    #[serde(skip)]
    pub has_new_annotations: bool,
}

/// As Prometheus' API calls them. A rule has the highest state of its alerts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AlertState {
    /// It was firing, and has ended.
    Inactive,
    /// It has not lasted for the rule's `for` yet.
    Pending,
    /// Notifications are sent.
    Firing,
}

impl Alert {
    /// An alert whose series has just appeared in the result.
    #[must_use]
    pub fn pending(labels: Labels, at_ms: TimestampMs) -> Self {
        Self {
            labels,
            annotations: BTreeMap::new(),
            state: AlertState::Pending,
            value: 0.0,
            active_at_ms: at_ms,
            fired_at_ms: None,
            resolved_at_ms: None,
            keep_firing_since_ms: None,
            generator_url: Arc::from(""),
            recorded_at_ms: at_ms,
            has_new_annotations: false,
        }
    }

    /// What it is known by.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.labels)
    }

    /// An estimate of the peak memory that a ruler needs for the alert.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let annotations = self.annotations.iter();
        let annotations: usize =
            annotations.map(|(name, text)| ANNOTATION_BYTES + name.len() + text.len()).sum();
        ALERT_BYTES
            + TEXT_COPIES * (self.labels.encoded().len() + annotations + self.generator_url.len())
    }

    /// The alert as it is sent to Alertmanagers; `None` if it has never fired.
    #[must_use]
    pub fn posted(&self) -> Option<PostedAlert> {
        self.fired_at_ms.map(|starts_at_ms| PostedAlert {
            labels: self.labels.clone(),
            annotations: self.annotations.clone().into(),
            starts_at_ms,
            ends_at_ms: self.resolved_at_ms,
            updated_at_ms: self.recorded_at_ms,
            generator_url: self.generator_url.to_string(),
        })
    }

    /// Whether other Alertmanagers have to be notified at `at_ms`. They heard of it last at `sent_at_ms`, and want to hear
    /// of it again after `resend_delay_ms`.
    #[must_use]
    pub fn is_due(
        &self,
        sent_at_ms: Option<TimestampMs>,
        at_ms: TimestampMs,
        resend_delay_ms: i64,
    ) -> bool {
        let changed_at_ms = self.fired_at_ms.max(self.resolved_at_ms);
        changed_at_ms.is_some_and(|changed_at_ms| {
            sent_at_ms.is_none_or(|sent_at_ms| {
                changed_at_ms > sent_at_ms || at_ms - sent_at_ms >= resend_delay_ms
            })
        })
    }

    /// The series that show it, with their values: [`ALERTS`] and [`ALERTS_FOR_STATE`]. One that has ended has none.
    #[must_use]
    pub fn series(&self) -> Vec<(Labels, f64)> {
        if self.state == AlertState::Inactive {
            return vec![];
        }
        let mut alerts = LabelsBuilder::from_labels(&self.labels);
        alerts.set(METRIC_NAME, ALERTS).set(ALERT_STATE, self.state.text());
        let mut for_state = LabelsBuilder::from_labels(&self.labels);
        for_state.set(METRIC_NAME, ALERTS_FOR_STATE);
        vec![(alerts.build(), 1.0), (for_state.build(), seconds(self.active_at_ms))]
    }
}

/// Whole seconds, as Prometheus writes them.
#[expect(clippy::cast_precision_loss, reason = "a number of seconds has fewer than 52 bits")]
fn seconds(at_ms: TimestampMs) -> f64 {
    at_ms.div_euclid(1000) as f64
}

impl AlertState {
    /// Prometheus' word.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Inactive => "inactive",
            Self::Pending => "pending",
            Self::Firing => "firing",
        }
    }
}

#[cfg(test)]
mod tests;
