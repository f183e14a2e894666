//! Sees that the nodes of a cluster take writes, which proves that there is load when something happens to them.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::wait::await_some;

use crate::acks::Acks;

/// So many requests may be on their way to a node: the ack after theirs is that of a later one.
pub(crate) const CONNECTIONS: u32 = 2;
/// Longest wait for a cluster that can take writes to do so.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Reads the ledgers of loads while they are sent, one to each node.
#[derive(Debug)]
pub(crate) struct Witness<'a> {
    acks: Vec<Acks>,
    /// Set when the load ends, also by senders that fail.
    has_ended: &'a AtomicBool,
}

impl<'a> Witness<'a> {
    /// A witness of loads with these ledgers, on [`CONNECTIONS`] each.
    pub(crate) fn new(ledgers: &[PathBuf], has_ended: &'a AtomicBool) -> Self {
        Self { acks: ledgers.iter().map(|ledger| Acks::new(ledger)).collect(), has_ended }
    }

    /// Waits until each of the nodes that are `asked` has acked what was sent to it after this call.
    pub(crate) fn await_acks(&mut self, asked: impl Fn(usize) -> bool) -> anyhow::Result<()> {
        let has_ended = self.has_ended;
        for (node, acks) in self.acks.iter_mut().enumerate().filter(|(node, _)| asked(*node)) {
            let enough = acks.look()? + CONNECTIONS as usize + 1;
            let taken = await_some(TIMEOUT, || {
                ensure!(!has_ended.load(Ordering::Relaxed), "the load has ended too early");
                Ok((acks.look()? >= enough).then_some(()))
            })?;
            taken.with_context(|| format!("node {node} took no writes for {TIMEOUT:?}"))?;
        }
        Ok(())
    }
}
