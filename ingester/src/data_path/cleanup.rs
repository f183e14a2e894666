//! Deletes sealed chunks that new queries no longer see: those of series that moved to another partition, and those that
//! left for the archive. The latter are deleted as soon as no scan is running, because a backfill would otherwise keep all
//! its days on disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::{Ticker, blocking};
use model::PartitionId;
use model::storage::StorageError;
use tokio::time::Instant;
use tracing::warn;

use crate::partitions::LocalPartitions;

/// Between two checks of a partition.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The same after a window was deleted early. The pause leaves the disk to writes and queries.
const BUSY_INTERVAL: Duration = Duration::from_millis(250);
/// Since a partition has got something to delete. No query that still reads it runs for so long.
const GRACE: Duration = Duration::from_secs(10 * 60);

/// Deletes until it is dropped.
pub(crate) async fn run(partitions: LocalPartitions, ticker: Ticker) {
    let (mut since, mut is_busy) = (BTreeMap::<PartitionId, (u64, Instant)>::new(), false);
    loop {
        ticker.next(if is_busy { BUSY_INTERVAL } else { POLL_INTERVAL }).await;
        is_busy = false;
        for local in partitions.all() {
            let head = Arc::clone(local.group.machine());
            let Some(checkpoint) = head.unseen_chunks() else {
                since.remove(&local.id);
                continue;
            };
            let since = since.entry(local.id).or_insert_with(|| (checkpoint, Instant::now()));
            if since.0 != checkpoint {
                *since = (checkpoint, Instant::now());
            }
            let is_overdue = since.1.elapsed() >= GRACE;
            let deleted = blocking::run(move || match is_overdue {
                true => head.delete_unseen_chunks().map(|()| false),
                false => head.delete_left_chunks_if_idle(),
            });
            match deleted.await.unwrap_or(Err(StorageError::Closed)) {
                Ok(is_early) => is_busy |= is_early,
                Err(error) => {
                    warn!(partition = local.id.0, %error, "failed to delete archived or moved data; will retry");
                }
            }
        }
    }
}
