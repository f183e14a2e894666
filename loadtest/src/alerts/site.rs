//! Where rules are evaluated: one node, or three on the same machine.

use std::path::Path;

use anyhow::Context;
use testkit::ports::free_socket_address;
use testkit::process;

use crate::nodes::{Nodes, trust};
use crate::server::{Product, ServerProcess};

const NODES: usize = 3;

/// Nodes that run until this is dropped.
#[derive(Debug)]
pub(super) struct AlertingSite {
    pub(super) urls: Vec<String>,
    process_ids: Vec<u32>,
    _running: Running,
}

#[derive(Debug)]
#[expect(dead_code, reason = "processes end with it")]
enum Running {
    Alone(ServerProcess),
    Together(Nodes),
}

impl AlertingSite {
    /// Starts nodes with these flags, whose data are below `folder`.
    pub(super) fn start(
        varve: &Path,
        folder: &Path,
        flags: &[&str],
        is_cluster: bool,
    ) -> anyhow::Result<Self> {
        if !is_cluster {
            let server = ServerProcess::new(Product::Varve, varve.to_owned(), folder.join("node"))?;
            let mut server = server.with_arguments(flags);
            server.start()?;
            let (urls, process_ids) = (vec![server.url.clone()], vec![server.pid()?]);
            return Ok(Self { urls, process_ids, _running: Running::Alone(server) });
        }
        let addresses =
            (0..NODES).map(|_| free_socket_address()).collect::<anyhow::Result<Vec<_>>>()?;
        let trust = trust(varve, folder, true)?;
        let flags = [&[&*trust], flags].concat();
        let mut nodes = Nodes::start(varve, folder, &addresses, &addresses, &flags, None)?;
        nodes.await_whole().context("form a cluster")?;
        let (urls, process_ids) = (nodes.urls(), nodes.process_ids());
        Ok(Self { urls, process_ids, _running: Running::Together(nodes) })
    }

    /// CPU that all of them have used so far.
    pub(super) fn cpu_seconds(&self) -> anyhow::Result<f64> {
        self.process_ids.iter().map(|id| process::cpu_seconds(*id)).sum()
    }
}
