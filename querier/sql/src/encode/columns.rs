//! The columns as clients get them: with unique names, and with types that older Arrow readers support.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::arrow::error::ArrowError;

use super::{SqlAnnotations, SqlFormat};

/// A join can repeat a name, which Parquet readers reject. Repetitions get a suffix: `time`, `time_1`.
pub(super) fn output_schema(
    schema: &Schema,
    format: SqlFormat,
    annotations: &SqlAnnotations,
) -> Schema {
    let original: HashSet<&String> = schema.fields().iter().map(|field| field.name()).collect();
    let mut repetitions: HashMap<&String, usize> = HashMap::new();
    let mut fields = Vec::new();
    for field in schema.fields() {
        let mut name = field.name().clone();
        if let Some(count) = repetitions.get_mut(field.name()) {
            while original.contains(&name) {
                *count += 1;
                name = format!("{}_{count}", field.name());
            }
        } else {
            repetitions.insert(field.name(), 0);
        }
        fields.push(Field::new(name, output_type(field.data_type(), format), true));
    }
    let metadata = annotations.json().map(|(key, texts)| (key.to_owned(), texts));
    Schema::new_with_metadata(fields, metadata.collect::<HashMap<_, _>>())
}

fn output_type(data_type: &DataType, format: SqlFormat) -> DataType {
    match data_type {
        DataType::Dictionary(_, values) => output_type(values, format),
        DataType::Utf8View | DataType::LargeUtf8 => DataType::Utf8,
        DataType::BinaryView | DataType::LargeBinary => DataType::Binary,
        // Parquet has neither timestamps in seconds nor intervals with nanoseconds.
        DataType::Timestamp(TimeUnit::Second, zone) => {
            DataType::Timestamp(TimeUnit::Millisecond, zone.clone())
        }
        DataType::Interval(_) if format == SqlFormat::Parquet => DataType::Utf8,
        other => other.clone(),
    }
}

/// The name of an output type in JSON.
pub(crate) fn type_name(data_type: &DataType) -> &'static str {
    match data_type {
        DataType::Boolean => "boolean",
        DataType::Timestamp(..) => "timestamp",
        DataType::Date32 | DataType::Date64 => "date",
        DataType::Time32(_) | DataType::Time64(_) => "time",
        DataType::Interval(_) | DataType::Duration(_) => "interval",
        other if other.is_integer() => "bigint",
        other if other.is_floating() => "double",
        other if other.is_numeric() => "decimal",
        _ => "text",
    }
}

pub(super) fn convert(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, ArrowError> {
    // By default, a value that does not fit would become NULL.
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let columns = batch.columns().iter().zip(schema.fields());
    let columns =
        columns.map(|(column, field)| cast_with_options(column, field.data_type(), &strict));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns.collect::<Result<_, _>>()?,
        &options,
    )
}

/// The approximate size of a column once its rows share nothing.
pub(super) fn value_bytes(column: &ArrayRef) -> usize {
    let variable = match column.data_type() {
        DataType::Utf8View => column.as_string_view().total_bytes_len(),
        DataType::BinaryView => column.as_binary_view().total_bytes_len(),
        DataType::Dictionary(..) => {
            let values = column.as_any_dictionary().values();
            let sizes = (0..values.len()).map(|index| value_bytes(&values.slice(index, 1)));
            sizes.max().unwrap_or(0) * column.len()
        }
        other if other.is_primitive() => 0,
        _ => column.to_data().get_slice_memory_size().unwrap_or(0),
    };
    variable + column.len() * size_of::<u64>()
}
