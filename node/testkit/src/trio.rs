//! Three real processes that form a cluster.

use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::command::varve;
use crate::ports::free_address;
use crate::varve::Varve;
use crate::wait::await_for;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Nodes that have the same list of peers and the same variables, running.
pub fn form(folder: &Path, variables: &[(&str, &str)]) -> Vec<Varve> {
    let peers: Vec<String> = (0..3).map(|_| free_address()).collect();
    let certificates = folder.join("certificates").display().to_string();
    let made = varve(&["cluster", "certificates", &certificates]);
    assert!(made.starts_with("copy ca.pem, node.pem and node.key"), "{made}");
    let node = |(at, address): (usize, &String)| {
        Varve::new(&folder.join(at.to_string()))
            .with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", address)
            .with_variable("VARVE_CLUSTER_PEERS", &peers.join(","))
            .with_variable("VARVE_CLUSTER_CERTIFICATES", &certificates)
            .with_variables(variables)
    };
    let mut nodes: Vec<Varve> = peers.iter().enumerate().map(node).collect();
    start_together(&mut nodes);
    let leads = |node: &Varve| {
        let (_, status) = node.client().get("/api/v1/status/ingester", &[]).ok()?;
        status.contains("\"leads\":true").then_some(())
    };
    let all_lead = || nodes.iter().map(leads).collect::<Option<Vec<()>>>();
    await_for("every node to lead some partition", TIMEOUT, all_lead).expect("it does");
    nodes
}

/// Starts nodes in parallel, since none is ready without a quorum.
pub fn start_together(nodes: &mut [Varve]) {
    thread::scope(|scope| nodes.iter_mut().for_each(|node| drop(scope.spawn(|| node.start()))));
}
