//! Three nodes start on the data of a released version, and each of them answers.
//!
//! The nodes keep their addresses, as in an upgrade.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use loadtest::splits;
use testkit::answers::{ask, differences, read};
use testkit::earlier::unpack;
use testkit::trio::start_together;
use testkit::varve::Varve;
use testkit::wait::await_for;

use crate::scaling::{Upgrade, predates_scaling};

const STORED: &str = "cluster.tar.zst";
const EXPECTED: &str = "cluster.json";
pub(crate) const FILES: [&str; 2] = [STORED, EXPECTED];

pub(crate) fn check(version: &str) {
    let folder = tempfile::tempdir().expect("there is room");
    unpack(version, STORED, folder.path());
    let mut nodes = stored_nodes(folder.path()).map(|mut node| {
        if predates_scaling(version) {
            // These must have no effect until scaling is enabled.
            for (name, value) in splits::variables(1) {
                node = node.with_variable(name, &value);
            }
        }
        node
    });
    start_together(&mut nodes);
    let expected = read(version, EXPECTED);
    nodes.iter().for_each(await_health);
    for node in &nodes {
        assert!(node.await_blocks() > 0, "nothing was converted:\n{}", node.log());
        let client = node.client();
        let changed = differences(&expected, |question| ask(&client, question));
        assert!(changed.is_empty(), "{changed:#?}\n{}", node.log());
    }
    let ask = |node: &Varve, question: &str| ask(&node.client(), question);
    Upgrade { version, tenant: None, moved: "temperature", expected, ask }.check(nodes.into());
}

/// The three nodes that were unpacked into `folder`, with their addresses. They are not started yet.
pub(crate) fn stored_nodes(folder: &Path) -> [Varve; 3] {
    let peers = stored_addresses(folder);
    [0, 1, 2].map(|at| {
        let mut node = Varve::new(&folder.join(format!("logs-{at}")))
            .listening(&peers[at])
            .with_variable("VARVE_CLUSTER_PEERS", &peers.join(","));
        node.data = folder.join(format!("n{at}"));
        node
    })
}

/// Another test may have one of the ports for a while. Each is reserved as `testkit::ports` does it, by the UDP port of
/// the same number, so that no test takes it while its node restarts.
fn stored_addresses(folder: &Path) -> [String; 3] {
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let ports = fs::read(folder.join("ports")).expect("it was packed with the nodes");
    let ports: [u16; 3] = serde_json::from_slice(&ports).expect("it lists three ports");
    ports.map(|port| {
        let address = format!("127.0.0.1:{port}");
        let reserve =
            || UdpSocket::bind(&address).ok().filter(|_| TcpListener::bind(&address).is_ok());
        let reservation = await_for("a free port", Duration::from_secs(300), reserve)
            .expect("the port is in use");
        RESERVED.lock().expect("no holder panics").push(reservation);
        address
    })
}

/// Waits until the node reaches the two others, and all replicas are complete.
fn await_health(node: &Varve) {
    let status = node.await_status("3 replicas each; all is well");
    assert!(status.contains("3 nodes"), "{status}\n{}", node.log());
}
