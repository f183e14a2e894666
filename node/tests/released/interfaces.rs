//! Requests that a released version answered still get their answers.

use serde_json::Value;
use testkit::varve::Varve;
use url::Url;

/// Every path below `/docs/` that a released version served.
const MANUAL: &str = include_str!("../released_manual.txt");

#[test]
fn tsdb_status_warns_of_the_parameters_that_it_ignores() {
    let directory = tempfile::tempdir().unwrap();
    let node = Varve::new(directory.path()).started();
    for (query, name) in [
        ("match%5B%5D=up", "match[]"),
        ("date=2026-01-01", "date"),
        ("focusLabel=job", "focusLabel"),
    ] {
        let (status, text) = node.get(&format!("/api/v1/status/tsdb?{query}"));
        assert_eq!(status, 200, "{text}");
        let body: Value = serde_json::from_str(&text).unwrap();
        assert!(body["data"]["headStats"]["numSeries"].is_u64(), "{text}");
        assert!(body["warnings"][0].as_str().unwrap().contains(name), "{text}");
    }
    assert!(!node.get("/api/v1/status/tsdb").1.contains("warnings"));
    assert_eq!(node.get("/api/v1/status/tsdb?match%5B%5D=up&extra_label=team%3Da").0, 400);
}

#[test]
fn the_status_shows_the_defaults_of_numeric_flags() {
    let directory = tempfile::tempdir().unwrap();
    let node = Varve::new(directory.path()).started();
    let flags = node.json("/api/v1/status/flags");
    assert_eq!(flags["gateway.request-bytes-max"], "33554432");
    assert_eq!(flags["gateway.decoded-bytes-max"], "33554432");
    for name in [
        "gateway.in-flight-bytes-max",
        "limits.alerts-max",
        "rules.max-concurrent-evals",
        "scrape.held-bytes-max",
    ] {
        assert!(flags[name].as_str().unwrap().parse::<u64>().is_ok(), "{name}");
    }
    for name in [
        "ingester.memory-limit",
        "ingester.query-bytes-max",
        "query.memory-bytes-max",
        "query.total-memory-bytes-max",
    ] {
        assert!(flags[name].as_str().unwrap().parse::<u64>().unwrap() >= 1 << 20, "{name}");
    }
}

#[test]
fn every_released_page_of_the_manual_opens_behind_a_proxy() {
    let directory = tempfile::tempdir().unwrap();
    let node = Varve::new(directory.path()).started();
    let get = |url: &Url| {
        let path = url.path().strip_prefix("/proxy").expect("a redirect keeps the prefix");
        node.request(&format!("GET {path}"), "", &[])
    };
    for path in MANUAL.lines() {
        let url = Url::parse(&format!("{}/proxy/docs/{path}", node.url())).unwrap();
        let mut response = get(&url);
        if response.status == 308 {
            let moved = url.join(response.header("location").unwrap()).unwrap();
            response = get(&moved);
        }
        assert_eq!(response.status, 200, "{path} needs a line in manual/moved.txt");
    }
}
