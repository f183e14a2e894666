//! Which alerts keep firing because of an outage of Varve itself: an implicit `keep_firing_for`.
//!
//! An alert that was firing when Varve stopped or could not store samples may have left the result of its rule only
//! because samples are missing. An outage never delays an alert.

use model::{Labels, TimestampMs};

use crate::alert::ALERT_NAME;

/// The usual names of the alert that always fires, for a dead man's switch.
const WATCHDOGS: [&str; 2] = ["Watchdog", "DeadMansSwitch"];

/// The latest outage, which may be ongoing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastOutage {
    /// Its last moment so far.
    pub until_ms: TimestampMs,
    /// How long scrapes and senders have to resume after it: `--query.lookback-delta`.
    pub lookback_ms: i64,
    /// The longest time that an alert is kept without a result: `--rules.alert.for-outage-tolerance`.
    pub tolerance_ms: i64,
}

impl LastOutage {
    /// Whether an alert keeps firing at `at_ms` that fired at `fired_at_ms`, and has had no result since `since_ms`.
    #[must_use]
    pub fn keeps(
        self,
        labels: &Labels,
        fired_at_ms: TimestampMs,
        since_ms: TimestampMs,
        at_ms: TimestampMs,
    ) -> bool {
        fired_at_ms <= self.until_ms
            && at_ms - self.until_ms < self.lookback_ms
            && at_ms - since_ms < self.tolerance_ms
            && !is_watchdog(labels)
    }
}

/// Whether an alert says that alerting works.
#[must_use]
pub fn is_watchdog(labels: &Labels) -> bool {
    labels.get(ALERT_NAME).is_some_and(|name| WATCHDOGS.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_earlier_alerts_are_kept_and_only_within_both_limits() {
        let outage = LastOutage { until_ms: 4_000, lookback_ms: 300, tolerance_ms: 3_600 };
        for (name, fired_at_ms, since_ms, at_ms, is_kept) in [
            ("Down", 4_000, 4_100, 4_299, true),
            ("Down", 4_001, 4_100, 4_299, false),
            ("Down", 0, 4_100, 4_300, false),
            ("Down", 0, 401, 4_000, true),
            ("Down", 0, 400, 4_000, false),
            ("Watchdog", 0, 4_000, 4_000, false),
            ("DeadMansSwitch", 0, 4_000, 4_000, false),
        ] {
            let labels = Labels::from_pairs([(ALERT_NAME, name)]);
            let found = outage.keeps(&labels, fired_at_ms, since_ms, at_ms);
            assert_eq!(found, is_kept, "{name} {fired_at_ms} {since_ms} {at_ms}");
        }
    }
}
