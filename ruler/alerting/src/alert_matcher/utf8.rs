//! The newer grammar: names and values have any characters between double quotes, and a few less without them.

use std::borrow::Cow;

use model::Matcher;
use promql::ast::ExprKind;
use promql::parse::{ParseOptions, parse};

use super::{is_reserved, operator};

/// Reads matchers with commas between them; `None` if that is not what the text has. Braces are there in pairs.
pub(super) fn read_list(text: &str) -> Option<Vec<Matcher>> {
    let (mut reader, mut matchers) = (Reader(text), Vec::new());
    let has_brace = reader.takes('{');
    while !reader.is_at_end() {
        matchers.push(reader.matcher()?);
        if !reader.takes(',') {
            break;
        }
    }
    let is_closed = reader.takes('}') == has_brace;
    (is_closed && reader.0.trim_start().is_empty()).then_some(matchers)
}

/// What has not been read yet.
struct Reader<'a>(&'a str);

impl<'a> Reader<'a> {
    /// Whether no matcher can follow.
    fn is_at_end(&self) -> bool {
        let rest = self.0.trim_start();
        rest.is_empty() || rest.starts_with('}')
    }

    fn takes(&mut self, c: char) -> bool {
        let rest = self.0.trim_start().strip_prefix(c);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn matcher(&mut self) -> Option<Matcher> {
        let name = self.text()?;
        let (op, rest) = operator(self.0.trim_start())?;
        self.0 = rest;
        Matcher::new(&name, op, &self.text()?).ok()
    }

    /// A name or a value.
    fn text(&mut self) -> Option<Cow<'a, str>> {
        let rest = self.0.trim_start();
        let is_quoted = rest.starts_with('"');
        let end = match is_quoted {
            true => quoted_len(rest)?,
            false => rest.find(is_reserved).unwrap_or(rest.len()),
        };
        let (text, rest) = rest.split_at(end);
        self.0 = rest;
        match is_quoted {
            true => unquoted(text).map(Cow::Owned),
            false => (!text.is_empty()).then_some(Cow::Borrowed(text)),
        }
    }
}

/// The length of the quoted text at the beginning.
fn quoted_len(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        if c == '"' && !is_escaped {
            return Some(at + 1);
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    None
}

/// The value of a text in quotes. PromQL has its texts from Go, as these matchers have.
fn unquoted(quoted: &str) -> Option<String> {
    match parse(quoted, &ParseOptions::all()).ok()?.kind {
        ExprKind::String(text) => Some(text),
        _ => None,
    }
}
