//! The values of one row: numbers under one key, native histograms under another, as
//! `web/api/v1/json_codec.go` and `util/jsonutil/marshal.go` write them.

use std::ops::Range;

use model::{Histogram, TimestampMs};
use promql::grid::Grid;
use promql::row::RowRef;
use promql::tile::is_absent;

use super::number::{put_digits, put_float, put_timestamp};
use super::put_comma;
use crate::query::value::ResultRow;

/// More than the longest text between two values.
const STAMP_BYTES: usize = 32;

/// The instants of a grid as they stand between two values, `"],[1435781430.781,"`: written once for all series.
#[derive(Debug, Default)]
pub(super) struct GridTimestamps {
    texts: Vec<u8>,
    ends: Vec<usize>,
}

impl GridTimestamps {
    pub(super) fn of(grid: &Grid) -> Self {
        let texts = Vec::with_capacity(grid.steps * r#""],[1435781430.781,""#.len() + STAMP_BYTES);
        let mut stamps = Self { texts, ends: Vec::with_capacity(grid.steps) };
        for step in 0..grid.steps {
            stamps.texts.extend_from_slice(br#""],["#);
            put_timestamp(&mut stamps.texts, grid.at(step));
            stamps.texts.extend_from_slice(br#",""#);
            stamps.ends.push(stamps.texts.len());
        }
        stamps.texts.extend_from_slice(&[0; STAMP_BYTES]);
        stamps
    }

    /// The position of each step's text, from step `first`.
    fn ranges(&self, first: usize) -> impl Iterator<Item = Range<usize>> {
        let (before, ends) = self.ends.split_at(first);
        let mut start = before.last().copied().unwrap_or(0);
        ends.iter().map(move |end| std::mem::replace(&mut start, *end)..*end)
    }

    /// Appends one of them. A copy of a fixed size is four instructions instead of a call.
    #[inline]
    fn put(&self, out: &mut Vec<u8>, text: Range<usize>) {
        let end = out.len() + text.len();
        out.extend_from_slice(&self.texts[text.start..][..STAMP_BYTES]);
        out.truncate(end);
    }
}

/// Writes `[1435781430.781,"1"]`.
pub(super) fn put_point(out: &mut Vec<u8>, at_ms: TimestampMs, value: f64) {
    put_stamp(out, at_ms);
    put_float(out, value);
    out.push(b']');
}

/// Writes the keys of a row's values, each after a comma: `,"values":[[…],…],"histograms":[[…],…]`,
/// or one of `,"value":[…]` and `,"histogram":[…]` when the answer `is_list` not.
pub(super) fn put_points(
    out: &mut Vec<u8>,
    row: &ResultRow<'_>,
    stamps: &GridTimestamps,
    is_list: bool,
) {
    let (key, close): (&[u8], &[u8]) =
        if is_list { (br#","values":["#, b"]") } else { (br#","value":"#, b"") };
    let before = out.len();
    match row {
        ResultRow::Samples { timestamps_ms, values, .. } => {
            for (i, (at_ms, value)) in timestamps_ms.iter().zip(*values).enumerate() {
                out.extend_from_slice(if i == 0 { key } else { b"," });
                put_point(out, *at_ms, *value);
            }
        }
        ResultRow::Cells { numbers, .. } => put_cells(out, key, stamps, *numbers),
    }
    if out.len() > before {
        out.extend_from_slice(close);
    }
    put_histograms(out, row, is_list);
}

/// Writes `key` and the values, if there are any. Most of a large answer is written here, so each value takes only two
/// copies.
fn put_cells(out: &mut Vec<u8>, key: &[u8], stamps: &GridTimestamps, row: RowRef<'_>) {
    let mut present =
        stamps.ranges(row.first).zip(row.cells).filter(|(_, cell)| !is_absent(**cell));
    let Some((first, cell)) = present.next() else { return };
    out.extend_from_slice(key);
    let first = &stamps.texts[first];
    out.extend_from_slice(first.strip_prefix(br#""],"#).unwrap_or(first));
    let put_new = |out: &mut Vec<u8>, cell: f64| {
        let start = out.len();
        put_digits(out, cell);
        (cell.to_bits(), start..out.len())
    };
    let (mut bits, mut digits) = put_new(out, *cell);
    for (stamp, cell) in present {
        stamps.put(out, stamp);
        // Many series change rarely.
        if cell.to_bits() == bits {
            out.extend_from_within(digits.clone());
        } else {
            (bits, digits) = put_new(out, *cell);
        }
    }
    out.extend_from_slice(br#""]"#);
}

fn put_histograms(out: &mut Vec<u8>, row: &ResultRow<'_>, is_list: bool) {
    let points: Vec<(TimestampMs, &Histogram)> = match row {
        ResultRow::Samples { histograms, .. } => {
            histograms.iter().map(|(t, value)| (*t, value)).collect()
        }
        ResultRow::Cells { histograms, grid, .. } => {
            let at = |step: u32| grid.at(step as usize);
            histograms.iter().map(|histogram| (at(histogram.step), &*histogram.value)).collect()
        }
    };
    if points.is_empty() {
        return;
    }
    out.extend_from_slice(if is_list { br#","histograms":["# } else { br#","histogram":"# });
    for (i, (at_ms, histogram)) in points.into_iter().enumerate() {
        put_comma(out, i);
        put_stamp(out, at_ms);
        put_histogram(out, histogram);
        out.push(b']');
    }
    if is_list {
        out.push(b']');
    }
}

fn put_stamp(out: &mut Vec<u8>, at_ms: TimestampMs) {
    out.push(b'[');
    put_timestamp(out, at_ms);
    out.push(b',');
}

/// Writes `{"count":"3","sum":"4.5","buckets":[[0,"1","2","3"]]}`; empty buckets are left out. The
/// first number of a bucket says which bounds count: 0 the upper one, 1 the lower one, 2 neither,
/// 3 both.
fn put_histogram(out: &mut Vec<u8>, histogram: &Histogram) {
    out.extend_from_slice(br#"{"count":"#);
    put_float(out, histogram.count);
    out.extend_from_slice(br#","sum":"#);
    put_float(out, histogram.sum);
    let mut is_first = true;
    for bucket in histogram.buckets().filter(|bucket| bucket.count != 0.0) {
        out.extend_from_slice(if is_first { br#","buckets":[["# } else { b",[" });
        is_first = false;
        out.push(match (bucket.includes_lower, bucket.includes_upper) {
            (false, true) => b'0',
            (true, false) => b'1',
            (false, false) => b'2',
            (true, true) => b'3',
        });
        for number in [bucket.lower, bucket.upper, bucket.count] {
            out.push(b',');
            put_float(out, number);
        }
        out.push(b']');
    }
    out.extend_from_slice(if is_first { b"}" } else { b"]}" });
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::histogram::Side;
    use promql::row::StepHistogram;
    use promql::tile::ABSENT;

    use super::*;

    fn histogram() -> Histogram {
        Histogram {
            count: 6.5,
            sum: 0.5,
            zero_threshold: 0.25,
            zero_count: 1.0,
            positive: Side::consecutive(0, vec![2.0, 0.0, 3.5]),
            ..Histogram::default()
        }
    }

    #[test]
    fn numbers_and_histograms_have_keys_of_their_own() {
        let grid = Grid { start_ms: 1_000, step_ms: 500, steps: 2 };
        let put = |row: &ResultRow<'_>, is_list| {
            let mut out = vec![];
            put_points(&mut out, row, &GridTimestamps::of(&grid), is_list);
            String::from_utf8(out).unwrap()
        };
        let histograms = vec![StepHistogram { step: 1, value: Arc::new(histogram()) }];
        let text = r#"{"count":"6.5","sum":"0.5","buckets":[[3,"-0.25","0.25","1"],[0,"0.5","1","2"],[0,"2","4","3.5"]]}"#;
        let row = ResultRow::Cells {
            grid,
            numbers: RowRef::of_numbers(0, &[2.0, ABSENT]),
            histograms: histograms.clone(),
        };
        let expected = format!(r#","values":[[1,"2"]],"histograms":[[1.500,{text}]]"#);
        assert_eq!(put(&row, true), expected);
        let row = ResultRow::Cells { grid, numbers: RowRef::of_numbers(1, &[ABSENT]), histograms };
        assert_eq!(put(&row, false), format!(r#","histogram":[1.500,{text}]"#));
        let row = ResultRow::Samples {
            timestamps_ms: &[1_000, 2_000],
            values: &[1.0, f64::NAN],
            histograms: vec![(3_000, Histogram::default())],
        };
        assert_eq!(
            put(&row, true),
            r#","values":[[1,"1"],[2,"NaN"]],"histograms":[[3,{"count":"0","sum":"0"}]]"#
        );
    }
}
