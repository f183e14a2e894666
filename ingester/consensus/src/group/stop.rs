//! How a replica stops, and what still lives of it afterwards.
//!
//! openraft's last tasks end a moment after it says that it has stopped, or later: one may be waiting for a disk.

use std::sync::atomic::Ordering;
use std::time::Duration;

use model::machine::Machine;
use tokio::sync::watch;
use tracing::warn;

use super::Group;

/// How long a stop waits for them.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

impl<M: Machine> Group<M> {
    /// Stops the replica; what it acknowledged is on disk. Mostly nothing of it holds the storage any more:
    /// [`Group::storage_use`] tells.
    pub async fn stop(&self) {
        self.stop_within(RELEASE_TIMEOUT).await;
    }

    /// As [`Group::stop`], and waits no longer than `timeout` for what holds the storage.
    pub async fn stop_within(&self, timeout: Duration) {
        self.run.load().is_stop_requested.store(true, Ordering::Release);
        self.replicas.remove(self.id);
        self.run.load().liveness.stop();
        self.leadership.set_leads(false);
        // The only error is that the core's task has ended already.
        self.raft().shutdown().await.ok();
        let mut storage_use = self.storage_use();
        let released = async { while storage_use.changed().await.is_ok() {} };
        if tokio::time::timeout(timeout, released).await.is_err() {
            warn!(group = %self.id, "group stopped, but its storage is still in use");
        }
    }

    /// Closed once nothing of this run holds the storage. Before that nobody else MUST open or delete what is there.
    #[must_use]
    pub fn storage_use(&self) -> watch::Receiver<()> {
        self.run.load().storage_use.clone()
    }
}
