//! The native histograms of a tile's rows as an Arrow column; there only when a row has any.
//!
//! ```text
//!  h: List<Struct<step: UInt32, value: Binary>>     null: the row has none
//!
//!  value  hint u8 │ schema i32 │ zero threshold, zero count, count, sum f64 │ side │ side │ bounds
//!  side   spans u32 │ counts u32 │ (offset i32, length u32)… │ f64…
//!  bounds n u32 │ f64…
//! ```
//!
//! Numbers are little-endian, floats keep their bits. The steps of a series tile's row ascend; a
//! row of a state tile may have several histograms a step, in the order of its aggregation.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow_array::builder::BinaryBuilder;
use arrow_array::cast::AsArray;
use arrow_array::types::UInt32Type;
use arrow_array::{Array, ArrayRef, BinaryArray, ListArray, StructArray, UInt32Array};
use arrow_buffer::{ArrowNativeType, Buffer, OffsetBuffer, ScalarBuffer};
use arrow_schema::{DataType, Field, FieldRef, Fields};
use model::Histogram;
use model::histogram::{BucketSpan, ResetHint, Side, is_valid_schema};

use super::{list_size, malformed};
use crate::op::OpError;
use crate::row::StepHistogram;

/// The name of the column.
pub(super) const COLUMN: &str = "h";

/// The bytes of histograms from which a tile counts as full: a histogram is about fifty times as large as a cell.
const TILE_BYTES: usize = 1 << 20;

/// Gathers the column. Rows are encoded at once, so that the allocator reuses their memory while it is in the CPU's cache.
#[derive(Debug, Default)]
pub(super) struct HistogramsBuilder {
    /// One past the last histogram of each row; rows behind the end have none.
    ends: Vec<i32>,
    steps: Vec<u32>,
    /// One past the last byte of each histogram.
    value_ends: Vec<usize>,
    bytes: Vec<u8>,
}

/// Reads the column.
#[derive(Debug, Clone, Copy)]
pub(super) struct HistogramsView<'a> {
    lists: &'a ListArray,
    steps: &'a [u32],
    values: &'a BinaryArray,
}

impl HistogramsBuilder {
    pub(super) const fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes.len() >= TILE_BYTES
    }

    /// Takes the histograms of row number `row`, the last one so far, from `of`.
    pub(super) fn append(&mut self, row: usize, of: &mut Vec<StepHistogram>) {
        for StepHistogram { step, value } in of.drain(..) {
            self.push(row, step, &value);
        }
    }

    /// Appends a histogram to row number `row`, the last one so far.
    pub(super) fn push(&mut self, row: usize, step: u32, value: &Histogram) {
        encode(value, &mut self.bytes);
        self.end_value(row, step);
    }

    /// Appends the histograms that row number `row` has in `view`, without decoding them.
    pub(super) fn copy_row(&mut self, view: HistogramsView<'_>, row: usize) {
        for place in view.places(row) {
            self.bytes.extend_from_slice(view.values.value(place));
            self.end_value(row, view.steps[place]);
        }
    }

    /// The steps from the first to the last histogram of row number `row`, the last one so far.
    pub(super) fn steps_of(&self, row: usize) -> Range<usize> {
        if self.ends.len() <= row {
            return 0..0;
        }
        let start = self.ends[..row].last().map_or(0, |end| end.as_usize());
        extent(&self.steps[start..])
    }

    fn end_value(&mut self, row: usize, step: u32) {
        self.ends.resize(row, list_size(self.steps.len()));
        self.steps.push(step);
        self.value_ends.push(self.bytes.len());
        self.ends.push(list_size(self.steps.len()));
    }

    /// The column for `rows` rows; the builder is empty afterwards.
    pub(super) fn take(&mut self, rows: usize) -> Result<ArrayRef, OpError> {
        let Self { mut ends, steps, value_ends, mut bytes } = std::mem::take(self);
        ends.resize(rows, list_size(steps.len()));
        bytes.shrink_to_fit();
        let offsets = std::iter::once(0).chain(value_ends).map(i32::try_from);
        let offsets = offsets.collect::<Result<Vec<i32>, _>>().map_err(|e| malformed(&e))?;
        let offsets = OffsetBuffer::new(ScalarBuffer::from(offsets));
        let values = BinaryArray::try_new(offsets, Buffer::from_vec(bytes), None);
        let values = values.map_err(|e| malformed(&e))?;
        let columns: Vec<ArrayRef> = vec![Arc::new(UInt32Array::from(steps)), Arc::new(values)];
        let items = StructArray::try_new(fields(), columns, None).map_err(|e| malformed(&e))?;
        let offsets: Vec<i32> = std::iter::once(0).chain(ends).collect();
        let offsets = OffsetBuffer::new(ScalarBuffer::from(offsets));
        let list = ListArray::try_new(item(), offsets, Arc::new(items), None);
        Ok(Arc::new(list.map_err(|e| malformed(&e))?))
    }
}

impl<'a> HistogramsView<'a> {
    /// Reads `column`; `None` when no row has a histogram.
    pub(super) fn new(column: &'a ArrayRef) -> Result<Option<Self>, OpError> {
        let wrong = || malformed(&"column h is not of histograms");
        let lists = column.as_list_opt::<i32>().ok_or_else(wrong)?;
        if lists.null_count() == lists.len() {
            return Ok(None);
        }
        let items = lists.values().as_struct_opt().ok_or_else(wrong)?;
        let steps = items.column(0).as_primitive_opt::<UInt32Type>().ok_or_else(wrong)?;
        let values = items.column(1).as_binary_opt::<i32>().ok_or_else(wrong)?;
        Ok(Some(Self { lists, steps: steps.values(), values }))
    }

    /// Appends the histograms of row `i` to `out`.
    pub(super) fn read(&self, i: usize, out: &mut Vec<StepHistogram>) -> Result<(), OpError> {
        for place in self.places(i) {
            let value = Arc::new(decode(self.values.value(place))?);
            out.push(StepHistogram { step: self.steps[place], value });
        }
        Ok(())
    }

    /// Replaces those in `out` with the histograms of row `i`, and reuses the ones that are not shared.
    pub(super) fn replace(&self, i: usize, out: &mut Vec<StepHistogram>) -> Result<(), OpError> {
        let places = self.places(i);
        out.resize_with(places.len(), || StepHistogram { step: 0, value: Arc::default() });
        for (at, place) in out.iter_mut().zip(places) {
            at.step = self.steps[place];
            match Arc::get_mut(&mut at.value) {
                Some(value) => decode_into(self.values.value(place), value)?,
                None => at.value = Arc::new(decode(self.values.value(place))?),
            }
        }
        Ok(())
    }

    /// Calls `visit` with each step of row `i` that has histograms, and with the first two of them.
    pub(super) fn visit(
        &self,
        i: usize,
        mut visit: impl FnMut(usize, &Histogram, Option<&mut Histogram>) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        let (mut first, mut second) = (Histogram::default(), Histogram::default());
        let places = self.places(i);
        let mut place = places.start;
        for of_step in self.steps[places].chunk_by(|a, b| a == b) {
            decode_into(self.values.value(place), &mut first)?;
            let has_second = of_step.len() > 1;
            if has_second {
                decode_into(self.values.value(place + 1), &mut second)?;
            }
            visit(of_step[0] as usize, &first, has_second.then_some(&mut second))?;
            place += of_step.len();
        }
        Ok(())
    }

    /// The steps from the first to the last histogram of row `i`.
    pub(super) fn steps_of(&self, i: usize) -> Range<usize> {
        extent(&self.steps[self.places(i)])
    }

    fn places(&self, i: usize) -> Range<usize> {
        let offsets = self.lists.value_offsets();
        // Arrow has checked that offsets are not negative and ascend.
        let at = |i: usize| usize::try_from(offsets[i]).unwrap_or(0);
        at(i)..at(i + 1)
    }
}

/// The smallest range that includes the sorted `steps`.
fn extent(steps: &[u32]) -> Range<usize> {
    let ends = steps.first().zip(steps.last());
    ends.map(|(first, last)| *first as usize..*last as usize + 1).unwrap_or_default()
}

/// The type of the column.
pub(super) fn field() -> FieldRef {
    // Every plan names it, and hardly any tile has it.
    static FIELD: LazyLock<FieldRef> =
        LazyLock::new(|| Arc::new(Field::new(COLUMN, DataType::List(item()), true)));
    FieldRef::clone(&FIELD)
}

/// Histograms one behind the other.
pub(super) fn encode_all<'a>(histograms: impl Iterator<Item = &'a Histogram>) -> BinaryArray {
    let (mut builder, mut bytes) = (BinaryBuilder::new(), vec![]);
    for histogram in histograms {
        bytes.clear();
        encode(histogram, &mut bytes);
        builder.append_value(&bytes);
    }
    builder.finish()
}

fn fields() -> Fields {
    Fields::from(vec![
        Field::new("step", DataType::UInt32, false),
        Field::new("value", DataType::Binary, false),
    ])
}

fn item() -> Arc<Field> {
    Arc::new(Field::new("item", DataType::Struct(fields()), false))
}

fn encode(histogram: &Histogram, out: &mut Vec<u8>) {
    out.push(histogram.hint as u8);
    out.extend_from_slice(&histogram.schema.to_le_bytes());
    let Histogram { zero_threshold, zero_count, count, sum, .. } = histogram;
    put_floats(out, &[*zero_threshold, *zero_count, *count, *sum]);
    for side in [&histogram.positive, &histogram.negative] {
        put_length(out, side.spans.len());
        put_length(out, side.counts.len());
        for span in &side.spans {
            out.extend_from_slice(&span.offset.to_le_bytes());
            out.extend_from_slice(&span.length.to_le_bytes());
        }
        put_floats(out, &side.counts);
    }
    put_length(out, histogram.custom_bounds.len());
    put_floats(out, &histogram.custom_bounds);
}

fn put_floats(out: &mut Vec<u8>, floats: &[f64]) {
    let start = out.len();
    out.resize(start + size_of_val(floats), 0);
    for (bytes, float) in out[start..].as_chunks_mut().0.iter_mut().zip(floats) {
        *bytes = float.to_le_bytes();
    }
}

fn put_length(out: &mut Vec<u8>, length: usize) {
    out.extend_from_slice(&crate::roster::series_index(length).to_le_bytes());
}

/// Reads what [`encode_all`] has written.
pub(super) fn decode(bytes: &[u8]) -> Result<Histogram, OpError> {
    let mut histogram = Histogram::default();
    decode_into(bytes, &mut histogram).map(|()| histogram)
}

/// As [`decode`], into the buffers of `out`.
fn decode_into(mut bytes: &[u8], out: &mut Histogram) -> Result<(), OpError> {
    take_histogram(&mut bytes, out).ok_or_else(|| malformed(&"a histogram is damaged"))
}

fn take_histogram(bytes: &mut &[u8], out: &mut Histogram) -> Option<()> {
    out.hint = ResetHint::of_number(take::<1>(bytes)?[0].into())?;
    out.schema = Some(i32::from_le_bytes(take(bytes)?)).filter(|it| is_valid_schema(*it))?;
    for number in [&mut out.zero_threshold, &mut out.zero_count, &mut out.count, &mut out.sum] {
        *number = f64::from_le_bytes(take(bytes)?);
    }
    take_side(bytes, &mut out.positive)?;
    take_side(bytes, &mut out.negative)?;
    let length = take_length(bytes)?;
    let bounds = take_words(bytes, length)?;
    if !bounds.iter().copied().eq(out.custom_bounds.iter().map(|bound| bound.to_le_bytes())) {
        out.custom_bounds = bounds.iter().copied().map(f64::from_le_bytes).collect();
    }
    Some(())
}

fn take_side(bytes: &mut &[u8], out: &mut Side) -> Option<()> {
    let (spans, counts) = (take_length(bytes)?, take_length(bytes)?);
    let span = |&[a, b, c, d, e, f, g, h]: &[u8; 8]| BucketSpan {
        offset: i32::from_le_bytes([a, b, c, d]),
        length: u32::from_le_bytes([e, f, g, h]),
    };
    out.spans.clear();
    out.spans.extend(take_words(bytes, spans)?.iter().map(span));
    out.counts.clear();
    out.counts.extend(take_words(bytes, counts)?.iter().map(|count| f64::from_le_bytes(*count)));
    let buckets: u64 = out.spans.iter().map(|span| u64::from(span.length)).sum();
    (buckets == counts as u64).then_some(())
}

/// Takes `count` floats or spans.
fn take_words<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [[u8; 8]]> {
    Some(bytes.split_off(..count.checked_mul(8)?)?.as_chunks().0)
}

fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(take(bytes)?)).ok()
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}
