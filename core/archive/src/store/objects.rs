//! Requests for whole objects, whose errors name the action and the object.

use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectMeta, ObjectStoreExt as _, PutMode, PutPayload};

use super::ArchiveStore;
use crate::error::ArchiveError;

impl ArchiveStore {
    /// Reads an object that must exist.
    #[chassis::boxed]
    pub(crate) async fn get(&self, path: &Path) -> Result<Bytes, ArchiveError> {
        let read = async { self.objects.get(path).await?.bytes().await };
        read.await.map_err(ArchiveError::store("read", path))
    }

    /// The size and time of an object that must exist.
    #[chassis::boxed]
    pub(crate) async fn head(&self, path: &Path) -> Result<ObjectMeta, ArchiveError> {
        self.objects.head(path).await.map_err(ArchiveError::store("find", path))
    }

    /// As [`Self::head`], but `None` if the object does not exist.
    pub(crate) async fn find(&self, path: &Path) -> Result<Option<ObjectMeta>, ArchiveError> {
        match self.head(path).await {
            Err(error) if error.is_missing() => Ok(None),
            found => found.map(Some),
        }
    }

    /// All objects below `directory`, in no particular order.
    #[chassis::boxed]
    pub(crate) async fn list(&self, directory: &Path) -> Result<Vec<ObjectMeta>, ArchiveError> {
        let listed = self.objects.list(Some(directory)).try_collect::<Vec<_>>().await;
        listed.map_err(ArchiveError::store("list", directory))
    }

    /// Writes an object, or replaces it.
    #[chassis::boxed]
    pub(crate) async fn put(&self, path: &Path, bytes: PutPayload) -> Result<(), ArchiveError> {
        self.objects.put(path, bytes).await.map(drop).map_err(ArchiveError::store("write", path))
    }

    /// Writes an object unless it exists. `false` if it does, which may be the work of a repeated request of this call.
    #[chassis::boxed]
    pub(crate) async fn create(
        &self,
        path: &Path,
        bytes: PutPayload,
    ) -> Result<bool, ArchiveError> {
        match self.objects.put_opts(path, bytes, PutMode::Create.into()).await {
            Ok(_) => Ok(true),
            Err(StoreError::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(ArchiveError::store("create", path)(error)),
        }
    }

    /// Deletes an object, if it exists.
    #[chassis::boxed]
    pub(crate) async fn delete(&self, path: &Path) -> Result<(), ArchiveError> {
        match self.objects.delete(path).await {
            Ok(()) | Err(StoreError::NotFound { .. }) => Ok(()),
            Err(error) => Err(ArchiveError::store("delete", path)(error)),
        }
    }
}
