//! A cluster under load, with everything that can go wrong with it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use testkit::clock::pause;
use testkit::wait::await_some;

use super::versions::Versions;
use crate::nodes::Nodes;
use crate::overview::Overview;
use crate::wires::Wires;
use crate::witness::Witness;

/// How long the load goes on before each fault.
pub(super) const CALM: Duration = Duration::from_secs(1);
/// How long nothing is written or read, so that all groups become idle.
const IDLE: Duration = Duration::from_secs(3);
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
    /// Pauses all writes and reads.
    pub(super) is_paused: &'a AtomicBool,
}

impl Stage<'_> {
    /// Waits until the cluster has all of its nodes and replicas, and each node takes writes.
    pub(super) fn await_well(&mut self) -> anyhow::Result<()> {
        self.nodes.await_whole()?;
        self.witness.await_acks(|_| true)
    }

    /// The first node from `first` on that leads a partition.
    pub(super) fn leader_from(&self, first: usize) -> anyhow::Result<usize> {
        let (known, urls) = (&self.wires.known, self.nodes.urls());
        Overview::await_that(&urls[first], |overview| {
            let leads = |node: &usize| {
                let (address, mut members) = (known[*node].to_string(), overview.nodes.iter());
                members.any(|member| member.address == address && member.leads > 0)
            };
            (first..known.len()).chain(0..first).find(leads)
        })
    }

    /// Pauses all writes and reads until [`Stage::resume`], and waits until the cluster is idle.
    pub(super) fn idle(&self) {
        self.is_paused.store(true, Ordering::Relaxed);
        pause(IDLE);
    }

    pub(super) fn resume(&self) {
        self.is_paused.store(false, Ordering::Relaxed);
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
