//! The files of the cache: blocks in slots, and an entry for each. Everything here blocks.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Once;

use bytes::Bytes;
use parking_lot::Mutex;
use tracing::warn;

use super::super::block_cache::BLOCK_LENGTH;
use super::index::{ENTRY_LENGTH, Index};

const BLOCKS: &str = "blocks";
const ENTRIES: &str = "entries";
const GENERATION: &str = "generation";

const BLOCK_BYTES: u64 = BLOCK_LENGTH as u64;
const ENTRY_BYTES: u64 = ENTRY_LENGTH as u64;

/// By default, the cache takes a tenth of what is free, …
const FREE_DIVISOR: u64 = 10;
/// … and at most this.
const DEFAULT_BYTES_MAX: u64 = 10 << 30;

/// The cache gives way when less than so much of the volume is free. Ingesters refuse writes at 2 %.
const RESERVE_PERCENT: u64 = 3;

/// The bytes that a unit of `st_blocks` stands for, on every system.
const SECTOR_BYTES: u64 = 512;

/// Tells how much room there is on the volume of a file.
pub(super) type Measure = fn(&File) -> io::Result<Volume>;

/// Room on a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Volume {
    pub(super) free_bytes: u64,
    pub(super) total_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Slots {
    folder: PathBuf,
    measure: Measure,
    blocks: File,
    entries: File,
    /// `None` once the cache is off. Never locked while a file is written or read.
    index: Mutex<Option<Index>>,
    /// Held by whoever writes.
    writing: Mutex<()>,
    /// Limits the log to one warning, because a damaged file can have thousands of blocks.
    damage_warning: Once,
}

impl Volume {
    /// Asks the operating system.
    pub(super) fn of(file: &File) -> io::Result<Self> {
        let volume = rustix::fs::fstatvfs(file)?;
        let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
        Ok(Self { free_bytes: bytes(volume.f_bavail), total_bytes: bytes(volume.f_blocks) })
    }

    fn check(self) -> io::Result<()> {
        let Self { free_bytes, total_bytes } = self;
        if free_bytes >= total_bytes / 100 * RESERVE_PERCENT {
            return Ok(());
        }
        let text = format!("only {free_bytes} of {total_bytes} bytes are free on its volume");
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
    }
}

impl Slots {
    pub(super) fn open(
        folder: &Path,
        bytes_max: Option<u64>,
        measure: Measure,
    ) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let open = |name| {
            let mut options = OpenOptions::new();
            options.read(true).write(true).create(true).truncate(false).open(folder.join(name))
        };
        let (blocks, entries) = (open(BLOCKS)?, open(ENTRIES)?);
        // Where files cannot be locked, checksums still tell what another process has written.
        if matches!(blocks.try_lock(), Err(TryLockError::WouldBlock)) {
            let text = "another process uses it; give each its own --storage.path";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, text));
        }
        let own_bytes = blocks.metadata()?.blocks().saturating_mul(SECTOR_BYTES);
        let free_bytes = measure(&blocks)?.free_bytes.saturating_add(own_bytes);
        let bytes_max = bytes_max.unwrap_or_else(|| default_bytes_max(free_bytes));
        let slots = bytes_max / (BLOCK_BYTES + ENTRY_BYTES);
        for (file, bytes) in [(&blocks, slots * BLOCK_BYTES), (&entries, slots * ENTRY_BYTES)] {
            if file.metadata()?.len() > bytes {
                file.set_len(bytes)?;
            }
        }
        let slots = usize::try_from(slots).map_err(io::Error::other)?;
        let index = match slots {
            0 => None,
            _ => Some(Index::load(slots, &fs::read(folder.join(ENTRIES))?)),
        };
        let (index, writing) = (Mutex::new(index), Mutex::default());
        Ok(Self {
            folder: folder.to_owned(),
            measure,
            blocks,
            entries,
            index,
            writing,
            damage_warning: Once::new(),
        })
    }

    /// Whether a block is there.
    pub(super) fn has(&self, key: u64) -> bool {
        self.index.lock().as_ref().is_some_and(|index| index.find(key).is_some())
    }

    /// Reads a block.
    pub(super) fn read(&self, key: u64) -> Option<Bytes> {
        let (slot, entry) = self.index.lock().as_mut()?.find_to_read(key)?;
        let mut bytes = vec![0; entry.length()];
        match self.blocks.read_exact_at(&mut bytes, slot as u64 * BLOCK_BYTES) {
            Ok(()) if crc32c::crc32c(&bytes) == entry.checksum => return Some(bytes.into()),
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => self.turn_off(&error),
            _ => self.discard(key, slot),
        }
        None
    }

    /// Removes a block that `slot` did not contain.
    fn discard(&self, key: u64, slot: usize) {
        let removed = self.remove(key);
        // A block that was evicted during the read is not damaged.
        if removed == Some(slot) {
            self.damage_warning.call_once(|| {
                warn!(
                    folder = %self.folder.display(),
                    "a block in the archive's disk cache is damaged, and is fetched again; check the disk unless the \
                     machine has crashed; further damage is not logged until the next restart"
                );
            });
        }
        self.erase(removed);
    }

    /// Writes blocks that are not there yet.
    pub(super) fn write<'a>(&self, blocks: impl Iterator<Item = (u64, &'a [u8])>) {
        if let Err(error) = self.try_write(blocks) {
            self.turn_off(&error);
        }
    }

    fn try_write<'a>(&self, blocks: impl Iterator<Item = (u64, &'a [u8])>) -> io::Result<()> {
        let _one_at_a_time = self.writing.lock();
        (self.measure)(&self.blocks)?.check()?;
        for (key, bytes) in blocks {
            let slot = match self.index.lock().as_mut() {
                None => return Ok(()),
                Some(index) if index.find(key).is_some() => continue,
                Some(index) => index.evict(),
            };
            self.blocks.write_all_at(bytes, slot as u64 * BLOCK_BYTES)?;
            let checksum = crc32c::crc32c(bytes);
            let entry =
                self.index.lock().as_mut().map(|index| index.put(slot, key, checksum, bytes.len()));
            let Some(entry) = entry else { return Ok(()) };
            self.entries.write_all_at(&entry.encode(), slot as u64 * ENTRY_BYTES)?;
        }
        Ok(())
    }

    /// Forgets a block. Its slot has to be [erased](Self::erase), or the block is back after the next start.
    pub(super) fn remove(&self, key: u64) -> Option<usize> {
        self.index.lock().as_mut()?.remove(key)
    }

    /// Has the file of entries forget what was in these slots. Another block that one of them has got by now is still
    /// found until the next start.
    pub(super) fn erase(&self, slots: impl IntoIterator<Item = usize>) {
        let _one_at_a_time = self.writing.lock();
        for slot in slots {
            let erased = self.entries.write_all_at(&[0; ENTRY_LENGTH], slot as u64 * ENTRY_BYTES);
            if let Err(error) = erased {
                self.turn_off(&error);
            }
        }
    }

    /// As [`super::DiskCache::set_generation`].
    pub(super) fn set_generation(&self, generation: u64) {
        let _one_at_a_time = self.writing.lock();
        let (path, text) = (self.folder.join(GENERATION), generation.to_string());
        if fs::read_to_string(&path).as_deref().unwrap_or("0") == text {
            return;
        }
        self.index.lock().iter_mut().for_each(Index::reset);
        // Synced first, so that no crash leaves old blocks with the new generation.
        let empty = |file: &File| file.set_len(0).and_then(|()| file.sync_all());
        let emptied = [&self.blocks, &self.entries].into_iter().try_for_each(empty);
        if let Err(error) = emptied.and_then(|()| fs::write(path, text)) {
            self.turn_off(&error);
        }
    }

    /// Gives up, and gives its space back.
    fn turn_off(&self, error: &io::Error) {
        if self.index.lock().take().is_none() {
            return;
        }
        warn!(
            folder = %self.folder.display(),
            "the archive's disk cache is disabled until the next restart: {error}"
        );
        for file in [&self.blocks, &self.entries] {
            // Whatever is left is overwritten after the next start.
            _ = file.set_len(0);
        }
    }
}

/// What the cache takes unless told otherwise, where so much is free without it.
fn default_bytes_max(free_bytes: u64) -> u64 {
    DEFAULT_BYTES_MAX.min(free_bytes / FREE_DIVISOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_default_it_cannot_fill_a_disk() {
        for (free_gib, gib) in [(0, 0), (50, 5), (100, 10), (5_000, 10)] {
            assert_eq!(default_bytes_max(free_gib << 30), gib << 30);
        }
    }
}
