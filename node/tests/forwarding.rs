//! `remote_write` of a configuration file, with real processes: what a storage gets, and that it gets all of it.

#[path = "forwarding/cases.rs"]
mod cases;
#[path = "forwarding/receiver.rs"]
mod receiver;
#[path = "forwarding/takeovers.rs"]
mod takeovers;

use std::fmt::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use testkit::clock::now_ms;
use testkit::earlier;
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::varve::Varve;
use testkit::wait::await_for;

use cases::cases;
use receiver::Receiver;

const TIMEOUT: Duration = Duration::from_secs(120);
/// Sends what there is soon, and tries again soon.
const QUEUE: &str = "queue_config: {batch_send_deadline: 200ms, max_backoff: 200ms}";
const VERSION_2: &str = "protobuf_message: io.prometheus.write.v2.Request";
/// What a cluster needs that was created before there was forwarding.
const ENABLE: &str = "varve cluster enable forwarding";

/// A target that has the page of each case below its name.
fn suite_target() -> PageListener {
    let (address, now_ms) = (free_socket_address().expect("a port is free"), now_ms());
    let pages = cases().map(|(name, page, _)| {
        let media_type = match page.ends_with("# EOF") {
            true => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            false => "text/plain; version=0.0.4",
        };
        let page = ServedPage::new("200 OK", media_type, &cases::expand(page, now_ms));
        (format!("GET /{name} "), page)
    });
    let pages: Vec<_> = pages.collect();
    let listener = PageListener::start(vec![address], move |_, head| {
        let page = pages.iter().find(|(start, _)| head.starts_with(start));
        page.expect("only cases are asked for").1.clone()
    });
    listener.expect("nobody listens there")
}

/// A target whose nth page says `page n`.
fn counting_target() -> PageListener {
    let (address, served) = (free_socket_address().expect("a port is free"), AtomicUsize::new(0));
    let listener = PageListener::start(vec![address], move |_, _| {
        let number = served.fetch_add(1, Ordering::Relaxed);
        ServedPage::new("200 OK", "text/plain; version=0.0.4", &format!("page {number}\n"))
    });
    listener.expect("nobody listens there")
}

/// The numbers of the pages that a storage has got.
fn pages(receiver: &Receiver) -> Vec<f64> {
    let requests = receiver.requests();
    let series = requests.iter().flat_map(|it| &it.series);
    let pages = series.filter(|it| it.label("__name__") == "page").flat_map(|it| &it.samples);
    pages.map(|sample| sample.value).collect()
}

#[test]
#[ignore = "slow"]
fn a_storage_gets_what_prometheus_suite_for_senders_asks_for() {
    let folder = tempfile::tempdir().expect("there is room");
    let (target, receiver) = (suite_target(), Receiver::start());
    let (address, url) = (target.addresses[0], &receiver.url);
    let mut text =
        "global: {scrape_interval: 1s, scrape_timeout: 1s}\nscrape_configs:\n".to_owned();
    for (name, ..) in cases() {
        _ = writeln!(
            text,
            "- {{job_name: {name}, metrics_path: /{name}, convert_classic_histograms_to_nhcb: true, \
             always_scrape_classic_histograms: true, static_configs: [{{targets: ['{address}']}}]}}"
        );
    }
    let only = |action| {
        format!(
            "write_relabel_configs: [{{source_labels: [job], regex: 'rw1/.*', action: {action}}}]"
        )
    };
    _ = writeln!(
        text,
        "remote_write:\n\
         - {{url: '{url}', {VERSION_2}, send_exemplars: true, send_native_histograms: true, {QUEUE}, {}}}\n\
         - {{url: '{url}', metadata_config: {{send_interval: 1s}}, {QUEUE}, {}}}",
        only("drop"),
        only("keep")
    );
    let mut node = Varve::new(folder.path())
        .with_configuration(&text)
        .with_variable("VARVE_LIMITS_LABEL_VALUE_BYTES_MAX", "20000");
    node.start();
    let mut failed = Vec::new();
    let passed = await_for("all cases to hold", TIMEOUT, || {
        failed = cases::failed(&receiver.requests(), now_ms());
        failed.is_empty().then_some(())
    });
    assert!(passed.is_some(), "{failed:#?}\n{}", node.log());
    node.await_that("metadata of 1.0", || {
        let requests = receiver.requests();
        let mut metadata = requests.iter().flat_map(|it| &it.metadata);
        metadata.any(|it| it.metric_family_name == "w1_total")
    });
    let status = node.command_output(&["cluster", "status"]);
    assert!(status.contains("the remote storage "), "{status}");
    node.stop();
}

#[test]
#[ignore = "slow"]
fn a_storage_that_was_away_gets_every_sample_even_if_the_node_dies_meanwhile() {
    let folder = tempfile::tempdir().expect("there is room");
    let (target, receiver) = (counting_target(), Receiver::start());
    let (address, url) = (target.addresses[0], &receiver.url);
    let text = format!(
        "global: {{scrape_interval: 1s, scrape_timeout: 1s}}\n\
         scrape_configs: [{{job_name: pages, static_configs: [{{targets: ['{address}']}}]}}]\n\
         remote_write: [{{name: copy, url: '{url}', {VERSION_2}, {QUEUE}}}]\n"
    );
    let mut node = Varve::new(folder.path()).with_configuration(&text);
    node.start();
    let first = node.await_for("pages to arrive", || {
        let pages = pages(&receiver);
        (pages.len() >= 3).then(|| pages[0])
    });
    receiver.set_away(true);
    await_for("a request in vain", TIMEOUT, || receiver.has_refused().then_some(()));
    let waits = await_for("the status to tell it", TIMEOUT, || {
        let status = node.command_output(&["cluster", "status"]);
        status.contains("server returned HTTP status 503").then_some(status)
    });
    assert!(waits.is_some_and(|status| status.contains("the remote storage copy ")));
    node.kill();
    node.start();
    node.stop();
    node.start();
    receiver.set_away(false);
    let client = node.client();
    let mut lacking = Vec::new();
    let whole = await_for("all that is stored to arrive", TIMEOUT, || {
        let stored = client.matrix("page[1h]", now_ms()).ok()?.pop()?.values;
        let stored = stored.iter().filter_map(|(_, value)| value.parse::<f64>().ok());
        let arrived = pages(&receiver);
        lacking = stored.filter(|page| *page >= first && !arrived.contains(page)).collect();
        // The newest ones are on their way.
        (lacking.len() <= 2).then_some(())
    });
    assert!(whole.is_some(), "{lacking:?} are lacking:\n{}", node.log());
    node.stop();
}

#[test]
fn another_cluster_gets_a_copy_and_a_cluster_takes_none_from_itself() {
    let folder = tempfile::tempdir().expect("there is room");
    let [one, other] = ["one", "other"].map(|name| Varve::new(&folder.path().join(name)));
    let target = counting_target();
    let address = target.addresses[0];
    let text = format!(
        "global: {{scrape_interval: 1s, scrape_timeout: 1s, external_labels: {{from: one}}}}\n\
         scrape_configs: [{{job_name: pages, static_configs: [{{targets: ['{address}']}}]}}]\n\
         remote_write:\n\
         - {{url: '{}/api/v1/write', {VERSION_2}, {QUEUE}}}\n\
         - {{url: '{}/api/v1/write', {QUEUE}}}\n",
        other.url(),
        one.url()
    );
    let (mut one, mut other) = (one.with_configuration(&text), other);
    other.start();
    one.start();
    let client = other.client();
    let copy = await_for("the copy", TIMEOUT, || {
        client.vector("page{from=\"one\"}", now_ms()).ok()?.pop()
    });
    assert!(copy.is_some(), "{}\n{}", one.log(), other.log());
    one.await_log("this cluster has forwarded the request itself");
    let own = one.client().vector("page{from=\"one\"}", now_ms()).expect("it answers");
    assert!(own.is_empty(), "{own:?}");
    one.stop();
    other.stop();
}

#[test]
#[ignore = "needs zstd"]
fn a_node_upgraded_from_0_1_0_forwards_once_that_is_enabled() {
    let folder = tempfile::tempdir().expect("there is room");
    let receiver = Receiver::start();
    let text = format!("remote_write: [{{url: '{}', {VERSION_2}, {QUEUE}}}]\n", receiver.url);
    let mut node = Varve::new(folder.path()).with_configuration(&text);
    node.data = earlier::unpack(earlier::V0_1_0, "single.tar.zst", folder.path());
    node.start();
    node.await_that("the status to name the command", || {
        node.command_output(&["cluster", "status"]).contains(ENABLE)
    });
    assert!(receiver.requests().is_empty(), "nobody has asked for that");
    let said = node.command_output(&["cluster", "enable", "forwarding"]);
    assert!(said.contains("samples are forwarded to "), "{said}");
    node.stop();
}

#[test]
#[ignore = "needs zstd"]
fn a_node_upgraded_from_0_2_0_forwards_at_once() {
    let folder = tempfile::tempdir().expect("there is room");
    let (target, receiver) = (counting_target(), Receiver::start());
    let (address, url) = (target.addresses[0], &receiver.url);
    let text = format!(
        "global: {{scrape_interval: 1s, scrape_timeout: 1s}}\n\
         scrape_configs: [{{job_name: pages, static_configs: [{{targets: ['{address}']}}]}}]\n\
         remote_write: [{{name: copy, url: '{url}', {VERSION_2}, {QUEUE}}}]\n"
    );
    let mut node = Varve::new(folder.path()).with_configuration(&text);
    node.data = earlier::unpack(earlier::V0_2_0, "single.tar.zst", folder.path());
    node.start();
    node.await_for("a page to arrive", || pages(&receiver).pop());
    let status = node.command_output(&["cluster", "status"]);
    assert!(status.contains("1 node") && !status.contains(ENABLE), "{status}");
    node.stop();
}
