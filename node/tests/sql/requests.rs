//! SQL requests, and the Python programs that send their own.

use std::fs;

use serde_json::Value;
use testkit::http::{HttpResponse, request_bytes, send};
use testkit::installed::python_with_readers;
use testkit::varve::Varve;

const SCRIPTS: [(&str, &str); 3] = [
    ("compare.py", include_str!("compare.py")),
    ("formats.py", include_str!("formats.py")),
    ("random_queries.py", include_str!("random_queries.py")),
];

pub(crate) fn post(path: &str, content_type: &str, body: &[u8]) -> Vec<u8> {
    request_bytes(&format!("POST {path}"), &format!("Content-Type: {content_type}\r\n"), body)
}

pub(crate) fn request(query: &str, timeout: &str) -> Vec<u8> {
    let form = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs([("query", query), ("timeout", timeout)])
        .finish();
    post("/api/v1/sql", "application/x-www-form-urlencoded", form.as_bytes())
}

pub(crate) fn respond(node: &Varve, query: &str) -> HttpResponse {
    send(&node.address, &request(query, "50s"))
}

/// The JSON response to a query that must succeed.
#[track_caller]
pub(crate) fn answer(node: &Varve, query: &str) -> Value {
    let response = respond(node, query);
    assert_eq!(response.status, 200, "{query}: {}", response.text());
    serde_json::from_slice(&response.body).expect("it is JSON")
}

#[track_caller]
pub(crate) fn rows(node: &Varve, query: &str) -> Value {
    answer(node, query)["data"]["rows"].take()
}

/// Runs one of the scripts, which must succeed.
pub(crate) fn python(script: &str, arguments: &[String]) {
    let directory = tempfile::tempdir().expect("there is room");
    for (name, text) in SCRIPTS {
        fs::write(directory.path().join(name), text).expect("there is room");
    }
    let status = python_with_readers().arg(directory.path().join(script)).args(arguments).status();
    assert!(status.expect("Python is installed").success(), "{script} failed; see its output");
}
