//! Restores since when alerts are active from the series that they left ([`ALERTS_FOR_STATE`]).
//!
//! Only needed where an alert has no record: after a move from a Prometheus, or when records are lost. The time without
//! evaluations does not count for the rule's `for`, and an alert that would fire soon gets a grace period, in which its
//! series may still leave the result.

use std::collections::BTreeMap;
use std::time::Duration;

use model::labels::METRIC_NAME;
use model::sample::is_stale;
use model::time::millis;
use model::{Labels, Sample, TimestampMs};

use crate::alert::{ALERT_NAME, ALERTS_FOR_STATE, Alert, AlertState};
use crate::group::AlertingRule;
use crate::posted_alert::Fingerprint;

/// A selector of the series to restore a rule's alerts from; `None` if there is nothing to restore: alerts whose `for`
/// is shorter than the grace period are as fast without.
#[must_use]
pub fn restoring_selector(rule: &AlertingRule, grace_period: Duration) -> Option<String> {
    let texts = rule.labels.iter();
    let labels = texts.filter_map(|(name, text)| Some((name.as_str(), text.literal()?)));
    let own = [(METRIC_NAME, ALERTS_FOR_STATE), (ALERT_NAME, rule.name.as_str())];
    (rule.for_duration >= grace_period).then(|| Labels::from_pairs(labels.chain(own)).to_string())
}

/// Has alerts be active since when the last samples of their series say, and returns which ones. Call it at `now_ms`,
/// once the rule has been evaluated. `last_samples` may end with stale markers: these alerts had ended.
pub fn restore_active_since(
    rule: &AlertingRule,
    grace_period: Duration,
    alerts: &mut BTreeMap<Fingerprint, Alert>,
    last_samples: &[(Labels, Sample)],
    now_ms: TimestampMs,
) -> Vec<Fingerprint> {
    let [for_ms, grace_ms] = [rule.for_duration, grace_period].map(millis);
    let mut restored = vec![];
    for (series, last) in last_samples {
        let fingerprint = Fingerprint::of(&series.retain(|name| name != METRIC_NAME));
        let alert = alerts.get_mut(&fingerprint);
        let Some(alert) = alert.filter(|alert| alert.state != AlertState::Inactive) else {
            continue;
        };
        if is_stale(last.value) || !last.value.is_finite() {
            continue;
        }
        let active_at_ms = milliseconds(last.value);
        let left_ms = for_ms.saturating_sub(last.timestamp_ms.saturating_sub(active_at_ms));
        alert.active_at_ms = match left_ms {
            // It was firing, and does again at the next evaluation.
            ..=0 => active_at_ms,
            _ if left_ms < grace_ms => now_ms.saturating_add(grace_ms).saturating_sub(for_ms),
            _ => active_at_ms.saturating_add(now_ms.saturating_sub(last.timestamp_ms)),
        };
        restored.push(fingerprint);
    }
    restored
}

/// Of seconds since 1970.
#[expect(clippy::cast_possible_truncation, reason = "beyond the range it is the nearest number")]
fn milliseconds(seconds: f64) -> TimestampMs {
    (seconds * 1000.0) as i64
}

#[cfg(test)]
mod tests;
