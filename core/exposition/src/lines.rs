//! A page of text, read from line to line.

use std::borrow::Cow;

use memchr::{memchr, memchr_iter, memchr2, memrchr};
use model::Sample;

use super::number::number;
use super::openmetrics::milliseconds;
use super::series::Syntax;
use super::{ByteRange, MetricKind, SampleEntry, SeriesText, SyntaxError};

/// A page and what has been read of it.
#[derive(Debug, Clone)]
pub struct Lines<'p> {
    pub(super) cursor: Cursor<'p>,
    /// What the last `TYPE` line says.
    pub(super) kind: MetricKind,
    pub(super) accepts_dump: bool,
}

/// Some bytes, and a place in them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor<'p> {
    pub(super) bytes: &'p [u8],
    pub(super) at: usize,
}

/// What is wrong with a page, and where if that says more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// The byte offset.
    pub at: Option<usize>,
    /// The message.
    pub what: Cow<'static, str>,
}

impl<'p> Lines<'p> {
    /// A reader at the start of `page`.
    pub const fn new(page: &'p [u8]) -> Self {
        Self { cursor: Cursor::new(page), kind: MetricKind::Unknown, accepts_dump: false }
    }

    /// Lets the text format have the metric name as a label, as `promtool tsdb dump` writes it. No scrape accepts that.
    #[must_use]
    pub const fn accepting_dump(self) -> Self {
        Self { accepts_dump: true, ..self }
    }

    /// The bytes that have not been read yet.
    #[inline]
    pub fn rest(&self) -> &'p [u8] {
        self.cursor.rest()
    }

    /// Skips `line` if it is next, and returns whether it was.
    pub fn skip(&mut self, line: &[u8]) -> bool {
        self.cursor.take(line)
    }

    /// Reads the next line if it is exactly `series`, a value and a timestamp. Otherwise reads nothing. `series` must be the
    /// text of an earlier entry, so that it needs no parsing.
    #[inline]
    pub fn sample_of(&mut self, series: &[u8], syntax: Syntax) -> Option<Sample> {
        let rest = self.rest().strip_prefix(series)?.strip_prefix(b" ")?;
        let (blank, end) = (memchr2(b' ', b'\n', rest)?, memchr(b'\n', rest)?);
        let (value, time) = (number(&rest[..blank])?, rest.get(blank + 1..end)?);
        let timestamp_ms = if syntax == Syntax::Text {
            // Eighteen digits cannot overflow.
            let digit = |sum: i64, byte: &u8| {
                byte.is_ascii_digit().then(|| sum * 10 + i64::from(byte - b'0'))
            };
            (1..=18).contains(&time.len()).then_some(time)?.iter().try_fold(0, digit)?
        } else {
            milliseconds(number(time)?)?
        };
        self.cursor.at += series.len() + end + 2;
        Some(Sample { timestamp_ms, value })
    }

    /// Takes the next line apart from behind: its last blank divides series and value. `None` if that could be wrong for
    /// a page without mistakes; nothing is read then.
    ///
    /// It is right if the text before the blank is a bare name, or ends with the quote of the last label and the brace. A
    /// quote within a value has a backslash before it, and one that begins a value or a name has one of the bytes that
    /// [`ends_with_label`] excludes. So no timestamp, exemplar, or value with a line break is taken for something else.
    /// Only exemplars without timestamp end like a series, and these have a `#`, of which `stop` warns.
    #[inline]
    pub fn guess(&mut self, stop: u8) -> Option<SampleEntry> {
        let rest = self.cursor.rest();
        if !rest.first().is_some_and(|first| *first == b'{' || is_name_start(*first)) {
            return None;
        }
        let line = &rest[..memchr2(b'\n', stop, rest)?];
        if rest[line.len()] != b'\n' {
            return None;
        }
        let blank = memrchr(b' ', line)?;
        let series = &line[..blank];
        if !ends_with_label(series) && !series.iter().all(|byte| is_name_byte(*byte)) {
            return None;
        }
        let value = number(&line[blank + 1..])?;
        let start = self.cursor.at;
        self.cursor.at += line.len() + 1;
        let series = SeriesText { at: ByteRange::new(start, start + blank), is_made: false };
        Some(SampleEntry {
            series,
            value,
            kind: self.kind,
            is_guessed: true,
            ..SampleEntry::default()
        })
    }
}

/// Whether a text ends with the closing quote of a label, and the closing brace.
#[inline]
fn ends_with_label(series: &[u8]) -> bool {
    let [.., before, b'"', b'}'] = series else { return false };
    !matches!(before, b'\\' | b'=' | b'{' | b',' | b'"' | b' ' | b'\t')
}

/// Whether the name of a metric may begin with this byte.
#[inline]
pub(super) const fn is_name_start(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || byte == b':'
}

/// Whether this byte may stand in the name of a metric.
#[inline]
pub(super) const fn is_name_byte(byte: u8) -> bool {
    is_name_start(byte) || byte.is_ascii_digit()
}

impl<'p> Cursor<'p> {
    pub(super) const fn new(bytes: &'p [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    #[inline]
    pub(super) fn rest(&self) -> &'p [u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    pub(super) fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    /// Goes past `expected`, if it is next.
    pub(super) fn take(&mut self, expected: &[u8]) -> bool {
        let is_next = self.rest().starts_with(expected);
        self.at += if is_next { expected.len() } else { 0 };
        is_next
    }

    /// Goes past blanks and tabs.
    pub(super) fn skip_blanks(&mut self) {
        self.take_while(|byte| matches!(byte, b' ' | b'\t'));
    }

    pub(super) fn take_while(&mut self, belongs: impl Fn(u8) -> bool) -> &'p [u8] {
        let rest = self.rest();
        let end = rest.iter().position(|byte| !belongs(*byte)).unwrap_or(rest.len());
        self.at += end;
        &rest[..end]
    }

    /// The name of a metric; of a label if `has_colons` is false. Empty if there is none.
    pub(super) fn name(&mut self, has_colons: bool) -> &'p [u8] {
        if self.peek().is_some_and(|first| first.is_ascii_digit()) {
            return &[];
        }
        self.take_while(|byte| is_name_byte(byte) && (has_colons || byte != b':'))
    }

    /// The rest of the line, without its end.
    pub(super) fn line(&mut self) -> &'p [u8] {
        let rest = self.rest();
        let end = memchr(b'\n', rest).unwrap_or(rest.len());
        self.at += end;
        &rest[..end]
    }

    /// What stands between two quotes, backslashes included. `None` if there are none.
    pub(super) fn quoted(&mut self) -> Option<&'p [u8]> {
        let inner = self.rest().strip_prefix(b"\"")?;
        let mut end = 0;
        loop {
            end += memchr2(b'"', b'\\', &inner[end..])?;
            if inner[end] == b'"' {
                break;
            }
            // What follows a backslash is part of the text, except for the end of a line.
            if inner.get(end + 1).is_none_or(|next| *next == b'\n') {
                return None;
            }
            end += 2;
        }
        self.at += end + 2;
        Some(&inner[..end])
    }

    /// That something else was expected here.
    #[cold]
    pub(super) fn expected(&self, what: &str) -> Fault {
        let found = match self.peek() {
            Some(byte) => format!("{:?}", char::from(byte)),
            None => "the end".to_owned(),
        };
        self.fault(format!("expected {what}, found {found}"))
    }

    #[cold]
    pub(super) fn fault(&self, what: impl Into<Cow<'static, str>>) -> Fault {
        Fault { at: Some(self.at), what: what.into() }
    }
}

impl Fault {
    /// One that is not at a place.
    #[cold]
    pub fn whole(what: impl Into<Cow<'static, str>>) -> Self {
        Self { at: None, what: what.into() }
    }

    /// With line and column, in bytes.
    #[cold]
    pub fn within(self, bytes: &[u8]) -> SyntaxError {
        let Some(at) = self.at else { return SyntaxError { text: self.what.into_owned() } };
        let before = &bytes[..at.min(bytes.len())];
        let line = memchr_iter(b'\n', before).count() + 1;
        let column = before.len() - memrchr(b'\n', before).map_or(0, |end| end + 1) + 1;
        SyntaxError { text: format!("line {line}, column {column}: {}", self.what) }
    }
}
