//! Writes this node's recovery copies for a backup.
//!
//! A node that copies continuously adds one more copy to the archive. Any other writes all that its partitions have to a
//! temporary directory, which is deleted when the backup ends, when it is no longer read, and at the next start.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use archive::store::{ArchiveStore, Stores};
use chassis::blocking;
use model::Failure;
use parking_lot::Mutex;
use proto::archive::StageReply;
use tokio::sync::watch;
use tokio::time::timeout;
use uuid::Uuid;

use super::incomplete;
use crate::ArchiveNode;

/// Below the storage path.
const DIRECTORY: &str = "backup-staging";
/// A further backup ends the oldest one, whose command may have been killed.
const BACKUPS_MAX: usize = 2;
/// How long one call waits for the copies. Less than the timeout of calls between nodes.
const WAIT: Duration = Duration::from_secs(5);
/// A backup without a request for this long is abandoned.
const IDLE_TIMEOUT: Duration = Duration::from_mins(15);

/// The backups that this node takes part in. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct BackupStaging(Arc<OnceLock<Opened>>);

#[derive(Debug)]
struct Opened {
    ingester: Weak<ArchiveNode>,
    stores: Stores,
    directory: PathBuf,
    /// Oldest first.
    backups: Mutex<VecDeque<StagedBackup>>,
}

#[derive(Debug)]
struct StagedBackup {
    id: Uuid,
    /// `None` if the copies go to the archive.
    store: Option<ArchiveStore>,
    /// The partitions that were copied, once that has ended.
    outcome: watch::Receiver<Option<Result<Vec<u32>, Failure>>>,
    /// Signals each request. Dropping it deletes the directory.
    activity: watch::Sender<()>,
}

impl BackupStaging {
    /// Deletes what an earlier process has left, and accepts backups from now on.
    pub(super) fn open(&self, ingester: &Arc<ArchiveNode>, stores: &Stores, storage_path: &Path) {
        self.0.get_or_init(|| {
            let directory = storage_path.join(DIRECTORY);
            _ = fs::remove_dir_all(&directory);
            let (ingester, stores) = (Arc::downgrade(ingester), stores.clone());
            Opened { ingester, stores, directory, backups: Mutex::default() }
        });
    }

    /// Starts the copies of backup `id` unless it has, and waits a few seconds for them. Or ends the backup.
    pub(crate) async fn stage(&self, id: Uuid, is_release: bool) -> Result<StageReply, Failure> {
        let opened = self.0.get().ok_or_else(not_running)?;
        let (is_staged, mut outcome) = {
            let mut backups = opened.backups.lock();
            if is_release {
                backups.retain(|backup| backup.id != id);
                return Ok(StageReply::default());
            }
            if backups.iter().all(|backup| backup.id != id) {
                backups.push_back(opened.start(id)?);
            }
            if backups.len() > BACKUPS_MAX {
                backups.pop_front();
            }
            let backup = touch(&backups, id)?;
            (backup.store.is_some(), backup.outcome.clone())
        };
        _ = timeout(WAIT, outcome.wait_for(Option::is_some)).await;
        let partitions = outcome.borrow().clone().transpose()?;
        let is_done = partitions.is_some();
        Ok(StageReply { is_done, partitions: partitions.unwrap_or_default(), is_staged })
    }

    /// The temporary directory of backup `id`.
    pub(crate) fn store(&self, id: Uuid) -> Result<ArchiveStore, Failure> {
        let backups = self.0.get().ok_or_else(not_running)?.backups.lock();
        let backup = touch(&backups, id)?;
        let is_done = matches!(*backup.outcome.borrow(), Some(Ok(_)));
        backup.store.clone().filter(|_| is_done).ok_or_else(ended)
    }
}

impl Opened {
    fn start(&self, id: Uuid) -> Result<StagedBackup, Failure> {
        let ingester = self.ingester.upgrade().ok_or_else(not_running)?;
        // Not named by `id`: the directory of a backup that has ended may still be being deleted.
        let directory = self.directory.join(Uuid::new_v4().to_string());
        let store = match ingester.writer.copies_continuously() {
            true => None,
            false => Some(self.stores.at(&directory.display().to_string())?),
        };
        let ((report, outcome), (activity, mut requests)) =
            (watch::channel(None), watch::channel(()));
        let (tasks, target) = (ingester.context.tasks.clone(), store.clone());
        let serving = async move {
            let copied = Box::pin(copy(&ingester, target.as_ref())).await;
            drop(ingester);
            let is_needed = copied.is_ok();
            report.send_replace(Some(copied));
            while is_needed && matches!(timeout(IDLE_TIMEOUT, requests.changed()).await, Ok(Ok(())))
            {
            }
        };
        let stopping = tasks.stopping();
        tasks.spawn("stage-backup", async move {
            tokio::select! {
                () = serving => {}
                () = stopping => {}
            }
            _ = blocking::run(move || fs::remove_dir_all(directory)).await;
        });
        Ok(StagedBackup { id, store, outcome, activity })
    }
}

async fn copy(ingester: &ArchiveNode, target: Option<&ArchiveStore>) -> Result<Vec<u32>, Failure> {
    if let Some(store) = target {
        store.claim(ingester.meta.cluster_id()).await?;
    }
    let copied = ingester.writer.copy_for_backup(target).await?;
    Ok(copied.into_iter().map(|partition| partition.0).collect())
}

/// Finds a backup that has not ended, and keeps it from expiring.
fn touch(backups: &VecDeque<StagedBackup>, id: Uuid) -> Result<&StagedBackup, Failure> {
    let backup = backups.iter().find(|backup| backup.id == id).ok_or_else(ended)?;
    if backup.activity.send(()).is_ok() {
        return Ok(backup);
    }
    let failure = backup.outcome.borrow().clone().and_then(Result::err);
    Err(failure.unwrap_or_else(ended))
}

fn not_running() -> Failure {
    incomplete("the node is starting or stopping; please retry".to_owned())
}

fn ended() -> Failure {
    incomplete(format!(
        "a node no longer has the recovery copies of this backup: it was restarted, or more than {BACKUPS_MAX} backups \
         were started at once; run the backup again"
    ))
}
