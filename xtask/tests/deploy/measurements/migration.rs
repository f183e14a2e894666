//! Follows the guide for migrating from kube-prometheus-stack, with the stack's own chart and the values in the guide's text.

#[path = "migration/stack.rs"]
mod stack;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use testkit::clock::{Stopwatch, now_ms};
use testkit::command::{program, succeed, varve};
use testkit::listener::{PageListener, ServedPage, body};
use testkit::query::{NO_CACHE, QueryClient, seconds};
use testkit::wait::{TIMEOUT, eventually};

use crate::kubelet::NODES;
use crate::kubernetes::cluster::{Cluster, data, with_cluster};
use crate::network::HOST;
use crate::{CHART, list, migration_guide, text, yaml};

const SUMS: [(&str, usize); 4] = [
    ("sum(app_queue)", 111),
    ("sum(kubelet_running_pods)", 7 * NODES.len()),
    ("sum(container_memory_working_set_bytes)", 1024 * NODES.len()),
    ("sum(prober_probe_total)", NODES.len()),
];

const IMAGE: &str = "image: {repository: varve}";
/// A shared volume stands in for the guide's bucket.
const ARCHIVE: &str = "
archive: {url: /mnt/archive}
extraVolumes: [{name: archive, persistentVolumeClaim: {claimName: archive}}]
extraVolumeMounts: [{name: archive, mountPath: /mnt/archive}]
";

const WATCH: Duration = Duration::from_secs(600);
/// Three of the route's intervals.
const GAP_MAX: Duration = Duration::from_secs(90);

#[test]
#[ignore = "needs kube-prometheus-stack"]
fn watchdog_keeps_arriving_and_no_sum_changes() {
    with_cluster(|cluster| {
        let [beside, importing, switched] = &migration_guide("yaml")[..] else {
            panic!("the guide has other values")
        };
        let _targets = stack::start_targets();
        let (_webhook, notifications) = start_webhook();
        stack::install(&cluster.api);
        let prometheus = stack::start_prometheus(&cluster.api);
        let history_ms = await_sums("http://127.0.0.1:9090");

        cluster.deploy(&[beside, IMAGE]);
        let installed_ms = await_sums(&cluster.url("querier"));
        check(cluster, "step 1", installed_ms);

        let flags = ["--wait", "--wait-for-jobs"];
        cluster.upgrade(CHART, &flags, &[beside, IMAGE, importing, ARCHIVE]).unwrap();
        import(cluster);
        check(cluster, "step 2", history_ms);

        cluster.deploy(&[beside, IMAGE, importing, ARCHIVE, &alertmanager_values(cluster)]);
        assert_eq!(notifications.recv_timeout(TIMEOUT).unwrap(), "Watchdog firing");
        check(cluster, "step 3", history_ms);

        stack::upgrade(&cluster.api, switched);
        drop(prometheus);
        cluster
            .api
            .delete(&format!("/api/v1/namespaces/monitoring/secrets/{}-admission", stack::NAME));
        check_data_sources(cluster);
        watch(&notifications);
        check(cluster, "step 4", history_ms);
    });
}

/// Reports the alert and status of each notification.
fn start_webhook() -> (PageListener, Receiver<String>) {
    let (sender, receiver) = mpsc::channel();
    let listener = PageListener::start(vec![(HOST, 8090).into()], move |_, request| {
        let message: Value = serde_json::from_str(body(request)).unwrap();
        let name = text(&message["commonLabels"]["alertname"]);
        sender.send(format!("{name} {}", text(&message["status"]))).ok();
        ServedPage::new("200 OK", "text/plain", "")
    });
    (listener.unwrap(), receiver)
}

fn watch(notifications: &Receiver<String>) {
    let switched = Stopwatch::start();
    let mut times = Vec::new();
    while switched.elapsed() < WATCH {
        assert_eq!(
            notifications.recv_timeout(GAP_MAX).as_deref(),
            Ok("Watchdog firing"),
            "after {times:?}"
        );
        times.push(switched.elapsed().as_secs());
    }
    println!("Watchdog arrived at these seconds after the switch: {times:?}");
}

/// Waits until all targets have been scraped, and returns that time.
fn await_sums(url: &str) -> i64 {
    eventually("the sums", || {
        let time_ms = now_ms();
        let differences = differences(url, time_ms);
        differences.is_empty().then_some(time_ms).ok_or_else(|| differences.join("\n"))
    })
}

/// Describes the sums that are wrong or missing in any second since `start_ms`.
fn differences(url: &str, start_ms: i64) -> Vec<String> {
    let end_ms = now_ms();
    let steps = (start_ms..=end_ms).step_by(1000).count();
    let [start, end] = [start_ms, end_ms].map(seconds);
    let difference = |(query, expected): &(&str, usize)| {
        let params = [("query", *query), ("start", &start), ("end", &end), ("step", "1"), NO_CACHE];
        let result = data(url, "/api/v1/query_range", &params).unwrap_or_else(Value::from);
        let points = list(&result["result"][0]["values"]);
        let right = points.iter().filter(|it| text(&it[1]).parse() == Ok(*expected)).count();
        (right != steps)
            .then(|| format!("{query} is {expected} in {right} of {steps} steps: {result}"))
    };
    SUMS.iter().filter_map(difference).collect()
}

/// Checks the sums since `start_ms`, the objects and the rules, and prints the alerts.
fn check(cluster: &Cluster, step: &str, start_ms: i64) {
    let querier = cluster.url("querier");
    assert_eq!(differences(&querier, start_ms), [""; 0], "{step}");
    println!("{step}: the sums are right for {} seconds", (now_ms() - start_ms) / 1000);
    for component in ["gateway", "ruler"] {
        eventually("active objects", || {
            let status = data(&cluster.url(component), "/api/v1/status/kubernetes", &[])?;
            let states =
                BTreeSet::from_iter(list(&status["objects"]).iter().map(|it| text(&it["state"])));
            (states == ["active"].into()).then_some(()).ok_or_else(|| status.to_string())
        });
    }
    eventually("healthy rules", || {
        let response = data(&querier, "/api/v1/rules", &[])?;
        let mut rules = list(&response["groups"]).iter().flat_map(|it| list(&it["rules"]));
        rules.find(|it| it["health"] == "err").map_or(Ok(()), |rule| Err(rule.to_string()))
    });
    let ages = [("query", "time() - timestamp(up{job='varve'}) and up == 0"), NO_CACHE];
    let failed = data(&querier, "/api/v1/query", &ages).unwrap();
    for series in list(&failed["result"]) {
        println!(
            "  {} failed its last scrape {} s ago",
            series["metric"]["pod"], series["value"][1]
        );
    }
    for state in ["pending", "firing"] {
        let query = format!("last_over_time(ALERTS{{alertstate='{state}'}}[1h])");
        let alerts = data(&querier, "/api/v1/query", &[("query", &query), NO_CACHE]).unwrap();
        let names = BTreeSet::from_iter(
            list(&alerts["result"]).iter().map(|it| text(&it["metric"]["alertname"])),
        );
        println!("  {state} so far: {names:?}");
        assert!(state == "pending" || !names.iter().any(|it| it.starts_with("Varve")), "{alerts}");
    }
}

/// Runs the guide's command, with a querier in place of the forwarded port.
fn import(cluster: &Cluster) {
    let blocks = migration_guide("sh");
    let (_, arguments) = blocks.iter().find_map(|it| it.split_once("varve import")).unwrap();
    let arguments = arguments.replace("http://127.0.0.1:9009", &cluster.url("querier"));
    let script = format!("\"$0\" import {arguments}");
    print!("{}", succeed(Command::new("sh").args(["-c", &script]).arg(program())));
}

/// Without AlertmanagerConfig objects, the operator generates the configuration that is in the stack's Secret.
fn alertmanager_values(cluster: &Cluster) -> String {
    let secret = &cluster.secrets()[&format!("alertmanager-{}-alertmanager", stack::NAME)];
    let config = BASE64_STANDARD.decode(text(&secret["data"]["alertmanager.yaml"])).unwrap();
    let config = String::from_utf8(config).unwrap();
    assert!(config.contains("InfoInhibitor"), "{config}");
    let file = cluster.api.directory.join("alertmanager.yml");
    fs::write(&file, &config).unwrap();
    print!("{}", varve(&["check", "alertmanager-config", file.to_str().unwrap()]));
    json!({"alertmanagerYml": config}).to_string()
}

/// Both data sources that the stack gives Grafana must know `Watchdog`.
fn check_data_sources(cluster: &Cluster) {
    let path =
        format!("/api/v1/namespaces/monitoring/configmaps/{}-grafana-datasource", stack::NAME);
    let file = yaml(text(&cluster.api.get(&path)["data"]["datasource.yaml"]));
    for (kind, component, path) in
        [("prometheus", "querier", "/api/v1/alerts"), ("alertmanager", "ruler", "/api/v2/alerts")]
    {
        let source = list(&file["datasources"]).iter().find(|it| it["type"] == kind).unwrap();
        let service = format!("http://varve-{component}.monitoring:9009");
        let prefix = text(&source["url"]).strip_prefix(&service).unwrap();
        let client = QueryClient::new(&cluster.url(component));
        let (_, alerts) = client.get(&format!("{prefix}{path}"), &[]).unwrap();
        assert!(alerts.contains("Watchdog"), "{kind}: {alerts}");
    }
}
