//! Accepts imported days, and reports their state. All state is in the store, so any process can serve any request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::hand_over::Merged;
use archive::imports::{
    ImportCounts, ImportTarget, PieceId, PieceManifest, PieceName, PieceState, PieceStatus,
};
use archive::store::ArchiveStore;
use bytes::Bytes;
use futures::Stream;
use model::{Clock, Day, Failure, FailureKind, TenantId, Tier};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use crate::archive::Archive;
use crate::backlog::days_in;
use crate::retention::{Config, StoredRetention};

/// The most days of a tenant that wait for a merge.
const WAITING_MAX: usize = 8;

/// The most files that a process receives at a time. Each takes up to 24 MiB.
const UPLOADS_MAX: usize = 8;

/// How long a further file waits. A rejection makes the client send it again.
const UPLOAD_WAIT: Duration = Duration::from_secs(10);

/// The server side of `varve import`. Clones are the same.
#[derive(Debug, Clone)]
pub struct ImportService(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None` unless this process may write to the archive.
    archive: Mutex<Option<Archive>>,
    clock: Arc<dyn Clock>,
    retention: StoredRetention,
    uploads: Semaphore,
    /// Wakes the compactor of this process.
    queued: Arc<Notify>,
}

impl ImportService {
    /// A service without an archive.
    #[must_use]
    pub fn new(retention: StoredRetention, clock: Arc<dyn Clock>) -> Self {
        let (archive, queued, uploads) =
            (Mutex::default(), Arc::default(), Semaphore::new(UPLOADS_MAX));
        Self(Arc::new(Shared { archive, clock, retention, uploads, queued }))
    }

    /// Uses the archive in `store`, to which this process may write, or none.
    pub fn set_store(&self, store: Option<ArchiveStore>) {
        *self.0.archive.lock() = store.map(|store| Archive::new(store, Arc::clone(&self.0.clock)));
    }

    /// Whether it has an archive.
    #[must_use]
    pub fn has_store(&self) -> bool {
        self.0.archive.lock().is_some()
    }

    pub(crate) fn queued(&self) -> Arc<Notify> {
        Arc::clone(&self.0.queued)
    }

    /// What the command needs for its plan. `newest` is the source's newest day, and `own` this process' configuration.
    ///
    /// # Errors
    /// When the archive cannot be used.
    pub async fn target(
        &self,
        tenant: &TenantId,
        newest: Day,
        own: &Config,
    ) -> Result<ImportTarget, Failure> {
        let archive = self.archive()?;
        let config = self.0.retention.current(&archive.store).await?;
        let (merge, now_ms) =
            (archive.merges.newest().await?.unwrap_or_default(), archive.clock.now_ms());
        // The source's newest day may be partial, like today.
        let today = Day::of(now_ms);
        let is_empty = merge.newest_day().max(newest) == Day::NONE;
        let source = if is_empty { today } else { newest.min(today) };
        let newest = merge.newest_whole_day().min(today).max(source.previous());
        let retention = config.retention.of_tenant(tenant);
        let first_days = Tier::ALL
            .map(|tier| (tier.name().to_owned(), retention.first_day(tier, newest).to_string()));
        let mut target = ImportTarget {
            now_ms,
            has_tenants: false,
            archived: merge.archived,
            bytes_max: config.bytes_max.filter(|_| archive.store.is_folder()),
            first_days: first_days.into(),
            stored: finest_tiers(&archive, tenant).await?,
            imported: BTreeMap::new(),
            waiting: BTreeMap::new(),
            deleted: deleted_ranges(&archive, tenant).await?,
            rejected: BTreeMap::new(),
            distributions: own.retention.distributions.of_tenant(tenant),
        };
        for name in archive.imports.waiting().await?.iter().filter(|it| it.tenant == *tenant) {
            target.waiting.entry(name.day.to_string()).or_default().insert(name.id);
        }
        for piece in archive.imports.finished(tenant, None).await? {
            if !piece.has_failed && piece.merge <= merge.number {
                target
                    .imported
                    .entry(piece.name.day.to_string())
                    .or_default()
                    .insert(piece.name.id);
            }
            if piece.has_failed && target.has_delete(piece.name.day) {
                target
                    .rejected
                    .entry(piece.name.day.to_string())
                    .or_default()
                    .insert(piece.name.id);
            }
        }
        Ok(target)
    }

    /// Stores a file of a day.
    ///
    /// # Errors
    /// When the file is not accepted, or the archive cannot be used.
    pub async fn put_file(
        &self,
        tenant: &TenantId,
        name: &str,
        body: impl Stream<Item = Result<Bytes, Failure>> + Send + Unpin,
    ) -> Result<(), Failure> {
        let Ok(_permit) = tokio::time::timeout(UPLOAD_WAIT, self.0.uploads.acquire()).await else {
            return Err(busy(format!(
                "this process is receiving {UPLOADS_MAX} files; retry later"
            )));
        };
        let archive = self.archive()?;
        archive.store.check_is_there().await?;
        archive.imports.put_file(tenant, name, body).await
    }

    /// Queues a day whose files are stored. Repeating this has no effect.
    ///
    /// # Errors
    /// When the manifest is invalid, the queue is full, or the archive cannot be used.
    pub async fn submit(
        &self,
        tenant: &TenantId,
        day: Day,
        id: PieceId,
        manifest: &PieceManifest,
    ) -> Result<(), Failure> {
        let Archive { imports, clock, .. } = self.archive()?;
        manifest.check(day, clock.now_ms())?;
        let name = PieceName { day, tenant: tenant.clone(), id, upload: manifest.upload };
        let waiting = imports.waiting().await?;
        if waiting.contains(&name) {
            return Ok(());
        }
        if waiting.iter().filter(|it| it.tenant == *tenant).count() >= WAITING_MAX {
            return Err(busy(format!(
                "{WAITING_MAX} imported days are waiting for a compactor; retry later, and check that one is running"
            )));
        }
        let finished = imports.finished(tenant, Some(day)).await?;
        if !finished.iter().any(|it| it.name == name) {
            imports.submit(&name, manifest).await?;
            self.0.queued.notify_one();
        }
        Ok(())
    }

    /// The state of a day's newest upload. It is never [`PieceState::Queryable`], which only the partitions know.
    ///
    /// # Errors
    /// When the archive cannot be used.
    pub async fn status(
        &self,
        tenant: &TenantId,
        day: Day,
        id: PieceId,
    ) -> Result<PieceStatus, Failure> {
        let Archive { imports, merges, .. } = self.archive()?;
        // In this order, because a piece is recorded as finished before it leaves the queue.
        let waiting = imports.waiting().await?;
        if waiting.iter().any(|it| (&it.tenant, it.day, it.id) == (tenant, day, id)) {
            return Ok(PieceStatus { state: PieceState::Waiting, ..PieceStatus::default() });
        }
        let finished = imports.finished(tenant, Some(day)).await?;
        let newest = finished.into_iter().filter(|it| it.name.id == id).max_by_key(|it| it.merge);
        let Some(piece) = newest else { return Ok(PieceStatus::default()) };
        let outcome = match merges.finished(piece.merge).await?.unwrap_or_default().merged {
            Merged::Import { outcome, .. } if outcome.id == piece.name.to_input().id => {
                Some(outcome)
            }
            _ => None,
        };
        Ok(outcome.map_or_else(PieceStatus::default, |it| PieceStatus {
            state: if piece.has_failed { PieceState::Failed } else { PieceState::Merged },
            merge: Some(piece.merge),
            counts: ImportCounts { added: it.taken, dropped: it.dropped, expired: it.expired },
            error: it.error,
        }))
    }

    fn archive(&self) -> Result<Archive, Failure> {
        let text = "imports need an archive, and this process cannot write to one now; check /api/v1/status/archive, and \
                    set --archive.url if the cluster has none; without shared storage, import into a single node that \
                    runs without --archive.url and --cluster.*";
        let archive = self.0.archive.lock().clone();
        archive.ok_or_else(|| {
            Failure::new(FailureKind::Unavailable, "err-varve-import-no-archive", text)
        })
    }
}

/// As [`ImportTarget::deleted`].
async fn deleted_ranges(archive: &Archive, tenant: &TenantId) -> Result<Vec<(i64, i64)>, Failure> {
    let list = archive.deletes.newest().await?;
    let deletes =
        list.deletes.iter().filter(|it| it.tenant == *tenant && it.state.is_irreversible());
    Ok(deletes.map(|it| (it.range.start_ms, it.range.end_ms)).collect())
}

/// The finest tier of each day. One that has only late samples does not count.
async fn finest_tiers(
    archive: &Archive,
    tenant: &TenantId,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut finest = BTreeMap::new();
    for tier in Tier::ALL {
        for table in
            [archive.tables.tier(tenant, tier), archive.tables.histogram_tier(tenant, tier)]
        {
            let days = days_in(&table).await?.into_iter();
            for (day, _) in days.filter(|(_, of)| of.kept.as_ref().is_none_or(|it| !it.is_empty()))
            {
                finest.entry(day.to_string()).or_insert_with(|| tier.name().to_owned());
            }
        }
    }
    Ok(finest)
}

fn busy(text: String) -> Failure {
    Failure::new(FailureKind::TooMany, "err-varve-import-busy", text)
}
