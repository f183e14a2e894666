//! Texts inside of other languages: HTML, JavaScript, URLs.

use std::borrow::Cow;
use std::fmt::Write as _;

/// What the builtin `html` makes of a text.
pub(in crate::template) fn escape_html(text: &str) -> Cow<'_, str> {
    replaced(text, |c| match c {
        '\0' => Some("\u{fffd}"),
        '"' => Some("&#34;"),
        '\'' => Some("&#39;"),
        '&' => Some("&amp;"),
        '<' => Some("&lt;"),
        '>' => Some("&gt;"),
        _ => None,
    })
}

/// `text` with other texts for some characters.
pub(super) fn replaced(
    text: &str,
    replacement: impl Fn(char) -> Option<&'static str>,
) -> Cow<'_, str> {
    if !text.chars().any(|c| replacement(c).is_some()) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match replacement(c) {
            Some(replacement) => out.push_str(replacement),
            None => out.push(c),
        }
    }
    Cow::Owned(out)
}

/// A text between quotes in JavaScript.
pub(super) fn escape_js(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        _ = match c {
            '\\' | '\'' | '"' => write!(out, "\\{c}"),
            '<' | '>' | '&' | '=' | '\0'..' ' => write!(out, "\\u{:04X}", u32::from(c)),
            // Quotes show which characters do not print.
            _ if !c.is_ascii() && promql::quote(c.encode_utf8(&mut [0; 4])).is_ascii() => {
                write!(out, "\\u{:04X}", u32::from(c))
            }
            _ => out.write_char(c),
        };
    }
    out
}

/// A text in the query of a URL.
pub(crate) fn escape_query(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        _ = match byte {
            b' ' => out.write_char('+'),
            b'-' | b'_' | b'.' | b'~' => out.write_char(char::from(byte)),
            _ if byte.is_ascii_alphanumeric() => out.write_char(char::from(byte)),
            _ => write!(out, "%{byte:02X}"),
        };
    }
    out
}

/// The text that was escaped for a query.
pub(super) fn unescape_query(query: &str) -> Result<String, String> {
    let mut bytes = Vec::with_capacity(query.len());
    let mut rest = query.as_bytes();
    while let [first, tail @ ..] = rest {
        rest = tail;
        match first {
            b'+' => bytes.push(b' '),
            b'%' => {
                let digits = tail.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
                let is_hex = |digits: &&str| digits.bytes().all(|byte| byte.is_ascii_hexdigit());
                let Some(digits) = digits.filter(is_hex) else {
                    let shown = String::from_utf8_lossy(&tail[..tail.len().min(2)]).into_owned();
                    return Err(format!(
                        "invalid URL escape {}",
                        promql::quote(&format!("%{shown}"))
                    ));
                };
                bytes.push(u8::from_str_radix(digits, 16).unwrap_or_default());
                rest = &tail[2..];
            }
            _ => bytes.push(*first),
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
