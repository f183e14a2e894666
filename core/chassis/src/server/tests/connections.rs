//! What is between the socket and hyper: heads as people send them, connections that wait, and answers to requests
//! that have not ended.

use axum::response::IntoResponse;
use proptest::prelude::*;

use super::*;
use crate::form::Form;
use crate::server::requests::{HEAD_TIMEOUT, LINGER_TIMEOUT};

/// A route that says what it was asked for.
fn echo() -> Routes {
    let answer = async |request: Request| match Form::read(request).await {
        Ok(form) => format!("{}.", form.first("query")).into_response(),
        Err(failure) => status::text(&failure),
    };
    Routes::new().route("/echo", Right::Read, get(answer).post(answer))
}

/// Reads one answer of a connection that stays open: its head and its body.
async fn read_answer(stream: &mut TcpStream) -> (String, String) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(tokio::time::timeout(SOON, stream.read_u8()).await.unwrap().unwrap());
    }
    let head = String::from_utf8(head).unwrap();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap().parse().unwrap()];
    stream.read_exact(&mut body).await.unwrap();
    (head, String::from_utf8(body).unwrap())
}

#[tokio::test]
async fn a_url_may_have_what_people_type_and_a_mebibyte() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(echo());
    let ask = async |query: &str| {
        let tail = "HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
        bench.exchange(&format!("GET /echo?query={query} {tail}")).await
    };
    let answer = ask(r#"up{job="a"}"#).await;
    assert!(
        answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("\r\nup{job=\"a\"}."),
        "{answer}"
    );
    let long = "a".repeat(1_000_000);
    assert!(ask(&long).await.ends_with(&format!("\r\n{long}.")));
    let answer = ask(&"a".repeat(1 << 20)).await;
    assert!(answer.starts_with("HTTP/1.1 431 "), "{answer}");
}

#[tokio::test]
async fn what_is_no_request_gets_an_answer_that_says_why() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(echo());
    let mut table = String::new();
    for request in [
        "GET /api/v1/query?query=a b HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET /-/healthy\r\n\r\n",
        "\u{16}\u{3}\u{1}\u{2}\u{0}",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "GET /-/healthy HTTP/1.1\r\n\r\n",
        "POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
    ] {
        let answer = bench.exchange(request).await;
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.contains("\r\nconnection: close"), "{head}");
        let id = head.lines().find_map(|line| line.strip_prefix("x-varve-error: ")).unwrap();
        table += &format!("{} {id}\n  {}\n", &head[9..12], body.trim_end());
    }
    expect![[r#"
        400 err-varve-malformed-request
          {"status":"error","errorType":"bad_data","error":"there is a space in the URL; write %20 or +"}
        400 err-varve-malformed-request
          the request does not begin like `GET /metrics HTTP/1.1`; HTTPS is not served here
        400 err-varve-malformed-request
          the request does not begin like `GET /metrics HTTP/1.1`; HTTPS is not served here
        505 err-varve-http-version
          HTTP/2.0 is not supported here, only HTTP/1.1
        400 err-varve-malformed-request
          an HTTP/1.1 request needs a Host header
        400 err-varve-malformed-request
          Content-Length is not a single number
    "#]]
    .assert_eq(&table);
    let text = bench.exchange("GET /metrics HTTP/1.0\r\n\r\n").await;
    let line =
        r#"varve_http_errors_total{handler="unknown",reason="err-varve-malformed-request"} 5"#;
    assert!(text.contains(line), "{line} is not in\n{text}");
}

#[tokio::test]
async fn a_head_that_does_not_end_is_answered_and_dropped() {
    let bench = Bench::start(|config| config.web_read_timeout = 30 * HEAD_TIMEOUT).await;
    bench.ready(echo());
    let mut slow = bench.connect().await;
    slow.write_all(b"GET /echo HTTP/1.1\r\nHo").await.unwrap();
    // A second exchange shows that the first bytes have been read.
    bench.exchange("GET /echo HTTP/1.0\r\n\r\n").await;
    pass(2 * HEAD_TIMEOUT).await;
    let answer = read_all(&mut slow).await;
    assert!(answer.starts_with("HTTP/1.1 503 "), "{answer}");
    assert!(answer.contains("\r\nx-varve-error: err-varve-head-timeout\r\n"), "{answer}");
    let mut cut = bench.connect().await;
    cut.write_all(b"HEAD /echo HTTP/1.1\r\nHo").await.unwrap();
    cut.shutdown().await.unwrap();
    let answer = read_all(&mut cut).await;
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.ends_with("\r\n\r\n"), "{answer}");
}

#[tokio::test]
async fn an_idle_connection_is_kept_while_there_is_room_for_others() {
    const REQUEST: &[u8] = b"GET /echo?query=a HTTP/1.1\r\nHost: a\r\n\r\n";
    for (connections_max, is_kept) in [(4, true), (2, false)] {
        let bench = Bench::start(|config| {
            config.web_read_timeout = 30 * HEAD_TIMEOUT;
            config.web_max_connections = connections_max;
        });
        let bench = bench.await;
        bench.ready(echo());
        let mut idle = bench.connect().await;
        let mut other = bench.connect().await;
        for stream in [&mut idle, &mut other] {
            stream.write_all(REQUEST).await.unwrap();
            assert_eq!(read_answer(stream).await.1, "a.");
        }
        pass(3 * HEAD_TIMEOUT).await;
        if is_kept {
            idle.write_all(REQUEST).await.unwrap();
            assert_eq!(read_answer(&mut idle).await.1, "a.");
            pass(32 * HEAD_TIMEOUT).await;
        }
        assert_eq!(read_all(&mut idle).await, "");
    }
}

#[tokio::test]
async fn a_slow_answer_is_not_taken_for_silence() {
    let bench = Bench::start(|config| config.web_read_timeout = HEAD_TIMEOUT).await;
    let slow = async || {
        tokio::time::sleep(10 * HEAD_TIMEOUT).await;
        "done\n"
    };
    bench.ready(Routes::new().route("/slow", Right::Read, get(slow)));
    let mut stream = bench.connect().await;
    stream.write_all(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    // A second exchange shows that the first request has been taken up.
    bench.exchange("GET /-/healthy HTTP/1.0\r\n\r\n").await;
    pass(11 * HEAD_TIMEOUT).await;
    assert_eq!(read_answer(&mut stream).await.1, "done\n");
}

/// A client that reads only when it has sent everything.
#[tokio::test]
async fn an_answer_to_a_request_that_has_not_ended_arrives() {
    // More than sockets hold.
    const BODY_BYTES: usize = 32 << 20;
    let bench = Bench::start(|_| {}).await;
    bench.ready(echo());
    let body = "a".repeat(BODY_BYTES);
    for (request, status) in [
        ("POST /nowhere HTTP/1.1\r\nHost: a", 404),
        ("DELETE /echo HTTP/1.1\r\nHost: a", 405),
        ("POST /echo HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-www-form-urlencoded", 413),
        ("POST /ec ho HTTP/1.1\r\nHost: a", 400),
    ] {
        for is_chunked in [false, true] {
            let length = if is_chunked {
                format!("Transfer-Encoding: chunked\r\n\r\n{BODY_BYTES:x}")
            } else {
                format!("Content-Length: {BODY_BYTES}\r\n")
            };
            let mut stream = bench.connect().await;
            stream.write_all(format!("{request}\r\n{length}\r\n").as_bytes()).await.unwrap();
            stream.write_all(body.as_bytes()).await.unwrap();
            let answer = read_all(&mut stream).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {answer}");
            assert!(answer.contains("\r\nconnection: close\r\n"), "{request}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_client_that_never_ends_its_request_is_given_up() {
    let bench = Bench::start(|config| config.web_max_connections = 1).await;
    bench.ready(echo());
    let mut stream = bench.connect().await;
    let head = b"POST /nowhere HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999\r\n\r\n";
    stream.write_all(head).await.unwrap();
    assert!(read_all(&mut stream).await.starts_with("HTTP/1.1 404 "));
    pass(2 * LINGER_TIMEOUT).await;
    assert!(bench.exchange("GET /-/healthy HTTP/1.0\r\n\r\n").await.contains(" 200 "));
}

#[tokio::test]
async fn a_small_body_that_nobody_reads_does_not_end_its_connection() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(echo());
    let mut stream = bench.connect().await;
    for _ in 0..3 {
        let body = "a".repeat(100_000);
        let request =
            format!("POST /nowhere HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).await.unwrap();
        assert!(read_answer(&mut stream).await.0.starts_with("HTTP/1.1 404 "));
    }
}

#[tokio::test]
async fn who_waits_to_be_told_to_go_on_is_told_so_or_refused() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(echo());
    let form = "Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 7";
    let rest = format!("HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\n{form}\r\n\r\n");
    let mut stream = bench.connect().await;
    stream.write_all(format!("POST /echo {rest}").as_bytes()).await.unwrap();
    let mut go_on = [0; 25];
    stream.read_exact(&mut go_on).await.unwrap();
    assert_eq!(&go_on, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(b"query=a").await.unwrap();
    assert_eq!(read_answer(&mut stream).await.1, "a.");
    stream.write_all(format!("POST /nowhere {rest}").as_bytes()).await.unwrap();
    let answer = read_all(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
    assert!(answer.contains("\r\nconnection: close\r\n"), "{answer}");
}

/// One way to ask for `query`.
fn write_request(kind: usize, query: &str) -> String {
    let form = "Content-Type: application/x-www-form-urlencoded";
    match kind {
        0 => format!("GET /echo?query={query} HTTP/1.1\r\nHost: a\r\n\r\n"),
        1 => format!("\r\nGET /echo?query={query}&{} HTTP/1.1\nHost: a\n\n", "a".repeat(9_000)),
        2 => format!(
            "POST /echo HTTP/1.1\r\nHost: a\r\n{form}\r\nContent-Length: {}\r\n\r\nquery={query}",
            query.len() + 6
        ),
        _ => format!(
            "POST /echo HTTP/1.1\r\nHost: a\r\n{form}\r\nTransfer-Encoding: chunked\r\n\r\n\
             6;a=b\r\nquery=\r\n{:X}\r\n{query}\r\n0\r\nA: b\r\n\r\n",
            query.len()
        ),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// However the requests of a connection are cut into pieces, each is answered, and in their order.
    #[test]
    fn requests_end_where_they_end(
        requests in prop::collection::vec((0..4_usize, "[a-z\"{}<>]{1,20}"), 1..8),
        piece in prop::sample::select(vec![13_usize, 100, 5_000, 100_000]),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let answers = runtime.block_on(async {
            let bench = Bench::start(|_| {}).await;
            bench.ready(echo());
            let sent: String = requests.iter().map(|(kind, query)| write_request(*kind, query)).collect();
            let mut stream = bench.connect().await;
            stream.set_nodelay(true).unwrap();
            let (mut read, mut write) = stream.split();
            let send = async {
                for piece in sent.as_bytes().chunks(piece) {
                    write.write_all(piece).await.unwrap();
                    tokio::task::yield_now().await;
                }
                write.write_all(b"GET /end HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await.unwrap();
            };
            let mut answers = String::new();
            let (_, read) = tokio::join!(send, read.read_to_string(&mut answers));
            read.unwrap();
            answers
        });
        let bodies = answers.split("\r\n\r\n").skip(1);
        let bodies: Vec<&str> = bodies.map(|it| it.split("HTTP/1.1 ").next().unwrap()).collect();
        let expected: Vec<String> = requests.iter().map(|(_, query)| format!("{query}.")).collect();
        prop_assert_eq!(&bodies[..expected.len()], &expected[..]);
        prop_assert_eq!(bodies.len(), expected.len() + 1);
    }
}
