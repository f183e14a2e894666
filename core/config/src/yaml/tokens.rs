//! Splits a text into tokens. Indentation becomes tokens that open and close blocks.
//!
//! Only the colon after a value shows that it is a key. So tokens wait in a queue while they may still turn out to be one.

use std::collections::VecDeque;

use super::cursor::{Cursor, END, is_blank, is_separator};
use super::{Place, YamlError, scalars};

/// How far a colon may be from the start of its key, by the YAML specification. It bounds the queue.
const KEY_CHARS_MAX: u32 = 1024;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A line that starts with `%`.
    Directive(&'a str),
    DocumentStart,
    DocumentEnd,
    BlockList,
    BlockMap,
    BlockEnd,
    /// One of `[]{},-:`, or `?`, which also precedes each key that is written without it.
    Sign(char),
    Anchor(&'a str),
    Alias(&'a str),
    Tag(&'a str),
    Plain(String),
    /// A scalar in quotes, or a block.
    Quoted(String),
    End,
}

/// A token that starts a key if a colon follows.
#[derive(Debug, Clone, Copy)]
struct Candidate {
    number: usize,
    place: Place,
    /// It is aligned with the enclosing block, where only a key can be.
    must_be_key: bool,
}

pub(super) struct Tokens<'a> {
    cursor: Cursor<'a>,
    queue: VecDeque<(Place, Token<'a>)>,
    /// The number of the first token in the queue.
    taken: usize,
    /// The columns of the open blocks.
    blocks: Vec<u32>,
    candidate: Option<Candidate>,
    /// For each open bracket, the candidate outside of it.
    brackets: Vec<Option<Candidate>>,
    /// Whether a key or a list item may start here.
    allows_entry: bool,
}

impl Candidate {
    const fn reaches(self, colon: Place) -> bool {
        self.place.line == colon.line
            && colon.column.saturating_sub(self.place.column) <= KEY_CHARS_MAX
    }

    fn dismiss(self) -> Result<(), YamlError> {
        let reason = "expected a key, which ends with a colon and a space; check the indentation";
        if self.must_be_key { Err(YamlError::at(self.place, reason)) } else { Ok(()) }
    }
}

impl<'a> Tokens<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self {
            cursor: Cursor::new(text),
            queue: VecDeque::new(),
            taken: 0,
            blocks: Vec::new(),
            candidate: None,
            brackets: Vec::new(),
            allows_entry: true,
        }
    }

    pub(super) fn take(&mut self) -> Result<(Place, Token<'a>), YamlError> {
        loop {
            let mut candidates = self.brackets.iter().flatten().chain(&self.candidate);
            let first = candidates.find(|candidate| candidate.number == self.taken).copied();
            if first.is_none_or(|first| !first.reaches(self.cursor.place) || self.has_ended())
                && let Some(token) = self.queue.pop_front()
            {
                first.map_or(Ok(()), Candidate::dismiss)?;
                self.taken += 1;
                return Ok(token);
            }
            self.scan()?;
        }
    }

    fn has_ended(&self) -> bool {
        matches!(self.queue.back(), Some((_, Token::End)))
    }

    const fn is_in_flow(&self) -> bool {
        !self.brackets.is_empty()
    }

    fn parent(&self) -> u32 {
        self.blocks.last().copied().unwrap_or(0)
    }

    fn scan(&mut self) -> Result<(), YamlError> {
        while self.cursor.skip_empty_rest() && self.cursor.take_break().is_some() {
            self.allows_entry |= !self.is_in_flow();
        }
        let is_indentation = self.allows_entry && !self.is_in_flow();
        self.cursor.take_while(|c| if is_indentation { c == ' ' } else { is_blank(c) });
        let place = self.cursor.place;
        let stands_alone = is_separator(self.cursor.peek_at(1));
        if self.cursor.peek() == '\t' {
            return Err(self.cursor.error(scalars::TAB));
        }
        self.close_blocks(place.column);
        let token = match self.cursor.peek() {
            END => self.boundary()?,
            '%' if place.column == 1 => self.boundary()?,
            '-' | '.' if self.cursor.is_at_document_marker() => self.boundary()?,
            '-' if stands_alone => self.entry()?,
            '?' | ':' if stands_alone || self.is_in_flow() => self.entry()?,
            sign @ (']' | '}' | ',') => {
                self.dismiss_candidate()?;
                self.allows_entry = sign == ',';
                if sign != ',' {
                    self.candidate = self.brackets.pop().flatten();
                }
                Token::Sign(self.cursor.take())
            }
            '|' | '>' if !self.is_in_flow() => {
                self.dismiss_candidate()?;
                self.allows_entry = true;
                let parent = self.parent();
                Token::Quoted(scalars::block(&mut self.cursor, parent)?)
            }
            '|' | '>' | '%' | '@' | '`' => {
                return Err(self.cursor.error("quote a value that begins with this character"));
            }
            _ => self.key_or_value()?,
        };
        self.queue.push_back((place, token));
        Ok(())
    }

    fn close_blocks(&mut self, column: u32) {
        while !self.is_in_flow() && self.blocks.pop_if(|block| *block > column).is_some() {
            self.queue.push_back((self.cursor.place, Token::BlockEnd));
        }
    }

    /// Inserts `token` at `index` if the entry at `place` is the first of a block.
    fn open_block(&mut self, index: usize, place: Place, token: Token<'a>) {
        if !self.is_in_flow() && place.column > self.parent() {
            self.blocks.push(place.column);
            self.queue.insert(index, (place, token));
        }
    }

    fn dismiss_candidate(&mut self) -> Result<(), YamlError> {
        self.candidate.take().map_or(Ok(()), Candidate::dismiss)
    }

    /// Scans what is between documents.
    fn boundary(&mut self) -> Result<Token<'a>, YamlError> {
        self.close_blocks(0);
        self.dismiss_candidate()?;
        self.allows_entry = false;
        if self.cursor.peek() == '%' {
            return Ok(Token::Directive(self.cursor.take_line()));
        }
        Ok(match self.cursor.take_while(|c| !is_separator(c)) {
            "---" => Token::DocumentStart,
            "..." => Token::DocumentEnd,
            _ => Token::End,
        })
    }

    /// Scans `-`, `?` or `:`.
    fn entry(&mut self) -> Result<Token<'a>, YamlError> {
        let (place, sign) = (self.cursor.place, self.cursor.take());
        if let Some(key) = self.candidate.take_if(|key| sign == ':' && key.reaches(place)) {
            let index = key.number.saturating_sub(self.taken);
            self.queue.insert(index, (key.place, Token::Sign('?')));
            self.open_block(index, key.place, Token::BlockMap);
            self.allows_entry = false;
            return Ok(Token::Sign(sign));
        }
        self.dismiss_candidate()?;
        if !self.allows_entry && !self.is_in_flow() {
            let reason = format!("unexpected `{sign}`; check the indentation, or quote the value");
            return Err(YamlError::at(place, reason));
        }
        let block = if sign == '-' { Token::BlockList } else { Token::BlockMap };
        self.open_block(self.queue.len(), place, block);
        self.allows_entry = !self.is_in_flow();
        Ok(Token::Sign(sign))
    }

    fn key_or_value(&mut self) -> Result<Token<'a>, YamlError> {
        let (place, parent, is_in_flow) = (self.cursor.place, self.parent(), self.is_in_flow());
        if std::mem::take(&mut self.allows_entry) {
            self.dismiss_candidate()?;
            let must_be_key = !is_in_flow && place.column == parent;
            let number = self.taken + self.queue.len();
            self.candidate = Some(Candidate { number, place, must_be_key });
        }
        Ok(match self.cursor.peek() {
            '[' | '{' => {
                self.brackets.push(self.candidate.take());
                self.allows_entry = true;
                Token::Sign(self.cursor.take())
            }
            '&' => Token::Anchor(self.anchor_name()?),
            '*' => Token::Alias(self.anchor_name()?),
            '!' => Token::Tag(self.cursor.take_while(|c| !is_separator(c))),
            '"' | '\'' => Token::Quoted(scalars::quoted(&mut self.cursor)?),
            _ => {
                let (value, ends_line) = scalars::plain(&mut self.cursor, parent, is_in_flow)?;
                self.allows_entry = ends_line;
                Token::Plain(value)
            }
        })
    }

    fn anchor_name(&mut self) -> Result<&'a str, YamlError> {
        let (place, sign) = (self.cursor.place, self.cursor.take());
        let name = self.cursor.take_while(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
        let next = self.cursor.peek();
        if name.is_empty() || !(is_separator(next) || "?:,]}".contains(next)) {
            let reason = format!("invalid anchor name; quote a value that begins with {sign}");
            return Err(YamlError::at(place, reason));
        }
        Ok(name)
    }
}
