//! What this process appends, over partitions in memory: stored, known and rejected as if a sender had written it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use chassis::Context;
use cluster::{Appended, Written};
use model::labels::put_text;
use model::{FailureKind, Labels, Sample, TenantId};
use proptest::prelude::{Strategy, prop, prop_assert_eq, proptest};
use testkit::remote_write::{WriteRequest, body, series};
use tower::ServiceExt;

use super::*;
use crate::partitions::Partitions;
use crate::{Config, Gateway};

struct Bench {
    partitions: Arc<Partitions>,
    gateway: Gateway,
    context: Context,
}

impl Bench {
    fn new(partitions: u32) -> Self {
        Self::with_config(partitions, Config::default())
    }

    fn with_config(partitions: u32, config: Config) -> Self {
        let (partitions, context) = (Partitions::new(partitions), Context::system());
        let gateway = Gateway::new(config, &context, partitions.client()).unwrap();
        Self { partitions, gateway, context }
    }

    async fn append(&self, series: &[TimeSeries]) -> Result<Appended, Failure> {
        self.gateway.appender().append(&TenantId::anonymous(), series).await
    }

    /// Writes a series as a sender does.
    async fn send(&self, labels: &[(&str, &str)], samples: &[(i64, f64)]) {
        let timeseries = vec![series(labels, samples)];
        let body = body(&WriteRequest { timeseries, metadata: vec![] });
        let request = Request::post("/api/v1/write").body(Body::from(body)).unwrap();
        let response = self.gateway.router().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 204);
    }

    /// Timestamps and values of one series.
    fn stored_of(&self, labels: &str) -> Vec<(i64, f64)> {
        let stored = self.partitions.stored().into_iter();
        let own = stored.filter(|(series, ..)| *series == format!("anonymous {labels}"));
        own.map(|(_, t, bits)| (t, f64::from_bits(bits))).collect()
    }
}

fn one(labels: Labels, samples: &[(i64, f64)]) -> TimeSeries {
    let samples = samples
        .iter()
        .map(|(timestamp_ms, value)| Sample { timestamp_ms: *timestamp_ms, value: *value });
    TimeSeries { labels, samples: samples.collect(), histograms: vec![] }
}

fn named(name: &str, samples: &[(i64, f64)]) -> TimeSeries {
    one(Labels::from_pairs([("__name__", name)]), samples)
}

fn histogram(text: &str) -> Arc<Histogram> {
    Arc::new(text.parse().unwrap())
}

fn whole(samples: u64, histograms: u64) -> Appended {
    let written = Written { samples, histograms, exemplars: 0 };
    Appended { written: Some(written), ..Appended::default() }
}

#[tokio::test]
async fn what_is_appended_is_stored() {
    let bench = Bench::new(4);
    let latency = "{{schema:0 count:3 sum:5 buckets:[1 2]}}";
    for t in [1_000, 2_000] {
        let mut mixed = named("mixed", &[(t, 0.5)]);
        mixed.histograms = vec![(t + 500, histogram(latency))];
        let list = [named("a", &[(t, 1.0), (t + 1, 2.0)]), named("nothing", &[]), mixed];
        for again in [false, true] {
            assert_eq!(bench.append(&list).await.unwrap(), whole(3, 1), "again: {again}");
        }
    }
    let a = [(1_000, 1.0), (1_001, 2.0), (2_000, 1.0), (2_001, 2.0)];
    assert_eq!(bench.stored_of(r#"{__name__="a"}"#), a);
    assert_eq!(bench.stored_of(r#"{__name__="mixed"}"#), [(1_000, 0.5), (2_000, 0.5)]);
    let mixed = r#"anonymous {__name__="mixed"}"#.to_owned();
    let expected = [1_500, 2_500].map(|t| (mixed.clone(), t, histogram(latency).to_string()));
    assert_eq!(bench.partitions.stored_histograms(), expected);
    assert_eq!(bench.partitions.traffic().1, 2, "labels are sent once");
}

/// Labels with some empty ones among them, as nobody but a careless encoder makes them.
fn with_empty(labels: &BTreeMap<String, String>, empty: &BTreeSet<String>) -> Labels {
    let empty = empty.iter().map(|name| (name.clone(), String::new()));
    let all: BTreeMap<_, _> = empty.chain(labels.clone()).collect();
    let mut encoded = vec![];
    for (name, value) in &all {
        put_text(&mut encoded, name);
        put_text(&mut encoded, value);
    }
    Labels::from_encoded(&encoded).unwrap()
}

fn labels() -> impl Strategy<Value = BTreeMap<String, String>> {
    prop::collection::btree_map("[a-dA-D]{1,3}", "[a-z]{1,3}", 0..5).prop_map(|mut labels| {
        labels.insert("__name__".to_owned(), "up".to_owned());
        labels
    })
}

proptest! {
    #[test]
    fn a_series_is_the_same_whether_it_is_sent_or_appended(
        labels in labels(),
        empty in prop::collection::btree_set("[a-dA-D]{1,3}", 0..4),
        order in prop::collection::vec(0..9_u8, 5),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let _entered = runtime.enter();
        let bench = Bench::new(64);
        let mut pairs: Vec<_> = labels.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        runtime.block_on(bench.send(&pairs, &[(1, 1.0)]));
        let mut order = order.into_iter();
        pairs.sort_by_cached_key(|_| order.next());
        let list = [
            one(Labels::from_pairs(pairs), &[(2, 1.0)]),
            one(with_empty(&labels, &empty), &[(3, 1.0)]),
        ];
        prop_assert_eq!(runtime.block_on(bench.append(&list)).unwrap(), whole(2, 0));
        prop_assert_eq!(bench.partitions.homes().len(), 1, "{:?}", bench.partitions.homes());
        prop_assert_eq!(bench.partitions.stored().len(), 3);
    }
}

#[tokio::test]
async fn a_rejected_sample_takes_no_other_with_it() {
    let bench = Bench::with_config(2, Config { histogram_buckets_max: 3, ..Config::default() });
    bench.send(&[("__name__", "a")], &[(1, 1.0)]).await;
    let mut latency = named("latency", &[(1, 1.0)]);
    latency.histograms = vec![
        (2, histogram("{{schema:0 count:1 sum:1 buckets:[2 -1]}}")),
        (3, histogram("{{schema:0 count:4 sum:1 buckets:[1 1 1 1]}}")),
        (4, histogram("{{schema:0 count:3 sum:1 buckets:[1 1 1]}}")),
    ];
    let long = Labels::from_pairs([("__name__", "b"), ("text", &"x".repeat(300_000))]);
    let list = [
        one(Labels::from_pairs([("job", "a")]), &[(1, 1.0), (2, 1.0)]),
        named("a", &[(1, 5.0), (2, 5.0)]),
        one(long, &[(1, 1.0)]),
        latency,
        named("c", &[(1, 1.0)]),
    ];
    let appended = bench.append(&list).await.unwrap();
    let written = Written { samples: 3, histograms: 1, exemplars: 0 };
    assert_eq!(appended.written, Some(written));
    let rejected = [
        ("err-varve-duplicate-timestamp", 1),
        ("err-varve-invalid-histogram", 1),
        ("err-varve-invalid-labels", 2),
        ("err-varve-label-value-too-long", 1),
        ("err-varve-too-many-buckets", 1),
    ];
    assert_eq!(appended.rejected, BTreeMap::from(rejected));
    let text = r#"invalid metric name or labels, got {job="a"}"#;
    assert_eq!(appended.first_rejection.as_deref(), Some(text));
    assert_eq!(bench.stored_of(r#"{__name__="a"}"#), [(1, 1.0), (2, 5.0)]);
    assert_eq!(bench.stored_of(r#"{__name__="c"}"#), [(1, 1.0)]);
    let mut metrics = String::new();
    prometheus_client::encoding::text::encode(&mut metrics, &bench.context.metrics.lock()).unwrap();
    for line in [
        "varve_gateway_samples_total 11",
        "varve_gateway_discarded_total{reason=\"err-varve-invalid-labels\"} 2",
        "varve_gateway_requests_total{status=\"204\"} 1",
    ] {
        assert!(metrics.lines().any(|it| it == line), "{line} is not in\n{metrics}");
    }
}

#[tokio::test]
async fn the_limit_on_label_names_applies() {
    let names = (0..1_024).map(|i| format!("label_{i}")).chain(["__name__".to_owned()]);
    let wide = one(Labels::from_pairs(names.map(|name| (name, "a"))), &[(1, 1.0)]);
    let appended = Bench::new(1).append(&[wide]).await.unwrap();
    assert_eq!(appended.rejected.values().sum::<u64>(), 1);
}

#[tokio::test]
async fn a_long_list_takes_several_writes_also_within_a_series() {
    let bench = Bench::new(1);
    let samples: Vec<_> = (0..50_000).map(|t| (t, t as f64)).collect();
    let mut list = vec![named("long", &samples)];
    let few = (0..5_000).map(|i| named(&format!("few_{i}"), &[(i, 1.0)]));
    list.extend(few.chain([named("nothing", &[])]));
    bench.append(&list[..1]).await.unwrap();
    // The first write is read twice: the second time with labels, because the partition has forgotten its refs.
    bench.partitions.lose_refs();
    bench.partitions.take_newest_ms();
    assert_eq!(bench.append(&list).await.unwrap(), whole(55_000, 0));
    // The last write has a second frame for its new series.
    let newest = bench.partitions.take_newest_ms();
    assert_eq!(newest, [19_999, 19_999, 39_999, 49_999, 49_999].map(Some));
    assert_eq!(bench.stored_of(r#"{__name__="long"}"#), samples);
    assert_eq!(bench.partitions.stored().len(), 55_000);
}

#[tokio::test]
async fn rule_results_and_senders_do_not_use_up_each_others_rate() {
    let config = Config { samples_per_second_max: 1, ..Config::default() };
    let bench = Bench::with_config(1, config);
    let samples: Vec<_> = (0..1_000).map(|t| (t, 1.0)).collect();
    assert_eq!(bench.append(&[named("a", &samples)]).await, Ok(whole(1_000, 0)));
    bench.send(&[("__name__", "sent")], &samples).await;
    assert_eq!(bench.append(&[named("b", &samples)]).await, Ok(whole(1_000, 0)));
}

#[tokio::test]
async fn what_may_not_be_stored_can_be_appended_again() {
    let list = [named("a", &[(1, 1.0)])];
    let bench = Bench::new(1);
    bench.partitions.fail(0, FailureKind::Unavailable, "no leader");
    assert!(bench.append(&list).await.unwrap_err().is_retryable());
}
