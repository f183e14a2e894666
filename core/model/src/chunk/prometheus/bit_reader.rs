//! Reads Prometheus' bit streams. Bits past the end are zeros, so a decoder checks for truncation once, not in each field.

use super::bits::VARBIT_SIZES;

/// Reads bits, most significant first.
#[derive(Debug)]
pub(super) struct BitReader<'a> {
    bytes: &'a [u8],
    position: usize,
}

/// A float that is read as its changed bits.
#[derive(Debug, Clone, Copy)]
pub(super) struct XorValue {
    pub(super) bits: u64,
    leading: u32,
    significant: u32,
}

impl<'a> BitReader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, position: 0 }
    }

    /// The number of unread bits; `None` after reading past the end.
    pub(super) const fn left(&self) -> Option<usize> {
        (self.bytes.len() * 8).checked_sub(self.position)
    }

    #[inline]
    fn peek(&self) -> u64 {
        let rest = self.bytes.get(self.position / 8..).unwrap_or_default();
        let [word @ .., ninth] = match rest.first_chunk::<9>() {
            Some(bytes) => *bytes,
            None => std::array::from_fn(|i| rest.get(i).copied().unwrap_or(0)),
        };
        let shift = self.position % 8;
        u64::from_be_bytes(word) << shift | u64::from(ninth) >> (8 - shift)
    }

    /// The next `len` bits, 1 to 64.
    #[inline]
    pub(super) fn bits(&mut self, len: u32) -> u64 {
        let value = self.peek() >> (64 - len);
        self.position += len as usize;
        value
    }

    /// The same in two's complement.
    #[inline]
    pub(super) fn signed(&mut self, len: u32) -> i64 {
        (self.bits(len) << (64 - len)).cast_signed() >> (64 - len)
    }

    pub(super) fn float(&mut self) -> f64 {
        f64::from_bits(self.bits(64))
    }

    /// Counts ones up to a zero, which is absent after `ones_max` of them.
    #[inline]
    pub(super) fn prefix(&mut self, ones_max: u32) -> u32 {
        let ones = self.peek().leading_ones().min(ones_max);
        self.position += (ones + 1).min(ones_max) as usize;
        ones
    }

    /// The size of a variable-length integer; `None` if it is 0.
    #[inline]
    fn size(&mut self) -> Option<u32> {
        let index = self.prefix(8).checked_sub(1)?;
        Some(VARBIT_SIZES.get(index as usize).copied().unwrap_or(64))
    }

    pub(super) fn uint(&mut self) -> u64 {
        self.size().map_or(0, |size| self.bits(size))
    }

    #[inline]
    pub(super) fn int(&mut self) -> i64 {
        let Some(size) = self.size() else { return 0 };
        let value = self.bits(size).cast_signed();
        if size < 64 && value > 1 << (size - 1) { value - (1 << size) } else { value }
    }
}

impl XorValue {
    pub(super) const fn new(bits: u64) -> Self {
        Self { bits, leading: 0, significant: 64 }
    }

    /// Reads the next value, with the prefixes of an XOR chunk.
    pub(super) fn read(&mut self, input: &mut BitReader<'_>) -> f64 {
        f64::from_bits(match input.prefix(2) {
            0 => self.bits,
            ones => self.read_change(input, ones == 2),
        })
    }

    /// Reads what follows the prefix of a changed value.
    #[inline]
    pub(super) fn read_change(&mut self, input: &mut BitReader<'_>, has_window: bool) -> u64 {
        if has_window {
            let window = (input.bits(11) & 0x7ff) as u32;
            // 64 significant bits are written as 0.
            (self.leading, self.significant) = (window >> 6, (window + 63) % 64 + 1);
        }
        self.bits ^= input.bits(self.significant) << (64 - self.significant) >> self.leading;
        self.bits
    }
}
