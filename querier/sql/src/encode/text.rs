//! JSON and CSV, which spell values the same way and differ in punctuation and quoting.

use std::fmt::Write as _;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringArray};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{
    DataType, Float32Type, Float64Type, Schema, TimeUnit, TimestampMicrosecondType,
    TimestampMillisecondType, TimestampNanosecondType,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use model::calendar::rfc3339;
use model::csv;
use serde_json::{Value, json};

use super::SqlAnnotations;
use super::columns::type_name;

/// Many JSON parsers read all numbers as doubles, which round larger integers, and decimals with more digits.
const EXACT_INTEGER_MAX: u64 = 1 << 53;
const EXACT_DIGITS_MAX: usize = 15;

const NANOS_PER_MS: i64 = 1_000_000;

pub(super) struct TextWriter {
    is_json: bool,
    has_rows: bool,
    out: Vec<u8>,
}

struct Column<'a> {
    nulls: Option<NullBuffer>,
    values: Values<'a>,
    /// A timestamp without a time zone may be a local time, and must not be marked as UTC.
    has_zone: bool,
}

enum Values<'a> {
    Text(&'a StringArray),
    Doubles(&'a [f64]),
    Floats(&'a [f32]),
    /// With their units per millisecond.
    Timestamps(&'a [i64], i64),
    /// Booleans, integers and decimals.
    Exact(ArrayFormatter<'a>),
    Other(ArrayFormatter<'a>),
}

enum Cell<'a> {
    Null,
    /// Never quoted.
    Literal(&'a str),
    /// A string in JSON, which needs no escaping in either format.
    Token(&'a str),
    Text(&'a str),
}

impl TextWriter {
    pub(super) fn json(schema: &Schema) -> Self {
        let columns: Value = schema
            .fields()
            .iter()
            .map(|field| json!({"name": field.name(), "type": type_name(field.data_type())}))
            .collect();
        let head = format!(r#"{{"status":"success","data":{{"columns":{columns},"rows":["#);
        Self { is_json: true, has_rows: false, out: head.into_bytes() }
    }

    pub(super) fn csv(schema: &Schema) -> Self {
        let mut out = Vec::new();
        csv::put_fields(&mut out, schema.fields().iter().map(|field| Some(field.name())));
        out.push(b'\n');
        Self { is_json: false, has_rows: false, out }
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<Vec<u8>, ArrowError> {
        let columns = batch.columns().iter().map(Column::new).collect::<Result<Vec<_>, _>>()?;
        let mut buffer = String::new();
        for row in 0..batch.num_rows() {
            let start = self.out.len();
            if self.is_json {
                self.put(if self.has_rows { ",[" } else { "[" });
            }
            for (index, column) in columns.iter().enumerate() {
                if index > 0 {
                    self.out.push(b',');
                }
                self.put_cell(column.cell(row, &mut buffer)?);
            }
            // CSV readers skip empty lines.
            if self.out.len() == start {
                self.put("\"\"");
            }
            self.out.push(if self.is_json { b']' } else { b'\n' });
            self.has_rows = true;
        }
        Ok(std::mem::take(&mut self.out))
    }

    pub(super) fn finish(mut self, annotations: &SqlAnnotations) -> Vec<u8> {
        if self.is_json {
            self.put("]}");
            for (key, texts) in annotations.json() {
                self.put(&format!(",\"{key}\":{texts}"));
            }
            self.put("}");
        }
        self.out
    }

    fn put_cell(&mut self, cell: Cell<'_>) {
        match (cell, self.is_json) {
            (Cell::Null, true) => self.put("null"),
            (Cell::Null, false) => {}
            (Cell::Literal(text), _) | (Cell::Token(text), false) => self.put(text),
            (Cell::Token(text) | Cell::Text(text), true) => {
                serde_json::to_writer(&mut self.out, text).expect("a Vec accepts any string");
            }
            (Cell::Text(text), false) => csv::put_field(&mut self.out, text),
        }
    }

    fn put(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }
}

impl<'a> Column<'a> {
    fn new(array: &'a ArrayRef) -> Result<Self, ArrowError> {
        let formatter =
            || ArrayFormatter::try_new(array.as_ref(), &FormatOptions::new().with_null("NULL"));
        let values = match array.data_type() {
            DataType::Utf8 => Values::Text(array.as_string::<i32>()),
            DataType::Float64 => Values::Doubles(array.as_primitive::<Float64Type>().values()),
            DataType::Float32 => Values::Floats(array.as_primitive::<Float32Type>().values()),
            DataType::Timestamp(TimeUnit::Millisecond, _) => {
                Values::Timestamps(array.as_primitive::<TimestampMillisecondType>().values(), 1)
            }
            DataType::Timestamp(TimeUnit::Microsecond, _) => {
                Values::Timestamps(array.as_primitive::<TimestampMicrosecondType>().values(), 1_000)
            }
            DataType::Timestamp(TimeUnit::Nanosecond, _) => Values::Timestamps(
                array.as_primitive::<TimestampNanosecondType>().values(),
                NANOS_PER_MS,
            ),
            DataType::Boolean => Values::Exact(formatter()?),
            other if other.is_numeric() && !other.is_floating() => Values::Exact(formatter()?),
            _ => Values::Other(formatter()?),
        };
        let has_zone = matches!(array.data_type(), DataType::Timestamp(_, Some(_)));
        Ok(Self { nulls: array.logical_nulls(), values, has_zone })
    }

    fn cell<'b>(&'b self, row: usize, buffer: &'b mut String) -> Result<Cell<'b>, ArrowError> {
        if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            return Ok(Cell::Null);
        }
        buffer.clear();
        Ok(match &self.values {
            Values::Text(texts) => Cell::Text(texts.value(row)),
            Values::Doubles(values) => float(values[row], buffer),
            Values::Floats(values) => float(values[row], buffer),
            Values::Timestamps(values, per_ms) => {
                *buffer = rfc3339(values[row].div_euclid(*per_ms));
                let nanos = values[row].rem_euclid(*per_ms) * (NANOS_PER_MS / per_ms);
                if nanos > 0 {
                    buffer.pop();
                    write!(buffer, "{nanos:06}Z").expect("a String accepts any text");
                }
                if !self.has_zone {
                    buffer.pop();
                }
                Cell::Token(buffer)
            }
            Values::Exact(formatter) => {
                formatter.value(row).write(&mut *buffer)?;
                let fits_double = buffer.bytes().filter(u8::is_ascii_digit).count()
                    <= EXACT_DIGITS_MAX
                    || buffer.parse::<i64>().is_ok_and(|it| it.unsigned_abs() <= EXACT_INTEGER_MAX);
                if fits_double { Cell::Literal(buffer) } else { Cell::Token(buffer) }
            }
            Values::Other(formatter) => {
                formatter.value(row).write(&mut *buffer)?;
                Cell::Text(buffer)
            }
        })
    }
}

fn float(value: impl zmij::Float, buffer: &mut String) -> Cell<'_> {
    buffer.push_str(zmij::Buffer::new().format(value));
    match buffer.as_str() {
        "NaN" => Cell::Token("NaN"),
        "inf" => Cell::Token("+Inf"),
        "-inf" => Cell::Token("-Inf"),
        finite => Cell::Literal(finite),
    }
}
