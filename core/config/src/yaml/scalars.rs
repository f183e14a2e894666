//! The three ways to write a scalar: plain, in quotes, and as a block.
//!
//! `parent` is the column of the enclosing block list or mapping, or 0. Unlike YAML 1.2, Go ignores it inside quotes and
//! brackets.

use super::YamlError;
use super::cursor::{Cursor, END, is_blank, is_break, is_separator};

pub(super) const TAB: &str = "a tab cannot be used for indentation; use spaces";

/// Reads a scalar without quotes, and the white space after it. Also returns whether that contains a line break.
pub(super) fn plain(
    cursor: &mut Cursor<'_>,
    parent: u32,
    is_in_flow: bool,
) -> Result<(String, bool), YamlError> {
    let is_end = |cursor: &Cursor<'_>| match cursor.peek() {
        ':' => is_separator(cursor.peek_at(1)),
        ',' | '?' | '[' | ']' | '{' | '}' => is_in_flow,
        c => is_separator(c),
    };
    let mut value = String::new();
    loop {
        while !is_end(cursor) {
            value.push(cursor.take());
        }
        let (length, line) = (value.len(), cursor.place.line);
        fold_space(cursor, parent, &mut value)?;
        let is_outside = !is_in_flow && cursor.place.column <= parent;
        if is_outside || is_end(cursor) || cursor.peek() == '#' || cursor.is_at_document_marker() {
            value.truncate(length);
            return Ok((value, cursor.place.line > line));
        }
    }
}

/// Appends what the white space between two words stands for.
fn fold_space(cursor: &mut Cursor<'_>, parent: u32, value: &mut String) -> Result<(), YamlError> {
    let blanks = cursor.take_while(is_blank);
    let mut breaks = String::new();
    while let Some(taken) = cursor.take_break() {
        breaks.push(taken);
        cursor.take_while(|c| c == ' ');
        if cursor.peek() == '\t' && cursor.place.column <= parent {
            return Err(cursor.error(TAB));
        }
        cursor.take_while(is_blank);
    }
    value.push_str(if breaks.is_empty() { blanks } else { folded(&breaks) });
    Ok(())
}

/// One line feed is a space. Of several, the first is dropped.
fn folded(breaks: &str) -> &str {
    if breaks == "\n" { " " } else { breaks.strip_prefix('\n').unwrap_or(breaks) }
}

/// Reads a scalar in single or double quotes.
pub(super) fn quoted(cursor: &mut Cursor<'_>) -> Result<String, YamlError> {
    let start = *cursor;
    let quote = cursor.take();
    let mut value = String::new();
    while cursor.peek() != END && !cursor.is_at_document_marker() {
        if is_separator(cursor.peek()) {
            fold_space(cursor, 0, &mut value)?;
            continue;
        }
        let place = cursor.place;
        match (quote, cursor.take()) {
            ('\'', '\'') if cursor.peek() == '\'' => value.push(cursor.take()),
            ('\'', '\'') | ('"', '"') => return Ok(value),
            ('"', '\\') if is_break(cursor.peek()) => {
                cursor.take_break();
                value.extend(std::iter::from_fn(|| {
                    cursor.take_while(is_blank);
                    cursor.take_break()
                }));
            }
            ('"', '\\') => value.push(escaped(cursor).ok_or_else(|| {
                let reason = "invalid escape sequence; use single quotes, or double the backslash";
                YamlError::at(place, reason)
            })?),
            (_, c) => value.push(c),
        }
    }
    Err(start.error("this quote is not closed"))
}

/// Reads what follows a backslash.
fn escaped(cursor: &mut Cursor<'_>) -> Option<char> {
    let letter = cursor.take();
    let mut code = |digits: usize| {
        let code = (0..digits).try_fold(0, |code, _| Some(code << 4 | cursor.take().to_digit(16)?));
        char::from_u32(code?)
    };
    Some(match letter {
        '"' | '\'' | '\\' | '/' | ' ' | '\t' => letter,
        'x' => code(2)?,
        'u' => code(4)?,
        'U' => code(8)?,
        '0' => '\0',
        'a' => '\x07',
        'b' => '\x08',
        'e' => '\x1b',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        'L' => '\u{2028}',
        'N' => '\u{85}',
        'P' => '\u{2029}',
        '_' => '\u{a0}',
        _ => return None,
    })
}

/// Reads a scalar that starts with `|` or `>`.
pub(super) fn block(cursor: &mut Cursor<'_>, parent: u32) -> Result<String, YamlError> {
    let folds = cursor.take() == '>';
    let (mut chomping, mut column) = (None, None);
    loop {
        match cursor.peek() {
            '+' | '-' if chomping.is_none() => chomping = Some(cursor.take()),
            '1'..='9' if column.is_none() => {
                column = cursor.take().to_digit(10).map(|it| it.saturating_add(parent.max(1)));
            }
            _ => break,
        }
    }
    if !cursor.skip_empty_rest() {
        return Err(cursor.error("text after `|` or `>` must start on the next line, or be quoted"));
    }
    cursor.take_break();
    let (mut value, mut breaks) = (String::new(), String::new());
    let widest = skip_indentation(cursor, column.unwrap_or(u32::MAX), &mut breaks)?;
    let column = column.unwrap_or_else(|| widest.max(parent.max(1).saturating_add(1)));
    let mut was_foldable = false;
    while cursor.place.column == column && cursor.peek() != END {
        let is_foldable = folds && !is_blank(cursor.peek());
        value.push_str(if was_foldable && is_foldable { folded(&breaks) } else { &breaks });
        value.push_str(cursor.take_line());
        was_foldable = is_foldable;
        breaks.clear();
        skip_indentation(cursor, column, &mut breaks)?;
    }
    match chomping {
        Some('+') => value.push_str(&breaks),
        None if !value.is_empty() => value.extend(breaks.chars().next()),
        _ => {}
    }
    Ok(value)
}

/// Skips empty lines, and spaces up to `column`. Returns the highest column that was reached.
fn skip_indentation(
    cursor: &mut Cursor<'_>,
    column: u32,
    breaks: &mut String,
) -> Result<u32, YamlError> {
    let mut widest = 0;
    loop {
        while cursor.place.column < column && is_blank(cursor.peek()) {
            if cursor.peek() == '\t' {
                return Err(cursor.error(TAB));
            }
            cursor.take();
        }
        widest = widest.max(cursor.place.column);
        let Some(taken) = cursor.take_break() else { return Ok(widest) };
        breaks.push(taken);
    }
}
