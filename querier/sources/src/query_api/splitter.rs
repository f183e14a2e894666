//! Splits a JSON response, as it arrives, into the elements of its long list and the envelope around them.
//!
//! JSON takes about 20 times the size of chunks, so only one series is held at a time. The syntax is not checked here:
//! `serde_json` parses every element and the envelope.

use promql::account::Account;

use crate::SourceError;
use crate::charge::Charge;

const ENVELOPE_BYTES_MAX: usize = 256 << 10;

/// About two years of a series that is scraped every 15 seconds.
const ELEMENT_BYTES_MAX: usize = 128 << 20;

/// The memory for parsing an element, relative to its text.
const PARSED_FACTOR: usize = 6;

/// Where the list is. It may be an object, whose members are then the elements.
#[derive(Clone, Copy)]
pub(super) struct ListPosition {
    key: &'static [u8],
    /// The nesting depth of the elements.
    depth: usize,
}

pub(super) struct Splitter {
    position: ListPosition,
    envelope: Vec<u8>,
    element: Vec<u8>,
    depth: usize,
    token: Token,
    is_in_list: bool,
    charge: Charge,
}

#[derive(Clone, Copy)]
enum Token {
    Other,
    String,
    Escape,
}

impl ListPosition {
    pub(super) const DATA: Self = Self { key: b"\"data\"", depth: 2 };
    pub(super) const RESULT: Self = Self { key: b"\"result\"", depth: 3 };
    pub(super) const GROUPS: Self = Self { key: b"\"groups\"", depth: 3 };
    pub(super) const ALERTS: Self = Self { key: b"\"alerts\"", depth: 3 };
    /// Both `activeTargets` and `droppedTargets`.
    pub(super) const TARGETS: Self = Self { key: b"Targets\"", depth: 3 };
}

impl Splitter {
    pub(super) fn new(position: ListPosition, account: &Account) -> Self {
        Self {
            position,
            envelope: vec![],
            element: vec![],
            depth: 0,
            token: Token::Other,
            is_in_list: false,
            charge: Charge::new(account),
        }
    }

    /// Calls `each` with the elements that end in `piece`.
    pub(super) fn push(
        &mut self,
        mut piece: &[u8],
        each: &mut impl FnMut(&[u8]) -> Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        while let Some(at) = piece.iter().position(|byte| self.is_delimiter(*byte)) {
            self.append(&piece[..at])?;
            let delimiter = piece[at];
            piece = &piece[at + 1..];
            if self.is_in_list && (delimiter == b',' || !self.element.trim_ascii().is_empty()) {
                self.charge.grow_to(PARSED_FACTOR * self.element.len())?;
                each(&self.element)?;
                self.element.clear();
            }
            if !self.is_in_list || delimiter != b',' {
                self.is_in_list = matches!(delimiter, b'[' | b'{') && self.follows_key();
                self.envelope.push(delimiter);
            }
        }
        self.append(piece)
    }

    /// The response without the elements.
    pub(super) fn finish(self) -> Result<Vec<u8>, SourceError> {
        if self.depth > 0 {
            return Err(SourceError::invalid("the JSON is truncated"));
        }
        Ok(self.envelope)
    }

    /// Advances by one byte. Returns whether it is a bracket or comma at the depth of the list.
    fn is_delimiter(&mut self, byte: u8) -> bool {
        match (self.token, byte) {
            (Token::Escape, _) | (Token::Other, b'"') => self.token = Token::String,
            (Token::String, b'\\') => self.token = Token::Escape,
            (Token::String, b'"') => self.token = Token::Other,
            (Token::Other, b',') => return self.depth == self.position.depth,
            (Token::Other, b'[' | b'{') => {
                self.depth += 1;
                return self.depth == self.position.depth;
            }
            (Token::Other, b']' | b'}') => {
                self.depth = self.depth.saturating_sub(1);
                return self.depth + 1 == self.position.depth;
            }
            _ => {}
        }
        false
    }

    fn follows_key(&self) -> bool {
        let before = self.envelope.trim_ascii_end().strip_suffix(b":");
        before.is_some_and(|text| text.trim_ascii_end().ends_with(self.position.key))
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), SourceError> {
        self.charge.grow_to(self.envelope.len() + self.element.len() + bytes.len())?;
        let (buffer, bytes_max, subject) = match self.is_in_list {
            true => (&mut self.element, ELEMENT_BYTES_MAX, "one series"),
            false => (&mut self.envelope, ENVELOPE_BYTES_MAX, "the text around the result"),
        };
        if buffer.len() + bytes.len() > bytes_max {
            return Err(SourceError::invalid(format!("{subject} has more than {bytes_max} bytes")));
        }
        buffer.extend_from_slice(bytes);
        Ok(())
    }
}
