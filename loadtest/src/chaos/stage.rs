//! A cluster under load, with everything that can go wrong with it.

use std::time::Duration;

use anyhow::Context;

use super::versions::Versions;
use crate::clock::{await_some, pause};
use crate::nodes::Nodes;
use crate::wires::Wires;
use crate::witness::Witness;

/// How long the load goes on before each fault.
pub(super) const CALM: Duration = Duration::from_secs(1);
/// Longest wait for every node to lead something. One whose disk was slow does not before it has been well for five
/// minutes.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Where faults happen.
#[derive(Debug)]
pub(super) struct Stage<'a> {
    pub(super) nodes: Nodes,
    pub(super) wires: Wires,
    pub(super) versions: Versions<'a>,
    /// Sees what the nodes ack.
    pub(super) witness: Witness<'a>,
}

impl Stage<'_> {
    /// Waits until the cluster has all of its nodes and replicas, and each node takes writes.
    pub(super) fn await_well(&mut self) -> anyhow::Result<()> {
        self.nodes.await_whole()?;
        self.witness.await_acks(|_| true)
    }

    /// Waits until it has been well for a while, and every node leads something: who loses one that leads nothing
    /// feels nothing of it.
    pub(super) fn await_calm(&mut self) -> anyhow::Result<()> {
        let mut last = String::new();
        let calm = await_some(BALANCE_TIMEOUT, || {
            self.await_well()?;
            pause(CALM);
            last = self.nodes.check_balance().err().unwrap_or_default();
            anyhow::Ok(last.is_empty().then_some(()))
        })?;
        calm.with_context(|| format!("some node leads nothing after {BALANCE_TIMEOUT:?}: {last}"))
    }
}
