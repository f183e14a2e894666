//! The client side of remote read, without IO: the body of a request, and a decoder for both kinds of response.
//!
//! The caller pushes bytes as they arrive, and takes whole series. Streamed chunks need memory for one frame and one
//! series. A sampled response is a single Snappy block, so it is buffered. A caller that keeps chunks compressed takes
//! [`RemoteSeriesPart`]s instead.
//!
//! Invariant: a series is returned only when it is complete. Its samples are within the requested range and strictly
//! ascending, although servers send whole chunks, which may overlap.

mod chunked;
mod part;
mod sampled;

use bytes::BytesMut;
use model::{Histogram, Labels, MatchOp, Matcher, TimeRange};
use prost::Message;
use proto::remote_read::label_matcher::Type;
use proto::remote_read::read_request::ResponseType;
use proto::remote_read::{LabelMatcher, Query, ReadRequest};
use tsdb::ChunkSamples;

use self::chunked::Chunked;
pub use self::part::{RemoteSamples, RemoteSeriesPart};
use self::sampled::Sampled;

/// The headers of a request.
pub const REQUEST_HEADERS: [(&str, &str); 4] = [
    ("content-type", "application/x-protobuf"),
    ("content-encoding", "snappy"),
    ("accept-encoding", "snappy"),
    ("x-prometheus-remote-read-version", "0.1.0"),
];

/// A series of a response.
#[derive(Debug, Clone)]
pub struct RemoteSeries {
    /// The index of the selector that it was returned for.
    pub query: usize,
    /// With any external labels that the server adds.
    pub labels: Labels,
    /// At least one. Includes stale markers.
    pub samples: ChunkSamples,
}

/// Why a response cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadResponseError {
    /// The URL is probably wrong.
    #[error(
        "the response has content type {0:?}, so this is not a remote read endpoint; its path usually ends in /api/v1/read"
    )]
    ContentType(String),
    /// A shorter time range may succeed.
    #[error(
        "the response needs more than {0} bytes of memory; select fewer series or a shorter time range"
    )]
    TooLarge(usize),
    /// Prometheus reports an error after the first frame as text in the stream.
    #[error("the server failed during the response: {0}")]
    Server(String),
    /// A retry may succeed.
    #[error("the frame at byte {0} of the response is truncated or has a wrong checksum")]
    Frame(u64),
    /// The content is invalid or unsupported.
    #[error("invalid response: {0}")]
    Invalid(String),
}

/// Decodes one response.
#[derive(Debug)]
pub struct ReadResponseDecoder {
    input: Input,
    range: TimeRange,
    kind: Kind,
    /// The series that the next part may continue.
    open: Option<RemoteSeries>,
    histogram_bytes: usize,
}

/// Bytes that have not been decoded yet.
#[derive(Debug)]
struct Input {
    bytes: BytesMut,
    is_complete: bool,
    bytes_max: usize,
}

#[derive(Debug)]
enum Kind {
    Chunked(Chunked),
    Sampled(Sampled),
}

/// The compressed request for `range` of each selector. It prefers streamed chunks.
#[must_use]
pub fn request_body(selectors: &[Vec<Matcher>], range: TimeRange) -> Vec<u8> {
    let queries = selectors.iter().map(|matchers| Query {
        start_timestamp_ms: range.start_ms,
        end_timestamp_ms: range.end_ms,
        matchers: matchers.iter().map(label_matcher).collect(),
    });
    let accepted_response_types =
        vec![ResponseType::StreamedXorChunks.into(), ResponseType::Samples.into()];
    let request = ReadRequest { queries: queries.collect(), accepted_response_types };
    let compressed = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec());
    compressed.expect("selectors are smaller than 4 GiB")
}

fn label_matcher(matcher: &Matcher) -> LabelMatcher {
    let op = match matcher.op() {
        MatchOp::Equal => Type::Eq,
        MatchOp::NotEqual => Type::Neq,
        MatchOp::Regex => Type::Re,
        MatchOp::NotRegex => Type::Nre,
    };
    LabelMatcher { r#type: op.into(), name: matcher.name().into(), value: matcher.value().into() }
}

impl ReadResponseDecoder {
    /// A decoder for the response to a request for `range`. `bytes_max` limits a frame, a decoded series,
    /// and a whole sampled response.
    ///
    /// # Errors
    /// When the content type is not one of remote read.
    pub fn new(
        content_type: &str,
        range: TimeRange,
        bytes_max: usize,
    ) -> Result<Self, ReadResponseError> {
        let media_type = content_type.split(';').next().unwrap_or_default();
        let kind = match media_type.trim().to_ascii_lowercase().as_str() {
            "application/x-streamed-protobuf" => Kind::Chunked(Chunked::default()),
            // Adapters that predate streaming often set no content type.
            "application/x-protobuf" | "application/octet-stream" | "" => {
                Kind::Sampled(Sampled::default())
            }
            _ => return Err(ReadResponseError::ContentType(content_type.to_owned())),
        };
        Ok(Self {
            input: Input { bytes: BytesMut::new(), is_complete: false, bytes_max },
            range,
            kind,
            open: None,
            histogram_bytes: 0,
        })
    }

    /// Adds the next bytes of the body. Take all available series before pushing more.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.bytes.extend_from_slice(bytes);
    }

    /// Marks the end of the body. The stream has no end marker, so call this only if HTTP reports a complete body.
    pub const fn finish(&mut self) {
        self.input.is_complete = true;
    }

    /// Whether [`Self::finish`] was called.
    #[must_use]
    pub const fn is_finished(&self) -> bool {
        self.input.is_complete
    }

    /// The next series. `None` means that more input is needed or, after [`Self::finish`], that there are no more.
    ///
    /// # Errors
    /// When the response is damaged, invalid or too large.
    pub fn next_series(&mut self) -> Result<Option<RemoteSeries>, ReadResponseError> {
        loop {
            let Some(mut series) = self.join_parts()? else { return Ok(None) };
            series.samples.retain(|t| self.range.contains(t));
            series.samples.sort();
            if !series.samples.is_empty() {
                return Ok(Some(series));
            }
        }
    }

    /// As [`Self::next_series`], without decoding samples. Use only one of the two for a response.
    ///
    /// # Errors
    /// When the response is damaged, invalid or too large.
    pub fn next_part(&mut self) -> Result<Option<RemoteSeriesPart>, ReadResponseError> {
        match &mut self.kind {
            Kind::Chunked(chunked) => chunked.next(&mut self.input),
            Kind::Sampled(sampled) => sampled.next(&mut self.input),
        }
    }

    /// Whether the response has streamed chunks.
    #[must_use]
    pub const fn is_streamed(&self) -> bool {
        matches!(self.kind, Kind::Chunked(_))
    }

    /// Replaces the size limit if the response is streamed.
    pub const fn limit_frames(&mut self, bytes_max: usize) {
        if self.is_streamed() {
            self.input.bytes_max = bytes_max;
        }
    }

    /// The memory that [`Self::next_part`] needs for the pending input.
    #[must_use]
    pub fn buffer_bytes(&self) -> usize {
        let pending = &self.input.bytes;
        pending.capacity()
            + if self.is_streamed() { 0 } else { sampled::decompressed_bytes(pending) }
    }

    fn join_parts(&mut self) -> Result<Option<RemoteSeries>, ReadResponseError> {
        while let Some(part) = self.next_part()? {
            let (query, labels) = (part.query, Labels::from_pairs(part.labels()?));
            let complete = self.open.take_if(|open| open.query != query || open.labels != labels);
            let mut open = self.open.take().unwrap_or_else(|| {
                self.histogram_bytes = 0;
                RemoteSeries { query, labels, samples: ChunkSamples::default() }
            });
            for next in part.samples() {
                let appended = next.and_then(|next| self.append(next, &mut open.samples));
                appended.map_err(|error| match error {
                    ReadResponseError::Invalid(why) => {
                        invalid(format!("series {}: {why}", open.labels))
                    }
                    error => error,
                })?;
            }
            self.open = Some(open);
            if complete.is_some() {
                return Ok(complete);
            }
        }
        Ok(self.open.take_if(|_| self.input.is_complete))
    }

    fn append(
        &mut self,
        next: RemoteSamples<'_>,
        samples: &mut ChunkSamples,
    ) -> Result<(), ReadResponseError> {
        let before = samples.histograms.len();
        match next {
            RemoteSamples::Chunk(encoding, chunk) => {
                samples.decode(encoding, chunk).map_err(invalid)?;
            }
            RemoteSamples::Float(t, value) => {
                samples.timestamps_ms.push(t);
                samples.values.push(value);
            }
            RemoteSamples::Histogram(t, histogram) => {
                samples.histogram_timestamps_ms.push(t);
                samples.histograms.push(histogram);
            }
        }
        for histogram in &samples.histograms[before..] {
            let buckets = histogram.positive.counts.len() + histogram.negative.counts.len();
            self.histogram_bytes += size_of::<Histogram>() + buckets * size_of::<f64>();
        }
        let bytes_max = self.input.bytes_max;
        if self.histogram_bytes + samples.values.len() * size_of::<model::Sample>() > bytes_max {
            return Err(ReadResponseError::TooLarge(bytes_max));
        }
        Ok(())
    }
}

fn invalid(why: impl ToString) -> ReadResponseError {
    ReadResponseError::Invalid(why.to_string())
}

#[cfg(test)]
mod tests;
