//! `/api/v1/rules` to the letter: fields, filters, pages, refusals.

use expect_test::expect;
use model::TenantId;
use serde_json::{Value, json};

use crate::dispatch::testing::posted_silence;
use crate::testing::RulerSite;

const RULES: &str = "
groups:
- name: b
  limit: 9
  rules:
  - record: job:up:sum
    expr: sum by(job)(up)
    labels: {team: a}
- name: a
  rules:
  - alert: Down
    expr: up==0
    for: 5m
    keep_firing_for: 90s
    labels: {severity: page, team: b}
    annotations: {summary: '{{ $labels.job }}'}
  - alert: Never
    expr: absent(up)
- name: empty
";

async fn site() -> RulerSite {
    let site = RulerSite::start(RULES);
    site.samples.add("up x", 0, 600, 0.0);
    site.at(40).await;
    site
}

/// Whatever depends on time, as a word.
fn without_times(value: &mut Value) {
    let Some(fields) = value.as_object_mut() else {
        value.as_array_mut().into_iter().flatten().for_each(without_times);
        return;
    };
    for (name, value) in fields {
        match name.as_str() {
            "evaluationTime" | "lastEvaluation" | "activeAt" => *value = json!("…"),
            _ => without_times(value),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_firing_alert_names_its_silences() {
    let site = RulerSite::start("groups: [{name: g, rules: [{alert: A, expr: vector(1)}]}]");
    site.at(40).await;
    let silence = posted_silence("A", 40.0, 100.0);
    let id = site.ruler.api.dispatcher.set_silence(&TenantId::anonymous(), &silence).await.unwrap();
    let rules = site.get("/api/v1/rules").await;
    assert_eq!(rules["groups"][0]["rules"][0]["alerts"][0]["silencedBy"], json!([id]));
    assert_eq!(site.get("/api/v1/alerts").await["alerts"][0]["silencedBy"], json!([id]));
    site.at(101).await;
    assert_eq!(site.get("/api/v1/alerts").await["alerts"][0].get("silencedBy"), None);
}

/// The names of groups with those of their rules: `a: Down Never, b: …`.
async fn names(site: &RulerSite, query: &str) -> String {
    let rules = site.get(&format!("/api/v1/rules?{query}")).await;
    let groups = rules["groups"].as_array().unwrap().iter().map(|group| {
        let rules = group["rules"].as_array().unwrap().iter();
        let rules: Vec<_> = rules.map(|rule| rule["name"].as_str().unwrap()).collect();
        format!("{}: {}", group["name"].as_str().unwrap(), rules.join(" "))
    });
    groups.collect::<Vec<_>>().join(", ")
}

#[tokio::test(start_paused = true)]
async fn groups_have_the_fields_of_a_prometheus_in_its_order() {
    let site = site().await;
    let mut rules = site.get("/api/v1/rules").await;
    without_times(&mut rules);
    let shown = serde_json::to_string_pretty(&rules["groups"][0]["rules"][0]).unwrap();
    expect![[r#"
        {
          "state": "pending",
          "name": "Down",
          "query": "up == 0",
          "duration": 300,
          "keepFiringFor": 90,
          "labels": {
            "severity": "page",
            "team": "b"
          },
          "annotations": {
            "summary": "{{ $labels.job }}"
          },
          "alerts": [
            {
              "labels": {
                "alertname": "Down",
                "job": "x",
                "severity": "page",
                "team": "b"
              },
              "annotations": {
                "summary": "x"
              },
              "state": "pending",
              "activeAt": "…",
              "value": "0e+00"
            }
          ],
          "health": "ok",
          "evaluationTime": "…",
          "lastEvaluation": "…",
          "type": "alerting"
        }"#]]
    .assert_eq(&shown);
    let shown = serde_json::to_string(&rules["groups"][1]).unwrap();
    expect![[r#"{"name":"b","file":"/etc/rules.yml","rules":[{"name":"job:up:sum","query":"sum by (job) (up)","labels":{"team":"a"},"health":"ok","evaluationTime":"…","lastEvaluation":"…","type":"recording"}],"interval":30,"limit":9,"evaluationTime":"…","lastEvaluation":"…"}"#]]
    .assert_eq(&shown);
}

#[tokio::test(start_paused = true)]
async fn each_parameter_leaves_out_what_it_does_not_name() {
    let site = site().await;
    for (query, expected) in [
        ("", "a: Down Never, b: job:up:sum"),
        ("type=alert", "a: Down Never"),
        ("type=RECORD", "b: job:up:sum"),
        ("rule_name[]=Never&rule_name[]=x", "a: Never"),
        ("rule_group[]=b", "b: job:up:sum"),
        ("file[]=other.yml", ""),
        ("file[]=/etc/rules.yml&type=record", "b: job:up:sum"),
        ("match[]={team=\"b\"}", "a: Down"),
        ("match[]={team=\"b\"}&match[]={team=\"a\"}", "a: Down, b: job:up:sum"),
        ("match[]={team!=\"b\",team=\"a\"}", "b: job:up:sum"),
    ] {
        let query = query.replace('"', "%22").replace('{', "%7B").replace('}', "%7D");
        assert_eq!(names(&site, &query).await, expected, "{query}");
    }
    let rules = site.get("/api/v1/rules?exclude_alerts=true").await;
    assert_eq!(rules["groups"][0]["rules"][0]["alerts"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn pages_lead_to_each_other() {
    let site = site().await;
    let first = site.get("/api/v1/rules?group_limit=1").await;
    let token = first["groupNextToken"].as_str().unwrap();
    assert_eq!((first["groups"].as_array().unwrap().len(), token.len()), (1, 64));
    let next = format!("/api/v1/rules?group_limit=1&group_next_token={token}");
    let second = site.get(&next).await;
    assert_eq!((&second["groups"][0]["name"], second.get("groupNextToken")), (&json!("b"), None));
}

#[tokio::test(start_paused = true)]
async fn what_makes_no_sense_is_refused_in_prometheus_words() {
    let site = site().await;
    for (query, expected) in [
        ("type=both", r#"invalid parameter "type": not supported value "both""#),
        ("exclude_alerts=perhaps", "strconv.ParseBool"),
        ("group_limit=0", "group_limit needs to be greater than 0"),
        ("group_limit=x", r#"strconv.ParseInt: parsing "x": invalid syntax"#),
        ("group_next_token=x", "group_limit needs to be present in order to paginate"),
        (
            "group_limit=1&group_next_token=x",
            "invalid group_next_token 'x'. were rule groups changed?",
        ),
        ("match[]=x%7B", ""),
    ] {
        let (status, text) = site.ask("GET", &format!("/api/v1/rules?{query}"), "").await;
        let answer: Value = serde_json::from_str(&text).unwrap();
        assert_eq!((status, &answer["errorType"]), (400, &json!("bad_data")), "{query}: {text}");
        assert!(answer["error"].as_str().unwrap().contains(expected), "{query}: {text}");
    }
}
