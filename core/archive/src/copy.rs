//! Copies an archive to another store, while it is read and merges go on.
//!
//! ```text
//!  files, shipments ─► logs of tables, commits in their order ─► records of merges
//! ```
//!
//! What names something comes after what it names. So whatever a copy has at any moment is whole, only not the newest.
//! A second round brings what has come since. The last one needs that no merge begins meanwhile
//! ([`crate::merges::Merges::hold`]).
//!
//! Objects never change, but for small ones that begin with `_`, which are copied each time. Each is read back, and
//! compared, before the next one counts on it. What is gone from the old store stays in the new one, where it is garbage as
//! well.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectMeta, ObjectStoreExt as _};
use parking_lot::Mutex;

use crate::deletes::{LISTS, PURGES};
use crate::error::ArchiveError;
use crate::merges::is_hold;
use crate::store::ArchiveStore;

/// What an object is copied in. Buckets take at most 10,000 parts.
const PART_BYTES: u64 = 16 << 20;
/// Objects that are copied at a time.
const COPIES_AT_ONCE: usize = 4;
/// What belongs to a place, or to those who work there at the moment.
const LEFT_OUT: [&str; 6] = ["varve.json", "nodes", "leases", "probe", "claims", "claims.now"];

/// Copies the objects of one archive.
#[derive(Debug, Clone)]
pub struct ArchiveCopy {
    from: ArchiveStore,
    to: ArchiveStore,
    progress: Arc<Mutex<CopyProgress>>,
}

/// How much of an archive is in the new place.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CopyProgress {
    /// Bytes that are there.
    pub done_bytes: u64,
    /// Bytes that there are in the old one.
    pub total_bytes: u64,
}

/// What is copied before what.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Files,
    Logs,
    Merges,
}

impl ArchiveCopy {
    /// Copies from one store to another, which is nobody else's.
    #[must_use]
    pub fn new(from: ArchiveStore, to: ArchiveStore) -> Self {
        Self { from, to, progress: Arc::default() }
    }

    /// How far it is.
    #[must_use]
    pub fn progress(&self) -> CopyProgress {
        *self.progress.lock()
    }

    /// Copies what the new place lacks. Returns how many bytes that were.
    ///
    /// # Errors
    /// When a store does not answer, or has something else than it was given. What is there by then stays, and is not
    /// copied again.
    #[chassis::boxed]
    pub async fn copy_new(&self) -> Result<u64, ArchiveError> {
        let mut copied_bytes = 0;
        *self.progress.lock() = CopyProgress::default();
        // What names something is listed before that: whatever it names is on the next list.
        let mut stages = Vec::new();
        for stage in [Stage::Merges, Stage::Logs, Stage::Files] {
            let objects = self.objects(&self.from, stage).await?;
            let bytes: u64 = objects.iter().map(|object| object.size).sum();
            self.progress.lock().total_bytes += bytes;
            stages.push((stage, objects));
        }
        while let Some((stage, objects)) = stages.pop() {
            let there = self.objects(&self.to, stage).await?;
            let is_there = |object: &ObjectMeta| {
                let at = there.binary_search_by(|known| known.location.cmp(&object.location));
                !is_replaced(&object.location) && at.is_ok_and(|at| there[at].size == object.size)
            };
            let (old, new): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_there);
            self.progress.lock().done_bytes += old.iter().map(|object| object.size).sum::<u64>();
            // Only files may come in any order.
            let at_once = if stage == Stage::Files { COPIES_AT_ONCE } else { 1 };
            let mut copies = stream::iter(new).map(|object| self.copy(object)).buffered(at_once);
            while let Some(bytes) = copies.try_next().await? {
                self.progress.lock().done_bytes += bytes;
                copied_bytes += bytes;
            }
        }
        Ok(copied_bytes)
    }

    /// The objects of one stage, by name.
    async fn objects(
        &self,
        store: &ArchiveStore,
        stage: Stage,
    ) -> Result<Vec<ObjectMeta>, ArchiveError> {
        let folder = Path::default();
        let objects = store
            .objects()
            .list(None)
            .try_filter(|object| std::future::ready(Stage::of(&object.location) == Some(stage)));
        let objects = objects.try_collect::<Vec<_>>().await;
        let mut objects = objects.map_err(ArchiveError::store("list", &folder))?;
        objects.sort_unstable_by(|one, other| one.location.cmp(&other.location));
        Ok(objects)
    }

    /// Copies one object, and compares it. Returns its size.
    async fn copy(&self, object: ObjectMeta) -> Result<u64, ArchiveError> {
        let path = &object.location;
        match self.copy_as(path, object.size, path).await {
            Ok(_) => Ok(object.size),
            // Deleted since, because nobody needs it any more.
            Err(ArchiveError::Store { source: object_store::Error::NotFound { .. }, .. })
                if matches!(self.from.find(path).await, Ok(None)) =>
            {
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }

    /// Copies the object at `path` to `target`, and reads it back. Returns its checksum, or `None` if it only holds the
    /// place of a merge and is not copied.
    pub(crate) async fn copy_as(
        &self,
        path: &Path,
        bytes: u64,
        target: &Path,
    ) -> Result<Option<u32>, ArchiveError> {
        let written = if bytes <= PART_BYTES {
            self.copy_whole(path, target).await?
        } else {
            Some(self.copy_parts(path, bytes, target).await?)
        };
        let Some(written) = written else { return Ok(None) };
        let size = self.to.head(target).await?.size;
        let read = checksum(&self.to, target, size).await?;
        if written == read && (size == bytes || is_replaced(path)) {
            return Ok(Some(written));
        }
        let reason = match written == read {
            true => format!("it has {size} bytes instead of {bytes}"),
            false => {
                format!("{} has the checksum {read:08x}, but {written:08x} was written", self.to)
            }
        };
        // It would be taken for a good one the next time.
        _ = self.to.delete(target).await;
        Err(ArchiveError::Damaged { object: path.clone(), reason })
    }

    /// `None` if it is not to be copied: the new place has merges of its own.
    async fn copy_whole(&self, path: &Path, target: &Path) -> Result<Option<u32>, ArchiveError> {
        let bytes = self.from.get(path).await?;
        if Stage::of(path) == Some(Stage::Merges) && is_hold(&bytes) {
            return Ok(None);
        }
        let checksum = crc32c::crc32c(&bytes);
        self.to.put(target, bytes.into()).await?;
        Ok(Some(checksum))
    }

    async fn copy_parts(
        &self,
        path: &Path,
        bytes: u64,
        target: &Path,
    ) -> Result<u32, ArchiveError> {
        let upload = self.to.objects().put_multipart(target).await;
        let mut upload = upload.map_err(ArchiveError::store("write", target))?;
        let sent = self.send_parts(path, bytes, &mut *upload).await;
        if sent.is_err() {
            _ = upload.abort().await;
        }
        let checksum = sent?;
        upload.complete().await.map_err(ArchiveError::store("write", target))?;
        Ok(checksum)
    }

    async fn send_parts(
        &self,
        path: &Path,
        bytes: u64,
        upload: &mut dyn MultipartUpload,
    ) -> Result<u32, ArchiveError> {
        let (mut checksum, mut start) = (0, 0);
        while start < bytes {
            let end = bytes.min(start + PART_BYTES);
            let part = self.from.objects().get_range(path, start..end).await;
            let part = part.map_err(ArchiveError::store("read", path))?;
            checksum = crc32c::crc32c_append(checksum, &part);
            let put = upload.put_part(part.into()).await;
            put.map_err(ArchiveError::store("write", path))?;
            start = end;
        }
        Ok(checksum)
    }
}

impl Stage {
    /// When an object is copied; `None` if it is not.
    fn of(path: &Path) -> Option<Self> {
        let first = path.parts().next()?;
        if LEFT_OUT.contains(&first.as_ref()) {
            return None;
        }
        Some(match first.as_ref() {
            "merges" => Self::Merges,
            // The new store may still have objects that were erased in the old one, so it is erased again.
            PURGES if path.filename() == Some("erased.json") => return None,
            PURGES => Self::Merges,
            LISTS => Self::Logs,
            // A manifest names uploaded files.
            _ if path.as_ref().starts_with("imports/waiting/") => Self::Logs,
            "copies" if path.extension() == Some("json") => Self::Logs,
            _ if path.parts().any(|part| part.as_ref() == "_delta_log") => Self::Logs,
            _ => Self::Files,
        })
    }
}

/// Whether it is written more than once under the same name.
fn is_replaced(path: &Path) -> bool {
    path.filename().is_some_and(|name| name.starts_with('_'))
}

/// The checksum of an object's bytes, read part by part.
pub(crate) async fn checksum(
    store: &ArchiveStore,
    path: &Path,
    bytes: u64,
) -> Result<u32, ArchiveError> {
    let (mut checksum, mut start) = (0, 0);
    while start < bytes {
        let end = bytes.min(start + PART_BYTES);
        let part = store.objects().get_range(path, start..end).await;
        checksum =
            crc32c::crc32c_append(checksum, &part.map_err(ArchiveError::store("read", path))?);
        start = end;
    }
    Ok(checksum)
}

#[cfg(test)]
mod tests;
