//! Writes of a tenant whose delete can still be undone are retried, so that an undo leaves no gap.
//!
//! Only the delete of a whole tenant extends into the future, and so covers live writes.

use cluster::{FrameView, RejectReason};
use head::{AppliedFrame, Head};
use model::deletes::DeleteState;
use model::{Failure, FailureKind, TenantId, TimestampMs};

/// Checks what became of `frame`.
///
/// # Errors
/// When its samples were rejected by such a delete.
pub(super) fn check(applied: &AppliedFrame, frame: &[u8], head: &Head) -> Result<(), Failure> {
    if !applied.rejected.iter().any(|(reason, _)| *reason == RejectReason::Deleted) {
        return Ok(());
    }
    let view = FrameView::parse(frame).ok().filter(|view| !view.is_moved());
    let Some(tenant) = view.and_then(|view| TenantId::new(view.tenant()).ok()) else {
        return Ok(());
    };
    // The delete may have been undone since the frame was applied.
    let list = head.deletes();
    let mut own = list.deletes.iter().rev().filter(|delete| delete.tenant == tenant);
    let Some(delete) = own.find(|delete| delete.range.end_ms == TimestampMs::MAX) else {
        return Ok(());
    };
    let is_undone = delete.state == DeleteState::Undone && list.hidden(&tenant).is_empty();
    if delete.state != DeleteState::Hidden && !is_undone {
        return Ok(());
    }
    let text = format!(
        "tenant {tenant} is deleted, and accepts no samples until that is undone; stop its senders, or run varve delete undo {}",
        delete.id
    );
    Err(Failure::new(FailureKind::Unavailable, "err-varve-tenant-deleted", text))
}
