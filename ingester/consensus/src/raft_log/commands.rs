//! Commands of a group's log, for those who read them beside Raft: the machine itself, before the log is cut, and whoever
//! passes on what is committed.
//!
//! Invariant: a reader sees only what the machine has applied, and keeps no group from stopping.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use model::machine::CommandLog;
use model::storage::StorageError;

use super::{GroupLog, Shared};
use crate::message::BATCH_BYTES;
use crate::types::{Payload, Vote};

/// Some commands of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoggedCommands {
    /// The first entry that the log still has. What was asked for before it is gone.
    pub first: u64,
    /// Each with the index of its entry, in order.
    pub commands: Vec<(u64, Bytes)>,
    /// The first entry that was not looked at.
    pub next: u64,
}

/// Reads the commands of one run of a replica.
#[derive(Debug, Clone)]
pub(crate) struct CommandReader(Weak<Shared>);

impl GroupLog {
    /// Reads its commands, and does not hold it.
    pub(crate) fn command_reader(&self) -> CommandReader {
        CommandReader(Arc::downgrade(&self.shared))
    }

    /// The index of the first entry that is not purged.
    fn first(&self) -> u64 {
        self.shared.inner.lock().first
    }
}

impl CommandLog for GroupLog {
    fn visit_commands(
        &self,
        range: Range<u64>,
        visit: &mut dyn FnMut(u64, &[u8]),
    ) -> Result<(), StorageError> {
        let Range { mut start, end } = range;
        while start < end {
            let entries = self.read(start..end, BATCH_BYTES)?;
            let Some(last) = entries.last() else { return Ok(()) };
            start = last.log_id.index + 1;
            for entry in &entries {
                if let Payload::Normal(command) = &entry.payload {
                    visit(entry.log_id.index, &command.0);
                }
            }
        }
        Ok(())
    }
}

impl CommandReader {
    /// The size of the log of all replicas on this node.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.0.upgrade().map_or(0, |shared| shared.writer.store().size_bytes())
    }

    /// The vote, as last saved. `None` once the run has released the log, because a later run may have saved another.
    pub(crate) fn saved_vote(&self) -> Option<Vote> {
        GroupLog { shared: self.0.upgrade()? }.vote()
    }

    /// What was applied from entry `from` on: about `bytes`, and at least one entry. Nothing if the log has been cut behind
    /// `from`.
    ///
    /// # Errors
    /// When an entry cannot be read, or the run has ended.
    pub(crate) fn read(&self, from: u64, bytes: usize) -> Result<LoggedCommands, StorageError> {
        let log = GroupLog { shared: self.0.upgrade().ok_or(StorageError::Closed)? };
        let (first, end) = (log.first(), log.shared.applied.get());
        if from < first || from >= end {
            return Ok(LoggedCommands { first, commands: Vec::new(), next: from });
        }
        let entries = log.read(from..end, bytes);
        let first = log.first();
        if from < first {
            // It has been cut while it was read.
            return Ok(LoggedCommands { first, commands: Vec::new(), next: from });
        }
        let entries = entries?;
        let next = entries.last().map_or(from, |last| last.log_id.index + 1);
        let commands = entries.into_iter().filter_map(|entry| match entry.payload {
            Payload::Normal(command) => Some((entry.log_id.index, command.0)),
            Payload::Blank | Payload::Membership(_) => None,
        });
        Ok(LoggedCommands { first, commands: commands.collect(), next })
    }
}
