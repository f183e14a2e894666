//! Encodes the oracle's series as remote-write requests, before compression.

use model::histogram::{Histogram, ResetHint};
use promql_oracle::{Point, SampleValue, Series};

use crate::snappy::put_varint;

/// Version 1.0, for Prometheus 2.42. The series must have only floats without start timestamps.
pub(crate) fn v1(series: &[Series]) -> Vec<u8> {
    let mut request = Vec::new();
    for series in series {
        let mut timeseries = Vec::new();
        for (name, value) in series.labels.iter() {
            let mut label = Vec::new();
            put_bytes(&mut label, 1, name.as_bytes());
            put_bytes(&mut label, 2, value.as_bytes());
            put_bytes(&mut timeseries, 1, &label);
        }
        assert!(series.points.iter().all(fits_v1), "{} needs version 2.0", series.labels);
        put_points(&mut timeseries, &series.points);
        put_bytes(&mut request, 1, &timeseries);
    }
    request
}

/// Whether [`v1`] can encode it.
pub(crate) const fn fits_v1(point: &Point) -> bool {
    point.value.float().is_some() && point.start_ms == 0
}

/// Version 2.0, with histograms and start timestamps.
pub(crate) fn v2(series: &[Series]) -> Vec<u8> {
    let (mut symbols, mut count, mut messages) = (Vec::new(), 1, Vec::new());
    put_bytes(&mut symbols, 4, b"");
    for series in series {
        let mut refs = Vec::new();
        for text in series.labels.iter().flat_map(|(name, value)| [name, value]) {
            put_bytes(&mut symbols, 4, text.as_bytes());
            put_varint(&mut refs, count);
            count += 1;
        }
        // One message has either floats or histograms.
        for points in
            series.points.chunk_by(|a, b| a.value.float().is_some() == b.value.float().is_some())
        {
            let mut timeseries = Vec::new();
            put_bytes(&mut timeseries, 1, &refs);
            put_points(&mut timeseries, points);
            put_bytes(&mut messages, 5, &timeseries);
        }
    }
    [symbols, messages].concat()
}

fn put_points(out: &mut Vec<u8>, points: &[Point]) {
    let mut message = Vec::new();
    for point in points {
        message.clear();
        let (field, timestamp_field, start_field) = match &point.value {
            SampleValue::Float(value) => {
                put_double(&mut message, 1, *value);
                (2, 2, 3)
            }
            SampleValue::Histogram(histogram) => {
                put_histogram(&mut message, &Histogram::from(&**histogram));
                (3, 15, 17)
            }
        };
        put_integer(&mut message, timestamp_field, point.timestamp_ms);
        put_integer(&mut message, start_field, point.start_ms);
        put_bytes(out, field, &message);
    }
}

fn put_histogram(out: &mut Vec<u8>, histogram: &Histogram) {
    let zigzag = |n: i32| (i64::from(n) << 1) ^ (i64::from(n) >> 63);
    let packed = |values: &[f64]| values.iter().flat_map(|it| it.to_le_bytes()).collect::<Vec<_>>();
    put_double(out, 2, histogram.count);
    put_double(out, 3, histogram.sum);
    put_integer(out, 4, zigzag(histogram.schema));
    put_double(out, 5, histogram.zero_threshold);
    put_double(out, 7, histogram.zero_count);
    for (spans_field, counts_field, side) in
        [(8, 10, &histogram.negative), (11, 13, &histogram.positive)]
    {
        for span in &side.spans {
            let mut message = Vec::new();
            put_integer(&mut message, 1, zigzag(span.offset));
            put_integer(&mut message, 2, span.length.into());
            put_bytes(out, spans_field, &message);
        }
        put_bytes(out, counts_field, &packed(&side.counts));
    }
    let hint = match histogram.hint {
        ResetHint::Unknown => 0,
        ResetHint::Reset => 1,
        ResetHint::NotReset => 2,
        ResetHint::Gauge => 3,
    };
    put_integer(out, 14, hint);
    put_bytes(out, 16, &packed(&histogram.custom_bounds));
}

pub(crate) fn put_integer(out: &mut Vec<u8>, field: u64, value: i64) {
    if value != 0 {
        put_varint(out, field << 3);
        put_varint(out, value.cast_unsigned());
    }
}

pub(crate) fn put_double(out: &mut Vec<u8>, field: u64, value: f64) {
    put_varint(out, (field << 3) | 1);
    out.extend_from_slice(&value.to_le_bytes());
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put_varint(out, (field << 3) | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
