//! Where rollups end, so that windows can be put together of them.

use crate::time::TimestampMs;

/// The ends of the windows of a query, and their beginnings: instants that no rollup lies across.
///
/// ```text
///  windows      (─────────]
///                   (─────────]
///                       (─────────]
///  rollups      (───)───)─]─)─]───]
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CutGrid {
    /// The end of the first window.
    pub first_ms: TimestampMs,
    /// From the end of a window to that of the next one; 0 if all end there.
    pub step_ms: i64,
    /// How many windows there are.
    pub steps: usize,
    /// So far before its end a window begins; 0 if only ends matter.
    pub width_ms: i64,
}

impl CutGrid {
    /// The first cut at or after `t`; `None` behind the last one.
    #[must_use]
    #[inline]
    pub fn next(&self, t: TimestampMs) -> Option<TimestampMs> {
        let end = self.next_end(t);
        if self.width_ms == 0 {
            return end;
        }
        let start = self.next_end(t.saturating_add(self.width_ms));
        let start = start.map(|end_ms| end_ms.saturating_sub(self.width_ms));
        match start {
            // At the end of time it may be before `t`.
            Some(start) if start >= t => end.map(|end| end.min(start)),
            _ => end,
        }
    }

    #[inline]
    fn next_end(&self, t: TimestampMs) -> Option<TimestampMs> {
        if t <= self.first_ms {
            return Some(self.first_ms);
        }
        let before = t.saturating_sub(self.first_ms).saturating_sub(1).checked_div(self.step_ms)?;
        let is_there = usize::try_from(before).is_ok_and(|before| before + 1 < self.steps);
        is_there.then(|| self.first_ms.saturating_add(self.step_ms.saturating_mul(before + 1)))
    }
}
