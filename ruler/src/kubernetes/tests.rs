//! Whole rulers with PrometheusRule objects, as time goes by.

use alerting::kubernetes::{EnforcedLabel, RuleObject};
use cluster::records::Record;
use serde_json::{Value, json};

use super::*;
use crate::node_files::RulerSettings;
use crate::records::packed::unpack;
use crate::testing::flaws::Flaw;
use crate::testing::{RulerSite, settings_of};

const NO_RULES: &str = "groups: []";
const DOWN: &str = "{name: g, rules: [{alert: Down, expr: up == 0}]}";
const ONE: &str = "{name: g, rules: [{record: one, expr: vector(1)}]}";
const PATH: &str = "/config/v1/rules/kubernetes%2Fshop%2Fa";

/// An object whose only group is `g`.
fn object(group: &str) -> RuleObject {
    RuleObject { groups: [("g".to_owned(), group.to_owned())].into(), ..RuleObject::default() }
}

fn settings(rules: KubernetesRules) -> RulerSettings {
    RulerSettings { kubernetes_rules: Arc::new(rules), ..settings_of(NO_RULES, 0) }
}

/// Settings with these objects of the namespace `shop`.
fn listed(objects: &[(&str, Option<RuleObject>)]) -> RulerSettings {
    let objects = objects.iter().map(|(name, object)| {
        (("shop".to_owned(), (*name).to_owned()), object.clone().map(Arc::new))
    });
    settings(KubernetesRules::Listed(objects.collect()))
}

/// A ruler with the object `shop/a`, whose alert fires.
async fn firing() -> RulerSite {
    let site = RulerSite::start(NO_RULES);
    site.samples.add("up a", 0, 4000, 0.0);
    site.update(listed(&[("a", Some(object(DOWN)))]));
    site.at(60).await;
    site
}

async fn groups(site: &RulerSite) -> Vec<Record> {
    site.records.read("unit/rules/").await.unwrap().records
}

fn problem(site: &RulerSite) -> Option<String> {
    site.parts.context.problems.current().remove(&ProblemKind::KubernetesRulesOutdated)
}

#[tokio::test(start_paused = true)]
async fn only_a_complete_list_without_the_object_removes_its_groups() {
    let mut site = firing().await;
    let group = site.get("/api/v1/rules").await["groups"][0].take();
    assert_eq!(group["file"], "kubernetes/shop/a");
    assert_eq!(group["rules"][0]["state"], "firing");
    let (stored, alerts) = (groups(&site).await, site.get("/api/v1/alerts").await);
    for (until_s, settings) in [
        (200, settings(KubernetesRules::Pending)),
        (400, listed(&[("a", None)])),
        (600, listed(&[("a", Some(object(DOWN)))])),
    ] {
        site = site.restart_with(settings);
        site.at(until_s).await;
        assert_eq!(groups(&site).await, stored, "{until_s}");
        assert_eq!(site.get("/api/v1/alerts").await, alerts, "{until_s}");
    }
    site.update(listed(&[]));
    site.at(610).await;
    assert!(groups(&site).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_object_that_cannot_be_stored_loses_its_groups_with_its_trust() {
    let trusted = |object: RuleObject| Some(RuleObject { is_trusted: true, ..object });
    let invalid = RuleObject { is_invalid: true, ..RuleObject::default() };
    let rejected = object("{name: g, rules: [{record: one, expr: 'up +'}]}");
    for unusable in [invalid, rejected] {
        let site = RulerSite::start(NO_RULES);
        site.update(listed(&[("a", trusted(object(ONE)))]));
        site.at(10).await;
        let site = site.restart_with(listed(&[("a", trusted(unusable.clone()))]));
        site.at(60).await;
        assert_eq!(groups(&site).await.len(), 1);
        let has_groups = site.parts.rejected_objects.borrow().get("shop/a").map(|it| it.has_groups);
        assert_eq!(has_groups, (!unusable.is_invalid).then_some(true));
        let site = site.restart_with(listed(&[("a", Some(unusable))]));
        site.at(120).await;
        assert!(groups(&site).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn groups_change_once_during_a_rollout() {
    let old = firing().await;
    let stored = groups(&old).await;
    // The new ruler has the first name, selects another object, and translates the first one differently.
    let trusted = RuleObject { is_trusted: true, ..object(DOWN) };
    let both = listed(&[("a", Some(trusted)), ("b", Some(object(ONE)))]);
    let new = old.add_ruler("a:9009", both.clone());
    old.at(120).await;
    let union = groups(&old).await;
    assert_eq!((union.len(), &union[0]), (2, &stored[0]));
    old.at(300).await;
    assert_eq!(groups(&old).await, union);
    let alert = old.get("/api/v1/alerts").await["alerts"][0].take();
    assert_eq!(alert["state"], "firing");
    old.update(both);
    old.at(400).await;
    let changed = groups(&old).await;
    assert!(changed[0] != union[0] && changed[1] == union[1]);
    assert_eq!(old.get("/api/v1/alerts").await["alerts"][0], alert);
    assert_eq!((problem(&old), problem(&new)), (None, None));
}

#[tokio::test(start_paused = true)]
async fn a_ruler_without_a_list_neither_blocks_nor_deletes() {
    for rules in [KubernetesRules::Disabled, KubernetesRules::Pending] {
        let site = firing().await;
        let other = site.add_ruler("a:9009", settings(KubernetesRules::Pending));
        other.update(settings(rules));
        let stored = groups(&site).await;
        site.at(200).await;
        assert_eq!(groups(&site).await, stored);
        site.update(listed(&[("b", Some(object(ONE)))]));
        site.at(210).await;
        assert_eq!(
            site.keys("unit/rules/").await,
            ["unit/rules/anonymous/kubernetes%2Fshop%2Fb/g"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_reload_that_removes_the_section_from_all_rulers_removes_the_groups() {
    let site = firing().await;
    let other = site.add_ruler("a:9009", settings(KubernetesRules::Pending));
    site.reload(NO_RULES);
    site.at(200).await;
    assert_eq!(groups(&site).await.len(), 1);
    other.reload(NO_RULES);
    site.at(210).await;
    assert!(groups(&site).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_without_the_section_the_groups_are_reported_until_they_are_deleted() {
    let site = firing().await.restart(NO_RULES);
    site.at(300).await;
    assert_eq!(groups(&site).await.len(), 1);
    let text = problem(&site).unwrap();
    assert!(text.contains("no running ruler has kubernetes_resources: shop/a;"), "{text}");
    assert_eq!(site.ask("DELETE", PATH, "").await.0, 202);
    site.at(310).await;
    assert_eq!((groups(&site).await.len(), problem(&site)), (0, None));
}

#[tokio::test(start_paused = true)]
async fn the_api_cannot_change_the_groups_of_an_object() {
    let site = firing().await;
    let stored = groups(&site).await;
    let (group, other) = (format!("{PATH}/g"), ONE.replace("name: g", "name: h"));
    for (method, path, body) in [
        ("POST", PATH, ONE),
        ("POST", PATH, other.as_str()),
        ("DELETE", PATH, ""),
        ("DELETE", group.as_str(), ""),
    ] {
        let (status, text) = site.ask(method, path, body).await;
        assert_eq!(status, 409, "{method} {path}");
        assert!(
            text.contains("PrometheusRule shop/a: change or delete it in Kubernetes"),
            "{text}"
        );
    }
    assert_eq!(site.ask("GET", &group, "").await, (200, DOWN.to_owned()));
    assert_eq!(groups(&site).await, stored);
}

#[tokio::test(start_paused = true)]
async fn groups_that_users_stored_stay_theirs() {
    let site = RulerSite::start(NO_RULES);
    assert_eq!(site.ask("POST", PATH, ONE).await.0, 202);
    let stored = groups(&site).await;
    site.update(listed(&[]));
    site.at(60).await;
    site.update(listed(&[("a", Some(object(DOWN)))]));
    site.at(120).await;
    assert_eq!(groups(&site).await, stored);
    assert!(problem(&site).unwrap().contains("shop/a (the rule namespace kubernetes/shop/a has"));
    assert_eq!(site.ask("DELETE", PATH, "").await.0, 202);
    site.at(130).await;
    assert_eq!(site.ask("GET", &format!("{PATH}/g"), "").await, (200, DOWN.to_owned()));
    assert_eq!(problem(&site), None);
}

#[tokio::test(start_paused = true)]
async fn an_object_beyond_a_limit_costs_only_itself() {
    let site = RulerSite::start_with(NO_RULES, &[Flaw::HasRoomFor(1, "unit/rules/")]);
    let mut large = object(ONE);
    large.groups.insert("h".to_owned(), ONE.replace("name: g", "name: h"));
    site.update(listed(&[("a", Some(large)), ("b", Some(object(ONE)))]));
    site.at(10).await;
    assert_eq!(site.keys("unit/rules/").await, ["unit/rules/anonymous/kubernetes%2Fshop%2Fb/g"]);
    let text = problem(&site).unwrap();
    assert!(text.contains("shop/a (") && text.contains("too many rules"), "{text}");
    let rejected = site.parts.rejected_objects.borrow()["shop/a"].clone();
    assert!(!rejected.has_groups && text.contains(&rejected.reason), "{rejected:?}");
    site.update(listed(&[("b", Some(object(ONE)))]));
    site.at(20).await;
    assert!(site.parts.rejected_objects.borrow().is_empty());
}

#[tokio::test(start_paused = true)]
async fn templates_read_only_the_enforced_namespace() {
    let site = RulerSite::start(NO_RULES);
    site.samples.add("up shop", 0, 400, 1.0);
    site.samples.add("up other", 0, 400, 10.0);
    let query = r#"'{{ printf "sum(%s)" "up" | query | first | value }}'"#;
    let group = format!(
        "{{name: g, rules: [{{alert: A, expr: vector(1), labels: {{l: {query}}}, annotations: {{a: {query}}}}}]}}"
    );
    let enforced_label = Some(EnforcedLabel { name: "job".to_owned(), value: "shop".to_owned() });
    site.update(listed(&[("a", Some(RuleObject { enforced_label, ..object(&group) }))]));
    site.at(60).await;
    let alert = site.get("/api/v1/alerts").await["alerts"][0].take();
    assert_eq!((&alert["labels"]["l"], &alert["annotations"]["a"]), (&json!("1"), &json!("1")));

    // Version 0.3.0 knows only these fields. It must neither run the templates nor take the group for a file's.
    let record: Value = unpack(&groups(&site).await[0].value).unwrap();
    assert!(record["yaml"].as_str().unwrap().contains("upgrade"), "{record}");
    assert_eq!((&record["globalYaml"], &record["isFromFile"]), (&Value::Null, &json!(false)));
}
