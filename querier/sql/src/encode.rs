//! Results as JSON, CSV, Arrow or Parquet, encoded while the query runs.
//!
//! The rows of a batch share their label values, so its encoding can be far larger than the batch. Batches are therefore
//! encoded in slices of bounded size.

pub(crate) mod columns;
mod text;

use std::fmt::Display;
use std::num::NonZeroUsize;
use std::sync::Arc;

use archive::parquet_stream::ParquetStream;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::buffer::Buffer;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::ipc::writer::StreamEncoder;
use futures::stream::{self, BoxStream, StreamExt};
use model::{Failure, FailureKind};

use self::text::TextWriter;

/// The size of the values that are encoded at once.
const SLICE_BYTES: usize = 1 << 20;

/// The largest row. A row cannot be sliced.
const ROW_BYTES_MAX: usize = 8 << 20;

/// How a result is encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SqlFormat {
    /// Columns and rows in Prometheus' envelope.
    Json {
        /// Truncates the result with a warning. No other format has a place for warnings after the rows.
        limit: Option<NonZeroUsize>,
    },
    /// CSV with a header line.
    Csv,
    /// An Arrow IPC stream.
    Arrow,
    /// A Parquet file.
    Parquet,
}

/// The warnings and infos of a result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SqlAnnotations {
    /// Reasons why the result may be incomplete or wrong.
    pub warnings: Vec<String>,
    /// Hints.
    pub infos: Vec<String>,
}

struct Encoder {
    batches: BoxStream<'static, Result<RecordBatch, Failure>>,
    /// The rows of the current batch that are not encoded yet.
    pending: RecordBatch,
    rows_left: usize,
    schema: SchemaRef,
    annotations: SqlAnnotations,
    writer: Writer,
}

enum Writer {
    Text(TextWriter),
    Arrow(Box<StreamEncoder>),
    Parquet(Box<ParquetStream>),
}

impl SqlFormat {
    /// All formats, the default first.
    pub const ALL: [Self; 4] = [Self::Json { limit: None }, Self::Csv, Self::Arrow, Self::Parquet];

    /// The value of the parameter `format`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Json { .. } => "json",
            Self::Csv => "csv",
            Self::Arrow => "arrow",
            Self::Parquet => "parquet",
        }
    }

    /// The media type, without parameters.
    #[must_use]
    pub const fn media_type(self) -> &'static str {
        match self {
            Self::Json { .. } => "application/json",
            Self::Csv => "text/csv",
            Self::Arrow => "application/vnd.apache.arrow.stream",
            Self::Parquet => "application/vnd.apache.parquet",
        }
    }

    /// Encodes `batches` as the returned stream is polled. Pieces may be empty. After an error, the stream ends without
    /// the format's ending.
    ///
    /// # Errors
    /// If the format does not support the schema.
    pub fn encode(
        self,
        schema: &Schema,
        annotations: SqlAnnotations,
        batches: BoxStream<'static, Result<RecordBatch, Failure>>,
    ) -> Result<BoxStream<'static, Result<Vec<u8>, Failure>>, Failure> {
        let schema = Arc::new(columns::output_schema(schema, self, &annotations));
        let writer = match self {
            Self::Json { .. } => Writer::Text(TextWriter::json(&schema)),
            Self::Csv => Writer::Text(TextWriter::csv(&schema)),
            Self::Arrow => {
                Writer::Arrow(Box::new(StreamEncoder::try_new(&schema).map_err(failure)?))
            }
            Self::Parquet => Writer::Parquet(Box::new(ParquetStream::new(Arc::clone(&schema))?)),
        };
        let rows_left = match self {
            Self::Json { limit: Some(limit) } => limit.get(),
            _ => usize::MAX,
        };
        let pending = RecordBatch::new_empty(Arc::new(Schema::empty()));
        let encoder = Encoder { batches, pending, rows_left, schema, annotations, writer };
        let pieces = stream::try_unfold(Some(encoder), |encoder| async move {
            let Some(mut encoder) = encoder else { return Ok(None) };
            // Lets other queries and the deadline run between slices.
            tokio::task::yield_now().await;
            Ok::<_, Failure>(Some(match encoder.next_slice().await? {
                Some(slice) => (encoder.write(&slice)?, Some(encoder)),
                None => (encoder.finish()?, None),
            }))
        });
        Ok(pieces.boxed())
    }
}

impl SqlAnnotations {
    /// The lists that are not empty, as JSON, with their keys.
    fn json(&self) -> impl Iterator<Item = (&'static str, String)> {
        [("warnings", &self.warnings), ("infos", &self.infos)]
            .into_iter()
            .filter(|(_, texts)| !texts.is_empty())
            .map(|(key, texts)| (key, serde_json::json!(texts).to_string()))
    }
}

impl Encoder {
    async fn next_slice(&mut self) -> Result<Option<RecordBatch>, Failure> {
        while self.pending.num_rows() == 0 {
            let Some(batch) = self.batches.next().await else { return Ok(None) };
            self.pending = batch?;
        }
        if self.rows_left == 0 {
            self.annotations.warnings.push("results truncated due to limit".to_owned());
            return Ok(None);
        }
        let mut rows = self.pending.num_rows().min(self.rows_left);
        let slice = loop {
            let slice = self.pending.slice(0, rows);
            let bytes: usize = slice.columns().iter().map(columns::value_bytes).sum();
            if rows > 1 && bytes > SLICE_BYTES {
                rows = rows.div_ceil(bytes.div_ceil(SLICE_BYTES));
            } else if bytes > ROW_BYTES_MAX {
                return Err(failure(format_args!("a row has more than {ROW_BYTES_MAX} bytes")));
            } else {
                break slice;
            }
        };
        self.pending = self.pending.slice(rows, self.pending.num_rows() - rows);
        self.rows_left -= rows;
        Ok(Some(slice))
    }

    fn write(&mut self, slice: &RecordBatch) -> Result<Vec<u8>, Failure> {
        let slice = columns::convert(slice, &self.schema).map_err(failure)?;
        match &mut self.writer {
            Writer::Text(writer) => writer.write(&slice).map_err(failure),
            Writer::Arrow(writer) => Ok(join(&writer.encode(&slice).map_err(failure)?)),
            Writer::Parquet(writer) => writer.write(&slice),
        }
    }

    fn finish(self) -> Result<Vec<u8>, Failure> {
        match self.writer {
            Writer::Text(writer) => Ok(writer.finish(&self.annotations)),
            Writer::Arrow(writer) => Ok(join(&writer.finish().map_err(failure)?)),
            Writer::Parquet(writer) => writer.finish(),
        }
    }
}

fn join(buffers: &[Buffer]) -> Vec<u8> {
    buffers.iter().map(Buffer::as_slice).collect::<Vec<_>>().concat()
}

fn failure(cause: impl Display) -> Failure {
    let text = format!("cannot encode the result: {cause}; cast or omit the affected columns");
    Failure::new(FailureKind::Execution, "err-varve-sql-encoding", text)
}

#[cfg(test)]
mod tests;
