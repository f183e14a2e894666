//! The tokens of a JSON text. Strings are bytes: invalid UTF-8 costs only its data point, later.

use std::borrow::Cow;

use exposition::BYTE_ORDER_MARK;

use super::Expected;

/// A position in a JSON text. Every method skips leading whitespace.
#[derive(Debug)]
pub(super) struct Tokens<'a> {
    rest: &'a [u8],
    len: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a [u8]) -> Self {
        Self { rest: text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text), len: text.len() }
    }

    pub(super) const fn offset(&self) -> usize {
        self.len - self.rest.len()
    }

    pub(super) fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    /// Consumes `byte` if it is next.
    pub(super) fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    pub(super) fn require(&mut self, byte: u8, expected: Expected) -> Result<(), Expected> {
        if self.take(byte) { Ok(()) } else { Err(expected) }
    }

    pub(super) fn take_null(&mut self) -> bool {
        let Some(rest) = self.rest.trim_ascii_start().strip_prefix(b"null") else { return false };
        self.rest = rest;
        true
    }

    /// A string, without its quotes and escapes.
    pub(super) fn string(&mut self) -> Result<Cow<'a, [u8]>, Expected> {
        self.require(b'"', "a string")?;
        let mut unescaped = Vec::new();
        loop {
            let end = self.rest.iter().position(|byte| matches!(byte, b'"' | b'\\'));
            let (text, rest) = self.rest.split_at(end.ok_or("a closing quote")?);
            self.rest = &rest[1..];
            if rest[0] == b'"' && unescaped.is_empty() {
                return Ok(Cow::Borrowed(text));
            }
            unescaped.extend_from_slice(text);
            if rest[0] == b'"' {
                return Ok(Cow::Owned(unescaped));
            }
            let character = self.escape().ok_or("a valid escape sequence")?;
            unescaped.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    /// The text of a number, a keyword or a string.
    pub(super) fn scalar(&mut self) -> Result<Cow<'a, [u8]>, Expected> {
        if self.peek() == Some(b'"') {
            return self.string();
        }
        let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let (word, rest) = self.rest.split_at(self.rest.iter().take_while(is_part).count());
        self.rest = rest;
        Ok(Cow::Borrowed(word))
    }

    pub(super) fn skip_scalar(&mut self) -> Result<(), Expected> {
        let is_string = self.peek() == Some(b'"');
        match &*self.scalar()? {
            b"true" | b"false" | b"null" | [b'-' | b'0'..=b'9', ..] => Ok(()),
            _ if is_string => Ok(()),
            _ => Err("a value"),
        }
    }

    /// Reads what follows a backslash.
    fn escape(&mut self) -> Option<char> {
        Some(match *self.rest.split_off_first()? {
            byte @ (b'"' | b'\\' | b'/') => char::from(byte),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => self.code_point()?,
            _ => return None,
        })
    }

    /// Half of a surrogate pair, which JavaScript sends for a truncated string, becomes U+FFFD.
    fn code_point(&mut self) -> Option<char> {
        let mut code = hex(self.rest.split_off(..4)?)?;
        let next = self.rest.strip_prefix(b"\\u").and_then(|rest| hex(rest.get(..4)?));
        if let (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) = (code, next) {
            code = 0x1_0000 + ((code - 0xd800) << 10) + (low - 0xdc00);
            self.rest = &self.rest[6..];
        }
        Some(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }
}

/// The value of up to eight hexadecimal digits.
pub(super) fn hex(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0, |sum, digit| Some(sum * 16 + char::from(*digit).to_digit(16)?))
}
