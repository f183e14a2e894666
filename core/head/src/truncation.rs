//! Chunks in the state store that were sealed by entries beyond the end of the log.
//!
//! Sealed chunks reach the disk before the checkpoint that covers them, and mostly a replay seals the same ones
//! again. But where entries are lost for good, others follow under the same indexes, and give the same refs to other
//! series: these would show the samples of those that are gone. Blocks are not affected: the checkpoint covers them.

use std::ops::ControlFlow;

use model::storage::{Column, StateStore, StorageError};

use crate::sealed_chunks::{ChunkKey, SealedChunk};

/// Keys that are deleted at a time.
const BATCH_KEYS: usize = 1 << 14;

/// Deletes what entries after `last` have sealed in the state `state_id`, durably, and returns how many
/// chunks that were. Reads every chunk. Those that are damaged stay, for queries to report.
///
/// # Errors
/// When the store fails.
pub fn delete_sealed_after(
    store: &dyn StateStore,
    state_id: u64,
    last: Option<u64>,
) -> Result<usize, StorageError> {
    let (mut from, to) = (state_id.to_be_bytes().to_vec(), (state_id + 1).to_be_bytes());
    let mut deleted = 0;
    loop {
        let (mut batch, mut found, mut next) = (store.batch(), 0, None);
        store.scan(Column::Chunks, &from, &to, &mut |key, value| {
            if found == BATCH_KEYS {
                next = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            let chunk = ChunkKey::decode(key).and_then(|at| SealedChunk::decode(at, value));
            if chunk.is_some_and(|chunk| Some(chunk.origin.sealed_at) > last) {
                batch.delete(Column::Chunks, key);
                found += 1;
            }
            ControlFlow::Continue(())
        })?;
        store.write(batch)?;
        deleted += found;
        match next {
            Some(next) => from = next,
            None => break,
        }
    }
    if deleted > 0 {
        store.flush()?;
    }
    Ok(deleted)
}
