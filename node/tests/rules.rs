//! What a user sees of rules first, with a real process and a prometheus.yml as people have it.

#![expect(clippy::panic, reason = "a node that misbehaves fails the test, with its log")]

#[path = "rules/backfill.rs"]
mod backfill;
#[path = "rules/check.rs"]
mod check;

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value as Json;
use testkit::clock::now_ms;
use testkit::varve::Varve;
use testkit::wait::await_for;

const TIMEOUT: Duration = Duration::from_secs(120);

const RULES: &str = "
groups:
- name: node
  interval: 1s
  rules:
  - record: answer:doubled
    expr: vector(42) * 2
  - alert: TooMuch
    expr: answer:doubled > 80
    for: 2s
    labels: {severity: page}
    annotations: {summary: 'It is {{ $value }}'}
";

/// One more rule, which a reload adds.
const MORE: &str = "
- name: more
  interval: 1s
  rules: [{record: one, expr: vector(1)}]
";

fn start(folder: &Path) -> Varve {
    fs::write(folder.join("rules.yml"), RULES).expect("the folder is writable");
    let path = folder.join("prometheus.yml");
    fs::write(&path, "rule_files: [rules.yml]\n").expect("the folder is writable");
    let node = Varve::new(folder);
    let mut node = node
        .with_variable("VARVE_CONFIG_FILE", &path.display().to_string())
        .with_variable("VARVE_WEB_ENABLE_LIFECYCLE", "true");
    node.start();
    node
}

/// The alert, once it is in a state.
fn await_alert(node: &Varve, state: &str) -> Json {
    let client = node.client();
    let alert = await_for("the alert", TIMEOUT, || {
        let alerts: Json = client.data("/api/v1/alerts", &[]).ok()?;
        let alert = alerts["alerts"].as_array()?.first()?.clone();
        (alert["state"] == state).then_some(alert)
    });
    alert.unwrap_or_else(|| panic!("no alert is {state}:\n{}", node.log()))
}

fn await_series(node: &Varve, query: &str) -> String {
    let client = node.client();
    let series = await_for(query, TIMEOUT, || client.vector(query, now_ms()).ok()?.pop());
    series.unwrap_or_else(|| panic!("{query} is nothing:\n{}", node.log())).value.1
}

fn reload(node: &Varve) -> (u16, String) {
    let agent: ureq::Agent =
        ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let mut answer =
        agent.post(format!("{}/-/reload", node.url())).send_empty().expect("it answers");
    let text = answer.body_mut().read_to_string().expect("a text");
    (answer.status().as_u16(), text)
}

#[test]
fn rules_record_and_alert_and_a_restart_forgets_nothing() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = start(folder.path());
    assert_eq!(await_series(&node, "answer:doubled"), "84");
    let firing = await_alert(&node, "firing");
    assert_eq!(firing["annotations"]["summary"], "It is 84");
    await_series(&node, r#"ALERTS{alertname="TooMuch", alertstate="firing", severity="page"}"#);

    node.kill();
    node.start();
    let after = await_alert(&node, "firing");
    assert_eq!(after["activeAt"], firing["activeAt"], "it has been active all the time");
    node.stop();
}

#[test]
fn a_reload_adds_rules_and_refuses_mistakes() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = start(folder.path());
    await_series(&node, "answer:doubled");
    let path = folder.path().join("rules.yml");
    let broken =
        format!("{RULES}{MORE}").replace("vector(1)", "vector(").replace("for: 2s", "for: 2");
    fs::write(&path, broken).expect("the folder is writable");
    let (status, text) = reload(&node);
    assert_eq!(status, 500, "{text}");
    assert!(text.starts_with("failed to reload config: "), "{text}");
    assert!(text.contains("could not parse expression") && text.contains("write 2s"), "{text}");

    fs::write(&path, format!("{RULES}{MORE}")).expect("the folder is writable");
    assert_eq!(reload(&node), (200, String::new()));
    assert_eq!(await_series(&node, "one"), "1");
    node.stop();
}
