//! Groups with `sources: all`.

use cluster::records::Records;
use serde_json::{Value, json};

use crate::records::packed::unpack;
use crate::testing::RulerSite;

const DOWN: &str = "{alert: Down, expr: up == 0, labels: {team: a}, annotations: {summary: down}}";

fn global_rules() -> String {
    format!("groups: [{{name: g, sources: all, rules: [{DOWN}]}}]")
}

/// A ruler whose alert fires, and would end at its next evaluation.
async fn firing() -> RulerSite {
    let site = RulerSite::start(&global_rules());
    site.samples.add("up a", 0, 100, 0.0);
    site.at(100).await;
    site.samples.add("up a", 100, 3000, 1.0);
    site
}

async fn health_and_state(site: &RulerSite) -> Value {
    let rules = site.get("/api/v1/rules").await;
    let rule = &rules["groups"][0]["rules"][0];
    json!([rule["health"], rule["state"]])
}

#[tokio::test(start_paused = true)]
async fn an_alert_is_not_resolved_until_the_sources_respond() {
    let site = firing().await;
    *site.samples.sources_hang.lock() = true;
    site.at(1500).await;
    assert_eq!(health_and_state(&site).await, json!(["err", "firing"]));
    *site.samples.sources_hang.lock() = false;
    site.at(1700).await;
    assert_eq!(health_and_state(&site).await, json!(["ok", "inactive"]));
}

#[tokio::test(start_paused = true)]
async fn sources_that_hang_do_not_delay_other_groups() {
    let global = (0..40).map(|i| format!("{{name: g{i}, sources: all, rules: [{DOWN}]}}"));
    let global = global.collect::<Vec<_>>().join(", ");
    let site = RulerSite::start(&format!("groups: [{global}, {{name: g, rules: [{DOWN}]}}]"));
    *site.samples.sources_hang.lock() = true;
    site.samples.add("up a", 600, 900, 0.0);
    site.at(640).await;
    assert_eq!(site.keys("alert/").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_group_that_earlier_versions_read_keeps_its_alerts() {
    let site = firing().await;
    let stored = site.records.read("unit/rules/").await.unwrap();
    let record: Value = unpack(&stored.records[0].value).unwrap();
    let group: Value = config::yaml::read(record["yaml"].as_str().unwrap()).unwrap();
    assert_eq!(group.get("sources"), None);
    let earlier = site.restart(&json!({ "groups": [group] }).to_string());
    earlier.at(1500).await;
    assert_eq!(health_and_state(&earlier).await, json!(["err", "firing"]));
    let upgraded = earlier.restart(&global_rules());
    // The restart keeps the alert for one lookback delta.
    upgraded.at(1900).await;
    assert_eq!(health_and_state(&upgraded).await, json!(["ok", "inactive"]));
}

#[tokio::test(start_paused = true)]
async fn a_failed_query_in_a_template_does_not_change_the_identity_of_an_alert() {
    // From the value 2 on, the template has a query that times out.
    let template = r#"a{{ if gt $value 1.5 }}{{ query "max_over_time(up[30d])" }}{{ end }}"#;
    let all = "sources: all,";
    for (sources, key, health) in
        [("", "labels", "err"), (all, "labels", "err"), (all, "annotations", "ok")]
    {
        let rule = format!("{{alert: Up, expr: up, {key}: {{team: '{template}'}}}}");
        let site = RulerSite::start(&format!("groups: [{{name: g, {sources} rules: [{rule}]}}]"));
        site.samples.add("up a", 0, 110, 1.0);
        site.samples.add("up a", 120, 900, 2.0);
        site.at(100).await;
        let alerts = site.keys("alert/").await;
        assert_eq!(alerts.len(), 1);
        site.at(600).await;
        assert_eq!(health_and_state(&site).await, json!([health, "firing"]), "{key}");
        assert_eq!(site.keys("alert/").await, alerts, "{key}");
    }
}
