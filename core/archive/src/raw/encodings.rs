//! How each column is encoded, and what its file tells about it.
//!
//! Integers as differences, which makes almost nothing of a constant, a steady counter, or regular times. Doubles byte
//! by byte: first bytes of all, then the second ones. Both leave zstd little to do. Text as a dictionary.

use arrow_schema::Schema;
use parquet::arrow::ArrowSchemaConverter;
use parquet::basic::{Compression, Encoding, Type, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{
    DeltaBinaryPackedEncoderOptions, EnabledStatistics, WriterProperties,
};

/// The version of the files that are written, and the newest that is read.
pub(crate) const FORMAT_VERSION: u32 = 1;

/// The footer's entry for it.
pub(crate) const VERSION_KEY: &str = "varve.format_version";

/// The footer's entry for the place of the blocks' checksums, in bytes.
pub(crate) const CHECKSUMS_KEY: &str = "varve.checksums";

/// Rows of a page of lists that hold days of samples: what is read at least for those of one series.
pub(super) const LIST_PAGE_ROWS: usize = 32;

/// How a table's columns are encoded, and how large their parts are.
#[derive(Debug, Clone, Copy)]
pub struct ColumnEncodings {
    /// Of integers of 32 bits, beside lists. Differences suit those that grow; plain ones, those that stay the same for the
    /// rows of a series, for zstd to find.
    pub integers: Encoding,
    /// How hard zstd tries.
    pub zstd_level: i32,
    /// Rows of a page of single numbers: what is read at least of them. Each page costs a place in the index.
    pub page_rows: usize,
    /// Rows of a page of lists of numbers.
    pub list_page_rows: usize,
    /// Rows of a page of labels, which are read as a whole.
    pub label_page_rows: usize,
    /// Distinct text of a row group that goes into a label's dictionary. A label with more has a bloom filter instead.
    pub dictionary_bytes: usize,
    /// The sizes at which row groups and files end.
    pub sizes: FileSizes,
}

/// The limits of a file, which decide how much memory its writer and its readers take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileSizes {
    /// Encoded bytes of a row group. The writer holds them until it ends, and twice while it writes them.
    pub(super) group_bytes: usize,
    /// Series of a row group, however little they have. Readers hold the labels of all of them.
    pub(super) group_series: i32,
    /// Series of a file. Its footer grows with them.
    pub(super) file_series: i32,
}

impl FileSizes {
    /// The best for queries.
    pub const USUAL: Self =
        Self { group_bytes: 16 << 20, group_series: 1 << 16, file_series: i32::MAX };
    const SMALL: Self = Self { group_bytes: 2 << 20, group_series: 1 << 13, file_series: 1 << 17 };
}

impl ColumnEncodings {
    /// The same for a writer with little memory. Each column has a compressor, which takes megabytes at a high level.
    #[must_use]
    pub(crate) fn frugal(self) -> Self {
        Self {
            zstd_level: self.zstd_level.min(3),
            label_page_rows: self.label_page_rows.min(1 << 13),
            dictionary_bytes: self.dictionary_bytes.min(256 << 10),
            sizes: FileSizes::SMALL,
            ..self
        }
    }
}

/// Distinct values for which a bloom filter has room; it shrinks to what there is.
const BLOOM_VALUES: u64 = 1 << 16;

/// Integers of a list that share their least difference: the fewest that Parquet allows. The step from one row to the next
/// is a large difference, which widens all of them.
const LIST_BLOCK_INTEGERS: usize = 128;

/// Who wrote the file, in the form by which other readers tell whether to trust its statistics.
pub(crate) const WRITER: &str = concat!("Varve version ", env!("CARGO_PKG_VERSION"));

/// What the Parquet library has to know of a table's columns.
pub(super) fn properties(
    schema: &Schema,
    encodings: ColumnEncodings,
) -> Result<WriterProperties, ParquetError> {
    let version = KeyValue::new(VERSION_KEY.to_owned(), FORMAT_VERSION.to_string());
    let list_blocks = DeltaBinaryPackedEncoderOptions::try_new(LIST_BLOCK_INTEGERS, 2)?;
    let mut properties = WriterProperties::builder()
        .set_created_by(WRITER.to_owned())
        .set_key_value_metadata(Some(vec![version]))
        .set_max_row_group_row_count(None)
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(encodings.zstd_level)?))
        .set_dictionary_enabled(false)
        .set_dictionary_page_size_limit(encodings.dictionary_bytes)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_bloom_filter_for_dictionary_encoded_chunks(false)
        .set_data_page_row_count_limit(encodings.label_page_rows);
    for column in ArrowSchemaConverter::new().convert(schema)?.columns() {
        let path = column.path().clone();
        let is_list = column.max_rep_level() > 0;
        if is_list && column.physical_type() == Type::INT64 {
            properties = properties
                .set_column_delta_binary_packed_encoder_options(path.clone(), list_blocks);
        }
        properties = match column.physical_type() {
            Type::BYTE_ARRAY if is_list => properties.set_column_dictionary_enabled(path, true),
            Type::BYTE_ARRAY => properties
                .set_column_dictionary_enabled(path.clone(), true)
                .set_column_statistics_enabled(path.clone(), EnabledStatistics::Page)
                .set_column_bloom_filter_max_ndv(path, BLOOM_VALUES),
            other => {
                let encoding = match other {
                    Type::DOUBLE => Encoding::BYTE_STREAM_SPLIT,
                    Type::BOOLEAN => Encoding::PLAIN,
                    Type::INT32 if !is_list => encodings.integers,
                    _ => Encoding::DELTA_BINARY_PACKED,
                };
                let rows = if is_list { encodings.list_page_rows } else { encodings.page_rows };
                properties
                    .set_column_encoding(path.clone(), encoding)
                    .set_column_data_page_row_count_limit(path, rows)
            }
        };
    }
    Ok(properties.build())
}
