//! Answers of an engine, written down in short, and the targets that follow.

use axum::extract::Query;
use axum::routing::get;
use serde_json::{Value, json};

use super::*;
use crate::provider::tests::serve;

/// A container in networks, each `NAME=IP`.
fn container(name: &str, mode: &str, networks: &str, ports: &[u16]) -> Value {
    let networks: BTreeMap<_, _> = networks
        .split_whitespace()
        .filter_map(|network| network.split_once('='))
        .map(|(name, ip)| {
            (name, json!({"NetworkID": format!("id-{name}"), "IPAddress": ip, "Links": null}))
        })
        .collect();
    let ports = ports.iter().map(|port| json!({"PrivatePort": port, "Type": "tcp"}));
    json!({
        "Id": name, "Names": [format!("/{name}")], "Image": "app:1", "ImageID": "sha256:1",
        "Ports": ports.collect::<Vec<_>>(), "Labels": {"com.docker.compose.service": name},
        "HostConfig": {"NetworkMode": mode}, "NetworkSettings": {"Networks": networks}, "Mounts": [],
    })
}

fn network(name: &str) -> Value {
    json!({
        "Name": name, "Id": format!("id-{name}"), "Scope": "local", "Internal": false, "Ingress": false,
        "Labels": {"a.b": "c"}, "Driver": "bridge",
    })
}

fn targets(containers: Vec<Value>, takes_first_network: bool) -> Vec<BTreeMap<String, String>> {
    let containers: Vec<Container> =
        config::json::read(json!(containers).to_string().as_bytes()).unwrap();
    let networks: Vec<Network> =
        config::json::read(json!([network("one"), network("two")]).to_string().as_bytes()).unwrap();
    let host_networking_host = "localhost".to_owned();
    ContainerTargets { port: 80, host_networking_host, takes_first_network }
        .of(&containers, &networks)
}

#[test]
fn a_target_for_each_port_and_network() {
    let mysql = container("mysql", "one", "two=10.2.0.2 one=10.1.0.2", &[3306, 33060]);
    let cases = [
        (container("node", "one", "one=10.1.0.1", &[9100]), "10.1.0.1:9100", "10.1.0.1:9100"),
        (container("no-port", "one", "one=10.1.0.1", &[]), "10.1.0.1:80", "10.1.0.1:80"),
        (container("host", "host", "host=", &[]), "localhost", "localhost"),
        (
            container("exporter", "container:mysql", "", &[9104]),
            "10.1.0.2:9104",
            "10.1.0.2:9104 10.2.0.2:9104",
        ),
        (container("lost", "container:gone", "", &[9104]), "", ""),
        (container("self", "container:self", "", &[1]), "", ""),
        (container("third", "container:exporter", "", &[5]), "10.1.0.2:5", "10.1.0.2:5 10.2.0.2:5"),
        (
            json!({"Id": "bare", "Names": ["/bare"], "Ports": null, "Labels": null, "NetworkSettings": {}}),
            "",
            "",
        ),
        (json!({"Id": "nameless", "Names": null}), "", ""),
        (
            mysql,
            "10.1.0.2:3306 10.1.0.2:33060",
            "10.1.0.2:3306 10.1.0.2:33060 10.2.0.2:3306 10.2.0.2:33060",
        ),
    ];
    for takes_first in [true, false] {
        let found = targets(cases.iter().map(|case| case.0.clone()).collect(), takes_first);
        for case in &cases {
            let id = case.0["Id"].as_str().unwrap();
            let own = found.iter().filter(|target| target["__meta_docker_container_id"] == id);
            let addresses: Vec<_> = own.map(|target| target["__address__"].as_str()).collect();
            let expected = if takes_first { case.1 } else { case.2 };
            assert_eq!(addresses.join(" "), expected, "{id}");
        }
    }
}

#[test]
fn a_target_has_these_labels() {
    let mut container = container("web", "one", "one=", &[]);
    container["NetworkSettings"]["Networks"]["one"]["GlobalIPv6Address"] = json!("fc00::2");
    container["Ports"] = json!([
        {"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"},
        {"PrivatePort": 53, "Type": "udp"},
    ]);
    let found = targets(vec![container], true);
    assert_eq!(found.len(), 1);
    let labels: Vec<_> = found[0].iter().map(|(name, value)| format!("{name}={value}")).collect();
    let expected = [
        "__address__=[fc00::2]:80",
        "__meta_docker_container_id=web",
        "__meta_docker_container_image=app:1",
        "__meta_docker_container_image_id=sha256:1",
        "__meta_docker_container_label_com_docker_compose_service=web",
        "__meta_docker_container_name=/web",
        "__meta_docker_container_network_mode=one",
        "__meta_docker_network_id=id-one",
        "__meta_docker_network_ingress=false",
        "__meta_docker_network_internal=false",
        "__meta_docker_network_ip=fc00::2",
        "__meta_docker_network_label_a_b=c",
        "__meta_docker_network_name=one",
        "__meta_docker_network_scope=local",
        "__meta_docker_port_private=80",
        "__meta_docker_port_public=8080",
        "__meta_docker_port_public_ip=0.0.0.0",
    ];
    assert_eq!(labels, expected);
}

fn routes() -> axum::Router {
    let containers = |Query(query): Query<BTreeMap<String, String>>| async move {
        let filters = r#"{"label":["a=b","c"],"status":["running"]}"#;
        assert_eq!(query.get("filters").map(String::as_str), Some(filters));
        axum::Json(json!([container("web", "one", "one=10.1.0.1", &[80])]))
    };
    let networks = || async { axum::Json(json!([network("one")])) };
    axum::Router::new().route("/containers/json", get(containers)).route("/networks", get(networks))
}

#[tokio::test]
async fn an_engine_is_asked_by_tcp_and_by_its_socket() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("docker.sock");
    let listener = tokio::net::UnixListener::bind(&socket).unwrap();
    chassis::Tasks::new().spawn("engine", async { axum::serve(listener, routes()).await });
    let address = serve(routes()).await;
    for host in [
        format!("tcp://{address}"),
        format!("http://{address}/"),
        format!("unix://{}", socket.display()),
    ] {
        let yaml = format!(
            "{{host: '{host}', filters: [{{name: label, values: [a=b]}}, {{name: label, values: [c]}}, \
             {{name: status, values: [running]}}]}}"
        );
        let environment = Environment::new(&chassis::Context::system());
        let settings = config::yaml::read(&yaml).unwrap();
        let mut refreshed = DockerContainers::new(&settings, &environment).unwrap();
        let groups = refreshed.listing.list().await.unwrap();
        assert_eq!(groups[0].targets[0]["__address__"], "10.1.0.1:80", "{host}");
    }
}
