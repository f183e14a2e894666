//! A request for samples as they are stored.

use model::{Matcher, Tenants, TimeRange};
use promql::fragment::{Fragment, Selector, StoredPart, Window};
use promql::grid::Grid;

/// Whose samples, of which series, and when.
#[derive(Debug, Clone)]
pub(crate) struct StoredSelection {
    /// Whose series.
    pub(crate) tenants: Tenants,
    /// All must hold.
    pub(crate) matchers: Vec<Matcher>,
    /// Both ends are wanted.
    pub(crate) range: TimeRange,
}

impl StoredSelection {
    /// Asks for `part` of its samples.
    pub(crate) fn fragment(&self, part: StoredPart) -> Fragment {
        let Self { tenants, matchers, range } = self;
        // Windows are open on their left.
        let range_ms = range.end_ms.saturating_sub(range.start_ms).saturating_add(1);
        let selector = Selector::new(matchers.clone());
        let window = Window::Stored { range_ms, part };
        Fragment::new(tenants.first().clone(), Grid::instant(range.end_ms), selector, window)
    }
}
