//! Kubernetes, as its users see it: objects in, groups out, while an API server changes, forgets, breaks off and is away.

use std::collections::HashMap;
use std::time::Duration;

use config::sections::client::Http;
use serde::Deserialize as _;
use serde_json::{Value, json};
use testkit::kubernetes::KubernetesServer;
use tokio::sync::watch::Receiver;

use super::login::Login;
use super::*;
use crate::provider::Found;

mod roles;

/// How long a test waits for what has to come.
const PATIENCE: Duration = Duration::from_secs(60);

fn environment() -> Environment {
    let mut environment = Environment::new(&Context::system());
    environment.kubernetes.pause = Duration::from_millis(5);
    environment
}

/// Begins to look for the targets of a section.
fn follow(
    environment: &Environment,
    server: &KubernetesServer,
    mut section: Value,
) -> Receiver<Found> {
    section["api_server"] = json!(server.url());
    let section = Http::<Kubernetes>::deserialize(section).unwrap();
    let provider = KubernetesTargets::new(&section, environment).unwrap();
    let (groups, found) = GroupSender::for_test();
    environment.context.tasks.spawn("test", async move {
        let unwatched = groups.clone();
        tokio::select! {
            () = provider.run(groups) => {}
            () = unwatched.unwatched() => {}
        }
    });
    found
}

/// Waits until these targets are there, and no others. Each is its address.
async fn expect(found: &mut Receiver<Found>, addresses: &[&str]) {
    let of = |found: &Found| -> Vec<String> {
        let targets = found.groups().flat_map(|group| &group.targets);
        let mut addresses: Vec<_> = targets.map(|target| target["__address__"].clone()).collect();
        addresses.sort();
        addresses
    };
    let arrived = found.wait_for(|found| found.is_known() && of(found) == addresses);
    let arrived = tokio::time::timeout(PATIENCE, arrived).await.is_ok_and(|found| found.is_ok());
    assert!(arrived, "expected {addresses:?}, found {:?}", of(&found.borrow()));
}

/// Waits until the server could not be asked, and returns why.
async fn failure(found: &Receiver<Found>) -> String {
    let failed = async {
        loop {
            if let Some(reason) = found.borrow().failure() {
                return reason.to_owned();
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, failed).await.unwrap()
}

fn pod(name: &str, ip: &str) -> Value {
    json!({
        "metadata": { "name": name, "namespace": "shop" },
        "spec": { "nodeName": "n1", "containers": [{ "name": "main", "ports": [{ "containerPort": 80 }] }] },
        "status": { "podIP": ip },
    })
}

#[tokio::test]
async fn targets_follow_their_objects() {
    let (environment, server) = (environment(), KubernetesServer::start());
    let mut found = follow(&environment, &server, json!({ "role": "pod" }));
    expect(&mut found, &[]).await;
    server.put("pods", pod("a", "10.0.0.1"));
    server.put("pods", pod("b", "10.0.0.2"));
    expect(&mut found, &["10.0.0.1:80", "10.0.0.2:80"]).await;
    server.put("pods", pod("a", "10.0.0.3"));
    expect(&mut found, &["10.0.0.2:80", "10.0.0.3:80"]).await;
    server.delete("pods", "shop/b");
    expect(&mut found, &["10.0.0.3:80"]).await;
    assert_eq!(server.lists(), 1);
}

#[tokio::test]
async fn a_long_list_comes_in_pages() {
    let (environment, server) = (environment(), KubernetesServer::start());
    let ips: Vec<String> = (0..1_100).map(|i| format!("10.0.{}.{}", i / 250, i % 250)).collect();
    for (i, ip) in ips.iter().enumerate() {
        server.put("pods", pod(&format!("p{i}"), ip));
    }
    let mut addresses: Vec<String> = ips.iter().map(|ip| format!("{ip}:80")).collect();
    addresses.sort();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let mut found = follow(&environment, &server, json!({ "role": "pod" }));
    expect(&mut found, &addresses).await;
    assert_eq!(server.lists(), 3);
}

#[tokio::test]
async fn a_watch_that_is_cut_goes_on_from_the_last_whole_event() {
    let (environment, server) = (environment(), KubernetesServer::start());
    let mut found = follow(&environment, &server, json!({ "role": "pod" }));
    expect(&mut found, &[]).await;
    server.put("pods", pod("a", "10.0.0.1"));
    expect(&mut found, &["10.0.0.1:80"]).await;
    server.cut_next_event();
    server.put("pods", pod("b", "10.0.0.2"));
    server.delete("pods", "shop/a");
    expect(&mut found, &["10.0.0.2:80"]).await;
    assert_eq!(server.lists(), 1);
}

#[tokio::test]
async fn objects_are_listed_again_when_the_server_has_forgotten_the_changes() {
    let (environment, server) = (environment(), KubernetesServer::start());
    server.put("pods", pod("a", "10.0.0.1"));
    let mut found = follow(&environment, &server, json!({ "role": "pod" }));
    expect(&mut found, &["10.0.0.1:80"]).await;
    for is_told_in_the_watch in [false, true] {
        let lists = server.lists();
        server.set_away(true);
        server.delete("pods", "shop/a");
        server.put("pods", pod("a", "10.0.0.9"));
        server.forget_changes(is_told_in_the_watch);
        server.set_away(false);
        expect(&mut found, &["10.0.0.9:80"]).await;
        assert_eq!(server.lists(), lists + 1);
        server.put("pods", pod("a", "10.0.0.1"));
        expect(&mut found, &["10.0.0.1:80"]).await;
    }
}

#[tokio::test]
async fn bookmarks_keep_the_version_of_a_quiet_watch_fresh() {
    let (environment, server) = (environment(), KubernetesServer::start());
    server.put("pods", pod("a", "10.0.0.1"));
    let mut found = follow(&environment, &server, json!({ "role": "pod" }));
    expect(&mut found, &["10.0.0.1:80"]).await;
    // Changes of other objects, which this watch does not see but for the bookmark.
    server.put("services", json!({ "metadata": { "name": "s", "namespace": "shop" } }));
    server.bookmark().await;
    server.forget_changes(false);
    server.end_watches();
    server.put("pods", pod("b", "10.0.0.2"));
    expect(&mut found, &["10.0.0.1:80", "10.0.0.2:80"]).await;
    assert_eq!(server.lists(), 1);
}

#[tokio::test]
async fn targets_stay_while_the_server_is_away() {
    let (environment, server) = (environment(), KubernetesServer::start());
    server.put("pods", pod("a", "10.0.0.1"));
    let mut found = follow(&environment, &server, json!({ "role": "pod" }));
    expect(&mut found, &["10.0.0.1:80"]).await;
    server.set_away(true);
    let reason = failure(&found).await;
    assert_eq!(reason, "cannot watch pods: the server is having a break");
    expect(&mut found, &["10.0.0.1:80"]).await;
    server.put("pods", pod("b", "10.0.0.2"));
    server.set_away(false);
    expect(&mut found, &["10.0.0.1:80", "10.0.0.2:80"]).await;
    assert_eq!(found.borrow().failure(), None);
}

#[tokio::test]
async fn a_group_changes_with_all_that_its_labels_come_from() {
    let (environment, server) = (environment(), KubernetesServer::start());
    let section =
        json!({ "role": "endpointslice", "attach_metadata": { "node": true, "namespace": true } });
    let mut found = follow(&environment, &server, section);
    let slice = json!({
        "metadata": { "name": "web-1", "namespace": "shop", "labels": { "kubernetes.io/service-name": "web" } },
        "endpoints": [{
            "addresses": ["10.0.0.1"],
            "nodeName": "n1",
            "targetRef": { "kind": "Pod", "namespace": "shop", "name": "a" },
        }],
        "ports": [{ "port": 80 }],
    });
    server.put("endpointslices", slice);
    expect(&mut found, &["10.0.0.1:80"]).await;

    let with_label = |mut object: Value, value: &str| {
        object["metadata"]["labels"] = json!({ "is": value });
        object
    };
    let named = |name: &str| json!({ "metadata": { "name": name } });
    let service = json!({ "metadata": { "name": "web", "namespace": "shop" } });
    for value in ["new", "changed"] {
        for (kind, label, object) in [
            ("pods", "pod_label_is", pod("a", "10.0.0.1")),
            ("services", "service_label_is", service.clone()),
            ("nodes", "node_label_is", named("n1")),
            ("namespaces", "namespace_label_is", named("shop")),
        ] {
            server.put(kind, with_label(object, value));
            let label = format!("__meta_kubernetes_{label}");
            let has_value = |found: &Found| {
                let labels =
                    found.groups().flat_map(|group| group.targets.iter().chain([&group.labels]));
                labels.filter_map(|labels| labels.get(&label)).any(|is| is == value)
            };
            let changed = tokio::time::timeout(PATIENCE, found.wait_for(has_value)).await;
            assert!(changed.is_ok(), "{label} is not {value}");
        }
    }
}

#[tokio::test]
async fn a_target_keeps_the_labels_of_its_pod_until_its_endpoints_end() {
    let (environment, server) = (environment(), KubernetesServer::start());
    for (name, ip) in [("a", "10.0.0.1"), ("b", "10.0.0.2")] {
        let reference = json!({ "kind": "Pod", "namespace": "shop", "name": name });
        server.put("pods", pod(name, ip));
        let slice = json!({
            "metadata": { "name": name, "namespace": "shop" },
            "endpoints": [{ "addresses": [ip], "targetRef": reference }],
            "ports": [{ "port": 80 }],
        });
        server.put("endpointslices", slice);
    }
    let mut found = follow(&environment, &server, json!({ "role": "endpointslice" }));
    expect(&mut found, &["10.0.0.1:80", "10.0.0.2:80"]).await;

    let pod_ips = |found: &Found| -> BTreeSet<String> {
        let targets = found.groups().flat_map(|group| &group.targets);
        targets.filter_map(|target| target.get("__meta_kubernetes_pod_ip").cloned()).collect()
    };
    server.delete("pods", "shop/a");
    // Once this change has arrived, the one before it has, too.
    server.put("pods", pod("b", "10.0.0.3"));
    let changed = found.wait_for(|found| pod_ips(found).contains("10.0.0.3"));
    let pod_ips = pod_ips(&tokio::time::timeout(PATIENCE, changed).await.unwrap().unwrap());
    assert_eq!(pod_ips, BTreeSet::from(["10.0.0.1", "10.0.0.3"].map(str::to_owned)));

    server.delete("endpointslices", "shop/a");
    expect(&mut found, &["10.0.0.2:80"]).await;
}

#[tokio::test]
async fn sections_share_the_watches_that_they_have_in_common() {
    let (environment, server) = (environment(), KubernetesServer::start());
    server.put("pods", pod("a", "10.0.0.1"));
    let mut found = follow(&environment, &server, json!({ "role": "pod" }));
    expect(&mut found, &["10.0.0.1:80"]).await;
    let mut same = follow(
        &environment,
        &server,
        json!({ "role": "pod", "attach_metadata": { "namespace": true } }),
    );
    expect(&mut same, &["10.0.0.1:80"]).await;
    // One list of pods, one of namespaces.
    assert_eq!(server.lists(), 2);

    let selectors =
        json!([{ "role": "pod", "label": "app in (a, b)", "field": "status.phase=Running" }]);
    let section =
        json!({ "role": "pod", "selectors": selectors, "namespaces": { "names": ["shop"] } });
    let mut selected = follow(&environment, &server, section);
    expect(&mut selected, &["10.0.0.1:80"]).await;
    assert_eq!(
        server.last_list(),
        "/api/v1/namespaces/shop/pods?labelSelector=app+in+%28a%2C+b%29&fieldSelector=status.phase%3DRunning&limit=500&continue="
    );

    drop((found, same, selected));
    // Nobody wants them any more.
    tokio::time::timeout(PATIENCE, server.no_watches()).await.unwrap();
}

#[tokio::test]
async fn nothing_is_found_without_the_permission_for_all_of_it() {
    let (environment, server) = (environment(), KubernetesServer::start());
    server.put("pods", pod("a", "10.0.0.1"));
    server.forbid("nodes");
    let found = follow(
        &environment,
        &server,
        json!({ "role": "pod", "attach_metadata": { "node": true } }),
    );
    let reason = failure(&found).await;
    assert_eq!(reason, "cannot watch nodes: nodes is forbidden: this account cannot list it");
    assert_eq!(found.borrow().groups().count(), 0);
}

#[test]
fn a_section_without_a_server_needs_a_pod_around_it() {
    let section = Http::<Kubernetes>::deserialize(json!({ "role": "pod" })).unwrap();
    let login = Login::new(&section, &HashMap::new());
    assert_eq!(
        login.unwrap_err(),
        "not running in Kubernetes, as KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: set \
         'api_server' or 'kubeconfig_file'"
    );
}
