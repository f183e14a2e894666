//! The text of a series, `name{label="value"}`, read and written.
//!
//! A name that is not a plain one stands within the braces: `{"a.b",label="value"}`.

use std::borrow::Cow;

use memchr::memchr;
use model::histogram::OpenMetricsFloat;
use model::labels::{METRIC_NAME, is_legacy_name};

use super::lines::{Cursor, Fault, is_name_byte, is_name_start};
use super::number::number;
use super::{ByteRange, ExposedLabels, MetricKind, SeriesText};

/// What may stand around names and values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// Blanks between all parts; no comma is needed; a value may have line breaks.
    Text,
    /// Nothing.
    OpenMetrics,
    /// Nothing, and no metric has a name here.
    Exemplar,
}

/// Whether `text` is one series and nothing else.
pub fn is_series(text: &[u8], syntax: Syntax) -> bool {
    let mut cursor = Cursor::new(text);
    read_series(&mut cursor, syntax, |_, _| {}).is_ok() && cursor.peek().is_none()
}

/// Reads a series and gives its labels to `each`, name and value as they stand; the metric's name comes as `__name__`.
pub(super) fn read_series<'p>(
    cursor: &mut Cursor<'p>,
    syntax: Syntax,
    mut each: impl FnMut(&'p [u8], &'p [u8]),
) -> Result<(), Fault> {
    let start = cursor.at;
    let name = cursor.name(true);
    if !name.is_empty() {
        each(METRIC_NAME.as_bytes(), name);
    }
    let end = cursor.at;
    if syntax == Syntax::Text && !name.is_empty() {
        cursor.skip_blanks();
    }
    if cursor.take(b"{") {
        let mut is_named = !name.is_empty();
        read_labels(cursor, syntax, &mut is_named, &mut each)?;
        if !is_named {
            return Err(cursor.fault("metric name not set"));
        }
    } else if name.is_empty() {
        return Err(cursor.expected("the name of a metric"));
    } else {
        cursor.at = end;
    }
    match std::str::from_utf8(&cursor.bytes[start..cursor.at]) {
        Ok(_) => Ok(()),
        Err(error) => {
            cursor.at = start + error.valid_up_to();
            Err(cursor.fault("invalid UTF-8 in a series"))
        }
    }
}

/// Reads labels up to the closing brace. A quoted text without a value is the metric's name.
pub(super) fn read_labels<'p>(
    cursor: &mut Cursor<'p>,
    syntax: Syntax,
    is_named: &mut bool,
    each: &mut impl FnMut(&'p [u8], &'p [u8]),
) -> Result<(), Fault> {
    let skip_blanks = |cursor: &mut Cursor<'p>| {
        if syntax == Syntax::Text {
            cursor.skip_blanks();
        }
    };
    loop {
        skip_blanks(cursor);
        if cursor.take(b"}") {
            return Ok(());
        }
        let is_quoted = cursor.peek() == Some(b'"');
        let name = if is_quoted { quoted_name(cursor, syntax)? } else { cursor.name(false) };
        if name.is_empty() && !is_quoted {
            return Err(cursor.expected("a label name"));
        }
        skip_blanks(cursor);
        if cursor.take(b"=") {
            skip_blanks(cursor);
            each(name, value(cursor, syntax)?);
            skip_blanks(cursor);
            if !cursor.take(b",") && syntax != Syntax::Text && cursor.peek() != Some(b'}') {
                return Err(cursor.expected("a comma or a closing brace"));
            }
            continue;
        }
        let is_alone = is_quoted && matches!(cursor.peek(), Some(b',' | b'}'));
        if !is_alone || syntax == Syntax::Exemplar {
            return Err(cursor.expected("an equals sign"));
        }
        if *is_named {
            return Err(cursor.fault("metric name already set"));
        }
        *is_named = true;
        each(METRIC_NAME.as_bytes(), name);
        cursor.take(b",");
    }
}

/// A name between quotes, as it stands.
pub(super) fn quoted_name<'p>(cursor: &mut Cursor<'p>, syntax: Syntax) -> Result<&'p [u8], Fault> {
    let before = *cursor;
    let name = cursor.quoted().filter(|name| {
        memchr(0, name).is_none() && (syntax != Syntax::Exemplar || memchr(b'\n', name).is_none())
    });
    name.ok_or_else(|| before.expected("a name between quotes"))
}

fn value<'p>(cursor: &mut Cursor<'p>, syntax: Syntax) -> Result<&'p [u8], Fault> {
    let before = *cursor;
    let value = cursor.quoted().filter(|value| match syntax {
        Syntax::Text => true,
        Syntax::OpenMetrics => memchr(b'\n', value).is_none(),
        Syntax::Exemplar => memchr(b'\n', value).is_none() && memchr(0, value).is_none(),
    });
    value.ok_or_else(|| before.expected("a label value between quotes"))
}

/// The labels that a text has, in its order. `le` and `quantile` are written as OpenMetrics does, where `kind` says what
/// they are.
pub fn labels(text: &[u8], kind: MetricKind) -> Result<ExposedLabels<'_>, Fault> {
    let number_label = match kind {
        MetricKind::Histogram => "le",
        MetricKind::Summary => "quantile",
        _ => "",
    };
    let mut labels = ExposedLabels::new();
    let mut cursor = Cursor::new(text);
    read_series(&mut cursor, Syntax::Text, |name, value| {
        let (name, mut value) = (unescaped(name, true), unescaped(value, true));
        if name == number_label
            && let Some(number) = number(value.as_bytes())
        {
            value = Cow::Owned(OpenMetricsFloat(number).to_string());
        }
        labels.push((name, value));
    })?;
    if cursor.at < text.len() {
        return Err(cursor.expected("the end of the series"));
    }
    Ok(labels)
}

/// A text with `\\`, `\n` and, if it has quotes, `\"` as what they stand for. Any other backslash is one.
pub(super) fn unescaped(text: &[u8], has_quotes: bool) -> Cow<'_, str> {
    let escaped = String::from_utf8_lossy(text);
    if !escaped.contains('\\') {
        return escaped;
    }
    let mut plain = String::with_capacity(escaped.len());
    let mut characters = escaped.chars().peekable();
    while let Some(character) = characters.next() {
        let meant = match characters.peek() {
            Some('\\') => Some('\\'),
            Some('n') => Some('\n'),
            Some('"') if has_quotes => Some('"'),
            _ => None,
        };
        if let Some(meant) = meant.filter(|_| character == '\\') {
            characters.next();
            plain.push(meant);
        } else {
            plain.push(character);
        }
    }
    Cow::Owned(plain)
}

/// Writes `,name="value"`: a piece of what [`put_series`] takes.
pub fn put_label(out: &mut Vec<u8>, name: &str, value: &str) {
    out.push(b',');
    if is_legacy_name(name) {
        out.extend_from_slice(name.as_bytes());
    } else {
        put_quoted(out, &[name]);
    }
    out.push(b'=');
    put_quoted(out, &[value]);
}

/// Writes a series as the text formats have it. The parts of its name are one name, and `labels` come from
/// [`put_label`].
pub fn put_series(out: &mut Vec<u8>, name: [&str; 2], labels: [&[u8]; 2]) -> SeriesText {
    let start = out.len();
    let is_plain =
        name[0].bytes().next().is_some_and(is_name_start) && name[0].bytes().all(is_name_byte);
    if is_plain {
        out.extend_from_slice(name[0].as_bytes());
        out.extend_from_slice(name[1].as_bytes());
    } else {
        out.push(b'{');
        put_quoted(out, &name);
    }
    let first_comma = out.len();
    out.extend_from_slice(labels[0]);
    out.extend_from_slice(labels[1]);
    if is_plain && let Some(first_comma) = out.get_mut(first_comma) {
        *first_comma = b'{';
        out.push(b'}');
    } else if !is_plain {
        out.push(b'}');
    }
    SeriesText { at: ByteRange::new(start, out.len()), is_made: true }
}

fn put_quoted(out: &mut Vec<u8>, parts: &[&str]) {
    out.push(b'"');
    for byte in parts.iter().flat_map(|part| part.bytes()) {
        match byte {
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'"' => out.extend_from_slice(b"\\\""),
            b'\n' => out.extend_from_slice(b"\\n"),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}
