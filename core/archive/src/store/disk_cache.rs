//! Keeps blocks of remote objects in a folder: a process that starts again, or whose queries look at more than fits
//! into memory, does not ask the store for them twice.
//!
//! ```text
//!  archive-cache/blocks    slots of 64 KiB   slots   the files
//!  archive-cache/entries   what each has     index   the same in memory, and who is evicted
//!  archive-cache/generation                          changes when a purged delete empties the cache
//! ```
//!
//! # Guarantees
//! - A block is given back as it was put, or not at all. Each has a checksum, so whatever else is in the files is no
//!   block, and nothing has to be synced.
//! - The files have at most as many bytes as they may. In memory, each slot takes some 70 bytes.
//! - If the disk fails or gets full, the cache is deleted and off until the next start. The log has one line then, and
//!   no query fails.
//!
//! # Why it is our own
//! The library for this is `foyer`: well kept, widely used, and made for values of any size that come and go. It would
//! bring 21 more crates, and goes on trying when a disk is full. Blocks of one size that never change need no more than
//! is here.

mod index;
mod slots;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use model::Failure;
use object_store::path::Path as ObjectPath;
use tokio::sync::Semaphore;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::slots::{Measure, Slots, Volume};
use super::block_cache::BLOCK_LENGTH;
use crate::blocking::{behind, spawn_blocking};

/// Requests whose blocks wait to be written, 8 MiB each at most. What comes while the disk is behind is not kept.
const WRITES_MAX: usize = 4;

/// A cache on disk. Clones are the same.
#[derive(Debug, Clone)]
pub struct DiskCache {
    slots: Arc<Slots>,
    writes: Arc<Semaphore>,
}

impl DiskCache {
    /// Opens the cache in `folder`, which is made if it is not there. It has what it had when it was last open, and
    /// takes at most `bytes_max`: by default 10 GiB, or a tenth of what is free if that is less. This blocks.
    ///
    /// # Errors
    /// When the folder cannot be written to, or another process has it open.
    pub fn open(folder: &Path, bytes_max: Option<u64>) -> io::Result<Self> {
        Self::open_on(folder, bytes_max, Volume::of)
    }

    fn open_on(folder: &Path, bytes_max: Option<u64>, measure: Measure) -> io::Result<Self> {
        let slots = Arc::new(Slots::open(folder, bytes_max, measure)?);
        Ok(Self { slots, writes: Arc::new(Semaphore::new(WRITES_MAX)) })
    }

    /// On a disk that always has room, whatever the machine's has.
    #[cfg(test)]
    pub(crate) fn open_with_room(folder: &Path, bytes_max: u64) -> io::Result<Self> {
        Self::open_on(folder, Some(bytes_max), |_| {
            Ok(Volume { free_bytes: 1 << 40, total_bytes: 1 << 40 })
        })
    }

    /// Those of an object's blocks that are there.
    pub(super) async fn read(&self, path: &ObjectPath, numbers: Vec<u64>) -> Vec<(u64, Bytes)> {
        let keys = numbers.into_iter().map(|number| (number, key(path, number)));
        let there: Vec<(u64, u64)> = keys.filter(|(_, key)| self.slots.has(*key)).collect();
        if there.is_empty() {
            return Vec::new();
        }
        let slots = Arc::clone(&self.slots);
        let read = move |(number, key)| Some((number, slots.read(key)?));
        let read = spawn_blocking(move || there.into_iter().filter_map(read).collect());
        // Nobody waits for blocks while the node is stopping.
        read.await.unwrap_or_default()
    }

    /// Keeps consecutive blocks of an object, the first of which has this number. They are written later.
    pub(super) fn write(&self, path: &ObjectPath, first: u64, bytes: Bytes) {
        let Ok(permit) = Arc::clone(&self.writes).try_acquire_owned() else { return };
        let (slots, path) = (Arc::clone(&self.slots), path.clone());
        behind(move || {
            let blocks = (first..).zip(bytes.chunks(BLOCK_LENGTH));
            slots.write(blocks.map(|(number, block)| (key(&path, number), block)));
            drop(permit);
        });
    }

    /// Deletes all blocks, unless the cache has this generation already. A new cache has generation 0.
    pub(crate) async fn set_generation(&self, generation: u64) -> Result<(), Failure> {
        let slots = Arc::clone(&self.slots);
        spawn_blocking(move || slots.set_generation(generation)).await
    }

    /// Forgets blocks of an object.
    pub(super) fn forget(&self, path: &ObjectPath, numbers: Range<u64>) {
        let removed = numbers.filter_map(|number| self.slots.remove(key(path, number)));
        let removed: Vec<usize> = removed.collect();
        if !removed.is_empty() {
            let slots = Arc::clone(&self.slots);
            behind(move || slots.erase(removed));
        }
    }
}

/// Identifies a block. Objects have the same names in whichever store they are, and never change.
fn key(path: &ObjectPath, number: u64) -> u64 {
    xxh3_64_with_seed(path.as_ref().as_bytes(), number)
}

#[cfg(test)]
mod tests;
