//! The table `histograms`: a row is a series, a day and a layout of buckets.
//!
//! Buckets stand one after the other, each with its counts of the whole day: these grow alike, while the buckets of one
//! sample have nothing in common.

use std::iter::repeat_n;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::{Float64Builder, Int32Builder};
use arrow_array::types::{Float64Type, Int32Type, Int64Type};
use arrow_array::{ArrayRef, Float64Array, Int32Array, RecordBatch};
use arrow_schema::{DataType, Field};
use model::Histogram;
use model::chunk::histogram::{BUCKETS_MAX, Columns};
use model::histogram::{BucketSpan, ResetHint, Side};
use model::sample;

use super::lists::{Lists, ListsBuilder, list_field, number, numbers};
use super::table::SampleTable;

/// From here on a double does not hold every integer.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

/// The table `histograms`, and its columns of values while they are built.
#[derive(Debug, Default)]
pub struct Histograms {
    schema: Int32Builder,
    zero_threshold: Float64Builder,
    bounds: ListsBuilder<Float64Type>,
    positive_spans: ListsBuilder<Int32Type>,
    negative_spans: ListsBuilder<Int32Type>,
    hints: ListsBuilder<Int32Type>,
    sums: ListsBuilder<Float64Type>,
    /// All observations, those of the zero bucket, and those of each bucket.
    whole: [ListsBuilder<Int64Type>; 3],
    /// The same of histograms with a number that is not whole.
    fractional: [ListsBuilder<Float64Type>; 3],
    /// The numbers of a row, in the same three columns.
    numbers: [Vec<f64>; 3],
}

/// The columns of values, to look at.
#[derive(Debug)]
pub struct HistogramArrays {
    schema: Int32Array,
    zero_threshold: Float64Array,
    bounds: Lists<Float64Type>,
    positive_spans: Lists<Int32Type>,
    negative_spans: Lists<Int32Type>,
    hints: Lists<Int32Type>,
    sums: Lists<Float64Type>,
    whole: [Lists<Int64Type>; 3],
    fractional: [Lists<Float64Type>; 3],
}

/// The values of a row, whose columns have the right lengths.
#[derive(Debug)]
struct HistogramRow<'a> {
    layout: Histogram,
    counts: Counts<'a>,
    hints: &'a [i32],
    sums: &'a [f64],
}

/// A row's numbers, as whole or fractional ones.
#[derive(Debug, Clone, Copy)]
enum Counts<'a> {
    Whole([&'a [i64]; 3]),
    Fractional([&'a [f64]; 3]),
}

impl SampleTable for Histograms {
    type Value = Arc<Histogram>;
    type ValueArrays = HistogramArrays;

    const NAME: &'static str = "histograms";

    fn value_fields() -> Vec<Field> {
        vec![
            Field::new("schema", DataType::Int32, false),
            Field::new("zero_threshold", DataType::Float64, false),
            list_field("bounds", DataType::Float64),
            list_field("positive_spans", DataType::Int32),
            list_field("negative_spans", DataType::Int32),
            list_field("hints", DataType::Int32),
            list_field("sums", DataType::Float64),
            list_field("counts", DataType::Int64),
            list_field("zeros", DataType::Int64),
            list_field("buckets", DataType::Int64),
            list_field("float_counts", DataType::Float64),
            list_field("float_zeros", DataType::Float64),
            list_field("float_buckets", DataType::Float64),
        ]
    }

    fn is_stale(value: &Arc<Histogram>) -> bool {
        value.is_stale()
    }

    fn stale_marker() -> Arc<Histogram> {
        Arc::new(Histogram { sum: sample::stale_nan(), ..Histogram::default() })
    }

    fn is_sound(value: &Arc<Histogram>) -> bool {
        [&value.positive, &value.negative].into_iter().all(|side| {
            let buckets: u64 = side.spans.iter().map(|span| u64::from(span.length)).sum();
            buckets == side.counts.len() as u64 && side.counts.len() <= BUCKETS_MAX
        })
    }

    fn is_alike(a: &Arc<Histogram>, b: &Arc<Histogram>) -> bool {
        let is_same = |a: &f64, b: &f64| a.to_bits() == b.to_bits();
        a.schema == b.schema
            && is_same(&a.zero_threshold, &b.zero_threshold)
            && a.positive.spans == b.positive.spans
            && a.negative.spans == b.negative.spans
            && a.custom_bounds.len() == b.custom_bounds.len()
            && a.custom_bounds.iter().zip(&*b.custom_bounds).all(|(a, b)| is_same(a, b))
    }

    fn numbers(value: &Arc<Histogram>) -> usize {
        // Count, zero count, sum and hint.
        4 + value.positive.counts.len() + value.negative.counts.len()
    }

    fn append_row(&mut self, values: &[Arc<Histogram>]) {
        let none = Histogram::default();
        let layout = values.first().map_or(&none, |first| &**first);
        self.schema.append_value(layout.schema);
        self.zero_threshold.append_value(layout.zero_threshold);
        self.bounds.append_unless_empty(&layout.custom_bounds);
        self.positive_spans.extend(pairs(&layout.positive.spans));
        self.negative_spans.extend(pairs(&layout.negative.spans));
        self.hints.extend(values.iter().map(|value| value.hint as i32));
        self.sums.extend(values.iter().map(|value| value.sum));
        self.gather(values);
        let is_whole = self.numbers.iter().flatten().all(|number| is_whole(*number));
        let columns = self.whole.iter_mut().zip(&mut self.fractional).zip(&self.numbers);
        for ((whole, fractional), numbers) in columns {
            if is_whole {
                whole.extend(numbers.iter().map(|number| as_integer(*number)));
                fractional.append_null();
            } else {
                whole.append_null();
                fractional.append(numbers);
            }
        }
    }

    fn finish(&mut self) -> Vec<ArrayRef> {
        let mut columns: Vec<ArrayRef> = vec![
            Arc::new(self.schema.finish()),
            Arc::new(self.zero_threshold.finish()),
            Arc::new(self.bounds.finish()),
            Arc::new(self.positive_spans.finish()),
            Arc::new(self.negative_spans.finish()),
            Arc::new(self.hints.finish()),
            Arc::new(self.sums.finish()),
        ];
        columns.extend(self.whole.iter_mut().map(|lists| Arc::new(lists.finish()) as ArrayRef));
        columns
            .extend(self.fractional.iter_mut().map(|lists| Arc::new(lists.finish()) as ArrayRef));
        columns
    }

    fn value_arrays(batch: &RecordBatch) -> Result<HistogramArrays, &'static str> {
        let whole = |name| Lists::of(batch, name);
        let fractional = |name| Lists::of(batch, name);
        Ok(HistogramArrays {
            schema: numbers(batch, "schema")?,
            zero_threshold: numbers(batch, "zero_threshold")?,
            bounds: Lists::of(batch, "bounds")?,
            positive_spans: Lists::of(batch, "positive_spans")?,
            negative_spans: Lists::of(batch, "negative_spans")?,
            hints: Lists::of(batch, "hints")?,
            sums: Lists::of(batch, "sums")?,
            whole: [whole("counts")?, whole("zeros")?, whole("buckets")?],
            fractional: [
                fractional("float_counts")?,
                fractional("float_zeros")?,
                fractional("float_buckets")?,
            ],
        })
    }

    fn read_row(
        arrays: &HistogramArrays,
        row: usize,
        n: usize,
        places: Range<usize>,
        values: &mut Vec<Arc<Histogram>>,
    ) -> Option<()> {
        let HistogramRow { layout, counts, hints, sums } = arrays.row(row, n)?;
        for at in places {
            let mut value = layout.clone();
            value.hint = ResetHint::of_number(hints[at].try_into().ok()?)?;
            value.sum = sums[at];
            value.count = counts.get(0, at);
            value.zero_count = counts.get(1, at);
            let sides = value.positive.counts.iter_mut().chain(&mut value.negative.counts);
            for (bucket, count) in sides.enumerate() {
                *count = counts.get(2, bucket * n + at);
            }
            values.push(Arc::new(value));
        }
        Some(())
    }
}

impl Histograms {
    /// Takes the numbers of a row: a value of each sample, then of the next column or bucket.
    fn gather(&mut self, values: &[Arc<Histogram>]) {
        let [counts, zeros, buckets] = &mut self.numbers;
        counts.clear();
        counts.extend(values.iter().map(|value| value.count));
        zeros.clear();
        zeros.extend(values.iter().map(|value| value.zero_count));
        let len =
            values.first().map_or(0, |it| it.positive.counts.len() + it.negative.counts.len());
        buckets.clear();
        buckets.resize(len * values.len(), 0.0);
        // Sample by sample, because each has its own allocations, and those of a day exceed the CPU's cache.
        for (at, value) in values.iter().enumerate() {
            let counts = value.positive.counts.iter().chain(&value.negative.counts);
            let mut place = at;
            counts.for_each(|count| {
                buckets[place] = *count;
                place += values.len();
            });
        }
    }
}

impl HistogramArrays {
    /// Appends some of the `n` values of a row, apart from their times; `None` when its columns contradict each other.
    pub(super) fn read_columns(
        &self,
        row: usize,
        n: usize,
        places: Range<usize>,
        out: &mut Columns,
    ) -> Option<()> {
        let HistogramRow { layout, counts, hints, sums } = self.row(row, n)?;
        if places.is_empty() {
            return Some(());
        }
        let buckets = layout.positive.counts.len() + layout.negative.counts.len();
        out.numbers.reserve(places.len() * (2 + buckets));
        out.layout_idx.extend(repeat_n(u32::try_from(out.layouts.len()).ok()?, places.len()));
        out.layouts.push(layout);
        out.sums.extend_from_slice(&sums[places.clone()]);
        for at in places {
            out.hints.push(ResetHint::of_number(hints[at].try_into().ok()?)?);
            out.first_number.push(out.numbers.len());
            out.numbers.extend([counts.get(0, at), counts.get(1, at)]);
            out.numbers.extend((0..buckets).map(|bucket| counts.get(2, bucket * n + at)));
        }
        Some(())
    }

    /// A row of `n` values.
    fn row(&self, row: usize, n: usize) -> Option<HistogramRow<'_>> {
        let (layout, counts) = (self.layout(row)?, self.counts(row)?);
        let hints = self.hints.get(row).filter(|hints| hints.len() == n)?;
        let sums = self.sums.get(row).filter(|sums| sums.len() == n)?;
        let buckets = layout.positive.counts.len() + layout.negative.counts.len();
        let is_whole = counts.lengths() == [n, n, n.checked_mul(buckets)?];
        is_whole.then_some(HistogramRow { layout, counts, hints, sums })
    }

    /// A histogram of the row's layout whose counts are all 0.
    fn layout(&self, row: usize) -> Option<Histogram> {
        Some(Histogram {
            schema: number(&self.schema, row)?,
            zero_threshold: number(&self.zero_threshold, row)?,
            positive: side(self.positive_spans.get(row)?)?,
            negative: side(self.negative_spans.get(row)?)?,
            custom_bounds: self.bounds.get(row).unwrap_or_default().into(),
            ..Histogram::default()
        })
    }

    fn counts(&self, row: usize) -> Option<Counts<'_>> {
        let [counts, zeros, buckets] = self.whole.each_ref().map(|lists| lists.get(row));
        if let Some(counts) = counts {
            return Some(Counts::Whole([counts, zeros?, buckets?]));
        }
        let [counts, zeros, buckets] = self.fractional.each_ref().map(|lists| lists.get(row));
        Some(Counts::Fractional([counts?, zeros?, buckets?]))
    }
}

impl Counts<'_> {
    fn lengths(self) -> [usize; 3] {
        match self {
            Self::Whole(columns) => columns.map(<[i64]>::len),
            Self::Fractional(columns) => columns.map(<[f64]>::len),
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "whole numbers were doubles before")]
    fn get(self, column: usize, at: usize) -> f64 {
        match self {
            Self::Whole(columns) => columns[column][at] as f64,
            Self::Fractional(columns) => columns[column][at],
        }
    }
}

/// Whether an integer gives back the same bits; none does for −0.
fn is_whole(number: f64) -> bool {
    #[expect(clippy::cast_precision_loss, reason = "what was rounded is not whole")]
    let back = as_integer(number) as f64;
    number.abs() < WHOLE_MAX && back.to_bits() == number.to_bits()
}

#[expect(clippy::cast_possible_truncation, reason = "the caller looks whether it is whole")]
const fn as_integer(number: f64) -> i64 {
    number as i64
}

/// Offset and length of each span, one after the other.
fn pairs(spans: &[BucketSpan]) -> impl Iterator<Item = i32> {
    spans.iter().flat_map(|span| [span.offset, span.length.cast_signed()])
}

/// A side with these spans, and as many counts of 0. Nothing is allocated for more buckets than a histogram can have.
fn side(pairs: &[i32]) -> Option<Side> {
    let (pairs, rest) = pairs.as_chunks::<2>();
    let span = |[offset, length]: &[i32; 2]| BucketSpan {
        offset: *offset,
        length: length.cast_unsigned(),
    };
    let spans: Vec<BucketSpan> = pairs.iter().map(span).collect();
    let buckets: u64 = spans.iter().map(|span| u64::from(span.length)).sum();
    let buckets = usize::try_from(buckets).ok()?;
    let is_possible = rest.is_empty() && buckets <= BUCKETS_MAX;
    is_possible.then(|| Side { spans, counts: vec![0.0; buckets] })
}
