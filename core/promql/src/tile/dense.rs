//! Converts between the trimmed tiles in memory and the dense ones that processes exchange.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use smallvec::SmallVec;

use super::{
    BEFORE, EMPTY_PARTS, STATE_PARTS_MAX, TileBuilder, TileView, cells_array, has_histograms,
    malformed,
};
use crate::op::OpError;

/// The same tile with a cell for each step. A tile that is not trimmed is not copied.
///
/// # Errors
/// When the tile is malformed, which would be a bug.
pub fn to_dense(tile: &RecordBatch) -> Result<RecordBatch, OpError> {
    if tile.column_by_name(BEFORE).is_none() {
        return Ok(tile.clone());
    }
    let view = TileView::of_any_grid(tile)?;
    let mut columns = vec![Arc::clone(tile.column(0))];
    for (part, empty) in EMPTY_PARTS[..view.columns.len()].iter().enumerate() {
        let mut cells = Vec::with_capacity(view.len() * view.steps);
        for row in 0..view.len() {
            view.part(part, row).expand(0..view.steps, *empty, &mut cells);
        }
        columns.push(Arc::new(cells_array(cells, view.steps)?));
    }
    let builder = builder_like(tile, &view);
    let schema = if has_histograms(tile) {
        columns.extend(tile.columns().last().cloned());
        builder.full_schema()
    } else {
        builder.schema
    };
    RecordBatch::try_new(schema, columns).map_err(|error| malformed(&error))
}

/// A trimmed copy of a dense tile, if that saves a quarter of the cells; otherwise `tile`. The copy shares no buffer with
/// it, so the message that it arrived in can be freed.
///
/// # Errors
/// When the tile is malformed.
pub fn trimmed(tile: RecordBatch) -> Result<RecordBatch, OpError> {
    let cells = tile.columns().get(1).and_then(AsArray::as_fixed_size_list_opt);
    if cells.is_none_or(|cells| cells.value_length() <= 1) {
        return Ok(tile);
    }
    Ok(trimmed_copy(&tile)?.unwrap_or(tile))
}

fn trimmed_copy(tile: &RecordBatch) -> Result<Option<RecordBatch>, OpError> {
    let view = TileView::of_any_grid(tile)?;
    let span = |row: usize| {
        let histograms = view.histograms.map(|histograms| histograms.steps_of(row));
        view.numbers(row).trimmed_around(histograms.unwrap_or_default()).steps()
    };
    let spans: Vec<Range<usize>> = (0..view.len()).map(span).collect();
    let live_cells: usize = spans.iter().map(ExactSizeIterator::len).sum();
    if 4 * live_cells >= 3 * view.len() * view.steps {
        return Ok(None);
    }
    let mut builder = builder_like(tile, &view).expecting(view.len());
    for (row, span) in spans.into_iter().enumerate() {
        let parts: SmallVec<&[f64], STATE_PARTS_MAX> =
            view.parts(row).into_iter().map(|part| &part[span.clone()]).collect();
        builder.push_parts(view.series[row], span.start, &parts);
        if let Some(histograms) = view.histograms {
            builder.histograms.copy_row(histograms, row);
        }
    }
    builder.take().map(Some)
}

/// An empty builder with the steps and columns of `tile`.
fn builder_like(tile: &RecordBatch, view: &TileView<'_>) -> TileBuilder {
    let fields = &tile.schema_ref().fields()[1..=view.columns.len()];
    let names: Vec<&str> = fields.iter().map(|field| field.name().as_str()).collect();
    TileBuilder::new(view.steps, &names)
}
