//! Lets older samples in again after the retention was raised, or the clock was set back.
//!
//! A partition refuses samples from before the last windows that it has dropped. Its leader moves that bound back when the
//! retention would keep older samples.

use std::time::Duration;

use chassis::Ticker;
use cluster_archive::ArchiveUse;
use head::command::encode_readmit;
use head::{Extent, WINDOW_HOURS};
use tracing::{info, warn};

use crate::level::{self, NotRaised};
use crate::partitions::LocalPartitions;
use crate::partitions::append::FUTURE_MS_MAX;
use crate::partitions::retention::{CurrentRetention, Held, horizon};
use crate::status::NodeStatus;

/// Between two checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After a failure. During an upgrade, each attempt asks all nodes for their levels.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The same while senders retry their older samples.
const SETTLING_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The previous leader may have seen a slightly newer sample. Unless the retention may have been raised, that is no reason to
/// raise the feature level.
const TOLERANCE_MS: i64 = WINDOW_HOURS as i64 * 3_600_000;

/// Follows the retention.
pub(crate) struct Readmission {
    pub(crate) partitions: LocalPartitions,
    pub(crate) status: NodeStatus,
    pub(crate) retention: CurrentRetention,
    pub(crate) archive: ArchiveUse,
}

impl Readmission {
    pub(crate) async fn run(self, ticker: Ticker) {
        let mut pause = POLL_INTERVAL;
        loop {
            ticker.next(pause).await;
            pause = match self.readmit().await {
                Ok(()) => POLL_INTERVAL,
                Err(reason) => {
                    warn!(%reason, "the retention was raised, but older samples are still rejected");
                    let is_settling = self.retention.is_settling();
                    if is_settling { SETTLING_RETRY_INTERVAL } else { RETRY_INTERVAL }
                }
            };
        }
    }

    /// Moves the bound back in the partitions that this node leads.
    async fn readmit(&self) -> Result<(), NotRaised> {
        let (limits, archive) = (self.retention.longest(), &self.archive);
        let is_stored = !archive.exists() || self.retention.is_final();
        if !is_stored && self.retention.nodes().requested_age_ms == 0 {
            // The default may be longer than the archive's retention.
            return Ok(());
        }
        // The size limit may have set the bound, and would delete older samples at once.
        let is_full = limits.bytes > 0
            && !archive.is_on()
            && Held::of(&self.partitions.all()).fills(limits.bytes);
        self.retention.set_full(is_full);
        if is_full {
            return Ok(());
        }
        // A partition that has dropped nothing has its bound one millisecond after the earliest time.
        let tolerance_ms = if self.retention.is_settling() { 1 } else { TOLERANCE_MS };
        let latest_ms = self.status.meta.clock.now_ms().saturating_add(FUTURE_MS_MAX);
        let newest_ms = self.partitions.view().extent().newest_ms.min(latest_ms);
        let from_ms = horizon(Extent { newest_ms, ..Extent::NONE }, limits).oldest_ms;
        for local in self.partitions.all().iter().filter(|it| it.group.leads() && !it.is_copy()) {
            let dropped_before_ms = local.group.machine().extent().dropped_before_ms;
            if dropped_before_ms <= from_ms.saturating_add(tolerance_ms) {
                continue;
            }
            self.status.begin_level(level::READMISSION).await?;
            // So that no replay needs the dropped chunks, which the command deletes.
            local.group.checkpoint().await?;
            // Otherwise another node leads, and finds the same bound.
            if local.group.execute(encode_readmit(from_ms).into()).await.is_ok() {
                info!(partition = local.id.0, from_ms, "older samples are accepted again");
            }
        }
        Ok(())
    }
}
