//! A registry on this machine that answers as Consul does, waits for changes included.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{OriginalUri, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::*;
use crate::provider::Found;
use crate::provider::tests::{environment, serve, started, targets, wait_for};

mod agent;

/// What the registry has: services with their tags, and the instances of each.
#[derive(Debug, Clone, Default)]
struct Registry {
    index: u64,
    services: BTreeMap<&'static str, Vec<&'static str>>,
    instances: BTreeMap<&'static str, Vec<Value>>,
    is_broken: bool,
}

type Shared = Arc<watch::Sender<Registry>>;

fn instance(service: &str, address: &str, port: u16) -> Value {
    json!({
        "Node": {
            "Node": "node1", "Address": "10.0.0.1", "Datacenter": "home",
            "TaggedAddresses": {"lan": "192.168.10.10", "wan-ipv4": "10.0.10.10"},
            "Meta": {"rack-name": "2304"},
        },
        "Service": {
            "ID": format!("{service}-1"), "Service": service, "Tags": ["v1", "http"], "Address": address,
            "Meta": null, "Port": port, "Weights": {"Passing": 1, "Warning": 1},
        },
        "Checks": [{"Node": "node1", "CheckID": "serfHealth", "Status": "passing"}],
    })
}

async fn answer(
    State(shared): State<Shared>,
    OriginalUri(uri): OriginalUri,
    Query(parameters): Query<Vec<(String, String)>>,
) -> Response {
    let value = |name: &str| {
        parameters.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    };
    let mut registry = shared.subscribe();
    let index = value("index").map_or(0, |index| index.parse().unwrap());
    let registry = registry.wait_for(|registry| registry.index != index).await.unwrap().clone();
    if registry.is_broken {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    }
    let body = match uri.path() {
        "/consul/v1/agent/self" => json!({"Config": {"Datacenter": "home"}}),
        "/consul/v1/catalog/services" if value("filter") == Some("db") => json!({"db": null}),
        "/consul/v1/catalog/services" => json!(registry.services),
        path => {
            let name = path.strip_prefix("/consul/v1/health/service/").unwrap();
            json!(registry.instances.get(name).cloned().unwrap_or_default())
        }
    };
    let is_filtered = value("ns") == Some("restricted");
    let headers = [
        ("x-consul-index", registry.index.to_string()),
        ("x-consul-results-filtered-by-acls", is_filtered.to_string()),
    ];
    (headers, axum::Json(body)).into_response()
}

/// The provider of a section with these settings, and the registry that it asks.
async fn consul(settings: &str, registry: Registry) -> (ConsulServices, Shared) {
    let shared = Arc::new(watch::Sender::new(registry));
    let address = serve(axum::Router::new().fallback(answer).with_state(Arc::clone(&shared))).await;
    let yaml =
        format!("server: {address}\npath_prefix: consul\nrefresh_interval: 10ms\n{settings}");
    let environment = Environment::new(&chassis::Context::system());
    let settings = config::yaml::read(&yaml).unwrap();
    (ConsulServices::new(&settings, &environment).unwrap(), shared)
}

fn two_services() -> Registry {
    Registry {
        index: 7,
        services: [("db", vec!["v1"]), ("web", vec!["v1", "http"])].into(),
        instances: [
            ("db", vec![instance("db", "", 5432)]),
            ("web", vec![instance("web", "10.0.0.2", 80), instance("web", "fd00::1", 80)]),
        ]
        .into(),
        is_broken: false,
    }
}

#[tokio::test]
async fn services_and_instances_are_followed() {
    let (consul, registry) = consul("", two_services()).await;
    let mut found = started(consul);
    wait_for(&mut found, &["10.0.0.1:5432", "10.0.0.2:80", "[fd00::1]:80"]).await;
    registry.send_modify(|registry| {
        registry.index += 1;
        registry.services.remove("db");
        registry.instances.insert("web", vec![instance("web", "10.0.0.3", 80)]);
    });
    wait_for(&mut found, &["10.0.0.3:80"]).await;
}

#[tokio::test]
async fn a_registry_that_fails_removes_nothing() {
    let (consul, registry) = consul("", two_services()).await;
    let mut found = started(consul);
    wait_for(&mut found, &["10.0.0.1:5432", "10.0.0.2:80", "[fd00::1]:80"]).await;
    registry.send_modify(|registry| {
        *registry = Registry { index: registry.index + 1, is_broken: true, ..Registry::default() };
    });
    // Nobody is notified of a failure that changes nothing.
    while found.borrow().failure().is_none() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let found = found.borrow();
    assert_eq!(found.failure(), Some("server returned HTTP status 500 Internal Server Error"));
    assert_eq!(targets(&found).len(), 3);
}

#[tokio::test]
async fn services_are_chosen_by_name_filter_and_all_tags() {
    for (settings, addresses) in [
        ("services: [db]", vec!["10.0.0.1:5432"]),
        ("services: [db, web]\nfilter: db", vec!["10.0.0.1:5432"]),
        ("tags: [v1, http]", vec!["10.0.0.2:80", "[fd00::1]:80"]),
        ("services: [db, web]\ntags: [http]", vec!["10.0.0.2:80", "[fd00::1]:80"]),
    ] {
        let (consul, _registry) = consul(settings, two_services()).await;
        let mut found = started(consul);
        assert_eq!(targets(&found.wait_for(Found::is_known).await.unwrap()).len(), addresses.len());
        wait_for(&mut found, &addresses).await;
    }
    let (consul, _registry) = consul("tags: [other]", two_services()).await;
    let mut found = started(consul);
    assert_eq!(targets(&found.wait_for(Found::is_known).await.unwrap()), []);
}

#[tokio::test]
async fn an_instance_has_these_labels() {
    let (consul, _registry) = consul("services: [db]", two_services()).await;
    let mut found = started(consul);
    wait_for(&mut found, &["10.0.0.1:5432"]).await;
    let labels = targets(&found.borrow()).remove(0);
    let labels: Vec<_> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let expected = [
        "__address__=10.0.0.1:5432",
        "__meta_consul_address=10.0.0.1",
        "__meta_consul_dc=home",
        "__meta_consul_health=passing",
        "__meta_consul_metadata_rack_name=2304",
        "__meta_consul_namespace=",
        "__meta_consul_node=node1",
        "__meta_consul_partition=",
        "__meta_consul_service=db",
        "__meta_consul_service_address=",
        "__meta_consul_service_id=db-1",
        "__meta_consul_service_port=5432",
        "__meta_consul_tagged_address_lan=192.168.10.10",
        "__meta_consul_tagged_address_wan_ipv4=10.0.10.10",
        "__meta_consul_tags=,v1,http,",
    ];
    assert_eq!(labels, expected);
}

#[test]
fn settings_are_in_the_question() {
    let environment = Environment::new(&chassis::Context::system());
    let yaml = "{server: 'https://consul.test:8501', datacenter: dc1, namespace: a, partition: b, \
                node_meta: {rack: 1}, allow_stale: false, token: secret}";
    let consul = ConsulServices::new(&config::yaml::read(yaml).unwrap(), &environment).unwrap();
    assert_eq!(
        consul.url(&["health", "service", "a/b c"]).as_str(),
        "https://consul.test:8501/v1/health/service/a%2Fb%20c?node-meta=rack%3A1&dc=dc1&ns=a&partition=b"
    );
}

#[test]
fn the_worst_check_is_the_health() {
    for (checks, health) in [
        ("", "passing"),
        ("a=passing b=warning", "warning"),
        ("a=critical b=warning", "critical"),
        ("_node_maintenance=critical a=passing", "maintenance"),
        ("_service_maintenance:db=critical", "maintenance"),
        ("a=passing b=unheard-of", ""),
    ] {
        let mut answer = instance("db", "", 1);
        let checks = checks.split_whitespace().map(|check| check.split_once('=').unwrap());
        answer["Checks"] =
            checks.map(|(id, status)| json!({"CheckID": id, "Status": status})).collect();
        let instance: Instance = config::json::read(answer.to_string().as_bytes()).unwrap();
        assert_eq!(instance.labels(",")["__meta_consul_health"], health);
    }
}

fn section(settings: &str, variables: &str) -> ConsulServices {
    let settings = config::yaml::read(&format!("{{allow_stale: false, {settings}}}")).unwrap();
    ConsulServices::new(&settings, &environment(variables)).unwrap()
}

#[test]
fn the_url_is_that_of_the_go_client() {
    let variables =
        "CONSUL_HTTP_ADDR=other CONSUL_HTTP_SSL=true CONSUL_NAMESPACE=n CONSUL_PARTITION=p";
    for (settings, url) in [
        ("", "http://localhost:8500/v1?ns=n&partition=p"),
        ("scheme: '', namespace: a, partition: ''", "https://localhost:8500/v1?ns=a&partition=p"),
        ("server: 'http://a/b', scheme: https, path_prefix: /c", "https://a/b/v1?ns=n&partition=p"),
    ] {
        assert_eq!(section(settings, variables).url(&[]).as_str(), url);
    }
}

#[tokio::test]
async fn a_token_file_overrides_the_variable_but_not_the_setting_and_can_be_rotated() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("token");
    let variables = format!("CONSUL_HTTP_TOKEN=other CONSUL_HTTP_TOKEN_FILE={}", path.display());
    assert_eq!(section("token: own", &variables).server.token().await.unwrap().unwrap(), "own");
    let server = section("", &variables).server;
    assert!(server.token().await.unwrap_err().starts_with("CONSUL_HTTP_TOKEN_FILE: cannot read"));
    for (text, token) in [("a\r\n", "a"), ("", "a"), ("b", "b")] {
        std::fs::write(&path, text).unwrap();
        assert_eq!(server.token().await.unwrap().unwrap(), token);
    }
}

#[tokio::test]
async fn results_that_acls_have_filtered_cause_a_warning() {
    for (settings, warning) in [("", None), ("namespace: restricted", Some(ACL_WARNING))] {
        let (consul, _registry) = consul(settings, two_services()).await;
        assert_eq!(started(consul).wait_for(Found::is_known).await.unwrap().warning(), warning);
    }
}
