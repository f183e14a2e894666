//! Responses of servers in, the merged response out.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::body::Body;
use axum::extract::Request;
use chassis::Context;
use model::TenantId;
use serde_json::{Value, json};

use super::*;
use crate::Sources;
use crate::test_server::Memory;

const EARLIER: &str = "2026-01-01T12:00:00+02:00";
const LATER: &str = "2026-01-01T11:00:00.5Z";

fn query(target: &str) -> InventoryQuery {
    let request = Request::builder().uri(target).body(Body::empty()).unwrap();
    InventoryQuery::read(request.uri().path(), Form::of_url(&request)).unwrap()
}

fn read(query: &InventoryQuery, body: &str, account: &Account) -> Result<Inventory, SourceError> {
    let mut reader = InventoryReader::new(InventoryRequest { query, source: None, account });
    body.as_bytes().chunks(7).try_for_each(|piece| reader.push(piece))?;
    reader.finish()
}

/// The data for `target` from the replicas of a source with `settings` and the label `region="us"`.
fn merge(target: &str, settings: &str, replicas: &[Value]) -> Value {
    let file = format!(
        "query: {{labels: {{region: eu}}, sources: [{{name: us, type: query_api, urls: ['http://127.0.0.1:1'], \
         labels: {{region: us}}, {settings}}}]}}"
    );
    let set = Sources::fixed(&file, &Context::system()).unwrap().current().unwrap();
    let source = Arc::clone(set.visible_to(&TenantId::anonymous()).next().unwrap());
    let origin = InventoryOrigin {
        source: Some(&*source),
        add_labels: |stored: &Labels| overlay(stored, &source.labels),
        replica_labels: &source.replica_labels,
    };
    let (query, account) = (query(target), Account::nobody());
    let mut merged = MergedInventory::new(&query, &account);
    for (replica, data) in replicas.iter().enumerate() {
        let body = json!({"status": "success", "data": data}).to_string();
        let mut inventory = read(&query, &body, &account).unwrap();
        inventory.labels = Labels::from_pairs([("replica", replica.to_string())]);
        merged.add(inventory, &origin).unwrap();
    }
    serde_json::from_slice(&merged.to_json().unwrap()).unwrap()
}

fn deduplicated(target: &str, replicas: &[Value]) -> Value {
    merge(target, "replica_labels: [replica]", replicas)
}

fn alert(team: &str, state: &str) -> Value {
    json!({"labels": {"team": team}, "annotations": null, "state": state, "activeAt": EARLIER, "value": "1"})
}

/// A group with an alerting and a recording rule.
fn groups(name: &str, state: &str, evaluated: &str, alerts: &[Value]) -> Value {
    let rules = json!([
        {"type": "alerting", "name": "Down", "query": "up == 0", "state": state, "alerts": alerts, "lastEvaluation": evaluated},
        {"type": "recording", "name": "sum", "query": "sum(up)", "labels": {"team": "b"}, "lastEvaluation": evaluated},
    ]);
    json!({"groups": [{"name": name, "file": "f", "rules": rules, "lastEvaluation": evaluated}]})
}

fn targets(health: &str, scraped: &str) -> Value {
    let active = |team: &str| json!({"labels": {"team": team}, "scrapePool": team, "scrapeUrl": "u", "health": health, "lastScrape": scraped});
    json!({
        "activeTargets": [active("a"), active("b")],
        "droppedTargets": [{"discoveredLabels": {"job": "b"}}],
        "droppedTargetCounts": {"a": 0, "b": 1},
    })
}

/// The texts at `pointer` in the elements of `list`.
fn column<'a>(list: &'a Value, pointer: &str) -> Vec<&'a str> {
    let text = |it: &'a Value| it.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    list.as_array().unwrap().iter().map(text).collect()
}

#[tokio::test]
async fn a_firing_replica_wins_and_then_the_later_one() {
    let mut replicas = [
        groups("g", "firing", EARLIER, &[alert("a", "firing")]),
        groups("g", "pending", LATER, &[alert("a", "pending"), alert("b", "pending")]),
    ];
    for _ in 0..2 {
        let merged = deduplicated("/api/v1/rules", &replicas);
        assert_eq!(column(&merged["groups"], "/lastEvaluation"), [LATER]);
        let rules = &merged["groups"][0]["rules"];
        assert_eq!(column(rules, "/lastEvaluation"), [EARLIER, LATER]);
        assert_eq!(column(rules, "/state"), ["firing", ""]);
        assert_eq!(column(&rules[0]["alerts"], "/state"), ["firing", "pending"]);
        assert_eq!(rules[0]["alerts"][0]["labels"], json!({"region": "us", "team": "a"}));
        replicas.reverse();
    }
    let separate = merge("/api/v1/rules?type=alert", "", &replicas);
    assert_eq!(column(&separate["groups"][0]["rules"], "/labels/replica"), ["0", "1"]);

    let alerts = ["pending", "firing"].map(|state| json!({"alerts": [alert("a", state)]}));
    assert_eq!(column(&deduplicated("/api/v1/alerts", &alerts)["alerts"], "/state"), ["firing"]);
}

#[tokio::test]
async fn filters_and_pages_apply_to_the_merged_rules() {
    let replicas = ["h", "g"].map(|name| groups(name, "firing", LATER, &[alert("a", "firing")]));
    let list = |filter: &str| deduplicated(&format!("/api/v1/rules?{filter}"), &replicas);
    for (filter, expected) in [
        ("match[]=%7Bregion='us'%7D", &["g", "h"][..]),
        ("match[]=%7Bregion='eu'%7D", &[]),
        ("match[]=%7Breplica='0'%7D", &["h"]),
        ("rule_group[]=h", &["h"]),
        ("rule_name[]=other", &[]),
        ("file[]=other", &[]),
        ("group_limit=1", &["g"]),
    ] {
        assert_eq!(column(&list(filter)["groups"], "/name"), expected, "{filter}");
    }
    let token = list("group_limit=1")["groupNextToken"].as_str().unwrap().to_owned();
    let last = list(&format!("group_limit=1&group_next_token={token}&exclude_alerts=true"));
    assert_eq!((column(&last["groups"], "/name"), last.get("groupNextToken")), (vec!["h"], None));
    assert_eq!(last["groups"][0]["rules"][0].get("alerts"), None);
}

#[tokio::test]
async fn a_target_is_down_if_one_replica_says_so() {
    let replicas = [targets("up", LATER), targets("down", EARLIER), targets("unknown", LATER)];
    let merged = deduplicated("/api/v1/targets", &replicas);
    assert_eq!(column(&merged["activeTargets"], "/health"), ["down", "down"]);
    assert_eq!(column(&merged["droppedTargets"], "/discoveredLabels/region"), ["us"]);
    assert_eq!(merged["droppedTargetCounts"], json!({"b": 1}));
    let of_pool = deduplicated("/api/v1/targets?state=active&scrapePool=b", &replicas);
    assert_eq!(column(&of_pool["activeTargets"], "/labels/team"), ["b"]);
    assert_eq!(of_pool["droppedTargets"], json!([]));
}

#[tokio::test]
async fn the_match_of_a_source_hides_the_entries_of_other_series() {
    let of_team = |target, data| merge(target, r#"match: '{team="a"}'"#, &[data]);
    let alerts = [alert("a", "pending"), alert("b", "firing")];
    let merged = of_team("/api/v1/rules", groups("g", "firing", LATER, &alerts));
    let rules = &merged["groups"][0]["rules"];
    assert_eq!(column(rules, "/state"), ["pending"]);
    assert_eq!(column(&rules[0]["alerts"], "/labels/team"), ["a"]);
    let merged = of_team("/api/v1/alerts", json!({"alerts": alerts}));
    assert_eq!(column(&merged["alerts"], "/labels/team"), ["a"]);
    let merged = of_team("/api/v1/targets", targets("up", LATER));
    assert_eq!(column(&merged["activeTargets"], "/labels/team"), ["a"]);
    assert_eq!(merged["droppedTargets"], json!([]));
}

#[tokio::test]
async fn an_alert_has_the_labels_that_thanos_adds_only_to_its_rule() {
    let rules = ["a", "b", "hidden"].map(|cluster| {
        let labels = json!({"cluster": cluster, "owner": "{{ $labels.owner }}"});
        json!({"type": "alerting", "name": "Down", "query": "up", "labels": labels, "alerts": [alert("a", "firing")]})
    });
    let data = json!({"groups": [{"name": "g", "rules": rules}]});
    let merged = merge("/api/v1/rules", r#"match: '{cluster!="hidden"}'"#, &[data]);
    let rules = &merged["groups"][0]["rules"];
    assert_eq!(column(rules, "/alerts/0/labels/cluster"), ["a", "b"]);
    assert_eq!(column(rules, "/alerts/0/labels/owner"), ["", ""]);
}

#[test]
fn invalid_and_oversized_responses_fail_and_leave_nothing_charged() {
    let (memory, query) = (Arc::<Memory>::default(), query("/api/v1/alerts"));
    let account = Account::of(Arc::<Memory>::clone(&memory));
    let body = |alerts: Value| json!({"status": "success", "data": {"alerts": alerts}}).to_string();
    let many = |count| body(vec![alert("a", "firing"); count].into());
    assert_eq!(read(&query, &many(1000), &account).unwrap().alerts.len(), 1000);
    assert!(read(&query, &body(Value::Null), &account).unwrap().alerts.is_empty());
    for (body, cause) in [
        (many(5000), "memory limit"),
        (many(2)[..100].to_owned(), "truncated"),
        (body(json!([{"labels": [], "state": "firing", "value": "1"}])), "unexpected JSON"),
        (r#"{"status":"error","error":"no rules"}"#.to_owned(), "no rules"),
    ] {
        let error = read(&query, &body, &account).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    assert_eq!(memory.0.load(Ordering::Relaxed), 0);
}
