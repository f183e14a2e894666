//! Alerts as records, and as they are sent to Alertmanagers.

use expect_test::expect;

use super::*;

fn alert() -> Alert {
    let labels = Labels::from_pairs([("alertname", "Disk \"full\""), ("ort", "Köln")]);
    Alert {
        annotations: BTreeMap::from([("summary".to_owned(), "99 %\nfull".to_owned())]),
        state: AlertState::Firing,
        value: f64::INFINITY,
        fired_at_ms: Some(1_700_000_060_000),
        generator_url: Arc::from("http://varve/graph?g0.expr=x&g0.tab=1"),
        ..Alert::pending(labels, 1_700_000_000_000)
    }
}

#[test]
fn its_record_is_json_that_people_can_read() {
    let record = serde_json::to_string_pretty(&alert()).unwrap();
    expect![[r#"
        {
          "labels": {
            "alertname": "Disk \"full\"",
            "ort": "Köln"
          },
          "annotations": {
            "summary": "99 %\nfull"
          },
          "state": "firing",
          "value": "inf",
          "activeAtMs": 1700000000000,
          "firedAtMs": 1700000060000,
          "generatorUrl": "http://varve/graph?g0.expr=x&g0.tab=1",
          "recordedAtMs": 1700000000000
        }"#]]
    .assert_eq(&record);
    assert_eq!(serde_json::from_str::<Alert>(&record).unwrap(), alert());
    let newer = record.replacen('{', "{\"of_a_later_version\": [],", 1);
    assert_eq!(serde_json::from_str::<Alert>(&newer).unwrap(), alert());
}

#[test]
fn people_are_told_of_what_fires_or_did() {
    let firing = alert();
    let pending = Alert::pending(firing.labels.clone(), 0);
    let ended = Alert {
        state: AlertState::Inactive,
        resolved_at_ms: Some(1_700_000_120_000),
        ..firing.clone()
    };
    let times = |alert: &Alert| alert.posted().map(|alert| (alert.starts_at_ms, alert.ends_at_ms));
    assert_eq!(times(&pending), None);
    assert_eq!(times(&firing), Some((1_700_000_060_000, None)));
    assert_eq!(times(&ended), Some((1_700_000_060_000, Some(1_700_000_120_000))));
}

#[test]
fn other_alertmanagers_hear_of_changes_at_once_and_of_the_rest_after_a_while() {
    let firing = Alert { fired_at_ms: Some(60_000), ..alert() };
    let ended = Alert { resolved_at_ms: Some(90_000), ..firing.clone() };
    let pending = Alert::pending(Labels::empty(), 0);
    for (alert, sent_at_ms, at_ms, is_due) in [
        (&pending, None, 90_000, false),
        (&firing, None, 60_000, true),
        (&firing, Some(60_000), 90_000, false),
        (&firing, Some(60_000), 120_000, true),
        (&firing, Some(30_000), 60_000, true),
        (&ended, Some(60_000), 90_000, true),
        (&ended, Some(90_000), 120_000, false),
        (&ended, Some(90_000), 150_000, true),
    ] {
        let case = format!("{:?}, sent at {sent_at_ms:?}, at {at_ms}", alert.resolved_at_ms);
        assert_eq!(alert.is_due(sent_at_ms, at_ms, 60_000), is_due, "{case}");
    }
}
