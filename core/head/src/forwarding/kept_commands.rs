//! Commands that are in the log no more, and that remote storages still need: kept in the state store, entry by entry.
//!
//! ```text
//!  column `pages`   state_id │ ffffffff              how far remote storages have got, and which entries are kept
//!                   state_id │ ffffffff │ entry u64  a command, with what is not stored of it
//! ```
//!
//! No page of series has such a number, so a restart does not read them. Each checkpoint adds what the log has and loses
//! behind it. Mostly that are the last few seconds, or nothing.
//!
//! Limit: [`KeptCommands::bytes_max`]. Beyond it the oldest go, and whoever needed them is told how many that were.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use model::machine::CommandLog;
use model::storage::{Column, StateBatch, StateStore, StorageError};

use super::{ForwardPositions, ForwardedCommand, Forwarding, KeptRead, unstored};
use crate::command::has_frames;
use crate::record::{RecordError, RecordWriter, open_record};
use crate::state::{State, StoreView};
use unstored::UnstoredFrames;

/// The number of a page that no series can be in.
const PAGE: u32 = u32::MAX;
/// Until it is told otherwise, a partition keeps this much.
const BYTES_MAX: u64 = 256 << 20;
/// What is written to the store at a time.
const BATCH_BYTES: usize = 1 << 20;

/// Entries that one checkpoint has kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct KeptEntries {
    first: u64,
    last: u64,
    /// What their commands take; 0 if none of them has samples.
    bytes: u64,
}

/// Which commands are kept.
#[derive(Debug, Clone)]
pub(crate) struct KeptCommands {
    /// One follows on the other.
    entries: VecDeque<KeptEntries>,
    /// These go with the next checkpoint.
    gone: Vec<KeptEntries>,
    /// The most that all of them may take.
    pub(crate) bytes_max: u64,
    /// Whether the store has a record of this.
    is_stored: bool,
    /// Whether the store has no other commands. A crash may leave some.
    is_swept: bool,
}

impl Default for KeptCommands {
    fn default() -> Self {
        let (entries, gone) = (VecDeque::new(), Vec::new());
        Self { entries, gone, bytes_max: BYTES_MAX, is_stored: false, is_swept: false }
    }
}

impl KeptCommands {
    /// Whether a checkpoint has nothing to keep, and nothing to let go.
    pub(crate) fn has_nothing_to_do(&self, positions: &ForwardPositions) -> bool {
        positions.0.is_empty() && self.entries.is_empty()
    }

    /// The entries of which everything is kept that somebody needs.
    pub(crate) fn covered(&self) -> Option<Range<u64>> {
        Some(self.entries.front()?.first..self.entries.back()?.last + 1)
    }

    /// Whether the store may have a command from `entry` or before.
    pub(crate) fn has_up_to(&self, entry: u64) -> bool {
        self.entries.iter().chain(&self.gone).any(|kept| kept.first <= entry && kept.bytes > 0)
    }

    /// Lets go of what nobody needs: all up to `position`, or everything if there is none.
    pub(crate) fn make_room(&mut self, position: Option<u64>) {
        let position = position.unwrap_or(u64::MAX);
        while let Some(oldest) = self.entries.pop_front_if(|oldest| oldest.last <= position) {
            self.gone.push(oldest);
        }
    }

    /// Lets go of the oldest commands if there are too many.
    fn limit(&mut self) {
        let mut bytes: u64 = self.entries.iter().map(|kept| kept.bytes).sum();
        while bytes > self.bytes_max
            && let Some(oldest) = self.entries.pop_front()
        {
            bytes -= oldest.bytes;
            self.gone.push(oldest);
        }
    }

    /// The entries that are still to be kept: those behind `position` up to the last one that is `applied`.
    pub(crate) fn missing(&self, position: Option<u64>, applied: u64) -> Option<Range<u64>> {
        let kept = self.entries.back().map_or(0, |newest| newest.last);
        let missing = position?.max(kept) + 1..applied + 1;
        (!missing.is_empty()).then_some(missing)
    }

    /// Deletes what a crash has left.
    pub(crate) fn sweep(
        &mut self,
        store: &dyn StateStore,
        state_id: u64,
    ) -> Result<(), StorageError> {
        if self.is_swept {
            return Ok(());
        }
        let covered = self.covered().unwrap_or(0..0);
        let (begin, end) = (command_key(state_id, 0), (state_id + 1).to_be_bytes());
        let [from, to] = [covered.start, covered.end].map(|entry| command_key(state_id, entry));
        let mut batch = store.batch();
        for (from, to) in [(&begin[..], &from[..]), (&to[..], &end[..])] {
            store.scan(Column::Pages, from, to, &mut |key, _| {
                batch.delete(Column::Pages, key);
                ControlFlow::Continue(())
            })?;
        }
        store.write(batch)?;
        self.is_swept = true;
        Ok(())
    }

    /// Keeps the commands with samples among `range`.
    pub(crate) fn add(
        &mut self,
        range: Range<u64>,
        log: &dyn CommandLog,
        unstored: &dyn Fn(u64) -> UnstoredFrames,
        store: &dyn StateStore,
        state_id: u64,
    ) -> Result<(), StorageError> {
        let (mut batch, mut bytes, mut written) = (store.batch(), 0, Ok(()));
        let mut record = RecordWriter::default();
        let visited = log.visit_commands(range.clone(), &mut |entry, command| {
            if written.is_err() || !has_frames(command) {
                return;
            }
            unstored::put(&unstored(entry), record.start());
            let value = record.bytes(command).finish();
            batch.put(Column::Pages, &command_key(state_id, entry), value);
            bytes += value.len() as u64;
            if batch.bytes() >= BATCH_BYTES {
                written = store.write(std::mem::replace(&mut batch, store.batch()));
            }
        });
        if let Err(error) = visited {
            tracing::error!(%error, "failed to read commands pending for remote storage; they are not forwarded");
        }
        written?;
        store.write(batch)?;
        let kept = KeptEntries { first: range.start, last: range.end - 1, bytes };
        match self.entries.back_mut() {
            // Where nothing comes, this does not grow.
            Some(newest) if newest.bytes == 0 && bytes == 0 => newest.last = kept.last,
            _ => self.entries.push_back(kept),
        }
        self.limit();
        Ok(())
    }

    /// Notes that a checkpoint has it as it is.
    pub(crate) fn written(&mut self, is_on: bool) {
        self.is_stored = is_on || !self.entries.is_empty();
    }

    /// Notes that this checkpoint is on disk, and has deleted the commands that were gone.
    pub(crate) fn persisted(&mut self) {
        self.gone.clear();
    }
}

impl State {
    /// Puts how far remote storages have got, and which commands are kept for them.
    pub(crate) fn put_forwarding(
        &self,
        state_id: u64,
        batch: &mut StateBatch,
        record: &mut RecordWriter,
    ) {
        let Forwarding { positions, kept, .. } = &self.forwarding;
        // After a failed checkpoint, entries that were gone may have been kept again.
        let covered = kept.covered().unwrap_or_default();
        for gone in kept.gone.iter().filter(|gone| gone.bytes > 0) {
            for entry in (gone.first..=gone.last).filter(|entry| !covered.contains(entry)) {
                batch.delete(Column::Pages, &command_key(state_id, entry));
            }
        }
        let key = list_key(state_id);
        if positions.0.is_empty() && kept.entries.is_empty() {
            if kept.is_stored {
                batch.delete(Column::Pages, &key);
            }
            return;
        }
        record.start().uvarint(positions.0.len() as u64);
        for (storage, entry) in &positions.0 {
            record.u64(*storage).u64(*entry);
        }
        record.uvarint(kept.entries.len() as u64);
        for KeptEntries { first, last, bytes } in &kept.entries {
            record.u64(*first).u64(*last).u64(*bytes);
        }
        batch.put(Column::Pages, &key, record.finish());
    }
}

impl Forwarding {
    /// What the newest checkpoint says.
    ///
    /// # Errors
    /// When the store fails, or the record is damaged.
    pub(crate) fn restore(
        store: &StoreView<'_>,
    ) -> Result<Result<Self, RecordError>, StorageError> {
        let record = store.store.get(Column::Pages, &list_key(store.state_id))?;
        Ok(record.map_or_else(|| Ok(Self::default()), |record| Self::take(&record)))
    }

    fn take(record: &[u8]) -> Result<Self, RecordError> {
        let mut record = open_record(record)?;
        let mut forwarding = Self::default();
        for _ in 0..record.uvarint()? {
            forwarding.positions.0.insert(record.u64()?, record.u64()?);
        }
        for _ in 0..record.uvarint()? {
            let (first, last, bytes) = (record.u64()?, record.u64()?, record.u64()?);
            forwarding.kept.entries.push_back(KeptEntries { first, last, bytes });
        }
        forwarding.kept.is_stored = true;
        Ok(forwarding)
    }
}

/// Where the pages of series end in the column `pages`, and this begins.
pub(crate) fn list_key(state_id: u64) -> [u8; 12] {
    crate::checkpoint::page_key(state_id, PAGE)
}

fn command_key(state_id: u64, entry: u64) -> [u8; 20] {
    let mut key = [0; 20];
    key[..12].copy_from_slice(&list_key(state_id));
    key[12..].copy_from_slice(&entry.to_be_bytes());
    key
}

/// Reads the commands from entry `from` on, about `bytes` of them. `covered` are the entries that are kept.
pub(super) fn read(
    store: &dyn StateStore,
    state_id: u64,
    covered: Option<Range<u64>>,
    from: u64,
    bytes: usize,
) -> Result<KeptRead, StorageError> {
    let mut read = KeptRead { next: from, ..KeptRead::default() };
    let Some(covered) = covered.filter(|covered| from < covered.end) else { return Ok(read) };
    read.lost = covered.start.saturating_sub(from);
    read.next = covered.end;
    let [from, to] =
        [from.max(covered.start), covered.end].map(|entry| command_key(state_id, entry));
    let mut taken = 0;
    store.scan(Column::Pages, &from, &to, &mut |key, value| {
        let entry = key.last_chunk().map_or(0, |entry| u64::from_be_bytes(*entry));
        if taken >= bytes {
            read.next = entry;
            return ControlFlow::Break(());
        }
        taken += value.len();
        match take_command(entry, value) {
            Ok(command) => read.commands.push(command),
            Err(error) => {
                tracing::error!(entry, %error, "not forwarding a damaged command");
                read.lost += 1;
            }
        }
        ControlFlow::Continue(())
    })?;
    Ok(read)
}

fn take_command(entry: u64, value: &[u8]) -> Result<ForwardedCommand, RecordError> {
    let mut record = open_record(value)?;
    let unstored = unstored::take(&mut record)?;
    Ok(ForwardedCommand {
        entry,
        unstored,
        command: Bytes::copy_from_slice(record.prefixed_bytes()?),
    })
}
