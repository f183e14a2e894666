//! The cases of Prometheus' compliance suite for alert generators, with a clock of their own instead of an hour.

use std::collections::BTreeMap;

use model::time::format_duration;

use super::simulation::Simulation;
use crate::posted_alert::Fingerprint;

const RULES: &str = include_str!("compliance.yml");

const SERIES: &str = r#"
load 15s
  alert_generator_test_suite{alertname="NewAlerts_OrderCheck_Rule1", rulegroup="NewAlerts_OrderCheck", variant="one"} 1x7 11x64 9x20
  alert_generator_test_suite{alertname="NewAlerts_OrderCheck_Rule1", rulegroup="NewAlerts_OrderCheck", variant="two"} 1x31 11x32 9x20
  alert_generator_test_suite{alertname="PendingAndFiringAndResolved_SimpleAlert", rulegroup="PendingAndFiringAndResolved"} 3 5x2 9x3 11x12 15x31 19x15 9x19 15x44 8x15
  alert_generator_test_suite{alertname="PendingAndResolved_AlwaysInactive_PendingAlert", rulegroup="PendingAndResolved_AlwaysInactive"} 3 5x2 9x3 11x10 9
  alert_generator_test_suite{alertname="PendingAndResolved_AlwaysInactive_InactiveAlert", rulegroup="PendingAndResolved_AlwaysInactive"} 3 5x2 9x3 11x10 9
  alert_generator_test_suite{alertname="ZeroFor_SmallFor_ZeroFor", rulegroup="ZeroFor_SmallFor"} 3 5x2 9x3 15x12 9x71 11x12 9
  alert_generator_test_suite{alertname="ZeroFor_SmallFor_SmallFor", rulegroup="ZeroFor_SmallFor"} 3 5x2 9x3 15x12 9x71 11x12 9
  alert_generator_test_suite{rulegroup="ZeroFor_SmallFor", for="template", id="101", __value__="val1"} 1x27 2x200
  alert_generator_test_suite{rulegroup="ZeroFor_SmallFor", for="template", id="102", __value__="val2"} 2x27 4x200
  alert_generator_test_suite{rulegroup="ZeroFor_SmallFor", for="template", id="103", __value__="val3"} 3x27 6x200
"#;

const INTERVAL_MS: i64 = 30_000;
const RESEND_DELAY_MS: i64 = 60_000;
const END_MS: i64 = 55 * 60_000;

fn instants() -> impl Iterator<Item = i64> {
    (0..=END_MS / INTERVAL_MS).map(|i| i * INTERVAL_MS)
}

/// The part of an alert's name that its group does not have, and its variant.
fn short(line: &str) -> String {
    let value = |name: &str| {
        let rest = line.split_once(&format!("{name}=\""))?.1;
        rest.split_once('"').map(|(value, _)| value)
    };
    let name = value("alertname").unwrap().rsplit('_').next().unwrap();
    let variant = value("variant").map(|variant| format!("/{variant}")).unwrap_or_default();
    format!("{name}{variant} {}", line.rsplit(' ').next().unwrap())
}

#[test]
fn alerts_change_their_states_when_the_suite_expects_it() {
    let mut simulation = Simulation::new(RULES, SERIES);
    let mut seen = vec![];
    for at_ms in instants() {
        let changes = simulation.evaluate(at_ms).unwrap();
        if !changes.is_empty() {
            let changes: Vec<_> = changes.iter().map(|line| short(line)).collect();
            seen.push(format!("{}: {}", format_duration(at_ms), changes.join(", ")));
        }
    }
    let expected = [
        "2m: Rule1/one pending, SimpleAlert pending, PendingAlert pending, ZeroFor firing, SmallFor pending",
        "2m30s: SmallFor firing",
        "5m: Rule1/one firing, PendingAlert inactive",
        "5m30s: ZeroFor inactive, SmallFor inactive",
        "8m: Rule1/two pending, SimpleAlert firing",
        "11m: Rule1/two firing, Rule2 firing",
        "16m30s: Rule1/two inactive, Rule2 inactive",
        "17m30s: SimpleAlert inactive",
        "18m30s: Rule1/one inactive",
        "22m30s: SimpleAlert pending",
        "23m30s: ZeroFor firing",
        "26m30s: ZeroFor inactive",
        "28m30s: SimpleAlert firing",
        "33m30s: SimpleAlert inactive",
    ];
    assert_eq!(seen, expected);
}

#[test]
fn templates_say_what_the_suite_expects() {
    let mut simulation = Simulation::new(RULES, SERIES);
    instants().take_while(|at_ms| *at_ms <= 11 * 60_000).for_each(|at_ms| {
        simulation.evaluate(at_ms).unwrap();
        let annotations = |rule: &str| {
            let alerts = simulation.active(rule);
            alerts.first().map(|alert| alert.annotations.clone()).unwrap_or_default()
        };
        if at_ms == 3 * 60_000 {
            let zero_for = annotations("ZeroFor_SmallFor_ZeroFor");
            let expected = "1.049M 1Mi 2m 15s 95.9% 2022-01-25 12:36:43 +0000 UTC";
            assert_eq!(zero_for["template_test"], expected);
            let expected = "Args are: foo bar 99. first_id:101,101:1,102:2,103:3,";
            assert_eq!(zero_for["template_query_test"], expected);
            let small_for = annotations("ZeroFor_SmallFor_SmallFor");
            let expected =
                "This Part IS TESTING the strings. ::1 127.0.0.1. 7815. replaced text. .";
            assert_eq!(small_for["template_test"], expected);
        }
        if at_ms == 11 * 60_000 {
            let rule2 = annotations("NewAlerts_OrderCheck_Rule2");
            let expected =
                "Based on ALERTS. Old alertname was NewAlerts_OrderCheck_Rule1. foo was bar.";
            assert_eq!(rule2["description"], expected);
        }
    });
}

/// What other Alertmanagers hear of `SimpleAlert`: when, what the summary says, and whether it has ended.
#[test]
fn alerts_are_sent_again_every_minute_and_for_15_minutes_after_their_end() {
    let mut simulation = Simulation::new(RULES, SERIES);
    let (mut sent_at_ms, mut sent) = (BTreeMap::<Fingerprint, i64>::new(), vec![]);
    for at_ms in instants() {
        simulation.evaluate(at_ms).unwrap();
        for state in simulation.rules.values() {
            for (fingerprint, alert) in &state.alerts {
                let last_ms = sent_at_ms.get(fingerprint).copied();
                if !alert.is_due(last_ms, at_ms, RESEND_DELAY_MS) {
                    continue;
                }
                sent_at_ms.insert(*fingerprint, at_ms);
                let alert = alert.posted().unwrap();
                let name = alert.labels.get("alertname").unwrap();
                assert!(!name.contains("AlwaysInactive"), "{name} never fires");
                if name.ends_with("SimpleAlert") {
                    let summary = alert.annotations.get("summary").unwrap().to_owned();
                    sent.push((at_ms, summary, alert.starts_at_ms, alert.ends_at_ms));
                }
            }
        }
    }
    // Times are numbers of evaluations.
    let firing = |times: std::ops::Range<i64>, value: &str, started: i64| -> Vec<_> {
        let summary = format!("The value is {value} {value}");
        let sent = times.step_by(2).map(|at| at * INTERVAL_MS);
        sent.map(|at_ms| (at_ms, summary.clone(), started * INTERVAL_MS, None)).collect()
    };
    let first = [firing(16..27, "15", 16), firing(28..35, "19", 16)].concat();
    assert_eq!(sent[..first.len()], first);
    let ended = sent.iter().filter(|(.., ends_at_ms)| ends_at_ms.is_some());
    let ended: Vec<_> = ended.map(|(at_ms, ..)| at_ms / INTERVAL_MS).collect();
    assert_eq!(ended[..3], [35, 37, 39], "at once, and again");
    assert_eq!(ended.last(), Some(&(67 + 30)), "15 minutes after the second end");
    let second = firing(57..67, "15", 57);
    let again = sent.iter().position(|(at_ms, ..)| *at_ms == 57 * INTERVAL_MS).unwrap();
    assert_eq!(sent[again..again + second.len()], second);
}
