//! Writes the tokens of a whole row in which no number has decreased, as is usual for counters.
//!
//! The bytes are those of the general encoder. Lengths and runs are unpredictable, so the usual tokens take no branch on them.

use std::hint::{cold_path, select_unpredictable};

/// The longest row that the fast paths handle: enough for 250 buckets with counts of up to 500,000.
pub(super) const SHORT_ROW_BYTES: usize = 768;

/// 2^52. Adding it to a smaller count leaves the nearest integer in the low 52 bits, which is faster than a cast.
pub(super) const ROUND: f64 = 4_503_599_627_370_496.0;

/// The token of each increase that takes one or two bytes. That of 0 is -1, to which twice the length of its run is added.
static SHORT_INCREASES: [u16; 1 << 12] = {
    let (mut table, mut increase) = ([u16::MAX; 1 << 12], 1_u16);
    while increase < 1 << 12 {
        let token = increase << 2;
        table[increase as usize] = if token < 0x80 { token } else { two_bytes(token) };
        increase += 1;
    }
    table
};

/// The tokens of a row so far. The buffer is borrowed, so that the other fields stay in registers.
pub(super) struct Increases<'a> {
    buffer: &'a mut [u8; SHORT_ROW_BYTES],
    len: usize,
    /// Twice the length of the run that the tokens end with.
    run: u16,
}

impl<'a> Increases<'a> {
    pub(super) const fn new(buffer: &'a mut [u8; SHORT_ROW_BYTES]) -> Self {
        Self { buffer, len: 0, run: 0 }
    }

    pub(super) fn tokens(&self) -> &[u8] {
        &self.buffer[..self.len]
    }

    /// Adds the change between two whole numbers. `None` as for [`Increases::push`], and if it is a decrease.
    #[inline(always)]
    pub(super) fn push_change(&mut self, before: f64, number: f64) -> Option<()> {
        self.push((number - before + ROUND).to_bits() ^ ROUND.to_bits())
    }

    /// Adds an increase. `None` if it is 2^52 or more, or the row is too long; the tokens are useless then.
    #[inline(always)]
    pub(super) fn push(&mut self, increase: u64) -> Option<()> {
        let Some(token) = SHORT_INCREASES.get(usize::try_from(increase).ok()?) else {
            return self.push_long(increase);
        };
        self.run = select_unpredictable(increase == 0, self.run.wrapping_add(2), 0);
        let token = token.wrapping_add(self.run);
        // A run that grows overwrites its token, which has two bytes from 65 numbers on.
        if self.run > 0x80 {
            cold_path();
            self.len -= if token == 0x81 { 1 } else { 2 };
            return if token < 1 << 14 { self.put(two_bytes(token), 2) } else { None };
        }
        self.len = self.len.wrapping_sub(usize::from(self.run > 2));
        self.put(token, 1 + usize::from(increase >= 1 << 5))
    }

    /// As [`Increases::push`], but faster where 0 is rare, as among the counts of a first row.
    #[inline(always)]
    pub(super) fn push_count(&mut self, count: u64) -> Option<()> {
        match SHORT_INCREASES.get(usize::try_from(count).ok()?) {
            Some(token) if count != 0 => {
                self.run = 0;
                self.put(*token, 1 + usize::from(count >= 1 << 5))
            }
            _ => self.push(count),
        }
    }

    #[inline(always)]
    fn push_long(&mut self, increase: u64) -> Option<()> {
        if increase >= 1 << 52 {
            return None;
        }
        self.run = 0;
        self.put(two_bytes(((increase << 2) & 0x3fff) as u16) | 0x8000, 2)?;
        let mut rest = increase >> 12;
        while rest >= 0x80 {
            self.put((rest & 0x7f) as u16 | 0x80, 1)?;
            rest >>= 7;
        }
        self.put((rest & 0x7f) as u16, 1)
    }

    /// Appends the first `len` bytes of a little-endian word.
    #[inline(always)]
    fn put(&mut self, word: u16, len: usize) -> Option<()> {
        *self.buffer.get_mut(self.len..)?.first_chunk_mut()? = word.to_le_bytes();
        self.len += len;
        Some(())
    }
}

/// A token below 2^14 as a varint of two bytes, in a little-endian word.
const fn two_bytes(token: u16) -> u16 {
    (token & 0x7f) | 0x80 | ((token >> 7) << 8)
}
