//! The server over real sockets: phases, limits and the drain.

mod connections;
mod profiles;
mod secured;

use std::io::ErrorKind;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::routing::{get, post};
use expect_test::{Expect, expect};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::*;
use crate::access::Right;
use crate::form::bad_data;
use crate::status;

const SOON: Duration = Duration::from_secs(10);

struct Bench {
    context: Context,
    readiness: Readiness,
    server: Server,
}

fn config() -> Config {
    Config {
        web_listen_address: "127.0.0.1:0".parse().unwrap(),
        web_config_file: None,
        web_logins_file: None,
        web_max_connections: 512,
        web_read_timeout: SOON,
        web_cors_origin: ".*".parse().unwrap(),
        web_external_url: None,
        web_route_prefix: None,
        web_enable_lifecycle: false,
        web_enable_admin_api: false,
        web_enable_pprof: false,
    }
}

impl Bench {
    async fn start(limit: impl FnOnce(&mut Config)) -> Self {
        let mut config = config();
        limit(&mut config);
        let (context, readiness) = (Context::system(), Readiness::new());
        let server = Server::bind(&config, &context, &readiness).await.unwrap();
        Self { context, readiness, server }
    }

    fn ready(&self, roles: Routes) {
        self.server.install(roles);
        self.readiness.ready();
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.server.local_address()).await.unwrap()
    }

    /// Sends bytes on a connection of their own and returns all that comes back.
    async fn exchange(&self, request: &str) -> String {
        let mut stream = self.connect().await;
        stream.write_all(request.as_bytes()).await.unwrap();
        read_all(&mut stream).await
    }

    async fn check(&self, request: &str, expected: Expect) {
        let request = format!("{request} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        let response = self.exchange(&request).await.replace("\r\n", "\n");
        assert!(response.contains("\nx-varve-request-id: "), "{response}");
        let varies =
            |line: &str| line.starts_with("date: ") || line.starts_with("x-varve-request-id: ");
        let shown: Vec<&str> = response.lines().filter(|line| !varies(line)).collect();
        expected.assert_eq(&shown.join("\n"));
    }
}

async fn read_all(stream: &mut TcpStream) -> String {
    let mut all = Vec::new();
    match tokio::time::timeout(SOON, stream.read_to_end(&mut all)).await.unwrap() {
        Ok(_) => {}
        Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionReset),
    }
    String::from_utf8(all).unwrap()
}

/// Has all timers see `time` pass.
async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::sleep(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_node_tells_where_it_stands() {
    let bench = Bench::start(|_| {}).await;
    bench.readiness.starting("replaying the log", 3, 17);
    bench
        .check(
            "GET /-/healthy",
            expect![[r#"
        HTTP/1.1 200 OK
        content-type: text/plain; charset=utf-8
        content-length: 18
        connection: close

        Varve is healthy."#]],
        )
        .await;
    bench
        .check(
            "GET /-/ready",
            expect![[r#"
        HTTP/1.1 503 Service Unavailable
        content-type: text/plain; charset=utf-8
        x-varve-error: err-varve-not-ready
        retry-after: 1
        x-prometheus-stopping: false
        content-length: 35
        connection: close

        starting: replaying the log (3/17)"#]],
        )
        .await;
    bench
        .check(
            "POST /api/v1/write",
            expect![[r#"
        HTTP/1.1 503 Service Unavailable
        content-type: text/plain; charset=utf-8
        x-varve-error: err-varve-not-ready
        retry-after: 1
        x-prometheus-stopping: false
        content-length: 35
        connection: close

        starting: replaying the log (3/17)"#]],
        )
        .await;
}

#[tokio::test]
async fn a_starting_node_answers_probes_wherever_they_look() {
    for prefix in ["", "/prometheus", "/varve"] {
        let bench = Bench::start(|config| config.web_route_prefix = Some(prefix.to_owned())).await;
        for (path, status) in [
            ("/-/healthy", 200),
            ("/prometheus/-/healthy", 200),
            ("/prometheus/-/ready", 503),
            ("/prometheus/api/v1/query", 503),
            (&*format!("{prefix}/-/healthy"), 200),
            (&*format!("{prefix}/api/v1/query"), 503),
        ] {
            let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
            let answer = bench.exchange(&request).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_ready_node_serves_until_it_stops() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(Routes::new().route("/api/v1/write", Right::Read, post(async || "stored\n")));
    bench
        .check(
            "GET /-/ready",
            expect![[r#"
        HTTP/1.1 200 OK
        content-type: text/plain; charset=utf-8
        content-length: 16
        connection: close

        Varve is ready."#]],
        )
        .await;
    bench.readiness.worry(Some("something is wrong".to_owned()));
    bench
        .check(
            "GET /-/ready",
            expect![[r#"
        HTTP/1.1 200 OK
        content-type: text/plain; charset=utf-8
        x-varve-warning: something is wrong
        content-length: 40
        connection: close

        Varve is ready, but something is wrong."#]],
        )
        .await;
    bench
        .check(
            "POST /prometheus/api/v1/write",
            expect![[r#"
                HTTP/1.1 200 OK
                content-type: text/plain; charset=utf-8
                vary: Origin
                content-length: 7
                connection: close

                stored"#]],
        )
        .await;
    bench.readiness.stopping();
    bench
        .check(
            "GET /-/ready",
            expect![[r#"
                HTTP/1.1 503 Service Unavailable
                content-type: text/plain; charset=utf-8
                x-varve-error: err-varve-not-ready
                retry-after: 1
                x-prometheus-stopping: true
                content-length: 35
                connection: close

                stopping: finishing in-flight work"#]],
        )
        .await;
}

#[tokio::test]
async fn a_wrong_path_or_method_is_told_so() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(Routes::new().route("/api/v1/write", Right::Read, post(async || "stored\n")));
    bench
        .check(
            "GET /api/v1/write",
            expect![[r#"
                HTTP/1.1 405 Method Not Allowed
                content-type: text/plain; charset=utf-8
                x-varve-error: err-varve-method-not-allowed
                vary: Origin
                allow: POST
                content-length: 46
                connection: close

                GET is not allowed here; see the Allow header"#]],
        )
        .await;
    bench.check("GET /api/v1/wrote", expect![[r#"
        HTTP/1.1 404 Not Found
        content-type: application/json
        x-varve-error: err-varve-no-such-path
        vary: Origin
        content-length: 108
        connection: close

        {"status":"error","errorType":"not_found","error":"no endpoint at /api/v1/wrote; GET / lists the endpoints"}"#]]).await;
    bench
        .check(
            "GET /wrote",
            expect![[r#"
                HTTP/1.1 404 Not Found
                content-type: text/plain; charset=utf-8
                x-varve-error: err-varve-no-such-path
                content-length: 49
                connection: close

                no endpoint at /wrote; GET / lists the endpoints"#]],
        )
        .await;
}

#[tokio::test]
async fn metrics_count_requests_by_route_and_errors_by_id() {
    let bench = Bench::start(|_| {}).await;
    let refuse = async || status::api_error(&bad_data("no"));
    bench.ready(Routes::new().route("/a/{b}", Right::Read, get(async || "")).route(
        "/c",
        Right::Read,
        get(refuse),
    ));
    let ask = async |path: &str| {
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        bench.exchange(&request).await
    };
    for path in ["/a/1", "/prometheus/a/2", "/c", "/prometheus/c", "/d", "/e"] {
        ask(path).await;
    }
    let text = ask("/metrics").await;
    for line in [
        r#"varve_http_requests_total{handler="/a/{b}",code="200"} 2"#,
        r#"varve_http_requests_total{handler="/c",code="400"} 2"#,
        r#"varve_http_errors_total{handler="/c",reason="err-varve-bad-parameter"} 2"#,
        r#"varve_http_errors_total{handler="unknown",reason="err-varve-no-such-path"} 2"#,
    ] {
        assert!(text.contains(&format!("{line}\n")), "{line} is not in\n{text}");
    }
    assert!(text.contains("content-type: text/plain; version=0.0.4"), "{text}");
}

#[tokio::test]
async fn a_head_over_its_limit_is_refused() {
    let bench = Bench::start(|_| {}).await;
    let long = "a".repeat(HEADERS_BYTES_MAX);
    let request = format!("GET /-/healthy HTTP/1.1\r\nHost: a\r\nX-Long: {long}\r\n\r\n");
    assert!(bench.exchange(&request).await.starts_with("HTTP/1.1 431 "));
}

#[tokio::test]
async fn a_body_that_trickles_fails_at_its_deadline() {
    let bench = Bench::start(|config| config.web_read_timeout = Duration::from_millis(30)).await;
    let read = async |body: Body| match axum::body::to_bytes(body, 1024).await {
        Ok(_) => "all there".to_owned(),
        Err(error) => error.to_string(),
    };
    bench.ready(Routes::new().route("/read", Right::Read, post(read)));
    let head =
        "POST /read HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\nConnection: close\r\n\r\nabc";
    let response = bench.exchange(head).await;
    assert!(response.contains("did not arrive within 30ms (--web.read-timeout)"), "{response}");
}

#[tokio::test]
async fn a_caller_that_does_not_read_its_answer_is_given_up() {
    // More than sockets hold.
    const ANSWER_BYTES: usize = 64 << 20;
    let bench = Bench::start(|_| {}).await;
    bench.ready(Routes::new().route("/long", Right::Read, get(async || vec![b'a'; ANSWER_BYTES])));
    let mut caller = bench.connect().await;
    let request = b"GET /long HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    caller.write_all(request).await.unwrap();
    let mut head = [0; 12];
    caller.read_exact(&mut head).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200");
    // The clock jumps as soon as the server has nothing to do but wait.
    tokio::time::pause();
    tokio::time::sleep(2 * TAKING_TIMEOUT).await;
    tokio::time::resume();
    let rest = read_all(&mut caller).await;
    assert!(rest.len() < ANSWER_BYTES, "all of it was kept for a caller that did not read");
}

#[tokio::test]
async fn beyond_the_limit_probes_and_requests_get_one_response_each() {
    let bench = Bench::start(|config| config.web_max_connections = 1).await;
    bench.ready(Routes::new().route("/hello", Right::Read, get(async || "")));
    let mut first = bench.connect().await;
    for path in ["/-/healthy", "/-/ready", "/hello"] {
        let response = bench.exchange(&format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n")).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert!(response.contains("\r\nconnection: close\r\n"), "{response}");
    }
    first.write_all(b"GET /hello HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    assert!(read_all(&mut first).await.contains("\r\nconnection: close\r\n"));
}

#[tokio::test]
async fn a_drain_finishes_what_was_begun_and_takes_nothing_new() {
    let bench = Bench::start(|_| {}).await;
    let (entered, go_on) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (inside, gate) = (Arc::clone(&entered), Arc::clone(&go_on));
    let slow = async move || {
        inside.notify_one();
        gate.notified().await;
        "done\n"
    };
    bench.ready(Routes::new().route("/slow", Right::Read, get(slow)));
    let mut idle = bench.connect().await;
    let mut busy = bench.connect().await;
    busy.write_all(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    entered.notified().await;
    let (drained, ()) = tokio::join!(bench.server.drain(SOON), async {
        // The idle connection is closed first, which shows that the drain has begun.
        assert_eq!(read_all(&mut idle).await, "");
        go_on.notify_one();
    });
    drained.unwrap();
    assert!(read_all(&mut busy).await.ends_with("done\n"));
    assert!(TcpStream::connect(bench.server.local_address()).await.is_err());
    bench.context.tasks.drain(SOON).await.unwrap();
}

#[tokio::test]
async fn a_drain_cuts_what_does_not_end() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(Routes::new().route("/stuck", Right::Read, get(std::future::pending::<()>)));
    let mut stuck = bench.connect().await;
    stuck.write_all(b"GET /stuck HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    // A second exchange shows that the first request has been taken up.
    bench.exchange("GET /-/healthy HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await;
    let error = bench.server.drain(Duration::from_millis(50)).await.unwrap_err();
    expect!["requests were still running after 50ms; their connections were closed"]
        .assert_eq(&error.to_string());
    bench.context.tasks.drain(SOON).await.unwrap();
    assert_eq!(read_all(&mut stuck).await, "");
}

#[tokio::test]
async fn a_taken_address_is_named_with_its_flag() {
    let bench = Bench::start(|_| {}).await;
    let address = bench.server.local_address();
    let config = Config { web_listen_address: address, ..config() };
    let error = Server::bind(&config, &Context::system(), &bench.readiness).await.unwrap_err();
    let text = error.to_string().replace(&address.to_string(), "ADDRESS");
    expect!["cannot listen on ADDRESS: Address already in use (os error 98); choose another with --web.listen-address"].assert_eq(&text);
}

#[tokio::test]
async fn a_bare_port_serves_both_ip_families_and_reports_unmapped_clients() {
    let address = parse_listen_address(":0").unwrap();
    let bench = Bench::start(|config| config.web_listen_address = address).await;
    let client = async |ConnectInfo(from): ConnectInfo<SocketAddr>| from.ip().to_string();
    bench.ready(Routes::new().route("/client", Right::Read, get(client)));
    let port = bench.server.local_address().port();
    for ip in ["127.0.0.1", "::1"] {
        let mut stream = TcpStream::connect((ip, port)).await.unwrap();
        stream.write_all(b"GET /client HTTP/1.0\r\n\r\n").await.unwrap();
        assert_eq!(read_all(&mut stream).await.lines().last(), Some(ip));
    }
}

#[tokio::test]
async fn odd_requests_are_answered_and_never_more_than_that() {
    let bench = Bench::start(|_| {}).await;
    let echo = async |body: String| body;
    bench.ready(Routes::new().route("/echo", Right::Read, post(echo)));
    let mut table = String::new();
    let chunk = "POST /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1;";
    for request in [
        "TRACE /echo HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
        "GET http://a/-/healthy HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
        "GET //-/healthy HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
        "GET /..%2f-/healthy HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
        "GET /-/healthy HTTP/1.0\r\n\r\n",
        "GET /-/healthy HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: close\r\n\r\n",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
        "POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\nab",
        "POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "POST /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip\r\n\r\nab",
        "POST /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        &(chunk.to_owned() + &"a".repeat(100_000)),
        "GET /-/healthy HTTP/1.1\r\nConnection: close\r\n\r\n",
        "GET /-/healthy\r\n\r\n",
        "\u{1}\u{2}\u{3}\r\n\r\n",
    ] {
        let first = request.lines().next().unwrap_or_default().escape_default();
        let response = bench.exchange(request).await;
        table += &format!("{first} -> {}\n", response.lines().next().unwrap_or("closed"));
    }
    expect![[r#"
        TRACE /echo HTTP/1.1 -> HTTP/1.1 405 Method Not Allowed
        GET http://a/-/healthy HTTP/1.1 -> HTTP/1.1 200 OK
        GET //-/healthy HTTP/1.1 -> HTTP/1.1 307 Temporary Redirect
        GET /..%2f-/healthy HTTP/1.1 -> HTTP/1.1 404 Not Found
        GET /-/healthy HTTP/1.0 -> HTTP/1.0 200 OK
        GET /-/healthy HTTP/1.1 -> HTTP/1.1 200 OK
        PRI * HTTP/2.0 -> HTTP/1.1 505 HTTP Version Not Supported
        POST /echo HTTP/1.1 -> HTTP/1.1 400 Bad Request
        POST /echo HTTP/1.1 -> HTTP/1.1 400 Bad Request
        POST /echo HTTP/1.1 -> HTTP/1.1 200 OK
        POST /echo HTTP/1.1 -> HTTP/1.1 400 Bad Request
        POST /echo HTTP/1.1 -> HTTP/1.1 400 Bad Request
        POST /echo HTTP/1.1 -> HTTP/1.1 400 Bad Request
        GET /-/healthy HTTP/1.1 -> HTTP/1.1 400 Bad Request
        GET /-/healthy -> HTTP/1.1 400 Bad Request
        \u{1}\u{2}\u{3} -> HTTP/1.1 400 Bad Request
    "#]]
    .assert_eq(&table);
}

#[tokio::test]
async fn requests_that_do_not_wait_for_answers_are_answered_in_their_order() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(Routes::new().route("/echo", Right::Read, post(async |body: String| body)));
    let echo = "POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nfirst";
    let ready = "GET /-/ready HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let answers = bench.exchange(&format!("{echo}{ready}")).await;
    let (first, second) = answers.split_once("first").unwrap();
    assert!(first.starts_with("HTTP/1.1 200"), "{answers}");
    assert!(second.starts_with("HTTP/1.1 200") && second.ends_with("is ready.\n"), "{answers}");
}

#[tokio::test]
async fn a_prefix_stands_before_every_route() {
    let bench = Bench::start(|config| {
        config.web_external_url = Some("https://metrics.example.org/varve/".to_owned());
    });
    let bench = bench.await;
    bench.ready(Routes::new().route("/api/v1/query", Right::Read, get(async || "1")));
    let ask = async |path: &str| {
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        bench.exchange(&request).await
    };
    for path in ["/varve/api/v1/query", "/prometheus/api/v1/query", "/varve/-/ready"] {
        assert!(ask(path).await.starts_with("HTTP/1.1 200"), "{path}");
    }
    for probe in ["/-/ready", "/-/healthy"] {
        assert!(ask(probe).await.starts_with("HTTP/1.1 200"), "{probe} is at the root, too");
    }
    bench.readiness.withhold(Some("no quorum".to_owned()));
    let answer = ask("/-/ready").await;
    assert!(
        answer.starts_with("HTTP/1.1 503") && answer.contains("not ready: no quorum"),
        "{answer}"
    );
    assert!(ask("/varve/api/v1/query").await.starts_with("HTTP/1.1 200"));
    assert!(ask("/api/v1/query").await.starts_with("HTTP/1.1 404"));
    assert!(ask("/").await.contains("location: /varve/\r\n"));
}

#[tokio::test]
async fn only_a_named_encoding_is_used_and_none_changes_the_status() {
    let bench = Bench::start(|_| {}).await;
    bench.ready(Routes::new().route("/large", Right::Read, get(async || "1".repeat(20_000))));
    for (accepted, is_gzipped) in [
        ("*", false),
        ("*;q=0", false),
        ("snappy, Identity ; q=0.0", false),
        ("gzip;q=0.5, identity", false),
        ("gzip, identity;q=0, *;q=0", true),
    ] {
        let headers = format!("Host: a\r\nAccept-Encoding: {accepted}\r\nConnection: close");
        let answer = bench.exchange(&format!("HEAD /large HTTP/1.1\r\n{headers}\r\n\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{accepted}: {answer}");
        assert_eq!(answer.contains("content-encoding: gzip"), is_gzipped, "{accepted}: {answer}");
    }
}

#[tokio::test]
async fn a_slash_too_many_leads_to_the_path_without_it() {
    for (prefix, path, location) in [
        ("", "//api/v1/query?query=up%2F%2F1", "/api/v1/query?query=up%2F%2F1"),
        ("", "/prometheus//api/v1//query", "/prometheus/api/v1/query"),
        ("/varve", "/varve//api/v1/query", "/varve/api/v1/query"),
        ("", "//", "/"),
        ("", "/../api/./v2/../v1/query", "/api/v1/query"),
        ("", "///elsewhere.example/", "/elsewhere.example"),
        ("", "//\\elsewhere.example", "/elsewhere.example"),
    ] {
        let bench = Bench::start(|config| config.web_route_prefix = Some(prefix.to_owned())).await;
        bench.ready(Routes::new().route(
            "/api/v1/query",
            Right::Read,
            get(async || "1").post(async || "1"),
        ));
        for method in ["GET", "POST"] {
            let request =
                format!("{method} {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
            let answer = bench.exchange(&request).await;
            assert!(answer.starts_with("HTTP/1.1 307 "), "{path}: {answer}");
            assert!(answer.contains(&format!("location: {location}\r\n")), "{path}: {answer}");
        }
    }
}

#[tokio::test]
async fn pages_of_allowed_origins_may_read_the_api() {
    let request = |method: &str, path: &str| {
        format!("{method} {path} HTTP/1.1\r\nHost: a\r\nOrigin: https://x.org\r\nConnection: close")
    };
    let roles = || Routes::new().route("/api/v1/query", Right::Read, get(async || "1"));
    let bench = Bench::start(|_| {}).await;
    bench.ready(roles());
    let mut answers = Vec::new();
    for path in ["/api/v1/any", "/api/v2/any"] {
        let preflight = bench.exchange(&format!("{}\r\n\r\n", request("OPTIONS", path))).await;
        assert!(preflight.starts_with("HTTP/1.1 204"), "{preflight}");
        answers.push(preflight);
    }
    answers.push(bench.exchange(&format!("{}\r\n\r\n", request("GET", "/api/v1/query"))).await);
    for answer in answers {
        for line in [
            "vary: Origin",
            "access-control-allow-origin: *",
            "access-control-allow-headers: Accept, Authorization, Content-Type, Origin",
            "access-control-allow-methods: GET, POST, OPTIONS",
            "access-control-expose-headers: Date, X-Varve-Request-Id",
        ] {
            assert!(answer.contains(&format!("{line}\r\n")), "{line} is not in\n{answer}");
        }
    }
    for (pattern, is_allowed) in [(r"https?://x\.org", true), ("https://x", false)] {
        let bench = Bench::start(|config| config.web_cors_origin = pattern.parse().unwrap()).await;
        bench.ready(roles());
        let answer = bench.exchange(&format!("{}\r\n\r\n", request("GET", "/api/v1/query"))).await;
        let line = "access-control-allow-origin: https://x.org\r\n";
        assert_eq!(answer.contains(line), is_allowed, "{pattern}: {answer}");
    }
}
