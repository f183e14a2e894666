//! What is wrong with this process right now.
//!
//! The role that notices a problem sets it, and clears it when it has evidence that it is over. The cluster status and the
//! built-in alerts read the list, so they need no stored sample and know no role.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// A condition that an operator has to know about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// Writes are refused, because disk or memory is short.
    WritesRefused,
    /// A Raft group that this process needs has no quorum.
    QuorumLost,
    /// The cluster has removed this node.
    NodeForgotten,
    /// The archive cannot be read or written.
    ArchiveFailing,
    /// The archive lacks something that was handed over to it.
    ArchiveIncomplete,
    /// Another live cluster with the same id uses the archive.
    ArchiveContested,
    /// What has expired cannot be deleted.
    RetentionStuck,
    /// Alerts fire, but notifications reach nobody.
    NotificationsUndelivered,
}

/// The current problems of one node, shared by its clones.
#[derive(Debug, Clone, Default)]
pub struct Problems(Arc<Mutex<BTreeMap<ProblemKind, String>>>);

impl Problems {
    /// Sets a problem, with a message that names the cause and the remedy, or clears it with `None`.
    pub fn set(&self, kind: ProblemKind, message: Option<String>) {
        let mut problems = self.0.lock();
        match message {
            Some(message) => problems.insert(kind, message),
            None => problems.remove(&kind),
        };
    }

    /// Each problem that is set, with its message.
    #[must_use]
    pub fn current(&self) -> BTreeMap<ProblemKind, String> {
        self.0.lock().clone()
    }
}
