//! Which timestamps are taken: none that retention would delete at once, and none far in the future.
//!
//! Only the leader judges the future, before the log: a replay would judge by another clock. What is too old is measured
//! from the newest sample, that of the frame's own request included: it is stored at the same moment.
//!
//! A node learns of newer samples in other nodes' partitions some milliseconds late. What it takes until then is
//! deleted at the next look at retention, as if it had come before them.

use cluster::{FrameView, RejectReason};
use head::Extent;
use model::{Failure, FailureKind, TimestampMs};

use crate::partitions::retention::{self, CurrentRetention, Horizon, RetentionLimits};

/// How far ahead of the leader's clock a sample may be; Prometheus' `maxAheadTime`.
pub(crate) const FUTURE_MS_MAX: i64 = 10 * 60 * 1_000;

/// A leader whose clock is further behind may take current samples for future ones.
const BEHIND_MS_MAX: i64 = FUTURE_MS_MAX - 60 * 1_000;

/// Fails if a clock that is `behind_ms` behind most others must not reject samples. Senders drop rejected samples, but retry
/// after this error, and by then another node leads.
pub(super) fn check_clock(behind_ms: i64) -> Result<(), Failure> {
    if behind_ms <= BEHIND_MS_MAX {
        return Ok(());
    }
    let text = format!("the leader's clock is {} s behind the cluster's; retry", behind_ms / 1_000);
    Err(Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text))
}

/// The inputs of the bounds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    /// The leader's clock.
    pub(super) now_ms: TimestampMs,
    /// From when to when the node has samples.
    pub(super) extent: Extent,
    /// The newest sample of the frame's request, if other frames have some of it.
    pub(super) newest_ms: Option<TimestampMs>,
}

/// The oldest and the newest timestamp that are taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) horizon: Horizon,
    /// The oldest one that the retention would keep, if no samples had been dropped.
    kept_ms: TimestampMs,
    latest_ms: TimestampMs,
}

impl Bounds {
    /// Those of a frame whose histograms have been checked; `None` when everything keeps to them. Also returns its
    /// oldest timestamp.
    pub(super) fn broken_by(
        view: &FrameView<'_>,
        moment: &Moment,
        retention: RetentionLimits,
    ) -> (Option<Self>, TimestampMs) {
        let latest_ms = moment.now_ms.saturating_add(FUTURE_MS_MAX);
        let histograms = view.histogram_times();
        let samples = view.runs().map(|(t, _)| t).chain(histograms.iter().copied());
        let newest_ms = samples.clone().chain(moment.newest_ms).filter(|t| *t <= latest_ms).max();
        let own = Extent { newest_ms: newest_ms.unwrap_or(TimestampMs::MIN), ..Extent::NONE };
        let mut extent = moment.extent.join(own);
        // A later sample was stored while the clock was ahead.
        extent.newest_ms = extent.newest_ms.min(latest_ms);
        let horizon = retention::horizon(extent, retention);
        let undropped = Extent { newest_ms: extent.newest_ms, ..Extent::NONE };
        let kept_ms = retention::horizon(undropped, retention).oldest_ms;
        let bounds = Self { horizon, kept_ms, latest_ms };
        let exemplars = view.exemplars().map(|record| record.timestamp_ms);
        let none = (TimestampMs::MAX, TimestampMs::MIN);
        let (min_ms, max_ms) =
            samples.chain(exemplars).fold(none, |(min, max), t| (min.min(t), max.max(t)));
        ((min_ms < horizon.oldest_ms || max_ms > latest_ms).then_some(bounds), min_ms)
    }

    /// Whether a sample of `view` is too old now, but may be accepted in a moment.
    pub(super) fn may_accept_soon(
        self,
        view: &FrameView<'_>,
        retention: &CurrentRetention,
    ) -> bool {
        let from_ms = if retention.may_be_longer() {
            TimestampMs::MIN
        } else if retention.is_readmitting() {
            self.kept_ms
        } else {
            return false;
        };
        let mut times = view.runs().map(|(t, _)| t).chain(view.histogram_times());
        times.any(|t| (from_ms..self.horizon.oldest_ms).contains(&t))
    }

    /// Why a sample is not taken.
    pub(super) fn refuse(self, timestamp_ms: TimestampMs) -> Option<RejectReason> {
        if timestamp_ms > self.latest_ms {
            return Some(RejectReason::TooFarInFuture);
        }
        (timestamp_ms < self.horizon.oldest_ms).then_some(RejectReason::TooOld)
    }
}
