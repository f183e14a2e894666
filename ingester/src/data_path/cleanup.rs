//! Has partitions delete sealed chunks that nobody sees any more: of series that are elsewhere now, and of what has left
//! for the archive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::{Ticker, blocking};
use model::PartitionId;
use model::storage::StorageError;
use tokio::time::Instant;
use tracing::warn;

use crate::partitions::LocalPartitions;

/// Between two windows of a partition: a disk is there for others first.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Since a partition has got something to delete. No query that still reads it runs for so long.
const GRACE: Duration = Duration::from_secs(10 * 60);

/// Deletes until it is dropped.
pub(crate) async fn run(partitions: LocalPartitions, ticker: Ticker) {
    let mut since = BTreeMap::<PartitionId, (u64, Instant)>::new();
    loop {
        ticker.next(POLL_INTERVAL).await;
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
            if since.1.elapsed() < GRACE {
                continue;
            }
            let deleted = blocking::run(move || head.delete_unseen_chunks()).await;
            if let Err(error) = deleted.unwrap_or(Err(StorageError::Closed)) {
                warn!(partition = local.id.0, %error, "failed to delete data that moved in a split; will retry");
            }
        }
    }
}
