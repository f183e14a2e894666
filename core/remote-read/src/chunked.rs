//! Streamed chunks. A frame is a varint length, a big-endian CRC-32C and a message. A series may continue in the next frame.

use bytes::Buf;
use model::Histogram;
use prost::Message;
use proto::remote_read::{Chunk, ChunkedReadResponse, ChunkedSeries};
use tsdb::ChunkSamples;

use crate::{Input, ReadResponseError, RemoteSeries, invalid, labels};

const VARINT_BYTES_MAX: usize = 10;

/// The longest error message of a server that is recognized.
const MESSAGE_BYTES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct Chunked {
    /// Of the next frame in the response.
    offset: u64,
    /// The rest of the current frame.
    frame: std::vec::IntoIter<ChunkedSeries>,
    query: usize,
    /// The series that the next frame may continue.
    open: Option<RemoteSeries>,
    histogram_bytes: usize,
}

impl Chunked {
    pub(crate) fn next(
        &mut self,
        input: &mut Input,
    ) -> Result<Option<RemoteSeries>, ReadResponseError> {
        loop {
            let Some(part) = self.frame.next() else {
                if self.read_frame(input)? {
                    continue;
                }
                if input.is_complete && !input.bytes.is_empty() {
                    return Err(self.damaged(&input.bytes));
                }
                return Ok(self.open.take_if(|_| input.is_complete));
            };
            let (query, labels) = (self.query, labels(&part.labels)?);
            let complete = self.open.take_if(|open| open.query != query || open.labels != labels);
            let mut open = self.open.take().unwrap_or_else(|| {
                self.histogram_bytes = 0;
                RemoteSeries { query, labels, samples: ChunkSamples::default() }
            });
            for chunk in &part.chunks {
                self.decode(chunk, &mut open, input.bytes_max)?;
            }
            self.open = Some(open);
            if complete.is_some() {
                return Ok(complete);
            }
        }
    }

    fn decode(
        &mut self,
        chunk: &Chunk,
        series: &mut RemoteSeries,
        bytes_max: usize,
    ) -> Result<(), ReadResponseError> {
        let RemoteSeries { labels, samples, .. } = series;
        let before = samples.histograms.len();
        let decoded = samples.decode(u8::try_from(chunk.r#type).unwrap_or(0), &chunk.data);
        decoded.map_err(|problem| invalid(format!("series {labels}: {problem}")))?;
        for histogram in &samples.histograms[before..] {
            let buckets = histogram.positive.counts.len() + histogram.negative.counts.len();
            self.histogram_bytes += size_of::<Histogram>() + buckets * size_of::<f64>();
        }
        if self.histogram_bytes + samples.values.len() * size_of::<model::Sample>() > bytes_max {
            return Err(ReadResponseError::TooLarge(bytes_max));
        }
        Ok(())
    }

    /// Returns whether the input had a whole frame.
    fn read_frame(&mut self, input: &mut Input) -> Result<bool, ReadResponseError> {
        let mut rest = &input.bytes[..];
        let len = match prost::decode_length_delimiter(&mut rest) {
            Ok(len) if len > input.bytes_max => {
                return Err(ReadResponseError::TooLarge(input.bytes_max));
            }
            Ok(len) => len,
            Err(_) if input.bytes.len() < VARINT_BYTES_MAX => return Ok(false),
            Err(_) => return Err(self.damaged(&input.bytes)),
        };
        let Some((checksum, rest)) = rest.split_first_chunk() else { return Ok(false) };
        let Some((message, rest)) = rest.split_at_checked(len) else { return Ok(false) };
        if u32::from_be_bytes(*checksum) != crc32c::crc32c(message) {
            return Err(self.damaged(&input.bytes));
        }
        let frame = ChunkedReadResponse::decode(message).map_err(invalid)?;
        self.query =
            usize::try_from(frame.query_index).map_err(|_| invalid("negative query index"))?;
        self.frame = frame.chunked_series.into_iter();
        let used = input.bytes.len() - rest.len();
        input.bytes.advance(used);
        self.offset += used as u64;
        Ok(true)
    }

    fn damaged(&self, rest: &[u8]) -> ReadResponseError {
        let line = std::str::from_utf8(rest).ok().and_then(|text| text.strip_suffix('\n'));
        // A frame's header has fewer bytes, and is followed by a tag that looks like a line feed.
        let lengths = VARINT_BYTES_MAX..=MESSAGE_BYTES_MAX;
        match line.filter(|line| lengths.contains(&line.len()) && !line.contains(char::is_control))
        {
            Some(line) => ReadResponseError::Server(line.to_owned()),
            None => ReadResponseError::Frame(self.offset),
        }
    }
}
