//! Compares the notifications of Varve with those of Prometheus: the n-th page or resolution of an alert with the n-th.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use anyhow::ensure;
use testkit::webhooks::ReceivedNotification;

use super::files::{INTERVAL, LOOKBACK_DELTA};

/// How much later than Prometheus' page Varve's may arrive.
const PAGE_DELAY_MAX: Duration = INTERVAL.saturating_mul(2);
/// The same for a resolution.
pub(super) const RESOLUTION_DELAY_MAX: Duration = PAGE_DELAY_MAX.saturating_add(LOOKBACK_DELTA);

/// The prefix of built-in alerts, which Prometheus does not have.
const BUILT_IN: &str = "Varve";

/// When each alert changed, in milliseconds: it fired at even positions, and resolved at odd ones.
#[derive(Debug, Default)]
pub(super) struct Timeline(BTreeMap<String, Vec<i64>>);

/// By how many milliseconds Varve was later than Prometheus.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Differences {
    pages_ms: Vec<i64>,
    resolutions_ms: Vec<i64>,
}

impl Timeline {
    /// Leaves out built-in alerts and repeated notifications.
    pub(super) fn new(notifications: &[ReceivedNotification]) -> Self {
        let mut alerts = BTreeMap::<String, Vec<i64>>::new();
        for ReceivedNotification { at_ms, body, .. } in notifications {
            let name = body["groupLabels"]["alertname"].as_str().unwrap_or_default();
            let changes = alerts.entry(name.to_owned()).or_default();
            if changes.len().is_multiple_of(2) == (body["status"] == "firing") {
                changes.push(*at_ms);
            }
        }
        alerts.retain(|name, _| !name.starts_with(BUILT_IN));
        Self(alerts)
    }

    pub(super) fn firing(&self) -> BTreeSet<String> {
        let firing = self.0.iter().filter(|(_, changes)| !changes.len().is_multiple_of(2));
        firing.map(|(name, _)| name.clone()).collect()
    }

    /// The changes of an alert from `since_ms` on: the time, and whether it is a page.
    fn changes(&self, name: &str, since_ms: i64) -> Vec<(i64, bool)> {
        let times = self.0.get(name).into_iter().flatten().copied();
        let changes = times.zip([true, false].into_iter().cycle());
        changes.filter(|(at_ms, _)| *at_ms >= since_ms).collect()
    }
}

impl fmt::Display for Differences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = |delays_ms: &[i64]| {
            let seconds = |ms: Option<&i64>| ms.map_or(0.0, |ms| *ms as f64 / 1e3);
            let (min, max) = (seconds(delays_ms.iter().min()), seconds(delays_ms.iter().max()));
            format!("{min:+5.1} to {max:+5.1} s")
        };
        let (pages, resolutions) = (self.pages_ms.as_slice(), self.resolutions_ms.as_slice());
        write!(f, "{:2} pages {}, ", pages.len(), range(pages))?;
        write!(f, "{:2} resolutions {}", resolutions.len(), range(resolutions))
    }
}

/// Fails if a notification of Varve is missing, late or false. The same alerts must have been firing at `since_ms`.
pub(super) fn compare(
    prometheus: &Timeline,
    varve: &Timeline,
    since_ms: i64,
) -> anyhow::Result<Differences> {
    let (mut differences, mut violations) = (Differences::default(), Vec::new());
    let kind = |is_page: bool| if is_page { "page" } else { "resolution" };
    for name in prometheus.0.keys().chain(varve.0.keys()).collect::<BTreeSet<_>>() {
        let (expected, sent) = (prometheus.changes(name, since_ms), varve.changes(name, since_ms));
        for (&(expected_ms, is_page), &(sent_ms, _)) in expected.iter().zip(&sent) {
            let (delays_ms, max) = if is_page {
                (&mut differences.pages_ms, PAGE_DELAY_MAX)
            } else {
                (&mut differences.resolutions_ms, RESOLUTION_DELAY_MAX)
            };
            let delay_ms = sent_ms - expected_ms;
            delays_ms.push(delay_ms);
            if delay_ms > i64::try_from(max.as_millis())? {
                violations.push(format!("{name}: a {} is {delay_ms} ms late", kind(is_page)));
            }
        }
        if let Some(&(_, is_page)) = expected.get(sent.len()) {
            violations.push(format!("{name}: a {} is missing", kind(is_page)));
        }
        if let Some(&(_, is_page)) = sent.get(expected.len()) {
            violations.push(format!("{name}: a {} is false", kind(is_page)));
        }
    }
    ensure!(violations.is_empty(), "{} ({differences})", violations.join("; "));
    Ok(differences)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// From words such as `A+3` and `A-9`: alert `A` fires at second 3, and resolves at second 9.
    fn timeline(words: &str) -> Timeline {
        let notification = |word: &str| {
            let (name, second) = word.split_once(['+', '-']).unwrap();
            let status = if word.contains('+') { "firing" } else { "resolved" };
            ReceivedNotification {
                at_ms: second.parse::<i64>().unwrap() * 1_000,
                path: String::new(),
                key: String::new(),
                body: json!({"status": status, "groupLabels": {"alertname": name}}),
            }
        };
        Timeline::new(&words.split_whitespace().map(notification).collect::<Vec<_>>())
    }

    /// Judges from second 10 on.
    fn judge(prometheus: &str, varve: &str) -> anyhow::Result<Differences> {
        compare(&timeline(prometheus), &timeline(varve), 10_000)
    }

    #[test]
    fn a_page_may_be_two_intervals_late_and_a_resolution_one_lookback_delta_more() {
        let differences = judge("A+20 A-30 A+70", "A+24 A-54 A+61").unwrap();
        let expected = Differences { pages_ms: vec![4_000, -9_000], resolutions_ms: vec![24_000] };
        assert_eq!(differences, expected);
        let line = " 2 pages  -9.0 to  +4.0 s,  1 resolutions +24.0 to +24.0 s";
        assert_eq!(differences.to_string(), line);
    }

    #[test]
    fn repetitions_built_in_alerts_and_the_start_are_not_compared() {
        let varve = "B+1 B-3 A+9 A+20 VarveQuorumLost+25 A-30 A-31 C+40";
        assert!(judge("A+1 A-30 C+40", varve).is_ok());
        assert_eq!(Vec::from_iter(timeline(varve).firing()), ["C"]);
    }

    #[test]
    fn late_missing_and_false_notifications_are_violations() {
        for (prometheus, varve, violation) in [
            ("A+20", "A+25", "A: a page is 5000 ms late"),
            ("A+20 A-30", "A+20 A-55", "A: a resolution is 25000 ms late"),
            ("A+20", "", "A: a page is missing"),
            ("A+20 A-30 A+40", "A+20 A+40", "A: a resolution is missing"),
            ("", "Spike+20 Spike-30", "Spike: a page is false"),
            ("A+1", "A+1 A-30 A+40", "A: a resolution is false"),
        ] {
            let error = judge(prometheus, varve).unwrap_err().to_string();
            assert_eq!(error.split_once(" (").unwrap().0, violation);
        }
    }
}
