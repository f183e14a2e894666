//! Begins a new archive where the old one is gone, once `varve archive accept-loss` has left its consent there.
//!
//! A node never does that by itself: a directory that is not mounted looks the same.

use std::collections::BTreeSet;
use std::time::Duration;

use archive::store::{ArchiveStore, Member};
use chassis::jitter;
use cluster::ArchiveLocation;
use model::Failure;
use tokio::time::Instant;
use tracing::{debug, warn};

use crate::ArchiveNode;
use crate::follower::{Follower, RETRY_PAUSE, Situation};

/// Between two checks of a bucket that seems to work. Only the leader of the meta group makes them.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

impl Follower {
    /// Looks for the consent. It never ends.
    pub(crate) async fn await_accepted_loss(&self, now: &Situation) {
        let is_writable = |location: &&ArchiveLocation| {
            matches!(location, ArchiveLocation::Url(_)) || now.location == self.own_location()
        };
        let store = now.location.as_ref().filter(is_writable).and_then(|it| self.store(it).ok());
        let Some((ingester, store)) = self.ingester.as_ref().zip(store) else {
            return std::future::pending().await;
        };
        let mut checked = Instant::now();
        loop {
            jitter::sleep(RETRY_PAUSE).await;
            let is_due = store.is_folder()
                || self.archive.status.failure().is_some()
                || ingester.writer.has_store_failure()
                || (checked.elapsed() >= IDLE_INTERVAL && ingester.meta.leads());
            if !is_due {
                continue;
            }
            checked = Instant::now();
            if let Err(error) = Box::pin(ingester.begin_new_archive(&store)).await {
                debug!(%error, "failed to check for an accepted loss of the archive");
            }
        }
    }
}

impl ArchiveNode {
    /// If `store` has the consent: claims it, and records all days that have left the partitions as lost. The command then
    /// accepts these. Returns whether it had.
    pub(crate) async fn begin_new_archive(&self, store: &ArchiveStore) -> Result<bool, Failure> {
        if !store.is_loss_accepted().await? {
            return Ok(false);
        }
        // Nodes that are running do not join again, so none is awaited.
        let member = Member { has_handed_over: false, nodes: BTreeSet::new(), ..self.member() };
        store.join(&member).await?;
        self.publish_deletes(store).await?;
        Box::pin(self.archive_gaps(store.clone()).catch_up(&self.writer.handed_over())).await?;
        store.set_loss_accepted(false).await?;
        warn!(archive = %store, "the loss of the archive was accepted, and a new one begins");
        Ok(true)
    }
}
