//! Widens the out-of-order window, which is measured from the newest sample of a series.
//!
//! Apply reads no setting, so the leader puts a tenant's `out_of_order_time_window` into the frame. A sample from a clock that
//! was ahead would exclude all true samples until its time, so a partition that has one logs unordered frames. Older replicas
//! can read neither kind, so the feature level is raised on first use. So it is for deltas, whose late ones make unordered frames.
//! The [default window](OutOfOrderPermits::default_window_ms) is put into frames too, but only if the level is already active.

use std::time::Duration;

use chassis::Tasks;
use tracing::warn;

use crate::level;
use crate::partitions::permits::{FramePermit, OutOfOrderPermits};
use crate::status::NodeStatus;

/// Attempts to raise the level while writes wait. After a start, the meta group may have no leader yet.
const ATTEMPTS: u32 = 15;
/// Between these attempts.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);
/// Between later ones. During an upgrade, each asks all nodes for their levels.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Starts waiting for the first request.
pub(crate) fn start(status: NodeStatus, permits: OutOfOrderPermits, tasks: &Tasks) {
    let OutOfOrderPermits { unordered, own_window, deltas, .. } = permits;
    let granting = async move {
        let after_clock_jump = async {
            unordered.requested.notified().await;
            warn!(
                "some samples were stored while a clock was ahead; their partitions accept samples in any order"
            );
            grant(&unordered, level::READMISSION, &status).await;
        };
        let by_setting = async {
            own_window.requested.notified().await;
            grant(&own_window, level::REACH, &status).await;
        };
        let for_deltas = async {
            deltas.requested.notified().await;
            grant(&deltas, level::DELTAS, &status).await;
        };
        futures::future::join3(after_clock_jump, by_setting, for_deltas).await;
    };
    tasks.spawn_until_stopping("out-of-order", granting);
}

async fn grant(permit: &FramePermit, level: u32, status: &NodeStatus) {
    for attempt in 1_u32.. {
        let Err(reason) = status.begin_level(level).await else {
            permit.set(true);
            return;
        };
        if attempt == ATTEMPTS {
            let effect = match level {
                level::DELTAS => "deltas are rejected",
                _ => "the out-of-order window stays at two hours",
            };
            warn!(%reason, "{effect} for now");
            permit.set(false);
        }
        tokio::time::sleep(if attempt < ATTEMPTS { ATTEMPT_INTERVAL } else { RETRY_INTERVAL })
            .await;
    }
}
