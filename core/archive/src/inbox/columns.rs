//! The columns of a shipment: rows on their way into a row group, and out of one.
//!
//! Chunks are compressed already, so they are copied. Labels of neighbours are alike, and shrink to a tenth.

use std::sync::Arc;

use arrow_array::builder::{ArrayBuilder as _, BinaryBuilder, Int32Builder, ListBuilder};
use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::{
    Array as _, ArrayRef, BinaryArray, DictionaryArray, Int32Array, ListArray, RecordBatch,
    StringArray,
};
use arrow_schema::{ArrowError, DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use model::{Labels, SeriesRef, TenantId};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::properties::{EnabledStatistics, WriterProperties};

use super::{ROW_GROUP_BYTES, ShippedRow, ShippedSeries};
use crate::raw::WRITER;

const TENANT: &str = "tenant";
pub(super) const LABELS: &str = "labels";
pub(super) const SERIES: &str = "series";
pub(super) const CHUNKS: &str = "chunks";
/// The position of that column, which is the last one.
pub(super) const CHUNKS_AT: usize = 3;

/// Rows that wait for their row group.
#[derive(Debug)]
pub(super) struct RowsBuilder {
    schema: SchemaRef,
    labels: BinaryBuilder,
    series: Int32Builder,
    chunks: ListBuilder<BinaryBuilder>,
    bytes: usize,
}

/// Rows of a row group.
#[derive(Debug)]
pub(super) struct Rows {
    labels: BinaryArray,
    series: Int32Array,
    chunks: ListArray,
    /// Where each chunk begins in `bytes`.
    starts: BinaryArray,
    bytes: Bytes,
}

fn chunk_field() -> Field {
    Field::new("element", DataType::Binary, false)
}

/// How the columns are written.
pub(super) fn options() -> Result<ArrowWriterOptions, ParquetError> {
    let properties = WriterProperties::builder()
        .set_created_by(WRITER.to_owned())
        .set_max_row_group_row_count(None)
        .set_compression(Compression::UNCOMPRESSED)
        .set_column_compression(LABELS.into(), Compression::ZSTD(ZstdLevel::try_new(1)?))
        .set_dictionary_enabled(false)
        .set_column_dictionary_enabled(TENANT.into(), true)
        .set_statistics_enabled(EnabledStatistics::None)
        .build();
    Ok(ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true))
}

/// The column of chunks alone.
pub(super) fn chunks<'a>(
    rows: impl ExactSizeIterator<Item = impl Iterator<Item = &'a [u8]>>,
) -> ArrayRef {
    let values = BinaryBuilder::with_capacity(2 * rows.len(), ROW_GROUP_BYTES);
    let mut column = ListBuilder::with_capacity(values, rows.len()).with_field(chunk_field());
    for row in rows {
        row.for_each(|chunk| column.values().append_value(chunk));
        column.append(true);
    }
    Arc::new(column.finish())
}

impl Default for RowsBuilder {
    fn default() -> Self {
        let text = DataType::Dictionary(DataType::Int32.into(), DataType::Utf8.into());
        let schema = Schema::new(vec![
            Field::new(TENANT, text, false),
            Field::new(LABELS, DataType::Binary, false),
            Field::new(SERIES, DataType::Int32, false),
            Field::new(CHUNKS, DataType::List(chunk_field().into()), false),
        ]);
        Self {
            schema: Arc::new(schema),
            labels: BinaryBuilder::new(),
            series: Int32Builder::new(),
            chunks: ListBuilder::new(BinaryBuilder::new()).with_field(chunk_field()),
            bytes: 0,
        }
    }
}

impl RowsBuilder {
    pub(super) const fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    pub(super) fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Bytes of the labels and chunks that wait.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn append(&mut self, row: ShippedSeries<'_>) {
        self.labels.append_value(row.labels.encoded());
        self.series.append_value(row.series.0.cast_signed());
        self.bytes += row.labels.encoded().len();
        for chunk in row.chunks {
            self.chunks.values().append_value(chunk);
            self.bytes += chunk.len();
        }
        self.chunks.append(true);
    }

    /// The rows, all of one tenant, and begins anew.
    pub(super) fn finish(&mut self, tenant: &TenantId) -> Result<RecordBatch, ArrowError> {
        self.bytes = 0;
        let series = self.series.finish();
        let tenants = Int32Array::from(vec![0; series.len()]);
        let tenant = StringArray::from(vec![tenant.as_str()]);
        let columns: Vec<ArrayRef> = vec![
            Arc::new(DictionaryArray::try_new(tenants, Arc::new(tenant))?),
            Arc::new(self.labels.finish()),
            Arc::new(series),
            Arc::new(self.chunks.finish()),
        ];
        RecordBatch::try_new(Arc::clone(&self.schema), columns)
    }
}

impl Rows {
    /// Looks at rows that were read; `None` if a column is missing, or holds something else.
    pub(super) fn of(rows: &RecordBatch) -> Option<Self> {
        let chunks = rows.column_by_name(CHUNKS)?.as_list_opt::<i32>()?.clone();
        let starts = chunks.values().as_binary_opt::<i32>()?.clone();
        let is_full = chunks.null_count() == 0 && starts.null_count() == 0;
        is_full.then_some(Self {
            labels: labels(rows)?,
            series: rows.column_by_name(SERIES)?.as_primitive_opt::<Int32Type>()?.clone(),
            bytes: Bytes::from_owner(starts.values().clone()),
            chunks,
            starts,
        })
    }

    /// One of the rows; `None` after the last one, and an error for labels that are none.
    pub(super) fn get(&self, row: usize) -> Option<Result<ShippedRow, String>> {
        if row >= self.labels.len() {
            return None;
        }
        let place = |at: i32| usize::try_from(at).unwrap_or_default();
        let [first, end] = [row, row + 1].map(|row| place(self.chunks.value_offsets()[row]));
        let starts = &self.starts.value_offsets()[first..=end];
        let chunks = starts.windows(2).map(|at| self.bytes.slice(place(at[0])..place(at[1])));
        let labels = Labels::from_encoded(self.labels.value(row));
        Some(labels.map_err(|error| error.to_string()).map(|labels| ShippedRow {
            labels,
            series: SeriesRef(self.series.value(row).cast_unsigned()),
            chunks: chunks.collect(),
        }))
    }
}

/// The column of labels.
pub(super) fn labels(rows: &RecordBatch) -> Option<BinaryArray> {
    rows.column_by_name(LABELS)?.as_binary_opt::<i32>().cloned()
}

/// The footer's entry for the tenants: each with the first of its row groups.
pub(super) const TENANTS_KEY: &str = "varve.tenants";

/// The value of that entry.
pub(super) fn encode_tenants(tenants: &[(TenantId, usize)]) -> String {
    let tenants: Vec<_> = tenants.iter().map(|(tenant, group)| (tenant.as_str(), group)).collect();
    serde_json::json!(tenants).to_string()
}

/// Reads that value, for a file with so many row groups. Each of these belongs to somebody.
pub(super) fn decode_tenants(text: &str, row_groups: usize) -> Option<Vec<(TenantId, usize)>> {
    let tenants: Vec<(String, usize)> = serde_json::from_str(text).ok()?;
    let tenants = tenants.into_iter().map(|(id, group)| Some((TenantId::new(&id).ok()?, group)));
    let tenants: Vec<(TenantId, usize)> = tenants.collect::<Option<_>>()?;
    let is_whole = tenants.first().map_or(row_groups == 0, |(_, group)| *group == 0)
        && tenants.last().is_none_or(|(_, group)| *group < row_groups)
        && tenants.is_sorted_by(|(a, a_group), (b, b_group)| a < b && a_group < b_group);
    is_whole.then_some(tenants)
}
