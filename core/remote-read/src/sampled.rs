//! A sampled response: one compressed `ReadResponse`, of which one series at a time is decoded.

use bytes::Bytes;
use model::Histogram;
use model::histogram::{BucketSpan, DeltaSide, HistogramError, IntegerHistogram, ResetHint, Side};
use prost::Message;
use proto::remote_write::histogram::{Count, ZeroCount};
use proto::remote_write::{self, TimeSeries};
use tsdb::ChunkSamples;

use crate::{Input, ReadResponseError, RemoteSeries, invalid, labels};

/// A `ReadResponse` or a `QueryResult` whose elements are still encoded.
#[derive(Message)]
struct List {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    elements: Vec<Bytes>,
}

#[derive(Debug, Default)]
pub(crate) struct Sampled {
    /// Each with the index of its query. `None` until the response is complete.
    series: Option<std::vec::IntoIter<(usize, Bytes)>>,
}

impl Sampled {
    pub(crate) fn next(
        &mut self,
        input: &mut Input,
    ) -> Result<Option<RemoteSeries>, ReadResponseError> {
        // The header has the decompressed size, so an oversized response is rejected before it is downloaded.
        let decompressed = snap::raw::decompress_len(&input.bytes).unwrap_or(0);
        if input.bytes.len().max(decompressed) > input.bytes_max {
            return Err(ReadResponseError::TooLarge(input.bytes_max));
        }
        if input.is_complete && self.series.is_none() {
            self.series = Some(split(&std::mem::take(&mut input.bytes))?.into_iter());
        }
        let next = self.series.as_mut().and_then(Iterator::next);
        next.map(|(query, encoded)| decode(query, encoded)).transpose()
    }
}

fn split(compressed: &[u8]) -> Result<Vec<(usize, Bytes)>, ReadResponseError> {
    let response = snap::raw::Decoder::new().decompress_vec(compressed).map_err(invalid)?;
    let results = List::decode(Bytes::from(response)).map_err(invalid)?.elements;
    let mut series = Vec::new();
    for (query, result) in results.into_iter().enumerate() {
        let elements = List::decode(result).map_err(invalid)?.elements;
        series.extend(elements.into_iter().map(|encoded| (query, encoded)));
    }
    Ok(series)
}

fn decode(query: usize, encoded: Bytes) -> Result<RemoteSeries, ReadResponseError> {
    let series = TimeSeries::decode(encoded).map_err(invalid)?;
    let labels = labels(&series.labels)?;
    let (timestamps_ms, values) = series.samples.iter().map(|it| (it.timestamp, it.value)).unzip();
    let mut samples = ChunkSamples { timestamps_ms, values, ..ChunkSamples::default() };
    for message in series.histograms {
        samples.histogram_timestamps_ms.push(message.timestamp);
        let histogram =
            histogram(message).map_err(|why| invalid(format!("series {labels}: {why}")));
        samples.histograms.push(histogram?);
    }
    Ok(RemoteSeries { query, labels, samples })
}

fn histogram(message: remote_write::Histogram) -> Result<Histogram, HistogramError> {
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
