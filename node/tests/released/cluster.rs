//! Three nodes start on the data of a released version, and each of them answers.
//!
//! The nodes get new addresses, and find each other through `--cluster.peers`. The stored addresses are in the range of
//! ephemeral ports, so any other process may have them.

use std::process::Command;
use std::{fs, thread};

use crate::answers::{ask, differences, read};
use crate::earlier::unpack;
use crate::varve::{Varve, free_address, program};

const STORED: &str = "cluster.tar.zst";
const EXPECTED: &str = "cluster.json";
pub(crate) const FILES: [&str; 2] = [STORED, EXPECTED];

pub(crate) fn check(version: &str) {
    let folder = tempfile::tempdir().expect("there is room");
    unpack(version, STORED, folder.path());
    let peers = [(); 3].map(|()| free_address());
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
    for node in &nodes {
        await_health(node);
        let client = node.client();
        let changed = differences(&expected, |question| ask(&client, question));
        assert!(changed.is_empty(), "{changed:#?}\n{}", node.log());
    }
}

/// Waits until the node reaches the two others, and all replicas are complete.
fn await_health(node: &Varve) {
    let arguments = ["cluster", "status", "--wait=2m", "--url", &node.url()];
    let output = Command::new(program()).args(arguments).output().expect("the binary was built");
    let status = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let is_healthy = status.contains("3 nodes") && status.contains("3 replicas each; all is well");
    assert!(is_healthy, "{status}\n{}", node.log());
}
