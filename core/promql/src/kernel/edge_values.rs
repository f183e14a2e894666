//! An `anchored` or `smoothed` range selector that is the answer: its first and last samples lie at
//! the edges of the window.

use model::TimestampMs;

use super::mixed::{MixedWindow, samples_with_edges};
use crate::fragment::{Edges, Fragment};
use crate::source::SeriesSamples;

/// The one window of a range selector, whose edges have values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EdgeValues {
    start_ms: TimestampMs,
    end_ms: TimestampMs,
    edges: Edges,
}

impl EdgeValues {
    /// `None` when the selector shows its samples as they are.
    pub(crate) fn of_fragment(fragment: &Fragment) -> Option<Self> {
        let edges = fragment.selector.edges;
        if edges == Edges::Extrapolated {
            return None;
        }
        let end_ms = fragment.reference().start_ms.saturating_sub(fragment.selector.offset_ms);
        let start_ms = end_ms.saturating_sub(fragment.window.width_ms());
        Some(Self { start_ms, end_ms, edges })
    }

    /// Makes samples with values at the edges of what is in and beside the window.
    pub(crate) fn replace(self, t: &mut Vec<TimestampMs>, v: &mut Vec<f64>) {
        let samples = SeriesSamples { timestamps_ms: t, values: v, ..SeriesSamples::default() };
        let window = MixedWindow { start_ms: self.start_ms, end_ms: self.end_ms, samples };
        (*t, *v) = samples_with_edges(&window, self.edges).unwrap_or_default();
    }
}
