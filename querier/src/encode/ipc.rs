//! Values as an Arrow IPC stream, one row a series, for programs that would only parse the JSON again. The schema is in
//! `docs/internals/formats/arrow_results.md`.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::buffer::{Buffer, OffsetBuffer, ScalarBuffer};
use arrow::ipc::writer::StreamEncoder;
use arrow_array::{
    Array, ArrayRef, BooleanArray, Float64Array, ListArray, MapArray, RecordBatch, StringArray,
    StructArray, TimestampMillisecondArray,
};
use arrow_schema::{ArrowError, DataType, Field, Fields, Schema, SchemaRef, TimeUnit};
use axum::body::Body;
use bytes::Bytes;
use model::{Failure, FailureKind, Histogram, Labels, TimestampMs};

use super::AnswerDetails;
use super::text::put_strings;
use crate::query::value::{ResultRow, ResultRows};

/// Points after which a batch is sent; about a megabyte.
const BATCH_POINTS: usize = 65_536;

/// The most rows of a batch, however few points they have.
const BATCH_ROWS: usize = 8_192;

/// An answer that is being written.
struct Batches {
    rows: ResultRows,
    next: usize,
    schema: SchemaRef,
    /// Gone when the end is written.
    encoder: Option<StreamEncoder>,
}

/// One past the last element of each list.
#[derive(Debug, Default)]
struct Ends(Vec<i32>);

/// The columns of a batch.
#[derive(Debug, Default)]
struct Columns {
    names: Vec<String>,
    texts: Vec<String>,
    labels: Ends,
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    points: Ends,
    histograms: HistogramColumns,
}

/// The native histograms of the same rows.
#[derive(Debug, Default)]
struct HistogramColumns {
    timestamps_ms: Vec<TimestampMs>,
    points: Ends,
    counts: Vec<f64>,
    sums: Vec<f64>,
    buckets: BucketColumns,
}

/// The buckets of all of these histograms.
#[derive(Debug, Default)]
struct BucketColumns {
    ends: Ends,
    lower: Vec<f64>,
    upper: Vec<f64>,
    includes_lower: Vec<bool>,
    includes_upper: Vec<bool>,
    counts: Vec<f64>,
}

/// The body of a vector or a matrix, with `details` in the schema's metadata.
///
/// # Errors
/// When a tile is malformed, which would be a bug.
pub(crate) fn rows_body(
    kind: &str,
    rows: ResultRows,
    details: &AnswerDetails,
) -> Result<Body, Failure> {
    let schema = schema(kind, details);
    let encoder = StreamEncoder::try_new(&schema).map_err(|error| refused(&error))?;
    let mut batches = Batches { rows, next: 0, schema, encoder: Some(encoder) };
    // If the first rows are malformed, the status can still say so.
    let first = batches.next().transpose()?.map(Ok);
    Ok(Body::from_stream(futures::stream::iter(first.into_iter().chain(batches))))
}

/// The body of a scalar: a row without labels.
///
/// # Errors
/// When Arrow refuses it, which would be a bug.
pub(crate) fn scalar_body(
    at_ms: TimestampMs,
    value: f64,
    details: &AnswerDetails,
) -> Result<Body, Failure> {
    let schema = schema("scalar", details);
    let mut columns = Columns::default();
    columns.push_labels(&Labels::empty());
    columns.push_points([(at_ms, value)]);
    columns.histograms.points.close(0);
    let encode = || {
        let mut encoder = StreamEncoder::try_new(&schema)?;
        let mut buffers = encoder.encode(&columns.take(&schema)?)?;
        buffers.extend(encoder.finish()?);
        Ok(join(&buffers))
    };
    encode().map(Body::from).map_err(|error| refused(&error))
}

impl Batches {
    /// The next batch, and the end behind the last one.
    fn encode(&mut self, mut encoder: StreamEncoder) -> Result<Vec<u8>, Failure> {
        let mut columns = Columns::default();
        while self.next < self.rows.len() && !columns.is_full() {
            columns.push_labels(self.rows.labels(self.next));
            columns.push_row(&self.rows.row(self.next)?);
            self.next += 1;
        }
        let batch = columns.take(&self.schema);
        let mut buffers =
            batch.and_then(|batch| encoder.encode(&batch)).map_err(|error| refused(&error))?;
        if self.next < self.rows.len() {
            self.encoder = Some(encoder);
        } else {
            buffers.extend(encoder.finish().map_err(|error| refused(&error))?);
        }
        Ok(join(&buffers))
    }
}

impl Iterator for Batches {
    type Item = Result<Bytes, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let encoder = self.encoder.take()?;
        Some(self.encode(encoder).map(Bytes::from))
    }
}

impl Ends {
    fn close(&mut self, elements: usize) {
        self.0.push(i32::try_from(elements).expect("a batch has far fewer than 2^31 elements"));
    }

    fn offsets(self) -> OffsetBuffer<i32> {
        let offsets: Vec<i32> = std::iter::once(0).chain(self.0).collect();
        OffsetBuffer::new(ScalarBuffer::from(offsets))
    }
}

impl Columns {
    fn is_full(&self) -> bool {
        let histograms = self.histograms.buckets.counts.len();
        self.values.len() + histograms >= BATCH_POINTS || self.points.0.len() >= BATCH_ROWS
    }

    fn push_labels(&mut self, labels: &Labels) {
        for (name, value) in labels {
            self.names.push(name.to_owned());
            self.texts.push(value.to_owned());
        }
        self.labels.close(self.names.len());
    }

    fn push_points(&mut self, points: impl IntoIterator<Item = (TimestampMs, f64)>) {
        for (t, value) in points {
            self.timestamps_ms.push(t);
            self.values.push(value);
        }
        self.points.close(self.values.len());
    }

    fn push_row(&mut self, row: &ResultRow<'_>) {
        match row {
            ResultRow::Samples { timestamps_ms, values, histograms } => {
                self.push_points(timestamps_ms.iter().copied().zip(values.iter().copied()));
                self.histograms.push(histograms.iter().map(|(t, histogram)| (*t, histogram)));
            }
            ResultRow::Cells { grid, numbers, histograms } => {
                let cells = numbers.present();
                self.push_points(cells.map(|(step, cell)| (grid.at(step), cell)));
                let at = |step: u32| grid.at(step as usize);
                self.histograms.push(histograms.iter().map(|it| (at(it.step), &*it.value)));
            }
        }
    }

    fn take(self, schema: &SchemaRef) -> Result<RecordBatch, ArrowError> {
        let labels = StructArray::try_new(
            label_fields(),
            vec![Arc::new(StringArray::from(self.names)), Arc::new(StringArray::from(self.texts))],
            None,
        )?;
        let entries = Arc::new(Field::new("entries", labels.data_type().clone(), false));
        let labels = MapArray::try_new(entries, self.labels.offsets(), labels, None, false)?;
        let points = self.points.offsets();
        let columns: Vec<ArrayRef> = vec![
            Arc::new(labels),
            list(points.clone(), times(self.timestamps_ms))?,
            list(points, Arc::new(Float64Array::from(self.values)))?,
        ];
        let histograms = self.histograms.take()?;
        RecordBatch::try_new(SchemaRef::clone(schema), [columns, histograms].concat())
    }
}

impl HistogramColumns {
    fn push<'a>(&mut self, histograms: impl Iterator<Item = (TimestampMs, &'a Histogram)>) {
        for (t, histogram) in histograms {
            self.timestamps_ms.push(t);
            self.counts.push(histogram.count);
            self.sums.push(histogram.sum);
            self.buckets.push(histogram);
        }
        self.points.close(self.counts.len());
    }

    fn take(self) -> Result<Vec<ArrayRef>, ArrowError> {
        let points = self.points.offsets();
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Float64Array::from(self.counts)),
            Arc::new(Float64Array::from(self.sums)),
            self.buckets.take()?,
        ];
        let histograms = StructArray::try_new(histogram_fields(), columns, None)?;
        Ok(vec![
            list(points.clone(), times(self.timestamps_ms))?,
            list(points, Arc::new(histograms))?,
        ])
    }
}

impl BucketColumns {
    fn push(&mut self, histogram: &Histogram) {
        for bucket in histogram.buckets().filter(|bucket| bucket.count != 0.0) {
            self.lower.push(bucket.lower);
            self.upper.push(bucket.upper);
            self.includes_lower.push(bucket.includes_lower);
            self.includes_upper.push(bucket.includes_upper);
            self.counts.push(bucket.count);
        }
        self.ends.close(self.counts.len());
    }

    fn take(self) -> Result<ArrayRef, ArrowError> {
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Float64Array::from(self.lower)),
            Arc::new(Float64Array::from(self.upper)),
            Arc::new(BooleanArray::from(self.includes_lower)),
            Arc::new(BooleanArray::from(self.includes_upper)),
            Arc::new(Float64Array::from(self.counts)),
        ];
        list(self.ends.offsets(), Arc::new(StructArray::try_new(bucket_fields(), columns, None)?))
    }
}

fn list(ends: OffsetBuffer<i32>, items: ArrayRef) -> Result<ArrayRef, ArrowError> {
    let list = ListArray::try_new(item(items.data_type().clone()), ends, items, None)?;
    Ok(Arc::new(list))
}

fn times(timestamps_ms: Vec<TimestampMs>) -> ArrayRef {
    Arc::new(TimestampMillisecondArray::from(timestamps_ms).with_timezone("UTC"))
}

fn join(buffers: &[Buffer]) -> Vec<u8> {
    buffers.iter().map(Buffer::as_slice).collect::<Vec<_>>().concat()
}

/// The columns, and beside them what the JSON has around its result.
fn schema(kind: &str, details: &AnswerDetails) -> SchemaRef {
    let list = |name, items| Field::new(name, DataType::List(item(items)), false);
    let time = || DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into()));
    let entries = Field::new("entries", DataType::Struct(label_fields()), false);
    let fields = vec![
        Field::new("labels", DataType::Map(Arc::new(entries), false), false),
        list("timestamps", time()),
        list("values", DataType::Float64),
        list("histogram_timestamps", time()),
        list("histograms", DataType::Struct(histogram_fields())),
    ];
    let mut metadata = HashMap::from([("resultType".to_owned(), kind.to_owned())]);
    for (key, texts) in [("warnings", &details.warnings), ("infos", &details.infos)] {
        if !texts.is_empty() {
            let mut json = vec![];
            put_strings(&mut json, texts.iter().map(String::as_str));
            metadata.insert(key.to_owned(), String::from_utf8_lossy(&json).into_owned());
        }
    }
    Arc::new(Schema::new_with_metadata(fields, metadata))
}

fn item(kind: DataType) -> Arc<Field> {
    Arc::new(Field::new("item", kind, false))
}

fn label_fields() -> Fields {
    let text = |name| Field::new(name, DataType::Utf8, false);
    Fields::from(vec![text("key"), text("value")])
}

fn histogram_fields() -> Fields {
    Fields::from(vec![
        Field::new("count", DataType::Float64, false),
        Field::new("sum", DataType::Float64, false),
        Field::new("buckets", DataType::List(item(DataType::Struct(bucket_fields()))), false),
    ])
}

fn bucket_fields() -> Fields {
    let field = |(name, kind)| Field::new(name, kind, false);
    let (number, truth) = (DataType::Float64, DataType::Boolean);
    let fields = [
        ("lower", number.clone()),
        ("upper", number.clone()),
        ("includes_lower", truth.clone()),
        ("includes_upper", truth),
        ("count", number),
    ];
    fields.into_iter().map(field).collect()
}

/// Columns that do not fit together would be a bug.
fn refused(error: &ArrowError) -> Failure {
    let text = format!("malformed tile: {error}");
    Failure::new(FailureKind::Internal, "err-varve-malformed-tile", text)
}

#[cfg(test)]
mod tests {
    use arrow::ipc::reader::StreamReader;
    use model::histogram::Side;

    use super::*;

    #[tokio::test]
    async fn a_scalar_is_a_row_without_labels() {
        let details =
            AnswerDetails { warnings: vec!["\"a\"".to_owned()], ..AnswerDetails::default() };
        let body = scalar_body(1_500, 2.5, &details).unwrap();
        let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        let mut reader = StreamReader::try_new(&bytes[..], None).unwrap();
        let metadata = reader.schema().metadata().clone();
        assert_eq!((&*metadata["resultType"], &*metadata["warnings"]), ("scalar", r#"["\"a\""]"#));
        let batch = reader.next().unwrap().unwrap();
        assert!(reader.next().is_none());
        let column = |i: usize| {
            let options = arrow::util::display::FormatOptions::default();
            let column = arrow::util::display::ArrayFormatter::try_new(batch.column(i), &options);
            column.unwrap().value(0).to_string()
        };
        let row = [0, 1, 2, 3, 4].map(column);
        assert_eq!(row, ["{}", "[1970-01-01T00:00:01.500Z]", "[2.5]", "[]", "[]"]);
    }

    #[test]
    fn histograms_are_buckets_with_their_bounds() {
        let histogram = Histogram {
            count: 3.0,
            sum: 4.0,
            positive: Side::consecutive(0, vec![1.0, 0.0, 2.0]),
            ..Histogram::default()
        };
        let mut columns = Columns::default();
        columns.push_labels(&Labels::from_pairs([("a", "1")]));
        columns.push_row(&ResultRow::Samples {
            timestamps_ms: &[],
            values: &[],
            histograms: vec![(0, histogram)],
        });
        let batch = columns.take(&schema("matrix", &AnswerDetails::default())).unwrap();
        let text = arrow::util::pretty::pretty_format_batches(&[batch]).unwrap().to_string();
        let row = text.lines().nth(3).unwrap().replace(' ', "");
        let buckets = "[{lower:0.5,upper:1.0,includes_lower:false,includes_upper:true,count:1.0},\
                       {lower:2.0,upper:4.0,includes_lower:false,includes_upper:true,count:2.0}]";
        let histogram = format!("[{{count:3.0,sum:4.0,buckets:{buckets}}}]");
        assert_eq!(row, format!("|{{a:1}}|[]|[]|[1970-01-01T00:00:00Z]|{histogram}|"));
    }
}
