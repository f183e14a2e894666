//! A gateway's memory with 500 monitors over 5,000 pods, and the time until a change of a monitor reaches its targets.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use testkit::api::get;
use testkit::clock::{Stopwatch, pause};
use testkit::listener::{PageListener, ServedPage, header};
use testkit::ports::free_address;
use testkit::process::{cpu_seconds, memory_bytes, peak_memory_bytes};
use testkit::varve::Varve;
use testkit::wait::{await_eq, eventually};

use super::objects::{self, IN_POD, Workload, add_pods, collection, send_all};
use crate::control_plane::Api;
use crate::list;
use crate::network::isolated;

const MONITORS: usize = 500;
const REPLICAS: usize = 10;
const PODS: usize = MONITORS * REPLICAS;
const SERIES_PER_POD: usize = 20;
const CHANGES: usize = 6;
/// Two scrape intervals.
const SETTLING: Duration = Duration::from_secs(60);
const CONFIGURATION: &str = "global: {scrape_interval: 30s}\nkubernetes_resources: {}";

/// Workloads alternate between these kinds. Each comes with the name of its list of endpoints.
const KINDS: [(&str, &str); 2] =
    [("ServiceMonitor", "endpoints"), ("PodMonitor", "podMetricsEndpoints")];

#[test]
fn in_fifty_namespaces() {
    isolated(|directory| measure(directory, 50));
}

/// The worst case: each monitor has to select its pods among all.
#[test]
fn in_one_namespace() {
    isolated(|directory| measure(directory, 1));
}

fn measure(directory: &Path, namespaces: usize) {
    let plane = objects::start(directory);
    let workloads = populate(&plane.api, namespaces);
    let scraped = Arc::new(Mutex::new(BTreeSet::new()));
    let _exporter = exporter(Arc::clone(&scraped));
    let peer = free_address();
    let ingester = Varve::new(&directory.join("ingester")).listening(&peer);
    let ingester =
        ingester.with_variables(&[("VARVE_TARGET", "ingester"), ("VARVE_CLUSTER_PEERS", &peer)]);
    let ingester = ingester.started();
    let gateway = ingester.beside(&directory.join("gateway"), "gateway").with_variables(&IN_POD);
    let watch = Stopwatch::start();
    let gateway = gateway.with_configuration(CONFIGURATION).started();
    await_eq("the scraped pods", &PODS, || scraped.lock().unwrap().len());
    println!("\n{MONITORS} monitors over {PODS} pods; namespaces: {namespaces}");
    println!("from the start until each pod was scraped: {:.0} s", watch.seconds());

    let pid = gateway.pid();
    let memory = |moment: &str| {
        let [now, peak] =
            [memory_bytes(pid), peak_memory_bytes(pid)].map(|it| it.unwrap() / 1_000_000);
        let cpu = cpu_seconds(pid).unwrap();
        println!(
            "{moment}: {now} MB resident, peak {peak} MB (target: 300 MB); {cpu:.1} s of CPU so far"
        );
    };
    pause(SETTLING);
    memory("settled");
    let changes = workloads.iter().zip(KINDS.iter().cycle()).take(CHANGES);
    let times = changes.map(|(workload, kind)| change(&plane.api, &gateway, workload, *kind));
    println!("a change takes effect within {:.1?} s (target: 10 s)", Vec::from_iter(times));
    memory("after the changes");
    await_eq("the targets that are up", &PODS, || {
        let targets = get(&gateway.url(), "/api/v1/targets", &[("state", "active")]);
        list(&targets["activeTargets"]).iter().filter(|it| it["health"] == "up").count()
    });
    memory("after listing the targets");
}

fn endpoints(revision: &str) -> Value {
    json!([{
        "port": "metrics",
        "relabelings": [{"targetLabel": "revision", "replacement": revision}],
        "metricRelabelings": [{"action": "drop", "sourceLabels": ["__name__"], "regex": "go_gc_.*"}],
    }])
}

/// The seconds from before a monitor is patched until all its targets have the new label.
fn change(api: &Api, gateway: &Varve, workload: &Workload, (kind, key): (&str, &str)) -> f64 {
    let Workload { namespace, name, .. } = workload;
    let pool = format!("{}{}/{namespace}/{name}/0", kind[..1].to_lowercase(), &kind[1..]);
    let watch = Stopwatch::start();
    let path = format!("{}/{name}", collection(namespace, kind));
    api.send("PATCH", &path, &json!({"spec": {key: endpoints("new")}}));
    await_eq(&pool, &REPLICAS, || {
        let targets =
            get(&gateway.url(), "/api/v1/targets", &[("state", "active"), ("scrapePool", &pool)]);
        list(&targets["activeTargets"])
            .iter()
            .filter(|it| it["labels"]["revision"] == "new")
            .count()
    });
    watch.seconds()
}

/// Each workload has a Service and a monitor.
fn populate(api: &Api, namespaces: usize) -> Vec<Workload> {
    for kind in ["ServiceMonitor", "PodMonitor", "Probe", "PrometheusRule"] {
        api.define(kind);
        eventually("the definition", || api.curl(&[], &[&collection("default", kind)]));
    }
    for number in 0..namespaces {
        api.create("/api/v1/namespaces", &format!("metadata: {{name: team-{number}}}"));
    }
    let workloads = Vec::from_iter((0..MONITORS).map(|number| Workload {
        namespace: format!("team-{}", number / KINDS.len() % namespaces),
        name: format!("app-{number}"),
        labels: json!({
            "app.kubernetes.io/name": format!("app-{number}"), "app.kubernetes.io/instance": "production",
            "app.kubernetes.io/version": "1.24.3", "app.kubernetes.io/component": "server",
            "app.kubernetes.io/managed-by": "Helm", "helm.sh/chart": "app-3.2.1", "pod-template-hash": "7c9d8f6b54",
        }),
        ports: json!([{"name": "http", "containerPort": 8080}, {"name": "metrics", "containerPort": 9100}]),
    }));
    add_pods(api, &workloads, REPLICAS);
    let mut objects = Vec::new();
    for (workload, (kind, key)) in workloads.iter().zip(KINDS.into_iter().cycle()) {
        let Workload { namespace, name, labels, .. } = workload;
        let metadata = json!({"name": name, "labels": labels});
        let selector =
            json!({"app.kubernetes.io/name": name, "app.kubernetes.io/instance": "production"});
        let ports = json!([{"name": "http", "port": 8080}, {"name": "metrics", "port": 9100}]);
        let service = json!({"metadata": metadata, "spec": {"clusterIP": "None", "selector": selector, "ports": ports}});
        let spec = json!({"selector": {"matchLabels": selector}, key: endpoints("old")});
        let monitor = json!({"apiVersion": "monitoring.coreos.com/v1", "kind": kind, "metadata": metadata, "spec": spec});
        objects.push((format!("/api/v1/namespaces/{namespace}/services"), service));
        objects.push((collection(namespace, kind), monitor));
    }
    send_all(api, "POST", &objects);
    await_eq("the EndpointSlices", &true, || {
        pause(Duration::from_secs(2));
        let slices = api.items("/apis/discovery.k8s.io/v1/endpointslices");
        // One endpoint is the API server.
        slices.iter().map(|it| list(&it["endpoints"]).len()).sum::<usize>() > PODS
    });
    workloads
}

/// Responds for all pods, and records their addresses.
fn exporter(scraped: Arc<Mutex<BTreeSet<String>>>) -> PageListener {
    let lines =
        (0..SERIES_PER_POD).map(|number| format!("requests_total{{handler=\"/{number}\"}} 1\n"));
    let page = ServedPage::new("200 OK", "text/plain; version=0.0.4", &String::from_iter(lines));
    let respond = move |_, request: &str| {
        scraped.lock().unwrap().extend(header(request, "host").map(str::to_owned));
        page.clone()
    };
    PageListener::start(vec![(Ipv4Addr::UNSPECIFIED, 9100).into()], respond).unwrap()
}
