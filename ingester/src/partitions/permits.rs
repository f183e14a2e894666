//! The kinds of frames that need a feature level. A write requests one, and [`crate::data_path::out_of_order`] grants it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use consensus::Group;
use head::Head;
use model::frame::OUT_OF_ORDER_WINDOW_MS;
use model::{Failure, FailureKind, TimestampMs};
use tokio::sync::{Notify, watch};

use super::append::FUTURE_MS_MAX;
use crate::level;
use crate::meta::Meta;

/// The default out-of-order window from [`level::REACH`] on: a day's backlog, and two hours to deliver it.
const DEFAULT_WINDOW_MS: i64 = 26 * 3_600_000;

/// Which kinds of frames this node may log. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct OutOfOrderPermits {
    /// For [`model::frame::into_unordered`].
    pub(crate) unordered: FramePermit,
    /// For [`model::frame::with_out_of_order_window`].
    pub(crate) own_window: FramePermit,
    /// For the totals of deltas.
    pub(crate) deltas: FramePermit,
    /// The meta group's table has the active feature level.
    meta: Weak<Group<Meta>>,
}

/// Whether this node may log one kind of frame.
#[derive(Debug, Clone, Default)]
pub(crate) struct FramePermit {
    pub(crate) requested: Arc<Notify>,
    /// `None` until that is known.
    is_granted: watch::Sender<Option<bool>>,
}

/// Whether `head` has a sample that would not be accepted at `now_ms`.
pub(crate) fn is_ahead(head: &Head, now_ms: TimestampMs) -> bool {
    head.extent().newest_ms > now_ms.saturating_add(FUTURE_MS_MAX)
}

impl OutOfOrderPermits {
    pub(crate) fn new(meta: &Arc<Group<Meta>>) -> Self {
        Self { meta: Arc::downgrade(meta), ..Self::default() }
    }

    /// The out-of-order window of tenants without a configured one. It needs [`Self::own_window`] only once that
    /// permit's level is active, so it never raises the level.
    pub(crate) fn default_window_ms(&self) -> i64 {
        let is_active = self
            .meta
            .upgrade()
            .is_some_and(|meta| meta.machine().with_table(|table| table.level) >= level::REACH);
        if is_active { DEFAULT_WINDOW_MS } else { OUT_OF_ORDER_WINDOW_MS }
    }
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
