//! A ready process is safe to rely on, and what is wrong with it shows in the status or in its answers.

#[path = "ready/configuration.rs"]
mod configuration;
#[path = "ready/founders.rs"]
mod founders;
#[path = "ready/lost_partition.rs"]
mod lost_partition;
#[path = "ready/placement.rs"]
mod placement;
#[path = "ready/removal.rs"]
mod removal;
#[path = "ready/replacement.rs"]
mod replacement;
#[path = "ready/succession.rs"]
mod succession;
#[path = "ready/targets.rs"]
mod targets;

use std::path::Path;

use proto::remote_write::WriteRequest;
use testkit::ports::free_address;
use testkit::samples;
use testkit::varve::Varve;

const PARTITIONS: (&str, &str) = ("VARVE_INGESTER_PARTITIONS", "4");

/// The status and the body of a response, or why there is none.
fn get(process: &Varve, path: &str) -> String {
    let response = process.client().get(path, &[]);
    response.map_or_else(|error| error.to_string(), |(status, body)| format!("{status} {body}"))
}

/// A cluster of one node that processes without an ingester can join. It does not run yet.
fn listening_node(folder: &Path) -> Varve {
    let address = free_address();
    Varve::new(folder)
        .with_variable(PARTITIONS.0, PARTITIONS.1)
        .listening(&address)
        .with_variable("VARVE_CLUSTER_PEERS", &address)
        .with_variable("VARVE_CLUSTER_REPLICATION_FACTOR", "1")
}

/// A process of the cluster of `node` with only the roles of `target`. It does not run yet.
fn standalone(node: &Varve, target: &str) -> Varve {
    node.beside(&node.folder.join(target), target).without_variable("VARVE_CLUSTER_LISTEN_ADDRESS")
}

/// Sends one series, as [`samples::read`] takes it, until it is acknowledged.
fn write(process: &Varve, series: &str) {
    let request = WriteRequest { timeseries: vec![samples::read(series)], metadata: Vec::new() };
    let body = samples::compressed(&request);
    process.await_text("Ok(", || {
        let post = ureq::post(format!("{}/api/v1/write", process.url()));
        let post = post.content_type("application/x-protobuf").header("content-encoding", "snappy");
        format!("{:?}", post.send(&body).map(|response| response.status()))
    });
}
