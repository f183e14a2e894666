//! Numbers, characters and texts as Go writes them (`strconv`).

use std::borrow::Cow;
use std::str::Chars;

/// A number in a template. Where it stands decides whether it is an integer.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Number {
    /// As it is written.
    pub(super) text: Box<str>,
    /// Its value, if that is whole and fits.
    pub(super) int: Option<i64>,
    pub(super) float: f64,
    /// Whether it is a floating-point number where nothing else decides.
    pub(super) is_float: bool,
}

/// What an escape sequence stands for.
enum Unit {
    Byte(u8),
    Char(char),
}

impl Number {
    /// Reads a number.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let quoted = || promql::quote(text);
        if text.ends_with('i') {
            return Err(format!("complex numbers are not supported: {}", quoted()));
        }
        let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
        let is_hex = digits.starts_with("0x") || digits.starts_with("0X");
        let looks_whole = !text.contains(if is_hex { &['.', 'p', 'P'] } else { &['.', 'e', 'E'] });
        if looks_whole {
            let whole = parse_int(text).ok_or_else(|| match parse_float(text) {
                Ok(_) => format!("integer overflow: {}", quoted()),
                Err(_) => format!("illegal number syntax: {}", quoted()),
            })?;
            let int =
                i64::try_from(whole).map_err(|_| format!("integer overflow: {}", quoted()))?;
            return Ok(Self {
                text: text.into(),
                int: Some(int),
                float: float(int),
                is_float: false,
            });
        }
        let float =
            parse_float(text).map_err(|_| format!("illegal number syntax: {}", quoted()))?;
        Ok(Self { text: text.into(), int: whole(float), float, is_float: true })
    }

    /// Reads a character in single quotes, which is a number too.
    pub(super) fn read_character(text: &str) -> Result<Self, String> {
        let mut rest = text[1..].chars();
        let code = match unescape(&mut rest, '\'').ok_or("invalid syntax")? {
            Unit::Byte(byte) => u32::from(byte),
            Unit::Char(c) => u32::from(c),
        };
        if rest.as_str() != "'" {
            return Err(format!("malformed character constant: {text}"));
        }
        let (int, float) = (Some(i64::from(code)), f64::from(code));
        Ok(Self { text: text.into(), int, float, is_float: false })
    }
}

/// The value of a text in double or back quotes. Bytes that are no UTF-8 become replacement characters.
pub(super) fn unquote(quoted: &str) -> Option<String> {
    let inner = &quoted[1..quoted.len() - 1];
    if quoted.starts_with('`') {
        return Some(inner.replace('\r', ""));
    }
    let mut bytes = Vec::with_capacity(inner.len());
    let mut rest = inner.chars();
    while !rest.as_str().is_empty() {
        match unescape(&mut rest, '"')? {
            Unit::Byte(byte) => bytes.push(byte),
            Unit::Char(c) => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads a floating-point number; the error is what Go says of it.
pub(super) fn parse_float(text: &str) -> Result<f64, &'static str> {
    const SYNTAX: &str = "invalid syntax";
    let plain = without_underscores(text).ok_or(SYNTAX)?;
    let digits = plain.strip_prefix(['+', '-']).unwrap_or(&plain);
    if let Some(hex) = digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        let value = parse_hex_float(hex).ok_or(SYNTAX)?;
        return Ok(if plain.starts_with('-') { -value } else { value });
    }
    let value: f64 = plain.parse().map_err(|_| SYNTAX)?;
    if value.is_infinite() && digits.starts_with(|c: char| !c.is_ascii_alphabetic()) {
        return Err("value out of range");
    }
    Ok(value)
}

/// `1.8p3`, without its `0x`.
fn parse_hex_float(text: &str) -> Option<f64> {
    let (mantissa, exponent) = text.split_once(['p', 'P'])?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut value = 0.0;
    for digit in whole.chars().chain(fraction.chars()) {
        value = f64::mul_add(value, 16.0, f64::from(digit.to_digit(16)?));
    }
    let point = i32::try_from(fraction.len()).ok()?.checked_mul(4)?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(point)?;
    (!whole.is_empty() || !fraction.is_empty()).then(|| value * f64::from(exponent).exp2())
}

/// Reads an integer in the base that its prefix indicates.
fn parse_int(text: &str) -> Option<i128> {
    let plain = without_underscores(text)?;
    let digits = plain.strip_prefix(['+', '-']).unwrap_or(&plain);
    let lower = digits.to_ascii_lowercase();
    let (radix, digits) = match lower.as_bytes() {
        [b'0', b'x', ..] => (16, &lower[2..]),
        [b'0', b'o', ..] => (8, &lower[2..]),
        [b'0', b'b', ..] => (2, &lower[2..]),
        [b'0', _, ..] => (8, &lower[1..]),
        _ => (10, &*lower),
    };
    if digits.starts_with(['+', '-']) {
        return None;
    }
    let value = i128::from_str_radix(digits, radix).ok()?;
    Some(if plain.starts_with('-') { -value } else { value })
}

/// A number without the underscores between its digits; `None` if one stands elsewhere.
fn without_underscores(text: &str) -> Option<Cow<'_, str>> {
    if !text.contains('_') {
        return Some(Cow::Borrowed(text));
    }
    let digits = text.trim_start_matches(['+', '-']).to_ascii_lowercase();
    let has_prefix = ["0x", "0o", "0b"].iter().any(|prefix| digits.starts_with(prefix));
    let bytes = &digits.as_bytes()[if has_prefix { 2 } else { 0 }..];
    let is_separator = |at: usize| {
        // A prefix counts as a digit.
        let before = at.checked_sub(1).map_or(has_prefix, |at| bytes[at].is_ascii_hexdigit());
        before && bytes.get(at + 1).is_some_and(u8::is_ascii_hexdigit)
    };
    let all_separate = (0..bytes.len()).all(|at| bytes[at] != b'_' || is_separator(at));
    all_separate.then(|| Cow::Owned(text.replace('_', "")))
}

/// The next character between `quote`s, which stands for itself or begins an escape sequence.
fn unescape(rest: &mut Chars<'_>, quote: char) -> Option<Unit> {
    let c = rest.next()?;
    if c != '\\' {
        return (c != quote && c != '\n').then_some(Unit::Char(c));
    }
    let kind = rest.next()?;
    let (digits, radix) = match kind {
        'x' => (2, 16),
        'u' => (4, 16),
        'U' => (8, 16),
        '0'..='7' => (2, 8),
        _ => {
            return Some(Unit::Char(match kind {
                'a' => '\u{7}',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\u{b}',
                '\\' => '\\',
                c if c == quote => c,
                _ => return None,
            }));
        }
    };
    let mut value = kind.to_digit(8).filter(|_| radix == 8).unwrap_or(0);
    for _ in 0..digits {
        value = value.checked_mul(radix)?.checked_add(rest.next()?.to_digit(radix)?)?;
    }
    if matches!(kind, 'u' | 'U') {
        return char::from_u32(value).map(Unit::Char);
    }
    u8::try_from(value).ok().map(Unit::Byte)
}

/// Whether a name may have this character.
pub(super) fn is_word(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

/// `U+0023 '#'`
pub(super) fn code_point(c: char) -> String {
    let code = format!("U+{:04X}", u32::from(c));
    // What does not show is quoted as an escape sequence.
    if promql::quote(c.encode_utf8(&mut [0; 4])).starts_with("\"\\") && !matches!(c, '"' | '\\') {
        return code;
    }
    format!("{code} '{c}'")
}

/// The nearest floating-point number.
#[expect(clippy::cast_precision_loss, reason = "Go rounds as well")]
pub(super) fn float(int: i64) -> f64 {
    int as f64
}

/// A floating-point number as an integer, if it is one.
pub(super) fn whole(float: f64) -> Option<i64> {
    (float.fract() == 0.0 && float.abs() < 9_223_372_036_854_775_808.0).then(|| truncated(float))
}

/// A floating-point number without its fraction; the nearest integer there is, if it is too large.
#[expect(clippy::cast_possible_truncation, reason = "this is what it is for")]
pub(super) fn truncated(float: f64) -> i64 {
    float as i64
}

#[cfg(test)]
mod tests;
