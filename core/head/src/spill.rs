//! Writes sealed chunks to the state store, in batches of bounded size.

use model::storage::StorageError;

use crate::head::Head;
use crate::sealed_chunks::{ChunkMap, KEY_BYTES, SPILL_BYTES, SealedChunks};
use crate::state::StoreView;

/// Writes chunks while one command seals many series, because sealed chunks take more memory than open ones.
#[derive(Debug)]
pub(crate) struct Spiller<'a>(Option<&'a StoreView<'a>>);

impl<'a> Spiller<'a> {
    /// Leaves all chunks in memory until the command ends.
    pub(crate) const NONE: Self = Self(None);

    pub(crate) const fn to(store: &'a StoreView<'a>) -> Self {
        Self(Some(store))
    }

    /// Writes the chunks that have gathered, if they are many. After a failure, the end of the command tries again.
    pub(crate) fn relieve(&mut self, sealed: &mut SealedChunks) {
        let Some(store) = self.0 else { return };
        let Some(chunks) = sealed.take_full_spill() else { return };
        let is_stored = write(store, &chunks).is_ok();
        sealed.spilled(is_stored);
        self.0 = is_stored.then_some(store);
    }
}

impl Head {
    /// Writes sealed chunks to the store. They stay readable in memory until they are there.
    pub(crate) fn spill(&self, chunks: &ChunkMap) {
        let stored = write(&self.store(), chunks);
        if let Err(error) = &stored {
            let partition = self.partition().0;
            tracing::error!(partition, %error, "failed to store sealed chunks; keeping them in memory");
        }
        self.state.write().sealed.spilled(stored.is_ok());
    }
}

/// The store copies each batch, so none is much larger than [`SPILL_BYTES`].
fn write(store: &StoreView<'_>, chunks: &ChunkMap) -> Result<(), StorageError> {
    let mut rest = chunks.iter().peekable();
    while rest.peek().is_some() {
        let mut batch = store.store.batch();
        batch.reserve(4 * SPILL_BYTES);
        let mut bytes = 0;
        while bytes < 2 * SPILL_BYTES
            && let Some((key, value)) = rest.next()
        {
            key.put(store.state_id, value, &mut batch);
            bytes += KEY_BYTES + value.len();
        }
        store.store.write(batch)?;
    }
    Ok(())
}
