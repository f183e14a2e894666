//! A sampled response: one compressed `ReadResponse`, of which one series at a time is decoded.

use bytes::Bytes;
use model::Histogram;
use model::histogram::{BucketSpan, DeltaSide, HistogramError, IntegerHistogram, ResetHint, Side};
use proto::remote_write;
use proto::remote_write::histogram::{Count, ZeroCount};

use crate::part::next_element;
use crate::{Input, ReadResponseError, RemoteSeriesPart, invalid};

/// Snappy needs at least 3 bytes for 64.
const EXPANSION_MAX: usize = 22;

#[derive(Debug, Default)]
pub(crate) struct Sampled {
    /// The remaining results. `None` until the response is complete.
    results: Option<Bytes>,
    /// The rest of the current result.
    series: Bytes,
    results_started: usize,
}

impl Sampled {
    pub(crate) fn next(
        &mut self,
        input: &mut Input,
    ) -> Result<Option<RemoteSeriesPart>, ReadResponseError> {
        // The header has the decompressed size, so an oversized response is rejected before it is downloaded.
        let stated = snap::raw::decompress_len(&input.bytes).unwrap_or(0);
        if input.bytes.len().max(stated) > input.bytes_max {
            return Err(ReadResponseError::TooLarge(input.bytes_max));
        }
        if input.is_complete && self.results.is_none() {
            let compressed = std::mem::take(&mut input.bytes);
            if stated > decompressed_bytes(&compressed) {
                return Err(invalid(format!("the Snappy block is too short for {stated} bytes")));
            }
            let results = snap::raw::Decoder::new().decompress_vec(&compressed).map_err(invalid)?;
            self.results = Some(results.into());
        }
        let Some(results) = &mut self.results else { return Ok(None) };
        loop {
            if let Some(message) = next_element(&mut self.series)? {
                let query = self.results_started - 1;
                return Ok(Some(RemoteSeriesPart { query, message, is_chunked: false }));
            }
            let Some(series) = next_element(results)? else { return Ok(None) };
            self.series = series;
            self.results_started += 1;
        }
    }
}

/// The most that the beginning of a block can expand to.
pub(crate) fn decompressed_bytes(compressed: &[u8]) -> usize {
    snap::raw::decompress_len(compressed).unwrap_or(0).min(compressed.len() * EXPANSION_MAX)
}

pub(crate) fn histogram(message: remote_write::Histogram) -> Result<Histogram, HistogramError> {
    let remote_write::Histogram { schema, zero_threshold, sum, .. } = message;
    let hint = match message.reset_hint() {
        remote_write::histogram::ResetHint::Unknown => ResetHint::Unknown,
        remote_write::histogram::ResetHint::Yes => ResetHint::Reset,
        remote_write::histogram::ResetHint::No => ResetHint::NotReset,
        remote_write::histogram::ResetHint::Gauge => ResetHint::Gauge,
    };
    let (positive, negative) = (spans(&message.positive_spans), spans(&message.negative_spans));
    let custom_bounds = message.custom_values.into();
    let Some(Count::CountFloat(count)) = message.count else {
        let integer = IntegerHistogram {
            hint,
            schema,
            zero_threshold,
            sum,
            custom_bounds,
            count: if let Some(Count::CountInt(n)) = message.count { n } else { 0 },
            zero_count: if let Some(ZeroCount::ZeroCountInt(n)) = message.zero_count {
                n
            } else {
                0
            },
            positive: DeltaSide { spans: positive, deltas: message.positive_deltas },
            negative: DeltaSide { spans: negative, deltas: message.negative_deltas },
        };
        return integer.into_float();
    };
    let mut histogram = Histogram {
        hint,
        schema,
        zero_threshold,
        sum,
        custom_bounds,
        count,
        zero_count: if let Some(ZeroCount::ZeroCountFloat(n)) = message.zero_count {
            n
        } else {
            0.0
        },
        positive: Side { spans: positive, counts: message.positive_counts },
        negative: Side { spans: negative, counts: message.negative_counts },
    };
    histogram.fit_resolution()?;
    histogram.validate()?;
    Ok(histogram)
}

fn spans(spans: &[remote_write::BucketSpan]) -> Vec<BucketSpan> {
    spans.iter().map(|span| BucketSpan { offset: span.offset, length: span.length }).collect()
}
