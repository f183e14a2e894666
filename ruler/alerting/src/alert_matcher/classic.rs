//! The grammar that Alertmanager had first: a name as Prometheus' labels have, an operator, and nearly any value.

use model::Matcher;

use super::{AlertMatcherError, operator};

/// What may stand around the parts of a matcher.
const BLANKS: [char; 5] = ['\t', '\n', '\u{c}', '\r', ' '];

/// Reads matchers with commas between them. A brace at either end is no part of them.
pub(super) fn read_list(text: &str) -> Result<Vec<Matcher>, AlertMatcherError> {
    let text = text.strip_prefix('{').unwrap_or(text);
    let text = text.strip_suffix('}').unwrap_or(text);
    split(text).into_iter().map(read_one).collect()
}

/// Reads one matcher.
pub(super) fn read_one(text: &str) -> Result<Matcher, AlertMatcherError> {
    let wrong = || AlertMatcherError::Format { text: text.to_owned() };
    let rest = text.trim_start_matches(BLANKS);
    let is_of_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let name_end = rest.find(|c: char| !is_of_name(c)).unwrap_or(rest.len());
    let (name, rest) = rest.split_at(name_end);
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(wrong());
    }
    let (op, value) = operator(rest.trim_start_matches(BLANKS)).ok_or_else(wrong)?;
    Ok(Matcher::new(name, op, &unescaped(value.trim_matches(BLANKS))?)?)
}

/// The parts between those commas that are not in quotes.
fn split(text: &str) -> Vec<&str> {
    let (mut parts, mut begin) = (Vec::new(), 0);
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (at, c) in text.char_indices() {
        match c {
            ',' if is_quoted => {}
            ',' => {
                parts.push(&text[begin..at]);
                begin = at + 1;
            }
            '"' => {
                is_quoted ^= !is_escaped;
                is_escaped = false;
            }
            '\\' => is_escaped = !is_escaped,
            _ => is_escaped = false,
        }
    }
    let last = text[begin..].trim();
    parts.extend((!last.is_empty()).then_some(last));
    parts
}

/// A value without the quotes around it. A backslash that escapes nothing stands for itself.
fn unescaped(written: &str) -> Result<String, AlertMatcherError> {
    let wrong = || AlertMatcherError::Quote { value: written.to_owned() };
    let inner = written.strip_prefix('"');
    let mut is_open = inner.is_some();
    let (mut chars, mut value) = (inner.unwrap_or(written).chars(), String::new());
    while let Some(c) = chars.next() {
        match c {
            '"' if is_open && chars.as_str().is_empty() => is_open = false,
            '"' => return Err(wrong()),
            '\\' => match chars.next() {
                Some('n') => value.push('\n'),
                Some(c @ ('"' | '\\')) => value.push(c),
                other => value.extend(std::iter::once('\\').chain(other)),
            },
            c => value.push(c),
        }
    }
    if is_open { Err(wrong()) } else { Ok(value) }
}
