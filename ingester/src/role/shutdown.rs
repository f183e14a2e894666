//! How an ingester stops: the next start has nothing to replay, and others take over at once.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::Instant;
use tracing::info;

use super::Ingester;
use crate::error::Error;

/// How long calls of other nodes may go on once the groups have stopped. They keep one open for as long as they
/// live.
const CALLS_DEADLINE: Duration = Duration::from_millis(200);
/// Longer than any last checkpoint takes.
const SHUTDOWN_MAX: Duration = Duration::from_secs(60 * 60);

impl Ingester {
    /// Takes a last checkpoint of everything, so that the next start has nothing to replay, stops, and
    /// writes a last recovery copy. Writes that come later are refused.
    ///
    /// # Errors
    /// When a checkpoint failed; the next start replays the log instead.
    // Boxed for the reason that `start` is.
    pub fn drain(&self) -> BoxFuture<'_, Result<(), Error>> {
        let draining = async {
            let timeout = self.archiver.await_archive_for_last_copy().await;
            let led = self.archiver.led_partitions();
            let stopped = self.stop().await;
            self.archiver.write_last_copy(led, timeout).await;
            // After a failure, groups may still be running, and they need flushes.
            stopped?;
            // Otherwise the process would wait for a running step of block compaction or of an erasure.
            self.host.storage().cancel_compactions().await;
            Ok(())
        };
        draining.boxed()
    }

    async fn end_forwarding(&self) {
        let forwarding = self.forwarding.lock().take();
        if let Some(forwarding) = forwarding {
            forwarding.end().await;
        }
    }

    async fn stop(&self) -> Result<(), Error> {
        self.end_forwarding().await;
        // It would open again what is closed here.
        self.reconciler_tasks.end().await;
        if let Some(membership) = &self.membership {
            membership.service.set_stopping();
        }
        self.host.await_revival().await;
        self.host.await_openings(&self.node.meta.group.machine().table()).await;
        let partitions = self.node.partitions.all();
        if self.membership.is_some() {
            // Others take over at once, instead of finding out, and do not give it back.
            self.host.storage().disk_latency().avoid_leading_until(Instant::now() + SHUTDOWN_MAX);
            let groups = partitions.iter().filter(|local| local.group.leads());
            futures::future::join_all(groups.map(|local| local.group.transfer_leadership())).await;
            if self.node.meta.group.leads() {
                self.node.meta.group.transfer_leadership().await;
            }
        }
        for local in &partitions {
            local.group.machine().stop_compaction();
            local.group.checkpoint().await?;
        }
        self.node.meta.group.checkpoint().await?;
        for local in &partitions {
            local.group.stop().await;
            // Otherwise a periodic checkpoint would be tried, and fail, during the last recovery copy.
            _ = local.group.take_logged_bytes();
        }
        self.node.meta.group.stop().await;
        self.host.storage().close();
        if let Some(membership) = &self.membership {
            membership.leave(CALLS_DEADLINE).await;
        }
        self.host.storage().flush().await?;
        info!("the ingester has stopped after a final checkpoint");
        Ok(())
    }
}
