//! Splits DER into its elements, without copying. `None` always means malformed input.

pub(crate) const BOOLEAN: u8 = 1;
pub(crate) const INTEGER: u8 = 2;
pub(crate) const BIT_STRING: u8 = 3;
pub(crate) const OCTET_STRING: u8 = 4;
pub(crate) const OID: u8 = 6;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// Context-specific tags are one of these plus their number.
pub(crate) const PRIMITIVE: u8 = 0x80;
pub(crate) const CONSTRUCTED: u8 = 0xa0;
/// A whole element.
pub(crate) const NULL: &[u8] = &[5, 0];

/// The elements that have not been read yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Der<'a>(pub(crate) &'a [u8]);

impl<'a> Der<'a> {
    /// The tag and content of the next element.
    pub(crate) fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (tag, length, rest) = match *self.0 {
            [tag, ..] if tag & 0x1f == 0x1f => return None,
            [tag, a @ 0..=0x7f, ref rest @ ..] => (tag, [0, 0, 0, a], rest),
            [tag, 0x81, a @ 0x80..=0xff, ref rest @ ..] => (tag, [0, 0, 0, a], rest),
            [tag, 0x82, a @ 1..=0xff, b, ref rest @ ..] => (tag, [0, 0, a, b], rest),
            [tag, 0x83, a @ 1..=0xff, b, c, ref rest @ ..] => (tag, [0, a, b, c], rest),
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(u32::from_be_bytes(length) as usize)?;
        self.0 = rest;
        Some((tag, content))
    }

    /// The content of the next element, which must have this tag.
    pub(crate) fn take(&mut self, tag: u8) -> Option<Self> {
        self.any().filter(|(found, _)| *found == tag).map(|(_, content)| Self(content))
    }

    /// As [`Der::take`], and nothing may follow.
    pub(crate) fn only(mut self, tag: u8) -> Option<Self> {
        self.take(tag).filter(|_| self.0.is_empty())
    }

    /// The next element including its tag and length.
    pub(crate) fn whole(&mut self, tag: u8) -> Option<&'a [u8]> {
        let start = self.0;
        self.take(tag)?;
        Some(&start[..start.len() - self.0.len()])
    }

    pub(crate) fn has(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// The content of an optional element; empty if it is absent.
    pub(crate) fn optional(&mut self, tag: u8) -> Option<Self> {
        if self.has(tag) { self.take(tag) } else { Some(Self::default()) }
    }

    /// A boolean that defaults to false.
    pub(crate) fn flag(&mut self) -> Option<bool> {
        if !self.has(BOOLEAN) {
            return Some(false);
        }
        match self.take(BOOLEAN)?.0 {
            [0] => Some(false),
            [0xff] => Some(true),
            _ => None,
        }
    }

    /// The big-endian digits of a non-negative integer.
    pub(crate) fn unsigned(&mut self) -> Option<&'a [u8]> {
        match self.take(INTEGER)?.0 {
            [] | [0x80..=0xff, ..] | [0, 0..=0x7f, ..] => None,
            [0, digits @ ..] | digits => Some(digits),
        }
    }

    /// A bit string of whole bytes.
    pub(crate) fn bits(&mut self) -> Option<&'a [u8]> {
        self.take(BIT_STRING)?.0.strip_prefix(&[0])
    }

    /// Reads all remaining elements with `read`.
    pub(crate) fn list<T>(mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        std::iter::from_fn(|| (!self.0.is_empty()).then(|| read(&mut self))).collect()
    }
}
