//! Gathers rows in tiles, for which the query is charged until they are passed on.

use arrow_array::RecordBatch;
use promql::op::{OpError, OperatorRuntime};
use promql::tile::TileBuilder;

use super::super::local_run::LocalRuntime;

/// Rows that come to several tiles.
pub(in crate::storage::archive) struct RowWriter<'a> {
    builder: TileBuilder,
    tiles: Vec<RecordBatch>,
    rt: &'a LocalRuntime,
}

impl<'a> RowWriter<'a> {
    /// Gathers rows in tiles of an empty `builder`.
    pub(in crate::storage::archive) const fn new(
        builder: TileBuilder,
        rt: &'a LocalRuntime,
    ) -> Self {
        Self { builder, tiles: vec![], rt }
    }

    /// Room for the next row.
    ///
    /// # Errors
    /// When the query has no memory for the rows so far.
    pub(in crate::storage::archive) fn room(&mut self) -> Result<&mut TileBuilder, OpError> {
        if self.builder.is_full() {
            self.take()?;
        }
        Ok(&mut self.builder)
    }

    /// All rows.
    ///
    /// # Errors
    /// As [`RowWriter::room`].
    pub(in crate::storage::archive) fn finish(mut self) -> Result<Vec<RecordBatch>, OpError> {
        if !self.builder.is_empty() {
            self.take()?;
        }
        Ok(self.tiles)
    }

    fn take(&mut self) -> Result<(), OpError> {
        let tile = self.builder.take()?;
        self.rt.reserve(tile.get_array_memory_size())?;
        self.tiles.push(tile);
        Ok(())
    }
}
