//! Bad input over HTTP: each case of `tests/badinput/*.txt` gets exactly its status, type and text,
//! stores exactly what it may, and leaves the gateway able to take the next request.

#[path = "support/case.rs"]
mod case;
#[path = "support/partitions.rs"]
#[expect(dead_code, reason = "the unit tests use the rest")]
mod partitions;

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Request, Response, header};
use case::Case;
use chassis::{Context, Routes};
use gateway::{Config, Gateway};
use model::{Failure, FailureKind};
use partitions::Partitions;
use testkit::remote_write::{Exemplar, Label, TimeSeries, WriteRequest, body, series};
use tower::ServiceExt;

fn gateway(config: Config, partitions: &Arc<Partitions>) -> (Routes, Context) {
    let context = Context::system();
    let client = partitions.client();
    let gateway = Gateway::new(config, &context, client).expect("the config is valid");
    (gateway.router(), context)
}

async fn send(router: &Routes, request: Request<Body>) -> (u16, Option<String>, String) {
    read(router.clone().oneshot(request).await.expect("infallible")).await
}

async fn read(response: Response<Body>) -> (u16, Option<String>, String) {
    let status = response.status().as_u16();
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let content_type = content_type.map(|value| value.to_str().expect("ASCII").to_owned());
    let bytes = to_bytes(response.into_body(), 1 << 20).await.expect("a body");
    (status, content_type, String::from_utf8(bytes.to_vec()).expect("UTF-8"))
}

/// Samples, histograms and exemplars that a sender is told to be stored.
fn told(response: &Response<Body>) -> Option<[usize; 3]> {
    let number = |kind| {
        let name = format!("x-prometheus-remote-write-{kind}-written");
        let value = response.headers().get(name)?.to_str().expect("ASCII");
        Some(value.parse().expect("a number"))
    };
    Some([number("samples")?, number("histograms")?, number("exemplars")?])
}

/// The same, as it is.
fn stored(partitions: &Partitions) -> [usize; 3] {
    let (histograms, exemplars) = (partitions.stored_histograms(), partitions.stored_exemplars());
    [partitions.stored().len(), histograms.len(), exemplars.len()]
}

fn post(body: impl Into<Body>) -> Request<Body> {
    Request::post("/api/v1/write").body(body.into()).expect("a request")
}

fn up(value: f64) -> Vec<u8> {
    let timeseries = vec![series(&[("__name__", "up"), ("job", "a")], &[(1_000, value)])];
    body(&WriteRequest { timeseries, metadata: vec![] })
}

#[tokio::test]
async fn every_case_gets_its_answer() {
    let files = [
        include_str!("badinput/transport.txt"),
        include_str!("badinput/content.txt"),
        include_str!("badinput/version2.txt"),
    ];
    let cases: Vec<_> = files.iter().flat_map(|file| case::read(file)).collect();
    assert!(cases.len() >= 60, "{} cases were found", cases.len());
    let mut wrong = Vec::new();
    for case in cases {
        let (expected, seen) = (expected_of(&case), check(&case).await);
        if expected != seen {
            wrong.push(format!("{}\nexpected {expected:#?}\nsaw {seen:#?}\n", case.title));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// What a case shows of itself.
#[derive(Debug, PartialEq)]
struct Shown {
    status: u16,
    content_type: Option<String>,
    answer: String,
    stored: usize,
    /// Whether the sender knows what is stored: by headers, or all of it by their absence.
    is_told: bool,
    /// Whether the gateway took the next request, and had counted this one.
    lives_on: bool,
}

fn expected_of(case: &Case) -> Shown {
    Shown {
        status: case.status,
        content_type: (case.status != 204).then(|| "text/plain; charset=utf-8".to_owned()),
        answer: case.answer.clone(),
        stored: case.stored,
        is_told: true,
        lives_on: true,
    }
}

async fn check(case: &Case) -> Shown {
    let partitions = Partitions::new(4);
    let (router, context) = gateway(Config::default(), &partitions);
    let mut request = Request::builder().method(case.method.as_str()).uri(&case.path);
    for (name, value) in &case.headers {
        request = request.header(name, value);
    }
    let request = request.body(Body::from(case.body.clone())).expect("a request");
    let response = router.clone().oneshot(request).await.expect("infallible");
    let (told, stored) = (told(&response), stored(&partitions));
    let (status, content_type, answer) = read(response).await;
    let is_v2 = case.headers.iter().any(|(_, value)| value.contains("write.v2.Request"));
    let is_told = match told {
        Some(told) => told == stored && status != 405,
        None => matches!(status, 204 | 405) && !is_v2,
    };
    let timeseries = vec![series(&[("__name__", "next")], &[(5_000, 1.0)])];
    let next = body(&WriteRequest { timeseries, metadata: vec![] });
    let next = send(&router, post(next)).await.0;
    let mut metrics = String::new();
    prometheus_client::encoding::text::encode(&mut metrics, &context.metrics.lock()).expect("text");
    let counted = metrics.contains(&format!("varve_gateway_requests_total{{status=\"{status}\"}}"));
    let (stored, lives_on) = (stored[0] + stored[1], next == 204 && counted);
    Shown { status, content_type, answer, stored, is_told, lives_on }
}

#[tokio::test]
async fn a_head_request_is_not_allowed_either() {
    let (router, _) = gateway(Config::default(), &Partitions::new(1));
    let head = Request::head("/api/v1/push").body(Body::empty()).expect("a request");
    let response = router.oneshot(head).await.expect("infallible");
    assert_eq!(response.status(), 405);
    assert_eq!(response.headers()[header::ALLOW], "POST");
}

#[tokio::test]
async fn who_sends_what_is_not_understood_is_told_what_is() {
    let (router, _) = gateway(Config::default(), &Partitions::new(1));
    let json = Request::post("/api/v1/write").header("content-type", "application/json");
    let request = json.body(Body::empty()).expect("a request");
    let response = router.oneshot(request).await.expect("infallible");
    assert_eq!(response.status(), 415);
    let accepted = response.headers()[header::ACCEPT].to_str().expect("ASCII");
    assert!(accepted.starts_with("application/x-protobuf;proto=io.prometheus.write.v2.Request,"));
    assert_eq!(response.headers()[header::ACCEPT_ENCODING], "snappy");
}

#[tokio::test]
async fn a_body_of_unknown_length_is_cut_off_at_the_limit() {
    let config = Config { request_bytes_max: Some(1_000), ..Config::default() };
    let (router, _) = gateway(config, &Partitions::new(1));
    // An endless body: the answer can only come if the gateway stops reading.
    let chunk = Ok::<_, Infallible>(Bytes::from_static(&[0; 100]));
    let endless = Body::from_stream(futures::stream::repeat(chunk));
    let (status, _, text) = send(&router, post(endless)).await;
    assert_eq!((status, text.as_str()), (413, "request body exceeds the 1000 bytes limit\n"));
}

#[tokio::test]
async fn a_body_that_stalls_is_given_up() {
    let config = Config { body_timeout_ms: 20, ..Config::default() };
    let (router, _) = gateway(config, &Partitions::new(1));
    let stalled = futures::stream::pending::<Result<Bytes, Infallible>>();
    let (status, _, text) = send(&router, post(Body::from_stream(stalled))).await;
    let expected =
        "request body did not arrive within 20 ms (--gateway.body-timeout-ms); please retry\n";
    assert_eq!((status, text.as_str()), (503, expected), "the samples are there still");
    let cut = io::Error::from(io::ErrorKind::ConnectionReset);
    let cut = futures::stream::iter([Ok(Bytes::from_static(b"half")), Err(cut)]);
    assert_eq!(send(&router, post(Body::from_stream(cut))).await.0, 503);
}

#[tokio::test]
async fn whatever_goes_wrong_between_nodes_a_sender_keeps_its_samples() {
    let ids = ["err-varve-foreign-cluster", "err-varve-bad-frame", "err-varve-newer-call"];
    for (kind, id) in FailureKind::ALL.into_iter().zip(ids.into_iter().cycle()) {
        let partitions = Partitions::new(1);
        partitions.fail_with(0, Failure::new(kind, id, "not now"));
        let (router, _) = gateway(Config::default(), &partitions);
        let response = router.oneshot(post(up(1.0))).await.expect("infallible");
        assert_eq!(response.headers()["x-varve-error"], id);
        assert_eq!(told(&response), None, "an attempt that counted would count twice");
        let answer = read(response).await;
        assert_eq!((answer.0, answer.2.as_str()), (503, "not now\n"), "{kind:?}");
    }
}

#[tokio::test]
async fn when_to_come_again_is_said_only_if_it_is_known() {
    for (kind, id, seconds) in [
        (FailureKind::Unavailable, "err-varve-no-leader", Some("1")),
        (FailureKind::Unavailable, "err-varve-series-deferred", Some("1")),
        (FailureKind::Unavailable, "err-varve-disk-full", None),
        (FailureKind::Unavailable, "err-varve-memory-full", None),
        (FailureKind::Invalid, "err-varve-bad-frame", None),
    ] {
        let partitions = Partitions::new(1);
        partitions.fail_with(0, Failure::new(kind, id, "not now"));
        let (router, _) = gateway(Config::default(), &partitions);
        let response = router.oneshot(post(up(1.0))).await.expect("infallible");
        let told = response.headers().get(header::RETRY_AFTER);
        assert_eq!(told.map(|value| value.to_str().expect("ASCII")), seconds, "{id}");
    }
}

#[tokio::test]
async fn a_success_tells_what_is_stored_when_something_was_left_out() {
    let partitions = Partitions::new(2);
    let (router, _) = gateway(Config::default(), &partitions);
    let exemplar = |value: &str| Exemplar {
        labels: vec![Label { name: "trace_id".to_owned(), value: value.to_owned() }],
        value: 1.0,
        timestamp: 1_000,
    };
    let send = async |exemplars| {
        let up = series(&[("__name__", "up")], &[(1_000, 1.0), (2_000, 1.0)]);
        let timeseries = vec![TimeSeries { exemplars, ..up }];
        let request = post(body(&WriteRequest { timeseries, metadata: vec![] }));
        let response = router.clone().oneshot(request).await.expect("infallible");
        assert_eq!(response.status(), 204);
        told(&response)
    };
    assert_eq!(send(vec![exemplar("a")]).await, None, "remote write 1.0 knows no such headers");
    let too_long = exemplar(&"x".repeat(200));
    assert_eq!(send(vec![exemplar("a"), too_long]).await, Some([2, 0, 1]));
}

#[tokio::test]
async fn bytes_in_flight_are_bounded_and_given_back() {
    let config = Config { in_flight_bytes_max: 100, ..Config::default() };
    let partitions = Partitions::new(1);
    let (router, _) = gateway(config, &partitions);
    // Another request holds the bytes for as long as its body is not complete.
    let (sender, receiver) = futures::channel::mpsc::channel::<Result<Bytes, Infallible>>(1);
    let mut sender = sender;
    sender.try_send(Ok(Bytes::from(vec![0; 100]))).expect("room for one");
    let first = send(&router, post(Body::from_stream(receiver)));
    let second = async {
        tokio::task::yield_now().await;
        let response = router.clone().oneshot(post(up(1.0))).await.expect("infallible");
        assert_eq!(response.status(), 503);
        assert_eq!(response.headers()[header::RETRY_AFTER], "1");
        let bytes = to_bytes(response.into_body(), 1 << 20).await.expect("a body");
        drop(sender);
        bytes
    };
    let (_, text) = futures::join!(first, second);
    assert_eq!(
        text,
        "write requests in flight have reached the limit of 100 bytes (--gateway.in-flight-bytes-max); please retry\n"
    );
    assert_eq!(send(&router, post(up(1.0))).await.0, 204);
    assert_eq!(partitions.stored().len(), 1);
}

#[tokio::test]
async fn tenants_are_taken_from_the_header_only_when_tenancy_is_enabled() {
    let partitions = Partitions::new(1);
    let with = |tenant: &str| {
        let mut request = post(up(1.0));
        request.headers_mut().insert("x-scope-orgid", tenant.parse().expect("a header"));
        request
    };
    let (router, _) = gateway(Config::default(), &partitions);
    assert_eq!(send(&router, with("team-a")).await.0, 204);
    let config = Config { tenancy_enabled: true, ..Config::default() };
    let (router, _) = gateway(config, &partitions);
    assert_eq!(send(&router, with("team-a")).await.0, 204);
    let series: Vec<_> = partitions.stored().into_iter().map(|(series, ..)| series).collect();
    assert_eq!(
        series,
        [r#"anonymous {__name__="up", job="a"}"#, r#"team-a {__name__="up", job="a"}"#]
    );
    let (status, _, text) = send(&router, with("../etc")).await;
    assert_eq!(status, 400, "{text}");
    let (status, _, text) = send(&router, post(up(1.0))).await;
    assert_eq!(
        (status, text.as_str()),
        (400, "tenancy is enabled: the request needs one X-Scope-OrgID header\n")
    );
}

#[tokio::test]
async fn a_cluster_does_not_take_what_it_has_forwarded_itself() {
    let partitions = Partitions::new(1);
    let config = Config { cluster: "this-one".to_owned(), ..Config::default() };
    let (router, _) = gateway(config, &partitions);
    for (cluster, status) in [("other", 204), ("this-one", 400)] {
        let mut request = post(up(1.0));
        request.headers_mut().insert("varve-forwarded-by", cluster.parse().expect("a header"));
        let (answered, _, text) = send(&router, request).await;
        assert_eq!(answered, status, "{cluster}: {text}");
    }
    assert_eq!(stored(&partitions), [1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_writes_more_than_it_may_is_told_when_to_come_again() {
    let config = Config { samples_per_second_max: 10, tenancy_enabled: true, ..Config::default() };
    let (router, _) = gateway(config, &Partitions::new(1));
    let with = |tenant: &str, body: Vec<u8>| {
        let mut request = post(body);
        request.headers_mut().insert("x-scope-orgid", tenant.parse().expect("a header"));
        request
    };
    let samples: Vec<_> = (0..1_000).map(|t| (t, 1.0)).collect();
    let timeseries = vec![series(&[("__name__", "many")], &samples)];
    let many = body(&WriteRequest { timeseries, metadata: vec![] });
    assert_eq!(send(&router, with("team-a", many)).await.0, 204);
    let refused = router.clone().oneshot(with("team-a", up(1.0))).await.expect("infallible");
    assert_eq!(refused.status(), 429);
    assert_eq!(refused.headers()[header::RETRY_AFTER], "90");
    assert_eq!(refused.headers()["x-varve-error"], "err-varve-sample-rate");
    let text = to_bytes(refused.into_body(), 1 << 20).await.expect("a body");
    assert_eq!(
        text,
        "tenant team-a writes more than 10 samples a second (--limits.samples-per-second-max, or \
         ingestion_rate in --limits.file); please retry in 90 s\n"
    );
    assert_eq!(send(&router, with("team-b", up(1.0))).await.0, 204, "others write on");
}

#[tokio::test]
async fn a_retryable_failure_outranks_invalid_samples() {
    let partitions = Partitions::new(1);
    partitions.fail(0, FailureKind::Unavailable, "partition 0 has no leader");
    let (router, _) = gateway(Config::default(), &partitions);
    let timeseries =
        vec![series(&[("no", "name")], &[(1, 1.0)]), series(&[("__name__", "up")], &[(1, 1.0)])];
    let mixed = body(&WriteRequest { timeseries, metadata: vec![] });
    let response = router.oneshot(post(mixed)).await.expect("infallible");
    assert_eq!(response.status(), 503);
    assert_eq!(response.headers()[header::RETRY_AFTER], "1");
    let text = to_bytes(response.into_body(), 1 << 20).await.expect("a body");
    assert_eq!(text, "partition 0 has no leader\n");
}

#[tokio::test]
async fn what_the_partition_refuses_is_told_and_the_rest_is_stored() {
    let partitions = Partitions::new(4);
    let (router, _) = gateway(Config::default(), &partitions);
    assert_eq!(send(&router, post(up(1.0))).await.0, 204);
    assert_eq!(send(&router, post(up(1.0))).await.0, 204, "the same bits again are a success");
    let timeseries = vec![
        series(&[("__name__", "up"), ("job", "a")], &[(1_000, 2.0)]),
        series(&[("__name__", "up"), ("job", "b")], &[(1_000, 2.0)]),
    ];
    let conflict = body(&WriteRequest { timeseries, metadata: vec![] });
    let (status, _, text) = send(&router, post(conflict)).await;
    assert_eq!(
        (status, text.as_str()),
        (
            400,
            "1 of 2 samples refused: duplicate sample for timestamp for series anonymous \
             {__name__=\"up\", job=\"a\"}\n"
        )
    );
    assert_eq!(partitions.stored().len(), 2);
}
