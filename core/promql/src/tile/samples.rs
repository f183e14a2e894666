//! Samples tiles: the samples of whole series, for answers that show them as they are.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, Int64Type};
use arrow_array::{
    Array, ArrayRef, BinaryArray, Float64Array, Int64Array, ListArray, RecordBatch, UInt32Array,
};
use arrow_buffer::{OffsetBuffer, ScalarBuffer};
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use model::{Histogram, TimestampMs};

use super::histogram::{decode, encode_all};
use super::{TILE_CELLS, TILE_ROWS_MAX, list_size, malformed, series_column};
use crate::op::OpError;
use crate::source::SeriesSamples;

/// This many native histograms take about as much memory as [`TILE_CELLS`] floats.
const TILE_HISTOGRAMS: usize = 4_096;

/// Gathers the samples of whole series until a tile is full.
#[derive(Debug, Default)]
pub struct SamplesBuilder {
    series: Vec<u32>,
    ends: Vec<i32>,
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    /// As long as the values if the tile has start timestamps.
    starts_ms: Vec<TimestampMs>,
    has_starts: bool,
    histograms: HistogramLists,
}

/// The native histograms of the same series.
#[derive(Debug, Default)]
struct HistogramLists {
    ends: Vec<i32>,
    timestamps_ms: Vec<TimestampMs>,
    starts_ms: Vec<TimestampMs>,
    values: Vec<Arc<Histogram>>,
}

/// Which columns a samples tile has beyond series, times and numbers.
#[derive(Debug, Clone, Copy)]
pub(super) struct SamplesColumns {
    pub(super) has_starts: bool,
    pub(super) has_histograms: bool,
}

/// Reads a samples tile.
#[derive(Debug, Clone)]
pub struct SamplesView<'a> {
    series: &'a [u32],
    ends: &'a [i32],
    timestamps_ms: &'a [TimestampMs],
    values: &'a [f64],
    /// Empty if the tile has none.
    starts_ms: &'a [TimestampMs],
    histograms: Option<HistogramListsView<'a>>,
}

#[derive(Debug, Clone)]
struct HistogramListsView<'a> {
    ends: &'a [i32],
    timestamps_ms: &'a [TimestampMs],
    starts_ms: &'a [TimestampMs],
    values: &'a BinaryArray,
}

impl SamplesBuilder {
    /// A builder of tiles that say since when samples have been counted, if `has_starts`.
    #[must_use]
    pub fn new(has_starts: bool) -> Self {
        Self { has_starts, ..Self::default() }
    }

    /// Whether there is no series yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Whether the tile should be taken before the next series.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.values.len() >= TILE_CELLS
            || self.histograms.values.len() >= TILE_HISTOGRAMS
            || self.series.len() >= TILE_ROWS_MAX
    }

    /// Appends one series.
    pub fn push(&mut self, series: u32, samples: SeriesSamples<'_>) {
        let SeriesSamples { timestamps_ms, values, starts_ms, histograms, .. } = samples;
        self.series.push(series);
        self.timestamps_ms.extend_from_slice(timestamps_ms);
        self.values.extend_from_slice(values);
        self.ends.push(list_size(self.values.len()));
        let lists = &mut self.histograms;
        lists.timestamps_ms.extend_from_slice(histograms.timestamps_ms);
        lists.values.extend_from_slice(histograms.values);
        lists.ends.push(list_size(lists.values.len()));
        if self.has_starts {
            // Where nothing is known, there is nothing, or less than there are samples.
            self.starts_ms.extend_from_slice(starts_ms);
            self.starts_ms.resize(self.values.len(), 0);
            lists.starts_ms.extend_from_slice(histograms.starts_ms);
            lists.starts_ms.resize(lists.values.len(), 0);
        }
    }

    /// The gathered series as a tile; the builder is empty afterwards.
    ///
    /// # Errors
    /// When Arrow refuses the columns, which would be a bug.
    pub fn take(&mut self) -> Result<RecordBatch, OpError> {
        let next = Self::new(self.has_starts);
        let Self { series, ends, timestamps_ms, values, starts_ms, has_starts, histograms } =
            std::mem::replace(self, next);
        let mut columns: Vec<ArrayRef> = vec![Arc::new(UInt32Array::from(series))];
        let mut add = |ends: &OffsetBuffer<i32>, values: ArrayRef| {
            let list = ListArray::try_new(item(values.data_type()), ends.clone(), values, None);
            columns.push(Arc::new(list.map_err(|e| malformed(&e))?));
            Ok::<_, OpError>(())
        };
        let ends = offsets(ends);
        add(&ends, Arc::new(Int64Array::from(timestamps_ms)))?;
        add(&ends, Arc::new(Float64Array::from(values)))?;
        if has_starts {
            add(&ends, Arc::new(Int64Array::from(starts_ms)))?;
        }
        let has_histograms = !histograms.values.is_empty();
        if has_histograms {
            let ends = offsets(histograms.ends);
            add(&ends, Arc::new(Int64Array::from(histograms.timestamps_ms)))?;
            if has_starts {
                add(&ends, Arc::new(Int64Array::from(histograms.starts_ms)))?;
            }
            add(&ends, Arc::new(encode_all(histograms.values.iter().map(|value| &**value))))?;
        }
        RecordBatch::try_new(schema(SamplesColumns { has_starts, has_histograms }), columns)
            .map_err(|e| malformed(&e))
    }
}

impl<'a> SamplesView<'a> {
    /// Reads a samples tile.
    ///
    /// # Errors
    /// When the columns are not those of a samples tile.
    pub fn new(tile: &'a RecordBatch) -> Result<Self, OpError> {
        let wrong = || malformed(&"not a samples tile");
        let (has_starts, has_histograms) = match tile.num_columns() {
            3 => (false, false),
            4 => (true, false),
            5 => (false, true),
            7 => (true, true),
            _ => return Err(wrong()),
        };
        let histograms = match has_histograms {
            false => None,
            true => {
                let columns = &tile.columns()[if has_starts { 4 } else { 3 }..];
                Some(HistogramListsView::new(columns).ok_or_else(wrong)?)
            }
        };
        let t = tile.column(1).as_list_opt::<i32>().ok_or_else(wrong)?;
        let v = tile.column(2).as_list_opt::<i32>().ok_or_else(wrong)?;
        let timestamps = t.values().as_primitive_opt::<Int64Type>().ok_or_else(wrong)?;
        let values = v.values().as_primitive_opt::<Float64Type>().ok_or_else(wrong)?;
        let ends: &[i32] = t.offsets();
        if ends != &v.offsets()[..] || timestamps.len() != values.len() {
            return Err(wrong());
        }
        let starts_ms = match has_starts {
            false => &[][..],
            true => starts_of(tile.column(3), ends).ok_or_else(wrong)?,
        };
        Ok(Self {
            series: series_column(tile)?,
            ends,
            timestamps_ms: timestamps.values(),
            values: values.values(),
            starts_ms,
            histograms,
        })
    }

    /// The number of series.
    #[must_use]
    pub fn len(&self) -> usize {
        self.series.len()
    }

    /// Whether there is no series.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// The roster index of each series.
    #[must_use]
    pub fn series(&self) -> &'a [u32] {
        self.series
    }

    /// The samples of the `i`-th series.
    #[must_use]
    pub fn samples(&self, i: usize) -> (&'a [TimestampMs], &'a [f64]) {
        let range = range_of(self.ends, i);
        (&self.timestamps_ms[range.clone()], &self.values[range])
    }

    /// Since when the samples of the `i`-th series have been counted, 0 where that is not known; empty if the tile does
    /// not say it.
    #[must_use]
    pub fn starts(&self, i: usize) -> &'a [TimestampMs] {
        self.starts_ms.get(range_of(self.ends, i)).unwrap_or_default()
    }

    /// The same for its native histograms.
    #[must_use]
    pub fn histogram_starts(&self, i: usize) -> &'a [TimestampMs] {
        let lists = self.histograms.as_ref();
        lists.map_or(&[], |lists| lists.starts_ms.get(range_of(lists.ends, i)).unwrap_or_default())
    }

    /// When they were taken.
    #[must_use]
    pub fn histogram_times(&self, i: usize) -> &'a [TimestampMs] {
        self.histograms.as_ref().map_or(&[], |lists| &lists.timestamps_ms[range_of(lists.ends, i)])
    }

    /// The native histograms of the `i`-th series with their times.
    ///
    /// # Errors
    /// When one is damaged.
    pub fn histograms(&self, i: usize) -> Result<Vec<(TimestampMs, Histogram)>, OpError> {
        let Some(lists) = &self.histograms else { return Ok(vec![]) };
        let of = |place| Ok((lists.timestamps_ms[place], decode(lists.values.value(place))?));
        range_of(lists.ends, i).map(of).collect()
    }
}

impl<'a> HistogramListsView<'a> {
    fn new(columns: &'a [ArrayRef]) -> Option<Self> {
        let (t, starts, h) = match columns {
            [t, h] => (t, None, h),
            [t, starts, h] => (t, Some(starts), h),
            _ => return None,
        };
        let (t, h) = (t.as_list_opt::<i32>()?, h.as_list_opt::<i32>()?);
        let timestamps = t.values().as_primitive_opt::<Int64Type>()?;
        let values = h.values().as_binary_opt::<i32>()?;
        let agrees = t.offsets()[..] == h.offsets()[..] && timestamps.len() == values.len();
        let starts_ms = match starts {
            None => &[][..],
            Some(starts) => starts_of(starts, t.offsets())?,
        };
        let (ends, timestamps_ms) = (t.offsets(), timestamps.values());
        agrees.then_some(Self { ends, timestamps_ms, starts_ms, values })
    }
}

/// The columns of a samples tile; those from `ht` on are there when it has native histograms.
pub(super) fn schema(SamplesColumns { has_starts, has_histograms }: SamplesColumns) -> SchemaRef {
    let list = |name, of| Field::new(name, DataType::List(item(&of)), false);
    let starts = |name| has_starts.then(|| list(name, DataType::Int64));
    let mut fields = vec![
        Field::new("series", DataType::UInt32, false),
        list("t", DataType::Int64),
        list("v", DataType::Float64),
    ];
    fields.extend(starts("s"));
    if has_histograms {
        fields.push(list("ht", DataType::Int64));
        fields.extend(starts("hs"));
        fields.push(list("h", DataType::Binary));
    }
    Arc::new(Schema::new(fields))
}

/// The start timestamps of a column, which must have as many as the lists that end there.
fn starts_of<'a>(column: &'a ArrayRef, ends: &[i32]) -> Option<&'a [TimestampMs]> {
    let lists = column.as_list_opt::<i32>().filter(|lists| lists.offsets()[..] == *ends)?;
    Some(lists.values().as_primitive_opt::<Int64Type>()?.values())
}

fn item(of: &DataType) -> Arc<Field> {
    Arc::new(Field::new("item", of.clone(), false))
}

fn offsets(ends: Vec<i32>) -> OffsetBuffer<i32> {
    let offsets: Vec<i32> = std::iter::once(0).chain(ends).collect();
    OffsetBuffer::new(ScalarBuffer::from(offsets))
}

fn range_of(ends: &[i32], i: usize) -> std::ops::Range<usize> {
    // Arrow has checked that offsets are not negative and ascend.
    let at = |i: usize| usize::try_from(ends[i]).unwrap_or(0);
    at(i)..at(i + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::HistogramSamples;

    #[test]
    fn samples_come_back() {
        let values = [Arc::new(Histogram { sum: 4.0, ..Histogram::default() })];
        let histograms =
            HistogramSamples { timestamps_ms: &[40], starts_ms: &[39], values: &values };
        let numbers = |timestamps_ms, values| SeriesSamples {
            timestamps_ms,
            values,
            ..SeriesSamples::default()
        };
        for (has_starts, has_histograms) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut builder = SamplesBuilder::new(has_starts);
            builder
                .push(3, SeriesSamples { starts_ms: &[9, 9], ..numbers(&[10, 20], &[1.0, 2.0]) });
            builder.push(5, numbers(&[], &[]));
            let last = numbers(&[30], &[3.0]);
            let histograms = if has_histograms { histograms } else { HistogramSamples::default() };
            builder.push(6, SeriesSamples { histograms, ..last });
            let tile = builder.take().unwrap();
            let view = SamplesView::new(&tile).unwrap();
            assert_eq!(view.series(), [3, 5, 6]);
            assert_eq!(view.samples(0), (&[10, 20][..], &[1.0, 2.0][..]));
            assert_eq!(view.samples(1), (&[][..], &[][..]));
            assert_eq!(view.samples(2), (&[30][..], &[3.0][..]));
            assert!(view.histograms(0).unwrap().is_empty());
            assert_eq!(view.histogram_times(2), &[40][..usize::from(has_histograms)]);
            let expected = [(40, (*values[0]).clone())];
            assert_eq!(view.histograms(2).unwrap(), expected[..usize::from(has_histograms)]);
            let starts = [view.starts(0), view.starts(2), view.histogram_starts(2)];
            let known = has_starts && has_histograms;
            let expected = [&[9, 9][..], &[0], &[39][..usize::from(known)]];
            let nothing: [&[TimestampMs]; 3] = [&[]; 3];
            assert_eq!(starts, if has_starts { expected } else { nothing });
            assert_eq!(super::super::has_histograms(&tile), has_histograms);
        }
    }
}
