//! The rules of one team do not cost another team its alerts.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use testkit::clock::now_ms;
use testkit::samples::series;
use testkit::varve::Varve;
use testkit::webhooks::WebhookSink;

/// The token of each login is its name.
const LOGINS: &str = "logins:
- {name: tenant, token_sha256: e9da86d351cf9a7642d8c50195c3f466220911a15c177809bd1161a51e8c5f24, tenants: [a], rights: [cluster]}
- {name: operator, token_sha256: 06e55b633481f7bb072957eabcf110c972e86691c3cfedabe088024bffe42f23, all_tenants: true, rights: [cluster, read, rules]}
";

/// A node with a group for each of `rules`, and one for the alert `Outage`.
fn with_rules(folder: &Path, mut rules: Vec<Value>) -> Varve {
    rules.push(json!({"alert": "Outage", "expr": "outage"}));
    let groups = rules.iter().enumerate();
    let groups: Vec<Value> = groups
        .map(|(i, rule)| json!({"name": format!("g{i}"), "interval": "500ms", "rules": [rule]}))
        .collect();
    let text = json!({ "groups": groups }).to_string();
    fs::write(folder.join("rules.yml"), text).expect("the folder is writable");
    Varve::new(folder).with_configuration("rule_files: [rules.yml]\n")
}

fn write(node: &Varve, name: &str, count: usize) {
    let times_ms = [now_ms()];
    let all = (0..count).map(|i| series(&[("__name__", name), ("pod", &i.to_string())], times_ms));
    let (status, text) = node.write(all.collect());
    assert!(status < 300, "{text}");
}

/// Waits until the dispatcher has `count` alerts with this name.
fn await_alerts(node: &Varve, name: &str, count: usize) {
    let label = format!(r#""alertname":"{name}""#);
    node.await_that(name, || node.get("/api/v2/alerts").1.matches(&label).count() == count);
}

#[test]
#[ignore = "slow"]
fn an_alert_fires_while_slow_rules_occupy_all_regular_turns() {
    let folder = tempfile::tempdir().expect("there is room");
    // The ranges are short, because rules that may read the archive get only half of the turns.
    let slow = "max_over_time(quantile_over_time(0.9, sin(vector(time()))[1h:15ms])[1h:15ms]) < 0";
    let node = with_rules(folder.path(), vec![json!({"alert": "Slow", "expr": slow}); 6]);
    let mut node = node.with_variable("VARVE_QUERY_TIMEOUT", "1h").started();
    // Each round needs another evaluation, so all slow groups have begun before the last one.
    for count in 1..=3 {
        write(&node, "outage", count);
        await_alerts(&node, "Outage", count);
    }
    let rules = node.get("/api/v1/rules").1;
    assert_eq!(rules.matches(r#""health":"unknown""#).count(), 6, "{rules}");
    node.kill();
}

#[test]
fn only_the_rule_whose_alerts_exceed_the_memory_fails() {
    let folder = tempfile::tempdir().expect("there is room");
    let rule = json!({"alert": "Storm", "expr": "storm", "annotations": {"a": "x".repeat(40_000)}});
    let node = with_rules(folder.path(), vec![rule]);
    let node = node.with_variable("VARVE_INGESTER_MEMORY_LIMIT", "1GiB").started();
    write(&node, "storm", 1);
    await_alerts(&node, "Storm", 1);
    write(&node, "storm", 700);
    node.await_text("700 alerts do not fit", || node.get("/api/v1/rules?exclude_alerts=true").1);
    write(&node, "outage", 1);
    await_alerts(&node, "Outage", 1);
    await_alerts(&node, "VarveAlertsRefused", 1);
    node.await_status("the rule Storm");
    assert!(node.get("/api/v2/alerts").1.contains(r#""alertname":"Storm""#));
}

#[test]
fn a_rule_at_the_configured_limit_leaves_room_for_a_small_one() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = with_rules(folder.path(), vec![json!({"alert": "Storm", "expr": "storm"})]);
    let node = node.with_variable("VARVE_LIMITS_ALERTS_MAX", "20").started();
    write(&node, "storm", 20);
    await_alerts(&node, "Storm", 20);
    write(&node, "storm", 21);
    write(&node, "outage", 1);
    await_alerts(&node, "Outage", 1);
    await_alerts(&node, "VarveAlertsRefused", 1);
    await_alerts(&node, "Storm", 20);
}

#[test]
fn a_tenant_without_receivers_is_named_only_to_logins_that_may_see_it() {
    let folder = tempfile::tempdir().expect("there is room");
    let sink = WebhookSink::start().expect("a port is free");
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).expect("the folder is writable");
        path.display().to_string()
    };
    let config = json!({
        "route": {"receiver": "sink", "group_wait": "0s"},
        "receivers": [{"name": "sink", "webhook_configs": [{"url": sink.url}]}],
    });
    let node = Varve::new(folder.path())
        .with_variable("VARVE_TENANCY_ENABLED", "true")
        .with_variable("VARVE_WEB_LOGINS_FILE", &file("logins.yml", LOGINS))
        .with_variable(
            "VARVE_ALERTMANAGER_CONFIG_FILE",
            &file("alertmanager.yml", &config.to_string()),
        )
        .started();
    let as_shop = "Authorization: Bearer operator\r\nX-Scope-OrgID: shop\r\n";
    let group = b"{name: g, interval: 1s, rules: [{alert: Sale, expr: vector(1)}]}";
    node.await_that("the upload", || {
        node.request("POST /config/v1/rules/a", as_shop, group).status == 202
    });
    let status = |login: &str| {
        let header = format!("Authorization: Bearer {login}\r\n");
        node.request("GET /api/v1/status/cluster", &header, b"").text()
    };
    node.await_text("affected tenants: shop", || status("operator"));
    let restricted = status("tenant");
    assert!(restricted.contains("notifications_undelivered"), "{restricted}");
    assert!(!restricted.contains("shop"), "{restricted}");
    let rules = node.request("GET /api/v1/rules", as_shop, b"").text();
    assert!(
        rules.contains("receivers are missing") && rules.contains("affected tenants: "),
        "{rules}"
    );
    assert!(!sink.received().iter().any(|it| it.is_about("alertname", "Sale")));
}
