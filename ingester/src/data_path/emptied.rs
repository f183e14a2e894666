//! Reads of a partition that a recovery has started empty, or that was split from such a partition.
//!
//! Only a receipt tells a partition which of its samples are in the archive. Until its leader has read the archive, it would
//! claim to be complete for days that it has lost. So reads of these days fail, which also keeps them out of the result cache.

use std::sync::Arc;

use archive::hand_over::closed_before;
use cluster_archive::ABANDONED;
use head::Head;
use model::closed_days::Closing;
use model::failure::FailureCause;
use model::{Day, Failure, FailureKind, TimeRange};

use crate::local_node::LocalNode;

/// The times at which the archive may have samples that `head` has lost. `None` unless it awaits its first receipt.
pub(crate) fn unverified_range(node: &LocalNode, head: &Head) -> Option<TimeRange> {
    let resumed_ms = node.meta.group.machine().with_table(|table| {
        let has_archive = table.archive.location.as_ref().is_some_and(|it| *it != ABANDONED);
        table.emptied_ms(head.partition()).filter(|_| has_archive)
    })?;
    let closed = head.closed().days;
    if node.config.ignores_archive || closed.generation() > 0 || closed.last() != Closing::NONE {
        return None;
    }
    // A day is archived only after all its windows were closed.
    let newest = Day::of(closed_before(resumed_ms, node.config.archive_late_ms())).previous();
    Some(TimeRange::new(closed.complete_since_ms(), newest.end_ms()))
}

/// Whether `node` leads a partition that has an [`unverified_range`].
pub(crate) fn leads_unverified(node: &LocalNode) -> bool {
    node.partitions.led().iter().any(|it| unverified_range(node, it.group.machine()).is_some())
}

/// Fails if a read of `needs` from `heads` could miss archived samples.
pub(crate) fn check_read(
    node: &LocalNode,
    heads: &[Arc<Head>],
    needs: TimeRange,
) -> Result<(), Failure> {
    for head in heads {
        let Some(range) = unverified_range(node, head) else { continue };
        if !range.is_empty() && range.overlaps(needs) {
            let text = format!(
                "partition {} started empty after a recovery, and its leader has not read the archive yet, so samples up to \
                 {} (UTC) could be missing; retry, query later times, or check the archive with `varve cluster status`",
                head.partition().0,
                Day::of(range.end_ms)
            );
            return Err(Failure::new(
                FailureKind::Unavailable,
                FailureCause::ArchiveAway.id(),
                text,
            ));
        }
    }
    Ok(())
}
