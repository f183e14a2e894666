//! Installs and upgrades the chart in a real control plane. Run it with `cargo xtask test --kubernetes`.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use testkit::wait::await_eq;

use crate::control_plane::ControlPlane;
use crate::{list, text};

const PODS: &str = "/api/v1/namespaces/monitoring/pods";

/// Every option that needs no custom resource.
const ALL_OPTIONS: &str = "
ingester: {replicas: 4, allowSharedNodes: true, imageTag: new}
archive: {url: 's3://varve', secret: s3}
web: {secret: web, scheme: HTTPS, client: {tls_config: {cert_file: c, key_file: k}}}
externalUrl: https://varve.example/metrics
ingress: {enabled: true, host: '*.example.org', tlsSecret: tls, annotations: {a: 600}}
networkPolicy: {clients: []}
discovery: {clusterWide: false}
dashboards: {enabled: true}
env: {VARVE_WEB_LISTEN_ADDRESS: '[::]:9009', VARVE_LIMITS_SERIES_MAX: 5000000, VARVE_CLUSTER_ZONE: a}
podLabels: {azure.workload.identity/use: true}
podAnnotations: {a: 1}
extraVolumes: [{name: limits, configMap: {name: limits}}]
extraVolumeMounts: [{name: limits, mountPath: /etc/varve/limits}]
";

#[test]
fn the_chart_is_installed_scheduled_and_upgraded() {
    let plane = ControlPlane::start();
    let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    plane.send(
        "POST",
        "/api/v1/namespaces",
        &json!({"metadata": {"name": "monitoring", "labels": labels}}),
    );
    for name in ["a", "b", "c", "d"] {
        let spec = json!({"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}});
        plane.send(
            "POST",
            "/api/v1/persistentvolumes",
            &json!({"metadata": {"name": name}, "spec": spec}),
        );
    }
    add_node(&plane, "a");
    add_node(&plane, "b");

    plane.deploy("");
    await_eq("the control plane", &Placement { scheduled: 2, nodes: 2, repelled: 1 }, || {
        ingesters(&plane)
    });
    add_node(&plane, "c");
    await_eq("the control plane", &Placement { scheduled: 3, nodes: 3, repelled: 0 }, || {
        ingesters(&plane)
    });
    check_permissions(&plane, "", true);
    assert!(may(&plane, "watch", "", "/nodes") && may(&plane, "watch", "", "/namespaces"));

    // The anti-affinity of a running pod also repels new ones, and only a kubelet lets a rolling update proceed.
    plane.deploy(ALL_OPTIONS);
    await_eq("the control plane", &4, || pods(&plane, "ingester").len());
    plane.send("DELETE", &selecting("ingester"), &json!({"gracePeriodSeconds": 0}));
    await_eq("the control plane", &Placement { scheduled: 4, nodes: 3, repelled: 0 }, || {
        ingesters(&plane)
    });
    check_permissions(&plane, "monitoring", true);
    check_permissions(&plane, "default", false);

    // While a new pod is not ready, the old ones stay.
    for (component, old) in [("gateway", 2), ("querier", 2), ("ruler", 2), ("compactor", 0)] {
        await_eq("the control plane", &(1, old), || {
            let mut pods = pods(&plane, component);
            pods.retain(|it| it["metadata"]["deletionTimestamp"].is_null());
            let new = pods
                .iter()
                .filter(|it| it["metadata"]["labels"]["azure.workload.identity/use"] == "true")
                .count();
            (new, pods.len() - new)
        });
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Placement {
    scheduled: usize,
    nodes: usize,
    /// Pods that are pending because of an anti-affinity.
    repelled: usize,
}

fn ingesters(plane: &ControlPlane) -> Placement {
    let pods = pods(plane, "ingester");
    let nodes: Vec<_> = pods.iter().filter_map(|it| it["spec"]["nodeName"].as_str()).collect();
    let reasons = pods.iter().map(|it| text(&it["status"]["conditions"][0]["message"]));
    let repelled = reasons.filter(|it| it.contains("anti-affinity")).count();
    Placement { scheduled: nodes.len(), nodes: BTreeSet::from_iter(nodes).len(), repelled }
}

fn selecting(component: &str) -> String {
    format!("{PODS}?labelSelector=app.kubernetes.io/component={component}")
}

fn pods(plane: &ControlPlane, component: &str) -> Vec<Value> {
    list(&plane.get(&selecting(component))["items"]).to_vec()
}

fn add_node(plane: &ControlPlane, name: &str) {
    let metadata = json!({"name": name, "labels": {"kubernetes.io/hostname": name}});
    let status = json!({"capacity": {"cpu": "64", "memory": "256Gi", "pods": "110"}});
    plane.send("POST", "/api/v1/nodes", &json!({"metadata": metadata, "status": status}));
}

/// Checks the namespaced resources that discovery watches. An empty namespace stands for all.
fn check_permissions(plane: &ControlPlane, namespace: &str, is_allowed: bool) {
    let resources = "/pods /services /endpoints discovery.k8s.io/endpointslices networking.k8s.io/ingresses apps/replicasets batch/jobs";
    for resource in resources.split(' ') {
        let allowed = ["list", "watch", "delete"].map(|verb| may(plane, verb, namespace, resource));
        assert_eq!(allowed, [is_allowed, is_allowed, false], "{resource} in {namespace:?}");
    }
    assert!(!may(plane, "get", namespace, "/secrets"));
}

fn may(plane: &ControlPlane, verb: &str, namespace: &str, resource: &str) -> bool {
    let (group, resource) = resource.split_once('/').unwrap();
    let review = json!({"spec": {
        "user": "system:serviceaccount:monitoring:varve",
        "resourceAttributes": {"verb": verb, "namespace": namespace, "group": group, "resource": resource},
    }});
    plane.send("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", &review)["status"]["allowed"]
        == true
}
