//! Which targets are kept, and their labels.

use serde_json::json;

use super::{jobs, label_map, resource, target, translated, with_endpoint, with_field};
use crate::object::Kind;
use crate::policy::Policy;

#[test]
fn a_service_monitor_gives_the_operators_labels_with_both_roles() {
    let spec = json!({
        "selector": {"matchLabels": {"app.kubernetes.io/name": "web"}},
        "jobLabel": "k8s-app",
        "targetLabels": ["example.com/team"],
        "podTargetLabels": ["version", "unset"],
        "endpoints": [{"targetPort": 9000}, {"port": "http", "relabelings": [
            {"action": "Replace", "sourceLabels": ["job", "endpoint"], "separator": "", "targetLabel": "both"},
            {"targetLabel": "container", "replacement": ""},
        ]}],
    });
    let monitor = resource(Kind::ServiceMonitor, spec);
    for (uses_endpoint_slices, prefix) in [(true, "endpointslice"), (false, "endpoint")] {
        let jobs = jobs(&monitor, &Policy { uses_endpoint_slices, ..Policy::default() });
        let found = format!(
            "@namespace=shop @service_name=front @{prefix}_port_name=http \
             @service_label_app_kubernetes_io_name=web @service_labelpresent_app_kubernetes_io_name=true \
             @service_label_example_com_team=red @pod_label_version=2 @pod_container_name=main \
             @{prefix}_address_target_kind=Pod @{prefix}_address_target_name=web-0"
        );
        let expected = "__tmp_prometheus_job_name=serviceMonitor/shop/web/1 job=front namespace=shop \
                        service=front endpoint=http example_com_team=red version=2 both=fronthttp";
        let with = |more: &str| target(&jobs[1], &format!("{found} {more}"));
        let and = |more: &str| Some(label_map(&format!("{expected} {more}")));
        assert_eq!(with("@pod_name=web-0"), and("pod=web-0"));
        assert_eq!(with("@service_label_k8s_app=dns"), and("job=dns both=dnshttp"));
        assert_eq!(with(&format!("@{prefix}_address_target_kind=Node")), and("node=web-0"));
        assert_eq!(with(&format!("@{prefix}_port_name=https")), None);
        assert_eq!(with("@service_label_app_kubernetes_io_name=db"), None);
        assert_eq!(with("@pod_phase=Failed"), None);
        assert_eq!(target(&jobs[0], &found), None);
        let by_number = target(&jobs[0], &format!("{found} @pod_container_port_number=9000"));
        assert_eq!(by_number.unwrap()["endpoint"], "9000");
    }
}

#[test]
fn a_pod_monitor_gives_the_operators_labels() {
    let endpoints = json!([
        {"port": "http"},
        {"portNumber": 80, "filterRunning": false},
        {"targetPort": "http"},
    ]);
    let spec = json!({"selector": {}, "jobLabel": "app", "podMetricsEndpoints": endpoints});
    let jobs = jobs(&resource(Kind::PodMonitor, spec), &Policy::default());
    let found = "@namespace=shop @pod_name=web-0 @pod_container_name=main \
                 @pod_container_port_name=http @pod_container_port_number=80";
    for (index, more, expected) in [
        (0, "", Some("job=shop/web endpoint=http")),
        (0, "@pod_label_app=front", Some("job=front endpoint=http")),
        (0, "@pod_phase=Succeeded", None),
        (0, "@pod_container_port_name=grpc", None),
        (1, "@pod_phase=Succeeded", Some("job=shop/web")),
        (1, "@pod_container_port_number=8080", None),
        (2, "", Some("job=shop/web endpoint=http")),
    ] {
        let common = format!(
            "__tmp_prometheus_job_name=podMonitor/shop/web/{index} namespace=shop pod=web-0 container=main"
        );
        let expected = expected.map(|labels| label_map(&format!("{common} {labels}")));
        assert_eq!(target(&jobs[index], &format!("{found} {more}")), expected, "{index} {more}");
    }
}

#[test]
fn a_selector_becomes_rules_or_the_api_servers_text() {
    let selector = json!({"matchLabels": {"a": "1"}, "matchExpressions": [
        {"key": "b", "operator": "In", "values": ["1", "2"]},
        {"key": "c", "operator": "NotIn", "values": ["1"]},
        {"key": "d", "operator": "Exists"},
        {"key": "e", "operator": "DoesNotExist"},
    ]});
    let mut monitor = with_field("selector", selector);
    let jobs = jobs(&monitor, &Policy::default());
    for (labels, is_kept) in [
        ("a=1 b=2 d=x", true),
        ("a=1 b=1 c=2 d=x", true),
        ("a=11 b=2 d=x", false),
        ("a=1 b=3 d=x", false),
        ("a=1 b=2 c=1 d=x", false),
        ("a=1 b=2", false),
        ("a=1 b=2 d=x e=x", false),
    ] {
        let found = label_map(labels).into_iter().map(|(name, value)| {
            format!("@service_label_{name}={value} @service_labelpresent_{name}=true")
        });
        let found = found.collect::<Vec<_>>().join(" ");
        assert_eq!(target(&jobs[0], &found).is_some(), is_kept, "{labels}");
    }

    monitor.spec["selectorMechanism"] = json!("RoleSelector");
    let label = "a=1,b in (1,2),c notin (1),d,!e";
    let job = translated(&monitor, &Policy::default()).unwrap().value.remove(0);
    assert_eq!(
        job["kubernetes_sd_configs"][0]["selectors"],
        json!([{"role": "endpoints", "label": label}, {"role": "service", "label": label}])
    );
}

#[test]
fn a_probe_sends_its_targets_to_the_prober() {
    let mut spec = json!({
        "jobName": "costs$1",
        "module": "http_2xx",
        "params": [{"name": "module", "values": ["other"]}, {"name": "debug", "values": ["1"]}],
        "prober": {"url": "blackbox:9115"},
        "targets": {"staticConfig": {"static": ["https://example.com/"], "labels": {"a": "b"}}},
    });
    let common = "__tmp_prometheus_job_name=probe/shop/web job=costs$1 __address__=blackbox:9115 \
                  __param_target=https://example.com/ instance=https://example.com/";
    let probe = resource(Kind::Probe, spec.clone());
    let written = translated(&probe, &Policy::default()).unwrap().value.remove(0);
    assert_eq!(written["static_configs"][0]["labels"], json!({"a": "b", "namespace": "shop"}));
    assert_eq!(written["params"], json!({"module": ["http_2xx"], "debug": ["1"]}));
    let job = jobs(&probe, &Policy::default()).remove(0);
    assert_eq!(job.request.path, "/probe");
    assert_eq!(target(&job, "__address__=https://example.com/"), Some(label_map(common)));

    spec["targets"] = json!({"ingress": {"selector": {"matchLabels": {"probe": "on"}}}});
    let job = jobs(&resource(Kind::Probe, spec), &Policy::default()).remove(0);
    let found = "__address__=example.com @ingress_scheme=https @ingress_path=/ @ingress_name=front \
                 @namespace=shop @ingress_label_probe=on";
    assert_eq!(target(&job, found), None);
    let expected =
        format!("{common} namespace=shop ingress=front __tmp_ingress_address=example.com");
    let found = format!("{found} @ingress_labelpresent_probe=true");
    assert_eq!(target(&job, &found), Some(label_map(&expected)));
}

#[test]
fn a_rule_that_reads_labels_of_endpoints_gets_that_role_by_default() {
    let policy = Policy { uses_endpoint_slices: true, ..Policy::default() };
    let keep = |label: &str| json!({"action": "keep", "sourceLabels": [label]});
    let map = json!({"action": "labelmap", "regex": "__meta_kubernetes_endpoints_label_(.+)"});
    for (rule, chosen, expected) in [
        (keep("__meta_kubernetes_endpoint_node_name"), None, "endpoints"),
        (map.clone(), None, "endpoints"),
        (map, Some("EndpointSlice"), "endpointslice"),
        (keep("__meta_kubernetes_endpointslice_name"), None, "endpointslice"),
        (keep("job"), Some("Endpoints"), "endpoints"),
    ] {
        let mut monitor = with_endpoint(json!({"relabelings": [rule]}));
        monitor.spec["serviceDiscoveryRole"] = json!(chosen);
        let job = translated(&monitor, &policy).unwrap().value.remove(0);
        assert_eq!(job["kubernetes_sd_configs"][0]["role"], expected, "{rule}");
    }
}
