//! Forwarding when a partition changes its owner, through a new leader or a split.
//!
//! The new owner resumes from the committed position, so the receiver may have some of the *inherited* samples already.
//! Prometheus rejects a whole request if one sample is older than the newest of its series. Therefore:
//!
//! - The old owner drops its queued samples without settling them, and the new one reads them from the log.
//! - Inherited samples get requests of their own. A rejected one is resent in halves, within a budget.
//! - Duplicates do not explain a receiver that also rejects an empty request, or that keeps accepting nothing.
//! - Halving ends at a *run*: consecutive samples of one [lane](crate::SentSeries::lane), of which no two have the same series.
//!   Every owner sends a lane in log order, so a duplicate shows that the receiver has the lane's earlier samples too.
//! - A rejected run counts as lost, unless the response says that its samples are out of order.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use async_trait::async_trait;

/// The budget of one takeover: rejected requests that are attributed to duplicates. Further ones count as lost.
pub(crate) const REJECTIONS_MAX: u32 = 10_000;

/// The same for all partitions of a node together, between two requests that the receiver accepts.
pub(crate) const CONSECUTIVE_REJECTIONS_MAX: u64 = 2_000;

/// The right of this node to forward a partition's log. Once it has ended, another reader sends all unsettled entries.
#[async_trait]
pub trait LogOwnership: Debug + Send + Sync + 'static {
    /// Whether it still holds, as far as this node knows.
    fn is_current(&self) -> bool;

    /// Whether a quorum confirms that it still holds.
    async fn confirm(&self) -> bool;
}

/// The state that all samples of one owner of a log share.
#[derive(Debug, Default)]
pub(crate) struct LogOwner {
    /// `None` for a log that never changes its owner.
    ownership: Option<Box<dyn LogOwnership>>,
    /// Never reset: sending samples after dropped ones would break the order of their series.
    has_ended: AtomicBool,
    rejections: AtomicU32,
}

impl LogOwner {
    pub(crate) fn new(ownership: impl LogOwnership) -> Self {
        Self { ownership: Some(Box::new(ownership)), ..Self::default() }
    }

    /// A number that identifies the owner while it exists.
    pub(crate) fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Whether a check has found that the ownership has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Checks the ownership locally.
    pub(crate) fn check(&self) {
        if self.ownership.as_ref().is_some_and(|ownership| !ownership.is_current()) {
            self.has_ended.store(true, Ordering::Relaxed);
        }
    }

    /// Checks the ownership with a quorum.
    pub(crate) async fn confirm(&self) {
        let Some(ownership) = &self.ownership else { return };
        if !ownership.confirm().await {
            self.has_ended.store(true, Ordering::Relaxed);
        }
    }

    /// Charges a rejected request to the budget. Returns whether that covers it.
    pub(crate) fn charge_rejection(&self) -> bool {
        self.rejections.fetch_add(1, Ordering::Relaxed) < REJECTIONS_MAX
    }
}
