//! The WALs of the raft log, as the machine may have left them when it stopped, and a disk since.
//!
//! A batch that was being written then is there in part: the file ends within it, or has its size while some
//! of its sectors were never written. These read as zeros, since RocksDB reserves the room beforehand. RocksDB
//! takes some of such ends for damage. Others it drops without a word, even if whole batches follow. So each
//! start looks at the files first; afterwards they are gone. That costs next to nothing: RocksDB reads them
//! right after, and they hold some 32 MiB together.
//!
//! Invariant: nothing that was synced is taken for torn. A batch is synced before the next one is written
//! ([`crate::log_writer`]), so only the last one can be torn: whatever begins behind a damage proves that it is
//! one, and so does a newer WAL. A last batch that lacks no sector, and is still not what was written, is damaged as
//! well.
//!
//! ```text
//!  file      blocks of 32 KiB; no fragment leaves its block, whose last bytes are empty if no header fits
//!  fragment  crc32c u32, masked │ length u16 │ kind u8 │ payload        little endian
//! ```

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::{fmt, io};

use model::storage::StorageError;

/// RocksDB's block of a WAL (`db/log_format.h`).
pub(super) const BLOCK_BYTES: usize = 32 << 10;
/// Bytes of a fragment before its payload.
pub(super) const HEADER_BYTES: usize = 7;
/// What a disk writes as a whole or not at all.
const SECTOR_BYTES: usize = 512;
/// What RocksDB adds to a checksum, so that one over others is as good (`util/crc32c.h`).
const MASK: u32 = 0xa282_ead8;

/// The kinds of fragments: a batch in one piece, or one of several.
pub(super) const WHOLE: u8 = 1;
pub(super) const FIRST: u8 = 2;
pub(super) const MIDDLE: u8 = 3;
pub(super) const LAST: u8 = 4;

/// What there is of a batch that was never written to its end, up to the end of its file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TornTail {
    /// The WAL.
    pub(crate) file: PathBuf,
    /// Where it begins.
    pub(crate) offset: u64,
    /// How much it is.
    pub(crate) bytes: u64,
}

/// An older WAL that is not what was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DamagedWal {
    /// Later ones have higher numbers.
    pub(super) number: u64,
    file: PathBuf,
    offset: usize,
}

/// A part of a batch that lies in one block.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fragment {
    pub(super) kind: u8,
    /// Where it ends.
    pub(super) end: usize,
}

impl TornTail {
    /// Looks for one in the database in `folder`, which may not be there yet.
    ///
    /// # Errors
    /// When something is damaged that had been synced, or the file cannot be read.
    pub(super) fn find(folder: &Path) -> Result<Option<Self>, StorageError> {
        let Some((_, file)) = wals(folder)?.pop() else { return Ok(None) };
        let wal = read(folder, &file)?;
        match torn_at(&wal) {
            Ok(None) => Ok(None),
            Ok(Some(at)) => {
                Ok(Some(Self { file, offset: at as u64, bytes: (wal.len() - at) as u64 }))
            }
            Err(at) => Err(changed(folder, &file, at)),
        }
    }

    /// Takes it out of its file.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub(super) fn cut(&self) -> Result<(), StorageError> {
        let file = File::options().write(true).open(&self.file);
        let cut = file.and_then(|file| file.set_len(self.offset).and_then(|()| file.sync_all()));
        cut.map_err(|error| StorageError::Io {
            operation: "a cut",
            path: self.file.clone(),
            reason: error.to_string(),
        })
    }
}

impl fmt::Display for TornTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of {} from byte {} on", self.bytes, self.file.display(), self.offset)
    }
}

impl DamagedWal {
    /// Looks for some behind which there are newer ones. RocksDB may have no use for them any more.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub(super) fn find(folder: &Path) -> Result<Vec<Self>, StorageError> {
        let (mut wals, mut damaged) = (wals(folder)?, Vec::new());
        wals.pop();
        for (number, file) in wals {
            let (Ok(Some(offset)) | Err(offset)) = torn_at(&read(folder, &file)?) else { continue };
            damaged.push(Self { number, file, offset });
        }
        Ok(damaged)
    }

    /// Why the database in `folder` cannot be opened.
    pub(super) fn refusal(&self, folder: &Path) -> StorageError {
        changed(folder, &self.file, self.offset)
    }
}

/// The WALs in `folder` that have anything, ascending, with their numbers.
pub(super) fn wals(folder: &Path) -> Result<Vec<(u64, PathBuf)>, StorageError> {
    let list = || -> io::Result<Vec<(u64, PathBuf)>> {
        let mut wals = Vec::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let path = entry.path();
            let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
            if path.extension().is_some_and(|it| it == "log") && entry.metadata()?.len() > 0 {
                wals.extend(number.map(|number| (number, path)));
            }
        }
        wals.sort_unstable();
        Ok(wals)
    };
    or_nothing(folder, list())
}

pub(super) fn read(folder: &Path, file: &Path) -> Result<Vec<u8>, StorageError> {
    or_nothing(folder, fs::read(file))
}

/// What is not there is nothing: the database is new, or another process uses it and deletes its files, which RocksDB
/// will notice.
fn or_nothing<T: Default>(folder: &Path, found: io::Result<T>) -> Result<T, StorageError> {
    match found {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        found => found.map_err(|error| StorageError::Io {
            operation: super::OPENING,
            path: folder.to_owned(),
            reason: format!("IO error: {error}"),
        }),
    }
}

fn changed(folder: &Path, file: &Path, at: usize) -> StorageError {
    let reason =
        format!("Corruption: {} has changed at byte {at} since it was written", file.display());
    StorageError::Unreadable { operation: super::OPENING, path: folder.to_owned(), reason }
}

/// Where the torn batch begins with which a WAL ends, if it does. Fails with the place of a damage.
fn torn_at(wal: &[u8]) -> Result<Option<usize>, usize> {
    let (mut at, mut batch) = (0, None);
    while at < wal.len() {
        let left = BLOCK_BYTES - at % BLOCK_BYTES;
        if left < HEADER_BYTES {
            at += left;
            continue;
        }
        let begins = batch.unwrap_or(at);
        let Some(Fragment { kind, end }) = Fragment::at(wal, at) else {
            let is_torn = !is_followed(wal, at) && is_partial(wal, at);
            return if is_torn { Ok(Some(begins)) } else { Err(at) };
        };
        batch = matches!(kind, FIRST | MIDDLE).then_some(begins);
        at = end;
    }
    Ok(batch)
}

/// Whether something else begins behind the batch that is not whole at `at`.
fn is_followed(wal: &[u8], at: usize) -> bool {
    // The next fragment may be anywhere: the length of this one may be wrong.
    let mut at = at + 1;
    while at < wal.len() {
        match Fragment::at(wal, at) {
            None => at += 1,
            Some(Fragment { kind: MIDDLE, end }) => at = end,
            Some(Fragment { kind, end }) => return kind != LAST || end < wal.len(),
        }
    }
    false
}

/// Whether some of the fragment at `at` was never written: the file ends before it does, or a sector is empty.
fn is_partial(wal: &[u8], at: usize) -> bool {
    let rest = &wal[at..];
    let Some([_, _, _, _, low, high, _]) = rest.first_chunk::<HEADER_BYTES>() else { return true };
    let bytes = HEADER_BYTES + usize::from(u16::from_le_bytes([*low, *high]));
    let Some(fragment) = rest.get(..bytes) else { return true };
    let (first, others) = fragment.split_at(bytes.min(SECTOR_BYTES - at % SECTOR_BYTES));
    let is_empty = |sector: &[u8]| sector.iter().all(|byte| *byte == 0);
    is_empty(first) || others.chunks(SECTOR_BYTES).any(is_empty)
}

impl Fragment {
    /// The one that begins at `at`, if there is one and it is what was written. RocksDB has other kinds, which it does
    /// not write with our options.
    pub(super) fn at(wal: &[u8], at: usize) -> Option<Self> {
        let kind = wal.get(at + HEADER_BYTES - 1)?;
        (WHOLE..=LAST).contains(kind).then(|| Self::of_any_kind(wal, at))?
    }

    /// As [`Fragment::at`], whatever it is for.
    pub(super) fn of_any_kind(wal: &[u8], at: usize) -> Option<Self> {
        let block_end = (at + 1).next_multiple_of(BLOCK_BYTES).min(wal.len());
        let (header, rest) = wal.get(at..block_end)?.split_first_chunk::<HEADER_BYTES>()?;
        let [found @ .., low, high, kind] = *header;
        let payload = rest.get(..usize::from(u16::from_le_bytes([low, high])))?;
        let is_right = checksum(kind, payload) == u32::from_le_bytes(found);
        is_right.then_some(Self { kind, end: at + HEADER_BYTES + payload.len() })
    }
}

/// What stands at the beginning of a fragment.
pub(super) fn checksum(kind: u8, payload: &[u8]) -> u32 {
    let found = crc32c::crc32c_append(crc32c::crc32c(&[kind]), payload);
    found.rotate_right(15).wrapping_add(MASK)
}

#[cfg(test)]
mod tests;
