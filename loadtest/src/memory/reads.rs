//! Every route that reads a tenant's series, with a request about all of them.

use std::io;
use std::time::Duration;

use anyhow::{Context, ensure};
use prost::Message;
use proto::ingester as pb;
use proto::remote_read::{LabelMatcher, Query, ReadRequest};
use serde_json::Value;
use testkit::clock::now_ms;
use testkit::query::QueryClient;

use super::explosion::SELECTOR;

const TIMEOUT: Duration = Duration::from_secs(300);
const DAY_MS: i64 = 86_400_000;
const REMOTE_READ: &str = "application/x-protobuf";
const PUSHDOWN: &str = "application/vnd.varve.pushdown.v1";

/// The request to a route.
#[derive(Debug, Clone, Copy)]
pub(super) enum Request {
    Get(&'static [(&'static str, &'static str)]),
    Form(&'static [(&'static str, &'static str)]),
    /// The media type, and the body.
    Protobuf(&'static str, fn() -> Vec<u8>),
}

/// The rule of the manual that drops the explosion.
pub(super) const DROP_RULES: &str = "[{source_labels: [run], regex: explosion, action: drop}]";

/// Each route with its request. `{name}` stands for the label that explodes.
pub(super) const ROUTES: &[(&str, Request)] = &[
    ("/api/v1/status/tsdb", Request::Get(&[("limit", "5")])),
    ("/api/v1/status/tsdb/blocks", Request::Get(&[])),
    ("/api/v1/cardinality/label_names", Request::Get(&[])),
    ("/api/v1/cardinality/label_values", Request::Get(&[("label_names[]", "request_id")])),
    ("/api/v1/cardinality/active_series", Request::Get(&[("selector", SELECTOR)])),
    ("/api/v1/query", Request::Get(&[("query", SELECTOR)])),
    (
        "/api/v1/query",
        Request::Get(&[("query", r#"topk(5, sum by (request_id) (rate({run="explosion"}[1h])))"#)]),
    ),
    (
        "/api/v1/query_range",
        Request::Get(&[("query", SELECTOR), ("step", "1y"), ("start", "0"), ("end", "NOW")]),
    ),
    ("/api/v1/query_explain", Request::Get(&[("query", SELECTOR), ("analyze", "true")])),
    ("/api/v1/query_exemplars", Request::Get(&[("query", SELECTOR)])),
    ("/api/v1/format_query", Request::Get(&[("query", SELECTOR)])),
    ("/api/v1/parse_query", Request::Get(&[("query", SELECTOR)])),
    (
        "/api/v1/sql",
        Request::Get(&[("query", r#"SELECT * FROM samples('{run="explosion"}') ORDER BY time"#)]),
    ),
    ("/api/v1/series", Request::Get(&[("match[]", SELECTOR)])),
    ("/api/v1/series", Request::Get(&[("match[]", SELECTOR), ("limit", "100")])),
    ("/api/v1/labels", Request::Get(&[("match[]", SELECTOR)])),
    ("/api/v1/label/{name}/values", Request::Get(&[])),
    ("/api/v1/label/{name}/values", Request::Get(&[("match[]", SELECTOR), ("limit", "100")])),
    ("/api/v1/metadata", Request::Get(&[])),
    ("/api/v1/read", Request::Protobuf(REMOTE_READ, || remote_read(0))),
    ("/api/v1/read", Request::Protobuf(REMOTE_READ, || remote_read(1))),
    ("/api/v1/fragment", Request::Protobuf(PUSHDOWN, pushdown)),
    ("/api/v1/index", Request::Protobuf(PUSHDOWN, pushdown)),
    ("/federate", Request::Get(&[("match[]", SELECTOR)])),
    ("/api/v1/usage", Request::Get(&[])),
    ("/api/v1/usage/check", Request::Form(&[("rules", DROP_RULES)])),
    ("/api/v1/user_limits", Request::Get(&[])),
    ("/api/v1/status/metric_names_stats", Request::Get(&[])),
    ("/api/v1/status/active_queries", Request::Get(&[])),
    ("/api/v1/status/top_queries", Request::Get(&[])),
    ("/api/v1/status/archive/timeline", Request::Get(&[])),
    ("/api/v1/status/sources", Request::Get(&[])),
    ("/api/v1/status/ha", Request::Get(&[])),
];

/// Calls a route, and discards the response. It must succeed, or be refused for its size.
pub(super) fn call(url: &str, route: &str, request: Request) -> anyhow::Result<u16> {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    let agent: ureq::Agent = config.timeout_global(Some(TIMEOUT)).build().into();
    let url = format!("{url}{}", route.replace("{name}", "request_id"));
    let now = (now_ms() / 1_000).to_string();
    let mut response = match request {
        Request::Get(pairs) => {
            let pairs = pairs.iter().map(|(name, value)| (*name, value.replace("NOW", &now)));
            agent.get(url).query_pairs(pairs).call()
        }
        Request::Form(pairs) => agent.post(url).send_form(pairs.iter().copied()),
        Request::Protobuf(media_type, body) => {
            agent.post(url).content_type(media_type).send(&body()[..])
        }
    }?;
    let status = response.status().as_u16();
    if status == 200 {
        // A streamed response ends early if it is refused.
        io::copy(&mut response.body_mut().as_reader(), &mut io::sink()).ok();
    } else {
        let text = response.body_mut().read_to_string()?;
        ensure!([422, 503].contains(&status), "it gets {status} {text}");
    }
    Ok(status)
}

/// Checks that the diagnosis names the `label` that explodes, and that all three routes count its values alike.
pub(super) fn diagnose(url: &str, label: &str, series_min: u32) -> anyhow::Result<()> {
    let client = QueryClient::with_timeout(url, TIMEOUT);
    let tsdb: Value = client.data("/api/v1/status/tsdb", &[("limit", "5")])?;
    let largest = &tsdb["labelValueCountByLabelName"][0];
    ensure!(largest["name"] == label, "the largest label is {largest}");
    ensure!(
        tsdb["headStats"]["numSeries"].as_u64() >= Some(series_min.into()),
        "series are missing: {tsdb}"
    );
    for (route, pointer) in [("label_names", "/cardinality/0"), ("label_values", "/labels/0")] {
        let parameters = [("selector", SELECTOR), ("label_names[]", label)];
        let (_, text) = client.get(&format!("/api/v1/cardinality/{route}"), &parameters)?;
        let answer: Value =
            serde_json::from_str(&text).with_context(|| format!("{route}: {text}"))?;
        let count = answer.pointer(pointer).map(|label| &label["label_values_count"]);
        ensure!(count == Some(&largest["value"]), "{route} counts {count:?} values of {largest}");
    }
    Ok(())
}

/// A request for samples (0) or for streamed chunks (1).
fn remote_read(response_type: i32) -> Vec<u8> {
    let matcher = LabelMatcher {
        name: "run".to_owned(),
        value: "explosion".to_owned(),
        ..LabelMatcher::default()
    };
    let query = Query {
        start_timestamp_ms: now_ms() - DAY_MS,
        end_timestamp_ms: now_ms(),
        matchers: vec![matcher],
    };
    let request =
        ReadRequest { queries: vec![query], accepted_response_types: vec![response_type] };
    snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).unwrap_or_default()
}

/// The requests of another cluster for the samples and the labels of all series.
fn pushdown() -> Vec<u8> {
    let window = pb::Window {
        kind: pb::window::Kind::Instant.into(),
        width_ms: DAY_MS,
        ..pb::Window::default()
    };
    let fragment = pb::Fragment {
        version: 1,
        start_ms: now_ms(),
        step_ms: 1,
        steps: 1,
        selector: Some(pb::Selector::default()),
        window: Some(window),
        ..pb::Fragment::default()
    };
    let subject = pb::ask_request::Subject::Series.into();
    let index = pb::AskRequest { subject, end_ms: i64::MAX, ..pb::AskRequest::default() };
    let request = pb::PushdownRequest {
        fragment: Some(fragment),
        index: Some(index),
        ..pb::PushdownRequest::default()
    };
    request.encode_to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_that_reads_samples_or_statistics_is_called() {
        let ports = include_str!("../../../docs/reference/ports.md");
        let row = ports.lines().find(|line| line.starts_with("| Read a tenant's samples")).unwrap();
        let patterns: Vec<&str> = row.split('`').filter(|text| text.starts_with('/')).collect();
        let is_read = |path: &&str| {
            let matches =
                |it: &&str| it.strip_suffix('…').map_or(it == path, |it| path.starts_with(it));
            patterns.iter().any(matches)
        };
        let lines = include_str!("../../../docs/reference/openapi.yaml").lines();
        let paths = lines.filter_map(|line| line.strip_prefix("  ")?.split(':').next());
        let mut expected: Vec<&str> =
            paths.map(|path| path.trim_matches('"')).filter(is_read).collect();
        expected.sort_unstable();
        let mut called: Vec<&str> = ROUTES.iter().map(|(route, _)| *route).collect();
        called.sort_unstable();
        called.dedup();
        assert_eq!(called, expected);
    }
}
