//! Continues series that have a sample from a clock that was ahead.
//!
//! The out-of-order window is measured from the newest sample of a series, so it would refuse all true samples until that
//! time. While a partition has a sample that is ahead of its leader's clock, the leader therefore logs unordered frames
//! ([`model::frame::into_unordered`]). Older replicas cannot read these, so the feature level is raised on first use.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::Tasks;
use head::Head;
use model::{Failure, FailureKind, TimestampMs};
use tokio::sync::{Notify, watch};
use tracing::warn;

use crate::control_plane::level;
use crate::data_path::append::FUTURE_MS_MAX;
use crate::role::Ingester;

/// Attempts to raise the level while writes wait. After a start, the meta group may have no leader yet.
const ATTEMPTS: u32 = 15;
/// Between these attempts.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);
/// Between later ones. During an upgrade, each asks all nodes for their levels.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Whether this node may log unordered frames. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct UnorderedPermit {
    requested: Arc<Notify>,
    /// `None` until that is known.
    is_granted: watch::Sender<Option<bool>>,
}

/// Whether `head` has a sample that would not be accepted at `now_ms`.
pub(crate) fn is_ahead(head: &Head, now_ms: TimestampMs) -> bool {
    head.extent().newest_ms > now_ms.saturating_add(FUTURE_MS_MAX)
}

impl UnorderedPermit {
    /// Whether it may. Not while a node of the cluster is too old.
    ///
    /// # Errors
    /// When that is not known within `timeout`.
    pub(crate) async fn request(&self, timeout: Duration) -> Result<bool, Failure> {
        self.requested.notify_one();
        let mut is_granted = self.is_granted.subscribe();
        let known = async { is_granted.wait_for(Option::is_some).await.ok().and_then(|it| *it) };
        tokio::time::timeout(timeout, known).await.ok().flatten().ok_or_else(|| {
            let text = "the partition has samples from a clock that was ahead, and is waiting for the meta group; \
                 retry";
            Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text.to_owned())
        })
    }
}

/// Starts waiting for the first request.
pub(crate) fn start(ingester: &Arc<Ingester>, tasks: &Tasks) {
    let granting = grant(ingester.host().unordered.clone(), Arc::downgrade(ingester));
    let stopping = tasks.stopping();
    tasks.spawn("clock-jump", async move {
        futures::future::select(std::pin::pin!(granting), std::pin::pin!(stopping)).await;
    });
}

async fn grant(permit: UnorderedPermit, ingester: Weak<Ingester>) {
    permit.requested.notified().await;
    warn!(
        "some samples were stored while a clock was ahead; their partitions accept samples in any order"
    );
    for attempt in 1_u32.. {
        let Some(ingester) = ingester.upgrade() else { return };
        let Err(reason) = level::begin(level::READMISSION, &ingester).await else {
            permit.is_granted.send_replace(Some(true));
            return;
        };
        drop(ingester);
        if attempt == ATTEMPTS {
            warn!(%reason, "series with a sample in the future reject older samples for now");
            permit.is_granted.send_replace(Some(false));
        }
        tokio::time::sleep(if attempt < ATTEMPTS { ATTEMPT_INTERVAL } else { RETRY_INTERVAL })
            .await;
    }
}
