//! CSS in `style` elements and attributes: its contexts, and how values are written in them.

use std::fmt::Write as _;

use super::context::{SPACES, State};
use super::scan::Scanner;
use crate::template::limits::Sink;

impl Scanner {
    /// Up to the next string, URL or comment.
    pub(super) fn css(&mut self, text: &str) -> usize {
        for (at, c) in text.char_indices() {
            let rest = &text[at + c.len_utf8()..];
            match c {
                '"' | '\'' => return self.switch(State::CssString(c), at + 1),
                '/' if rest.starts_with('/') => return self.switch(State::CssLineComment, at + 2),
                '/' if rest.starts_with('*') => return self.switch(State::CssBlockComment, at + 2),
                '(' if last_word(&text[..at]).eq_ignore_ascii_case("url") => {
                    let url = rest.trim_start_matches(SPACES);
                    let quote = url.chars().next().filter(|c| matches!(c, '"' | '\''));
                    let length = text.len() - url.len() + usize::from(quote.is_some());
                    return self.switch(State::CssUrl(quote.unwrap_or(')')), length);
                }
                _ => {}
            }
        }
        text.len()
    }

    /// A string or a URL. Any string may be used as a URL.
    pub(super) fn css_string(&mut self, text: &str, end: char) -> usize {
        let mut chars = text.char_indices();
        // Go keeps the URL part that it has reached at the last escape sequence, even after the string.
        let mut escaped = 0;
        while let Some((at, c)) = chars.next() {
            if c == end || end == ')' && SPACES.contains(&c) {
                self.context.url = self.context.url.after(&decode(&text[..escaped]));
                return self.switch(State::Css, at + 1);
            }
            if c == '\\' {
                if chars.next().is_none() {
                    self.reject("unfinished escape sequence", text);
                }
                escaped = chars.offset();
            }
        }
        self.context.url =
            self.context.url.after(&decode(&text[..escaped])).after(&text[escaped..]);
        text.len()
    }
}

fn last_word(text: &str) -> &str {
    let text = text.trim_end_matches(SPACES);
    let is_name = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || c == '-' || c == '_';
    &text[text.trim_end_matches(is_name).len()..]
}

/// Resolves escape sequences.
fn decode(mut text: &str) -> String {
    let mut out = String::new();
    while let Some((plain, rest)) = text.split_once('\\') {
        out.push_str(plain);
        let digits = rest.bytes().take(6).take_while(u8::is_ascii_hexdigit).count();
        let code = (1..=digits).rev().find_map(|length| {
            let code = u32::from_str_radix(&rest[..length], 16).ok()?;
            (code <= u32::from(char::MAX)).then(|| (code, &rest[length..]))
        });
        text = if let Some((code, rest)) = code {
            out.push(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER));
            rest.strip_prefix("\r\n").or_else(|| rest.strip_prefix(SPACES)).unwrap_or(rest)
        } else {
            let mut chars = rest.chars();
            out.extend(chars.next());
            chars.as_str()
        };
    }
    out + text
}

/// A keyword, a quantity or a color; `None` for anything that could end the declaration or run code.
pub(super) fn safe_value(text: &str) -> Option<String> {
    let value = decode(text);
    let mut letters = value.to_ascii_lowercase();
    letters.retain(|c| c.is_ascii_alphanumeric() || c == '_');
    let is_unsafe = value.contains(|c| "\0\"'()/;@[\\]`{}<>".contains(c))
        || value.contains("--")
        || letters.contains("expression")
        || letters.contains("mozbinding");
    (!is_unsafe).then_some(value)
}

pub(super) fn escape_string(text: &str, out: &mut Sink) {
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '\\' {
            out.push_str("\\\\");
        } else if "\0\t\n\u{c}\r\"&'()+/:;<>{}".contains(c) {
            _ = write!(out, "\\{:x}", u32::from(c));
            // A space ends the sequence where the next character could be read as a part of it.
            if chars.peek().is_none_or(|next| next.is_ascii_hexdigit() || SPACES.contains(next)) {
                out.push(' ');
            }
        } else {
            out.push(c);
        }
    }
}
