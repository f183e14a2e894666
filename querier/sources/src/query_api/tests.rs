//! Valid and invalid responses of the query API, over HTTP.

use std::io::Write;

use cluster::client::node::IndexQueryKind;
use flate2::Compression;
use flate2::write::GzEncoder;
use model::Histogram;
use model::histogram::{CUSTOM_SCHEMA, Side};
use serde_json::{Value, json};

use super::*;
use crate::test_server::{TestServer, assert_fails, decoded, response, rows};

const TYPE: &str = "type: query_api";

fn ok(body: &str) -> Vec<u8> {
    response(200, "application/json", body)
}

fn gzipped(body: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(vec![], Compression::fast());
    encoder.write_all(body.as_bytes()).unwrap();
    response(200, "application/json\r\ncontent-encoding: gzip", encoder.finish().unwrap())
}

fn matrix(series: &str, rest: &str) -> String {
    format!(r#"{{"status":"success","data":{{"resultType":"matrix","result":[{series}]}}{rest}}}"#)
}

#[tokio::test]
async fn the_request_is_widened_and_the_result_clipped() {
    let series = r#"{"metric":{"a.b":"\"","__name__":"x"},"values":[[0.999,"9"],[1,"-Inf"],[1.001,"NaN"],
        [2,"0.1"],[2,"9"],[5.5,"+Inf"],[5.501,"9"]]}, {"metric":{"__name__":"other"},"values":[[2,"1"]]}"#;
    let body = matrix(series, r#","warnings":["store is down"],"infos":["i"],"isPartial":false"#);
    for sent in [ok(&body), gzipped(&body)] {
        let server = TestServer::start(TYPE, vec![sent]).await;
        let fetched = server.samples(&[Matcher::equal("a.b", "\"")]).await.unwrap();
        assert_eq!(rows(&fetched), ["x ([1000, 1001, 2000, 5500], [-inf, NaN, 0.1, inf])"]);
        assert_eq!(fetched.warnings, ["store is down"]);
        let expected = r#"POST /api/v1/query query={"a.b"="\""}[6s] time=6 partial_response=false deny_partial_response=1 max_source_resolution=0s"#;
        assert_eq!(*server.requests.lock(), [expected]);
    }
}

#[test]
fn elements_are_found_however_the_body_is_split() {
    let body =
        br#"{"data":{"stats":[1,{}], "result" : [{"a":"],\"\\"},[1,2]],"b":{"result":[3]}}}"#;
    for step in 1..body.len() {
        let (mut splitter, mut elements) =
            (Splitter::new(ListPosition::RESULT, &Account::nobody()), vec![]);
        let mut push = |element: &[u8]| json::parse::<Value>(element).map(|it| elements.push(it));
        body.chunks(step).for_each(|piece| splitter.push(piece, &mut push).unwrap());
        assert_eq!(elements, [json!({"a": "],\"\\"}), json!([1, 2])]);
        assert_eq!(
            splitter.finish().unwrap(),
            br#"{"data":{"stats":[1,{}], "result" : [],"b":{"result":[3]}}}"#
        );
    }
}

#[tokio::test]
async fn each_bad_response_is_a_named_failure_of_the_source() {
    let series = |rest: &str| ok(&matrix(&format!(r#"{{"metric":{{"a":"b"}},{rest}}}"#), ""));
    let buckets = |list: &str| {
        series(&format!(r#""histograms":[[2,{{"count":"1","sum":"1","buckets":[{list}]}}]]"#))
    };
    let cases = [
        (response(200, "text/html", "<html>"), "text/html"),
        (ok("<html>"), "unexpected JSON"),
        (ok(""), "unexpected JSON"),
        (ok(&matrix("", "")[..60]), "truncated"),
        (gzipped(&"[".repeat(8 << 20)), "more than 262144 bytes"),
        (
            response(422, "", r#"{"status":"error","error":"too many samples"}"#),
            "422: too many samples",
        ),
        (ok(r#"{"status":"error","error":"no stores"}"#), "no stores"),
        (ok(&matrix("", r#","isPartial":true"#)), "partial"),
        (ok(&matrix("", "").replace("matrix", "vector")), "not a matrix"),
        (ok(&matrix(r#"{"metric":{"a":"1","a":"2"}}"#, "")), "a label is repeated"),
        (series(r#""values":[[3,"1"],[2,"1"]]"#), "out of order"),
        (series(r#""values":[[3,"one"]]"#), "invalid float"),
        (buckets(r#"[0,"1","5","1"],[0,"3","7","1"]"#), "overlap"),
        (buckets(r#"[0,"NaN","1e999","1"]"#), "overlap"),
        (buckets(r#"[0,"1","2","-1"]"#), "negative"),
    ];
    for (sent, cause) in cases {
        assert_fails(TYPE, sent, cause).await;
    }
}

fn to_json(histogram: &Histogram) -> Value {
    let buckets = histogram.buckets().filter(|it| it.count != 0.0).map(|it| {
        let rule = u8::from(it.includes_lower) * if it.includes_upper { 3 } else { 1 };
        json!([rule, it.lower.to_string(), it.upper.to_string(), it.count.to_string()])
    });
    json!({"count": histogram.count.to_string(), "sum": "0", "buckets": buckets.collect::<Value>()})
}

/// `series` belong to one metric.
async fn assert_reconstructed(series: &[Vec<Histogram>]) {
    let texts = series.iter().enumerate().map(|(i, samples)| {
        let samples: Value = (1..).zip(samples).map(|(t, it)| json!([t, to_json(it)])).collect();
        json!({"metric": {"i": i.to_string()}, "histograms": samples}).to_string()
    });
    let server =
        TestServer::start(TYPE, vec![ok(&matrix(&texts.collect::<Vec<_>>().join(","), ""))]).await;
    let actual = decoded(&server.samples(&[]).await.unwrap()).histograms.values;
    assert_eq!(actual.iter().map(|it| Histogram::clone(it)).collect::<Vec<_>>(), series.concat());
}

#[tokio::test]
async fn exponential_histograms_get_their_schema_and_zero_threshold_back() {
    for schema in -4..=8 {
        // The zero bucket overlaps bucket 0.
        let empty = Histogram { schema, zero_threshold: 0.999, ..Histogram::default() };
        let first =
            Histogram { count: 1.0, positive: Side::consecutive(0, vec![1.0]), ..empty.clone() };
        let second = Histogram {
            count: 4.5,
            negative: Side::consecutive(3, vec![1.0, 2.5]),
            ..first.clone()
        };
        let third = Histogram { count: 3.0, zero_count: 2.0, ..first.clone() };
        assert_reconstructed(&[vec![empty, first, second, third]]).await;
    }
}

#[tokio::test]
async fn custom_bounds_are_shared_by_the_series_of_a_metric() {
    let custom = |offset, counts: &[f64]| Histogram {
        schema: CUSTOM_SCHEMA,
        custom_bounds: [0.1, 0.5, 1.0, 2.5].into(),
        count: counts.iter().sum(),
        positive: Side::consecutive(offset, counts.to_vec()),
        ..Histogram::default()
    };
    let migrated = Histogram {
        schema: 3,
        count: 1.0,
        positive: Side::consecutive(1, vec![1.0]),
        ..Histogram::default()
    };
    let series = [
        vec![custom(0, &[])],
        vec![custom(2, &[1.0])],
        vec![custom(0, &[1.0]), custom(4, &[2.0]), migrated],
    ];
    assert_reconstructed(&series).await;
}

#[tokio::test]
async fn lists_are_sorted_and_a_missing_optional_route_is_empty() {
    let lists = [
        r#"["b","a","b"]"#,
        "null",
        r#"{"y":[{"type":"new"}],"x":[{"type":"counter","help":"a, b","unit":""}]}"#,
        r#"[{"seriesLabels":{"a":"b"},"exemplars":[{"labels":{"id":"7"},"value":"1","timestamp":1.5},{"labels":{},"value":"1","timestamp":6}]}]"#,
    ];
    let mut sent =
        lists.map(|list| ok(&format!(r#"{{"status":"success","data":{list}}}"#))).to_vec();
    sent.extend([response(404, "", ""), response(404, "", "")]);
    let server = TestServer::start(TYPE, sent).await;
    let list = async |subject| server.list(subject).await.unwrap().answer;
    assert_eq!(list(IndexQueryKind::LabelValues("../a".into())).await.texts, ["a", "b"]);
    assert!(
        server.requests.lock()[0]
            .starts_with("GET /api/v1/label/U___2e__2e__2f_a/values?start=1&end=6&")
    );
    assert!(list(IndexQueryKind::Series).await.series.is_empty());
    let families = list(IndexQueryKind::Metadata(None)).await.families;
    let families: Vec<_> = families.iter().map(|it| (&*it.family, it.kind, &*it.help)).collect();
    assert_eq!(families, [("x", "counter", "a, b"), ("y", "unknown", "")]);
    let exemplars = list(IndexQueryKind::Exemplars).await.exemplars.remove(0).exemplars;
    assert_eq!(exemplars.iter().map(|it| it.timestamp_ms).collect::<Vec<_>>(), [1500]);
    assert!(list(IndexQueryKind::Exemplars).await.exemplars.is_empty());
    assert!(server.list(IndexQueryKind::LabelNames).await.is_err());
}

#[tokio::test]
async fn a_list_is_read_only_up_to_a_limit_that_the_server_ignores() {
    // Duplicates do not count. The end is missing, which only a reader of the whole list notices.
    let names: Vec<_> = (0..20_000).map(|i| format!(r#""n{}""#, i / 4000)).collect();
    let sent = ok(&format!(r#"{{"status":"success","data":[{}"#, names.join(",")));
    let server = TestServer::start(TYPE, vec![sent; 2]).await;
    assert!(server.list_up_to(IndexQueryKind::LabelNames, 9).await.is_err());
    let listed = server.list_up_to(IndexQueryKind::LabelNames, 2).await.unwrap();
    assert_eq!(listed.answer.texts, ["n0", "n1"]);
    assert!(server.requests.lock()[1].contains(" limit=2"));
}
