//! The files in `deploy`, checked with the programs that read them. Tests that also need Varve are in `node/tests`.

#![cfg(test)]

#[path = "deploy/chart.rs"]
mod chart;
#[path = "deploy/compose.rs"]
mod compose;
#[path = "deploy/containers.rs"]
mod containers;
#[path = "deploy/control_plane.rs"]
mod control_plane;
#[path = "deploy/debian.rs"]
mod debian;
#[path = "deploy/isolation.rs"]
mod isolation;
#[path = "deploy/kubelet.rs"]
mod kubelet;
#[path = "deploy/kubernetes.rs"]
mod kubernetes;
#[path = "deploy/measurements.rs"]
mod measurements;
#[path = "deploy/network.rs"]
mod network;

use std::fs;
use std::process::Command;

use serde_json::Value;
use testkit::command::succeed;
use testkit::installed::installed;
use testkit::ports::free_socket_address;

const CHART: &str = "../deploy/helm/varve";

fn free_port() -> u16 {
    free_socket_address().unwrap().port()
}

/// Runs a Helm command on the chart, for the release `varve` in the namespace `monitoring`.
fn helm(arguments: &[&str], values: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, values).unwrap();
    let mut helm = Command::new(installed("VARVE_HELM"));
    succeed(
        helm.args(arguments)
            .args(["varve", CHART, "--namespace=monitoring", "--values"])
            .arg(file.path()),
    )
}

/// A chart that has Varve's as the optional dependency `metrics`.
fn parent_chart() -> tempfile::TempDir {
    let parent = tempfile::tempdir().unwrap();
    let charts = parent.path().join("charts");
    fs::create_dir(&charts).unwrap();
    succeed(Command::new("cp").args(["-RL", CHART]).arg(&charts));
    let chart = "{apiVersion: v2, name: parent, version: 1.0.0,
        dependencies: [{name: varve, version: '*', alias: metrics, condition: metrics.enabled}]}";
    fs::write(parent.path().join("Chart.yaml"), chart).unwrap();
    parent
}

/// The code blocks of one language in the guide for migrating from kube-prometheus-stack.
fn migration_guide(language: &str) -> Vec<String> {
    let page = fs::read_to_string("../docs/operations/moving.md").unwrap();
    let mut sections = page.split("\n## ");
    let guide = sections.find(|it| it.starts_with("Migrate from kube-prometheus-stack")).unwrap();
    guide.split("```").filter_map(|it| it.strip_prefix(language)).map(str::to_owned).collect()
}

fn yaml(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
