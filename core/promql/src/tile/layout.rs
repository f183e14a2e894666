//! What the tiles of a fragment look like: for whoever gets them from elsewhere.
//!
//! Kernels use series and steps of a tile as indexes, and trust them. A tile of another process has
//! to pass [`TileLayout::check`] first.

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;

use super::samples::SamplesColumns;
use super::{
    RollupsView, SERIES_COLUMNS, SamplesView, TileBuilder, TileView, histogram, malformed, rollups,
    samples, series_column,
};
use crate::fragment::{Fragment, Window};
use crate::kernel::aggregate::state_parts;
use crate::op::OpError;

/// The columns and bounds of one fragment's tiles.
#[derive(Debug, Clone)]
pub struct TileLayout {
    steps: usize,
    kind: TileKind,
    plain: SchemaRef,
    full: SchemaRef,
}

#[derive(Debug, Clone, Copy)]
enum TileKind {
    /// Series or states, with these columns of cells.
    Cells(&'static [&'static str]),
    Samples {
        /// Whether they say since when samples have been counted.
        has_starts: bool,
    },
    Rollups,
}

impl TileBuilder {
    /// For the tiles of `fragment`, which are not samples tiles.
    ///
    /// # Errors
    /// When its aggregation has no state that merges.
    pub fn for_fragment(fragment: &Fragment) -> Result<Self, OpError> {
        let steps = fragment.grid.steps;
        Ok(match &fragment.aggregate {
            None => Self::for_series(steps),
            Some(aggregate) => Self::new(steps, state_parts(aggregate.op)?),
        })
    }
}

impl TileLayout {
    /// The layout of `fragment`'s tiles.
    ///
    /// # Errors
    /// When its aggregation has no state that merges.
    pub fn of(fragment: &Fragment) -> Result<Self, OpError> {
        let kind = match (&fragment.window, &fragment.aggregate) {
            (Window::Rollups { .. }, _) => TileKind::Rollups,
            (Window::Samples { .. } | Window::Stored { .. }, _) => {
                TileKind::Samples { has_starts: fragment.sends_starts() }
            }
            (_, None) => TileKind::Cells(SERIES_COLUMNS),
            (_, Some(aggregate)) => TileKind::Cells(state_parts(aggregate.op)?),
        };
        Ok(Self::new(fragment.grid.steps, kind))
    }

    fn new(steps: usize, kind: TileKind) -> Self {
        let (plain, full) = match kind {
            TileKind::Rollups => (rollups::schema(), rollups::schema()),
            TileKind::Samples { has_starts } => {
                let of =
                    |has_histograms| samples::schema(SamplesColumns { has_starts, has_histograms });
                (of(false), of(true))
            }
            TileKind::Cells(columns) => {
                let builder = TileBuilder::new(steps, columns);
                (SchemaRef::clone(&builder.schema), builder.full_schema())
            }
        };
        Self { steps, kind, plain, full }
    }

    /// The layout of [`Fragment::after`] so many steps.
    #[must_use]
    pub fn after(&self, steps: usize) -> Self {
        match steps {
            0 => self.clone(),
            _ => Self::new(self.steps - steps, self.kind),
        }
    }

    /// The columns, with those of native histograms or without.
    #[must_use]
    pub const fn schema(&self, has_histograms: bool) -> &SchemaRef {
        if has_histograms { &self.full } else { &self.plain }
    }

    /// Checks what the types of its columns do not say of a tile whose roster has so many `series`.
    ///
    /// # Errors
    /// When the tile speaks of a series or a step that is not there, or a histogram is damaged.
    pub fn check(&self, tile: &RecordBatch, series: usize) -> Result<(), OpError> {
        if series_column(tile)?.iter().any(|of| *of as usize >= series) {
            return Err(malformed(&"a row is of a series that the roster does not have"));
        }
        match self.kind {
            TileKind::Cells(_) => {}
            TileKind::Samples { .. } => {
                let view = SamplesView::new(tile)?;
                return (0..view.len()).try_for_each(|i| view.histograms(i).map(drop));
            }
            TileKind::Rollups => return RollupsView::new(tile).map(drop),
        }
        let (view, mut histograms) = (TileView::new(tile, self.steps)?, vec![]);
        if !view.has_histograms() {
            return Ok(());
        }
        for i in 0..view.len() {
            histograms.clear();
            view.histograms(i, &mut histograms)?;
            if histograms.iter().any(|at| at.step as usize >= self.steps) {
                return Err(malformed(&"a histogram is at a step that the grid does not have"));
            }
            if !histograms.is_sorted_by_key(|at| at.step) {
                return Err(malformed(&"histograms are out of order"));
            }
        }
        Ok(())
    }
}

/// Whether `tile` has the columns of native histograms.
#[must_use]
pub fn has_histograms(tile: &RecordBatch) -> bool {
    tile.schema_ref().fields().last().is_some_and(|field| field.name() == histogram::COLUMN)
}
