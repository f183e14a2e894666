//! Valid and invalid remote read responses, over HTTP.

use std::sync::atomic::Ordering;

use model::chunk::prometheus::encode_series;
use prost::Message;
use proto::remote_read::{Chunk, ChunkedReadResponse, ChunkedSeries, QueryResult, ReadResponse};
use proto::remote_write::{Label, Sample, TimeSeries};

use super::*;
use crate::test_server::{TestServer, assert_fails, response, rows};

const TYPE: &str = "type: remote_read";
const STREAMED: &str = "application/x-streamed-protobuf";
const SAMPLED: &str = "application/x-protobuf";

fn pairs(text: &str) -> Vec<Label> {
    let pairs = text.split(' ').map(|it| it.split_once('=').unwrap_or(("__name__", it)));
    pairs.map(|(name, value)| Label { name: name.into(), value: value.into() }).collect()
}

fn xor(times: &[i64]) -> Chunk {
    let data = encode_series(times, &vec![1.0; times.len()], &[]).remove(0).bytes;
    Chunk { r#type: 1, data, ..Chunk::default() }
}

fn frame(labels: &str, chunk: Chunk) -> Vec<u8> {
    let chunked_series = vec![ChunkedSeries { labels: pairs(labels), chunks: vec![chunk] }];
    let message = ChunkedReadResponse { chunked_series, query_index: 0 }.encode_to_vec();
    let mut frame = vec![];
    prost::encode_length_delimiter(message.len(), &mut frame).unwrap();
    frame.extend(crc32c::crc32c(&message).to_be_bytes());
    [frame, message].concat()
}

fn sampled(labels: &str, times: &[i64]) -> Vec<u8> {
    let samples = times.iter().map(|t| Sample { timestamp: *t, value: 1.0 }).collect();
    let timeseries = vec![TimeSeries { labels: pairs(labels), samples, ..TimeSeries::default() }];
    let body = ReadResponse { results: vec![QueryResult { timeseries }] }.encode_to_vec();
    response(200, SAMPLED, snap::raw::Encoder::new().compress_vec(&body).unwrap())
}

#[tokio::test]
async fn warnings_of_another_varve_are_passed_on_except_the_end_of_its_archive() {
    let warnings = ["first", crate::ONLY_ARCHIVE_WARNING, "second"];
    let headers = warnings.map(|warning| ["\r\nx-varve-warning: ", warning].concat());
    let content_type = format!("{STREAMED}{}", headers.concat());
    let sent = response(200, &content_type, frame("a job=x", xor(&[1000])));
    let server = TestServer::start(TYPE, vec![sent]).await;
    let fetched = server.samples(&[Matcher::equal("job", "x")]).await.unwrap();
    assert_eq!(fetched.warnings, ["first", "second"]);
}

#[tokio::test]
async fn both_kinds_of_response_are_filtered_clipped_and_charged() {
    let frames = [
        frame("a job=x", xor(&[999, 1000])),
        frame("a job=x", xor(&[5500, 5501])),
        frame("b job=other", xor(&[2000])),
        frame("c job=x", xor(&[6000])),
    ];
    for sent in
        [response(200, STREAMED, frames.concat()), sampled("job=x a", &[999, 1000, 5500, 5501])]
    {
        let server = TestServer::start(TYPE, vec![sent]).await;
        let fetched = server.samples(&[Matcher::equal("job", "x")]).await.unwrap();
        assert_eq!(rows(&fetched), ["a ([1000, 5500], [1.0, 1.0])"]);
        assert!(server.memory.0.load(Ordering::Relaxed) > 0);
        drop(fetched);
        assert_eq!(server.memory.0.load(Ordering::Relaxed), 0);
    }
}

#[tokio::test]
async fn each_bad_response_is_a_named_failure_of_the_source() {
    let good = frame("a", xor(&[1000]));
    let then = |rest: &[u8]| response(200, STREAMED, [&good[..], rest].concat());
    let raw = |headers: &str, end: &str| {
        let head = format!("HTTP/1.1 200 OK\r\ncontent-type: {STREAMED}\r\n{headers}\r\n");
        [head.as_bytes(), &good, end.as_bytes()].concat()
    };
    let mut changed = good.clone();
    changed[2] ^= 1;
    let cases = [
        (response(200, "text/html", "<html>"), "text/html"),
        (response(302, "text/html\r\nlocation: /login", ""), "redirects are not followed"),
        (response(500, "text/plain", "disk\nfailed".repeat(9999)), "500: disk failed"),
        (then(&changed), "wrong checksum"),
        (then(&good[..9]), "truncated"),
        (then(b"block is closing\n"), "block is closing"),
        (raw("content-length: 999\r\n", ""), "ended early"),
        (
            raw(&format!("transfer-encoding: chunked\r\n\r\n{:x}", good.len()), "\r\n"),
            "ended early",
        ),
        (raw("", ""), "may be truncated"),
        (then(&[0xff, 0xff, 0xff, 0xff, 0x0f]), "more than 50000000 bytes"),
        (response(200, SAMPLED, [0xff, 0xff, 0xff, 0xff, 0x0f]), "more than 1073741824 bytes"),
        (response(200, SAMPLED, [0xff, 0xff, 0xff, 0x7f]), "Snappy block is too short"),
        (response(200, SAMPLED, ""), "empty"),
        (then(&frame("b", Chunk { r#type: 99, ..xor(&[1000]) })), "chunk encoding 99"),
        (
            then(&frame("b", Chunk { data: vec![0, 9, 1], ..xor(&[1000]) })),
            "ends before its last sample",
        ),
        (then(&frame("b z=1 y=1", xor(&[1000]))), "labels are not sorted"),
        (then(&frame("b y=1 y=2", xor(&[1000]))), "a label is repeated"),
        (sampled("y=1 b y=2", &[1000]), "a label is repeated"),
        (then(&frame("b", xor(&[1000, 3000, 2000]))), "out of order"),
        (sampled("b", &[3000, 2000]), "out of order"),
    ];
    for (sent, cause) in cases {
        assert_fails(TYPE, sent, cause).await;
    }
    let slow = raw("content-length: 999\r\n", "~...");
    assert_fails("type: remote_read, timeout: 100ms", slow, "timeout of 100ms").await;
}

#[tokio::test]
async fn a_failure_of_an_incomplete_url_names_the_usual_path() {
    for (path, status, is_incomplete) in
        [("/api/v1", 301, true), ("/prom/api/v1/", 404, true), ("/api/v1/read", 404, false)]
    {
        let responses = vec![response(status, "text/plain", "")];
        let server = TestServer::start_at(path, TYPE, responses).await;
        let text = server.samples(&[]).await.unwrap_err().to_string();
        assert_eq!(text.contains("usually ends in /api/v1/read"), is_incomplete, "{text}");
    }
}

#[tokio::test]
async fn a_response_stops_at_the_memory_limit_of_its_query() {
    let body: Vec<u8> = (0..9000).flat_map(|i| frame(&format!("a i={i}"), xor(&[1000]))).collect();
    let server = TestServer::start(TYPE, vec![response(200, STREAMED, body)]).await;
    assert!(matches!(server.samples(&[]).await, Err(SourceError::Query(_))));
    assert_eq!(server.memory.0.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_server_without_a_query_api_lists_labels_by_remote_read() {
    let series = sampled("a job=x", &[1000]);
    let server = TestServer::start(TYPE, vec![response(404, "", ""), series.clone(), series]).await;
    assert_eq!(
        server.list(IndexQueryKind::LabelNames).await.unwrap().answer.texts,
        ["__name__", "job"]
    );
    assert_eq!(
        server.list(IndexQueryKind::LabelValues("job".into())).await.unwrap().answer.texts,
        ["x"]
    );
    assert!(server.list(IndexQueryKind::Metadata(None)).await.unwrap().answer.families.is_empty());
}

#[tokio::test]
async fn a_stream_is_read_only_up_to_the_limit_of_a_series_list() {
    // `b` is outside the range, and `e` is invalid.
    let frames =
        [("a", 1000), ("a", 2000), ("b", 1), ("c", 1000), ("d", 1000), ("e z=1 y=1", 1000)];
    let sent = response(200, STREAMED, frames.map(|(labels, t)| frame(labels, xor(&[t]))).concat());
    let server = TestServer::start(TYPE, vec![response(404, "", ""), sent]).await;
    let listed = server.list_up_to(IndexQueryKind::Series, 2).await.unwrap().answer.series;
    assert_eq!(listed.iter().map(Labels::metric_name).collect::<Vec<_>>(), ["a", "c"]);
}
