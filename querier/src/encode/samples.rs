//! Stored samples in the two formats of remote read: messages with samples, and frames with chunks like those of
//! Prometheus' own storage.
//!
//! ```text
//!  ReadResponse          one QueryResult a query ─► one TimeSeries a series
//!  ChunkedReadResponse…  length uvarint │ crc32c u32, big endian │ message: some chunks of one series
//! ```

use model::chunk::prometheus::{EncodedChunk, Encoding, encode_series};
use model::histogram::{IntegerHistogram, Side};
use model::{Histogram, Labels, TimestampMs};
use prost::Message;
use proto::remote_read::{Chunk, ChunkedReadResponse, ChunkedSeries, chunk};
use proto::remote_write::histogram::{Count, ResetHint, ZeroCount};
use proto::remote_write::{BucketSpan, Label, Sample, TimeSeries};

use crate::query::value::ResultRow;

/// A frame ends after so many bytes of chunks: Prometheus' default. Readers accept 50 times as much.
const FRAME_BYTES: usize = 1 << 20;

/// The tag of a field with number 1 whose value stands behind its length.
const FIRST_FIELD: u8 = 0x0a;

/// Writes one message of the list that is the first field of the message around it: a series of a
/// `QueryResult`, and such a result of a `ReadResponse`.
pub(crate) fn put_element(out: &mut Vec<u8>, encoded: &[u8]) {
    out.push(FIRST_FIELD);
    put_length(out, encoded.len());
    out.extend_from_slice(encoded);
}

/// Writes a series with its samples as an element of a `QueryResult`.
pub(crate) fn put_series(out: &mut Vec<u8>, labels: &Labels, row: &ResultRow<'_>) {
    let ResultRow::Samples { timestamps_ms, values, histograms } = row else { return };
    let samples = timestamps_ms.iter().zip(*values);
    let series = TimeSeries {
        labels: pairs(labels),
        samples: samples.map(|(t, value)| Sample { timestamp: *t, value: *value }).collect(),
        histograms: native(histograms),
        exemplars: vec![],
    };
    put_element(out, &series.encode_to_vec());
}

/// Writes a series as frames; each has as many chunks as fit.
pub(crate) fn put_frames(
    out: &mut Vec<u8>,
    query_index: i64,
    labels: &Labels,
    row: &ResultRow<'_>,
) {
    let ResultRow::Samples { timestamps_ms, values, histograms } = row else { return };
    let mut chunks = encode_series(timestamps_ms, values, histograms).into_iter().peekable();
    while chunks.peek().is_some() {
        let mut bytes = 0;
        let mut frame = vec![];
        while let Some(chunk) = chunks.next_if(|_| bytes < FRAME_BYTES) {
            bytes += chunk.bytes.len();
            frame.push(message(chunk));
        }
        let series = ChunkedSeries { labels: pairs(labels), chunks: frame };
        let response = ChunkedReadResponse { chunked_series: vec![series], query_index };
        let response = response.encode_to_vec();
        put_length(out, response.len());
        out.extend_from_slice(&crc32c::crc32c(&response).to_be_bytes());
        out.extend_from_slice(&response);
    }
}

fn put_length(out: &mut Vec<u8>, len: usize) {
    prost::encode_length_delimiter(len, out).expect("a vector takes whatever is written to it");
}

fn pairs(labels: &Labels) -> Vec<Label> {
    let label = |(name, value): (&str, &str)| Label { name: name.into(), value: value.into() };
    labels.iter().map(label).collect()
}

fn message(chunk: EncodedChunk) -> Chunk {
    let encoding = match chunk.encoding {
        Encoding::Xor => chunk::Encoding::Xor,
        Encoding::Histogram => chunk::Encoding::Histogram,
        Encoding::FloatHistogram => chunk::Encoding::FloatHistogram,
    };
    Chunk {
        min_time_ms: chunk.first_ms,
        max_time_ms: chunk.last_ms,
        r#type: encoding.into(),
        data: chunk.bytes,
    }
}

/// The histograms of a series: with integer counts if all have these, as Prometheus would have stored them.
fn native(histograms: &[(TimestampMs, Histogram)]) -> Vec<proto::remote_write::Histogram> {
    let integers = histograms.iter().map(|(_, histogram)| histogram.to_integer());
    let integers: Option<Vec<IntegerHistogram>> = integers.collect();
    let mut native: Vec<_> = histograms.iter().map(|(t, it)| with_float_counts(*t, it)).collect();
    for (native, integer) in native.iter_mut().zip(integers.into_iter().flatten()) {
        native.count = Some(Count::CountInt(integer.count));
        native.zero_count = Some(ZeroCount::ZeroCountInt(integer.zero_count));
        (native.negative_counts, native.positive_counts) = (vec![], vec![]);
        native.negative_deltas = integer.negative.deltas;
        native.positive_deltas = integer.positive.deltas;
    }
    native
}

fn with_float_counts(timestamp: TimestampMs, it: &Histogram) -> proto::remote_write::Histogram {
    proto::remote_write::Histogram {
        count: Some(Count::CountFloat(it.count)),
        sum: it.sum,
        schema: it.schema,
        zero_threshold: it.zero_threshold,
        zero_count: Some(ZeroCount::ZeroCountFloat(it.zero_count)),
        negative_spans: spans(&it.negative),
        negative_counts: it.negative.counts.clone(),
        positive_spans: spans(&it.positive),
        positive_counts: it.positive.counts.clone(),
        reset_hint: hint(it).into(),
        timestamp,
        custom_values: it.custom_bounds.to_vec(),
        ..Default::default()
    }
}

fn spans(side: &Side) -> Vec<BucketSpan> {
    side.spans.iter().map(|span| BucketSpan { offset: span.offset, length: span.length }).collect()
}

const fn hint(histogram: &Histogram) -> ResetHint {
    match histogram.hint {
        model::histogram::ResetHint::Unknown => ResetHint::Unknown,
        model::histogram::ResetHint::Reset => ResetHint::Yes,
        model::histogram::ResetHint::NotReset => ResetHint::No,
        model::histogram::ResetHint::Gauge => ResetHint::Gauge,
    }
}

#[cfg(test)]
mod tests;
