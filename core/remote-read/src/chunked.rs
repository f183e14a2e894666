//! Streamed chunks. A frame is a varint length, a big-endian CRC-32C and a message. A series may continue in the next frame.

use bytes::Bytes;

use crate::part::{Field, next_element, next_field};
use crate::{Input, ReadResponseError, RemoteSeriesPart, invalid};

const VARINT_BYTES_MAX: usize = 10;

/// The longest error message of a server that is recognized.
const MESSAGE_BYTES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct Chunked {
    /// Of the next frame in the response.
    offset: u64,
    /// The rest of the current frame.
    frame: Bytes,
    query: usize,
}

impl Chunked {
    pub(crate) fn next(
        &mut self,
        input: &mut Input,
    ) -> Result<Option<RemoteSeriesPart>, ReadResponseError> {
        loop {
            if let Some(message) = next_element(&mut self.frame)? {
                return Ok(Some(RemoteSeriesPart { query: self.query, message, is_chunked: true }));
            }
            if self.read_frame(input)? {
                continue;
            }
            if input.is_complete && !input.bytes.is_empty() {
                return Err(self.damaged(&input.bytes));
            }
            return Ok(None);
        }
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
        self.query = query_index(message)?;
        let used = input.bytes.len() - rest.len();
        self.frame = input.bytes.split_to(used).freeze().slice(used - len..);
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

fn query_index(mut frame: &[u8]) -> Result<usize, ReadResponseError> {
    let mut index = 0;
    while let Some(field) = next_field(&mut frame)? {
        if let (2, Field::Varint(number)) = field {
            index = number.cast_signed();
        }
    }
    usize::try_from(index).map_err(|_| invalid("negative query index"))
}
