//! Widens the out-of-order window, which is measured from the newest sample of a series.
//!
//! Apply reads no setting, so the leader puts a tenant's `out_of_order_time_window` into the frame. A sample from a clock that
//! was ahead would exclude all true samples until its time, so a partition that has one logs unordered frames. Older replicas
//! can read neither kind, so the feature level is raised on first use. So it is for deltas, whose late ones make unordered frames.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::Tasks;
use head::Head;
use model::{Failure, FailureKind, TimestampMs};
use tokio::sync::{Notify, watch};
use tracing::warn;

use crate::level;
use crate::partitions::append::FUTURE_MS_MAX;
use crate::role::Ingester;

/// Attempts to raise the level while writes wait. After a start, the meta group may have no leader yet.
const ATTEMPTS: u32 = 15;
/// Between these attempts.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);
/// Between later ones. During an upgrade, each asks all nodes for their levels.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Which kinds of frames this node may log. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct OutOfOrderPermits {
    /// For [`model::frame::into_unordered`].
    pub(crate) unordered: FramePermit,
    /// For [`model::frame::with_out_of_order_window`].
    pub(crate) own_window: FramePermit,
    /// For the totals of deltas.
    pub(crate) deltas: FramePermit,
}

/// Whether this node may log one kind of frame.
#[derive(Debug, Clone, Default)]
pub(crate) struct FramePermit {
    requested: Arc<Notify>,
    /// `None` until that is known.
    is_granted: watch::Sender<Option<bool>>,
}

/// Whether `head` has a sample that would not be accepted at `now_ms`.
pub(crate) fn is_ahead(head: &Head, now_ms: TimestampMs) -> bool {
    head.extent().newest_ms > now_ms.saturating_add(FUTURE_MS_MAX)
}

impl FramePermit {
    /// Whether it is known that it may.
    pub(crate) fn is_granted(&self) -> bool {
        *self.is_granted.borrow() == Some(true)
    }

    /// Sets whether it may.
    pub(crate) fn set(&self, is_granted: bool) {
        self.is_granted.send_replace(Some(is_granted));
    }

    /// Whether it may. Not while a node of the cluster is too old.
    ///
    /// # Errors
    /// When that is not known within `timeout`.
    pub(crate) async fn request(&self, timeout: Duration) -> Result<bool, Failure> {
        self.requested.notify_one();
        let mut is_granted = self.is_granted.subscribe();
        let known = async { is_granted.wait_for(Option::is_some).await.ok().and_then(|it| *it) };
        tokio::time::timeout(timeout, known).await.ok().flatten().ok_or_else(|| {
            let text =
                "the partition is waiting for the meta group to allow out-of-order samples; retry";
            Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text.to_owned())
        })
    }
}

/// Starts waiting for the first request.
pub(crate) fn start(ingester: &Arc<Ingester>, tasks: &Tasks) {
    let OutOfOrderPermits { unordered, own_window, deltas } = ingester.host().out_of_order.clone();
    let ingester = Arc::downgrade(ingester);
    let granting = async move {
        let after_clock_jump = async {
            unordered.requested.notified().await;
            warn!(
                "some samples were stored while a clock was ahead; their partitions accept samples in any order"
            );
            grant(&unordered, level::READMISSION, &ingester).await;
        };
        let by_setting = async {
            own_window.requested.notified().await;
            grant(&own_window, level::REACH, &ingester).await;
        };
        let for_deltas = async {
            deltas.requested.notified().await;
            grant(&deltas, level::DELTAS, &ingester).await;
        };
        futures::future::join3(after_clock_jump, by_setting, for_deltas).await;
    };
    let stopping = tasks.stopping();
    tasks.spawn("out-of-order", async move {
        futures::future::select(std::pin::pin!(granting), std::pin::pin!(stopping)).await;
    });
}

async fn grant(permit: &FramePermit, level: u32, ingester: &Weak<Ingester>) {
    for attempt in 1_u32.. {
        let Some(ingester) = ingester.upgrade() else { return };
        let Err(reason) = level::begin(level, &ingester).await else {
            permit.set(true);
            return;
        };
        drop(ingester);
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
