//! Three nodes start on the data of a released version, and each of them answers.
//!
//! The nodes keep their addresses, as in an upgrade.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use testkit::answers::{ask, differences, read};
use testkit::command::program;
use testkit::earlier::unpack;
use testkit::varve::Varve;
use testkit::wait::await_for;

const STORED: &str = "cluster.tar.zst";
const EXPECTED: &str = "cluster.json";
pub(crate) const FILES: [&str; 2] = [STORED, EXPECTED];

pub(crate) fn check(version: &str) {
    let folder = tempfile::tempdir().expect("there is room");
    unpack(version, STORED, folder.path());
    let peers = stored_addresses(folder.path());
    let mut nodes = [0, 1, 2].map(|at| {
        let logs = folder.path().join(format!("logs-{at}"));
        fs::create_dir(&logs).expect("there is room");
        let mut node = Varve::new(&logs)
            .with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", &peers[at])
            .with_variable("VARVE_CLUSTER_PEERS", &peers.join(","))
            .with_variable("VARVE_INSECURE_INTERNAL", "true");
        node.data = folder.path().join(format!("n{at}"));
        node
    });
    // A node needs a quorum to become ready.
    thread::scope(|scope| nodes.iter_mut().for_each(|node| drop(scope.spawn(|| node.start()))));
    let expected = read(version, EXPECTED);
    nodes.iter().for_each(await_health);
    for node in &nodes {
        assert!(node.await_blocks() > 0, "nothing was converted:\n{}", node.log());
        let client = node.client();
        let changed = differences(&expected, |question| ask(&client, question));
        assert!(changed.is_empty(), "{changed:#?}\n{}", node.log());
    }
}

/// The ports are ephemeral ones, so another test may have one for a while.
fn stored_addresses(folder: &Path) -> [String; 3] {
    let ports = fs::read(folder.join("ports")).expect("it was packed with the nodes");
    let ports: [u16; 3] = serde_json::from_slice(&ports).expect("it lists three ports");
    ports.map(|port| {
        let address = format!("127.0.0.1:{port}");
        let is_free = || TcpListener::bind(&address).ok().map(drop);
        await_for("a free port", Duration::from_secs(300), is_free).expect("the port is in use");
        address
    })
}

/// Waits until the node reaches the two others, and all replicas are complete.
fn await_health(node: &Varve) {
    let arguments = ["cluster", "status", "--wait=2m", "--url", &node.url()];
    let output = Command::new(program()).args(arguments).output().expect("the binary was built");
    let status = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let is_healthy = status.contains("3 nodes") && status.contains("3 replicas each; all is well");
    assert!(is_healthy, "{status}\n{}", node.log());
}
