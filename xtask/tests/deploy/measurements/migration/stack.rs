//! The cluster before the migration: the stack's release, a team's targets, and Prometheus.
//!
//! The stack's pods do not run, so this module does the work of its operator and its hooks.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use testkit::installed::installed;
use testkit::listener::{PageListener, ServedPage};
use testkit::process::Process;

use crate::control_plane::Api;
use crate::kubelet::NODES;
use crate::measurements::objects::collection;
use crate::network::HOST;
use crate::{list, yaml};

/// The prefix of the names of the stack's objects.
pub(super) const NAME: &str = "stack-kube-prometheus-stac";

/// Sends `Watchdog` to a webhook, and keeps the stack's inhibition rules.
const VALUES: &str = "
prometheusOperator: {admissionWebhooks: {enabled: false}}
alertmanager:
  config:
    route:
      routes: [{matchers: [alertname = Watchdog], receiver: heartbeat, group_interval: 30s, repeat_interval: 20s}]
    receivers: [{name: 'null'}, {name: heartbeat, webhook_configs: [{url: 'http://10.1.0.1:8090/'}]}]
";

/// The targets of `objects.yaml`, with the operator's labels.
const PROMETHEUS_YML: &str = "
global:
  scrape_interval: 10s
  external_labels: {prometheus: monitoring/stack, prometheus_replica: prometheus-stack-0}
scrape_configs:
  - job_name: app
    static_configs:
      - targets: ['10.1.0.1:8080']
        labels: {namespace: shop, service: app, pod: app, container: app, endpoint: metrics}
  - {job_name: scrapeConfig/monitoring/trusted, http_sd_configs: [{url: 'http://10.1.0.1:8080/targets'}]}
  - {job_name: scrapeConfig/shop/untrusted, static_configs: [{targets: ['10.1.0.1:8082']}]}
";

pub(super) fn install(api: &Api) {
    upgrade(api, "");
    let ca = fs::read_to_string(api.directory.join("ca.crt")).unwrap();
    let secret =
        json!({"metadata": {"name": format!("{NAME}-admission")}, "stringData": {"ca": ca}});
    api.send("POST", "/api/v1/namespaces/monitoring/secrets", &secret);
    for object in include_str!("objects.yaml").split("\n---\n") {
        api.apply(&yaml(object));
    }
    let status = json!({"phase": "Running", "podIP": HOST, "conditions": [{"type": "Ready", "status": "True"}]});
    api.send("PATCH", "/api/v1/namespaces/shop/pods/app/status", &json!({"status": status}));
}

pub(super) fn upgrade(api: &Api, values: &str) {
    let chart = installed("VARVE_STACK_CHART");
    api.helm(&["upgrade", "--install", "stack", chart.to_str().unwrap()], &[VALUES, values])
        .unwrap();
}

/// Serves the three targets, each with its own digit of the sum, and HTTP discovery.
pub(super) fn start_targets() -> PageListener {
    let respond = |target: usize, request: &str| {
        if request.starts_with("GET /targets") {
            return ServedPage::new(
                "200 OK",
                "application/json",
                r#"[{"targets": ["10.1.0.1:8081"]}]"#,
            );
        }
        let page = format!("app_queue {}\n", [1, 10, 100][target]);
        ServedPage::new("200 OK", "text/plain; version=0.0.4", &page)
    };
    PageListener::start((8080..=8082).map(|port| (HOST, port).into()).collect(), respond).unwrap()
}

/// Starts Prometheus at the address that the guide forwards. Its kubelet jobs follow the stack's ServiceMonitor.
pub(super) fn start_prometheus(api: &Api) -> Process {
    let account = format!("/api/v1/namespaces/monitoring/serviceaccounts/{NAME}-prometheus/token");
    let token = api.create(&account, "spec: {}")["status"]["token"].take();
    let monitor =
        api.get(&format!("{}/{NAME}-kubelet", collection("monitoring", "ServiceMonitor")));
    let jobs = list(&monitor["spec"]["endpoints"]).iter().map(|it| kubelet_job(it, &token));
    let mut config = yaml(PROMETHEUS_YML);
    config["scrape_configs"].as_array_mut().unwrap().extend(jobs);
    fs::write(api.directory.join("prometheus.yml"), config.to_string()).unwrap();
    let mut command = Command::new(installed("VARVE_PROMETHEUS"));
    command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]);
    Process::start(command.current_dir(&api.directory), &api.directory.join("logs/prometheus"))
        .unwrap()
}

fn kubelet_job(endpoint: &Value, token: &Value) -> Value {
    let path = endpoint["path"].as_str().unwrap_or("/metrics");
    let targets = NODES.map(|(node, _)| {
        json!({"targets": [format!("{HOST}:10250")], "labels": {
            "job": "kubelet", "namespace": "kube-system", "service": format!("{NAME}-kubelet"),
            "endpoint": endpoint["port"], "node": node, "metrics_path": path,
        }})
    });
    let drops = endpoint["metricRelabelings"].to_string().replace("sourceLabels", "source_labels");
    json!({
        "job_name": path, "metrics_path": path, "scheme": "https", "honor_labels": endpoint["honorLabels"],
        "authorization": {"credentials": token}, "tls_config": {"ca_file": "ca.crt"},
        "static_configs": targets, "metric_relabel_configs": yaml(&drops),
    })
}
