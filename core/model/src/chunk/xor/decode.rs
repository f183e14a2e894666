//! Reads a whole chunk at once, column by column.
//!
//! Nearly every sample of a steady scrape is `010` and the changed bits of its value. Those lie in one word, out of
//! which a shift and a mask take them. A processor foresees that as long as windows are few, as [`super::XorChunk`]
//! writes them.

use super::{ChunkError, DOD_BITS, HEADER_BYTES};
use crate::codec::FieldReader;
use crate::time::TimestampMs;

/// Bytes that hold 64 bits, wherever in the first byte these begin.
const WORD_BYTES: usize = 9;
/// Bytes that hold a sample and a word from its last field on, wherever in the first byte it begins. Before that field are
/// `1111` with 64 bits of time, and `11` with 11 bits that tell the window.
const SAMPLE_BYTES_MAX: usize = (7 + 4 + 64 + 2 + 11) / 8 + WORD_BYTES;
/// How a sample begins whose timestamp is where it is expected, and whose value changed within the window.
const STEADY: u64 = 0b010;
/// The widest window whose bits lie in one [`short_word`] with [`STEADY`].
const NARROW_BITS_MAX: u32 = 64 - 7 - 3;
/// So many samples that repeat interval and value, two zero bits each, are decoded at once.
const REPEATS: usize = 8;

/// How far a body is decoded, and what the next sample is a difference to.
#[derive(Debug, Clone, Copy)]
struct DecodePosition {
    /// The next bit.
    at: usize,
    t: TimestampMs,
    delta_ms: u64,
    bits: u64,
    window: Window,
}

/// Where in a value the bits are that may have changed.
#[derive(Debug, Clone, Copy)]
struct Window {
    leading: u32,
    significant: u32,
    /// Ones at those bits.
    mask: u64,
}

/// A chunk, split behind its first sample. If chunks differ only in `first_value`, they have the same timestamps, and the same
/// bits of their values change.
#[derive(Debug, Clone, Copy)]
pub struct ChunkParts<'a> {
    /// The number of samples, by the header.
    pub samples: usize,
    /// The first timestamp.
    pub first_ms: TimestampMs,
    /// The first value.
    pub first_value: f64,
    /// The encoded samples after the first.
    pub differences: &'a [u8],
}

impl<'a> ChunkParts<'a> {
    /// `None` if `chunk` ends before its first sample does.
    #[inline]
    #[must_use]
    pub fn of(chunk: &'a [u8]) -> Option<Self> {
        let mut reader = FieldReader(chunk);
        let samples = usize::from(u16::from_be_bytes(reader.take().ok()?));
        let first_ms = reader.varint().ok()?;
        let first_value = f64::from_be_bytes(reader.take().ok()?);
        Some(Self { samples, first_ms, first_value, differences: reader.0 })
    }
}

/// Decodes a whole chunk and appends its samples to the two columns; returns their number.
///
/// # Errors
/// When the chunk is shorter than its samples; the columns are then as they were.
pub fn decode(
    chunk: &[u8],
    timestamps_ms: &mut Vec<TimestampMs>,
    values: &mut Vec<f64>,
) -> Result<usize, ChunkError> {
    let Some((header, body)) = chunk.split_first_chunk::<HEADER_BYTES>() else {
        return Err(ChunkError::Truncated { bytes: chunk.len(), samples: 0 });
    };
    let samples = usize::from(u16::from_be_bytes(*header));
    let truncated = ChunkError::Truncated { bytes: chunk.len(), samples };
    // Four samples can share a byte, so a damaged header cannot ask for more than that allows.
    if samples > body.len() * 4 + 1 {
        return Err(truncated);
    }
    let (start_t, start_v) = (timestamps_ms.len(), values.len());
    timestamps_ms.resize(start_t + samples, 0);
    values.resize(start_v + samples, 0.0);
    if decode_body(body, &mut timestamps_ms[start_t..], &mut values[start_v..]).is_none() {
        timestamps_ms.truncate(start_t);
        values.truncate(start_v);
        return Err(truncated);
    }
    Ok(samples)
}

/// Fills the columns, which are equally long; `None` when the body ends before they are full.
fn decode_body(body: &[u8], timestamps_ms: &mut [TimestampMs], values: &mut [f64]) -> Option<()> {
    let [first_t, timestamps_ms @ ..] = timestamps_ms else { return Some(()) };
    let [first_value, values @ ..] = values else { return Some(()) };
    let mut start = FieldReader(body);
    *first_t = start.varint().ok()?;
    let bits = u64::from_be_bytes(start.take().ok()?);
    *first_value = f64::from_bits(bits);
    let [second_t, timestamps_ms @ ..] = timestamps_ms else { return Some(()) };
    let [second_value, values @ ..] = values else { return Some(()) };
    // The second sample tells the first difference, and so no difference of differences.
    let delta_ms = start.uvarint().ok()?;
    let t = first_t.wrapping_add_unsigned(delta_ms);
    let (changed, behind, window) = Window::new(0, 1).changed_bits(&padded(start.0), 0);
    let bits = bits ^ changed;
    (*second_t, *second_value) = (t, f64::from_bits(bits));
    let at = (body.len() - start.left()) * 8 + behind;
    let mut place = DecodePosition { at, t, delta_ms, bits, window };
    let done = place.run(body, timestamps_ms, values);
    // The last samples are read with zeros behind them.
    let (timestamps_ms, values) = (&mut timestamps_ms[done..], &mut values[done..]);
    if !values.is_empty() {
        let tail_start = body.len().saturating_sub(SAMPLE_BYTES_MAX);
        place.at -= tail_start * 8;
        let done = place.run(&padded(&body[tail_start..]), timestamps_ms, values);
        place.at += tail_start * 8;
        if done < values.len() {
            return None;
        }
    }
    (place.at <= body.len() * 8).then_some(())
}

/// The first bytes of `bytes`, and zeros where there are none.
fn padded(bytes: &[u8]) -> [u8; 2 * SAMPLE_BYTES_MAX] {
    let mut padded = [0; 2 * SAMPLE_BYTES_MAX];
    let len = bytes.len().min(padded.len());
    padded[..len].copy_from_slice(&bytes[..len]);
    padded
}

impl DecodePosition {
    /// Decodes samples into the columns for as long as `bytes` surely hold a whole one. Returns how many.
    fn run(
        &mut self,
        bytes: &[u8],
        timestamps_ms: &mut [TimestampMs],
        values: &mut [f64],
    ) -> usize {
        // Nothing of it is lent out: it stays in registers.
        let Self { mut at, mut t, mut delta_ms, mut bits, mut window } = *self;
        let (mut done, timestamps_ms) = (0, &mut timestamps_ms[..values.len()]);
        while done < values.len() && at / 8 + SAMPLE_BYTES_MAX <= bytes.len() {
            let mut next = short_word(bytes, at);
            if next >> 61 == STEADY {
                let (t_out, values_out) = (&mut timestamps_ms[done..], &mut values[done..]);
                let count = window.steady_run(bytes, at, bits, values_out);
                for t_out in &mut t_out[..count] {
                    t = t.wrapping_add_unsigned(delta_ms);
                    *t_out = t;
                }
                bits = values_out[count - 1].to_bits();
                (at, done) = (at + count * (3 + window.significant as usize), done + count);
                continue;
            }
            if next >> 63 == 1 {
                let (dod, behind) = if next >> 62 == 0b10 {
                    (signed(next << 2, DOD_BITS[0]), at.wrapping_add(2 + DOD_BITS[0] as usize))
                } else {
                    difference_of_differences(bytes, at)
                };
                delta_ms = delta_ms.wrapping_add_signed(dod);
                // The rest is read as if the bit before it were the 0 of a timestamp that is where it is expected.
                at = behind.wrapping_sub(1);
                next = short_word(bytes, at) & u64::MAX >> 1;
            }
            if next >> 61 == STEADY && window.significant <= NARROW_BITS_MAX {
                bits ^= (next << 3).wrapping_shr(window.leading) & window.mask;
                at = at.wrapping_add(3 + window.significant as usize);
            } else if next >> 62 != 0 {
                let changed;
                (changed, at, window) = window.changed_bits(bytes, at.wrapping_add(1));
                bits ^= changed;
            } else if next >> (64 - 2 * REPEATS) == 0 && values.len() - done >= REPEATS {
                values[done..][..REPEATS].fill(f64::from_bits(bits));
                for t_out in &mut timestamps_ms[done..][..REPEATS] {
                    t = t.wrapping_add_unsigned(delta_ms);
                    *t_out = t;
                }
                (at, done) = (at.wrapping_add(2 * REPEATS), done + REPEATS);
                continue;
            } else {
                at = at.wrapping_add(2);
            }
            t = t.wrapping_add_unsigned(delta_ms);
            (timestamps_ms[done], values[done]) = (t, f64::from_bits(bits));
            done += 1;
        }
        *self = Self { at, t, delta_ms, bits, window };
        done
    }
}

impl Window {
    /// `significant` bits (1 to 64) behind `leading` ones (at most 31). In a damaged chunk the two may exceed 64 together;
    /// any number will do then.
    const fn new(leading: u32, significant: u32) -> Self {
        let mask = u64::MAX << (64 - significant) >> leading;
        Self { leading, significant, mask }
    }

    /// Decodes the values of consecutive [`STEADY`] samples from the bit `at` on, and returns their number.
    #[inline(never)]
    fn steady_run(self, bytes: &[u8], mut at: usize, mut bits: u64, values: &mut [f64]) -> usize {
        // One rotation moves the changed bits into the window, and the three bits before them to a known place.
        let (prefix_mask, prefix) =
            (0b111_u64.rotate_right(self.leading), STEADY.rotate_right(self.leading));
        let rotation = 3_u32.wrapping_sub(self.leading);
        for (done, value) in values.iter_mut().enumerate() {
            if at / 8 + 1 + WORD_BYTES > bytes.len() {
                return done;
            }
            let in_byte = u32::from(at.to_le_bytes()[0] % 8);
            let next = short_word(bytes, at / 8 * 8).rotate_left(rotation.wrapping_add(in_byte));
            if next & prefix_mask != prefix {
                return done;
            }
            let is_narrow = self.significant <= NARROW_BITS_MAX;
            bits ^= self.mask & if is_narrow { next } else { word(bytes, at + 3) >> self.leading };
            *value = f64::from_bits(bits);
            at = at.wrapping_add(3 + self.significant as usize);
        }
        values.len()
    }

    /// The xor of two consecutive values, the bit behind it, and the window from there on.
    #[inline(always)]
    fn changed_bits(self, bytes: &[u8], at: usize) -> (u64, usize, Self) {
        let next = short_word(bytes, at);
        if next >> 63 == 0 {
            return (0, at + 1, self);
        }
        let (window, at) = if next >> 62 == 0b10 {
            (self, at + 2)
        } else {
            let (leading, significant) = ((next >> 57) as u32 & 31, (next >> 51) as u32 & 63);
            // 64 do not fit into six bits, and of a value that changed there is one at least.
            (Self::new(leading, if significant == 0 { 64 } else { significant }), at + 13)
        };
        (word(bytes, at) >> window.leading & window.mask, at + window.significant as usize, window)
    }
}

/// A difference of differences that is not 0, and the bit behind it.
#[cold]
fn difference_of_differences(bytes: &[u8], at: usize) -> (i64, usize) {
    let next = word(bytes, at);
    let ones = next.leading_ones().min(4);
    let Some(size) = DOD_BITS.get(ones as usize - 1) else {
        return (word(bytes, at + 4).cast_signed(), at + 4 + 64);
    };
    let prefix = ones + 1;
    (signed(next << prefix, *size), at + (prefix + size) as usize)
}

/// The number in the first `size` bits. The upper half stands for negative numbers; the middle itself is positive. It has
/// no branch, because the sign of jitter is unpredictable.
#[inline]
const fn signed(bits: u64, size: u32) -> i64 {
    (bits.wrapping_sub(1 << (64 - size)).cast_signed() >> (64 - size)) + 1
}

/// At least 57 bits from the bit `at` on, which takes a single load; 0 if they are not all there.
#[inline]
fn short_word(bytes: &[u8], at: usize) -> u64 {
    let whole = bytes.get(at / 8..at / 8 + 8).and_then(<[u8]>::first_chunk);
    whole.map_or(0, |whole| u64::from_be_bytes(*whole) << (at % 8))
}

/// The 64 bits from the bit `at` on; 0 if they are not all there.
#[inline]
fn word(bytes: &[u8], at: usize) -> u64 {
    let whole = bytes.get(at / 8..).and_then(<[u8]>::first_chunk::<WORD_BYTES>);
    let Some([a, b, c, d, e, f, g, h, ninth]) = whole else { return 0 };
    let word = u64::from_be_bytes([*a, *b, *c, *d, *e, *f, *g, *h]);
    let shift = at % 8;
    word << shift | u64::from(*ninth) >> (8 - shift)
}
