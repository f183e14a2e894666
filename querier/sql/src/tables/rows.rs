//! Converts the series of a tile into rows: one for each sample, for each interval of a series, or for each series.
//!
//! Labels are converted and filtered once for each series. Only the batch that is being returned repeats them for each row.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::iter::repeat_n;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Float64Array, Float64Builder, Int64Array, RecordBatch,
    RecordBatchOptions, StringViewBuilder, TimestampMillisecondArray, UInt32Array,
};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::PhysicalExpr;
use model::histogram::GoFloat;
use model::sample::is_stale;
use model::{Histogram, Labels, TimestampMs};
use promql::roster::series_index;
use promql::tile::SamplesView;

use super::columns::{Columns, Content, TIME_ZONE};
use super::value_filter::ValueFilter;
use crate::failure::to_datafusion;
use crate::source::LabeledTile;

/// What a scan returns.
#[derive(Debug)]
pub(super) struct RowLayout {
    pub(super) output: Columns,
    pub(super) schema: SchemaRef,
    /// The labels that `output` and `filter` need.
    pub(super) labels: Columns,
    pub(super) label_schema: SchemaRef,
    pub(super) filter: Option<Arc<dyn PhysicalExpr>>,
    /// Also removes native histograms, whose value is NULL.
    pub(super) values: Option<ValueFilter>,
    /// Set if a row summarizes samples of a series. It then spans no multiple of this; 0 is no limit.
    pub(super) interval_ms: Option<i64>,
}

/// The rows of some series.
pub(super) struct Rows {
    /// The series of each row.
    series: UInt32Array,
    /// A label has a value for each series, and any other column one for each row.
    columns: Vec<ArrayRef>,
    returned: usize,
}

/// The floats of a series, or its native histograms.
struct Samples<'a> {
    series: u32,
    times: Cow<'a, [TimestampMs]>,
    floats: Cow<'a, [f64]>,
    histograms: Vec<Histogram>,
}

/// Consecutive [`Samples`]; at least one.
struct Run<'a> {
    series: u32,
    times: &'a [TimestampMs],
    floats: &'a [f64],
}

impl Rows {
    /// The rows of `part` of the series in `tile`, which are added to `memory`.
    pub(super) fn new(
        layout: &RowLayout,
        tile: &LabeledTile,
        part: Range<usize>,
        memory: &MemoryReservation,
    ) -> Result<Self> {
        let labels = label_batch(layout, &tile.series[part.clone()])?;
        let mut series: Vec<u32> = (0..series_index(part.len())).collect();
        if let Some(filter) = &layout.filter {
            let passes = filter.evaluate(&labels)?.into_array(part.len())?;
            let mut passes = passes.as_boolean().iter();
            series.retain(|_| passes.next() == Some(Some(true)));
        }
        let mut samples = vec![];
        if let Some(tile) = &tile.samples {
            let view = SamplesView::new(tile).map_err(to_datafusion)?;
            for number in series.drain(..) {
                let row = part.start + number as usize;
                samples.push(Samples::of_floats(number, view.samples(row)).filtered(layout.values));
                if layout.values.is_none() && !view.histogram_times(row).is_empty() {
                    samples.push(Samples::of_histograms(
                        number,
                        view.histograms(row).map_err(to_datafusion)?,
                    ));
                }
            }
        }
        let (runs, is_summary) =
            (runs(&samples, layout.interval_ms.unwrap_or(0)), layout.interval_ms.is_some());
        for run in &runs {
            series.extend(repeat_n(run.series, if is_summary { 1 } else { run.times.len() }));
        }
        let mut columns = vec![];
        for (name, content) in &layout.output.0 {
            let column = match content {
                Content::Label(_) => Arc::clone(labels.column(layout.label_schema.index_of(name)?)),
                Content::Time if is_summary => times(runs.iter().map(|run| run.times[0]).collect()),
                Content::Time => {
                    times(runs.iter().map(|run| run.times).collect::<Vec<_>>().concat())
                }
                Content::Value => values(&runs, series.len()),
                Content::Histogram => histograms(&samples, memory)?,
                Content::LastTime => {
                    times(runs.iter().map(|run| run.times[run.times.len() - 1]).collect())
                }
                Content::SampleCount => counts(runs.iter().map(|run| run.times.len())),
                Content::FloatCount => counts(runs.iter().map(|run| run.floats.len())),
                Content::Sum => reduced(&runs, sum),
                Content::Min => reduced(&runs, |floats| extreme(floats, i64::min)),
                Content::Max => reduced(&runs, |floats| extreme(floats, i64::max)),
            };
            memory.try_grow(column.get_array_memory_size())?;
            columns.push(column);
        }
        Ok(Self { series: series.into(), columns, returned: 0 })
    }

    /// The next rows, at most `rows_max`. They are copied, because operators are charged for all of a sliced buffer.
    pub(super) fn next(
        &mut self,
        layout: &RowLayout,
        rows_max: usize,
    ) -> Result<Option<RecordBatch>> {
        let (start, rows) = (self.returned, rows_max.min(self.series.len() - self.returned));
        if rows == 0 {
            return Ok(None);
        }
        self.returned += rows;
        let series = self.series.slice(start, rows);
        let positions = UInt32Array::from(
            (series_index(start)..series_index(self.returned)).collect::<Vec<_>>(),
        );
        let mut columns: Vec<ArrayRef> = vec![];
        for (column, (_, content)) in self.columns.iter().zip(&layout.output.0) {
            columns.push(match content {
                Content::Label(_) => take(column, &series, None)?,
                Content::Histogram => Arc::new(column.as_string_view().slice(start, rows).gc()),
                _ => take(column, &positions, None)?,
            });
        }
        batch(&layout.schema, columns, rows).map(Some)
    }
}

impl<'a> Samples<'a> {
    /// Omits staleness markers. All other NaNs become the same, since DataFusion compares their bits.
    fn of_floats(series: u32, (times, floats): (&'a [TimestampMs], &'a [f64])) -> Self {
        // Without a short circuit, this is vectorized.
        if !floats.iter().fold(false, |found, value| found | value.is_nan()) {
            return Self { series, times: times.into(), floats: floats.into(), histograms: vec![] };
        }
        let present = times.iter().zip(floats).filter(|(_, value)| !is_stale(**value));
        let (times, floats): (Vec<TimestampMs>, Vec<f64>) =
            present.map(|(t, value)| (*t, if value.is_nan() { f64::NAN } else { *value })).unzip();
        Self { series, times: times.into(), floats: floats.into(), histograms: vec![] }
    }

    fn filtered(mut self, filter: Option<ValueFilter>) -> Self {
        let Some(filter) = filter else { return self };
        let Some(mut kept) = self.floats.iter().position(|value| !filter.passes(*value)) else {
            return self;
        };
        let (times, floats) = (self.times.to_mut(), self.floats.to_mut());
        // Without a branch, which would often be mispredicted.
        let rest = kept..floats.len();
        for i in rest {
            let (t, value) = (times[i], floats[i]);
            (times[kept], floats[kept]) = (t, value);
            kept += usize::from(filter.passes(value));
        }
        times.truncate(kept);
        floats.truncate(kept);
        self
    }

    fn of_histograms(series: u32, all: Vec<(TimestampMs, Histogram)>) -> Self {
        let (times, histograms): (Vec<TimestampMs>, Vec<Histogram>) =
            all.into_iter().filter(|(_, value)| !value.is_stale()).unzip();
        Self { series, times: times.into(), floats: Cow::default(), histograms }
    }
}

fn batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

fn label_batch(layout: &RowLayout, series: &[Labels]) -> Result<RecordBatch> {
    let names = layout.labels.0.iter().filter_map(|(_, content)| content.label());
    let mut builders: Vec<_> =
        names.map(|name| (name, StringViewBuilder::with_capacity(series.len()))).collect();
    for labels in series {
        // Both are sorted by name.
        let mut labels = labels.iter().peekable();
        for (name, builder) in &mut builders {
            while labels.next_if(|(own, _)| *own < *name).is_some() {}
            builder.append_option(labels.next_if(|(own, _)| *own == *name).map(|(_, value)| value));
        }
    }
    let columns = builders.iter_mut().map(|(_, builder)| Arc::new(builder.finish()) as ArrayRef);
    batch(&layout.label_schema, columns.collect(), series.len())
}

/// Cuts samples before each multiple of `interval_ms`, unless that is 0.
fn runs<'a>(samples: &'a [Samples<'_>], interval_ms: i64) -> Vec<Run<'a>> {
    let mut runs = vec![];
    for Samples { series, times, floats, .. } in samples {
        let mut start = 0;
        while let Some(&first_ms) = times.get(start) {
            let end = match first_ms.checked_rem(interval_ms) {
                None => times.len(),
                // SQL's functions do not all round down before 1970.
                Some(_) if first_ms < 0 => start + 1,
                Some(past_ms) => {
                    let last_ms = first_ms.saturating_add(interval_ms - past_ms - 1);
                    start + times[start..].iter().take_while(|t| **t <= last_ms).count()
                }
            };
            let floats = floats.get(start..end).unwrap_or_default();
            runs.push(Run { series: *series, times: &times[start..end], floats });
            start = end;
        }
    }
    runs
}

fn times(times: Vec<TimestampMs>) -> ArrayRef {
    Arc::new(TimestampMillisecondArray::from(times).with_timezone(TIME_ZONE))
}

fn values(runs: &[Run<'_>], rows: usize) -> ArrayRef {
    let mut builder = Float64Builder::with_capacity(rows);
    for run in runs {
        match run.floats {
            [] => builder.append_nulls(run.times.len()),
            floats => builder.append_slice(floats),
        }
    }
    Arc::new(builder.finish())
}

fn counts(counts: impl Iterator<Item = usize>) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values(
        counts.map(|count| i64::try_from(count).unwrap_or(i64::MAX)),
    ))
}

fn reduced(runs: &[Run<'_>], reduce: impl Fn(&[f64]) -> f64) -> ArrayRef {
    let values = runs.iter().map(|run| (!run.floats.is_empty()).then(|| reduce(run.floats)));
    Arc::new(values.collect::<Float64Array>())
}

/// Several partial sums, so that no addition waits for the previous one.
fn sum(floats: &[f64]) -> f64 {
    let ((chunks, rest), mut sums) = (floats.as_chunks::<8>(), [0.0_f64; 8]);
    for chunk in chunks {
        sums.iter_mut().zip(chunk).for_each(|(sum, value)| *sum += value);
    }
    sums.iter().chain(rest).sum()
}

/// The minimum or maximum in the order of [`f64::total_cmp`], which DataFusion uses.
fn extreme(floats: &[f64], choose: impl Fn(i64, i64) -> i64) -> f64 {
    // Its own inverse.
    let ordered = |bits: i64| bits ^ ((bits >> 63) & i64::MAX);
    let chosen = floats.iter().map(|value| ordered(value.to_bits().cast_signed())).reduce(choose);
    f64::from_bits(ordered(chosen.unwrap_or_default()).cast_unsigned())
}

fn histograms(samples: &[Samples<'_>], memory: &MemoryReservation) -> Result<ArrayRef> {
    // The text is several times larger than the tile, so it is charged while it grows.
    let growing = memory.new_empty();
    let mut builder =
        StringViewBuilder::with_capacity(samples.iter().map(|it| it.times.len()).sum());
    for Samples { floats, histograms, .. } in samples {
        floats.iter().for_each(|_| builder.append_null());
        for text in histograms.iter().map(histogram_json) {
            growing.try_grow(text.len())?;
            builder.append_value(text);
        }
    }
    Ok(Arc::new(builder.finish()))
}

/// The structure of the query API, but with numbers in quotes only if they are not finite.
fn histogram_json(histogram: &Histogram) -> String {
    let number = |value: f64| {
        let quote = if value.is_finite() { "" } else { "\"" };
        format!("{quote}{}{quote}", GoFloat(value))
    };
    let (count, sum) = (number(histogram.count), number(histogram.sum));
    let mut text = format!(r#"{{"count":{count},"sum":{sum},"buckets":["#);
    for (i, bucket) in histogram.buckets().filter(|bucket| bucket.count != 0.0).enumerate() {
        let rule = match (bucket.includes_lower, bucket.includes_upper) {
            (false, true) => 0,
            (true, false) => 1,
            (false, false) => 2,
            (true, true) => 3,
        };
        let [lower, upper, count] = [bucket.lower, bucket.upper, bucket.count].map(number);
        let comma = if i == 0 { "" } else { "," };
        _ = write!(text, "{comma}[{rule},{lower},{upper},{count}]");
    }
    text + "]}"
}

#[cfg(test)]
mod tests {
    use model::histogram::Side;
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn extremes_follow_the_total_order(mut floats in vec(proptest::num::f64::ANY, 1..20)) {
            let found = [extreme(&floats, i64::min), extreme(&floats, i64::max)];
            floats.sort_by(f64::total_cmp);
            let expected = [floats[0], floats[floats.len() - 1]];
            prop_assert_eq!(found.map(f64::to_bits), expected.map(f64::to_bits));
        }
    }

    #[test]
    fn a_histogram_is_json() {
        let positive = Side::consecutive(0, vec![2.0, 0.0, 3.5]);
        let histogram = Histogram { count: 5.5, sum: f64::NAN, positive, ..Histogram::default() };
        let expected = r#"{"count":5.5,"sum":"NaN","buckets":[[0,0.5,1,2],[0,2,4,3.5]]}"#;
        assert_eq!(histogram_json(&histogram), expected);
    }
}
