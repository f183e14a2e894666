//! DER as a tree, so that a damaged element still has the right length in those around it.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

pub(super) const SEQUENCE: u8 = 0x30;

/// The universal tags in certificates, those of names, and some of them in another class or form.
const TAGS: &[u8] = b"\x01\x02\x03\x04\x05\x06\x0c\x12\x13\x14\x16\x17\x18\x1a\x1c\x1e\x30\x31\
                      \x10\x24\x41\x70\x80\x81\x82\x84\x86\x87\x88\xa0\xa1\xa2\xa3\xa7\xb0";
/// The limits of numbers, and characters with a meaning in names.
const BYTES: &[u8] = b"\0\x01\x7f\x80\xff 09_@.:/%*#?[\\\"Z+-a";

#[derive(Clone)]
pub(super) struct Element {
    tag: u8,
    /// Encoded before the children.
    bytes: Vec<u8>,
    children: Vec<Self>,
    /// BER allows this, and DER does not.
    has_long_length: bool,
}

pub(super) fn value(tag: u8, bytes: impl AsRef<[u8]>) -> Element {
    Element { tag, bytes: bytes.as_ref().to_vec(), children: Vec::new(), has_long_length: false }
}

pub(super) fn tagged(tag: u8, children: impl IntoIterator<Item = Element>) -> Element {
    Element { children: children.into_iter().collect(), ..value(tag, []) }
}

pub(super) fn sequence(children: impl IntoIterator<Item = Element>) -> Element {
    tagged(SEQUENCE, children)
}

pub(super) fn bits(bytes: &[u8]) -> Element {
    value(3, [&[0], bytes].concat())
}

pub(super) fn oid(text: &str) -> Element {
    let mut numbers: Vec<u32> = text.split('.').map(|number| number.parse().unwrap()).collect();
    numbers[1] += 40 * numbers[0];
    let encode = |number: &u32| {
        let (number, digits) = (*number, number.max(&1).ilog2() / 7 + 1);
        let digit = move |at| u8::try_from((number >> (7 * at)) & 0x7f).unwrap();
        (0..digits).rev().map(move |at| digit(at) | if at > 0 { 0x80 } else { 0 })
    };
    value(6, numbers[1..].iter().flat_map(encode).collect::<Vec<_>>())
}

impl Element {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut content = self.bytes.clone();
        content.extend(self.children.iter().flat_map(Self::encode));
        let length = match u16::try_from(content.len()).unwrap().to_be_bytes() {
            [high, low] if high > 0 || self.has_long_length => vec![0x82, high, low],
            [_, low @ 0x80..=0xff] => vec![0x81, low],
            [_, low] => vec![low],
        };
        [vec![self.tag], length, content].concat()
    }

    fn count(&self) -> usize {
        1 + self.children.iter().map(Self::count).sum::<usize>()
    }

    /// Changes one of the elements in this one, each with the same probability.
    pub(super) fn damage(&mut self, random: &mut StdRng) {
        let mut index = random.random_range(..self.count());
        for child in &mut self.children {
            match index.checked_sub(child.count()) {
                Some(rest) => index = rest,
                None => return child.damage(random),
            }
        }
        let byte = *BYTES.choose(random).unwrap();
        let (at, child) = (
            random.random_range(..self.bytes.len().max(1)),
            random.random_range(..self.children.len().max(1)),
        );
        match random.random_range(0..10) {
            0 | 1 => self.tag = *TAGS.choose(random).unwrap(),
            2 => self.has_long_length = true,
            3 => *self = value(self.tag, []),
            4 => self.children.push(value(*TAGS.choose(random).unwrap(), [byte])),
            5 | 6 if !self.children.is_empty() => drop(self.children.remove(child)),
            7 | 8 if !self.children.is_empty() => self.children.push(self.children[child].clone()),
            _ if !self.children.is_empty() => self.children.rotate_left(1),
            5 => self.bytes.truncate(at),
            6 | 7 if !self.bytes.is_empty() => self.bytes[at] = byte,
            _ => self.bytes.insert(at, byte),
        }
    }
}
