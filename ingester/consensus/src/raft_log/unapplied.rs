//! Reads the commands that a state machine applies, in bounded memory.
//!
//! openraft loads all entries that have been committed before it applies the first one. After a restart that is the whole
//! log, and on a slow follower its backlog. So openraft gets the entries without their commands, and the state machine
//! reads these in small batches.

use std::vec;

use bytes::Bytes;
use model::storage::StorageError;

use super::{GroupLog, missing};
use crate::message::BATCH_BYTES;
use crate::types::{Command, Entry, LogId, Payload};

/// Entries in one read, unless they have more than [`BATCH_BYTES`].
const BATCH_ENTRIES: u64 = 64;

/// Committed entries that were read ahead.
#[derive(Debug, Default)]
pub(crate) struct UnappliedCommands(vec::IntoIter<Entry>);

impl UnappliedCommands {
    /// The command of the entry `id`. Calls must be in the order of the log.
    ///
    /// # Errors
    /// When the entry cannot be read.
    pub(crate) fn take(&mut self, log: &GroupLog, id: LogId) -> Result<Bytes, StorageError> {
        let mut found = self.0.find(|entry| entry.log_id == id);
        if found.is_none() {
            // A new leader may remove uncommitted entries during the read.
            let committed = log.shared.inner.lock().committed.map_or(0, |last| last.index);
            let last = committed.clamp(id.index, id.index + BATCH_ENTRIES - 1);
            self.0 = log.read(id.index..last + 1, BATCH_BYTES)?.into_iter();
            found = self.0.find(|entry| entry.log_id == id);
        }
        match found.map(|entry| entry.payload) {
            Some(Payload::Normal(Command(command))) => Ok(command),
            _ => Err(missing(log.group(), id.index)),
        }
    }
}

pub(super) fn without_command(mut entry: Entry) -> Entry {
    if let Payload::Normal(Command(command)) = &mut entry.payload {
        *command = Bytes::new();
    }
    entry
}
