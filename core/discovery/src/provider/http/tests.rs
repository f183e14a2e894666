//! Servers that list targets well, badly, and not at all.

use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::get;

use super::*;
use crate::provider::tests::serve;

fn listing(url: &str) -> HttpLists {
    let environment = Environment::new(&chassis::Context::system());
    let settings = config::yaml::read(&format!("{{url: '{url}', refresh_interval: 90s}}")).unwrap();
    HttpLists::new(&settings, &environment).unwrap().listing
}

#[tokio::test]
async fn each_group_of_the_list_is_one_here() {
    let answer = |headers: http::HeaderMap| async move {
        assert_eq!(headers["accept"], "application/json");
        assert_eq!(headers["x-prometheus-refresh-interval-seconds"], "90");
        let body = r#"[{"labels": {"__meta_datacenter": "bru1"}, "targets": ["a:1"]}, {"targets": ["b:2", "c:3"]}]"#;
        ([("content-type", "application/json; charset=utf-8")], body)
    };
    let address = serve(axum::Router::new().route("/list", get(answer))).await;
    let url = format!("http://{address}/list");
    let groups = listing(&url).list().await.unwrap();
    let sources: Vec<_> = groups.iter().map(|group| group.source.as_str()).collect();
    assert_eq!(sources, [format!("{url}:0"), format!("{url}:1")]);
    let labels = [("__meta_datacenter", "bru1"), ("__meta_url", url.as_str())];
    assert_eq!(
        groups[0].labels,
        labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    );
    assert_eq!(groups[1].targets.len(), 2);
}

#[tokio::test]
async fn other_answers_are_failures() {
    let routes = axum::Router::new()
        .route("/status", get(|| async { StatusCode::BAD_REQUEST }))
        .route("/text", get(|| async { "{}" }))
        .route(
            "/null",
            get(|| async { ([("content-type", "application/json")], "[null]").into_response() }),
        );
    let address = serve(routes).await;
    for (path, reason) in [
        ("status", "server returned HTTP status 400 Bad Request"),
        ("text", r#"unsupported content type "text/plain; charset=utf-8""#),
        ("null", "group 1 is null"),
    ] {
        assert_eq!(listing(&format!("http://{address}/{path}")).list().await.unwrap_err(), reason);
    }
}

#[test]
fn only_json_in_utf8_is_read() {
    for (content_type, is_read) in [
        ("application/json", true),
        ("application/json;charset=utf-8", true),
        ("application/json;charset=UTF-8", true),
        ("Application/JSON;Charset=\"utf-8\"", true),
        ("application/json; charset=\"utf-8\"", true),
        ("application/jsonl; charset=\"utf-8\"", false),
        ("application/json;charset=UTF-9", false),
        ("application /json;charset=UTF-8", false),
        ("application/ json;charset=UTF-8", false),
        ("application/json;", false),
        ("charset=UTF-8", false),
        ("", false),
    ] {
        assert_eq!(is_json(content_type), is_read, "{content_type}");
    }
}
