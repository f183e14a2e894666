//! What a sender makes of every answer, also of those that are none. Two batches are sent; the first one gets the
//! answer.

use std::iter::repeat_n;

use super::server::{Reply, Report, report};
use super::*;

/// A name, keys of the section, what the first requests get and how many of them, and whether the sender did right.
type Case = (&'static str, &'static str, Reply, usize, fn(&Report) -> bool);

const V2: &str = "protobuf_message: io.prometheus.write.v2.Request";
const TRIES_429: &str = "queue_config: {retry_on_http_429: true}";
const ONE: &str = "X-Prometheus-Remote-Write-Samples-Written: 1\r\n";
const TWO: &str = "X-Prometheus-Remote-Write-Samples-Written: 2\r\n";
const ALL: &str = "X-Prometheus-Remote-Write-Samples-Written: 3\r\n";

/// A status without a text.
const fn status(status: &'static str) -> Reply {
    Reply::Http(status, "", ("", 0))
}

/// A status with a text.
const fn text(status: &'static str, text: &'static str) -> Reply {
    Reply::Http(status, "", (text, 1))
}

const TAKEN: fn(&Report) -> bool = Report::is_taken;
const REFUSED: fn(&Report) -> bool = Report::is_refused;
const AGAIN: fn(&Report) -> bool = Report::is_sent_again;
const AS_V1: fn(&Report) -> bool = Report::is_sent_as_v1;

/// The cases of Prometheus' compliance suite for senders that are about answers, one to one and by their names there.
/// The suite's `error/invalid_url_scheme` is a mistake in the configuration here. All others are about what is sent,
/// and stand in `node/tests/forwarding/cases.rs`.
const SUITE: [Case; 37] = [
    ("retry/no_retry_on_400", "", text("400 Bad Request", "Bad request"), 1, REFUSED),
    ("retry/no_retry_on_401", "", text("401 Unauthorized", "Unauthorized"), 1, REFUSED),
    ("retry/no_retry_on_404", "", text("404 Not Found", "Not found"), 1, REFUSED),
    (
        "retry/may_retry_on_429",
        "",
        Reply::Http("429 Too Many Requests", "Retry-After: 1\r\n", ("Too many requests", 1)),
        1,
        REFUSED,
    ),
    ("retry/retry_on_500", "", text("500 Internal Server Error", "error"), 1, AGAIN),
    ("retry/retry_on_503", "", text("503 Service Unavailable", "error"), 1, AGAIN),
    ("retry/retry_on_502", "", text("502 Bad Gateway", "error"), 1, AGAIN),
    ("retry/retry_on_504", "", text("504 Gateway Timeout", "error"), 1, AGAIN),
    ("retry/no_retry_on_413", "", text("413 Payload Too Large", "too large"), 1, REFUSED),
    ("backoff/exponential_backoff_on_retries", "", status("503 Unavailable"), 12, |it| {
        it.is_sent_again()
            && it
                .pauses()
                .windows(2)
                .all(|pair| pair[1].as_secs_f64() >= 0.8 * pair[0].as_secs_f64())
    }),
    ("backoff/backoff_required", "", status("503 Unavailable"), 12, |it| {
        it.pauses().len() == 12 && it.pauses().iter().all(|pause| pause.as_millis() >= 1)
    }),
    ("backoff/backoff_max_delay", "", status("502 Bad Gateway"), 12, |it| {
        it.pauses().len() == 12 && it.pauses().iter().all(|pause| pause.as_secs() <= 60)
    }),
    ("backoff/backoff_with_jitter", "", status("503 Unavailable"), 12, |it| {
        it.pauses().iter().any(|pause| pause.as_millis() % 30 != 0)
    }),
    (
        "response/ignore_response_body_on_success",
        "",
        text("200 OK", "This body should be ignored"),
        1,
        TAKEN,
    ),
    (
        "response/process_written_count_headers",
        V2,
        Reply::Http("204 No Content", ALL, ("", 0)),
        1,
        TAKEN,
    ),
    (
        "response/handle_partial_write_response",
        V2,
        Reply::Http("400 Bad Request", TWO, ("Rejected 1 sample", 1)),
        1,
        |it| it.is_done && it.failed == 1 && !it.is_repeated,
    ),
    ("response/handle_missing_written_headers", V2, text("400 Bad Request", "no"), 1, REFUSED),
    (
        "response/log_error_messages_verbatim",
        "",
        text("400 Bad Request", "Error: Invalid label name '__invalid__'"),
        1,
        |it| it.trouble.ends_with(": Error: Invalid label name '__invalid__'"),
    ),
    (
        "response/handle_large_error_body",
        "",
        Reply::Http("400 Bad Request", "", ("detailed error information; ", 1_000)),
        1,
        |it| it.is_refused() && it.trouble.len() < 1_100 && it.trouble.contains("information; det"),
    ),
    ("response/handle_204_no_content", "", Reply::Http("204 No Content", ALL, ("", 0)), 1, TAKEN),
    ("response/handle_200_ok", "", Reply::Http("200 OK", ALL, ("OK", 1)), 1, TAKEN),
    (
        "response/content_type_negotiation",
        "",
        Reply::Http("204 No Content", ALL, ("", 0)),
        1,
        |it| it.is_taken() && it.requests[0].header("content-type") == "application/x-protobuf",
    ),
    ("error/handle_connection_refused", "", Reply::NoConnection("connection refused"), 3, AGAIN),
    ("error/handle_timeout", "", Reply::Silence, 1, AGAIN),
    (
        "error/handle_partial_write",
        "",
        Reply::Bytes("HTTP/1.1 200 OK\r\nContent-Length: 500\r\n\r\npartial"),
        1,
        TAKEN,
    ),
    (
        "error/handle_malformed_response",
        "",
        text("200 OK", "Not valid response headers\r\n"),
        1,
        TAKEN,
    ),
    (
        "error/sender_continues_after_errors",
        "",
        text("500 Internal Server Error", "Internal server error"),
        5,
        AGAIN,
    ),
    ("error/handle_invalid_status_code", "", status("999 Odd"), 1, REFUSED),
    ("error/handle_empty_response", "", status("200 OK"), 1, TAKEN),
    (
        "error/handle_large_error_response",
        "",
        Reply::Http("400 Bad Request", "", ("x", 1 << 20)),
        1,
        |it| it.is_refused() && it.trouble.len() < 1_100,
    ),
    ("error/dns_resolution_failure", "", Reply::NoConnection("no such host"), 3, AGAIN),
    ("fallback/fallback_on_415_unsupported_media_type", V2, text("415 Odd", "no 2.0"), 1, AS_V1),
    ("fallback/retry_with_different_version", V2, status("415 Unsupported Media Type"), 1, |it| {
        it.requests[1].header("x-prometheus-remote-write-version") == "0.1.0"
    }),
    ("fallback/fallback_header_changes", V2, status("415 Unsupported Media Type"), 1, |it| {
        let types = [0, 1].map(|i| it.requests[i].header("content-type"));
        types
            == [
                "application/x-protobuf;proto=io.prometheus.write.v2.Request",
                "application/x-protobuf",
            ]
    }),
    ("fallback/accept_success_after_fallback", V2, status("415 Unsupported Media Type"), 1, |it| {
        it.is_done && it.failed == 0 && it.requests[1].times == it.requests[0].times
    }),
    ("fallback/persistent_fallback_choice", V2, status("415 Unsupported Media Type"), 1, |it| {
        it.requests[2].header("x-prometheus-remote-write-version") == "0.1.0"
    }),
    ("fallback/no_fallback_on_2xx", V2, Reply::Http("204 No Content", ONE, ("", 0)), 2, |it| {
        let mut requests = it.requests.iter();
        requests.all(|it| it.header("x-prometheus-remote-write-version") == "2.0.0")
    }),
];

/// Whatever else servers answer.
const OTHERS: [Case; 25] = [
    ("", "", status("202 Accepted"), 1, TAKEN),
    ("", "", text("299 Odd", "error"), 1, TAKEN),
    (
        "nothing is stored",
        V2,
        Reply::Http("204 No Content", "X-Prometheus-Remote-Write-Samples-Written: 0\r\n", ("", 0)),
        1,
        TAKEN,
    ),
    ("later", V2, status("202 Accepted"), 1, TAKEN),
    ("", "", status("403 Forbidden"), 1, REFUSED),
    ("", "", status("405 Method Not Allowed"), 1, REFUSED),
    ("", "", status("409 Conflict"), 1, REFUSED),
    ("1.0 has no other version", "", status("415 Unsupported Media Type"), 1, REFUSED),
    ("", "", status("422 Odd"), 1, REFUSED),
    ("nobody posts twice", "", status("302 Found"), 1, REFUSED),
    ("", "", status("600 Odd"), 1, REFUSED),
    ("", V2, status("404 Not Found"), 1, REFUSED),
    ("", TRIES_429, status("429 Too Many Requests"), 1, AGAIN),
    (
        "the server says when",
        TRIES_429,
        Reply::Http("429 Too Many Requests", "Retry-After: 20\r\n", ("", 0)),
        1,
        |it| it.is_sent_again() && it.pauses()[0].as_secs() == 20,
    ),
    (
        "the server says when",
        "",
        Reply::Http("503 Unavailable", "Retry-After: 20\r\n", ("", 0)),
        1,
        |it| it.is_sent_again() && it.pauses()[0].as_secs() == 20,
    ),
    ("cut", "", Reply::Bytes("HTTP/1.1 503 Odd\r\nContent-Length: 500\r\n\r\ncut"), 1, AGAIN),
    ("", "", status("599 Odd"), 1, AGAIN),
    ("", V2, status("500 Internal Server Error"), 1, AGAIN),
    ("no answer", "", Reply::Bytes(""), 1, AGAIN),
    ("no HTTP", "", Reply::Bytes("what?\r\n\r\n"), 1, AGAIN),
    ("a head that is cut", "", Reply::Bytes("HTTP/1.1 200 OK\r\nContent-Len"), 1, AGAIN),
    ("late", "remote_timeout: 50ms", Reply::Silence, 1, AGAIN),
    ("2.0 without a count", V2, status("204 No Content"), 1, AS_V1),
    ("2.0 without a count", V2, text("200 OK", "ok"), 1, AS_V1),
    (
        "a section's own pauses",
        "queue_config: {min_backoff: 1s, max_backoff: 2s}",
        status("500 Odd"),
        9,
        |it| {
            it.is_sent_again() && it.pauses().iter().all(|pause| (1..=2).contains(&pause.as_secs()))
        },
    ),
];

#[tokio::test(start_paused = true)]
async fn an_answer_says_whether_to_try_again() {
    let mut wrong = Vec::new();
    for (name, keys, reply, times, is_right) in SUITE.into_iter().chain(OTHERS) {
        let report = report(keys, repeat_n(reply, times)).await;
        if !is_right(&report) {
            wrong.push(format!("{name} ({keys}) {reply:?}: {report:#?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_url_that_is_not_http_is_refused_with_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("prometheus.yml");
    std::fs::write(&path, "remote_write: [{url: 'invalid://storage'}]").unwrap();
    let refused = ConfigFile::reload(&path).unwrap_err().to_string();
    assert!(refused.contains("URL scheme must be 'http' or 'https'"), "{refused}");
}
