//! Removes the samples of ended deletes from this node's files.
//!
//! A purge only overwrites rows. The samples are still in the Raft log, in commands that are kept for forwarding, and in
//! RocksDB's files. Once each replica has dropped everything up to the end of the delete, both databases are compacted.
//! Nothing of this is stored: after a restart it is repeated for the deletes that are not erased yet.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chassis::{Ticker, blocking};
use consensus::{GroupError, Storage};
use model::deletes::DeleteState;
use model::machine::GroupId;
use model::storage::{Column, StorageError};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::{LocalDeletes, POLL_INTERVAL, RETRY_INTERVAL};
use crate::partitions::LocalPartition;

/// How long an erasure waits for replicas that lack log entries. They then need a copy of their partitions.
const LAGGING_WAIT: Duration = Duration::from_secs(60);

/// The erasure of the deletes that had ended by one version of the list.
struct Erasure {
    version: u64,
    /// For each replica, an entry by which it had applied that version. Rejected samples are in the log until then.
    entries: BTreeMap<GroupId, u64>,
    began_at: Instant,
}

pub(super) async fn run(node: &LocalDeletes, ticker: Ticker) {
    let (mut current, mut pause) = (None, POLL_INTERVAL);
    loop {
        ticker.next(std::mem::replace(&mut pause, POLL_INTERVAL)).await;
        let Some(mut erasure) = current.take().or_else(|| Erasure::due(node)) else {
            continue;
        };
        match erasure.advance(node).await {
            Ok(true) => {
                node.erased.store(erasure.version, Ordering::Relaxed);
                info!("erased deleted samples from the files of this node");
            }
            Ok(false) => current = Some(erasure),
            Err(error) => {
                warn!(%error, "failed to erase deleted samples from the files of this node; will retry");
                pause = RETRY_INTERVAL;
            }
        }
    }
}

impl Erasure {
    fn due(node: &LocalDeletes) -> Option<Self> {
        let list = node.meta.group.machine().deletes();
        if list.version == 0 {
            return None;
        }
        let partitions = node.partitions.all();
        let missed = partitions.iter().filter_map(|it| it.group.machine().missed_deletes_version());
        let ended = list.deletes.iter().filter(|delete| delete.state == DeleteState::Ended);
        let version = ended.filter_map(|delete| delete.ended_version).chain(missed).max()?;
        (version > node.erased.load(Ordering::Relaxed)).then(|| Self {
            version,
            entries: BTreeMap::new(),
            began_at: Instant::now(),
        })
    }

    /// Returns whether it is complete.
    async fn advance(&mut self, node: &LocalDeletes) -> Result<bool, GroupError> {
        let (storage, partitions) = (node.storage.clone(), node.partitions.all());
        // A replica that is being opened, repaired or removed has files too.
        let is_running = |id: &GroupId| {
            id.partition == GroupId::META_PARTITION
                || partitions.iter().any(|local| local.group.id() == *id)
        };
        let mut is_ready = storage.log().groups()?.iter().all(is_running);
        for local in &partitions {
            is_ready &= self.release(local, storage.clone()).await?;
        }
        drop(partitions);
        if !is_ready {
            return Ok(false);
        }
        let compact = move || {
            for column in Column::ALL {
                storage.state().reclaim(column, &[0; 8], &[u8::MAX; 8])?;
            }
            storage.log().erase_removed()
        };
        blocking::run(compact).await.unwrap_or(Err(StorageError::Closed))?;
        Ok(true)
    }

    /// Has a replica drop the rows and log entries that may contain deleted samples. Returns whether all are gone.
    async fn release(
        &mut self,
        local: &LocalPartition,
        storage: Storage,
    ) -> Result<bool, GroupError> {
        let (id, head) = (local.group.id(), Arc::clone(local.group.machine()));
        if head.deletes_version() < self.version {
            return Ok(false);
        }
        let entry = *self.entries.entry(id).or_insert_with(|| head.applied());
        if local.group.status().checkpointed.is_none_or(|covered| covered.index < entry) {
            timeout(RETRY_INTERVAL, local.group.checkpoint()).await.unwrap_or(Ok(()))?;
            return Ok(false);
        }
        if self.began_at.elapsed() < LAGGING_WAIT {
            local.group.purge_idle().await?;
        } else {
            local.group.purge_upto(entry).await?;
        }
        let check = move || {
            let mut is_logged = false;
            storage.log().read(id, 0..entry + 1, &mut |_, _| {
                is_logged = true;
                ControlFlow::Break(())
            })?;
            if is_logged { Ok(false) } else { head.delete_leftovers(entry) }
        };
        Ok(blocking::run(check).await.unwrap_or(Err(StorageError::Closed))?)
    }
}
