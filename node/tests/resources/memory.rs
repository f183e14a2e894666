//! Pages and lists that exceed a limit fail alone, and say so.

use std::fs;

use serde_json::Value as Json;
use testkit::clock::now_ms;
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::process::{memory_bytes, peak_memory_bytes};
use testkit::samples::series;
use testkit::varve::Varve;

use crate::write;

const TEXT: &str = "text/plain; version=0.0.4";

/// Serves each of `pages` at an address of its own, and has `node` scrape them.
fn scraping(node: Varve, pages: Vec<ServedPage>) -> (Varve, PageListener) {
    let addresses = pages.iter().map(|_| free_socket_address().expect("a port is free")).collect();
    let targets = PageListener::start(addresses, move |at, _| pages[at].clone());
    let targets = targets.expect("nobody else listens there");
    let addresses: Vec<_> = targets.addresses.iter().map(ToString::to_string).collect();
    let text = format!(
        "global: {{scrape_interval: 2s}}\nscrape_configs: [{{job_name: pages, static_configs: [{{targets: {addresses:?}}}]}}]"
    );
    (node.with_configuration(&text), targets)
}

/// Health and `lastError` of the target with this position.
fn target_state(node: &Varve, targets: &PageListener, at: usize) -> (String, String) {
    let all = node.json("/api/v1/targets");
    let instance = targets.addresses[at].to_string();
    let mut active = all["activeTargets"].as_array().into_iter().flatten();
    let target = active.find(|target| target["labels"]["instance"] == *instance);
    let text = |key: &str| target.and_then(|it| it[key].as_str()).unwrap_or_default().to_owned();
    (text("health"), text("lastError"))
}

#[test]
#[ignore = "slow"]
fn a_page_that_does_not_fit_fails_its_scrape_within_the_memory_limit() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path());
    node.start();
    let limit_bytes = memory_bytes(node.pid()).expect("it runs") + (160 << 20);
    node.stop();
    let line = format!("m{{l=\"{}\"}} 1\n", "x".repeat(86));
    let page = ServedPage::gzipped("200 OK", TEXT, &line.repeat(1 << 20)).expect("memory takes it");
    let node = node.with_variable("VARVE_INGESTER_MEMORY_LIMIT", &limit_bytes.to_string());
    let (mut node, targets) = scraping(node, vec![page]);
    node.start();
    node.await_that("a scrape", || ["up", "down"].contains(&&*target_state(&node, &targets, 0).0));
    let (health, error) = target_state(&node, &targets, 0);
    assert!(health == "down" && error.contains("--ingester.memory-limit"), "{health}: {error}");
    // The allocator returns the page's memory a moment after the scrape has failed.
    node.await_that("room for a new series", || {
        node.request("POST /api/v1/import/prometheus", "", b"other 1\n").status == 204
    });
    let peak_bytes = peak_memory_bytes(node.pid()).expect("it runs");
    assert!(peak_bytes < limit_bytes, "{peak_bytes} of {limit_bytes} bytes");
}

#[test]
fn a_list_of_series_that_does_not_fit_is_refused() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node =
        Varve::new(folder.path()).with_variable("VARVE_LIMITS_LABEL_VALUE_BYTES_MAX", "1MiB");
    node.start();
    let (agent, long) = (ureq::agent(), "x".repeat(500_000));
    for i in 0..20 {
        let labels = [("__name__", "m"), ("i", &i.to_string()), ("long", &long)];
        write(&agent, &node, vec![series(&labels, [now_ms()])]);
    }
    let list = |node: &Varve| {
        node.client().get("/api/v1/series", &[("match[]", "m")]).expect("the node answers")
    };
    assert_eq!(list(&node).0, 200);
    node.stop();
    let mut node = node.with_variable("VARVE_INGESTER_MEMORY_LIMIT", "1MiB");
    node.start();
    let (status, body) = list(&node);
    assert!(status == 422 && body.contains("--ingester.memory-limit"), "{status}: {body:.300}");
    let few = node.client().data::<Vec<Json>>("/api/v1/series", &[("match[]", "m{i=~\"1.\"}")]);
    assert_eq!(few.expect("a smaller list is answered").len(), 10);
}

#[test]
#[ignore = "slow"]
fn only_the_target_that_lost_series_has_an_error() {
    let folder = tempfile::tempdir().expect("there is room");
    let limits = folder.path().join("limits.yml");
    let text = "overrides: {anonymous: {max_global_series_per_metric: 10}}";
    fs::write(&limits, text).expect("the folder is writable");
    let node = Varve::new(folder.path())
        .with_variable("VARVE_LIMITS_FILE", &limits.display().to_string())
        .with_variable("VARVE_INGESTER_PARTITIONS", "1");
    let many: Vec<_> = (0..50).map(|i| format!("many{{i=\"{i}\"}} 1\n")).collect();
    let long = format!("long{{l=\"{}\"}} 1\n", "x".repeat(300_000));
    let pages = [many.concat(), long].map(|text| ServedPage::new("200 OK", TEXT, &text));
    let (mut node, targets) = scraping(node, pages.into());
    node.start();
    let expected = "40 series of the last scrape were not stored: a metric may have 10 series \
                    (max_global_series_per_metric in --limits.file) (err-varve-series-limit)";
    node.await_that("the error", || target_state(&node, &targets, 0).1 == expected);
    node.await_that("a series beyond the limits of remote write", || {
        node.client().vector("long", now_ms()).is_ok_and(|series| series.len() == 1)
    });
    assert_eq!(target_state(&node, &targets, 1), ("up".to_owned(), String::new()));
    node.stop();
    check_reserve(node);
}

/// A tenant far above its series limit still gets the `up` of a new target, a rule's result over it, and the alert.
fn check_reserve(node: Varve) {
    let dead = free_socket_address().expect("a port is free");
    let config = format!(
        "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: [rules.yml]\n\
         scrape_configs: [{{job_name: dead, static_configs: [{{targets: ['{dead}']}}]}}]"
    );
    let rules = "groups: [{name: g, rules: [{record: down, expr: 'up{job=\"dead\"} == 0'}, {alert: Down, expr: down}]}]";
    let limits = "overrides: {anonymous: {max_global_series_per_user: 1}}";
    for (name, text) in [("prometheus.yml", &*config), ("rules.yml", rules), ("limits.yml", limits)]
    {
        fs::write(node.folder.join(name), text).expect("the folder is writable");
    }
    let limits = node.folder.join("limits.yml").display().to_string();
    let mut node = node.with_variable("VARVE_LIMITS_FILE", &limits);
    node.start();
    let count = |query: &str| node.client().vector(query, now_ms()).map(|series| series.len()).ok();
    node.await_that("the alert", || count("ALERTS{alertname=\"Down\"}") == Some(1));
    assert_eq!(count("scrape_samples_scraped{job=\"dead\"}"), Some(0));
}
