//! Chooses among series that overlap only because their data is downsampled.
//!
//! A rollup does not show a gap between its first and last sample. So a series that was replaced for a while seems to exist
//! beside its replacement, and an operator that needs unique series would fail. At steps that read such data, these
//! operators keep the series with the greatest [`Run`] instead, and warn. At all other steps they fail as in Prometheus.
//!
//! ```text
//!  version="1"   ▓▓▓▓▓▓▓▓░░░░▓▓▓▓▓▓▓▓     ░ is a gap that the rollup hides
//!  version="2"           ▓▓▓▓
//!  chosen        11111111222211111111
//! ```
//!
//! Sources report approximations when they end, so an operator decides only after its operands have ended.

use std::cmp::Reverse;

use model::TimestampMs;

use crate::fragment::Fragment;
use crate::grid::Grid;
use crate::op::OperatorRuntime;
use crate::roster::series_index;
use crate::row::{Row, RowRef};
use crate::tile::ABSENT;

/// The oldest time that each step of an expression reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OldestRead {
    /// What the first step reads. Each further step reads `step_ms` later.
    first_ms: TimestampMs,
    step_ms: i64,
    /// What all steps read, because of `@`.
    fixed_ms: TimestampMs,
}

/// Consecutive steps at which a series has values.
///
/// Of two runs that overlap, the greater one is more plausible: a series that appears later, or else ends earlier, has
/// probably replaced the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Run {
    first: u32,
    past: Reverse<u32>,
}

impl OldestRead {
    /// Of an expression without selectors.
    pub(crate) const NOTHING: Self =
        Self { first_ms: TimestampMs::MAX, step_ms: 0, fixed_ms: TimestampMs::MAX };

    /// Of the results of `fragment`.
    #[must_use]
    pub const fn of_fragment(fragment: &Fragment) -> Self {
        Self::new(fragment.needs().start_ms, fragment.reference().step_ms)
    }

    const fn new(first_ms: TimestampMs, step_ms: i64) -> Self {
        match step_ms {
            0 => Self { fixed_ms: first_ms, ..Self::NOTHING },
            _ => Self { first_ms, step_ms, ..Self::NOTHING },
        }
    }

    /// Of an operator with both operands, which have the same steps.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            first_ms: self.first_ms.min(other.first_ms),
            step_ms: self.step_ms.max(other.step_ms),
            fixed_ms: self.fixed_ms.min(other.fixed_ms),
        }
    }

    /// When the first step is shown at all steps.
    pub(crate) fn broadcast(self) -> Self {
        Self::new(self.first_ms.min(self.fixed_ms), 0)
    }

    /// Of windows of `width_ms` that end at `reference`, over an expression that is evaluated at `grid`.
    pub(crate) fn windows(self, grid: Grid, reference: Grid, width_ms: i64) -> Self {
        if self.step_ms == 0 {
            return self;
        }
        let after_ms = reference.start_ms.saturating_sub(width_ms);
        let shift_ms = after_ms.saturating_add(1).saturating_sub(grid.start_ms);
        let moving = Self::new(self.first_ms.saturating_add(shift_ms), reference.step_ms);
        moving.and(Self::new(self.fixed_ms, 0))
    }

    /// How many of the first steps read downsampled data; may be more than there are. The sources must have ended.
    pub(crate) fn approximate_steps(self, rt: &dyn OperatorRuntime) -> usize {
        match rt.approximate_until_ms() {
            Some(until_ms) if self.fixed_ms <= until_ms => usize::MAX,
            Some(until_ms) if self.first_ms <= until_ms => {
                let further = until_ms.saturating_sub(self.first_ms) / self.step_ms.max(1);
                usize::try_from(further).unwrap_or(usize::MAX).saturating_add(1)
            }
            _ => 0,
        }
    }
}

impl Run {
    /// For each cell of `row`, the run that contains it.
    pub(crate) fn all(row: RowRef<'_>) -> Vec<Option<Self>> {
        let mut first = row.first;
        let mut runs = vec![None; row.cells.len()];
        for past in (row.first..=row.steps().end).filter(|step| !row.has_value_at(*step)) {
            let run = Self { first: series_index(first), past: Reverse(series_index(past)) };
            runs[first - row.first..past - row.first].fill(Some(run));
            first = past + 1;
        }
        runs
    }
}

/// Removes the values of `row` at all steps that are not to be kept.
pub(crate) fn retain_steps(row: &mut Row, is_kept: impl Fn(usize) -> bool) {
    for (step, cell) in row.cells.iter_mut().enumerate() {
        if !is_kept(step) {
            *cell = ABSENT;
        }
    }
    row.histograms.retain(|at| is_kept(at.step as usize));
}
