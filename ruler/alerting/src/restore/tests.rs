//! Tables of what becomes of `for` after a time without evaluations.

use model::sample::stale_nan;

use super::*;
use crate::group::Rule;
use crate::rule_file::{RuleFile, RuleFileOptions};

const MINUTE_MS: i64 = 60_000;
const GRACE_PERIOD: Duration = Duration::from_secs(10 * 60);

fn rule(for_minutes: u32) -> AlertingRule {
    let text = format!(
        "groups: [{{name: g, rules: [{{alert: A, expr: x, for: {for_minutes}m, \
         labels: {{severity: page, job: '{{{{ $labels.x }}}}'}}}}]}}]"
    );
    let file = RuleFile::read("rules.yml", &text, &RuleFileOptions::default()).unwrap();
    let Rule::Alerting(rule) = &file.groups[0].rules[0] else { unreachable!() };
    rule.clone()
}

#[test]
fn the_series_of_a_rule_are_found_by_what_all_its_alerts_have() {
    let selector = restoring_selector(&rule(10), GRACE_PERIOD);
    let expected = r#"{__name__="ALERTS_FOR_STATE", alertname="A", severity="page"}"#;
    assert_eq!(selector.as_deref(), Some(expected));
    assert_eq!(restoring_selector(&rule(9), GRACE_PERIOD), None);
}

/// Since which minute an alert is active that became so in minute 100, was seen for the last time in minute 105, and is
/// in the result again in minute 120.
fn restored(for_minutes: u32, last_value: f64) -> i64 {
    let labels = Labels::from_pairs([(ALERT_NAME, "A"), ("job", "api")]);
    let (now_ms, alert) = (120 * MINUTE_MS, Alert::pending(labels.clone(), 120 * MINUTE_MS));
    let mut alerts = BTreeMap::from([(alert.fingerprint(), alert)]);
    let series = |name: &str, job: &str| {
        Labels::from_pairs([(METRIC_NAME, name), (ALERT_NAME, "A"), ("job", job)])
    };
    let last = Sample { timestamp_ms: 105 * MINUTE_MS, value: last_value };
    let last_samples =
        [(series(ALERTS_FOR_STATE, "other"), last), (series(ALERTS_FOR_STATE, "api"), last)];
    let rule = rule(for_minutes);
    let changed = restore_active_since(&rule, GRACE_PERIOD, &mut alerts, &last_samples, now_ms);
    let (fingerprint, alert) = alerts.pop_first().unwrap();
    assert_eq!(changed == [fingerprint], alert.active_at_ms != now_ms);
    alert.active_at_ms / MINUTE_MS
}

#[test]
fn the_time_without_evaluations_does_not_count() {
    let since = 100.0 * 60.0;
    for (for_minutes, last_value, expected) in [
        // 25 minutes are left, as before the 15 minutes without evaluations.
        (30, since, 115),
        // 9 minutes were left: there are 10 now.
        (14, since, 120 + 10 - 14),
        // It was firing.
        (5, since, 100),
        (30, stale_nan(), 120),
        (30, f64::NAN, 120),
    ] {
        let seen = restored(for_minutes, last_value);
        assert_eq!(seen, expected, "for {for_minutes}m, last value {last_value}");
    }
}
