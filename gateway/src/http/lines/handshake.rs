//! Responses to the requests that Influx clients send before they write: is the server up, and does the database exist?
//!
//! Writes ignore databases, buckets and organizations, so each one that a client names exists. Requests for stored data fail
//! rather than return an empty result.

use axum::Json;
use axum::body::Bytes;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chassis::form::Form;
use chassis::readiness::Phase;
use chassis::routes::RouteAccess;
use chassis::{Readiness, Routes, status};
use model::{Failure, FailureKind};
use serde_json::{Value, json};

use super::parameters::invalid;
use super::{INFLUX_HEADERS, INFLUX_PREFIXES, influx_error};

/// Some clients expect at least one database, and InfluxDB always has this one.
const INTERNAL_DATABASE: &str = "_internal";

/// The ID of every bucket and organization. Clients require 16 hexadecimal digits.
const ID: &str = "0000000000000001";

/// Bounds the size of a response.
const STATEMENTS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 1_000;

/// All routes except `/ready`, and `/query` without a prefix, which is also a page of the web UI.
pub(super) fn routes() -> Routes {
    let mut routes = Routes::new();
    for prefix in INFLUX_PREFIXES {
        let query = ("query", get(influx_query).post(influx_query));
        let others = [
            ("ping", get(async || (StatusCode::NO_CONTENT, INFLUX_HEADERS))),
            ("health", get(health)),
            ("api/v2/buckets", get(buckets).post(create_bucket)),
            ("api/v2/orgs", get(organizations)),
        ];
        for (path, methods) in others.into_iter().chain((!prefix.is_empty()).then_some(query)) {
            routes = routes.route(&format!("{prefix}/{path}"), RouteAccess::ANY_LOGIN, methods);
        }
    }
    routes
}

/// The routes of InfluxDB's readiness probe, which follows `/-/ready`.
pub fn influx_ready(readiness: &Readiness) -> Routes {
    INFLUX_PREFIXES.into_iter().fold(Routes::new(), |routes, prefix| {
        let readiness = readiness.clone();
        let probe = get(move || std::future::ready(ready(&readiness)));
        routes.route(&format!("{prefix}/ready"), RouteAccess::ANY_LOGIN, probe)
    })
}

fn ready(readiness: &Readiness) -> Response {
    let reason = match (readiness.phase(), readiness.withheld()) {
        (Phase::Ready, None) => return success(json!({"status": "ready"})),
        (Phase::Ready, Some(reason)) => format!("not ready: {reason}"),
        (phase, _) => phase.text(),
    };
    error(&Failure::new(FailureKind::Unavailable, "err-varve-not-ready", reason))
}

/// Responds to the InfluxQL statements that clients send before they write. It needs no gateway, and changes nothing.
pub async fn influx_query(request: Request) -> Response {
    match Form::read(request).await.and_then(|form| results(form.first("q"), form.first("db"))) {
        Ok(results) => success(json!({"results": results})),
        Err(failure) => error(&failure),
    }
}

fn results(query: &str, database: &str) -> Result<Vec<Value>, Failure> {
    let unsupported = |statement: &str| {
        let expected = "a statement that creates or shows databases or retention policies; \
            other InfluxQL is not supported, use PromQL at /api/v1/query";
        invalid("statement", statement, expected)
    };
    let statements: Vec<&str> = statements(query).take(STATEMENTS_MAX + 1).collect();
    if statements.is_empty() {
        return Err(unsupported(query));
    }
    if statements.len() > STATEMENTS_MAX {
        return Err(invalid("query", query, &format!("at most {STATEMENTS_MAX} statements")));
    }
    let database = &database[..database.floor_char_boundary(NAME_BYTES_MAX)];
    let results = statements.into_iter().enumerate().map(|(id, statement)| {
        let mut result = result(statement, database).ok_or_else(|| unsupported(statement))?;
        result["statement_id"] = id.into();
        Ok(result)
    });
    results.collect()
}

/// Splits a query at semicolons outside quoted names.
fn statements(query: &str) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let parts = query.split(move |character: char| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == ';' && !is_quoted
    });
    parts.map(str::trim).filter(|statement| !statement.is_empty())
}

fn result(statement: &str, database: &str) -> Option<Value> {
    let words: Vec<_> = statement.split_whitespace().take(3).map(str::to_ascii_uppercase).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    Some(match words[..] {
        ["CREATE", "DATABASE", _] => json!({}),
        ["CREATE" | "ALTER", "RETENTION", "POLICY"] => {
            let text = "retention policies have no effect; Varve's own retention applies";
            json!({"messages": [{"level": "warning", "text": text}]})
        }
        ["SHOW", "DATABASES"] => {
            let named = Some(database).filter(|name| !["", INTERNAL_DATABASE].contains(name));
            let values: Vec<_> =
                named.into_iter().chain([INTERNAL_DATABASE]).map(|name| [name]).collect();
            json!({"series": [{"name": "databases", "columns": ["name"], "values": values}]})
        }
        ["SHOW", "RETENTION", "POLICIES"] => json!({"series": [{
            "columns": ["name", "duration", "shardGroupDuration", "replicaN", "default"],
            "values": [["autogen", "0s", "168h0m0s", 1, true]],
        }]}),
        _ => return None,
    })
}

async fn health() -> Response {
    success(json!({"name": "varve", "status": "pass", "message": "ready for writes", "checks": []}))
}

async fn buckets(request: Request) -> Response {
    success(json!({"buckets": [bucket(&name_in(request, "name").await)]}))
}

async fn create_bucket(body: Bytes) -> Response {
    #[derive(serde::Deserialize)]
    struct NewBucket {
        name: String,
    }
    match serde_json::from_slice(&body) {
        Ok(NewBucket { name }) => (StatusCode::CREATED, success(bucket(&name))).into_response(),
        Err(_) => error(&invalid("bucket", &String::from_utf8_lossy(&body), "JSON with a name")),
    }
}

fn bucket(name: &str) -> Value {
    json!({"id": ID, "orgID": ID, "type": "user", "name": name, "retentionRules": []})
}

async fn organizations(request: Request) -> Response {
    success(json!({"orgs": [{"id": ID, "name": name_in(request, "org").await}]}))
}

/// The name that a list is filtered by, or a default.
async fn name_in(request: Request, parameter: &str) -> String {
    let name = Form::read(request).await.map(|form| form.take(parameter)).unwrap_or_default();
    if name.is_empty() { "varve".to_owned() } else { name }
}

fn success(body: Value) -> Response {
    (INFLUX_HEADERS, Json(body)).into_response()
}

fn error(failure: &Failure) -> Response {
    influx_error(status::text(failure), &failure.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_statement_of_a_handshake_has_a_result() {
        let query = r#"create database "a;\";b" WITH DURATION 1d; Show  Databases;"#;
        let values = json!([["a"], ["_internal"]]);
        let databases = json!({"name": "databases", "columns": ["name"], "values": values});
        assert_eq!(
            results(query, "a").unwrap(),
            [json!({"statement_id": 0}), json!({"statement_id": 1, "series": [databases]})]
        );
        let query = "ALTER RETENTION POLICY p ON a DURATION 1d;SHOW RETENTION POLICIES ON a";
        let policies = results(query, "").unwrap();
        assert_eq!(policies[0]["messages"][0]["level"], "warning");
        assert_eq!(policies[1]["series"][0]["values"][0][0], "autogen");
    }

    #[test]
    fn the_probe_fails_unless_the_node_is_ready() {
        let readiness = Readiness::new();
        assert_eq!(ready(&readiness).status(), 503);
        readiness.ready();
        assert_eq!(ready(&readiness).status(), 200);
        readiness.withhold(Some("no quorum".to_owned()));
        assert_eq!(ready(&readiness).status(), 503);
    }

    #[test]
    fn statements_that_read_or_delete_data_fail() {
        let many = "SHOW DATABASES;".repeat(STATEMENTS_MAX + 1);
        for query in [";", "SHOW SERIES", "DROP DATABASE a", "SHOW DATABASES; SELECT 1", &many] {
            assert_eq!(results(query, "").unwrap_err().id, "err-varve-invalid-push-parameter");
        }
    }
}
