//! The head of an HTTP/1 request, read before hyper reads it.
//!
//! People type `query=up{job="a"}` into a URL, and dashboards send lists of machines that are longer than hyper
//! takes. Go's server accepts both; hyper refuses them with an empty answer. So hyper gets only heads that it can
//! parse: odd characters in a URL are escaped, a long query travels beside the head, and what is not HTTP is refused
//! here, with the reason.
//!
//! Invariant: how long a request's body is follows from its head in one way only. A head that could be read in two
//! ways (`Content-Length` twice, another `Transfer-Encoding` than `chunked`) is refused.

use std::borrow::Cow;

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use memchr::memchr_iter;
use model::{Failure, FailureKind};

use super::chunked::ChunkedBody;

/// The most bytes of a head, as in Go (`DefaultMaxHeaderBytes`).
pub(super) const HEAD_BYTES_MAX: usize = 1 << 20;

/// The most bytes of a head without a long query; also the size to which hyper's buffers grow.
pub(super) const HEADERS_BYTES_MAX: usize = 64 << 10;

/// The most headers, which is what hyper takes without allocating.
const HEADERS_MAX: usize = 100;

/// The longest query that hyper gets as a part of the URL.
const SHORT_QUERY_BYTES_MAX: usize = 8 << 10;

/// A request's head.
#[derive(Debug, PartialEq)]
pub(super) struct Head {
    /// The head for hyper, if it cannot have the one that came.
    pub(super) rewritten: Option<Bytes>,
    /// The query, if it is too long to be a part of that.
    pub(super) long_query: Option<Bytes>,
    pub(super) body: BodyLength,
}

/// How long a request's body is, or what is left of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyLength {
    Known(u64),
    Chunked(ChunkedBody),
}

/// Why a request is refused before it reaches a route.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum HeadError {
    #[error("the request does not begin like `GET /metrics HTTP/1.1`; HTTPS is not served here")]
    RequestLine,
    /// As Go's servers say it.
    #[error("Client sent an HTTP request to an HTTPS server.")]
    NotEncrypted,
    #[error("there is a space in the URL; write %20 or +")]
    Space,
    #[error("the URL cannot be parsed: {0}")]
    Url(String),
    #[error("{0} is not supported here, only HTTP/1.1")]
    Version(String),
    #[error("the header {0:?} is not of the form `Name: value`")]
    Header(String),
    #[error("an HTTP/1.1 request needs a Host header")]
    Host,
    #[error("Content-Length is not a single number")]
    ContentLength,
    #[error(
        "unsupported Transfer-Encoding; only a single chunked encoding in HTTP/1.1 is supported"
    )]
    TransferEncoding,
    #[error(
        "the URL and the headers are longer than {HEAD_BYTES_MAX} bytes; send a long query as a form (POST)"
    )]
    TooLong,
    #[error("the headers and the URL's path are longer than {HEADERS_BYTES_MAX} bytes")]
    HeadersTooLong,
    #[error("there are more than {HEADERS_MAX} headers")]
    TooManyHeaders,
    #[error("the request ended before its headers were complete")]
    Cut,
    #[error("the URL and the headers did not arrive within {0} s; please retry")]
    TooSlow(u64),
}

/// The first line of a request.
struct RequestLine<'a> {
    method: &'a [u8],
    target: &'a [u8],
    version: &'a [u8],
}

impl Head {
    /// Reads a whole head, with the empty line at its end.
    pub(super) fn read(head: &[u8]) -> Result<Self, HeadError> {
        if head.len() > HEAD_BYTES_MAX {
            return Err(HeadError::TooLong);
        }
        let mut lines = split_lines(head);
        let line = lines.next().unwrap_or_default();
        let headers = &head[(line.len() + 1).min(head.len())..];
        let line = RequestLine::read(without_cr(line))?;
        let (target, long_query) = line.readable_target()?;
        let body = body_length(lines.map(without_cr), line.version == b"HTTP/1.1")?;
        if head.len() - line.target.len() + target.len() >= HEADERS_BYTES_MAX {
            return Err(HeadError::HeadersTooLong);
        }
        let rewritten = (*target != *line.target).then(|| {
            [line.method, b" ", &target, b" ", line.version, b"\r\n", headers].concat().into()
        });
        Ok(Self { rewritten, long_query, body })
    }
}

/// Where the head at the beginning of `received` ends. The first `searched` bytes are known to hold no end.
pub(super) fn head_end(received: &[u8], searched: usize) -> Option<usize> {
    let begin = searched.saturating_sub(b"\n\r\n".len());
    let newlines = memchr_iter(b'\n', received.get(begin..)?);
    newlines.map(|at| begin + at + 1).find_map(|next| match &received[next..] {
        [b'\n', ..] => Some(next + 1),
        [b'\r', b'\n', ..] => Some(next + 2),
        _ => None,
    })
}

/// Splits at line feeds, with vector instructions: a JWT adds a kilobyte to each request.
fn split_lines(head: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr_iter(b'\n', head).chain([head.len()]).map(move |end| {
        let line = &head[start..end];
        start = end + 1;
        line
    })
}

/// Whether a byte may stand in the name of a method or of a header.
pub(super) fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

impl<'a> RequestLine<'a> {
    fn read(line: &'a [u8]) -> Result<Self, HeadError> {
        let space = |byte: &u8| *byte == b' ';
        let first = line.iter().position(space).ok_or(HeadError::RequestLine)?;
        let last = line.iter().rposition(space).ok_or(HeadError::RequestLine)?;
        let (method, version) = (&line[..first], &line[last + 1..]);
        if first == last || method.is_empty() || !method.iter().copied().all(is_token) {
            return Err(HeadError::RequestLine);
        }
        if !version.starts_with(b"HTTP/") {
            return Err(HeadError::RequestLine);
        }
        if !matches!(version, b"HTTP/1.1" | b"HTTP/1.0") {
            return Err(HeadError::Version(lossy(version)));
        }
        let target = &line[first + 1..last];
        if target.contains(&b' ') {
            return Err(HeadError::Space);
        }
        Ok(Self { method, target, version })
    }

    /// The target as `http::Uri` takes it, and its query if that is long.
    fn readable_target(&self) -> Result<(Cow<'a, [u8]>, Option<Bytes>), HeadError> {
        if self.target.iter().any(u8::is_ascii_control) {
            return Err(HeadError::Url("it has a control character".to_owned()));
        }
        let mut target = escape(self.target);
        let mut long_query = None;
        if let Some(at) = target.iter().position(|byte| *byte == b'?')
            && target.len() - at > SHORT_QUERY_BYTES_MAX
        {
            long_query = Some(Bytes::copy_from_slice(&target[at + 1..]));
            target = match target {
                Cow::Borrowed(target) => Cow::Borrowed(&target[..at]),
                Cow::Owned(mut target) => {
                    target.truncate(at);
                    Cow::Owned(target)
                }
            };
        }
        // What begins with a slash and is escaped can always be read.
        if !target.starts_with(b"/") {
            Uri::try_from(&*target).map_err(|error| HeadError::Url(error.to_string()))?;
        }
        Ok((target, long_query))
    }
}

/// Escapes what `http::Uri` refuses, and `#`, behind which it would see no more. What is escaped already stays.
fn escape(target: &[u8]) -> Cow<'_, [u8]> {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    let is_plain =
        |byte: u8| byte.is_ascii_alphanumeric() || b"/?%&=+.,:;@!$'()*-_~[]\\".contains(&byte);
    if target.iter().copied().all(is_plain) {
        return Cow::Borrowed(target);
    }
    let mut escaped = Vec::with_capacity(target.len() + target.len() / 2);
    for byte in target.iter().copied() {
        if is_plain(byte) {
            escaped.push(byte);
        } else {
            escaped.extend([b'%', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]);
        }
    }
    Cow::Owned(escaped)
}

/// Checks the headers in `lines` and finds how long the body behind them is.
fn body_length<'a>(
    lines: impl Iterator<Item = &'a [u8]>,
    is_http_1_1: bool,
) -> Result<BodyLength, HeadError> {
    let (mut length, mut is_chunked, mut has_host) = (None, false, false);
    for (n, line) in lines.take_while(|line| !line.is_empty()).enumerate() {
        if n == HEADERS_MAX {
            return Err(HeadError::TooManyHeaders);
        }
        let (name, value) = read_header(line).ok_or_else(|| HeadError::Header(lossy(line)))?;
        if name.eq_ignore_ascii_case(b"content-length") {
            let read = read_length(value).ok_or(HeadError::ContentLength)?;
            if length.is_some_and(|length| length != read) {
                return Err(HeadError::ContentLength);
            }
            length = Some(read);
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            if is_chunked || !is_http_1_1 || !value.eq_ignore_ascii_case(b"chunked") {
                return Err(HeadError::TransferEncoding);
            }
            is_chunked = true;
        } else {
            has_host |= name.eq_ignore_ascii_case(b"host");
        }
    }
    if is_http_1_1 && !has_host {
        return Err(HeadError::Host);
    }
    // With both, the chunks count, and hyper ends the connection behind them (RFC 9112, section 6.3).
    if is_chunked {
        return Ok(BodyLength::Chunked(ChunkedBody::default()));
    }
    Ok(BodyLength::Known(length.unwrap_or(0)))
}

fn read_header(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let (name, value) = (&line[..colon], &line[colon + 1..]);
    let is_text = |byte: &u8| *byte == b'\t' || !byte.is_ascii_control();
    // Without an early exit, so that the compiler can vectorize it.
    let is_valid = value.iter().fold(true, |is_valid, byte| is_valid & is_text(byte));
    let is_header = !name.is_empty() && name.iter().copied().all(is_token) && is_valid;
    is_header.then(|| (name, value.trim_ascii()))
}

/// Reads digits and nothing else: proxies disagree on what `+5` and `5, 5` mean.
fn read_length(value: &[u8]) -> Option<u64> {
    let digits =
        std::str::from_utf8(value).ok().filter(|it| it.bytes().all(|b| b.is_ascii_digit()));
    digits?.parse().ok().filter(|length| i64::try_from(*length).is_ok())
}

fn without_cr(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Enough of a text to find it by.
fn lossy(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(64)]).into_owned()
}

impl BodyLength {
    /// Takes what belongs to the body from the beginning of `bytes`, and tells how many bytes that is.
    pub(super) fn take(&mut self, bytes: &[u8]) -> usize {
        match self {
            Self::Known(left) => {
                let taken =
                    usize::try_from(*left).map_or(bytes.len(), |left| left.min(bytes.len()));
                *left -= taken as u64;
                taken
            }
            Self::Chunked(body) => body.take(bytes),
        }
    }

    /// Whether nothing of the body is left.
    pub(super) const fn is_complete(&self) -> bool {
        match self {
            Self::Known(left) => *left == 0,
            Self::Chunked(body) => body.is_complete(),
        }
    }

    /// The length, where it is known.
    pub(super) const fn known(&self) -> Option<u64> {
        match self {
            Self::Known(length) => Some(*length),
            Self::Chunked(_) => None,
        }
    }
}

impl HeadError {
    /// The answer's status and body. No [`FailureKind`] stands for 431 and 505, which only this part of a node needs.
    pub(super) fn failure(&self) -> (StatusCode, Failure) {
        let (status, kind, id) = match self {
            Self::Version(_) => (
                StatusCode::HTTP_VERSION_NOT_SUPPORTED,
                FailureKind::Unsupported,
                "err-varve-http-version",
            ),
            Self::TooLong | Self::HeadersTooLong | Self::TooManyHeaders => (
                StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
                FailureKind::TooLarge,
                "err-varve-head-too-large",
            ),
            Self::TooSlow(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, FailureKind::Timeout, "err-varve-head-timeout")
            }
            _ => (StatusCode::BAD_REQUEST, FailureKind::Invalid, "err-varve-malformed-request"),
        };
        (status, Failure::new(kind, id, self.to_string()))
    }
}

#[cfg(test)]
mod tests;
