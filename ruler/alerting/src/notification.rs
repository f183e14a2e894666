//! The notification of one receiver about a group of alerts.

use model::{Labels, TimestampMs};

use crate::annotations::Annotations;
use crate::posted_alert::PostedAlert;

/// A message to one integration of a receiver, before it has a form.
#[derive(Debug, Clone, PartialEq)]
pub struct Notification {
    /// The receiver's name.
    pub receiver: String,
    /// `{}:{alertname="X"}`: the path of matchers, and what the group has in common.
    pub group_key: String,
    /// The labels that the alerts are grouped by.
    pub group_labels: Labels,
    /// Those of the route.
    pub route_labels: Labels,
    /// Sorted as Alertmanager sorts them. Without those that have ended, if the receiver is not notified of these.
    pub alerts: Vec<PostedAlert>,
    /// Why it is sent now.
    pub reason: NotificationReason,
    /// The time that decides which of the alerts have ended.
    pub at_ms: TimestampMs,
    /// Grows with each message about the group. A repeated attempt has the same, so that receivers can detect it.
    pub number: u64,
}

/// Why the notification is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotificationReason {
    /// No notification has been sent, or the last one had no firing alerts.
    First,
    /// More alerts fire.
    NewAlerts,
    /// Some have ended.
    SomeResolved,
    /// All have.
    AllResolved,
    /// It has lasted.
    Repeat,
}

impl NotificationReason {
    /// Alertmanager's words.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::First => "first notification",
            Self::NewAlerts => "new alerts added",
            Self::SomeResolved => "some alerts resolved",
            Self::AllResolved => "all alerts resolved",
            Self::Repeat => "repeat interval elapsed",
        }
    }
}

impl Notification {
    /// A notification about one alert, for checking templates.
    pub(crate) fn example(ends_at_ms: Option<TimestampMs>) -> Self {
        let alert = PostedAlert {
            labels: Labels::from_pairs([("alertname", "Sample")]),
            annotations: Annotations::default(),
            starts_at_ms: 0,
            ends_at_ms,
            updated_at_ms: 0,
            generator_url: String::new(),
        };
        Self {
            receiver: "example".to_owned(),
            group_key: "{}:{}".to_owned(),
            group_labels: Labels::default(),
            route_labels: Labels::default(),
            alerts: vec![alert],
            reason: NotificationReason::First,
            at_ms: 0,
            number: 0,
        }
    }
}
