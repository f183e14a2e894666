//! Series that have ended: the leader of their partition has them sealed, so that each replica can evict them with its next
//! checkpoint (`core/head/src/evicted.rs`).
//!
//! Retention seals them too, but only after four to six hours. With churn, that is several times the active series.

use std::time::Duration;

use chassis::{Tasks, Ticker};
use head::IDLE_MS_MIN;
use head::command::encode_seal_pages;
use model::time::millis;
use tokio::time::Instant;
use tracing::warn;

use crate::gate::Gate;
use crate::level::{self, NotRaised};
use crate::partitions::LocalPartitions;
use crate::partitions::permits::is_ahead;
use crate::status::NodeStatus;

/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After one that could not be acted on. During an upgrade, each asks all nodes for their levels.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// After this time without memory for writes, the newest sample no longer shows the present.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// Fewer idle pages take less than a megabyte, and are left to retention.
const PAGES_MIN: usize = 16;
/// Pages of one command. Writes to the partition wait for it, some ten milliseconds.
const PAGES_AT_ONCE: usize = 64;

/// Seals series that have had no sample for `timeout`.
pub(crate) struct IdleSeries {
    pub(crate) partitions: LocalPartitions,
    pub(crate) status: NodeStatus,
    pub(crate) gate: Gate,
    pub(crate) timeout: Duration,
}

impl IdleSeries {
    /// Does nothing if the timeout is zero.
    pub(crate) fn start(self, tasks: &Tasks) {
        if !self.timeout.is_zero() {
            tasks.spawn_until_stopping("idle series", self.run(tasks.ticker()));
        }
    }

    async fn run(self, ticker: Ticker) {
        let mut pause = POLL_INTERVAL;
        let mut had_memory_at = Instant::now();
        loop {
            ticker.next(pause).await;
            if !self.gate.is_memory_full() {
                had_memory_at = Instant::now();
            }
            pause = match self.seal(had_memory_at.elapsed() >= STUCK_AFTER).await {
                Ok(()) => POLL_INTERVAL,
                Err(reason) => {
                    warn!(%reason, "failed to evict inactive series from memory; will retry");
                    RETRY_INTERVAL
                }
            };
        }
    }

    /// Seals the idle pages of the partitions that this node leads. A node that `is_stuck` measures idleness by its clock.
    async fn seal(&self, is_stuck: bool) -> Result<(), NotRaised> {
        let now_ms = self.status.meta.clock.now_ms();
        let present_ms =
            if is_stuck { now_ms } else { self.partitions.recent().newest_ms().min(now_ms) };
        let is_short = self.gate.lacks_memory_for(0);
        let timeout_ms = if is_short { IDLE_MS_MIN } else { millis(self.timeout) };
        let idle_before_ms = present_ms.saturating_sub(timeout_ms);
        for local in &self.partitions.all() {
            let head = local.group.machine();
            // Followers need it too: each replica evicts for itself.
            head.set_present(present_ms);
            // Measured from a sample in the future, all series would be idle.
            let is_ahead = is_ahead(head, now_ms);
            head.set_idle_timeout(if is_ahead { 0 } else { millis(self.timeout) });
            let unsealed = (is_stuck && !is_ahead).then(|| head.evict_now(timeout_ms));
            if !local.group.leads() || is_ahead {
                continue;
            }
            let pages = unsealed.unwrap_or_else(|| head.idle_pages(timeout_ms));
            // Retention seals nothing in a partition without newer samples.
            let is_quiet = head.extent().newest_ms < idle_before_ms;
            if pages.is_empty() || (pages.len() < PAGES_MIN && !is_quiet && !is_short) {
                continue;
            }
            self.status.begin_level(level::EVICTION).await?;
            for part in pages.chunks(PAGES_AT_ONCE) {
                // Then another node leads, and finds the same pages.
                if local.group.execute(encode_seal_pages(part).into()).await.is_err() {
                    break;
                }
            }
        }
        Ok(())
    }
}
