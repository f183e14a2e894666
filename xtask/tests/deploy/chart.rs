//! What `helm template` renders from a values file.

#[path = "chart/access.rs"]
mod access;
#[path = "chart/dependency.rs"]
mod dependency;
#[path = "chart/jobs.rs"]
mod jobs;
#[path = "chart/migration.rs"]
mod migration;
#[path = "chart/workloads.rs"]
mod workloads;

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use testkit::command::succeed;
use testkit::installed::installed;

use crate::{CHART, helm, list, text, yaml};

const COMPONENTS: [&str; 4] = ["ingester", "gateway", "querier", "ruler"];

struct Release(Vec<Value>);

impl Release {
    fn render(values: &str) -> Self {
        Self::parse(&helm(&["template"], values))
    }

    fn parse(manifests: &str) -> Self {
        Self(manifests.split("\n---\n").map(yaml).collect())
    }

    /// Renders a copy of the chart in which `lookup` finds the objects in `cluster`, by kind and name.
    fn render_in(cluster: &str, values: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (chart, file) = (directory.path().join("chart"), directory.path().join("values.yaml"));
        succeed(Command::new("cp").args(["-RL", CHART]).arg(&chart));
        fs::write(chart.join("cluster.yaml"), cluster).unwrap();
        let replace = r#"s/lookup "[^"]*" ("[^"]*") [^ ]* (\$[a-z]*)/dig \1 \2 dict (fromYaml ($.Files.Get "cluster.yaml"))/"#;
        for entry in fs::read_dir(chart.join("templates")).unwrap() {
            succeed(Command::new("sed").args(["-Ei", replace]).arg(entry.unwrap().path()));
        }
        fs::write(&file, values).unwrap();
        let mut helm = Command::new(installed("VARVE_HELM"));
        Self::parse(&succeed(helm.args(["template", "varve"]).arg(&chart).arg("-f").arg(&file)))
    }

    fn all(&self, kind: &str) -> Vec<&Value> {
        self.0.iter().filter(|it| it["kind"] == kind).collect()
    }

    /// The sorted names of the objects of a kind.
    fn names(&self, kind: &str) -> Vec<&str> {
        let mut names: Vec<_> =
            self.all(kind).into_iter().map(|it| text(&it["metadata"]["name"])).collect();
        names.sort_unstable();
        names
    }

    fn batch_job(&self, component: &str) -> Option<&Value> {
        let mut jobs = self.all("Job").into_iter();
        jobs.find(|it| it["metadata"]["labels"]["app.kubernetes.io/component"] == component)
    }

    fn object(&self, kind: &str, name: &str) -> &Value {
        self.0.iter().find(|it| it["kind"] == kind && it["metadata"]["name"] == name).unwrap()
    }

    fn pod(&self, component: &str) -> &Value {
        let kind = if component == "ingester" { "StatefulSet" } else { "Deployment" };
        &self.object(kind, &format!("varve-{component}"))["spec"]["template"]
    }

    fn container(&self, component: &str) -> &Value {
        &self.pod(component)["spec"]["containers"][0]
    }

    /// All values of a variable, so that duplicates show.
    fn env(&self, component: &str, name: &str) -> Vec<&str> {
        let all = list(&self.container(component)["env"]).iter();
        all.filter(|it| it["name"] == name).map(|it| text(&it["value"])).collect()
    }

    /// The keys that the manifests report as ignored.
    fn ignored_keys(&self) -> Vec<&str> {
        let annotations = &self.object("ConfigMap", "varve-rules")["metadata"]["annotations"];
        text(&annotations["varve/warnings"]).lines().filter_map(|it| it.split(' ').nth(1)).collect()
    }

    fn prometheus_yml(&self) -> &str {
        text(&self.object("ConfigMap", "varve")["data"]["prometheus.yml"])
    }

    fn job(&self, name: &str) -> Value {
        let config = yaml(self.prometheus_yml());
        list(&config["scrape_configs"]).iter().find(|it| it["job_name"] == name).unwrap().clone()
    }

    /// The service of the longest Ingress path that matches.
    fn backend(&self, path: &str) -> &str {
        let rules = list(&self.object("Ingress", "varve")["spec"]["rules"][0]["http"]["paths"]);
        let matching = rules.iter().filter(|rule| {
            let rest = path.strip_prefix(text(&rule["path"]).trim_end_matches('/'));
            rest.is_some_and(|it| {
                it.is_empty() || (rule["pathType"] == "Prefix" && it.starts_with('/'))
            })
        });
        text(
            &matching.max_by_key(|rule| text(&rule["path"]).len()).unwrap()["backend"]["service"]["name"],
        )
    }
}

#[test]
#[ignore = "needs helm"]
fn the_plain_manifests_are_the_chart_with_its_defaults() {
    let is_current =
        helm(&["template"], "") == fs::read_to_string("../deploy/kubernetes/varve.yaml").unwrap();
    assert!(is_current, "regenerate varve.yaml as deploy/kubernetes/README.md describes");
}

#[test]
#[ignore = "needs helm"]
fn nobody_is_notified_by_default() {
    let release = Release::render("");
    let config = yaml(text(&release.object("ConfigMap", "varve")["data"]["alertmanager.yml"]));
    assert_eq!(config["receivers"], json!([{"name": "nobody"}]));
    assert_eq!(yaml(release.prometheus_yml()).get("alerting"), None);
}

#[test]
#[ignore = "needs helm"]
fn ingesters_share_a_node_only_if_that_is_allowed() {
    let release = Release::render("");
    let selector = &release.object("StatefulSet", "varve-ingester")["spec"]["selector"];
    let rules = &release.pod("ingester")["spec"]["affinity"]["podAntiAffinity"];
    assert_eq!(
        rules["requiredDuringSchedulingIgnoredDuringExecution"],
        json!([{"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}])
    );
    let shared = Release::render("ingester: {allowSharedNodes: true}");
    assert_eq!(shared.pod("ingester")["spec"]["affinity"], Value::Null);
}

#[test]
#[ignore = "needs helm"]
fn senders_are_pinned_to_gateways_only_on_request() {
    for (values, expected) in [
        ("gateway: {replicas: 20}", "None"),
        ("gateway: {sessionAffinity: null}", "None"),
        ("gateway: {sessionAffinity: ClientIP}", "ClientIP"),
    ] {
        let release = Release::render(values);
        let affinity = |name: &str| &release.object("Service", name)["spec"]["sessionAffinity"];
        assert_eq!(text(affinity("varve-gateway")), expected, "{values}");
        assert_eq!(affinity("varve-querier"), &Value::Null);
    }
}

/// `helm upgrade --reuse-values` does not add the defaults of newer values. A null removes a default, too.
#[test]
#[ignore = "needs helm"]
fn values_that_an_earlier_release_lacks_have_their_defaults() {
    let absent = "{ingester: {allowSharedNodes: null, imageTag: null, quorumGuard: null, drainTimeoutSeconds: null}, \
        web: {client: null}, env: null, trial: null, backup: null, restore: null, kubernetesResources: null, kubelet: null, \
        serviceMonitor: null, certificates: {generate: null}, serviceAccount: {perRole: null, existingName: null}, \
        networkPolicy: {scrapers: null}, annotatedPods: null, generalRules: null, \
        gateway: {autoscaling: null}, querier: {autoscaling: null}, affinity: null, priorityClassName: null, \
        podSecurityContext: null, securityContext: null, extraContainers: null, \
        podLabels: null, podAnnotations: null, extraVolumes: null, extraVolumeMounts: null}";
    assert_eq!(Release::render(absent).0, Release::render("").0);
}

#[test]
#[ignore = "needs helm"]
fn values_that_cannot_work_are_rejected_with_a_remedy() {
    for (release, value, expected) in [
        (&*"a".repeat(38), "env={}", "use a shorter release name"),
        ("varve", "image.tag=1.10", "put it in quotes"),
        ("varve", "image.tag=2.0", "put it in quotes"),
        ("varve", r#"web.scheme="HTTPS""#, "needs web.secret"),
        ("varve", r#"externalUrl="varve.example""#, "must start with http"),
        ("varve", r#"extraVolumes=[{"name":"rules"}]"#, "the chart uses the name rules"),
        ("varve", r#"ingress={"enabled":true,"tls":[{"secretName":"a"}]}"#, "ingress.tlsSecret"),
        ("varve", r#"kubernetesResources.secrets.monitoring=["*"]"#, "list the names"),
        ("varve", r#"kubernetesResources.selector="a: b""#, "does not match pattern"),
        ("varve", r#"kubernetesResources.namespaceSelector="a: b""#, "does not match pattern"),
        ("varve", "restore.enabled=true", "restore needs archive.url"),
        ("varve", r#"restore.from="s3://a""#, "needs restore.enabled"),
        (
            "varve",
            "kubelet.enabled=true,discovery.clusterWide=false",
            "needs discovery.clusterWide",
        ),
        ("varve", r#"trial=true,prometheusYml="{global: {}}""#, "in block style"),
        ("varve", r#"trial=true,prometheusYml="scrape_config_files: [a]""#, "add kubelet.yml"),
        ("varve", r#"ruler.serviceAccountAnnotations.a="b""#, "needs serviceAccount.perRole"),
        ("varve", "ingester.autoscaling.enabled=true", "autoscaling"),
    ] {
        let mut helm = Command::new(installed("VARVE_HELM"));
        helm.args(["template", release, CHART, "--namespace=monitoring", "--set-json", value]);
        let output = helm.output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{value}: {error}");
    }
}

#[test]
#[ignore = "needs helm"]
fn notes_and_manifests_warn_about_exactly_the_keys_that_are_ignored() {
    let values = "{discovery: {clusterwide: false}, image: {digest: a}, ingress: {hosts: [a]}, querier: {storage: 1Gi}}";
    let notes = helm(&["install", "--dry-run=client", "--kubeconfig=/dev/null"], values);
    let keys: Vec<_> =
        notes.lines().filter_map(|it| it.strip_prefix("WARNING: ")?.split(' ').next()).collect();
    assert_eq!(keys, ["discovery.clusterwide", "image.digest", "ingress.hosts", "querier.storage"]);
    assert_eq!(Release::render(values).ignored_keys(), keys);
    let release = Release::render("kubernetesResources: {scrapeConfigObjects: true}");
    assert_eq!(release.ignored_keys(), ["kubernetesResources.scrapeConfigObjects"]);
}

#[test]
#[ignore = "needs helm"]
fn a_null_in_env_is_ignored() {
    let url = "externalUrl: http://a/x";
    let nulls = "env: {VARVE_LOG_LEVEL: null, VARVE_WEB_ROUTE_PREFIX: null, VARVE_WEB_LISTEN_ADDRESS: null}";
    assert_eq!(Release::render(&format!("{url}\n{nulls}")).0, Release::render(url).0);
}

#[test]
#[ignore = "needs helm"]
fn numbers_are_rendered_in_full() {
    let release = Release::render(
        "{env: {A: 5000000, B: 107374182400, C: 0.25, D: 0, E: false, F: 30d}, image: {tag: 20260101}}",
    );
    let values = ["A", "B", "C", "D", "E", "F"].map(|name| release.env("gateway", name)).concat();
    assert_eq!(values, ["5000000", "107374182400", "0.25", "0", "false", "30d"]);
    assert_eq!(release.container("gateway")["image"], "varve:20260101");
}

#[test]
#[ignore = "needs helm"]
fn env_replaces_the_variables_of_the_chart_and_ports_follow() {
    let release = Release::render(
        "env: {VARVE_WEB_LISTEN_ADDRESS: '[::]:8080', VARVE_CLUSTER_LISTEN_ADDRESS: ':8095', VARVE_CLUSTER_ZONE: a, \
         VARVE_CONFIG_AUTO_RELOAD: false, KEY: {valueFrom: {secretKeyRef: {name: s, key: k}}}}",
    );
    let from_secret = yaml("{name: KEY, valueFrom: {secretKeyRef: {name: s, key: k}}}");
    for component in COMPONENTS {
        assert_eq!(release.env(component, "VARVE_WEB_LISTEN_ADDRESS"), ["[::]:8080"]);
        assert_eq!(release.env(component, "VARVE_CLUSTER_ZONE"), ["a"]);
        assert_eq!(release.env(component, "VARVE_CONFIG_AUTO_RELOAD"), ["false"]);
        let container = release.container(component);
        assert!(list(&container["env"]).contains(&from_secret));
        assert!(
            !["9009", "9095"].iter().any(|port| container.to_string().contains(port)),
            "{container}"
        );
    }
}

#[test]
#[ignore = "needs helm"]
fn all_pods_get_labels_annotations_and_volumes() {
    let release = Release::render(
        "{podLabels: {azure.workload.identity/use: true, app.kubernetes.io/name: other}, podAnnotations: {a: 5000000}, \
         extraVolumes: [{name: ca, emptyDir: {}}], extraVolumeMounts: [{name: ca, mountPath: /ca}], archive: {url: 's3://a'}}",
    );
    for component in COMPONENTS.into_iter().chain(["compactor"]) {
        let pod = release.pod(component);
        assert_eq!(pod["metadata"]["labels"]["azure.workload.identity/use"], "true");
        assert_eq!(pod["metadata"]["labels"]["app.kubernetes.io/name"], "varve");
        assert_eq!(pod["metadata"]["annotations"]["a"], "5000000");
        assert!(list(&pod["spec"]["volumes"]).contains(&yaml("{name: ca, emptyDir: {}}")));
        let mounts = list(&release.container(component)["volumeMounts"]);
        assert!(mounts.contains(&yaml("{name: ca, mountPath: /ca}")));
    }
}

#[test]
#[ignore = "needs helm"]
fn an_empty_client_list_admits_only_the_pods_of_the_release() {
    let own = yaml(
        "[{podSelector: {matchLabels: {app.kubernetes.io/name: varve, app.kubernetes.io/instance: varve}}}]",
    );
    for clients in ["[]", "null"] {
        let release = Release::render(&format!("networkPolicy: {{clients: {clients}}}"));
        for component in COMPONENTS {
            let policy = release.object("NetworkPolicy", &format!("varve-{component}"));
            let sources: Vec<_> =
                list(&policy["spec"]["ingress"]).iter().map(|it| &it["from"]).collect();
            assert_eq!(sources, [&own]);
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn self_scraping_and_commands_use_the_route_prefix() {
    for (values, prefix) in [
        ("externalUrl: https://a.example/x/y/", "/x/y"),
        ("externalUrl: https://a.example/", ""),
        ("{externalUrl: 'https://a.example/x', env: {VARVE_WEB_ROUTE_PREFIX: /}}", ""),
        ("env: {VARVE_WEB_EXTERNAL_URL: 'http://a.example/z'}", "/z"),
    ] {
        let release = Release::render(values);
        assert_eq!(release.job("varve")["metrics_path"], format!("{prefix}/metrics"));
        assert_eq!(
            release.env("ingester", "VARVE_URL"),
            [format!("http://127.0.0.1:9009{prefix}")]
        );
    }
}

#[test]
#[ignore = "needs helm"]
fn self_scraping_and_commands_have_the_same_login() {
    for (web, expected, probe) in [
        ("", "authorization: {credentials_file: /etc/varve/web/token}", "httpGet"),
        ("client: {basic_auth: {username: u}}", "basic_auth: {username: u}", "httpGet"),
        (
            "scheme: HTTPS, client: {tls_config: {cert_file: c, key_file: k, ca_file: ''}}",
            "tls_config: {cert_file: c, key_file: k, server_name: varve-querier.monitoring}",
            "exec",
        ),
    ] {
        let release = Release::render(&format!("web: {{secret: web, {web}}}"));
        let (job, expected) = (release.job("varve"), yaml(expected));
        for key in ["authorization", "basic_auth", "tls_config"] {
            assert_eq!(job[key], expected[key], "{web}");
        }
        assert_eq!(
            yaml(text(&release.object("ConfigMap", "varve-client")["data"]["client.yml"])),
            expected
        );
        for kind in ["livenessProbe", "readinessProbe"] {
            assert!(release.container("ingester")[kind][probe].is_object(), "{web}");
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn a_given_prometheus_yml_is_not_changed() {
    for given in ["# {{ $labels.job }}\nglobal: {}\n", ""] {
        let values = json!({"prometheusYml": given, "web": {"secret": "web"}});
        assert_eq!(Release::render(&values.to_string()).prometheus_yml(), given);
    }
}

#[test]
#[ignore = "needs helm"]
fn namespaced_discovery_stays_in_its_namespace() {
    let release = Release::render("discovery: {clusterWide: false}");
    for job in ["varve", "pods"] {
        assert_eq!(
            release.job(job)["kubernetes_sd_configs"][0]["namespaces"]["own_namespace"],
            true
        );
    }
}

#[test]
#[ignore = "needs helm"]
fn discovery_may_read_the_owners_of_pods() {
    let release = Release::render("");
    let rules = list(&release.object("ClusterRole", "varve-monitoring")["rules"]);
    for (group, resource) in [("apps", "replicasets"), ("batch", "jobs")] {
        let rule = json!({"apiGroups": [group], "resources": [resource], "verbs": ["get", "list", "watch"]});
        assert!(rules.contains(&rule), "{resource}");
    }
}

#[test]
#[ignore = "needs helm"]
fn ingesters_are_upgraded_first() {
    let release = Release::render("{image: {tag: old}, ingester: {imageTag: new}}");
    assert_eq!(release.container("ingester")["image"], "varve:new");
    for component in &COMPONENTS[1..] {
        assert_eq!(release.container(component)["image"], "varve:old");
        assert_eq!(release.env(component, "VARVE_CLUSTER_WAIT_FOR_UPGRADE"), ["true"]);
        let deployment = release.object("Deployment", &format!("varve-{component}"));
        assert_eq!(deployment["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"], 0);
    }
}

#[test]
#[ignore = "needs helm"]
fn the_ingress_sends_documented_paths_to_the_role_that_serves_them() {
    let api = yaml(&fs::read_to_string("../docs/reference/openapi.yaml").unwrap());
    for prefix in ["", "/varve", "/prometheus"] {
        let release = Release::render(&format!(
            "{{ingress: {{enabled: true}}, externalUrl: 'http://a{prefix}'}}"
        ));
        for (path, item) in api["paths"].as_object().unwrap() {
            let item = item["$ref"].as_str().map_or(item, |to| api.pointer(&to[1..]).unwrap());
            let expected = if item["post"]["tags"][0] == "Ingestion"
                || path == "/api/v1/status/ha"
                || ["/ping", "/health", "/ready", "/api/v2/orgs"].contains(&path.as_str())
                || path.contains("/influx/")
            {
                "varve-gateway"
            } else if item["get"]["tags"][0] == "Alertmanager"
                || path.starts_with("/config/")
                || path == "/api/v1/status/buildinfo"
            {
                "varve-ruler"
            } else {
                "varve-querier"
            };
            for root in [prefix, "/prometheus"] {
                assert_eq!(release.backend(&format!("{root}{path}")), expected, "{root}{path}");
            }
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn thanos_reaches_the_queriers() {
    let release = Release::render("thanosGrpc: true");
    assert_eq!(release.env("querier", "VARVE_THANOS_GRPC_LISTEN_ADDRESS"), [":10901"]);
    assert_eq!(release.env("gateway", "VARVE_THANOS_GRPC_LISTEN_ADDRESS"), [""; 0]);
    let port = json!({"name": "thanos-grpc", "containerPort": 10901});
    assert_eq!(release.container("querier")["ports"][2], port);
    let spec = |kind| &release.object(kind, "varve-querier")["spec"];
    assert_eq!(spec("Service")["ports"][1]["targetPort"], port["name"]);
    assert_eq!(spec("NetworkPolicy")["ingress"][1]["ports"][1]["port"], port["name"]);
}

#[test]
#[ignore = "needs helm"]
fn otlp_reaches_the_gateways() {
    let release = Release::render("otlpGrpc: true\ningress: {enabled: true, host: a.example}");
    assert_eq!(release.backend("/v1/metrics"), "varve-gateway");
    assert_eq!(release.env("gateway", "VARVE_OTLP_GRPC_LISTEN_ADDRESS"), [":4317"]);
    assert_eq!(release.env("querier", "VARVE_OTLP_GRPC_LISTEN_ADDRESS"), [""; 0]);
    let port = json!({"name": "otlp-grpc", "containerPort": 4317});
    assert_eq!(release.container("gateway")["ports"][1], port);
    let spec = |kind| &release.object(kind, "varve-gateway")["spec"];
    assert_eq!(spec("Service")["ports"][1]["targetPort"], port["name"]);
    assert_eq!(spec("NetworkPolicy")["ingress"][1]["ports"][1]["port"], port["name"]);
}
