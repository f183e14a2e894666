//! Where the values of a JSON document start and end. The syntax has been checked before, so nothing here can fail.

use std::borrow::Cow;
use std::iter::{from_fn, repeat_n};

use serde::de::Error as _;
use serde_json::Error;

/// One value, or one key, of a valid document.
#[derive(Clone, Copy)]
pub(super) struct Span<'a> {
    document: &'a [u8],
    start: usize,
    end: usize,
    /// How many arrays and objects enclose it.
    pub depth: u8,
}

impl<'a> Span<'a> {
    /// The first value of the document.
    pub(super) fn root(document: &'a [u8]) -> Self {
        Self::after(document, 0, 0)
    }

    /// The next value from `offset` on. It is empty at the end of an array or object.
    fn after(document: &'a [u8], offset: usize, depth: u8) -> Self {
        let is_separator = |byte: &&u8| matches!(byte, b',' | b':' | ..=b' ');
        let start = offset + document[offset..].iter().take_while(is_separator).count();
        Self { document, start, end: start + value_length(&document[start..]), depth }
    }

    pub(super) fn bytes(self) -> &'a [u8] {
        &self.document[self.start..self.end]
    }

    pub(super) fn is_null(self) -> bool {
        self.bytes() == b"null"
    }

    /// The elements of an array, or the alternating keys and values of an object.
    pub(super) fn children(self) -> impl Iterator<Item = Self> {
        let mut offset = self.start + 1;
        from_fn(move || {
            let child = Self::after(self.document, offset, self.depth + 1);
            offset = child.end;
            (child.start < child.end).then_some(child)
        })
    }

    /// The keys and values of an object.
    pub(super) fn members(self) -> impl Iterator<Item = (Self, Self)> {
        let mut children = self.children();
        from_fn(move || children.next().zip(children.next()))
    }

    /// The content of a string.
    pub(super) fn text(self) -> Cow<'a, str> {
        let content = &self.document[self.start + 1..self.end - 1];
        if let Ok(text) = str::from_utf8(content)
            && !text.contains('\\')
        {
            return text.into();
        }
        let mut text = String::with_capacity(content.len());
        for chunk in content.utf8_chunks() {
            unescape(chunk.valid(), &mut text);
            // Go replaces each byte, where `from_utf8_lossy` replaces each sequence.
            text.extend(repeat_n(char::REPLACEMENT_CHARACTER, chunk.invalid().len()));
        }
        text.into()
    }

    /// Adds the position of this value to an error that has none.
    pub(super) fn locate<T>(self, result: Result<T, Error>) -> Result<T, Error> {
        result.map_err(|error| if error.line() == 0 { self.with_position(&error) } else { error })
    }

    /// As in `serde_json`, the position is that of the last byte. [`Error::line`] is parsed from this suffix.
    fn with_position(self, error: &Error) -> Error {
        let mut lines = self.document[..self.end].rsplit(|&byte| byte == b'\n');
        let column = lines.next().map_or(0, <[u8]>::len);
        Error::custom(format!("{error} at line {} column {column}", lines.count() + 1))
    }
}

fn value_length(bytes: &[u8]) -> usize {
    let is_numeric = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
    match bytes {
        [b'"', ..] => string_length(bytes),
        [b'[' | b'{', ..] => container_length(bytes),
        [b'n' | b't', ..] => "null".len(),
        [b'f', ..] => "false".len(),
        _ => bytes.iter().take_while(is_numeric).count(),
    }
}

fn string_length(bytes: &[u8]) -> usize {
    let mut length = 1;
    loop {
        match bytes[length] {
            b'"' => return length + 1,
            b'\\' => length += 2,
            _ => length += 1,
        }
    }
}

fn container_length(bytes: &[u8]) -> usize {
    let (mut length, mut open) = (1, 1_usize);
    while open > 0 {
        match bytes[length] {
            b'"' => length += string_length(&bytes[length..]) - 1,
            b'[' | b'{' => open += 1,
            b']' | b'}' => open -= 1,
            _ => {}
        }
        length += 1;
    }
    length
}

fn unescape(mut rest: &str, text: &mut String) {
    while let Some(backslash) = rest.find('\\') {
        text.push_str(&rest[..backslash]);
        rest = &rest[backslash..];
        let units = from_fn(|| {
            let (unit, length) = escaped_unit(rest)?;
            rest = &rest[length..];
            Some(unit)
        });
        text.extend(char::decode_utf16(units).map(|it| it.unwrap_or(char::REPLACEMENT_CHARACTER)));
    }
    text.push_str(rest);
}

/// The UTF-16 code unit and the length of the escape sequence at the start of `text`, if there is one.
fn escaped_unit(text: &str) -> Option<(u16, usize)> {
    let byte = match text.strip_prefix('\\')?.as_bytes()[0] {
        b'u' => return Some((u16::from_str_radix(&text[2..6], 16).unwrap_or_default(), 6)),
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        other => other,
    };
    Some((byte.into(), 2))
}
