//! What an object outside the trusted namespaces can and cannot do.

use model::TenantId;
use model::relabel::relabel;
use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};

use super::{jobs, label_map, resource, target, translated, trusted, with_endpoint, with_field};
use crate::monitors::references;
use crate::monitors::translator::UNTRUSTED_RULES_MAX;
use crate::object::{Invalid, Kind, Resource};
use crate::policy::Policy;

#[test]
fn only_a_trusted_object_uses_files_the_environment_and_other_namespaces() {
    let rules = vec![json!({"targetLabel": "a"}); UNTRUSTED_RULES_MAX];
    for monitor in [
        with_endpoint(json!({"bearerTokenFile": "/token"})),
        with_endpoint(json!({"tlsConfig": {"caFile": "/ca"}})),
        with_endpoint(json!({"tlsConfig": {"certFile": "/cert"}})),
        with_endpoint(json!({"tlsConfig": {"keyFile": "/key"}})),
        with_endpoint(json!({"proxyFromEnvironment": true})),
        with_endpoint(json!({"interval": "10ms"})),
        with_endpoint(json!({"relabelings": rules})),
        with_field("namespaceSelector", json!({"matchNames": ["bank"]})),
    ] {
        assert!(translated(&monitor, &trusted()).unwrap().warnings.is_empty());
        let result = translated(&monitor, &Policy::default());
        assert!(matches!(result, Err(Invalid::Untrusted { .. })), "{result:?}");
    }
}

#[test]
fn only_a_trusted_object_relabels_the_interval_to_less_than_a_second() {
    for (own, untrusted) in [
        ("1ms", "1s"),
        ("999ms", "1s"),
        ("0h00s0010ms", "1s"),
        ("1000ms", "1000ms"),
        ("10s5ms", "10s5ms"),
    ] {
        let rule = json!({"targetLabel": "__scrape_interval__", "replacement": own});
        let monitor = with_endpoint(json!({"relabelings": [rule]}));
        for (policy, expected) in [(Policy::default(), untrusted), (trusted(), own)] {
            let labels = target(&jobs(&monitor, &policy)[0], "").unwrap();
            assert_eq!(labels["__scrape_interval__"], expected);
        }
    }
}

#[test]
fn too_many_rules_are_rejected_before_any_is_compiled() {
    let rules = vec![json!({"regex": "("}); UNTRUSTED_RULES_MAX + 1];
    let later = json!({"port": "(", "bearerTokenSecret": {"name": "a", "key": "k"}});
    let monitor = with_field("endpoints", json!([{"relabelings": rules}, {"port": "("}, later]));
    let result = translated(&monitor, &Policy::default());
    assert!(matches!(result, Err(Invalid::Untrusted { .. })), "{result:?}");
    assert_eq!(references(&monitor).len(), 1);
}

#[test]
fn the_token_request_of_an_untrusted_object_is_marked_as_forwarded() {
    let monitor = with_endpoint(clients().remove(0));
    for (policy, expected) in [(Policy::default(), vec!["X-Varve-Forwarded"]), (trusted(), vec![])]
    {
        let job = jobs(&monitor, &policy).remove(0);
        let headers = &job.targets.client.oauth2.as_ref().unwrap().0.http_headers;
        let names: Vec<&str> = headers.iter().flatten().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, expected);
    }
}

#[test]
fn the_jobs_of_an_untrusted_namespace_have_equal_discovery_settings() {
    let policy = Policy::default();
    let expected = json!([
        {"role": "endpoints", "namespaces": {"names": ["shop"]}},
    ]);
    for (selector, warning_count) in [
        (json!({}), 0),
        (json!({"any": false, "matchNames": ["shop", "shop"]}), 0),
        (json!({"matchNames": ["bank", "shop"]}), 1),
        (json!({"any": true, "matchNames": ["bank"]}), 1),
    ] {
        let translation = translated(&with_field("namespaceSelector", selector), &policy).unwrap();
        assert_eq!(translation.value[0]["kubernetes_sd_configs"], expected);
        assert_eq!(translation.warnings.len(), warning_count);
    }
}

#[test]
fn only_a_trusted_object_raises_a_global_limit() {
    for (is_trusted, own, expected, warning_count) in
        [(false, 0_u64, 100_u64, 0), (false, 50, 50, 0), (false, 101, 100, 1), (true, 101, 101, 0)]
    {
        let limits = [("sample_limit", 100), ("body_size_limit", 1024)].into();
        let policy = Policy { is_trusted, limits, ..Policy::default() };
        let monitor = with_field("sampleLimit", json!(own));
        assert_eq!(jobs(&monitor, &policy)[0].page.limits.samples, expected);
        assert_eq!(translated(&monitor, &policy).unwrap().warnings.len(), warning_count);
        let job = jobs(&with_field("bodySizeLimit", json!("2KB")), &policy).remove(0);
        assert_eq!(job.request.body_bytes_max, if is_trusted { 2048 } else { 1024 });
    }
}

#[test]
fn a_trusted_object_keeps_its_labels_and_may_choose_a_tenant() {
    let rule = json!({"sourceLabels": ["team"], "targetLabel": "__tenant_id__"});
    let policy = Policy {
        tenant: Some(TenantId::new("own").unwrap()),
        enforced_namespace_label: Some("namespace".to_owned()),
        ..trusted()
    };
    let job = jobs(&with_endpoint(json!({"relabelings": [rule]})), &policy).remove(0);
    assert_eq!(target(&job, "").unwrap()["__tenant_id__"], "own");
    let labels = target(&job, "team=red @namespace=bank").unwrap();
    assert_eq!((labels["__tenant_id__"].as_str(), labels["namespace"].as_str()), ("red", "bank"));
    assert!(job.page.relabel.is_empty());
}

/// Rules that set or remove the tenant, the socket or the enforced label.
fn rules() -> Vec<Value> {
    vec![
        json!({"targetLabel": "__tenant_id__", "replacement": "bank"}),
        json!({"targetLabel": "__unix_socket__", "replacement": "/socket"}),
        json!({"targetLabel": "owner", "replacement": "bank"}),
        json!({"sourceLabels": ["name"], "targetLabel": "$1", "replacement": "bank"}),
        json!({"action": "labelmap", "regex": "__meta_kubernetes_pod_label_(.+)"}),
        json!({"action": "uppercase", "sourceLabels": ["name"], "targetLabel": "__tenant_id__"}),
        json!({"action": "hashmod", "modulus": 2, "targetLabel": "__tenant_id__"}),
        json!({"action": "labeldrop", "regex": "owner|__tenant_id__"}),
        json!({"action": "labelkeep", "regex": "__address__"}),
    ]
}

/// Client settings. All but the first need trust.
fn clients() -> Vec<Value> {
    let key = json!({"name": "a", "key": "k"});
    let oauth2 = |field: &str, value: Value| {
        let mut settings =
            json!({"clientId": {"secret": key}, "clientSecret": key, "tokenUrl": "https://login/"});
        settings[field] = value;
        json!({"oauth2": settings})
    };
    vec![
        oauth2("scopes", json!(["read"])),
        oauth2("proxyFromEnvironment", json!(true)),
        oauth2("tlsConfig", json!({"caFile": "/ca"})),
        json!({"bearerTokenFile": "/token"}),
        json!({"tlsConfig": {"certFile": "/cert", "keyFile": "/key"}}),
        json!({"authorization": {"credentials": key, "credentialsFile": "/token"}}),
    ]
}

/// A ServiceMonitor, a PodMonitor, and a Probe with each kind of targets.
fn objects(client: &Value, rules: &[Value], namespaces: &Value) -> [Resource; 4] {
    let mut endpoint = client.clone();
    endpoint["metricRelabelings"] = json!(rules);
    let probe = |targets: Value| {
        let mut spec = endpoint.clone();
        spec["prober"] = json!({"url": "blackbox"});
        spec["targets"] = targets;
        resource(Kind::Probe, spec)
    };
    let monitor = |kind: Kind, key: &str| {
        let mut spec = json!({"selector": {}, "namespaceSelector": namespaces});
        spec["podTargetLabels"] = json!(["__tenant_id__", "..unix.socket..", "owner"]);
        spec[key] = json!([endpoint]);
        spec[key][0]["relabelings"] = json!(rules);
        spec[key][0]["honorLabels"] = json!(true);
        resource(kind, spec)
    };
    [
        monitor(Kind::ServiceMonitor, "endpoints"),
        monitor(Kind::PodMonitor, "podMetricsEndpoints"),
        probe(json!({"ingress": {"namespaceSelector": namespaces, "relabelingConfigs": rules}})),
        probe(json!({"staticConfig": {"static": ["a"], "relabelingConfigs": rules}})),
    ]
}

proptest! {
    #[test]
    fn an_untrusted_object_never_gets_a_file_another_namespace_or_another_tenant(
        kind in 0..4_usize,
        client in select(vec![0_usize, 0, 0, 0, 0, 1, 2, 3, 4, 5]),
        rules in subsequence(rules(), 0..5),
        names in subsequence(vec!["", "bank", "shop"], 0..3),
        is_any in any::<bool>(),
        tenant in select(vec![None, Some("own")]),
    ) {
        let namespaces = json!({"any": is_any, "matchNames": names});
        let objects = objects(&clients()[client], &rules, &namespaces);
        let policy = Policy {
            tenant: tenant.map(|name| TenantId::new(name).unwrap()),
            enforced_namespace_label: Some("owner".to_owned()),
            ..Policy::default()
        };
        let is_own = kind == 3 || is_any || names.is_empty() || names.contains(&"shop");
        let result = translated(&objects[kind], &policy);
        prop_assert_eq!(result.is_ok(), client == 0 && is_own, "{:?}", result);
        let Ok(translation) = result else { return Ok(()) };

        let text = translation.value[0].to_string();
        prop_assert!(!text.contains("_file") && !text.contains("environment"), "{}", text);
        if kind != 3 {
            let selected = &translation.value[0]["kubernetes_sd_configs"][0]["namespaces"];
            prop_assert_eq!(selected, &json!({"names": ["shop"]}));
        }
        let job = jobs(&objects[kind], &policy).remove(0);
        let found = "__address__=a name=__tenant_id__ __tenant_id__=bank owner=bank \
                     @pod_label___tenant_id__=bank @pod_label___unix_socket__=/socket";
        let labels = target(&job, found).unwrap();
        prop_assert_eq!(labels.get("__tenant_id__").map(String::as_str), tenant);
        prop_assert!(!labels.contains_key("__unix_socket__"));
        prop_assert_eq!(labels["owner"].as_str(), "shop");
        let mut sample = label_map("__name__=up name=owner owner=bank");
        prop_assert!(relabel(&job.page.relabel, &mut sample));
        prop_assert_eq!(sample["owner"].as_str(), "shop");
    }
}
