//! Resources that share their series, and resources that exceed the label limits.

use std::sync::Arc;

use config::ConfigFile;

use super::{send, start, store, stored};

/// A request of a resource with one counter.
fn counter(attributes: &str, point: &str) -> String {
    format!("resource {attributes}\ncounter name:c\npoint {point}\n")
}

/// Sends the requests to a new gateway, and returns the positions of those whose warning names `attribute`.
async fn warned(section: &str, attribute: &str, requests: &[String]) -> Vec<usize> {
    let (gateway, mut positions) = (start().0, Vec::new());
    let file = Arc::new(ConfigFile::from_text("prometheus.yml", section).unwrap());
    gateway.follow_config_file(move || Arc::clone(&file));
    for (position, text) in requests.iter().enumerate() {
        let (status, response) = send(&gateway, "a", text).await;
        assert_eq!(status, 200);
        if !response.is_empty() {
            assert!(response.contains(&format!("differ in {attribute} write")), "{response}");
            assert!(response.contains("promote_resource_attributes"), "{response}");
            positions.push(position);
        }
    }
    positions
}

/// Two resources that take turns, a second apart.
fn alternating(one: &str, other: &str) -> Vec<String> {
    let attributes = [one, other, one, other].into_iter();
    attributes.zip(1..).map(|(it, second)| counter(it, &format!("t:{second}000"))).collect()
}

#[tokio::test]
async fn resources_that_write_one_series_at_the_same_time_get_a_warning() {
    let hosts = alternating("os=x host.name=a", "host.name=b os=x");
    assert_eq!(warned("otlp: {}", "host.name", &hosts).await, [2, 3]);
    assert_eq!(warned("otlp: {promote_scope_metadata: true}", "host.name", &hosts).await, [2, 3]);
    let workers = alternating("service.instance.id=i", "service.instance.id=i pid=2");
    assert_eq!(warned("otlp: {}", "pid", &workers).await, [2, 3]);
    // At one timestamp, the second value is a retry or is rejected.
    for value in ["int:1", "int:2"] {
        let both = [counter("host.name=a", "int:1"), counter("host.name=b", value)];
        assert_eq!(warned("otlp: {}", "host.name", &both).await, [1]);
        assert_eq!(warned("otlp: {}", "host.name", &[both.concat()]).await, [0]);
    }
    let backfill = [("h=a", "t:1000"), ("h=a", "t:3000"), ("h=b", "t:2000")];
    assert_eq!(warned("otlp: {}", "h", &backfill.map(|(a, b)| counter(a, b))).await, [2]);
    let newcomer = [("h=a", "t:1000"), ("h=a", "t:2000"), ("h=b", "t:2000 int:2")];
    assert_eq!(warned("otlp: {}", "h", &newcomer.map(|(a, b)| counter(a, b))).await, [2]);
}

#[tokio::test]
async fn restarts_and_separate_series_get_no_warning() {
    let requests =
        |all: &[(&str, &str)]| -> Vec<String> { all.iter().map(|(a, b)| counter(a, b)).collect() };
    let restart = requests(&[
        ("pid=1", "t:1000"),
        ("pid=1", "t:2000"),
        ("pid=2", "t:4000"),
        ("pid=2", "t:5000"),
    ]);
    let late_retry = [&restart[..], &restart[1..]].concat();
    let rollback = requests(&[("v=1", "t:1000"), ("v=2", "t:2000"), ("v=1", "start:2500 t:3000")]);
    let own_series =
        requests(&[("h=a", "t:1000 n=a"), ("h=b", "t:1000 n=b"), ("h=a", "t:2000 n=a")]);
    for requests in [
        vec![restart.concat()],
        restart,
        late_retry,
        rollback,
        own_series,
        alternating("a=1 b=2", "b=2 a=1"),
        alternating("service.instance.id=a h=a", "service.instance.id=b h=b"),
    ] {
        assert!(warned("otlp: {}", "", &requests).await.is_empty(), "{requests:?}");
    }
    let hosts = alternating("h=a", "h=b");
    assert!(warned("otlp: {promote_resource_attributes: [h]}", "", &hosts).await.is_empty());
    let (gateway, _) = start();
    for (tenant, text) in ["a", "b", "a", "b"].into_iter().zip(&hosts) {
        store(&gateway, tenant, text).await;
    }
}

#[tokio::test]
async fn processes_with_equal_resources_get_a_warning_and_restarts_and_retries_do_not() {
    let (gateway, _) = start();
    for (point, has_warning) in [
        ("start:100 t:1000", false),
        // A restart, a late retry, and a series with another start.
        ("start:1500 t:2000", false),
        ("start:100 t:1000", false),
        ("start:50 t:2500 n=other", false),
        ("start:1500 t:3000", false),
        // A second process.
        ("start:3100 t:3500", false),
        ("start:1500 t:4000", true),
        ("start:3100 t:4500", false),
        ("start:1500 t:5000", true),
    ] {
        let (status, response) = send(&gateway, "a", &counter("service.name=j", point)).await;
        let is_warned = response.contains("own service.instance.id, or use delta temporality");
        assert_eq!((status, is_warned), (200, has_warning), "{point}: {response}");
    }
    // Neither another tenant nor the start of a gauge shows a second process.
    store(&gateway, "b", &counter("service.name=j", "start:100 t:6000")).await;
    store(&gateway, "a", "gauge name:g\npoint start:500 t:1000\npoint start:100 t:2000").await;
}

#[tokio::test]
async fn overwritten_attributes_and_equally_translated_names_get_a_warning() {
    let (gateway, _) = start();
    for (metrics, expected) in [
        ("gauge name:m\npoint job=mail\npoint job=sms", r#"attribute "job" of metric "m""#),
        ("gauge name:n\npoint job=j int:1\npoint job=k int:2", r#"attribute "job" of metric "n""#),
        ("gauge name:a.b\npoint\nscope\ngauge name:a_b\npoint", r#"{__name__="a_b", job="j"}"#),
    ] {
        let text = format!("resource service.name=j\n{metrics}");
        let (status, response) = send(&gateway, "a", &text).await;
        assert!(status == 200 && response.contains(expected), "{response}");
        assert!(!response.contains("promote_resource_attributes"), "{response}");
    }
    // Nothing is lost or merged.
    let one = "resource service.name=j\ngauge name:x.y\npoint job=j instance=i";
    let other = "resource service.name=k\ngauge name:x_y\npoint";
    store(&gateway, "a", &format!("{one}\n{other}")).await;
}

#[tokio::test]
async fn names_and_scopes_that_share_a_series_get_a_warning_also_in_separate_requests() {
    for (first, second, is_merged) in [
        ("gauge name:a.b\npoint", "gauge name:a_b\npoint", true),
        ("gauge name:m\npoint a.b=1", "gauge name:m\npoint a_b=1", true),
        ("scope name:a\ngauge name:m\npoint", "scope name:b\ngauge name:m\npoint", true),
        (
            "scope name:a\ncounter name:m delta\npoint",
            "scope name:b\ncounter name:m delta\npoint",
            false,
        ),
        ("gauge name:m\npoint a=1 b=2", "gauge name:m\npoint b=2 a=1", false),
        ("scope name:a\ngauge name:m\npoint", "scope name:a version:2\ngauge name:m\npoint", false),
        ("resource pid=1\ngauge name:m\npoint", "resource pid=2\ngauge name:m\npoint", false),
    ] {
        let (gateway, _) = start();
        store(&gateway, "a", first).await;
        store(&gateway, "b", second).await;
        let (status, response) = send(&gateway, "a", &format!("{second} t:2000")).await;
        assert_eq!((status, response.contains("the same series")), (200, is_merged), "{second}");
    }
}

#[tokio::test]
async fn target_info_survives_long_and_many_attributes() {
    let (gateway, partitions) = start();
    let many: String = (0..100).map(|i| format!(" k{i}=v")).collect();
    let (value, name) = ("€".repeat(1_000), "n".repeat(2_000));
    let attributes = format!("service.name=j command={value} {name}=v{many} zone=z");
    let (status, response) = send(&gateway, "a", &counter(&attributes, "int:1")).await;
    assert!(
        status == 200 && response.contains("\"command\" of target_info is truncated"),
        "{response}"
    );
    store(&gateway, "a", &counter(&attributes, "t:2000")).await;
    let all = stored(&partitions);
    let infos: Vec<&String> = all.iter().filter(|it| it.contains("target_info")).collect();
    assert_eq!(infos.len(), 2);
    for label in [&*format!("command=\"{}\"", "€".repeat(682)), "k99=\"v\"", "zone=\"z\""] {
        assert!(infos[1].contains(label), "{label}");
    }
}
