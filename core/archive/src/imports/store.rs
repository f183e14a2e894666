//! The objects below `imports/`. Every step can be repeated, by any process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use model::{Clock, Day, Failure, FailureKind, TenantId};
use object_store::buffered::BufWriter;
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectMeta};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt as _;

use super::manifest::{FORMAT, upload_of};
use super::{ImportCounts, PieceId, PieceManifest, incomplete, invalid};
use crate::delta::DeltaTable;
use crate::error::ArchiveError;
use crate::merges::ImportInput;
use crate::sealed_json::{self, Sealed};
use crate::store::ArchiveStore;
use crate::tables::text_of;

/// The largest file that is accepted. A writer ends a file only between two series.
pub const PIECE_FILE_BYTES_MAX: u64 = 256 << 20;

/// The most files of a tenant, with those of abandoned uploads: about 1 TiB.
const FILES_MAX: usize = 16_384;

/// An upload is abandoned if it has no manifest so long after its newest file.
const ABANDONED_MS: i64 = 24 * 3_600_000;

/// Bytes that are sent to the store at a time, and how many of these parts are in flight.
const PART_BYTES: usize = 8 << 20;
const PARTS_AHEAD: usize = 2;

const FILES: &str = "files";
const WAITING: &str = "waiting";
const DONE: &str = "done";

/// The imports of an archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct Imports {
    store: ArchiveStore,
}

/// One upload of a piece. Names sort by day.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PieceName {
    /// The day of its samples.
    pub day: Day,
    /// Their owner.
    pub tenant: TenantId,
    /// Identifies the source and options.
    pub id: PieceId,
    /// As [`PieceManifest::upload`].
    pub upload: PieceId,
}

/// A piece that a merge has taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishedPiece {
    /// Which one.
    pub name: PieceName,
    /// The merge, whose record has the details.
    pub merge: u64,
    /// Whether the merge has rejected it.
    pub has_failed: bool,
}

fn path_of(parts: &[&str]) -> Path {
    std::iter::once("imports").chain(parts.iter().copied()).collect()
}

/// Splits the path of a record into tenant, day and file name.
fn parts_of(path: &Path) -> Option<(TenantId, Day, &str)> {
    let mut parts = path.parts().skip(2);
    let tenant = TenantId::new(&text_of(parts.next()?)?).ok()?;
    Some((tenant, Day::parse(parts.next()?.as_ref())?, path.filename()?))
}

/// The upload to which an object below `files/` belongs.
fn upload_in(object: &ObjectMeta) -> Option<PieceId> {
    object.location.filename()?.split_once('-')?.0.parse().ok()
}

impl PieceName {
    /// The piece that a merge of `day` calls `text`.
    #[must_use]
    pub fn parse(tenant: TenantId, day: Day, text: &str) -> Option<Self> {
        let (id, upload) = text.split_once('_')?;
        Some(Self { day, tenant, id: id.parse().ok()?, upload: upload.parse().ok()? })
    }

    /// Its entry in the plan of a merge.
    #[must_use]
    pub fn to_input(&self) -> ImportInput {
        ImportInput { tenant: self.tenant.clone(), id: format!("{}_{}", self.id, self.upload) }
    }

    fn path(&self, directory: &str, suffix: &str) -> Path {
        let name = self.to_input().id + suffix;
        path_of(&[directory, self.tenant.as_str(), &self.day.to_string(), &name])
    }
}

impl Imports {
    /// The imports of the archive in `store`.
    #[must_use]
    pub const fn new(store: ArchiveStore) -> Self {
        Self { store }
    }

    /// The directory of a tenant's files, as a table without a log.
    #[must_use]
    pub fn table(&self, tenant: &TenantId, clock: Arc<dyn Clock>) -> DeltaTable {
        DeltaTable::new(Arc::clone(self.store.objects()), path_of(&[FILES, tenant.as_str()]), clock)
    }

    /// Stores a file completely or not at all.
    ///
    /// # Errors
    /// When its name is invalid, a limit is exceeded, or the body or the store fails.
    pub async fn put_file(
        &self,
        tenant: &TenantId,
        name: &str,
        body: impl Stream<Item = Result<Bytes, Failure>> + Send + Unpin,
    ) -> Result<(), Failure> {
        upload_of(name).ok_or_else(|| invalid(format!("{name:?} is not a valid file name")))?;
        if self.list(&[FILES, tenant.as_str()]).await?.len() >= FILES_MAX {
            return Err(too_large(format!(
                "the tenant has {FILES_MAX} uploaded files, which is the limit; import fewer series at a time with \
                 --match, or wait until abandoned uploads are deleted after 24 hours"
            )));
        }
        let path = path_of(&[FILES, tenant.as_str(), name]);
        let objects = Arc::clone(self.store.objects());
        let mut upload = BufWriter::with_capacity(objects, path.clone(), PART_BYTES)
            .with_max_concurrency(PARTS_AHEAD);
        if let Err(failure) = send(&path, body, &mut upload).await {
            _ = upload.abort().await;
            return Err(failure);
        }
        let done = upload.shutdown().await;
        let done =
            done.map_err(|error| StoreError::Generic { store: "upload", source: error.into() });
        Ok(done.map_err(ArchiveError::store("write", &path))?)
    }

    /// Queues a piece whose files have been stored.
    ///
    /// # Errors
    /// When a file is missing, or the store fails.
    #[chassis::boxed]
    pub async fn submit(&self, name: &PieceName, manifest: &PieceManifest) -> Result<(), Failure> {
        let stored = self.list(&[FILES, name.tenant.as_str()]).await?;
        let sizes: BTreeMap<_, _> =
            stored.iter().map(|it| (it.location.filename(), it.size)).collect();
        for file in manifest.files() {
            if sizes.get(&Some(file.name.as_str())) != Some(&file.bytes) {
                return Err(incomplete(format!("{} is missing or has another size", file.name)));
            }
        }
        self.create(&name.path(WAITING, ""), manifest).await?;
        Ok(())
    }

    /// The queued pieces of all tenants, oldest day first.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn waiting(&self) -> Result<BTreeSet<PieceName>, ArchiveError> {
        let objects = self.list(&[WAITING]).await?;
        let parts = objects.iter().filter_map(|object| parts_of(&object.location));
        Ok(parts.filter_map(|(tenant, day, name)| PieceName::parse(tenant, day, name)).collect())
    }

    /// The manifest of a queued piece.
    ///
    /// # Errors
    /// When it is missing or damaged, or the store fails.
    #[chassis::boxed]
    pub async fn manifest(&self, name: &PieceName) -> Result<PieceManifest, ArchiveError> {
        self.read(&name.path(WAITING, "")).await
    }

    /// Stores the counts of a merge before its first commit, and returns those of its first attempt. A later attempt finds
    /// the samples in the tables, and would count them as dropped.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn first_counts(
        &self,
        name: &PieceName,
        counts: ImportCounts,
    ) -> Result<ImportCounts, ArchiveError> {
        let path = path_of(&[FILES, name.tenant.as_str(), &format!("{}-counts.json", name.upload)]);
        if self.create(&path, &counts).await? {
            return Ok(counts);
        }
        self.read(&path)
            .await
            .or_else(|error| if error.is_damage() { Ok(counts) } else { Err(error) })
    }

    /// A tenant's finished pieces of one day, or of all.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn finished(
        &self,
        tenant: &TenantId,
        day: Option<Day>,
    ) -> Result<Vec<FinishedPiece>, ArchiveError> {
        let objects = match day {
            Some(day) => self.list(&[DONE, tenant.as_str(), &day.to_string()]).await?,
            None => self.list(&[DONE, tenant.as_str()]).await?,
        };
        let piece = |object: &ObjectMeta| {
            let (tenant, day, name) = parts_of(&object.location)?;
            let (name, result) = name.rsplit_once('_')?;
            let (name, merge) = name.rsplit_once('_')?;
            let name = PieceName::parse(tenant, day, name)?;
            Some(FinishedPiece { name, merge: merge.parse().ok()?, has_failed: result != "ok" })
        };
        Ok(objects.iter().filter_map(piece).collect())
    }

    /// Records that a merge has taken a piece, and deletes its manifest and files.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn finish(&self, piece: &FinishedPiece) -> Result<(), ArchiveError> {
        let FinishedPiece { name, merge, has_failed } = piece;
        let result = if *has_failed { "failed" } else { "ok" };
        let path = name.path(DONE, &format!("_{merge}_{result}"));
        self.store.put(&path, "{}".into()).await?;
        for object in self.list(&[FILES, name.tenant.as_str()]).await? {
            if upload_in(&object) == Some(name.upload) {
                self.store.delete(&object.location).await?;
            }
        }
        self.store.delete(&name.path(WAITING, "")).await
    }

    /// Deletes the files of abandoned uploads. `now_ms` is the store's time.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn delete_abandoned(&self, now_ms: i64) -> Result<(), ArchiveError> {
        self.delete_uploads(&[FILES], now_ms.saturating_sub(ABANDONED_MS)).await
    }

    /// Deletes a tenant's uploads that are not queued, and have no file from after `oldest_ms`.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn erase(&self, tenant: &TenantId, oldest_ms: i64) -> Result<(), ArchiveError> {
        self.delete_uploads(&[FILES, tenant.as_str()], oldest_ms).await
    }

    async fn delete_uploads(&self, directory: &[&str], oldest_ms: i64) -> Result<(), ArchiveError> {
        let files = self.list(directory).await?;
        let mut needed: BTreeSet<_> = self.waiting().await?.iter().map(|it| it.upload).collect();
        needed.extend(
            files
                .iter()
                .filter(|it| it.last_modified.timestamp_millis() > oldest_ms)
                .filter_map(upload_in),
        );
        for file in files {
            if upload_in(&file).is_some_and(|upload| !needed.contains(&upload)) {
                self.store.delete(&file.location).await?;
            }
        }
        Ok(())
    }

    async fn list(&self, parts: &[&str]) -> Result<Vec<ObjectMeta>, ArchiveError> {
        self.store.list(&path_of(parts)).await
    }

    /// Returns `false` if the record exists.
    async fn create(
        &self,
        path: &Path,
        record: &(impl Serialize + Sync),
    ) -> Result<bool, ArchiveError> {
        let bytes = sealed_json::encode(path, &Sealed::new(FORMAT, record))?;
        self.store.create(path, bytes.into()).await
    }

    async fn read<T: DeserializeOwned>(&self, path: &Path) -> Result<T, ArchiveError> {
        let bytes = self.store.get(path).await?;
        let damaged = |reason| ArchiveError::Damaged { object: path.clone(), reason };
        Ok(sealed_json::decode::<Sealed<T>>(path, &bytes, FORMAT, damaged)?.record)
    }
}

async fn send(
    path: &Path,
    mut body: impl Stream<Item = Result<Bytes, Failure>> + Send + Unpin,
    upload: &mut BufWriter,
) -> Result<(), Failure> {
    let mut bytes = 0;
    while let Some(chunk) = body.try_next().await? {
        bytes += chunk.len() as u64;
        if bytes > PIECE_FILE_BYTES_MAX {
            return Err(too_large(format!(
                "an uploaded file exceeds {PIECE_FILE_BYTES_MAX} bytes; exclude its largest series with --match"
            )));
        }
        upload.put(chunk).await.map_err(ArchiveError::store("write", path))?;
    }
    Ok(())
}

fn too_large(text: String) -> Failure {
    Failure::new(FailureKind::TooLarge, "err-varve-import-too-large", text)
}
