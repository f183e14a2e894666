//! Evidence that users could undo a delete before its automatic purge.
//!
//! A grace period also ends during an outage, or by a jump of the clock. So its last hour, the window, has to pass in
//! monotonic time between successful passes of the driver. A new process starts from zero, which only delays a purge.

use std::collections::BTreeMap;
use std::time::Duration;

use model::TimestampMs;
use model::deletes::{Delete, DeleteList, DeleteState};
use model::time::millis;
use tokio::time::Instant;

use super::PAUSE_MAX;

const WINDOW_MS_MAX: i64 = 3_600_000;
/// After a longer gap between two passes, this process was suspended or did not lead.
const GAP_MAX: Duration = PAUSE_MAX.saturating_mul(2);

#[derive(Debug, Default)]
pub(super) struct UndoWindows {
    /// The time of the previous pass, unless it failed.
    last_pass: Option<Instant>,
    /// By the id of each hidden delete whose window has begun.
    elapsed: BTreeMap<u64, Duration>,
}

impl UndoWindows {
    /// Records that an undo is possible now.
    pub(super) fn advance(&mut self, list: &DeleteList, now_ms: TimestampMs) {
        let gap = self.last_pass.replace(Instant::now()).map(|last| last.elapsed());
        let gap = gap.filter(|it| *it <= GAP_MAX).unwrap_or_default();
        let before = std::mem::take(&mut self.elapsed);
        for delete in list.deletes.iter().filter(|it| has_begun(it, now_ms)) {
            let elapsed = before.get(&delete.id).map_or(Duration::ZERO, |it| *it + gap);
            self.elapsed.insert(delete.id, elapsed);
        }
    }

    /// Records that an undo may be impossible now.
    pub(super) const fn interrupt(&mut self) {
        self.last_pass = None;
    }

    /// Positive while the purge of a hidden delete has to wait.
    pub(super) fn remaining_ms(&self, delete: &Delete) -> i64 {
        window_ms(delete) - self.elapsed.get(&delete.id).copied().map_or(0, millis)
    }
}

/// Whether `delete` is hidden, and in or after its window.
pub(super) fn has_begun(delete: &Delete, now_ms: TimestampMs) -> bool {
    delete.state == DeleteState::Hidden
        && now_ms >= delete.purge_at_ms.saturating_sub(window_ms(delete))
}

fn window_ms(delete: &Delete) -> i64 {
    delete.purge_at_ms.saturating_sub(delete.changed_ms).clamp(0, WINDOW_MS_MAX)
}
