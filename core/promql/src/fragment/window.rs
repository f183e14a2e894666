//! What a fragment makes of the samples that each step looks at.

use model::rollup::CutGrid;

use super::{CounterSign, RangeFunction, ScalarOperand, StoredPart};
use crate::ast::Span;

/// What a selector's samples are turned into at each step.
#[derive(Debug, Clone)]
pub enum Window {
    /// The newest sample of `(t − lookback, t]` that is not a stale marker.
    Instant {
        /// Milliseconds.
        lookback_ms: i64,
    },
    /// A time of the sample that [`Window::Instant`] selects, in seconds.
    Time {
        /// Which one.
        of: SampleTime,
        /// Milliseconds.
        lookback_ms: i64,
    },
    /// A function over the samples of `(t − range, t]`.
    Range {
        /// Which one.
        function: RangeFunction,
        /// Milliseconds.
        range_ms: i64,
        /// The function's scalar arguments in order.
        args: Vec<ScalarOperand>,
        /// Where the function's first argument stands, for annotations.
        span: Span,
        /// How a counter is distinguished from other metrics, for annotations.
        counters: CounterSign,
    },
    /// The samples of `(t − range, t]` themselves; the grid has one step, and there is neither
    /// map nor aggregate. Stale markers are left out.
    Samples {
        /// Milliseconds.
        range_ms: i64,
    },
    /// As [`Window::Samples`], for those who pass samples on: as they are stored, stale markers
    /// among them.
    Stored {
        /// Milliseconds.
        range_ms: i64,
        /// Which of them.
        part: StoredPart,
    },
    /// As [`Window::Stored`], rolled up, for those who compute with them: in rollup tiles. Of series that have native
    /// histograms there are no rollups, and the fragment fails.
    Rollups {
        /// Milliseconds.
        range_ms: i64,
        /// What no rollup lies across; in the time of the samples, whatever the offset.
        cuts: CutGrid,
    },
}

/// A time that a sample knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SampleTime {
    /// `timestamp()`: when it was taken.
    Taken,
    /// `start_timestamp()`: since when it has been counted; 0 when that is not known.
    Start,
}

impl Window {
    /// Whether samples or their rollups are sent, with which the receiver computes.
    #[must_use]
    pub const fn sends_samples(&self) -> bool {
        matches!(self, Self::Samples { .. } | Self::Stored { .. } | Self::Rollups { .. })
    }

    /// A function without further arguments.
    #[must_use]
    pub const fn range(function: RangeFunction, range_ms: i64) -> Self {
        let (span, counters) = (Span::new(0, 0), CounterSign::Name);
        Self::Range { function, range_ms, args: vec![], span, counters }
    }

    /// How far windows reach back, in milliseconds.
    #[must_use]
    pub const fn width_ms(&self) -> i64 {
        match self {
            Self::Instant { lookback_ms } | Self::Time { lookback_ms, .. } => *lookback_ms,
            Self::Range { range_ms, .. }
            | Self::Samples { range_ms }
            | Self::Stored { range_ms, .. }
            | Self::Rollups { range_ms, .. } => *range_ms,
        }
    }

    /// Where the function's first argument stands, if there is a function.
    #[must_use]
    pub fn span(&self) -> Span {
        match self {
            Self::Range { span, .. } => *span,
            _ => Span::default(),
        }
    }

    /// How a counter is distinguished from other metrics.
    #[must_use]
    pub const fn counters(&self) -> CounterSign {
        match self {
            Self::Range { counters, .. } => *counters,
            _ => CounterSign::Name,
        }
    }

    /// Visits every scalar operand.
    pub fn scalars_mut(&mut self, visit: &mut dyn FnMut(&mut ScalarOperand)) {
        if let Self::Range { args, .. } = self {
            args.iter_mut().for_each(visit);
        }
    }

    /// Whether the result is another metric than what was selected.
    #[must_use]
    pub const fn drops_name(&self) -> bool {
        match self {
            Self::Range { function, .. } => {
                !matches!(function, RangeFunction::LastOverTime | RangeFunction::FirstOverTime)
            }
            Self::Time { .. } => true,
            Self::Instant { .. }
            | Self::Samples { .. }
            | Self::Stored { .. }
            | Self::Rollups { .. } => false,
        }
    }
}
