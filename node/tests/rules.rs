//! What a user sees of rules first, with a real process and a prometheus.yml as people have it.

#[path = "rules/backfill.rs"]
mod backfill;
#[path = "rules/check.rs"]
mod check;
#[path = "rules/teams.rs"]
mod teams;

use std::fs;
use std::path::Path;

use serde_json::Value as Json;
use testkit::clock::now_ms;
use testkit::varve::Varve;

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
    let node = Varve::new(folder).with_configuration("rule_files: [rules.yml]\n");
    node.with_variable("VARVE_WEB_ENABLE_LIFECYCLE", "true").started()
}

/// The alert, once it is in a state.
fn await_alert(node: &Varve, state: &str) -> Json {
    let client = node.client();
    node.await_for("the alert", || {
        let alerts: Json = client.data("/api/v1/alerts", &[]).ok()?;
        let alert = alerts["alerts"].as_array()?.first()?.clone();
        (alert["state"] == state).then_some(alert)
    })
}

fn await_series(node: &Varve, query: &str) -> String {
    let client = node.client();
    node.await_for(query, || client.vector(query, now_ms()).ok()?.pop()).value.1
}

fn reload(node: &Varve) -> (u16, String) {
    node.client().post("/-/reload").expect("the node responds")
}

#[test]
#[ignore = "slow"]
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
