//! OTLP through the series cache, into partitions in memory.

mod resources;

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use chassis::Context;
use config::ConfigFile;
use parking_lot::Mutex;
use serde_json::json;
use testkit::otlp::request;
use tower::ServiceExt;

use crate::partitions::Partitions;
use crate::{Config, Gateway};

fn start() -> (Gateway, Arc<Partitions>) {
    let (partitions, config) =
        (Partitions::new(3), Config { tenancy_enabled: true, ..Config::default() });
    (Gateway::new(config, &Context::system(), partitions.client()).unwrap(), partitions)
}

/// Returns the status, and the response's bytes as text.
async fn send(gateway: &Gateway, tenant: &str, text: &str) -> (u16, String) {
    let post = Request::post("/v1/metrics").header("content-type", "application/x-protobuf");
    let post = post.header("x-scope-orgid", tenant).body(Body::from(request(text))).unwrap();
    let (head, body) = gateway.router().oneshot(post).await.unwrap().into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    (head.status.as_u16(), String::from_utf8_lossy(&body).into_owned())
}

async fn store(gateway: &Gateway, tenant: &str, text: &str) {
    assert_eq!(send(gateway, tenant, text).await, (200, String::new()));
}

fn stored(partitions: &Partitions) -> Vec<String> {
    let line = |(series, t, bits)| format!("{series} {} @{t}", f64::from_bits(bits));
    partitions.stored().into_iter().map(line).collect()
}

#[tokio::test]
async fn known_series_are_sent_without_labels_or_metadata() {
    let (gateway, partitions) = start();
    // More than one batch.
    let at = |t: i64| {
        let points = (0..700).map(|i| format!("point t:{t} start:5 n={i}")).collect::<Vec<_>>();
        let histogram = format!("exponential name:e\npoint t:{t} start:5\nexemplar int:1 a=b");
        format!("resource service.name=a k=v\n{histogram}\ncounter name:c\n{}", points.join("\n"))
    };
    store(&gateway, "a", &at(1000)).await;
    assert_eq!((partitions.traffic().1, partitions.take_metadata_records()), (702, 3));
    store(&gateway, "a", &at(2000)).await;
    assert_eq!((partitions.traffic().1, partitions.take_metadata_records()), (702, 0));
    assert_eq!((partitions.stored().len(), partitions.stored_starts().len()), (1402, 1402));
    assert_eq!(partitions.stored_histograms().len(), 2);
    let exemplar = (r#"a {__name__="e", job="a"}"#.to_owned(), 2000, r#"{a="b"}"#.to_owned());
    assert_eq!(partitions.stored_exemplars().last(), Some(&exemplar));
    partitions.lose_refs();
    store(&gateway, "a", &at(3000)).await;
    assert_eq!(partitions.stored().iter().filter(|(_, t, _)| *t == 3000).count(), 701);
}

#[tokio::test]
async fn gauge_points_within_a_millisecond_get_a_warning_and_retries_and_totals_do_not() {
    let (gateway, partitions) = start();
    for (kind, nanoseconds, has_warning) in [
        ("gauge", 1, false),
        ("gauge", 1, false),
        ("gauge", 2, true),
        ("sum", 1, false),
        ("sum", 2, false),
    ] {
        let point = json!({"timeUnixNano": 1_000_000_000 + nanoseconds, "asInt": 1});
        let points = json!({"aggregationTemporality": 2, "dataPoints": [point]});
        let metric = json!({"name": kind, kind: points});
        let body = json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]});
        let post = Request::post("/v1/metrics").header("content-type", "application/json");
        let post = post.header("x-scope-orgid", "a").body(Body::from(body.to_string())).unwrap();
        let response = gateway.router().oneshot(post).await.unwrap();
        let is_warned = response.headers().contains_key(chassis::status::WARNING);
        assert_eq!((response.status().as_u16(), is_warned), (200, has_warning), "{body}");
    }
    assert_eq!(partitions.stored().len(), 2);
}

#[tokio::test]
async fn a_rejected_point_does_not_shift_the_series_after_it() {
    let (gateway, partitions) = start();
    store(&gateway, "a", "gauge name:m\npoint int:1 n=known").await;
    let text = "gauge name:m\npoint =bad\npoint t:2000 int:2 n=new\npoint t:2000 int:3 n=known";
    let (status, response) = send(&gateway, "a", text).await;
    assert!(status == 200 && response.contains(r#"data point 1 of metric "m""#), "{response}");
    store(&gateway, "a", "gauge name:m\npoint t:3000 int:4 n=new").await;
    let expected = [
        r#"a {__name__="m", n="known"} 1 @1000"#,
        r#"a {__name__="m", n="known"} 3 @2000"#,
        r#"a {__name__="m", n="new"} 2 @2000"#,
        r#"a {__name__="m", n="new"} 4 @3000"#,
    ];
    assert_eq!(stored(&partitions), expected);
}

#[tokio::test]
async fn the_same_bytes_are_another_series_for_another_tenant_and_after_a_reload() {
    let (gateway, partitions) = start();
    let file = Arc::new(Mutex::new(Arc::<ConfigFile>::default()));
    let current = Arc::clone(&file);
    gateway.follow_config_file(move || Arc::clone(&current.lock()));
    let text = "counter name:x.y\npoint int:1";
    store(&gateway, "a", text).await;
    store(&gateway, "b", text).await;
    let section = "otlp: {translation_strategy: NoTranslation}";
    *file.lock() = Arc::new(ConfigFile::from_text("prometheus.yml", section).unwrap());
    store(&gateway, "a", text).await;
    let expected = [
        r#"a {__name__="x.y"} 1 @1000"#,
        r#"a {__name__="x_y_total"} 1 @1000"#,
        r#"b {__name__="x_y_total"} 1 @1000"#,
    ];
    assert_eq!(stored(&partitions), expected);
    assert_eq!(partitions.take_metadata_records(), 3);
}

#[tokio::test]
async fn a_long_label_that_many_series_repeat_is_rejected() {
    let (gateway, partitions) = start();
    let resource = format!("resource service.name={}\nsummary name:s", "x".repeat(500_000));
    let one_point = format!("\npoint{}", " quantile:1,1".repeat(8_000));
    for (points, limit) in [(one_point, 32 << 20), ("\npoint".repeat(8_000), 256 << 20)] {
        let (status, response) = send(&gateway, "a", &format!("{resource}{points}")).await;
        assert!(response.contains(&format!("more than {limit} bytes of labels")), "{response}");
        assert!((400..500).contains(&status));
    }
    assert!(partitions.stored().is_empty());
}

#[tokio::test]
async fn generated_labels_count_against_the_memory_of_requests() {
    let config = Config { in_flight_bytes_max: 1 << 20, ..Config::default() };
    let gateway = Gateway::new(config, &Context::system(), Partitions::new(1).client()).unwrap();
    let text =
        format!("summary name:s\npoint a={}{}", "x".repeat(10_000), " quantile:1,1".repeat(200));
    // The limit does not apply to a request that is alone. This one waits for its partition.
    let other = store(&gateway, "anonymous", "gauge name:m\npoint");
    let ((), (_, response)) = tokio::join!(other, send(&gateway, "anonymous", &text));
    assert!(response.contains("in-flight-bytes-max"), "{response}");
}

#[tokio::test]
async fn a_rejected_target_info_is_named_but_is_not_a_rejected_point() {
    let (gateway, partitions) = start();
    store(&gateway, "a", "gauge name:target_info\npoint job=j k=v int:2").await;
    // Rejected by the partition, and by the translation.
    for attribute in ["k=v", "=v"] {
        let text = format!("resource service.name=j {attribute}\ngauge name:m\npoint");
        let (_, response) = send(&gateway, "a", &text).await;
        // Field 1 with the number of points, then the tag of the message.
        assert!(
            response.contains("\x08\x00\x12") && response.contains("target_info"),
            "{response}"
        );
        let (_, response) = send(&gateway, "a", &format!("{text}\npoint int:5")).await;
        assert!(response.contains("\x08\x01\x12"), "{response}");
    }
    assert_eq!(stored(&partitions)[0], r#"a {__name__="m", job="j"} 0 @1000"#);
}
