//! Requests to the API and their answers, byte for byte as Alertmanager has them.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use expect_test::{Expect, expect};
use serde_json::{Value as Json, json};
use tower::ServiceExt;

use crate::dispatch::testing::Site;

const CONFIG: &str = "
route:
  receiver: default
  group_by: [alertname]
  group_wait: 1s
  routes:
    - {receiver: web.hook, matchers: [team=\"x\"], continue: true}
    - {receiver: default, matchers: [team=~\"x|y\"]}
receivers:
  - {name: default}
  - {name: web.hook, labels: {team: x}, webhook_configs: [{url: 'http://127.0.0.1:1/secret'}]}
inhibit_rules:
  - {source_matchers: [severity=\"critical\"], target_matchers: [severity=\"warning\"], equal: [alertname]}
";

/// Two alerts, of which one keeps the other quiet.
const ALERTS: &str = r#"[
  {"labels": {"alertname": "A", "team": "x", "severity": "warning"}, "annotations": {"e": "", "s": "t"},
   "startsAt": "0001-01-01T00:00:00.000Z", "endsAt": "0001-01-01T00:00:00.000Z", "generatorURL": "http://x/y"},
  {"labels": {"alertname": "A", "team": "y", "severity": "critical", "z": ""}}
]"#;

const SILENCE: &str = r#"{"comment": "c", "createdBy": "m", "startsAt": "2026-01-01T00:00:00Z",
    "endsAt": "2031-01-01T00:00:00Z", "matchers": [{"name": "team", "value": "x", "isRegex": false}]}"#;

/// The answer to `METHOD PATH`, with a body of JSON if there is one.
async fn ask(site: &Site, request: &str, body: &str) -> (StatusCode, String) {
    ask_with(site, request, "application/json", body).await
}

async fn ask_with(
    site: &Site,
    request: &str,
    media_type: &str,
    body: &str,
) -> (StatusCode, String) {
    let (method, path) = request.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path);
    let request =
        request.header(header::CONTENT_TYPE, media_type).body(Body::from(body.to_owned()));
    let router = super::router(&site.dispatcher);
    let response = router.oneshot(request.unwrap()).await.unwrap();
    assert_eq!(response.headers()[header::CACHE_CONTROL], "no-store");
    let status = response.status();
    let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

async fn check(site: &Site, request: &str, expected: &Expect) {
    let (status, body) = ask(site, request, "").await;
    assert_eq!(status, StatusCode::OK, "{body}");
    expected.assert_eq(&body);
}

#[tokio::test(start_paused = true)]
async fn alerts_are_shown_as_alertmanager_shows_them() {
    let site = Site::start(CONFIG).await;
    assert_eq!(ask(&site, "POST /api/v2/alerts", ALERTS).await, (StatusCode::OK, String::new()));
    check(&site, "GET /api/v2/alerts", &expect![[r#"
        [{"annotations":{"e":"","s":"t"},"endsAt":"2026-01-01T00:05:00.000Z","fingerprint":"90e4a31b5693a8a3","receivers":[{"labels":{"name":"web.hook","team":"x"},"name":"web.hook"},{"labels":{"name":"default"},"name":"default"}],"startsAt":"2026-01-01T00:00:00.000Z","status":{"inhibitedBy":["ce4f07b8f678f40d"],"mutedBy":[],"silencedBy":[],"state":"suppressed"},"updatedAt":"2026-01-01T00:00:00.000Z","generatorURL":"http://x/y","labels":{"alertname":"A","severity":"warning","team":"x"}},{"annotations":{},"endsAt":"2026-01-01T00:05:00.000Z","fingerprint":"ce4f07b8f678f40d","receivers":[{"labels":{"name":"default"},"name":"default"}],"startsAt":"2026-01-01T00:00:00.000Z","status":{"inhibitedBy":[],"mutedBy":[],"silencedBy":[],"state":"active"},"updatedAt":"2026-01-01T00:00:00.000Z","labels":{"alertname":"A","severity":"critical","team":"y"}}]
    "#]]).await;
    check(&site, "GET /alertmanager/api/v2/alerts/groups?receiver=web.hook", &expect![[r#"
        [{"alerts":[{"annotations":{"e":"","s":"t"},"endsAt":"2026-01-01T00:05:00.000Z","fingerprint":"90e4a31b5693a8a3","receivers":[{"labels":{"name":"web.hook","team":"x"},"name":"web.hook"}],"startsAt":"2026-01-01T00:00:00.000Z","status":{"inhibitedBy":["ce4f07b8f678f40d"],"mutedBy":[],"silencedBy":[],"state":"suppressed"},"updatedAt":"2026-01-01T00:00:00.000Z","generatorURL":"http://x/y","labels":{"alertname":"A","severity":"warning","team":"x"}}],"labels":{"alertname":"A"},"receiver":{"labels":{"name":"web.hook","team":"x"},"name":"web.hook"},"routeLabels":{}}]
    "#]]).await;
    check(
        &site,
        "GET /api/v2/receivers?receiver_matchers=team%3Dx",
        &expect![[r#"
        [{"labels":{"name":"web.hook","team":"x"},"name":"web.hook"}]
    "#]],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn parameters_choose_alerts() {
    const WARNING: &str = "90e4a31b5693a8a3";
    const CRITICAL: &str = "ce4f07b8f678f40d";
    let site = Site::start(CONFIG).await;
    ask(&site, "POST /api/v2/alerts", ALERTS).await;
    for (parameters, expected) in [
        ("", vec![WARNING, CRITICAL]),
        ("active=", vec![WARNING, CRITICAL]),
        ("active=false", vec![WARNING]),
        ("active=maybe", vec![WARNING]),
        ("inhibited=false", vec![CRITICAL]),
        ("silenced=false", vec![WARNING, CRITICAL]),
        ("receiver=web.hook&filter=team%3D%22x%22", vec![WARNING]),
        ("receiver=web", vec![]),
        ("receiver_matchers=name%3D~web.%2B", vec![WARNING]),
        ("filter=team%3D~%22x%7Cy%22&filter=severity!%3Dwarning", vec![CRITICAL]),
        ("filter=nothing%3D%22%22", vec![WARNING, CRITICAL]),
    ] {
        let (status, body) = ask(&site, &format!("GET /api/v2/alerts?{parameters}"), "").await;
        let alerts: Vec<Json> = serde_json::from_str(&body).unwrap();
        let alerts: Vec<_> = alerts.iter().filter_map(|it| it["fingerprint"].as_str()).collect();
        assert_eq!((status, alerts), (StatusCode::OK, expected), "{parameters}");
    }
}

#[tokio::test(start_paused = true)]
async fn silences_are_made_shown_and_ended() {
    let site = Site::start(CONFIG).await;
    ask(&site, "POST /api/v2/alerts", ALERTS).await;
    let (status, body) = ask(&site, "POST /api/v2/silences", SILENCE).await;
    let created: Json = serde_json::from_str(&body).unwrap();
    let id = created["silenceID"].as_str().unwrap().to_owned();
    assert_eq!((status, body), (StatusCode::OK, format!("{{\"silenceID\":\"{id}\"}}\n")));
    let shown = format!(
        r#"{{"id":"{id}","status":{{"state":"active"}},"updatedAt":"2026-01-01T00:00:00.000Z","comment":"c","createdBy":"m","endsAt":"2031-01-01T00:00:00.000Z","matchers":[{{"isEqual":true,"isRegex":false,"name":"team","value":"x"}}],"startsAt":"2026-01-01T00:00:00.000Z"}}"#
    );
    let silence = format!("/api/v2/silence/{id}");
    let one = ask(&site, &format!("GET {silence}"), "").await;
    assert_eq!(one, (StatusCode::OK, format!("{shown}\n")));
    let all = ask(&site, "GET /api/v2/silences?filter=team%3Dx", "").await;
    assert_eq!(all, (StatusCode::OK, format!("[{shown}]\n")));
    let (_, alerts) = ask(&site, "GET /api/v2/alerts?filter=team%3Dx", "").await;
    assert!(alerts.contains(&format!("\"silencedBy\":[\"{id}\"]")), "{alerts}");
    site.at(5.0).await;
    for _ in 0..2 {
        let expired = ask(&site, &format!("DELETE {silence}"), "").await;
        assert_eq!(expired, (StatusCode::OK, String::new()));
    }
    let (_, body) = ask(&site, &format!("GET {silence}"), "").await;
    assert!(body.contains(r#""state":"expired""#) && body.contains("00:00:05.000Z"), "{body}");
    let (_, none) = ask(&site, "GET /api/v2/silences?expired=false", "").await;
    assert_eq!(none, "[]\n");
}

#[tokio::test(start_paused = true)]
async fn the_status_shows_the_configuration_without_secrets() {
    let site = Site::start(CONFIG).await;
    let (_, body) = ask(&site, "GET /api/v2/status", "").await;
    let status: Json = serde_json::from_str(&body).unwrap();
    assert_eq!(status["cluster"]["status"], "ready");
    assert_eq!(status["uptime"], "2026-01-01T00:00:00.000Z");
    let config = status["config"]["original"].as_str().unwrap();
    assert!(config.contains("web.hook") && !config.contains("127.0.0.1:1/secret"), "{config}");
}

/// Requests that are refused, with bodies, statuses and answers.
const REFUSED: [(&str, &str, u16, &str); 31] = [
    (
        "POST /api/v2/alerts",
        "{",
        400,
        r#"{"code":400,"message":"parsing alerts body from \"\" failed, because unexpected EOF"}"#,
    ),
    ("POST /api/v2/alerts", "", 422, r#"{"code":602,"message":"alerts in body is required"}"#),
    (
        "POST /api/v2/alerts",
        "[{}]",
        422,
        r#"{"code":602,"message":"0.labels in body is required"}"#,
    ),
    (
        "POST /api/v2/alerts",
        "[null]",
        422,
        r#"{"code":602,"message":"0.labels in body is required"}"#,
    ),
    (
        "POST /api/v2/alerts",
        r#"[{"labels":{"a":"1"},"generatorURL":"::"}]"#,
        422,
        r#"{"code":601,"message":"0.generatorURL in body must be of type uri: \"::\""}"#,
    ),
    ("POST /api/v2/alerts", r#"[{"labels":{}}]"#, 400, r#""at least one label pair required""#),
    (
        "POST /api/v2/alerts",
        r#"[{"labels":{"a":""}}]"#,
        400,
        r#""at least one label pair required""#,
    ),
    (
        "POST /api/v2/alerts",
        r#"[{"labels":{"a":"1"},"startsAt":"2026-01-02T00:00:00Z","endsAt":"2026-01-01T00:00:00Z"}]"#,
        400,
        r#""start time must be before end time""#,
    ),
    ("GET /api/v2/alerts?filter=x", "", 400, r#""bad matcher format: x""#),
    ("GET /api/v2/alerts/groups?filter=x", "", 400, r#""bad matcher format: x""#),
    (
        "GET /api/v2/alerts?receiver=(",
        "",
        400,
        r#""failed to parse receiver param: error parsing regexp: missing closing ): `(`""#,
    ),
    ("POST /api/v2/silences", "{}", 422, r#"{"code":602,"message":"comment in body is required"}"#),
    (
        "POST /api/v2/silences",
        r#"{"comment":"c","createdBy":"m","endsAt":"2031-01-01T00:00:00Z","matchers":[]}"#,
        422,
        r#"{"code":612,"message":"matchers in body should have at least 1 items"}"#,
    ),
    (
        "POST /api/v2/silences",
        r#"{"comment":"c","createdBy":"m","endsAt":"2031-01-01T00:00:00Z","matchers":[{}]}"#,
        422,
        r#"{"code":602,"message":"matchers.0.isRegex in body is required"}"#,
    ),
    (
        "POST /api/v2/silences",
        r#"{"comment":"c","createdBy":"m","startsAt":"2030-01-01T00:00:00Z","endsAt":"2031-01-01T00:00:00Z",
            "matchers":[{"name":"a","value":"","isRegex":false}]}"#,
        400,
        r#""invalid silence: matcher set 0: at least one matcher must not match the empty string""#,
    ),
    (
        "POST /api/v2/silences",
        r#"{"comment":"c","createdBy":"m","startsAt":"2032-01-01T00:00:00Z","endsAt":"2031-01-01T00:00:00Z",
            "matchers":[{"name":"a","value":"x","isRegex":false}]}"#,
        400,
        r#""Failed to create silence: start time must be before end time""#,
    ),
    (
        "POST /api/v2/silences",
        r#"{"comment":"c","createdBy":"m","startsAt":"2012-01-01T00:00:00Z","endsAt":"2013-01-01T00:00:00Z",
            "matchers":[{"name":"a","value":"x","isRegex":false}]}"#,
        400,
        r#""Failed to create silence: end time can't be in the past""#,
    ),
    (
        "POST /api/v2/silences",
        r#"{"id":"x","comment":"c","createdBy":"m","startsAt":"2030-01-01T00:00:00Z",
            "endsAt":"2031-01-01T00:00:00Z","matchers":[{"name":"a","value":"x","isRegex":false}]}"#,
        404,
        r#""silence not found""#,
    ),
    ("GET /api/v2/silences?filter=team", "", 400, r#""bad matcher format: team""#),
    ("GET /api/v2/silence/5d3a2a3c-1111-4111-8111-111111111111", "", 404, ""),
    ("DELETE /api/v2/silence/5d3a2a3c-1111-4111-8111-111111111111", "", 404, ""),
    (
        "GET /api/v2/silence/x",
        "",
        422,
        r#"{"code":601,"message":"silenceID in path must be of type uuid: \"x\""}"#,
    ),
    (
        "DELETE /api/v2/silence/x",
        "",
        422,
        r#"{"code":601,"message":"silenceID in path must be of type uuid: \"x\""}"#,
    ),
    (
        "PUT /api/v2/alerts",
        "",
        405,
        r#"{"code":405,"message":"method PUT is not allowed, but [GET,POST] are"}"#,
    ),
    (
        "POST /api/v2/status",
        "",
        405,
        r#"{"code":405,"message":"method POST is not allowed, but [GET] are"}"#,
    ),
    ("GET /api/v2/x", "", 404, r#"{"code":404,"message":"path /api/v2/x was not found"}"#),
    ("GET /api/v2/", "", 404, r#"{"code":404,"message":"path /api/v2/ was not found"}"#),
    (
        "GET /api/v2/silence",
        "",
        404,
        r#"{"code":404,"message":"path /api/v2/silence was not found"}"#,
    ),
    (
        "GET /alertmanager/api/v2/x",
        "",
        404,
        r#"{"code":404,"message":"path /alertmanager/api/v2/x was not found"}"#,
    ),
    (
        "POST /api/v2/silences",
        "null",
        422,
        r#"{"code":602,"message":"silence in body is required"}"#,
    ),
    (
        "POST /api/v1/alerts",
        "[]",
        410,
        r#"{"status":"deprecated","error":"The Alertmanager v1 API was deprecated in version 0.16.0 and is removed as of version 0.27.0 - please use the equivalent route in the v2 API"}"#,
    ),
];

#[tokio::test(start_paused = true)]
async fn what_is_wrong_is_refused_in_alertmanagers_words() {
    let site = Site::start(CONFIG).await;
    for (request, body, status, expected) in REFUSED {
        let (answered, text) = ask(&site, request, body).await;
        assert_eq!((answered.as_u16(), text.trim_end()), (status, expected), "{request} {body}");
    }
    for (media_type, shown) in [("text/plain", "text/plain"), ("", "application/octet-stream")] {
        let (status, text) = ask_with(&site, "POST /api/v2/alerts", media_type, "[]").await;
        let expected = format!(
            "{{\"code\":415,\"message\":\"unsupported media type \\\"{shown}\\\", only [application/json] are allowed\"}}\n"
        );
        assert_eq!((status, text), (StatusCode::UNSUPPORTED_MEDIA_TYPE, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn valid_alerts_are_taken_over_although_others_are_not() {
    let site = Site::start(CONFIG).await;
    let body = r#"[{"labels":{"alertname":"good"}},{"labels":{}},{"labels":{"a":"1","":"2"}}]"#;
    let (status, text) = ask(&site, "POST /api/v2/alerts", body).await;
    let expected =
        "\"at least one label pair required\\ninvalid label set: invalid name \\\"\\\"\"\n";
    assert_eq!((status, text.as_str()), (StatusCode::BAD_REQUEST, expected));
    let (_, alerts) = ask(&site, "GET /api/v2/alerts", "").await;
    assert_eq!(alerts.matches("\"fingerprint\"").count(), 1, "{alerts}");
}

#[tokio::test(start_paused = true)]
async fn a_large_alert_is_refused_alone_with_or_without_a_quorum() {
    let mut seed = 1_u64;
    let mut letter = || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(seed.to_be_bytes()[0] % 127 + 1)
    };
    let mut text = || String::from_iter([letter(), letter()]);
    let mut pairs = || (0..7_650).map(|_| (text(), text())).collect::<BTreeMap<_, _>>();
    let long = json!({"labels": {"a": "x".repeat(70_000)}});
    let dense = json!({"labels": pairs(), "annotations": pairs()});
    let body = json!([long, dense, {"labels": {"alertname": "good"}}]).to_string();
    for has_quorum in [true, false] {
        let site = Site::start(CONFIG).await;
        site.records.set_fresh(has_quorum);
        site.at(30.0).await;
        let (status, text) = ask(&site, "POST /api/v2/alerts", &body).await;
        assert_eq!(status, StatusCode::BAD_REQUEST);
        assert!(text.contains("limit is 49152") && text.contains("limit is 65280"), "{text}");
        let (_, alerts) = ask(&site, "GET /api/v2/alerts", "").await;
        assert_eq!(alerts.matches("\"fingerprint\"").count(), 1, "{alerts}");
    }
}

#[tokio::test(start_paused = true)]
async fn alerts_are_taken_over_and_shown_although_nobody_has_configured_whom_to_tell() {
    let site = Site::start(CONFIG).await;
    site.unconfigure().await;
    let posted = ask(&site, "POST /api/v2/alerts", ALERTS).await;
    assert_eq!(posted, (StatusCode::OK, String::new()));
    let (_, alerts) = ask(&site, "GET /api/v2/alerts", "").await;
    assert_eq!(alerts.matches("\"name\":\"nobody\"}]").count(), 2, "{alerts}");
}
