//! Admission: whether bytes are a frame of a tenant, and which of its samples go into the log.
//!
//! ```text
//!  frame ─► shape ─► bounds: too old? in the future? ─► expired from all tiers? ─► room: may there be new series? ─► log
//! ```
//!
//! Whatever depends on a clock, on settings, or on what else the node has, the leader judges here: apply has to come to
//! the same result everywhere and always. Each sample is judged by itself. What is refused is cut out of the frame,
//! and everything else goes on.

use bytes::Bytes;
use cluster::{FrameRef, FrameView, RejectReason};
use head::{Head, refusal_text, why_refused};
use model::{Failure, FailureKind, Labels, SeriesRef, TenantId, TimestampMs};

use super::bounds::{Bounds, Moment};
use super::room::Room;
use super::sift::{FirstRefused, Refused, sift};
use crate::partitions::retention::CurrentRetention;

/// A frame that may be proposed.
#[derive(Debug, Default)]
pub(super) struct Admitted {
    /// The frame, without what was refused.
    pub(super) frame: Bytes,
    /// What was refused, step by step: each is about what the one before has left.
    pub(super) refused: Vec<Refused>,
    /// No sample that a sender has sent in it is older.
    pub(super) oldest_ms: TimestampMs,
    /// The tenant's `out_of_order_time_window`, if it is set.
    pub(super) window_ms: Option<i64>,
}

/// What frames are judged by.
#[derive(Debug)]
pub(super) struct Terms<'a> {
    /// The series of the partition.
    pub(super) head: &'a Head,
    /// Decides which times are taken.
    pub(super) moment: Moment,
    /// How long each tenant's samples are kept.
    pub(super) retention: &'a CurrentRetention,
    /// Decides which new series are.
    pub(super) room: Room<'a>,
    /// As in [`cluster::Destination`].
    pub(super) is_own: bool,
}

/// Checks `frame`, and drops the samples that `terms` reject.
///
/// # Errors
/// When the bytes are no frame, or a retry may get a sample accepted that is too old now.
pub(super) fn admit(frame: Bytes, terms: &Terms<'_>) -> Result<Admitted, Failure> {
    let view = FrameView::parse(&frame).map_err(|error| invalid(&error))?;
    let tenant = TenantId::new(view.tenant()).map_err(|error| invalid(&error))?;
    if !terms.is_own {
        view.check_histograms().map_err(|error| invalid(&error))?;
    }
    if view.is_moved() {
        // It was admitted to another partition, and is neither more nor older than it was there.
        return Ok(Admitted { frame, oldest_ms: TimestampMs::MAX, ..Admitted::default() });
    }
    let mut refused = Vec::new();
    let mut rest = None;
    let retention = terms.retention.of_tenant(&tenant);
    let (broken, oldest_ms) = Bounds::broken_by(&view, &terms.moment, retention);
    if let Some(bounds) = broken {
        if bounds.may_accept_soon(&view, terms.retention) {
            let text = "the retention may have been raised, and older samples are not accepted yet; please retry";
            return Err(Failure::new(
                FailureKind::Unavailable,
                "err-varve-retention-changing",
                text,
            ));
        }
        let (timely, untimely) = terms.cut_untimely(&view, &tenant, bounds);
        refused.push(untimely);
        rest = Some(timely);
    }
    let view = match &rest {
        Some(timely) => FrameView::parse(timely).map_err(|error| invalid(&error))?,
        None => view,
    };
    let mut kept = None;
    if let Some((unexpired, expired)) = terms.cut_expired(&view, &tenant) {
        refused.push(expired);
        kept = Some(unexpired);
    }
    let view = match &kept {
        Some(kept) => FrameView::parse(kept).map_err(|error| invalid(&error))?,
        None => view,
    };
    if let Some((fitting, excess)) = terms.cut_excess(&view, &tenant) {
        refused.push(excess);
        kept = Some(fitting);
    }
    let window_ms = terms.room.limits.out_of_order_window_ms(&tenant);
    Ok(Admitted { frame: kept.or(rest).unwrap_or(frame), refused, oldest_ms, window_ms })
}

pub(super) fn invalid(error: &impl ToString) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-bad-frame", error.to_string())
}

impl Terms<'_> {
    /// Takes out of a frame what is too old or lies in the future.
    fn cut_untimely(
        &self,
        view: &FrameView<'_>,
        tenant: &TenantId,
        bounds: Bounds,
    ) -> (Bytes, Refused) {
        let (rest, mut refused) = sift(view, tenant, |_, timestamp_ms| bounds.refuse(timestamp_ms));
        refused.text = refused.first.map(|FirstRefused { reason, series, timestamp_ms }| {
            let labels = self.labels(view, series);
            let series = match series {
                FrameRef::Known(series) => series,
                FrameRef::New(_) => SeriesRef(SeriesRef::LIMIT),
            };
            let why = match reason {
                RejectReason::TooOld => format!("too old sample ({})", bounds.horizon),
                reason => why_refused(reason).to_owned(),
            };
            refusal_text(&why, series, labels.as_ref(), timestamp_ms) + unit_hint(timestamp_ms)
        });
        (rest, refused)
    }

    /// Takes out of a frame the new series that there is no room for; `None` when there is for all.
    fn cut_excess(&self, view: &FrameView<'_>, tenant: &TenantId) -> Option<(Bytes, Refused)> {
        let no_room = self.room.check(self.head, view, tenant, self.moment.now_ms)?;
        let why = |series| match series {
            FrameRef::New(index) => no_room[index as usize],
            FrameRef::Known(_) => None,
        };
        let judge = |series, _| why(series).map(|_| RejectReason::SeriesLimit);
        let (rest, mut refused) = sift(view, tenant, judge);
        refused.deferral = no_room.iter().flatten().copied().find(|why| why.is_temporary());
        refused.text = refused.first.filter(|_| refused.deferral.is_none()).and_then(|first| {
            let labels = self.labels(view, first.series).unwrap_or_else(Labels::empty);
            let why = why(first.series)?;
            self.room.refused.note(tenant.as_str(), why.to_string());
            let mut reserve = "";
            if self.room.uses_reserve {
                self.room.refused.note_exhausted_reserve(tenant.as_str(), labels.metric_name());
                reserve = ", the reserve for rule results and `up` is exhausted";
            }
            Some(format!("{why}{reserve}, and there is no room for series {labels}"))
        });
        Some((rest, refused))
    }

    fn labels(&self, view: &FrameView<'_>, series: FrameRef) -> Option<Labels> {
        match series {
            FrameRef::Known(series) => self.head.labels(series),
            FrameRef::New(index) => Labels::from_encoded(view.series().nth(index as usize)?).ok(),
        }
    }
}

/// A current time in the wrong unit is off by a factor of at least 1,000.
const fn unit_hint(timestamp_ms: i64) -> &'static str {
    match timestamp_ms {
        0..10_000_000_000 => {
            "; that is in 1970, so the sender probably uses the wrong time unit or precision"
        }
        100_000_000_000_000.. => {
            "; that is millennia ahead, so the sender probably uses the wrong time unit or precision"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests;
