//! A ready process is safe to rely on, and what is wrong with it shows in the status or in its answers.

#[path = "ready/configuration.rs"]
mod configuration;
#[path = "ready/founders.rs"]
mod founders;
#[path = "ready/replacement.rs"]
mod replacement;
#[path = "ready/succession.rs"]
mod succession;
#[path = "ready/targets.rs"]
mod targets;

use std::fs;
use std::path::Path;
use std::time::Duration;

use proto::remote_write::WriteRequest;
use testkit::command::ask;
use testkit::ports::free_address;
use testkit::samples;
use testkit::varve::Varve;
use testkit::wait::await_for;

const TIMEOUT: Duration = Duration::from_secs(90);

const PARTITIONS: (&str, &str) = ("VARVE_INGESTER_PARTITIONS", "4");

/// The status and the body of a response, or why there is none.
fn get(process: &Varve, path: &str) -> String {
    let response = process.client().get(path, &[]);
    response.map_or_else(|error| error.to_string(), |(status, body)| format!("{status} {body}"))
}

/// Waits until what `look` returns contains `text`, and returns that.
fn await_text(text: &str, process: &Varve, look: impl Fn() -> String) -> String {
    let seen = await_for(text, TIMEOUT, || Some(look()).filter(|seen| seen.contains(text)));
    assert!(seen.is_some(), "{}\n{}", look(), process.log());
    seen.unwrap_or_default()
}

fn await_ready(process: &Varve) {
    await_text("200 Varve is ready", process, || get(process, "/-/ready"));
}

fn await_status(process: &Varve, text: &str) -> String {
    let status =
        || ask(&["cluster", "status", "--url", &process.url()]).unwrap_or_else(|error| error);
    await_text(text, process, status)
}

/// A cluster of one node that processes without an ingester can join. It does not run yet.
fn listening_node(folder: &Path) -> Varve {
    let address = free_address();
    Varve::new(folder)
        .with_variable(PARTITIONS.0, PARTITIONS.1)
        .with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", &address)
        .with_variable("VARVE_CLUSTER_PEERS", &address)
        .with_variable("VARVE_CLUSTER_REPLICATION_FACTOR", "1")
        .with_variable("VARVE_INSECURE_INTERNAL", "true")
}

/// A process of the cluster of `node` with only the roles of `target`. It does not run yet.
fn standalone(node: &Varve, target: &str) -> Varve {
    let folder = node.folder.join(target);
    fs::create_dir(&folder).expect("there is room");
    node.beside(&folder, target).without_variable("VARVE_CLUSTER_LISTEN_ADDRESS")
}

/// Sends one series, as [`samples::read`] takes it, until it is acknowledged.
fn write(process: &Varve, series: &str) {
    let request = WriteRequest { timeseries: vec![samples::read(series)], metadata: Vec::new() };
    let body = samples::compressed(&request);
    await_text("Ok(", process, || {
        let post = ureq::post(format!("{}/api/v1/write", process.url()));
        let post = post
            .header("content-type", "application/x-protobuf")
            .header("content-encoding", "snappy");
        format!("{:?}", post.send(&body).map(|response| response.status()))
    });
}
