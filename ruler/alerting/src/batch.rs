//! When the alerts of a group are looked at together, which is called a flush.
//!
//! The instants follow by arithmetic from the first one, which is recorded. So whoever takes a group over keeps its rhythm, and
//! nobody has to write anything while it goes on.

use std::cmp::Ordering;

use model::{Labels, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::posted_alert::PostedAlert;
use crate::route::RouteTimings;

/// A margin for the ordinary differences between the clocks of rulers.
pub(crate) const SKEW_MS: i64 = 5_000;

/// A group from its first alert until none is left. It is recorded as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Batch {
    /// When it is flushed for the first time.
    pub first_flush_ms: TimestampMs,
}

impl Batch {
    /// A group begins with its first alert. It waits for others, unless the alert is older than that wait already.
    #[must_use]
    pub const fn begin(first: &PostedAlert, timings: &RouteTimings, now_ms: TimestampMs) -> Self {
        let is_late = first.starts_at_ms.saturating_add(timings.group_wait_ms) < now_ms;
        let wait_ms = if is_late { 0 } else { timings.group_wait_ms };
        Self { first_flush_ms: now_ms.saturating_add(wait_ms) }
    }

    /// Whether the first flush is further ahead than any wait, because it was planned by a clock that was ahead.
    #[must_use]
    pub fn is_too_far_ahead(&self, timings: &RouteTimings, now_ms: TimestampMs) -> bool {
        let wait_ms = timings.group_wait_ms.max(timings.group_interval_ms);
        self.first_flush_ms.saturating_sub(now_ms) > wait_ms.saturating_add(SKEW_MS)
    }

    /// When it is flushed next, after a flush at `last_ms`; `None` stands for a group that has not been flushed.
    #[must_use]
    pub fn next_flush_ms(
        &self,
        last_ms: Option<TimestampMs>,
        timings: &RouteTimings,
    ) -> TimestampMs {
        match last_ms {
            Some(last_ms) if last_ms >= self.first_flush_ms => {
                let interval_ms = timings.group_interval_ms.max(1);
                let gone_ms = last_ms - self.first_flush_ms;
                last_ms.saturating_add(interval_ms - gone_ms % interval_ms)
            }
            _ => self.first_flush_ms,
        }
    }

    /// The last instant at which a flush was due by `now_ms`.
    #[must_use]
    pub fn last_flush_ms(
        &self,
        timings: &RouteTimings,
        now_ms: TimestampMs,
    ) -> Option<TimestampMs> {
        let gone_ms = now_ms.checked_sub(self.first_flush_ms).filter(|gone_ms| *gone_ms >= 0)?;
        Some(now_ms - gone_ms % timings.group_interval_ms.max(1))
    }
}

/// The alerts of a group as one flush sees them, in Alertmanager's order. Those that fire at `now_ms` have no end, so that none
/// ends while it is on its way.
#[must_use]
pub fn flushed(mut alerts: Vec<PostedAlert>, now_ms: TimestampMs) -> Vec<PostedAlert> {
    for alert in &mut alerts {
        alert.ends_at_ms = alert.ends_at_ms.filter(|end_ms| *end_ms <= now_ms);
    }
    alerts.sort_by(|a, b| compare_alerts(&a.labels, &b.labels));
    alerts
}

/// By job and instance; alerts without these labels come last.
#[must_use]
pub fn compare_alerts(a: &Labels, b: &Labels) -> Ordering {
    let by_label = |name: &str| match (a.get(name), b.get(name)) {
        (Some(a), Some(b)) => a.cmp(b),
        (a, b) => b.is_some().cmp(&a.is_some()),
    };
    by_label("job").then_with(|| by_label("instance")).then_with(|| compare_label_sets(a, b))
}

/// Alertmanager's order of groups: fewer labels come first, then the set that has a label which the other lacks comes last.
#[must_use]
pub fn compare_label_sets(a: &Labels, b: &Labels) -> Ordering {
    let different = a.iter().zip(b).find(|(a, b)| a != b);
    a.len().cmp(&b.len()).then_with(|| match different {
        Some(((name_a, a), (name_b, b))) => name_b.cmp(name_a).then_with(|| a.cmp(b)),
        None => Ordering::Equal,
    })
}

#[cfg(test)]
mod tests;
