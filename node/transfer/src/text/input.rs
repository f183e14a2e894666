//! A file as pages of whole lines: decompressed, without a byte order mark, and with LF for CRLF.

use std::fmt::Display;
use std::io::{self, Read};

use flate2::read::MultiGzDecoder;
use memchr::{memchr, memchr_iter, memmem, memrchr};

use super::unreadable;
use crate::source::InputError;

/// Fits the L2 cache.
pub(super) const READ_BYTES: usize = 256 << 10;

/// A JSON line has all samples of a series.
const LINE_BYTES_MAX: usize = 256 << 20;

/// A message may quote a line.
const MESSAGE_CHARS_MAX: usize = 300;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

pub(super) struct Input<'a> {
    name: &'a str,
    reader: Box<dyn Read + 'a>,
    read_bytes: usize,
    /// The page, and the start of the next line.
    buffer: Vec<u8>,
    page_len: usize,
    lines_before: usize,
    is_last: bool,
}

impl<'a> Input<'a> {
    pub(super) fn open(
        name: &'a str,
        reader: Box<dyn Read + 'a>,
        read_bytes: usize,
    ) -> Result<Self, InputError> {
        let mut input = Self {
            name,
            reader,
            read_bytes,
            buffer: vec![],
            page_len: 0,
            lines_before: 0,
            is_last: false,
        };
        input.fill(4)?;
        if input.buffer.starts_with(b"\x1f\x8b") {
            let start = io::Cursor::new(std::mem::take(&mut input.buffer));
            input.reader = Box::new(MultiGzDecoder::new(start.chain(input.reader)));
            input.fill(4)?;
        }
        match input.buffer[..] {
            [] => return Err(input.error(0, "the input is empty; check the command that wrote it")),
            [0xff, 0xfe, ..]
            | [0xfe, 0xff, ..]
            | [1..=0xff, 0, 1..=0xff, 0]
            | [0, 1..=0xff, 0, 1..=0xff] => {
                return Err(input
                    .error(0, "the file is UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`"));
            }
            [0x28, 0xb5, 0x2f, 0xfd] | [0xfd, b'7', b'z', b'X'] | [b'P', b'K', 3, 4] => {
                return Err(input.error(
                    0,
                    "only gzip compression is supported; decompress the file to standard input",
                ));
            }
            _ => {}
        }
        if input.buffer.starts_with(BYTE_ORDER_MARK) {
            input.buffer.drain(..BYTE_ORDER_MARK.len());
        }
        Ok(input)
    }

    /// Whole lines, each with its line feed.
    pub(super) fn page(&self) -> &[u8] {
        &self.buffer[..self.page_len]
    }

    pub(super) const fn is_last(&self) -> bool {
        self.is_last
    }

    /// Drops the first `used` bytes of the page, and adds more lines. Returns `false` after the last page.
    pub(super) fn advance(&mut self, used: usize) -> Result<bool, InputError> {
        if self.is_last {
            return Ok(false);
        }
        self.lines_before += memchr_iter(b'\n', &self.buffer[..used]).count();
        self.buffer.drain(..used);
        let kept = self.page_len - used;
        self.page_len = loop {
            let start = self.buffer.len();
            if start > LINE_BYTES_MAX {
                let why = "the line is longer than 256 MiB; for vm-json, export with max_rows_per_line=100000";
                return Err(self.error(kept, why));
            }
            if self.fill(self.read_bytes)? < self.read_bytes {
                self.is_last = true;
                if self.buffer.last().is_some_and(|last| *last != b'\n') {
                    self.buffer.push(b'\n');
                }
                break self.buffer.len();
            }
            if let Some(end) = memrchr(b'\n', &self.buffer[start..]) {
                break start + end + 1;
            }
        };
        self.remove_carriage_returns(kept);
        // Such a file is a single line. If it starts with a comment, it would seem to have no samples.
        if self.is_last
            && self.lines_before == 0
            && memchr_iter(b'\n', self.page()).count() == 1
            && let Some(at) = memchr(b'\r', self.page())
        {
            return Err(self.error(at, r"lines end with CR; convert them with `tr '\r' '\n'`"));
        }
        Ok(true)
    }

    fn remove_carriage_returns(&mut self, start: usize) {
        let found = memmem::find_iter(&self.buffer[start..self.page_len], b"\r\n");
        let found: Vec<usize> = found.map(|at| start + at).collect();
        for (removed, at) in found.iter().enumerate() {
            let end = found.get(removed + 1).copied().unwrap_or(self.buffer.len());
            self.buffer.copy_within(at + 1..end, at - removed);
        }
        self.buffer.truncate(self.buffer.len() - found.len());
        self.page_len -= found.len();
    }

    fn fill(&mut self, bytes: usize) -> Result<usize, InputError> {
        self.buffer.reserve(bytes);
        let read = self.reader.by_ref().take(bytes as u64).read_to_end(&mut self.buffer);
        read.map_err(|error| match error.raw_os_error() {
            Some(_) => unreadable(self.name, &error),
            None => self.error(
                self.buffer.len(),
                format!("the gzip data is truncated or corrupt ({error}); copy the file again"),
            ),
        })
    }

    /// An error at a byte of the page.
    #[cold]
    pub(super) fn error(&self, at: usize, what: impl Display) -> InputError {
        let before = &self.buffer[..at.min(self.buffer.len())];
        let line = self.lines_before + memchr_iter(b'\n', before).count() + 1;
        let column = before.len() - memrchr(b'\n', before).map_or(0, |end| end + 1) + 1;
        let what: String = what.to_string().chars().take(MESSAGE_CHARS_MAX).collect();
        InputError::Damaged(format!("{}, line {line}, column {column}: {what}", self.name))
    }
}
