//! The Prometheus Operator's objects in real processes, while the API server changes and fails.

use std::fs;
use std::os::unix::fs::symlink;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use testkit::command::run;
use testkit::kubernetes::KubernetesServer;
use testkit::listener::{PageListener, ServedPage, header};
use testkit::ports::free_socket_address;
use testkit::trio;
use testkit::varve::Varve;
use testkit::wait::await_eq;

const PROBLEM: &str = r#"varve_problem{kind="kubernetes_resources_failing"}"#;
const EXPERIMENTAL: &str = r#"sort_by_label(orders, "pod")"#;
const STATUS: &str = "/api/v1/status/kubernetes";

/// An API server with pods in the namespace `shop`, which are servers on loopback.
struct Site {
    api: KubernetesServer,
    /// For each pod, the `Authorization` header of each scrape.
    scrapes: Arc<Mutex<Vec<Vec<String>>>>,
    pods: PageListener,
}

impl Site {
    fn start(pod_count: usize) -> Self {
        let api = KubernetesServer::start_in_thread();
        let addresses = (0..pod_count).map(|_| free_socket_address().expect("a port is free"));
        let scrapes = Arc::new(Mutex::new(vec![Vec::new(); pod_count]));
        let seen = Arc::clone(&scrapes);
        let pods = PageListener::start(addresses.collect(), move |pod, request| {
            seen.lock()[pod].push(header(request, "authorization").unwrap_or_default().to_owned());
            ServedPage::new("200 OK", "text/plain; version=0.0.4", "orders 1\n")
        });
        let pods = pods.expect("nobody else listens there");
        for (index, address) in pods.addresses.iter().enumerate() {
            let ports = json!([{ "name": "web", "containerPort": address.port() }]);
            let mut pod =
                object(&format!("pod-{index}"), &json!({ "containers": [{ "ports": ports }] }));
            pod["status"] = json!({ "podIP": "127.0.0.1", "phase": "Running" });
            api.put("pods", pod);
        }
        Self { api, scrapes, pods }
    }

    fn configuration(&self) -> String {
        let url = self.api.url();
        format!("global: {{scrape_interval: 1s}}\nkubernetes_resources: {{api_server: '{url}'}}\n")
    }

    fn put_monitor(&self, name: &str, endpoint: &Value) {
        let spec = json!({ "selector": {}, "podMetricsEndpoints": [endpoint] });
        self.api.put("podmonitors", object(name, &spec));
    }

    fn put_rule(&self, expr: &str) {
        let groups = json!([{ "name": "orders", "rules": [{ "record": "total", "expr": expr }] }]);
        self.api.put("prometheusrules", object("orders", &json!({ "groups": groups })));
    }

    fn put_secret(&self, namespace: &str, base64: &str) {
        let metadata = json!({ "namespace": namespace, "name": "login" });
        self.api.put("secrets", json!({ "metadata": metadata, "data": { "token": base64 } }));
    }

    /// Waits until every pod has had `count` more scrapes with this `Authorization` header.
    fn await_scrapes(&self, node: &Varve, count: usize, authorization: &str) {
        self.scrapes.lock().iter_mut().for_each(Vec::clear);
        node.await_that("scrapes of every pod", || {
            let is_done =
                |pod: &Vec<String>| pod.iter().filter(|it| *it == authorization).count() >= count;
            self.scrapes.lock().iter().all(is_done)
        });
    }
}

fn object(name: &str, spec: &Value) -> Value {
    json!({ "metadata": { "namespace": "shop", "name": name }, "spec": spec })
}

/// Waits until the entry of `list` whose `key` is `name` has this state.
fn await_state(node: &Varve, [list, key, name]: [&str; 3], state: &str) {
    await_eq(name, &json!(state), || {
        let status = node.json(STATUS);
        let found = status[list].as_array().into_iter().flatten().find(|it| it[key] == name);
        found.map_or(Value::Null, |it| it["state"].clone())
    });
}

fn await_object(node: &Varve, name: &str, state: &str) {
    await_state(node, ["objects", "name", name], state);
}

fn await_kind(node: &Varve, kind: &str, state: &str) {
    await_state(node, ["kinds", "kind", kind], state);
}

fn await_rule(node: &Varve, expr: &Value) {
    await_eq("the rule", expr, || {
        node.json("/api/v1/rules")["groups"][0]["rules"][0]["query"].clone()
    });
}

#[test]
#[ignore = "slow"]
fn monitors_outlast_a_late_definition_an_invalid_edit_and_a_revoked_permission() {
    let (folder, site) = (tempfile::tempdir().expect("there is room"), Site::start(1));
    site.api.uninstall("podmonitors");
    let mut node = Varve::new(folder.path())
        .with_variable("VARVE_WEB_ENABLE_LIFECYCLE", "true")
        .with_configuration(&site.configuration())
        .started();
    await_kind(&node, "PodMonitor", "not_installed");

    site.put_secret("other", "Zm9yZWlnbg==");
    let credentials = json!({ "credentials": { "name": "login", "key": "token" } });
    site.put_monitor("web", &json!({ "port": "web", "authorization": credentials }));
    site.api.serve("podmonitors");
    await_object(&node, "web", "invalid");
    site.put_secret("shop", "Zmlyc3QtdG9rZW4=");
    site.await_scrapes(&node, 1, "Bearer first-token");

    // A reload reads the Secrets at once, instead of within a minute.
    site.put_secret("shop", "c2Vjb25kLXRva2Vu");
    assert_eq!(node.client().post("/-/reload").expect("it answers").0, 200);
    site.await_scrapes(&node, 1, "Bearer second-token");
    let (code, job) = node.get("/api/v1/scrape_pools/config?scrapePool=podMonitor/shop/web/0");
    assert!(code == 200 && !job.contains("second-token"), "{job}");

    site.put_monitor("web", &json!({ "relabelings": [{ "action": "drop", "regex": "(" }] }));
    site.put_monitor("slow", &json!({ "port": "web", "interval": "soon" }));
    site.api.put("scrapeconfigs", object("static", &json!({})));
    site.put_rule(EXPERIMENTAL);
    for (name, state) in [("web", "outdated"), ("slow", "invalid"), ("static", "unsupported")] {
        await_object(&node, name, state);
    }
    await_object(&node, "orders", "invalid");
    node.await_status("PodMonitor shop/slow");
    let rejected =
        r#"varve_kubernetes_object_rejected{kind="PodMonitor",object_namespace="shop",name="web"}"#;
    assert_eq!((node.own_metric(rejected), node.own_metric(PROBLEM)), (1, 1));

    site.api.forbid("podmonitors");
    site.api.end_watches();
    await_kind(&node, "PodMonitor", "forbidden");
    site.await_scrapes(&node, 2, "Bearer second-token");

    site.api.delete("podmonitors", "shop/web");
    site.api.serve("podmonitors");
    await_eq("no job", &json!([]), || node.json("/api/v1/scrape_pools")["scrapePools"].clone());
    let log = node.log();
    assert!(!log.contains("first-token") && !log.contains("second-token"), "{log}");
    node.stop();
}

#[test]
#[ignore = "slow"]
fn rules_outlast_a_restart_while_the_api_server_is_down() {
    let (folder, site) = (tempfile::tempdir().expect("there is room"), Site::start(1));
    site.put_monitor("web", &json!({ "port": "web" }));
    site.put_rule("sum(orders)");
    let url = site.api.url();
    let configuration = format!(
        "{}scrape_configs: [{{job_name: file, static_configs: [{{targets: ['{}']}}]}}]",
        site.configuration(),
        url.trim_start_matches("http://"),
    );
    let mut node = Varve::new(folder.path()).with_configuration(&configuration).started();
    await_rule(&node, &json!("sum(orders)"));
    site.await_scrapes(&node, 1, "");

    site.api.set_away(true);
    node.stop();
    node.start();
    await_kind(&node, "PrometheusRule", "failing");
    node.await_that("a scrape of the file's job", || {
        node.json("/api/v1/targets")["activeTargets"][0]["health"] == "down"
    });
    await_rule(&node, &json!("sum(orders)"));

    site.put_rule("count(orders)");
    site.api.set_away(false);
    await_rule(&node, &json!("count(orders)"));
    site.await_scrapes(&node, 1, "");
    node.stop();
}

#[test]
#[ignore = "slow"]
fn a_gateway_that_restarts_without_the_api_server_takes_no_targets_from_the_others() {
    let (folder, site) = (tempfile::tempdir().expect("there is room"), Site::start(24));
    site.put_monitor("web", &json!({ "port": "web" }));
    site.put_rule("sum(orders)");
    let file = folder.path().join("prometheus.yml");
    fs::write(&file, site.configuration()).expect("there is room");
    let mut nodes = trio::form(folder.path(), &[("VARVE_CONFIG_FILE", &*file.to_string_lossy())]);
    let owns_targets = |node: &Varve| node.own_metric("varve_scrape_owned_targets") > 0;
    nodes.iter().for_each(|node| node.await_that("a share of the targets", || owns_targets(node)));
    await_rule(&nodes[0], &json!("sum(orders)"));

    site.api.set_away(true);
    nodes[2].stop();
    nodes[2].start();
    // It registers when it reports the problem.
    nodes[2].await_that("the end of its wait", || nodes[2].own_metric(PROBLEM) == 1);
    site.await_scrapes(&nodes[2], 6, "");
    await_object(&nodes[2], "web", "active");
    await_rule(&nodes[2], &json!("sum(orders)"));

    site.api.set_away(false);
    nodes[2].await_that("its share of the targets", || owns_targets(&nodes[2]));
    site.await_scrapes(&nodes[2], 1, "");
}

#[test]
fn the_check_of_a_directory_names_the_invalid_object() {
    let folder = tempfile::tempdir().expect("there is room");
    let rule = |name: &str, expr: &str| {
        let groups = format!("[{{name: g, rules: [{{record: r, expr: '{expr}'}}]}}]");
        let text = format!(
            "kind: PrometheusRule\nmetadata: {{name: {name}}}\nspec: {{groups: {groups}}}\n"
        );
        let path = folder.path().join(format!("{name}.yaml"));
        fs::write(path, text + "---\nkind: Service\n").expect("there is room");
        run(&["check", "manifests", &folder.path().to_string_lossy()])
    };
    let (code, output) = rule("good", "up");
    assert!(code == Some(0) && output.contains("skipped other kinds: Service"), "{output}");
    let (code, output) = rule("bad", "up{");
    assert!(
        code == Some(1) && output.contains("bad.yaml: PrometheusRule default/bad: "),
        "{output}"
    );
    assert!(output.contains("PrometheusRule default/good is valid"), "{output}");
    let (_, output) = rule("new", EXPERIMENTAL);
    assert!(output.contains("new.yaml: PrometheusRule default/new: "), "{output}");
}

#[test]
#[ignore = "slow"]
fn scrape_configs_are_scraped_and_a_missing_permission_spares_the_other_kinds() {
    let folder = tempfile::tempdir().expect("there is room");
    let site = Site::start(1);
    site.put_monitor("web", &json!({ "port": "web" }));
    site.put_secret("shop", "Zmlyc3QtdG9rZW4=");
    let spec = json!({
        "staticConfigs": [{ "targets": [site.pods.addresses[0].to_string()] }],
        "authorization": { "credentials": { "name": "login", "key": "token" } },
    });
    site.api.put("scrapeconfigs", object("static", &spec));
    let spec = json!({ "kubernetesSDConfigs": [{ "role": "Pod" }] });
    site.api.put("scrapeconfigs", object("untrusted", &spec));
    site.api.forbid("scrapeconfigs");
    let configuration =
        site.configuration().replace("api_server", "scrape_config_objects: true, api_server");
    let mut node = Varve::new(folder.path()).with_configuration(&configuration).started();
    await_kind(&node, "ScrapeConfig", "forbidden");
    site.await_scrapes(&node, 1, "");

    site.api.serve("scrapeconfigs");
    site.await_scrapes(&node, 1, "Bearer first-token");
    await_object(&node, "untrusted", "invalid");
    let pools = json!(["podMonitor/shop/web/0", "scrapeConfig/shop/static"]);
    await_eq("the jobs", &pools, || node.json("/api/v1/scrape_pools")["scrapePools"].clone());
    node.stop();
}

#[test]
fn the_check_of_a_gitops_tree_finds_every_object_and_names_the_unchecked_files() {
    let folder = tempfile::tempdir().expect("there is room");
    let root = folder.path().join("apps");
    let write = |name: &str, text: &str| {
        let path = root.join(name);
        fs::create_dir_all(path.parent().expect("it is below the root")).expect("there is room");
        fs::write(path, text).expect("there is room");
    };
    let check = |name: &str, expected_code: i32, expected: &str| {
        let (code, output) = run(&["check", "manifests", &root.join(name).to_string_lossy()]);
        assert!(code == Some(expected_code) && output.contains(expected), "{output}");
    };
    write("chart/Chart.yaml", "name: shop\n");
    write("chart/templates/probe.yaml", "{{- if .Values.on }}\nkind: Probe\n{{- end }}\n");
    write("prod/kustomization.yaml", "---\npatches: [{path: patch.yaml}]\n");
    write("prod/patch.yaml", "kind: Probe\nmetadata: {name: a}\nspec: {interval: 1m}\n");
    symlink(&root, root.join("prod/cycle")).expect("there is room");
    write("service.yaml", "kind: Service\n");
    check("", 1, "found no ServiceMonitor");
    check("service.yaml", 0, "found no ServiceMonitor");
    write("empty.yaml", "");
    check("empty.yaml", 1, "found no ServiceMonitor");
    check("chart/Chart.yaml", 1, "it has no kind");

    let spec = "spec: {staticConfigs: [{targets: [a]}]}";
    write("../base/a.yaml", &format!("kind: ScrapeConfig\nmetadata: {{name: a}}\n{spec}"));
    symlink("../base", root.join("linked")).expect("there is room");
    check("", 0, "ScrapeConfig default/a is valid");
    check("", 0, "probe.yaml: not checked: a Helm template");
    check("", 0, "patch.yaml: not checked: a Kustomize patch");
    let [empty, linked, base] =
        ["chart", "linked", "../base"].map(|name| root.join(name).display().to_string());
    let (code, output) = run(&["check", "manifests", &empty, &linked, &base]);
    assert_eq!((code, output.matches("found no").count()), (Some(0), 1), "{output}");
    assert!(output.contains("chart: found no ServiceMonitor"), "{output}");

    for rest in
        ["spec: {groups: [{name: g, rules: [{alert: A, expr: up ==}]}]}", "specs: {}", "a: ["]
    {
        write("shop/eu/rule.yaml", &format!("kind: PrometheusRule\nmetadata: {{name: a}}\n{rest}"));
        check("", 1, "shop/eu/rule.yaml: ");
    }
}

#[test]
fn the_commands_of_promtool_succeed_with_a_warning_if_there_is_nothing_to_check() {
    let file = tempfile::NamedTempFile::new().expect("there is room");
    fs::write(&file, "tests: [{name: a}]").expect("there is room");
    let path = file.path().to_str().expect("the path is text");
    let commands: [&[&str]; 3] =
        [&["check", "metrics"], &["check", "rules"], &["test", "rules", "--run=b", path]];
    for command in commands {
        let (code, output) = run(command);
        assert!(code == Some(0) && output.contains("nothing to check"), "{command:?}: {output}");
    }
}
