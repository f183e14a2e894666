//! Silences: while one is active, nobody is notified of the alerts that it selects.
//!
//! What a silence has muted stays on record: one that was active is only edited where that changes nothing of the past.
//! Everything else ends it, and begins a new one.

mod index;
mod posted;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::alert_matcher::AlertMatchers;
use crate::config::RETENTION_MS;

pub use index::{AlertSilences, SilenceIndex};
pub use posted::{KnownSilences, PostedSilence, SilenceError, SilenceLimits};

/// A silence. It is recorded as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Silence {
    /// A UUID.
    pub id: String,
    /// What an alert has to meet.
    pub matchers: AlertMatchers,
    /// When it begins.
    pub starts_at_ms: TimestampMs,
    /// When it ends.
    pub ends_at_ms: TimestampMs,
    /// When it was last changed.
    pub updated_at_ms: TimestampMs,
    /// Who made it.
    pub created_by: String,
    /// Why.
    pub comment: String,
    /// More about it.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

/// How far a silence is, in the order in which the API lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SilenceState {
    /// It mutes alerts.
    Active,
    /// It has not begun.
    Pending,
    /// It has ended.
    Expired,
}

impl Silence {
    /// How far it is at a time.
    #[must_use]
    pub const fn state_at(&self, now_ms: TimestampMs) -> SilenceState {
        if self.ends_at_ms <= now_ms {
            SilenceState::Expired
        } else if self.starts_at_ms <= now_ms {
            SilenceState::Active
        } else {
            SilenceState::Pending
        }
    }

    /// The same silence, ended; `None` if it has ended already.
    #[must_use]
    pub fn expired(&self, now_ms: TimestampMs) -> Option<Self> {
        let starts_at_ms = match self.state_at(now_ms) {
            SilenceState::Active => self.starts_at_ms,
            SilenceState::Pending => now_ms,
            SilenceState::Expired => return None,
        };
        Some(Self { starts_at_ms, ends_at_ms: now_ms, updated_at_ms: now_ms, ..self.clone() })
    }

    /// Whether nobody needs its record any longer.
    #[must_use]
    pub const fn is_forgotten(&self, now_ms: TimestampMs) -> bool {
        self.ends_at_ms.saturating_add(RETENTION_MS) <= now_ms
    }

    /// The order in which the API lists silences: active ones by their end, pending ones by their beginning, and of the expired
    /// ones those first that ended last.
    #[must_use]
    pub fn compare(&self, other: &Self, now_ms: TimestampMs) -> Ordering {
        let state = self.state_at(now_ms);
        state.cmp(&other.state_at(now_ms)).then_with(|| match state {
            SilenceState::Active => self.ends_at_ms.cmp(&other.ends_at_ms),
            SilenceState::Pending => self.starts_at_ms.cmp(&other.starts_at_ms),
            SilenceState::Expired => other.ends_at_ms.cmp(&self.ends_at_ms),
        })
    }

    /// Whether a `filter` of the API selects it. That is compared with what the silence's own matchers say of a label.
    #[must_use]
    pub fn is_selected_by(&self, filter: &AlertMatchers) -> bool {
        filter.iter().all(|condition| {
            let of_label = self.matchers.iter().rfind(|matcher| matcher.name() == condition.name());
            condition.matches(of_label.map_or("", |matcher| matcher.value()))
        })
    }
}

#[cfg(test)]
mod tests;
