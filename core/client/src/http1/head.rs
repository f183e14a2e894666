//! The start line and headers of HTTP/1 messages, as Go's `net/http` and `net/textproto` write and parse them.

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode};

use super::{Framing, number, without_return};
use crate::ResponseHead;

/// How much of a malformed line an error quotes.
const QUOTED_BYTES_MAX: usize = 80;
/// The most header lines. Each takes far more memory than its bytes.
const HEADERS_MAX: usize = 20_000;

/// Major and minor.
type Version = (u8, u8);

/// The request line and headers, with `Host` first and names in title case: some devices accept no other form.
pub(super) fn encode(request: &Request<Bytes>) -> Bytes {
    let mut head = Vec::with_capacity(512);
    head.extend(format!("{} {} HTTP/1.1\r\n", request.method(), request.uri()).as_bytes());
    let headers = request.headers();
    let host = headers.iter().find(|(name, _)| **name == HOST);
    for (name, value) in host.into_iter().chain(headers.iter().filter(|(name, _)| **name != HOST)) {
        let mut previous = b'-';
        for byte in name.as_str().bytes() {
            head.push(if previous == b'-' { byte.to_ascii_uppercase() } else { byte });
            previous = byte;
        }
        head.extend(b": ");
        head.extend(value.as_bytes().trim_ascii());
        head.extend(b"\r\n");
    }
    head.extend(b"\r\n");
    head.into()
}

/// Parses everything before the body of a response.
pub(super) fn parse(bytes: &[u8]) -> Result<(ResponseHead, Version), String> {
    let lines = bytes.split(|byte| *byte == b'\n').map(without_return);
    let mut lines = lines.filter(|line| !line.is_empty()).peekable();
    let (version, status, reason) = status_line(lines.next().unwrap_or_default())?;
    let mut headers = HeaderMap::new();
    while let Some(line) = lines.next() {
        let malformed = || format!("malformed MIME header line: {}", quoted(line));
        let (name, value) = cut(line, b':').filter(|_| !is_folded(line)).ok_or_else(malformed)?;
        let mut value = value.trim_ascii().to_vec();
        while let Some(more) = lines.next_if(|line| is_folded(line)) {
            value.push(b' ');
            value.extend(more.trim_ascii());
        }
        let value = HeaderValue::from_bytes(value.trim_ascii()).map_err(|_| malformed())?;
        // Go accepts names such as `Content Type`, which nothing looks up.
        let Ok(known) = HeaderName::from_bytes(name.trim_ascii_end()) else { continue };
        // In Go, a space before the colon is part of the name, so such a header does not affect the body.
        let is_padded = known.as_str().len() < name.len();
        if is_padded && [CONTENT_LENGTH, TRANSFER_ENCODING, CONTENT_ENCODING].contains(&known) {
            continue;
        }
        if headers.len() == HEADERS_MAX || headers.try_append(known, value).is_err() {
            return Err(format!("the response has more than {HEADERS_MAX} headers"));
        }
    }
    let is_standard = status.canonical_reason().map(str::as_bytes) == Some(reason);
    let reason = (!is_standard).then(|| String::from_utf8_lossy(reason).into_owned());
    Ok((ResponseHead { status, reason, headers }, version))
}

/// The version, the status and the reason phrase, which may be empty.
pub(super) fn status_line(line: &[u8]) -> Result<(Version, StatusCode, &[u8]), String> {
    let malformed = |what: &str, text: &[u8]| format!("malformed HTTP {what} {}", quoted(text));
    // The start of a TLS alert.
    if line.starts_with(&[0x15, 3]) {
        return Err(malformed("response", line) + "; the server expects TLS, use https");
    }
    // The header of a `SETTINGS` frame.
    if matches!(line, [0, 0, _, 4, 0, 0, 0, 0, 0, ..]) {
        return Err("malformed HTTP response: the port serves only HTTP/2, probably gRPC; use the server's HTTP port".to_owned());
    }
    let (version, rest) = cut(line, b' ').ok_or_else(|| malformed("response", line))?;
    let rest = rest.trim_ascii_start();
    let (code, reason) = cut(rest, b' ').unwrap_or((rest, &[]));
    let status = StatusCode::from_bytes(code).map_err(|_| malformed("status code", code))?;
    match version.strip_prefix(b"HTTP/") {
        Some([major @ b'0'..=b'9', b'.', minor @ b'0'..=b'9']) => {
            Ok(((major - b'0', minor - b'0'), status, reason))
        }
        _ => Err(malformed("version", version)),
    }
}

/// How the body ends. Removes a `Content-Length` that does not apply.
pub(super) fn framing(head: &mut ResponseHead, version: Version) -> Result<Framing, String> {
    if matches!(head.status.as_u16(), 100..200 | 204 | 304) {
        return Ok(Framing::Length(0));
    }
    // HTTP/1.0 has no transfer encodings.
    if version >= (1, 1) {
        let mut is_chunked = false;
        for encoding in tokens(&head.headers, TRANSFER_ENCODING) {
            if encoding.eq_ignore_ascii_case(b"chunked") {
                is_chunked = true;
            } else if !encoding.eq_ignore_ascii_case(b"identity") {
                return Err(format!("unsupported transfer encoding: {}", quoted(encoding)));
            }
        }
        if is_chunked {
            head.headers.remove(CONTENT_LENGTH);
            return Ok(Framing::ChunkSize);
        }
    }
    let mut lengths = tokens(&head.headers, CONTENT_LENGTH);
    let Some(length) = lengths.next() else { return Ok(Framing::UntilClose) };
    if lengths.any(|other| other != length) {
        return Err("http: message cannot contain multiple Content-Length headers".to_owned());
    }
    number(length, 10)
        .map(Framing::Length)
        .ok_or_else(|| format!("bad Content-Length {}", quoted(length)))
}

/// Whether the server accepts another request on the connection.
pub(super) fn keeps_alive(head: &ResponseHead, version: Version) -> bool {
    let has = |wanted: &[u8]| {
        tokens(&head.headers, CONNECTION).any(|token| token.eq_ignore_ascii_case(wanted))
    };
    !head.status.is_informational() && !has(b"close") && (version >= (1, 1) || has(b"keep-alive"))
}

/// The comma-separated values of all headers with this name.
fn tokens(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &[u8]> {
    let values = headers.get_all(name).into_iter();
    let tokens = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    tokens.map(<[u8]>::trim_ascii).filter(|token| !token.is_empty())
}

const fn is_folded(line: &[u8]) -> bool {
    matches!(line, [b' ' | b'\t', ..])
}

fn cut(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = memchr::memchr(separator, bytes)?;
    Some((&bytes[..at], &bytes[at + 1..]))
}

fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes[..bytes.len().min(QUOTED_BYTES_MAX)].escape_ascii())
}
