//! InfluxDB's line protocol.
//!
//! ```text
//!  disk,host=a,path=/my\ files free=1024i,ratio=0.5,ok=true,note="text" 1700000000000000000
//!  └──────── series key ─────┘ └────────────── fields ────────────────┘ └─── timestamp ───┘
//! ```
//!
//! [`InfluxLines`] only finds the end of the series key. The caller looks the key up in a cache, and parses the tags of new
//! series with [`split_key`]. After an invalid line, reading continues with the next one.
//!
//! Clients disagree on whether a backslash in a name or tag is escaped. A line is read as if it were, and otherwise as
//! InfluxDB reads it. The labels of a series depend only on the text of its key, as the cache requires.

use memchr::{memchr2, memchr3, memmem};
use model::TimestampMs;

use crate::lines::{Cursor, Fault};
use crate::{BYTE_ORDER_MARK, ByteRange, number};

/// The fields of a line are kept in memory until the whole line is known to be valid.
const FIELDS_MAX: usize = 50_000;

/// The unit of timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InfluxPrecision {
    /// The unit from seconds to nanoseconds that gives a time between 1973 and 5138.
    Detected,
    /// The unit of the specification.
    Nanoseconds,
    /// Microseconds.
    Microseconds,
    /// This many milliseconds.
    Milliseconds(i64),
}

/// How a client writes a backslash in a name or tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Backslash {
    /// As Python's `influxdb`: in `C:\\ f=1`, the space ends the tag.
    Doubled,
    /// As Telegraf: in `D:\\ Data`, the second backslash escapes the space.
    Single,
}

/// A reader of a request body.
#[derive(Debug, Clone, Copy)]
pub struct InfluxLines<'a> {
    cursor: Cursor<'a>,
    precision: InfluxPrecision,
}

/// A line without its fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InfluxLine {
    /// Measurement and tags, not yet checked.
    pub key: ByteRange,
    /// If the line has one.
    pub timestamp_ms: Option<TimestampMs>,
    /// The rest of the timestamp: less than a million.
    pub nanoseconds: u32,
}

/// A numeric or boolean field.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct InfluxField {
    /// Still escaped.
    pub name: ByteRange,
    /// Booleans are 0 or 1.
    pub value: f64,
}

impl InfluxPrecision {
    /// Parses the `precision` parameter of InfluxDB 1 or 2.
    pub fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "" => Self::Detected,
            "n" | "ns" => Self::Nanoseconds,
            "u" | "us" | "µ" => Self::Microseconds,
            "ms" => Self::Milliseconds(1),
            "s" => Self::Milliseconds(1_000),
            "m" => Self::Milliseconds(60_000),
            "h" => Self::Milliseconds(3_600_000),
            _ => return None,
        })
    }

    /// Milliseconds, and the nanoseconds after them.
    fn split(self, time: i64) -> Option<(TimestampMs, u32)> {
        let (milliseconds, nanoseconds) = match (self, time.unsigned_abs()) {
            (Self::Nanoseconds, _) | (Self::Detected, 100_000_000_000_000_000..) => {
                (time.div_euclid(1_000_000), time.rem_euclid(1_000_000))
            }
            (Self::Microseconds, _) | (Self::Detected, 100_000_000_000_000..) => {
                (time.div_euclid(1_000), time.rem_euclid(1_000) * 1_000)
            }
            (Self::Detected, 100_000_000_000..) => (time, 0),
            (Self::Detected, _) => (time * 1_000, 0),
            (Self::Milliseconds(unit), _) => (time.checked_mul(unit)?, 0),
        };
        Some((milliseconds, u32::try_from(nanoseconds).ok()?))
    }
}

impl<'a> InfluxLines<'a> {
    /// A reader at the start of `body`.
    pub const fn new(body: &'a [u8], precision: InfluxPrecision) -> Self {
        Self { cursor: Cursor::new(body), precision }
    }

    /// Whether all lines have been read.
    #[inline]
    pub fn is_done(&self) -> bool {
        self.cursor.rest().is_empty()
    }

    /// Reads one line, and replaces `fields` with its fields, except for strings. Returns `None` for a comment or an empty
    /// line.
    pub fn read(&mut self, fields: &mut Vec<InfluxField>) -> Result<Option<InfluxLine>, Fault> {
        // Concatenated files have a mark in later lines, too.
        if self.cursor.rest().starts_with(BYTE_ORDER_MARK) {
            self.cursor.at += BYTE_ORDER_MARK.len();
        }
        let mut again = *self;
        let mut line = self.parse(fields, Backslash::Doubled);
        if line.is_err()
            && let Ok(valid) = again.parse(fields, Backslash::Single)
        {
            (*self, line) = (again, Ok(valid));
        }
        if !matches!(line, Ok(Some(_))) {
            self.cursor.line();
        }
        self.cursor.at += 1;
        line
    }

    fn parse(
        &mut self,
        fields: &mut Vec<InfluxField>,
        backslash: Backslash,
    ) -> Result<Option<InfluxLine>, Fault> {
        fields.clear();
        let cursor = &mut self.cursor;
        if is_at_end(cursor) || cursor.peek() == Some(b'#') {
            return Ok(None);
        }
        let key = escaped(cursor, backslash, |rest| memchr3(b' ', b'\n', b'\\', rest));
        if is_at_end(cursor) {
            return Err(cursor.fault("expected a space and fields, such as value=1"));
        }
        read_fields(cursor, backslash, fields)?;
        if is_at_end(cursor) {
            return Ok(Some(InfluxLine { key, timestamp_ms: None, nanoseconds: 0 }));
        }
        let (length, time) = integer(cursor.rest());
        let (timestamp_ms, nanoseconds) = time.and_then(|time| self.precision.split(time)).unzip();
        let before = *cursor;
        cursor.at += length;
        if time.is_some() && timestamp_ms.is_none() {
            return Err(before.fault("the timestamp is out of range, so the sender probably uses the wrong time unit or precision"));
        }
        if timestamp_ms.is_none() || !is_at_end(cursor) {
            return Err(before.fault(
                "expected an integer timestamp of at most 64 bits, and the end of the line",
            ));
        }
        Ok(Some(InfluxLine { key, timestamp_ms, nanoseconds: nanoseconds.unwrap_or(0) }))
    }
}

/// Skips whitespace, and returns whether the line ends after it.
#[inline]
fn is_at_end(cursor: &mut Cursor<'_>) -> bool {
    cursor.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r'));
    matches!(cursor.rest(), [] | [b'\n', ..])
}

/// Reads up to the first delimiter that is not escaped. `find` must find backslashes too.
#[inline]
fn escaped(
    cursor: &mut Cursor<'_>,
    backslash: Backslash,
    find: impl Fn(&[u8]) -> Option<usize>,
) -> ByteRange {
    let start = cursor.at;
    loop {
        let rest = cursor.rest();
        cursor.at += find(rest).unwrap_or(rest.len());
        cursor.at += match cursor.rest() {
            [b'\\'] | [b'\\', b'\n', ..] => 1,
            [b'\\', b'\\', ..] if backslash == Backslash::Single => 1,
            [b'\\', ..] => 2,
            _ => return ByteRange::new(start, cursor.at),
        };
    }
}

/// Reads the name of a tag or field and its equals sign.
#[inline]
fn name(cursor: &mut Cursor<'_>, backslash: Backslash) -> Option<ByteRange> {
    // Names are too short for `memchr`. Lowercase letters and `_` pass with the first comparison.
    let ends = |byte: &u8| *byte <= b'\\' && matches!(byte, b'=' | b',' | b' ' | b'\n' | b'\\');
    let name = escaped(cursor, backslash, |rest| rest.iter().position(ends));
    (!name.is_empty() && take(cursor, b'=')).then_some(name)
}

#[inline]
fn take(cursor: &mut Cursor<'_>, byte: u8) -> bool {
    let is_next = cursor.bytes.get(cursor.at) == Some(&byte);
    cursor.at += usize::from(is_next);
    is_next
}

#[inline]
fn read_fields(
    cursor: &mut Cursor<'_>,
    backslash: Backslash,
    fields: &mut Vec<InfluxField>,
) -> Result<(), Fault> {
    for _ in 0..FIELDS_MAX {
        let name = name(cursor, backslash)
            .ok_or_else(|| cursor.fault("expected a field as name=value"))?;
        let before = *cursor;
        if take(cursor, b'"') {
            escaped(cursor, Backslash::Doubled, |rest| memchr2(b'"', b'\\', rest));
            if !take(cursor, b'"') || !cursor.peek().is_none_or(ends_value) {
                // Strings may contain line breaks, but an unclosed one must not hide the next lines.
                *cursor = before;
                return Err(
                    cursor.fault("the string has no closing quote, or contains an unescaped one")
                );
            }
        } else {
            let invalid = || before.fault("expected a number, a boolean or a quoted string");
            fields.push(InfluxField { name, value: value(cursor).ok_or_else(invalid)? });
        }
        if !take(cursor, b',') {
            return Ok(());
        }
    }
    Err(cursor.fault(format!("more than {FIELDS_MAX} fields; split the line")))
}

#[inline]
const fn ends_value(byte: u8) -> bool {
    matches!(byte, b',' | b' ' | b'\n' | b'\r' | b'\t')
}

#[inline]
fn value(cursor: &mut Cursor<'_>) -> Option<f64> {
    let rest = cursor.rest();
    let (length, whole) = integer(rest);
    cursor.at += length;
    match cursor.take_while(|byte| !ends_value(byte)) {
        b"i" => whole.map(|whole| whole as f64),
        b"u" => str::from_utf8(&rest[..length]).ok()?.parse::<u64>().ok().map(|it| it as f64),
        b"t" | b"T" | b"true" | b"True" | b"TRUE" if length == 0 => Some(1.0),
        b"f" | b"F" | b"false" | b"False" | b"FALSE" if length == 0 => Some(0.0),
        tail => number(&rest[..length + tail.len()]),
    }
}

/// The length of the integer that `text` starts with, and its value unless it is empty or too large.
#[inline]
fn integer(text: &[u8]) -> (usize, Option<i64>) {
    let sign = usize::from(text.first() == Some(&b'-'));
    let (mut length, mut sum) = (sign, 0_u64);
    while let Some(digit @ b'0'..=b'9') = text.get(length) {
        sum = sum.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
        length += 1;
    }
    // Nineteen digits do not wrap.
    let value = match length - sign {
        1..=19 if sign == 0 => i64::try_from(sum).ok(),
        1..=19 => 0_i64.checked_sub_unsigned(sum),
        _ => None,
    };
    (length, value)
}

/// Passes the tags of a series key to `each`, and returns its measurement. All are still escaped.
pub fn split_key<'a>(
    body: &'a [u8],
    key: ByteRange,
    each: impl FnMut(&'a [u8], &'a [u8]),
) -> Result<&'a [u8], Fault> {
    let is_single = memmem::find(key.of(body), br"\\").is_some()
        && split_key_as(body, key, Backslash::Doubled, |_, _| {}).is_err();
    split_key_as(body, key, if is_single { Backslash::Single } else { Backslash::Doubled }, each)
}

fn split_key_as<'a>(
    body: &'a [u8],
    key: ByteRange,
    backslash: Backslash,
    mut each: impl FnMut(&'a [u8], &'a [u8]),
) -> Result<&'a [u8], Fault> {
    let bytes = ByteRange { start: 0, end: key.end }.of(body);
    let cursor = &mut Cursor { bytes, at: key.start as usize };
    let comma = |rest: &[u8]| memchr2(b',', b'\\', rest);
    let measurement = escaped(cursor, backslash, comma);
    if measurement.is_empty() {
        return Err(cursor.fault("expected a measurement"));
    }
    while take(cursor, b',') {
        let name =
            name(cursor, backslash).ok_or_else(|| cursor.fault("expected a tag as name=value"))?;
        each(name.of(body), escaped(cursor, backslash, comma).of(body));
    }
    Ok(measurement.of(body))
}

/// A name or tag value without its escapes. A backslash before any other byte is literal, as in `C:\temp`.
pub fn unescape(mut text: &[u8]) -> impl Iterator<Item = u8> {
    // If backslashes were doubled, the text would have ended at a delimiter that this finds.
    let cursor = &mut Cursor { bytes: text, at: 0 };
    escaped(cursor, Backslash::Doubled, |rest| memchr3(b' ', b',', b'\\', rest));
    let is_doubled = cursor.rest().is_empty();
    std::iter::from_fn(move || {
        if matches!(text, [b'\\', b',' | b' ' | b'=', ..])
            || (is_doubled && text.starts_with(br"\\"))
        {
            text = &text[1..];
        }
        text.split_off_first().copied()
    })
}
