//! A position in a YAML text, with YAML 1.1's line breaks.

use super::{Place, YamlError};

/// What [`Cursor::peek`] returns at the end. A text that contains it is rejected before it is scanned.
pub(super) const END: char = '\0';

#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) rest: &'a str,
    pub(super) place: Place,
}

pub(super) const fn is_break(c: char) -> bool {
    matches!(c, '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}')
}

pub(super) const fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t')
}

/// Whether `c` ends a word.
pub(super) const fn is_separator(c: char) -> bool {
    is_blank(c) || is_break(c) || c == END
}

/// The lines of a text, numbered as a [`Cursor`] counts them.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (u32, &str)> {
    let mut cursor = Cursor::new(text);
    std::iter::from_fn(move || {
        let line = (!cursor.rest.is_empty()).then(|| (cursor.place.line, cursor.take_line()));
        cursor.take_break();
        line
    })
}

impl<'a> Cursor<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { rest: text, place: Place { line: 1, column: 1 } }
    }

    pub(super) fn peek(&self) -> char {
        self.rest.chars().next().unwrap_or(END)
    }

    pub(super) fn peek_at(&self, offset: usize) -> char {
        self.rest.chars().nth(offset).unwrap_or(END)
    }

    /// Consumes a character that is not a line break.
    pub(super) fn take(&mut self) -> char {
        let mut chars = self.rest.chars();
        let taken = chars.next().unwrap_or(END);
        self.rest = chars.as_str();
        self.place.column = self.place.column.saturating_add(1);
        taken
    }

    /// `accepts` must reject line breaks.
    pub(super) fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        let start = self.rest;
        while !self.rest.is_empty() && accepts(self.peek()) {
            self.take();
        }
        &start[..start.len() - self.rest.len()]
    }

    /// Consumes the rest of the line, but not its break.
    pub(super) fn take_line(&mut self) -> &'a str {
        self.take_while(|c| !is_break(c))
    }

    /// Consumes a line break, if one is next, and returns what it stands for in a value.
    pub(super) fn take_break(&mut self) -> Option<char> {
        let taken = is_break(self.peek()).then(|| self.take())?;
        if taken == '\r' && self.peek() == '\n' {
            self.take();
        }
        self.place = Place { line: self.place.line.saturating_add(1), column: 1 };
        Some(if matches!(taken, '\r' | '\u{85}') { '\n' } else { taken })
    }

    /// Consumes the rest of the line if it has only blanks and a comment. Returns whether it did.
    pub(super) fn skip_empty_rest(&mut self) -> bool {
        let mut ahead = *self;
        ahead.take_while(is_blank);
        let is_empty = ahead.peek() == '#' || is_separator(ahead.peek());
        if is_empty {
            ahead.take_line();
            *self = ahead;
        }
        is_empty
    }

    /// Whether `---` or `...` is next.
    pub(super) fn is_at_document_marker(&self) -> bool {
        self.place.column == 1
            && (self.rest.starts_with("---") || self.rest.starts_with("..."))
            && is_separator(self.peek_at(3))
    }

    pub(super) fn error(&self, reason: &str) -> YamlError {
        YamlError::at(self.place, reason)
    }
}
