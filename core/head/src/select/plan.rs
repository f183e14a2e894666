//! What a scan has to yield for a fragment, and in which form.
//!
//! A plan depends on the fragment alone, so that all replicas give the same result, whatever they have compacted.

use model::TimeRange;
use model::rollup::CutGrid;
use promql::fragment::{Fragment, NeededWindows, RangeFunction, Window};
use promql::kernel::histogram_rate::HistogramRate;

use crate::blocks::MetricHash;
use crate::sealed_chunks::WINDOW_MS;

/// What is needed of the samples in a scan's range.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScanPlan {
    /// Whether of each series only the newest sample matters.
    pub(crate) newest_only: bool,
    pub(crate) needs_starts: bool,
    /// The metric of all series, if the matchers allow only one.
    pub(crate) metric: Option<MetricHash>,
    /// `None` if no sample may be skipped.
    pub(crate) windows: Option<NeededWindows>,
    /// `None` if no series may have rollups.
    pub(crate) rollups: Option<RollupPlan>,
    /// `None` if no series may have its histograms in columns.
    pub(crate) histogram_rate: Option<HistogramRate>,
}

/// The rollups that may replace the samples of a series.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RollupPlan {
    pub(crate) cuts: CutGrid,
    /// What is computed from them; `None` if they are the result.
    pub(crate) function: Option<RangeFunction>,
}

impl ScanPlan {
    /// All samples, as they were written.
    pub(crate) const ALL: Self = Self {
        newest_only: false,
        needs_starts: true,
        metric: None,
        windows: None,
        rollups: None,
        histogram_rate: None,
    };

    pub(crate) fn of(fragment: &Fragment) -> Self {
        let rollups = match fragment.window {
            Window::Rollups { cuts, .. } => Some(RollupPlan { cuts, function: None }),
            // A shorter range hardly ever contains a whole block.
            Window::Range { function, range_ms, .. } if range_ms > WINDOW_MS => {
                let needs = fragment.rolls_up().filter(|needs| !needs.distributions);
                needs.map(|needs| RollupPlan { cuts: needs.cuts, function: Some(function) })
            }
            _ => None,
        };
        Self {
            newest_only: fragment.looks_at_newest_only(),
            needs_starts: fragment.needs_starts(),
            metric: fragment.metric().map(MetricHash::of_name),
            windows: fragment.needed_windows(),
            rollups,
            histogram_rate: HistogramRate::of_fragment(fragment),
        }
    }

    /// Whether samples in `range` may be needed.
    pub(crate) fn needs(&self, range: TimeRange) -> bool {
        self.windows.is_none_or(|windows| windows.overlaps(range))
    }
}
