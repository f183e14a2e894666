//! Prometheus' text format, versions 0.0.4 and 1.0.0.
//!
//! ```text
//!  # HELP http_requests_total Requests since the start.
//!  # TYPE http_requests_total counter
//!  http_requests_total{code="200"} 1027 1395066363000
//! ```
//!
//! Blanks and tabs may stand between all parts, and a timestamp in milliseconds behind the value. What Prometheus takes,
//! it is taken here, however odd.

use memchr::memchr;
use model::TimestampMs;
use model::labels::METRIC_NAME;

use super::lines::{Cursor, Fault, Lines};
use super::number::number;
use super::series::{Syntax, quoted_name, read_labels, read_series, unescaped};
use super::{
    ByteRange, MetadataEntry, MetadataText, MetricKind, PageEntry, SampleEntry, SeriesText,
};

impl Lines<'_> {
    /// The next thing that a page in the text format says.
    pub fn text_entry(&mut self, made: &mut Vec<u8>) -> Result<Option<PageEntry>, Fault> {
        loop {
            self.cursor.skip_blanks();
            match self.cursor.peek() {
                // For Prometheus, a page ends with a line that begins with a zero byte.
                None | Some(0) => return Ok(None),
                Some(b'\n') => self.cursor.at += 1,
                Some(b'#') => {
                    if let Some(metadata) = self.comment(made)? {
                        return Ok(Some(PageEntry::Metadata(metadata)));
                    }
                }
                Some(_) => return self.text_sample().map(|sample| Some(PageEntry::Sample(sample))),
            }
        }
    }

    fn comment(&mut self, made: &mut Vec<u8>) -> Result<Option<MetadataEntry>, Fault> {
        let cursor = &mut self.cursor;
        cursor.at += 1;
        let is_tight = !matches!(cursor.peek(), Some(b' ' | b'\t'));
        cursor.skip_blanks();
        let is_help = match cursor.rest() {
            [b'H', b'E', b'L', b'P', b' ' | b'\t', ..] if !is_tight => true,
            [b'T', b'Y', b'P', b'E', b' ' | b'\t', ..] if !is_tight => false,
            _ => {
                // Prometheus passes over zero bytes in a comment only if it begins with a blank; else they end the page.
                if memchr(0, cursor.line()).is_some() && is_tight {
                    cursor.at = cursor.bytes.len();
                }
                return Ok(None);
            }
        };
        cursor.at += b"HELP".len();
        cursor.skip_blanks();
        let family = family(cursor, made)?;
        let at = cursor.at;
        let line = cursor.line();
        // One byte divides the name from the text, whatever it is. Blanks alone are no text.
        let is_blank = line.iter().all(|byte| matches!(byte, b' ' | b'\t'));
        let text = line.get(1..).filter(|_| !is_blank).unwrap_or_default();
        let what = if is_help {
            MetadataText::Help(help(text, at + 1, false, made)?)
        } else {
            self.kind = kind(text, "untyped")?;
            MetadataText::Kind(self.kind)
        };
        Ok(Some(MetadataEntry { family, what }))
    }

    fn text_sample(&mut self) -> Result<SampleEntry, Fault> {
        let cursor = &mut self.cursor;
        let start = cursor.at;
        match self.accepts_dump.then_some(*cursor).and_then(after_dumped_series) {
            Some(after) => *cursor = after,
            None => read_series(cursor, Syntax::Text, |_, _| {})?,
        }
        let series = SeriesText { at: ByteRange::new(start, cursor.at), is_made: false };
        cursor.skip_blanks();
        let before = *cursor;
        let text = cursor.take_while(|byte| !matches!(byte, b' ' | b'\t' | b'\n' | b'{'));
        let value = read_number(&before, text)?;
        cursor.skip_blanks();
        let before = *cursor;
        let digits = cursor.take_while(|byte| byte.is_ascii_digit());
        let timestamp_ms = if digits.is_empty() { None } else { Some(whole(&before, digits)?) };
        cursor.skip_blanks();
        if !cursor.take(b"\n") && cursor.peek().is_some() {
            return Err(cursor.expected("the end of the line"));
        }
        Ok(SampleEntry { series, value, timestamp_ms, kind: self.kind, ..SampleEntry::default() })
    }
}

/// The place after a series such as `{__name__="up", job="a"}`, if one is next.
fn after_dumped_series(mut cursor: Cursor<'_>) -> Option<Cursor<'_>> {
    if !cursor.take(b"{") {
        return None;
    }
    let mut has_name = false;
    let mut each = |name: &[u8], _: &[u8]| has_name |= name == METRIC_NAME.as_bytes();
    // A name that stands alone is then an error, so such a series is left to `read_series`.
    read_labels(&mut cursor, Syntax::Text, &mut true, &mut each).ok()?;
    has_name.then_some(cursor)
}

/// The name of a family in a line of metadata.
pub(super) fn family(cursor: &mut Cursor<'_>, made: &mut Vec<u8>) -> Result<SeriesText, Fault> {
    let start = cursor.at;
    if cursor.peek() == Some(b'"') {
        let name = quoted_name(cursor, Syntax::Text)?;
        return utf8(name, start + 1).map(|()| plain(name, start + 1, true, made));
    }
    if cursor.name(true).is_empty() {
        return Err(cursor.expected("the name of a metric"));
    }
    Ok(SeriesText { at: ByteRange::new(start, cursor.at), is_made: false })
}

/// The text of a `HELP` line, which stands at `at`.
pub(super) fn help(
    text: &[u8],
    at: usize,
    has_quotes: bool,
    made: &mut Vec<u8>,
) -> Result<SeriesText, Fault> {
    utf8(text, at).map(|()| plain(text, at, has_quotes, made))
}

/// What a `TYPE` line says. The formats have different words for an unknown type.
pub(super) fn kind(text: &[u8], unknown: &str) -> Result<MetricKind, Fault> {
    Ok(match text {
        b"counter" => MetricKind::Counter,
        b"gauge" => MetricKind::Gauge,
        b"histogram" => MetricKind::Histogram,
        b"summary" => MetricKind::Summary,
        _ if text == unknown.as_bytes() => MetricKind::Unknown,
        _ => {
            let text = String::from_utf8_lossy(text);
            return Err(Fault::whole(format!("invalid metric type {text:?}")));
        }
    })
}

/// The number that `text` is, which begins at `before`.
pub(super) fn read_number(before: &Cursor<'_>, text: &[u8]) -> Result<f64, Fault> {
    if text.is_empty() {
        return Err(before.expected("a value"));
    }
    number(text)
        .ok_or_else(|| before.fault(format!("{:?} is not a number", String::from_utf8_lossy(text))))
}

fn whole(before: &Cursor<'_>, digits: &[u8]) -> Result<TimestampMs, Fault> {
    let digits = String::from_utf8_lossy(digits);
    digits.parse().map_err(|_| before.fault(format!("timestamp {digits} is too large")))
}

fn utf8(text: &[u8], at: usize) -> Result<(), Fault> {
    let invalid = |error: std::str::Utf8Error| Fault {
        at: Some(at + error.valid_up_to()),
        what: "invalid UTF-8 in metadata".into(),
    };
    std::str::from_utf8(text).map(drop).map_err(invalid)
}

/// A text of the page without its backslashes. It is copied only if it has any.
fn plain(text: &[u8], at: usize, has_quotes: bool, made: &mut Vec<u8>) -> SeriesText {
    if memchr(b'\\', text).is_none() {
        return SeriesText { at: ByteRange::new(at, at + text.len()), is_made: false };
    }
    let start = made.len();
    made.extend_from_slice(unescaped(text, has_quotes).as_bytes());
    SeriesText { at: ByteRange::new(start, made.len()), is_made: true }
}
