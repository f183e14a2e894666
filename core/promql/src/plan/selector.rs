//! Selectors with their modifiers.

use super::PlanError;
use super::planner::Planner;
use crate::ast::{At, RangeExtension, Span, VectorSelector};
use crate::fragment::{Edges, Fragment, Selector, Window};
use model::TimestampMs;

impl Planner<'_> {
    /// A fragment over `selector` alone, which stands at `span`.
    pub(super) fn fragment(
        &self,
        selector: &VectorSelector,
        window: Window,
        span: Span,
    ) -> Result<Fragment, PlanError> {
        let lookback_ms = self.context.lookback_ms;
        let edges = match (selector.extension, &window) {
            (Some(RangeExtension::Smoothed), _) => Edges::Smoothed { lookback_ms },
            // An instant has no edges that could be anchored.
            (Some(RangeExtension::Anchored), Window::Instant { .. } | Window::Time { .. }) => {
                Edges::Extrapolated
            }
            (Some(RangeExtension::Anchored), _) => Edges::Anchored { lookback_ms },
            (None, _) => Edges::Extrapolated,
        };
        let selector = Selector {
            matchers: [&selector.matchers[..], self.rewrites.added_at(span)].concat(),
            offset_ms: self.offset_ms(selector.offset.as_ref())?,
            at_ms: selector.at.map(|at| self.at_ms(at)),
            edges,
            uses_starts: self.context.uses_starts,
            reading: self.needed.reading(),
            span,
        };
        Ok(self.new_fragment(selector, window))
    }

    /// The time that `@` names.
    pub(super) const fn at_ms(&self, at: At) -> TimestampMs {
        match at {
            At::Timestamp(ms) => ms,
            At::Start => self.context.grid.start_ms,
            At::End => self.context.end_ms,
        }
    }
}
