//! Storages at work, against a server on loopback.

mod answers;
mod logins;
mod receiver;
mod server;
mod takeovers;

use std::sync::Arc;

use async_trait::async_trait;
use chassis::Context;
use config::ConfigFile;
use model::forwarded::{ForwardedSample, ForwardedValue};
use model::metadata::FamilyMetadata;
use model::{Labels, TenantId};

use super::*;
use receiver::{Answer, Receiver};

/// Sends whatever there is at once.
const QUEUE: &str = "{batch_send_deadline: 5ms, min_backoff: 1ms, max_backoff: 5ms}";

#[derive(Debug)]
struct Families;

#[async_trait]
impl FamilySource for Families {
    fn own(&self) -> Vec<(TenantId, Vec<FamilyMetadata>)> {
        vec![(TenantId::anonymous(), vec![family()])]
    }

    async fn all(&self, _: &TenantId) -> Option<Vec<FamilyMetadata>> {
        Some(vec![family()])
    }
}

fn family() -> FamilyMetadata {
    FamilyMetadata {
        family: "up".to_owned(),
        kind: "gauge",
        help: "Whether it is.".to_owned(),
        unit: String::new(),
    }
}

/// The settings of a file with these sections.
pub(crate) fn settings_of(yaml: &str, has_tenants: bool) -> ForwardSettings {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("prometheus.yml");
    std::fs::write(&path, yaml).unwrap();
    ForwardSettings::new(&ConfigFile::load(&path).unwrap(), has_tenants)
}

/// Starts a storage whose section has these `keys` beside its URL.
fn start(url: &str, keys: &str, has_tenants: bool, context: &Context) -> RemoteStorage {
    let yaml = format!(
        "global: {{external_labels: {{cluster: eu}}}}\nremote_write: [{{url: '{url}', queue_config: {QUEUE}, {keys}}}]"
    );
    let settings = settings_of(&yaml, has_tenants);
    RemoteStorage::start(&settings.storages[0], &parts(context)).unwrap()
}

fn parts(context: &Context) -> ForwardParts {
    ForwardParts {
        cluster: "this-one".to_owned(),
        families: Arc::new(Families),
        metrics: ForwardMetrics::register(&mut context.metrics.lock()),
        context: context.clone(),
    }
}

fn sample(tenant: &TenantId, instance: &str, timestamp_ms: i64) -> ForwardedSample<SentSeries> {
    let labels = Labels::from_pairs([("__name__", "up"), ("instance", instance)]);
    ForwardedSample {
        series: SentSeries::new(tenant, labels),
        timestamp_ms,
        start_ms: 0,
        value: ForwardedValue::Float(1.0),
        exemplars: Vec::new(),
    }
}

/// Puts one sample of an entry into the queue.
async fn push(storage: &RemoteStorage, deliveries: &Deliveries, entry: u64, timestamp_ms: i64) {
    let delivery = deliveries.begin(entry);
    let samples = vec![sample(&TenantId::anonymous(), "a", timestamp_ms)];
    storage.push(samples, &delivery).await.unwrap();
    delivery.settle();
}

async fn await_done(deliveries: &Deliveries, entry: u64) {
    while deliveries.done_upto() != Some(entry) {
        tokio::task::yield_now().await;
    }
}

/// The value of a metric with these labels.
fn metric(context: &Context, name: &str) -> String {
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &context.metrics.lock()).unwrap();
    let mut lines = text.lines().filter(|line| line.starts_with(name));
    let value = lines.next().and_then(|line| line.rsplit(' ').next());
    value.unwrap_or_else(|| panic!("{name} is not in\n{text}")).to_owned()
}

#[tokio::test]
async fn requests_of_1_0_have_the_headers_and_labels_of_prometheus() {
    let context = Context::system();
    let mut receiver = Receiver::start(&[], &context).await;
    let keys = "name: copy, headers: {x-own: 'yes'}, metadata_config: {send: false}, \
                write_relabel_configs: [{target_label: via, replacement: varve}]";
    let storage = start(&receiver.url, keys, false, &context);
    let deliveries = Deliveries::default();
    let series = Labels::from_pairs([("__name__", "up")]);
    let tenant = TenantId::anonymous();
    let series = storage.series(&tenant, &series).expect("no rule drops it");
    let delivery = deliveries.begin(7);
    let samples = vec![sample(&tenant, "", 5).of_series(series)];
    storage.push(samples, &delivery).await.unwrap();
    delivery.settle();
    let request = receiver.next().await;
    assert_eq!(request.samples(), [r#"{__name__="up", cluster="eu", via="varve"} 1 @5"#]);
    for (name, value) in [
        ("content-type", "application/x-protobuf"),
        ("content-encoding", "snappy"),
        ("x-prometheus-remote-write-version", "0.1.0"),
        ("varve-forwarded-by", "this-one"),
        ("x-own", "yes"),
        ("x-scope-orgid", ""),
        ("retry-attempt", ""),
    ] {
        assert_eq!(request.header(name), value, "{name}");
    }
    await_done(&deliveries, 7).await;
    let labels = format!(r#"{{remote_name="copy",url="{}"}}"#, receiver.url);
    for (name, value) in [
        ("samples_total", "1"),
        ("samples_in_total", "1"),
        ("samples_pending", "0"),
        ("samples_failed_total", "0"),
        ("queue_highest_sent_timestamp_seconds", "0.005"),
    ] {
        let labels = if name == "samples_in_total" { "" } else { &labels };
        let name = format!("prometheus_remote_storage_{name}{labels}");
        assert_eq!(metric(&context, &name), value, "{name}");
    }
}

#[tokio::test]
async fn requests_of_2_0_have_the_metadata_beside_the_samples() {
    let context = Context::system();
    let mut receiver = Receiver::start(&[], &context).await;
    let keys = "protobuf_message: io.prometheus.write.v2.Request";
    let storage = start(&receiver.url, keys, false, &context);
    push(&storage, &Deliveries::default(), 1, 5).await;
    let request = receiver.next().await;
    let content_type = "application/x-protobuf;proto=io.prometheus.write.v2.Request";
    assert_eq!(request.header("content-type"), content_type);
    assert_eq!(request.header("x-prometheus-remote-write-version"), "2.0.0");
    let message = request.v2();
    assert_eq!(message.symbols, ["", "__name__", "up", "instance", "a", "Whether it is."]);
    let series = &message.timeseries[0];
    assert_eq!(series.labels_refs, [1, 2, 3, 4]);
    let metadata = series.metadata.as_ref().expect("the family is known");
    assert_eq!((metadata.r#type, metadata.help_ref, metadata.unit_ref), (2, 5, 0));
}

#[tokio::test]
async fn metadata_of_1_0_comes_by_itself() {
    let context = Context::system();
    let mut receiver = Receiver::start(&[], &context).await;
    let storage = start(&receiver.url, "metadata_config: {send_interval: 1s}", false, &context);
    let metadata = receiver.next().await.v1().metadata;
    assert_eq!(metadata.len(), 1);
    assert_eq!((metadata[0].metric_family_name.as_str(), metadata[0].r#type), ("up", 2));
    drop(storage);
}

#[tokio::test]
async fn what_fails_is_sent_again_before_anything_newer() {
    let context = Context::system();
    let failures = [Answer::Status(500, "later"), Answer::Status(503, ""), Answer::Status(599, "")];
    let mut receiver = Receiver::start(&failures, &context).await;
    let storage = start(&receiver.url, "metadata_config: {send: false}", false, &context);
    let deliveries = Deliveries::default();
    push(&storage, &deliveries, 1, 5).await;
    let first = receiver.next().await;
    push(&storage, &deliveries, 2, 6).await;
    for attempt in ["1", "2", "3"] {
        let again = receiver.next().await;
        assert_eq!((again.samples(), again.header("retry-attempt")), (first.samples(), attempt));
    }
    assert!(receiver.next().await.samples()[0].ends_with("@6"));
    await_done(&deliveries, 2).await;
    assert_eq!(metric(&context, "prometheus_remote_storage_samples_retried_total"), "3");
}

#[tokio::test]
async fn a_server_that_does_not_know_2_0_gets_1_0_from_then_on() {
    for answer in [Answer::Status(415, "what is this"), Answer::Silent] {
        let context = Context::system();
        let mut receiver = Receiver::start(&[answer], &context).await;
        let keys = "protobuf_message: io.prometheus.write.v2.Request";
        let storage = start(&receiver.url, keys, false, &context);
        let deliveries = Deliveries::default();
        push(&storage, &deliveries, 1, 5).await;
        push(&storage, &deliveries, 2, 6).await;
        await_done(&deliveries, 2).await;
        let requests = receiver.rest();
        let versions: Vec<_> =
            requests.iter().map(|it| it.header("x-prometheus-remote-write-version")).collect();
        assert_eq!(versions[0], "2.0.0", "{answer:?}");
        assert!(versions[1..].iter().all(|version| *version == "0.1.0"), "{versions:?}");
        let samples: Vec<_> = requests[1..].iter().flat_map(|it| it.samples()).collect();
        assert_eq!(samples.len(), 2, "nothing is lost: {samples:?}");
    }
}

#[tokio::test]
async fn what_a_storage_has_not_answered_stays_open_when_it_is_stopped() {
    let context = Context::system();
    let mut receiver = Receiver::start(&[Answer::Never], &context).await;
    let storage = start(&receiver.url, "metadata_config: {send: false}", false, &context);
    let deliveries = Deliveries::default();
    push(&storage, &deliveries, 1, 5).await;
    receiver.next().await;
    // From here on nothing comes from outside.
    tokio::time::pause();
    storage.stop().await;
    assert_eq!(deliveries.done_upto(), None);
    let delivery = deliveries.begin(2);
    let samples = vec![sample(&TenantId::anonymous(), "a", 6)];
    let pushed = storage.push(samples, &delivery).await;
    assert_eq!(pushed, Err(StorageStopped));
}

#[tokio::test]
async fn each_request_has_the_samples_of_one_tenant() {
    let context = Context::system();
    let mut receiver = Receiver::start(&[], &context).await;
    let storage = start(&receiver.url, "metadata_config: {send: false}", true, &context);
    let deliveries = Deliveries::default();
    let delivery = deliveries.begin(1);
    for (tenant, timestamp_ms) in [("one", 5), ("other", 6), ("one", 7)] {
        let tenant = TenantId::new(tenant).unwrap();
        storage.push(vec![sample(&tenant, "a", timestamp_ms)], &delivery).await.unwrap();
    }
    delivery.settle();
    await_done(&deliveries, 1).await;
    let mut got: Vec<_> = receiver
        .rest()
        .iter()
        .flat_map(|it| {
            let tenant = it.header("x-scope-orgid").to_owned();
            it.samples().into_iter().map(move |sample| format!("{tenant} {sample}"))
        })
        .collect();
    got.sort();
    let tenants: Vec<_> = got.iter().map(|it| (&it[..3], &it[it.len() - 2..])).collect();
    assert_eq!(tenants, [("one", "@5"), ("one", "@7"), ("oth", "@6")]);
}

#[tokio::test]
async fn the_samples_of_a_series_keep_their_order_in_any_number_of_shards() {
    let context = Context::system();
    let mut receiver = Receiver::start(&[], &context).await;
    let yaml = format!(
        "remote_write: [{{url: '{}', queue_config: {{min_shards: 5, capacity: 3, max_samples_per_send: 7, \
         batch_send_deadline: 5ms}}}}]",
        receiver.url
    );
    let storage =
        RemoteStorage::start(&settings_of(&yaml, false).storages[0], &parts(&context)).unwrap();
    let (deliveries, tenant) = (Deliveries::default(), TenantId::anonymous());
    for entry in 1..=20 {
        let delivery = deliveries.begin(entry);
        let samples =
            (0..10).map(|series| sample(&tenant, &series.to_string(), entry.cast_signed()));
        storage.push(samples.collect(), &delivery).await.unwrap();
        delivery.settle();
    }
    await_done(&deliveries, 20).await;
    let samples: Vec<_> = receiver.rest().iter().flat_map(|it| it.samples()).collect();
    assert_eq!(samples.len(), 200);
    for series in 0..10 {
        let labels = format!(r#"instance="{series}"}}"#);
        let own = samples.iter().filter(|sample| sample.contains(&labels));
        let times: Vec<u64> =
            own.map(|it| it.rsplit('@').next().unwrap().parse().unwrap()).collect();
        assert_eq!(times, (1..=20).collect::<Vec<_>>(), "{series}");
    }
}

#[tokio::test]
async fn the_query_string_is_in_no_label_warning_or_error() {
    let context = Context::system();
    let receiver = Receiver::start(&[Answer::Never], &context).await;
    let url = &receiver.url;
    let yaml = format!(
        "remote_write: [{{url: '{url}?p=hidden', remote_timeout: 1ms, round_robin_dns: true}}]"
    );
    let settings = settings_of(&yaml, false);
    let requests = request::Requests::new(&settings.storages[0], "", &context).unwrap();
    let version = settings.storages[0].content.version;
    let outcome = requests.send(version, &TenantId::anonymous(), Vec::new(), 0).await;
    for text in [&settings.storages[0].shown_url, &settings.unused[0], &format!("{outcome:?}")] {
        assert!(text.contains(&format!("{url}?xxxxx")) && !text.contains("hidden"), "{text}");
    }
}
