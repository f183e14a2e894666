//! Editing as Mimir's clients do it.

use std::sync::Arc;

use chassis::limits::{LimitsTable, TenantLimits};

use crate::testing::RulerSite;

const OF_FILE: &str = "groups: [{name: g, rules: [{record: a, expr: vector(1)}]}]";

const GROUP: &str = "name: x/y\nrules:\n- {alert: Always, expr: vector(1)}\n";

#[tokio::test(start_paused = true)]
async fn a_group_holds_once_it_is_answered() {
    let site = RulerSite::start("groups: []");
    let (status, all) = site.ask("GET", "/config/v1/rules", "").await;
    assert_eq!((status, all.trim()), (200, "{}"));
    let done = r#"{"status":"success","data":null,"errorType":"","error":""}"#;
    let set = site.ask("POST", "/config/v1/rules/my%2Fteam", GROUP).await;
    assert_eq!(set, (202, done.to_owned()));
    let (status, all) = site.ask("GET", "/config/v1/rules", "").await;
    assert!(status == 200 && all.starts_with("my/team:\n") && all.contains("Always"), "{all}");
    let (status, group) = site.ask("GET", "/config/v1/rules/my%2Fteam/x%2Fy", "").await;
    assert!(status == 200 && group.starts_with("name: x/y\n"), "{group}");
    site.at(40).await;
    assert_eq!(site.get("/api/v1/alerts").await["alerts"][0]["state"], "firing");

    let deleted = site.ask("DELETE", "/config/v1/rules/my%2Fteam/x%2Fy", "").await;
    assert_eq!(deleted, (202, done.to_owned()));
    for (path, expected) in [
        ("/config/v1/rules/my%2Fteam/x%2Fy", "group does not exist\n"),
        ("/config/v1/rules/my%2Fteam", "group namespace does not exist\n"),
    ] {
        assert_eq!(site.ask("DELETE", path, "").await, (404, expected.to_owned()));
    }
}

#[tokio::test(start_paused = true)]
async fn groups_of_files_can_only_be_read() {
    let site = RulerSite::start(OF_FILE);
    site.at(1).await;
    let file = "/config/v1/rules/%2Fetc%2Frules.yml";
    assert_eq!(site.ask("GET", file, "").await.0, 200);
    let group = "name: g\nrules: []\n";
    for (method, path) in [("POST", file), ("DELETE", file), ("DELETE", &format!("{file}/g"))] {
        let (status, text) = site.ask(method, path, group).await;
        assert!(
            status == 409 && text.contains("/etc/rules.yml"),
            "{method} {path}: {status} {text}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn all_mistakes_are_told() {
    let site = RulerSite::start("groups: []");
    let group = "name: a\nrules: [{record: a, expr: 'sum('}, {alert: b}]\n";
    let (status, text) = site.ask("POST", "/config/v1/rules/a", group).await;
    assert_eq!(status, 400);
    for expected in ["could not parse expression", "field 'expr' must be set in rule", ", "] {
        assert!(text.contains(expected), "{text}");
    }
    let (status, _) = site.ask("POST", "/config/v1/rules/a", "[").await;
    assert_eq!(status, 400);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_has_no_more_and_no_larger_groups_than_it_may_have() {
    let site = RulerSite::start(OF_FILE);
    site.at(1).await;
    let own = TenantLimits {
        ruler_max_rules_per_rule_group: 1,
        ruler_max_rule_groups_per_tenant: 1,
        ..TenantLimits::default()
    };
    let limits = site.parts.config.limits.as_ref().expect("the site has some");
    limits.replace(LimitsTable { default: Arc::new(own), ..LimitsTable::default() });
    let set = async |group: &str| site.ask("POST", "/config/v1/rules/a", group).await;
    let one = "name: one\nrules: [{record: a, expr: vector(1)}]\n";
    assert_eq!(set(one).await.0, 202, "the group of the file does not count");
    assert_eq!(set(one).await.0, 202, "it is there already");
    let two = "name: one\nrules: [{record: a, expr: vector(1)}, {record: b, expr: vector(1)}]\n";
    let text = "the group has 2 rules, but the limit is 1 (ruler_max_rules_per_rule_group in --limits.file)\n";
    assert_eq!(set(two).await, (400, text.to_owned()));
    let text = "there are 1 other groups already, and the limit is 1 in total (ruler_max_rule_groups_per_tenant in \
        --limits.file)\n";
    assert_eq!(set("name: other\nrules: []\n").await, (400, text.to_owned()));
}
