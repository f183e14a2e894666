//! JavaScript in `script` elements and event handlers: its contexts, and how values are written in them.

use std::fmt::Write as _;

use super::context::{Slash, State};
use super::scan::{Scanner, starts_with};
use crate::template::functions::{Problem, to_json};
use crate::template::limits::{Limits, Sink};
use crate::template::value::Value;

pub(super) const LINE_ENDS: [char; 4] = ['\n', '\r', '\u{2028}', '\u{2029}'];

impl Scanner {
    /// Code, up to the next character that may change the state.
    pub(super) fn script(&mut self, text: &str) -> usize {
        let at = text.find(['"', '\'', '`', '/', '{', '}', '<', '-', '#']).unwrap_or(text.len());
        let (code, rest) = text.split_at(at);
        self.context.slash = slash_after(code).unwrap_or(self.context.slash);
        if let Some(opener) = ["//", "<!--", "-->", "#!"].iter().find(|it| rest.starts_with(**it)) {
            return self.switch(State::ScriptLineComment, at + opener.len());
        }
        let context = &mut self.context;
        match (rest.chars().next(), context.slash) {
            (None, _) => return at,
            _ if rest.starts_with("/*") => return self.switch(State::ScriptBlockComment, at + 2),
            (Some('/'), Slash::Division) => context.slash = Slash::Regex,
            (Some('/'), Slash::Ambiguous) => {
                self.reject("'/' could start a division or a regular expression", rest);
            }
            (Some(quote @ ('"' | '\'' | '`' | '/')), _) => {
                (context.state, context.slash) = (State::ScriptLiteral(quote), Slash::Regex);
            }
            (Some('{'), _) => self.open_brace(0, rest),
            (Some('}'), _) => {
                if context.braces & 1 == 1 {
                    context.state = State::ScriptLiteral('`');
                }
                context.braces >>= 1;
            }
            _ => {}
        }
        at + 1
    }

    fn open_brace(&mut self, bit: u64, text: &str) {
        if self.context.braces.leading_zeros() == 0 {
            self.reject("more than 64 levels of braces in a template literal", text);
        }
        self.context.braces = self.context.braces << 1 | bit;
    }

    pub(super) fn script_literal(&mut self, text: &str, quote: char) -> usize {
        let (mut chars, mut is_in_class) = (text.char_indices(), false);
        while let Some((at, c)) = chars.next() {
            match (quote, c) {
                (_, '\\') if at + 1 == text.len() => {
                    self.reject("unfinished escape sequence", text);
                }
                (_, '\\') => _ = chars.next(),
                ('`', '$') if text[at..].starts_with("${") => {
                    self.open_brace(1, text);
                    return self.switch(State::Script, at + 2);
                }
                ('`', '`') => return self.switch(State::Script, at + 1),
                ('/', '[' | ']') => is_in_class = c == '[',
                ('/', '/') if text[..at].ends_with('<') && starts_with(&text[at..], "/script") => {}
                _ if c == quote && !is_in_class => {
                    self.context.slash = Slash::Division;
                    return self.switch(State::Script, at + 1);
                }
                _ => {}
            }
        }
        if is_in_class {
            self.reject("unfinished character class", text);
        }
        text.len()
    }
}

/// What a slash means after some code; `None` if that is blank.
fn slash_after(code: &str) -> Option<Slash> {
    const KEYWORDS: &str =
        "break case continue delete do else finally in instanceof return throw try typeof void";
    let code = code.trim_end_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    let expects_operand = match code.chars().next_back()? {
        // `++` ends an operand.
        '+' => (code.len() - code.trim_end_matches('+').len()) % 2 == 1,
        '.' => !code[..code.len() - 1].ends_with(|c: char| c.is_ascii_digit()),
        last if ",>=*%&|^?!~([:;".contains(last) => true,
        _ => {
            let word = &code[code.trim_end_matches(is_identifier).len()..];
            KEYWORDS.split(' ').any(|keyword| keyword == word)
        }
    };
    Some(if expects_operand { Slash::Regex } else { Slash::Division })
}

fn is_identifier(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '$'
}

/// Whether a `script` element with this `type` contains JavaScript or JSON.
pub(super) fn is_script_type(value: &str) -> bool {
    let name = value.split(';').next().unwrap_or_default().trim().to_lowercase();
    match name.split_once('/') {
        None => name.is_empty() || name == "module",
        Some(
            ("application" | "text", "ecmascript" | "javascript" | "x-ecmascript" | "x-javascript")
            | ("application", "json" | "ld+json")
            | ("text", "jscript" | "livescript"),
        ) => true,
        Some(_) => {
            matches!(name.strip_prefix("text/javascript1.").map(str::as_bytes), Some([b'0'..=b'5']))
        }
    }
}

/// A value as an expression.
pub(super) fn expression(value: &Value, limits: Limits) -> Result<String, Problem> {
    // Types with a `String` method are written as that string, unless they have their own JSON.
    let value = match value {
        Value::Duration(_) | Value::Named(_) | Value::KeyValues(_) | Value::Pairs(_) => {
            &value.to_text(limits).into()
        }
        _ => value,
    };
    let mut sink = Sink::new(limits);
    if let Err(Problem::Failure(problem)) = to_json(&mut sink, value) {
        return Ok(format!(" /* {problem} */null "));
    }
    let json = sink.finish()?;
    // A number or a keyword must not merge with the code around it.
    Ok(if json.ends_with(is_identifier) { format!(" {json} ") } else { json })
}

/// A text within a literal that `quote` ends.
pub(super) fn escape_literal(text: &str, quote: char, out: &mut Sink) {
    let (as_code, with_backslash) = match quote {
        '/' if text.is_empty() => return out.push_str("(?:)"),
        '/' => ("\"&'+<>", "/\\$()*-.?[]^{|}"),
        '`' => ("\"&'+<>`${}", "/\\"),
        _ => ("\"&'+<>`", "/\\"),
    };
    for c in text.chars() {
        _ = match c {
            '\t' | '\n' | '\r' => write!(out, "{}", c.escape_default()),
            '\u{c}' => out.write_str("\\f"),
            _ if c < ' ' || as_code.contains(c) || LINE_ENDS.contains(&c) => {
                write!(out, "\\u{:04x}", u32::from(c))
            }
            _ if with_backslash.contains(c) => write!(out, "\\{c}"),
            _ => out.write_char(c),
        };
    }
}
