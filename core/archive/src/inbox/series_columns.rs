//! The encoded columns of a row group except for its chunks, which can be written to any number of objects.

use bytes::Bytes;
use model::{Labels, SeriesRef, TenantId};
use parquet::arrow::ArrowWriter;
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::ParquetError;

use super::ShippedSeries;
use super::columns::{self, CHUNKS_AT, RowsBuilder};

/// Tenant, labels and refs of one row group.
#[derive(Debug)]
pub(crate) struct SeriesColumns {
    pub(crate) rows: usize,
    pub(super) tenant: TenantId,
    /// The offsets in `columns` refer to these.
    pub(super) bytes: Bytes,
    pub(super) columns: Vec<ColumnCloseResult>,
}

impl SeriesColumns {
    /// Encodes one or more sorted series.
    pub(crate) fn encode<'a>(
        tenant: &TenantId,
        series: impl Iterator<Item = (&'a Labels, SeriesRef)>,
    ) -> Result<Self, ParquetError> {
        let mut rows = RowsBuilder::default();
        for (labels, series) in series {
            rows.append(ShippedSeries { tenant, labels, series, chunks: &[], has_blocks: false });
        }
        let (rows, mut bytes) = (rows.finish(tenant)?, Vec::new());
        let mut file =
            ArrowWriter::try_new_with_options(&mut bytes, rows.schema(), columns::options()?)?;
        file.write(&rows)?;
        let footer = file.close()?;
        let (group, index) = (footer.row_group(0), footer.page_index_for_row_group(0));
        let column = |at: usize| ColumnCloseResult {
            bytes_written: group.column(at).compressed_size().unsigned_abs(),
            rows_written: group.num_rows().unsigned_abs(),
            metadata: group.column(at).clone(),
            bloom_filter: None,
            column_index: None,
            offset_index: index.offset_index(at).cloned(),
        };
        Ok(Self {
            rows: rows.num_rows(),
            tenant: tenant.clone(),
            bytes: bytes.into_boxed_slice().into(),
            columns: (0..CHUNKS_AT).map(column).collect(),
        })
    }
}
