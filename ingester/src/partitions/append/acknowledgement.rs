//! Builds the acknowledgement of an applied frame. It names the out-of-order window in force, which depends on the
//! configuration, the tenant and the feature level.

use cluster::{AppendAck, FrameView, RejectReason};
use head::{AppliedFrame, Head, refusal_text};
use model::time::format_duration;

/// The acknowledgement for `frame`. A frame with the totals of deltas does not carry the window that applied to them.
pub(super) fn of(applied: AppliedFrame, frame: &[u8], has_totals: bool, head: &Head) -> AppendAck {
    let text = if has_totals { None } else { too_late_text(&applied, frame, head) };
    let mut ack = applied.into_ack(|series| head.labels(series));
    ack.first_rejection = text.or(ack.first_rejection);
    ack
}

/// The error message if the first rejected sample is outside the frame's out-of-order window.
fn too_late_text(applied: &AppliedFrame, frame: &[u8], head: &Head) -> Option<String> {
    let sample = applied.first_rejection.filter(|it| it.reason == RejectReason::TooOld)?;
    let window_ms = FrameView::parse(frame).ok()?.out_of_order_window_ms();
    if head.series_newest_ms(sample.series)?.saturating_sub(sample.timestamp_ms) <= window_ms {
        return None;
    }
    let why = format!(
        "too old sample (more than {} behind the newest sample of its series; raise out_of_order_time_window to store older ones)",
        format_duration(window_ms)
    );
    let labels = head.labels(sample.series);
    Some(refusal_text(&why, sample.series, labels.as_ref(), sample.timestamp_ms))
}
