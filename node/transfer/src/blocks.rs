//! TSDB blocks as the source of an import: one block, a data directory, a snapshot, or a bucket of Thanos, Mimir or Cortex.
//!
//! The source is read in place and never changed. Its own compactor may run meanwhile: [`listing`] misses no replacement of a
//! block that it skips, and a block that disappears later has the plan made again.

mod listing;
mod reading;
mod storage;

use std::collections::HashMap;

use archive::store::{self, ForeignBucket};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tsdb::{BlockMeta, FormatProblem, TsdbError};

use self::listing::{DELETION_MARK, ListedBlock};
use self::reading::ReadError;
use self::storage::{Storage, exists};
use crate::source::{
    ImportSource, InputError, SeriesSink, SourceFilter, SourceListing, SourceUnit,
};

/// Blocks in a directory or a bucket. Each is a unit.
#[derive(Debug)]
pub struct BlockSource {
    storage: Storage,
    /// The last listing, by the id of the unit.
    blocks: Mutex<HashMap<String, ListedBlock>>,
}

impl BlockSource {
    /// Opens a path, or the URL of a bucket. Nothing is read yet.
    ///
    /// # Errors
    /// When the URL is wrong, or credentials are missing.
    pub fn open(
        location: &str,
        config: &store::Config,
        runtime: Handle,
    ) -> Result<Self, InputError> {
        if !location.contains("://") {
            return Ok(Self::new(Storage::Directory(location.into())));
        }
        let _context = runtime.enter();
        let bucket = ForeignBucket::open(location, config, |name| {
            std::env::var_os(name)?.into_string().ok()
        });
        let bucket = bucket.map_err(|error| InputError::Failed(error.to_string()))?;
        Ok(Self::new(Storage::Bucket(bucket, runtime.clone())))
    }

    fn new(storage: Storage) -> Self {
        Self { storage, blocks: Mutex::default() }
    }

    /// Whether the source's compactor has started to delete a block.
    fn is_deleted(&self, block: &ListedBlock) -> Result<bool, InputError> {
        let files = self.storage.block(&block.directory);
        let has = |file| {
            exists(&*files, file).map_err(|it| explain(&self.storage, &block.directory, &it))
        };
        Ok(has(DELETION_MARK)? || !has(BlockMeta::FILE)?)
    }
}

impl ImportSource for BlockSource {
    fn list(&self) -> Result<SourceListing, InputError> {
        let (listing, blocks) = listing::list(&self.storage)?;
        *self.blocks.lock() =
            listing.units.iter().map(|unit| unit.id.clone()).zip(blocks).collect();
        Ok(listing)
    }

    fn read(
        &self,
        unit: &SourceUnit,
        filter: &SourceFilter,
        sink: &mut dyn SeriesSink,
    ) -> Result<(), InputError> {
        let vanished = || {
            InputError::Vanished(format!(
                "{} was compacted, changed or deleted during the import",
                unit.name
            ))
        };
        let block = self.blocks.lock().get(&unit.id).cloned().ok_or_else(vanished)?;
        let files = self.storage.block(&block.directory);
        match reading::read(&*files, &block, filter.range, sink) {
            Ok(()) => Ok(()),
            Err(ReadError::Sink(error)) => Err(error),
            Err(ReadError::TombstonesChanged) => Err(vanished()),
            Err(ReadError::Block(error)) if error.is_not_found() && self.is_deleted(&block)? => {
                Err(vanished())
            }
            Err(ReadError::Block(error)) => Err(explain(&self.storage, &block.directory, &error)),
        }
    }
}

/// Adds the block and the remedy to an error.
fn explain(storage: &Storage, directory: &str, error: &TsdbError) -> InputError {
    let path = format!("{}/{directory}", storage.to_string().trim_end_matches('/'));
    let block = format!("block {}", path.trim_end_matches('/'));
    let damaged = |cause: &str| {
        InputError::Damaged(format!("{block} is damaged: {cause}; replace it with an intact copy"))
    };
    match error {
        TsdbError::Io { file, .. } if error.is_not_found() => {
            damaged(&format!("{file} is missing"))
        }
        TsdbError::Io { .. } => InputError::Failed(format!(
            "{block}: {error}; make it readable, and run the import again"
        )),
        TsdbError::Format {
            problem: FormatProblem::Version(_) | FormatProblem::Encoding(_),
            ..
        } => InputError::Damaged(format!(
            "{block}: {error}; import its time range with `varve import remote-read`"
        )),
        TsdbError::Format { .. } => damaged(&error.to_string()),
    }
}

#[cfg(test)]
mod tests;
