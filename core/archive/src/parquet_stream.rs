//! A Parquet file of any schema that is sent while it is written, for the results of SQL queries.

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use model::{Failure, FailureKind};
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::properties::{EnabledStatistics, WriterProperties};

/// A row group ends when it has grown by this much since its first batch.
const ROW_GROUP_BYTES: usize = 8 << 20;

/// The footer has an entry for each column of each row group, and stays in memory until the end.
const COLUMN_CHUNKS_MAX: usize = 50_000;

/// Holds one row group and the footer in memory.
#[derive(Debug)]
pub struct ParquetStream {
    writer: ArrowWriter<Vec<u8>>,
    /// The memory after the first batch of the row group. Each column has a fixed cost, which a flush would not reduce.
    initial_bytes: usize,
}

impl ParquetStream {
    /// Starts a file.
    ///
    /// # Errors
    /// If Parquet does not support the type of a column.
    pub fn new(schema: SchemaRef) -> Result<Self, Failure> {
        // Page indexes would stay in memory until the end.
        let properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            .build();
        let writer = ArrowWriter::try_new(Vec::new(), schema, Some(properties)).map_err(failure)?;
        Ok(Self { writer, initial_bytes: 0 })
    }

    /// Adds rows, and returns the next bytes of the file. There are none until a row group ends.
    ///
    /// # Errors
    /// If a value cannot be written, or the footer is too large.
    pub fn write(&mut self, batch: &RecordBatch) -> Result<Vec<u8>, Failure> {
        if self.writer.flushed_row_groups().len() * batch.num_columns() > COLUMN_CHUNKS_MAX {
            let text = format!("the file has more than {COLUMN_CHUNKS_MAX} column chunks");
            return Err(failure(ParquetError::General(text)));
        }
        self.writer.write(batch).map_err(failure)?;
        if self.writer.in_progress_rows() <= batch.num_rows() {
            self.initial_bytes = self.writer.memory_size();
        } else if self.writer.memory_size() > self.initial_bytes + ROW_GROUP_BYTES {
            self.writer.flush().map_err(failure)?;
        }
        // The writer counts its offsets itself.
        Ok(std::mem::take(self.writer.inner_mut()))
    }

    /// Returns the rest of the file.
    ///
    /// # Errors
    /// If a value cannot be written.
    pub fn finish(self) -> Result<Vec<u8>, Failure> {
        self.writer.into_inner().map_err(failure)
    }
}

fn failure(error: ParquetError) -> Failure {
    let text = format!("cannot write the result as Parquet: {error}; use another format");
    Failure::new(FailureKind::Execution, "err-varve-sql-encoding", text)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{ArrayRef, Int64Array};
    use bytes::Bytes;
    use parquet::arrow::arrow_reader::ParquetRecordBatchReader;

    use super::*;

    #[test]
    fn row_groups_are_returned_before_the_end_and_form_one_file() {
        let column: ArrayRef = Arc::new(Int64Array::from_iter_values(0..65_536));
        let batch = RecordBatch::try_from_iter([("n", column)]).unwrap();
        let mut stream = ParquetStream::new(batch.schema()).unwrap();
        let mut file: Vec<u8> = (0..17).flat_map(|_| stream.write(&batch).unwrap()).collect();
        assert!(file.len() > 10_000);
        file.extend(stream.finish().unwrap());
        let reader = ParquetRecordBatchReader::try_new(Bytes::from(file), 65_536).unwrap();
        assert_eq!(reader.map(|read| read.unwrap() == batch).collect::<Vec<_>>(), [true; 17]);
    }
}
