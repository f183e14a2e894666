//! WALs of which something is damaged, made readable again for RocksDB: each batch that is not whole is left out.
//!
//! RocksDB can skip damage by itself, but it then takes what it has read of a damaged batch for the beginning of the next
//! one, and gives up. To a point before the damage it cannot go back either, once a column was flushed behind it. So the
//! fragments of such a batch get a kind here that every reader passes over. Files keep their length, and whole batches
//! their places.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use model::machine::GroupId;
use model::storage::StorageError;
use rocksdb::{WriteBatch, WriteBatchIteratorCf};

use super::tail::{
    self, BLOCK_BYTES, FIRST, Fragment, HEADER_BYTES, LAST, MIDDLE, WHOLE, checksum,
};
use crate::storage::keys;

/// RocksDB passes over kinds from 128 on that it does not know (`db/log_format.h`).
const PASSED_OVER: u8 = 0xfe;

/// A copy of a raft log that only a look needs. Its files are gone when it is dropped.
#[derive(Debug)]
pub(super) struct CopiedLog(PathBuf);

/// Those that a batch has entries of.
#[derive(Debug, Default)]
struct Groups(BTreeSet<GroupId>);

impl CopiedLog {
    /// Copies the database in `folder`, which nobody has open, beside it. What RocksDB never writes again is shared: it
    /// takes no room.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub(super) fn of(folder: &Path) -> Result<Self, StorageError> {
        let copy = Self(folder.with_extension("look"));
        let fill = || -> io::Result<()> {
            // An earlier look may have been killed.
            copy.delete()?;
            fs::create_dir(&copy.0)?;
            for entry in fs::read_dir(folder)? {
                let (from, name) = entry.map(|entry| (entry.path(), entry.file_name()))?;
                let to = copy.0.join(name);
                let kind = from.extension().and_then(|kind| kind.to_str());
                let is_shared =
                    matches!(kind, Some("sst" | "blob")) && fs::hard_link(&from, &to).is_ok();
                if !is_shared {
                    fs::copy(&from, &to)?;
                }
            }
            Ok(())
        };
        fill().map_err(|error| io_error(&copy.0, &error))?;
        Ok(copy)
    }

    /// Where it is.
    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    fn delete(&self) -> io::Result<()> {
        match fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for CopiedLog {
    fn drop(&mut self) {
        // The next look deletes what is left.
        self.delete().ok();
    }
}

/// Leaves out every batch in the WALs of `folder` that is not whole. Nobody may have the database open.
///
/// # Errors
/// When a file cannot be read or written. Each is then as it was, or done.
pub(super) fn leave_out_damaged(folder: &Path) -> Result<(), StorageError> {
    for (_, file) in tail::wals(folder)? {
        let mut wal = tail::read(folder, &file)?;
        if !leave_out(&mut wal) {
            continue;
        }
        let repaired = file.with_extension("repaired");
        let replace = || -> io::Result<()> {
            let mut out = File::create(&repaired)?;
            out.write_all(&wal)?;
            out.sync_all()?;
            fs::rename(&repaired, &file)?;
            File::open(folder)?.sync_all()
        };
        replace().map_err(|error| io_error(&file, &error))?;
    }
    Ok(())
}

fn io_error(path: &Path, error: &io::Error) -> StorageError {
    let (operation, path, reason) = ("a repair", path.to_owned(), error.to_string());
    match error.kind() {
        io::ErrorKind::StorageFull => StorageError::Full { operation, path, reason },
        _ => StorageError::Io { operation, path, reason },
    }
}

/// The groups of which the newest WAL in `folder` has entries behind all damage, once that is left out. Whatever they had
/// before shows: these follow it, or there is a gap.
///
/// # Errors
/// When the file cannot be read.
pub(super) fn gone_on(folder: &Path) -> Result<BTreeSet<GroupId>, StorageError> {
    let mut groups = Groups::default();
    let Some((_, file)) = tail::wals(folder)?.pop() else { return Ok(groups.0) };
    let (wal, mut at, mut batch) = (tail::read(folder, &file)?, 0, Vec::new());
    while at < wal.len() {
        let Some(Fragment { kind, end }) = fragment_at(&wal, at) else {
            at = (at + 1).next_multiple_of(BLOCK_BYTES);
            continue;
        };
        match kind {
            PASSED_OVER => groups.0.clear(),
            MIDDLE | LAST => {}
            _ => batch.clear(),
        }
        batch.extend_from_slice(&wal[at + HEADER_BYTES..end]);
        if matches!(kind, WHOLE | LAST) {
            WriteBatch::from_data(&batch).iterate_cf(&mut groups);
        }
        at = end;
    }
    Ok(groups.0)
}

impl WriteBatchIteratorCf for Groups {
    fn put_cf(&mut self, _: u32, key: &[u8], _: &[u8]) {
        self.0.extend(keys::entry_group(key));
    }

    fn delete_cf(&mut self, _: u32, _: &[u8]) {}

    fn merge_cf(&mut self, _: u32, _: &[u8], _: &[u8]) {}
}

/// Has readers of a WAL pass over every batch that is not whole. Returns whether there was one.
fn leave_out(wal: &mut [u8]) -> bool {
    let (mut at, mut begun, mut is_damaged) = (0, None, false);
    while at < wal.len() {
        let left = BLOCK_BYTES - at % BLOCK_BYTES;
        if left < HEADER_BYTES {
            at += left;
            continue;
        }
        let found = fragment_at(wal, at);
        let end = found.map_or_else(|| end_of_damage(wal, at), |fragment| fragment.end);
        let kind = found.map(|fragment| fragment.kind);
        let broken = match (kind, begun) {
            (None, begun) => Some(begun.unwrap_or(at)..end),
            (Some(MIDDLE | LAST), Some(_)) => None,
            // It has lost its beginning.
            (Some(MIDDLE | LAST), None) => Some(at..end),
            // The one before it has lost its end.
            (Some(_), begun) => begun.map(|begun| begun..at),
        };
        begun = match kind {
            Some(FIRST) => Some(at),
            Some(MIDDLE) => begun,
            _ => None,
        };
        if let Some(broken) = broken {
            pass_over(wal, broken);
            is_damaged = true;
        }
        at = end;
    }
    if let Some(begun) = begun {
        pass_over(wal, begun..wal.len());
    }
    is_damaged || begun.is_some()
}

/// The fragment that begins at `at`, if it is what was written, by RocksDB or here.
fn fragment_at(wal: &[u8], at: usize) -> Option<Fragment> {
    let is_passed_over = wal.get(at + HEADER_BYTES - 1) == Some(&PASSED_OVER);
    if is_passed_over { Fragment::of_any_kind(wal, at) } else { Fragment::at(wal, at) }
}

/// Where the next fragment begins behind a damaged one, whose length may be wrong; at the latest with the next block.
fn end_of_damage(wal: &[u8], at: usize) -> usize {
    let block_end = (at + 1).next_multiple_of(BLOCK_BYTES).min(wal.len());
    (at + 1..block_end).find(|at| fragment_at(wal, *at).is_some()).unwrap_or(block_end)
}

/// Makes fragments of a range that readers pass over. It begins where one does, and ends so or with its block.
fn pass_over(wal: &mut [u8], range: Range<usize>) {
    let mut from = range.start;
    while from < range.end {
        let end = (from + 1).next_multiple_of(BLOCK_BYTES).min(range.end);
        // What is shorter than a header is the empty end of a block or of the file.
        if let Some((header, payload)) = wal[from..end].split_first_chunk_mut::<HEADER_BYTES>() {
            let [a, b, c, d] = checksum(PASSED_OVER, payload).to_le_bytes();
            // No block is longer than a length can say.
            let [low, high, ..] = payload.len().to_le_bytes();
            *header = [a, b, c, d, low, high, PASSED_OVER];
        }
        from = end;
    }
}

#[cfg(test)]
mod tests;
