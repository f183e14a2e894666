//! Three real processes that form a cluster.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::varve::{Varve, await_for, free_address, program};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a command that has to succeed, and returns what it prints.
pub(crate) fn varve(arguments: &[&str]) -> String {
    ask(arguments).expect("the command succeeds")
}

/// Runs a command, and returns what it prints; as an error, what was typed and what it says when it fails.
pub(crate) fn ask(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program()).args(arguments).output().expect("the binary was built");
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr)))
}

/// Nodes that have the same list of peers and the same variables, running.
pub(crate) fn form(folder: &Path, variables: &[(&str, &str)]) -> Vec<Varve> {
    let peers: Vec<String> = (0..3).map(|_| free_address()).collect();
    let certificates = folder.join("certificates").display().to_string();
    let made = varve(&["cluster", "certificates", &certificates]);
    assert!(made.starts_with("copy ca.pem, node.pem and node.key"), "{made}");
    let node = |(at, address): (usize, &String)| {
        let folder = folder.join(at.to_string());
        std::fs::create_dir_all(&folder).expect("there is room");
        let node = Varve::new(&folder)
            .with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", address)
            .with_variable("VARVE_CLUSTER_PEERS", &peers.join(","))
            .with_variable("VARVE_CLUSTER_CERTIFICATES", &certificates);
        variables.iter().fold(node, |node, (name, value)| node.with_variable(name, value))
    };
    let mut nodes: Vec<Varve> = peers.iter().enumerate().map(node).collect();
    // None is ready before all are there.
    thread::scope(|scope| nodes.iter_mut().for_each(|node| drop(scope.spawn(|| node.start()))));
    let leads = |node: &Varve| {
        let (_, status) = node.client().get("/api/v1/status/ingester", &[]).ok()?;
        status.contains("\"leads\":true").then_some(())
    };
    let all_lead = || nodes.iter().map(leads).collect::<Option<Vec<()>>>();
    await_for("every node to lead some partition", TIMEOUT, all_lead).expect("it does");
    nodes
}
