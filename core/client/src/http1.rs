//! One HTTP/1 connection. The task that waits for a response also does the I/O, so a connection needs no task.
//!
//! Responses are parsed by the rules of Go's `net/http`, which embedded devices and scripts are tested against. hyper
//! rejects several of these forms and has no option for them.

mod head;

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use futures::future::poll_fn;
use http::{Method, Request, StatusCode};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio_rustls::rustls::ClientConfig;
use tokio_util::io::{poll_read_buf, poll_write_buf};

use super::ResponseHead;
use super::connect::Stream;
use super::error::{Ends, SendFailure, io_text};

/// The limit for the headers of a response, including its 1xx responses, as in Go. Trailers have the same.
pub(super) const HEAD_BYTES_MAX: u32 = 10 << 20;
/// The limit for the size line of a chunk, and for one trailer.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Reads start small, and double while they fill the buffer.
const READ_BYTES_MIN: usize = 8 << 10;
const READ_BYTES_MAX: usize = 256 << 10;

/// A connection that carries one request at a time.
pub(super) struct Connection {
    stream: Stream,
    /// Received and not yet parsed.
    buffer: BytesMut,
    read_bytes: usize,
    /// The rest of the request. A server may respond before it has read everything.
    unsent: Option<bytes::buf::Chain<Bytes, Bytes>>,
    /// Notified whenever a part of the request has been written.
    pub(super) progress: Option<Arc<Notify>>,
    body: Framing,
    is_reusable: bool,
    /// `None` if it is not a TCP connection.
    ends: Option<Ends>,
    /// What it was encrypted with.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

/// What comes next in a body. The numbers are remaining bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    Length(u64),
    UntilClose,
    ChunkSize,
    /// At 0, the line break after the chunk.
    Chunk(u64),
    Trailers(usize),
}

impl Connection {
    pub(super) fn new(stream: Stream, ends: Option<Ends>, tls: Option<Arc<ClientConfig>>) -> Self {
        let (buffer, read_bytes, body) = (BytesMut::new(), READ_BYTES_MIN, Framing::Length(0));
        Self {
            stream,
            buffer,
            read_bytes,
            unsent: None,
            progress: None,
            body,
            is_reusable: true,
            ends,
            tls,
        }
    }

    /// Sends a request, and returns when the headers of the final response have arrived.
    pub(super) async fn send(
        &mut self,
        request: &Request<Bytes>,
    ) -> Result<ResponseHead, SendFailure> {
        self.unsent = Some(head::encode(request).chain(request.body().clone()));
        let mut bytes_left = HEAD_BYTES_MAX as usize;
        loop {
            let bytes = self.read_head(bytes_left).await?;
            bytes_left -= bytes.len();
            let (mut head, version) = head::parse(&bytes).map_err(malformed)?;
            if head.status.is_informational() && head.status != StatusCode::SWITCHING_PROTOCOLS {
                continue;
            }
            self.body = match *request.method() {
                Method::HEAD | Method::CONNECT => Framing::Length(0),
                _ => head::framing(&mut head, version).map_err(malformed)?,
            };
            self.is_reusable &=
                self.body != Framing::UntilClose && head::keeps_alive(&head, version);
            return Ok(head);
        }
    }

    /// Reads up to and including the first empty line after a status line.
    async fn read_head(&mut self, bytes_max: usize) -> Result<BytesMut, SendFailure> {
        let (mut line_start, mut searched, mut has_status) = (0, 0, false);
        loop {
            let end = self.buffer.len().min(bytes_max);
            while let Some(at) = memchr::memchr(b'\n', &self.buffer[searched..end]) {
                let line = without_return(&self.buffer[line_start..searched + at]);
                searched += at + 1;
                line_start = searched;
                if has_status && line.is_empty() {
                    return Ok(self.buffer.split_to(searched));
                }
                if !has_status && !line.is_empty() {
                    // A server for another protocol may never send an empty line.
                    head::status_line(line).map_err(malformed)?;
                    has_status = true;
                }
            }
            searched = end;
            if end == bytes_max {
                return Err(malformed(format!(
                    "server response headers exceeded {HEAD_BYTES_MAX} bytes"
                )));
            }
            match poll_fn(|cx| self.poll_fill(cx)).await {
                Ok(1..) => {}
                _ if !has_status && !self.buffer.trim_ascii().is_empty() => {
                    head::status_line(&self.buffer).map_err(malformed)?;
                    return Err(malformed("unexpected EOF".to_owned()));
                }
                Ok(0) if has_status => return Err(malformed("unexpected EOF".to_owned())),
                Ok(0) => return Err(SendFailure::Disconnected("EOF".to_owned())),
                Err(why) => return Err(SendFailure::Disconnected(why)),
            }
        }
    }

    /// The next piece of the response's body; `None` at its end.
    pub(super) fn poll_body(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, String>> {
        loop {
            match self.body {
                Framing::Length(0) => return Poll::Ready(Ok(None)),
                Framing::ChunkSize | Framing::Chunk(0) | Framing::Trailers(_) => {
                    if self.parse_chunk_line()? {
                        continue;
                    }
                }
                _ if self.buffer.is_empty() => {}
                Framing::UntilClose => return Poll::Ready(Ok(Some(self.buffer.split().freeze()))),
                Framing::Length(ref mut left) | Framing::Chunk(ref mut left) => {
                    let bytes = self.buffer.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                    *left -= bytes as u64;
                    return Poll::Ready(Ok(Some(self.buffer.split_to(bytes).freeze())));
                }
            }
            if ready!(self.poll_fill(cx))? == 0 {
                return Poll::Ready(match self.body {
                    Framing::UntilClose => Ok(None),
                    _ => Err("unexpected EOF".to_owned()),
                });
            }
        }
    }

    /// Consumes one line between chunks. Returns whether a complete one had arrived.
    fn parse_chunk_line(&mut self) -> Result<bool, &'static str> {
        let start = &self.buffer[..self.buffer.len().min(LINE_BYTES_MAX)];
        let Some(end) = memchr::memchr(b'\n', start) else {
            return if start.len() == LINE_BYTES_MAX {
                Err("header line too long")
            } else {
                Ok(false)
            };
        };
        self.body = match (self.body, without_return(&start[..end])) {
            (Framing::Trailers(_), []) => Framing::Length(0),
            (Framing::Trailers(left), _) => {
                Framing::Trailers(left.checked_sub(end).ok_or("http: trailers are too long")?)
            }
            (Framing::ChunkSize, line) => {
                let size = line.split(|byte| *byte == b';').next().unwrap_or_default();
                match number(size.trim_ascii_end(), 16).ok_or("invalid byte in chunk length")? {
                    0 => Framing::Trailers(HEAD_BYTES_MAX as usize),
                    bytes => Framing::Chunk(bytes),
                }
            }
            (_, []) => Framing::ChunkSize,
            _ => return Err("malformed chunked encoding"),
        };
        self.buffer.advance(end + 1);
        Ok(true)
    }

    /// Continues to send the request, and reads more of the response. Returns 0 when the server has closed.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<usize, String>> {
        if let Poll::Ready(sent) = self.poll_send(cx) {
            // After a failed write, the read returns the server's early response, its TLS alert, or an error.
            self.is_reusable &= sent.is_ok();
            self.unsent = None;
        }
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES_MIN / 2 {
            self.buffer.reserve(self.read_bytes);
        }
        let read = ready!(poll_read_buf(Pin::new(&mut self.stream), cx, &mut self.buffer));
        if self.buffer.len() == self.buffer.capacity() {
            self.read_bytes = READ_BYTES_MAX.min(self.read_bytes * 2);
        }
        Poll::Ready(read.map_err(|error| io_text(&error, self.ends)))
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(unsent) = &mut self.unsent else { return Poll::Ready(Ok(())) };
        while unsent.has_remaining() {
            if ready!(poll_write_buf(Pin::new(&mut self.stream), cx, unsent))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            if let Some(progress) = &self.progress {
                progress.notify_one();
            }
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Whether another request can be sent: the last exchange is complete, and the server has neither closed the
    /// connection nor sent anything else.
    pub(super) fn is_ready(&mut self, cx: &mut Context<'_>) -> bool {
        // An idle connection keeps no buffer.
        self.is_reusable &= std::mem::take(&mut self.buffer).is_empty();
        // Tokio's task budget would make a closed connection look idle.
        let read =
            poll_fn(|cx| Pin::new(&mut self.stream).poll_read(cx, &mut ReadBuf::new(&mut [0])));
        self.is_reusable
            && self.unsent.is_none()
            && self.body == Framing::Length(0)
            && pin!(tokio::task::unconstrained(read)).poll(cx).is_pending()
    }

    /// The tunnel after a successful `CONNECT`.
    pub(super) fn into_stream(self) -> Stream {
        self.stream
    }
}

fn malformed(why: String) -> SendFailure {
    SendFailure::Final(format!("net/http: HTTP/1.x transport connection broken: {why}"))
}

fn without_return(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Digits without a sign.
fn number(digits: &[u8], radix: u32) -> Option<u64> {
    let digits = str::from_utf8(digits).ok().filter(|digits| !digits.starts_with('+'))?;
    u64::from_str_radix(digits, radix).ok()
}
