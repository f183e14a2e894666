//! The page layouts of float rollups.
//!
//! The series of a test fill less than one page. Padding series, which no query selects, move them onto a page boundary.

use std::ops::Range;

use ::archive::raw::{ColumnEncodings, DayBuffer, DaySamples, DetailedRollups, Table};
use arrow_array::RecordBatch;
use arrow_schema::Field;
use model::{Labels, TimeRange, TimestampMs};

use crate::testing::labels;

/// The Parquet library checks the size of a page after this many rows. Longer series would shift these checks.
const PADDING_SERIES_ROWS: usize = 1_024;

/// Float rollups as version 0.4.0 wrote them: only the size of their pages differs.
#[derive(Debug)]
pub(super) struct OldRollups;

impl Table for OldRollups {
    type Value = <DetailedRollups as Table>::Value;
    type Builder = <DetailedRollups as Table>::Builder;
    type Arrays = <DetailedRollups as Table>::Arrays;

    const ENCODINGS: ColumnEncodings =
        ColumnEncodings { page_rows: 14_336, ..DetailedRollups::ENCODINGS };
    const IS_ROW_A_VALUE: bool = DetailedRollups::IS_ROW_A_VALUE;
    const BATCH_ROWS: usize = DetailedRollups::BATCH_ROWS;

    fn fields() -> Vec<Field> {
        DetailedRollups::fields()
    }

    fn check(samples: DaySamples<'_, Self::Value>) -> Result<(), &'static str> {
        DetailedRollups::check(samples)
    }

    fn samples(values: &[Self::Value]) -> u64 {
        DetailedRollups::samples(values)
    }

    fn arrays(batch: &RecordBatch) -> Result<Self::Arrays, &'static str> {
        DetailedRollups::arrays(batch)
    }

    fn read(
        arrays: &Self::Arrays,
        rows: Range<usize>,
        range: TimeRange,
        samples: &mut DayBuffer<Self::Value>,
    ) -> Option<()> {
        DetailedRollups::read(arrays, rows, range, samples)
    }
}

/// Series that sort first and have `rows` rollups in total, one for each millisecond from `start_ms` on.
pub(super) fn padding<V>(
    rows: usize,
    start_ms: TimestampMs,
    rollup: impl Fn(&Labels, TimestampMs) -> V,
) -> Vec<(Labels, DayBuffer<V>)> {
    let series = |first_row: usize| {
        let instance = format!("{first_row:05}");
        let labels = labels(&[("__name__", "a_padding"), ("instance", &instance)]);
        let count = PADDING_SERIES_ROWS.min(rows - first_row);
        let timestamps_ms: Vec<_> = (start_ms..).take(count).collect();
        let values = timestamps_ms.iter().map(|t| rollup(&labels, *t)).collect();
        (labels, DayBuffer { timestamps_ms, values, starts_ms: vec![] })
    };
    (0..rows).step_by(PADDING_SERIES_ROWS).map(series).collect()
}
