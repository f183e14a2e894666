//! Recovery copies: the recent samples and the alerting state, which would otherwise exist only on the nodes. A restore reads
//! them, and so does a cluster whose logs have gone back ([`RecoveryCopies::orphan_all`]).
//!
//! ```text
//!  copies/samples/<lineage>_<partition>/<N>_….parquet   the samples of copy N, in the inbox's format
//!                                       <N>.json        its manifest: all objects that are still needed
//!  copies/state/<lineage>/<N>.json                      rules, alerts, silences
//!  copies/state/orphans/                                the same, of logs that have gone back
//! ```
//!
//! **Invariant.** The objects that a manifest lists, the inbox and the tables together have every sample that the partition
//! had stored by the manifest's entry. They may overlap.
//!
//! A manifest is created once, after its objects, so of two leaders only one completes copy N. An object is deleted only
//! when a manifest with at least its number does not list it. See `docs/internals/decisions/recovery.md`.

mod buffer;
mod coverage;
mod history;
mod label_cache;
mod manifest;
mod name;
mod orphans;
mod partition;
mod secrets;
mod state;
mod state_orphans;

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::closed_days::{ClosedSpan, Closing};
use object_store::ObjectMeta;
use object_store::path::Path;

pub use self::buffer::CopyBuffer;
pub use self::coverage::{CopyCoverage, CopyGap, CopyInventory};
pub use self::history::{LogHistory, LogPosition};
pub use self::label_cache::LabelCache;
pub use self::manifest::CopyManifest;
pub use self::name::{CopiedDay, lineage};
pub use self::orphans::RecoveryProgress;
pub use self::partition::{ArchivedClosings, CopyDirectory, CopyPlan};
pub use self::secrets::{SecretsError, SecretsKey};
pub use self::state::{ClusterState, RecordRevisions, SECRET_PREFIX, StateVersion, StoredState};
pub use self::state_orphans::{StateOrphan, StateOrphans};
use crate::error::ArchiveError;
use crate::hand_over::Shipment;
use crate::inbox::{Inbox, ShipmentFile, ShipmentObject, ShipmentWriter};
use crate::store::ArchiveStore;

const FOLDER: &str = "copies";

/// Concurrent requests when many objects are read or deleted.
const REQUESTS_AT_ONCE: usize = 16;

/// The recovery copies in a store.
#[derive(Debug, Clone)]
pub struct RecoveryCopies {
    store: ArchiveStore,
    reads_back: bool,
}

/// An object with samples.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyObject {
    /// Where it is.
    pub path: Path,
    /// Its size.
    pub bytes: u64,
    /// When it was written, by the store's clock.
    pub written_ms: i64,
    /// What it contains.
    pub copy: CopiedDay,
}

impl CopyObject {
    /// The object for readers of shipments. Its span is empty, so no receipt can result from it.
    #[must_use]
    pub fn as_shipment(&self) -> ShipmentObject {
        let (path, shipment) = (self.path.clone(), self.copy.shipment());
        ShipmentObject { path, bytes: self.bytes, written_ms: self.written_ms, shipment }
    }
}

impl CopiedDay {
    pub(crate) fn shipment(&self) -> Shipment {
        Shipment {
            log: self.log,
            day: self.day,
            span: ClosedSpan { from: Closing::NONE, to: Closing::NONE },
            nothing_since: self.day.previous(),
            region: self.region.clone(),
        }
    }
}

impl RecoveryCopies {
    /// The copies in `store`.
    #[must_use]
    pub const fn new(store: ArchiveStore) -> Self {
        Self { store, reads_back: true }
    }

    /// Sets whether each new object is read back once, which is the default. A copy fails if the store has changed one.
    #[must_use]
    pub fn with_read_back(&self, reads_back: bool) -> Self {
        Self { reads_back, ..self.clone() }
    }

    /// Stores an object with samples.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn finish(&self, writer: ShipmentWriter) -> Result<ShipmentObject, ArchiveError> {
        writer.finish_with(self.reads_back).await
    }

    /// Creates a manifest or a copy of the state. Returns `false` if it exists. Readers skip one that the store has changed.
    async fn create(&self, path: &Path, object: Bytes) -> Result<bool, ArchiveError> {
        let is_created = self.store.create(path, object.clone().into()).await?;
        if is_created && self.reads_back && self.store.get(path).await? != object {
            return Err(ArchiveError::changed_by_store(path));
        }
        Ok(is_created)
    }

    /// All copies of samples, of all lineages.
    ///
    /// # Errors
    /// When the store fails, or a manifest has a newer format.
    #[chassis::boxed]
    pub async fn inventory(&self) -> Result<CopyInventory, ArchiveError> {
        let listed = self.list(&Path::from(FOLDER)).await?;
        let written_ms = listed.iter().map(|meta| meta.last_modified.timestamp_millis()).max();
        let mut all = CopyInventory { written_ms, ..CopyInventory::default() };
        for directory in self.directories(listed).await? {
            all.objects.extend(directory.objects);
            all.manifests.extend(directory.manifest);
            all.damaged.extend(directory.damaged);
        }
        all.objects.sort_by(|a, b| (a.copy.day, &a.path).cmp(&(b.copy.day, &b.path)));
        Ok(all)
    }

    /// Opens an object. Its chunks may also have samples of the adjacent day.
    ///
    /// # Errors
    /// When it cannot be read, is damaged, or has a newer format.
    #[chassis::boxed]
    pub async fn open(&self, object: &CopyObject) -> Result<ShipmentFile, ArchiveError> {
        Inbox::new(self.store.clone()).open(&object.as_shipment()).await
    }

    /// Deletes the samples of a former cluster, once a restore has merged them.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn delete_lineage(&self, lineage: u32) -> Result<(), ArchiveError> {
        let listed = self.list(&Path::from(FOLDER)).await?.into_iter().map(|meta| meta.location);
        let own = listed.filter(|path| name::owner_of(path).is_some_and(|(it, _)| it == lineage));
        // A manifest that outlived its objects would report a gap.
        let (manifests, objects) = own.partition(|path| name::number_of(path).is_some());
        self.delete(manifests).await?;
        self.delete(objects).await
    }

    async fn directories(
        &self,
        listed: Vec<ObjectMeta>,
    ) -> Result<Vec<CopyDirectory>, ArchiveError> {
        let mut by_owner = BTreeMap::<_, Vec<ObjectMeta>>::new();
        for meta in listed {
            if let Some(owner) = name::owner_of(&meta.location) {
                by_owner.entry(owner).or_default().push(meta);
            }
        }
        let reads: Vec<_> = by_owner.into_values().map(|own| self.read_directory(own)).collect();
        stream::iter(reads).buffered(REQUESTS_AT_ONCE).try_collect().await
    }

    /// The objects below a directory, by name.
    async fn list(&self, directory: &Path) -> Result<Vec<ObjectMeta>, ArchiveError> {
        let mut listed = self.store.list(directory).await?;
        listed.sort_unstable_by(|a, b| a.location.cmp(&b.location));
        Ok(listed)
    }

    async fn delete(&self, paths: Vec<Path>) -> Result<(), ArchiveError> {
        let deletes = stream::iter(paths).map(|path| async move { self.store.delete(&path).await });
        deletes.buffered(REQUESTS_AT_ONCE).try_collect().await
    }

    /// As [`Self::delete`], where a failure must not prevent the next copy. The compactor reports a store that rejects deletes.
    async fn try_delete(&self, paths: Vec<Path>) {
        if let Err(error) = self.delete(paths).await {
            tracing::debug!(%error, "failed to delete obsolete recovery copies; will retry");
        }
    }
}

#[cfg(test)]
mod tests;
