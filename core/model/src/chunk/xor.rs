//! The XOR chunk: Prometheus' float encoding (`tsdb/chunkenc/xor.go`).
//!
//! Consecutive timestamps differ by nearly the same delta and consecutive values share most of
//! their bits, so a sample costs the difference of the differences and the changed bits. A chunk
//! can therefore be shipped to anything that reads Prometheus chunks without touching it. The
//! format is written down in `docs/internals/formats/chunk.md`.
//!
//! [`XorChunk`] is a chunk that still grows: 64 bytes of state beside its buffer, from which
//! appending resumes at any time. The newest bits, up to 127 of them, wait in that state: chunks lie
//! side by side, their buffers anywhere, so only one sample in several fetches a cache line of its
//! own. [`decode()`] reads a whole chunk at once, column by column.

mod decode;
mod state;

use crate::codec::FieldReader;
use crate::time::TimestampMs;
use crate::varint::zigzag;
pub use decode::{ChunkParts, decode};
pub use state::XorState;

/// The samples after which a chunk is sealed, as in Prometheus.
pub const SAMPLES_MAX: usize = 120;

/// Bytes before the samples: their number, big endian.
pub const HEADER_BYTES: usize = 2;

/// Bytes that go to the buffer at a time.
const WORD_BYTES: usize = size_of::<u128>();

/// `leading` before the first value has set a window.
const NO_WINDOW: u8 = 0xff;

/// `trailing` when the newest sample of the series is not in a float chunk at all; there is no window
/// then.
const NO_FLOAT: u8 = 0xff;

/// The encoding's 5 bits for leading zeros hold at most this.
const LEADING_MAX: u8 = 31;

/// The bits by which a window may be wider than it has to be. Each sample pays for them.
const WIDER_BITS_MAX: u8 = 4;

/// Bits of a difference of differences after the prefixes `10`, `110` and `1110`.
const DOD_BITS: [u32; 3] = [14, 17, 20];

/// Why bytes are not a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    /// The bytes end before the samples do.
    #[error("xor chunk of {bytes} bytes ends before its {samples} samples")]
    Truncated {
        /// Bytes at hand, header included.
        bytes: usize,
        /// Samples that the header promises.
        samples: usize,
    },
}

/// A chunk that still grows, and the newest sample of its series.
///
/// The newest sample survives [`XorChunk::restart`], so that a series without an open chunk still
/// knows where it stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct XorChunk {
    /// Whole words of the body.
    buffer: Box<[u8]>,
    /// The rest of it, from the highest bit on; zeros behind it.
    rest: u128,
    last_ms: TimestampMs,
    last_bits: u64,
    delta_ms: u64,
    body_bits: u16,
    samples: u16,
    leading: u8,
    trailing: u8,
}

/// The last bytes of a growing chunk's body, which are not in its buffer yet.
#[derive(Debug, Clone, Copy)]
pub struct PendingBytes {
    bytes: [u8; WORD_BYTES],
    len: usize,
}

impl Default for XorChunk {
    fn default() -> Self {
        Self {
            buffer: Box::default(),
            rest: 0,
            last_ms: TimestampMs::MIN,
            last_bits: 0,
            delta_ms: 0,
            body_bits: 0,
            samples: 0,
            leading: NO_WINDOW,
            trailing: 0,
        }
    }
}

impl XorChunk {
    /// Goes on from stored state; `None` when the body is not as long as the state says.
    #[must_use]
    pub fn resume(state: XorState, body: &[u8]) -> Option<Self> {
        let fits = body.len() == usize::from(state.body_bits).div_ceil(8)
            && usize::from(state.samples) <= SAMPLES_MAX
            && (state.samples > 0) == (state.body_bits > 0)
            && (state.leading == NO_WINDOW || state.leading + state.trailing < 64);
        if !fits {
            return None;
        }
        let (whole, rest) = body.split_at(whole_bytes(state.body_bits));
        let mut buffer = Box::default();
        if !whole.is_empty() {
            buffer = vec![0; size_class(whole.len())].into_boxed_slice();
            buffer[..whole.len()].copy_from_slice(whole);
        }
        Some(Self {
            buffer,
            rest: PendingBytes::word(rest),
            last_ms: state.last_ms,
            last_bits: state.last_bits,
            delta_ms: state.delta_ms,
            body_bits: state.body_bits,
            samples: state.samples,
            leading: state.leading,
            trailing: state.trailing,
        })
    }

    /// What [`XorChunk::resume`] needs beside [`XorChunk::body`].
    #[must_use]
    pub const fn state(&self) -> XorState {
        XorState {
            last_ms: self.last_ms,
            last_bits: self.last_bits,
            delta_ms: self.delta_ms,
            body_bits: self.body_bits,
            samples: self.samples,
            leading: self.leading,
            trailing: self.trailing,
        }
    }

    /// Timestamp of the newest sample; `i64::MIN` when there never was one.
    #[inline]
    #[must_use]
    pub const fn last_ms(&self) -> TimestampMs {
        self.last_ms
    }

    /// Bits of the newest value; they mean nothing unless [`XorChunk::newest_is_float`].
    #[inline]
    #[must_use]
    pub const fn last_bits(&self) -> u64 {
        self.last_bits
    }

    /// Samples in the chunk.
    #[inline]
    #[must_use]
    pub const fn samples(&self) -> usize {
        self.samples as usize
    }

    /// Timestamp of the first sample; `None` when there is none.
    #[must_use]
    pub fn first_ms(&self) -> Option<TimestampMs> {
        let (whole, rest) = self.body();
        // The first word is more than any varint.
        let start = if whole.is_empty() { &rest[..] } else { &whole[..WORD_BYTES] };
        FieldReader(start).varint().ok().filter(|_| self.samples > 0)
    }

    /// The encoded samples, without the header, in two parts.
    #[must_use]
    pub fn body(&self) -> (&[u8], PendingBytes) {
        let whole = whole_bytes(self.body_bits);
        let len = usize::from(self.body_bits).div_ceil(8) - whole;
        let rest = PendingBytes { bytes: self.rest.to_be_bytes(), len };
        (&self.buffer[..whole], rest)
    }

    /// Bytes that the buffer takes from the allocator.
    #[must_use]
    pub const fn buffer_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Writes the chunk as Prometheus does: the header, then the samples.
    pub fn write_to(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.samples.to_be_bytes());
        let (whole, rest) = self.body();
        out.extend_from_slice(whole);
        out.extend_from_slice(&rest);
    }

    /// Forgets the samples and gives the buffer back; the newest sample stays known.
    pub fn restart(&mut self) {
        *self = Self { last_ms: self.last_ms, last_bits: self.last_bits, ..Self::default() };
    }

    /// Notes that the series' newest sample is at `timestamp_ms` and is not a float: a chunk without
    /// samples tells where its series stands, whatever the newest sample is.
    ///
    /// # Panics
    /// When there are samples: the caller seals them first.
    pub fn pass_over(&mut self, timestamp_ms: TimestampMs) {
        assert!(self.samples == 0, "the caller seals the samples before others come");
        *self = Self { last_ms: timestamp_ms, trailing: NO_FLOAT, ..Self::default() };
    }

    /// Whether the newest sample of the series, if there ever was one, is a float.
    #[inline]
    #[must_use]
    pub const fn newest_is_float(&self) -> bool {
        self.samples > 0 || self.trailing != NO_FLOAT
    }

    /// Appends one sample. Timestamps may be anything, though only ascending ones compress.
    ///
    /// # Panics
    /// When the chunk holds [`SAMPLES_MAX`] samples already: the caller seals it at that number.
    #[inline]
    pub fn append(&mut self, timestamp_ms: TimestampMs, value: f64) {
        assert!(usize::from(self.samples) < SAMPLES_MAX, "the caller seals a full chunk");
        let bits = value.to_bits();
        let delta_ms = timestamp_ms.wrapping_sub(self.last_ms).cast_unsigned();
        match self.samples {
            0 => self.append_first(timestamp_ms, bits),
            1 => {
                self.append_uvarint(delta_ms);
                self.append_value(0, 0, bits);
                self.delta_ms = delta_ms;
            }
            _ => {
                let dod = delta_ms.wrapping_sub(self.delta_ms).cast_signed();
                let (code, len) = self.dod_code(dod);
                self.append_value(code, len, bits);
                self.delta_ms = delta_ms;
            }
        }
        self.last_ms = timestamp_ms;
        self.last_bits = bits;
        self.samples += 1;
    }

    #[cold]
    fn append_first(&mut self, timestamp_ms: TimestampMs, bits: u64) {
        self.append_uvarint(zigzag(timestamp_ms));
        self.append_bits(bits, 64);
    }

    /// The prefix code of a difference of differences, or of its first four bits: one that needs
    /// all 64 bits is written here.
    #[inline]
    fn dod_code(&mut self, dod: i64) -> (u64, u32) {
        if dod == 0 {
            return (0, 1);
        }
        for (ones, size) in (1_u32..).zip(DOD_BITS) {
            let half = 1_i64 << (size - 1);
            if -half < dod && dod <= half {
                let prefix = (1_u64 << (ones + 1)) - 2;
                let payload = dod.cast_unsigned() & ((1 << size) - 1);
                return (prefix << size | payload, ones + 1 + size);
            }
        }
        self.append_bits(0b1111, 4);
        self.append_bits(dod.cast_unsigned(), 64);
        (0, 0)
    }

    /// Appends `code` (at most 24 bits) and, behind it, the changed bits of the value.
    #[inline]
    fn append_value(&mut self, code: u64, len: u32, bits: u64) {
        let changed = bits ^ self.last_bits;
        if changed == 0 {
            return self.append_bits(code << 1, len + 1);
        }
        #[expect(clippy::cast_possible_truncation, reason = "both counts are at most 64")]
        let (leading, trailing) =
            ((changed.leading_zeros() as u8).min(LEADING_MAX), changed.trailing_zeros() as u8);
        let has_window = self.leading != NO_WINDOW;
        if has_window && leading >= self.leading && trailing >= self.trailing {
            self.append_bits(code << 2 | 0b10, len + 2);
        } else {
            self.move_window(leading, trailing);
            // 64 significant bits are written as 0: a changed value has at least one.
            let significant = u64::from(64 - self.leading - self.trailing) & 63;
            let window = 0b11 << 11 | u64::from(self.leading) << 6 | significant;
            self.append_bits(code << 13 | window, len + 13);
        }
        let significant = 64 - u32::from(self.leading) - u32::from(self.trailing);
        self.append_bits(changed >> self.trailing, significant);
    }

    /// Takes another window, for a value that leaves so many bits as they are. It holds the one before, too, unless
    /// that makes it much wider: where it is as narrow as it can be, as Prometheus has it, irregular values leave
    /// it again and again, each time for 11 bits, and readers cannot foresee where.
    #[inline]
    fn move_window(&mut self, leading: u8, trailing: u8) {
        let both = (leading.min(self.leading), trailing.min(self.trailing));
        let is_near = leading + trailing <= both.0 + both.1 + WIDER_BITS_MAX;
        let has_window = self.leading != NO_WINDOW;
        (self.leading, self.trailing) =
            if has_window && is_near { both } else { (leading, trailing) };
    }

    fn append_uvarint(&mut self, mut rest: u64) {
        while rest >= 0x80 {
            self.append_bits(rest & 0x7f | 0x80, 8);
            rest >>= 7;
        }
        self.append_bits(rest, 8);
    }

    /// Appends the low `len` bits (1 to 64) of `value`.
    #[inline]
    fn append_bits(&mut self, value: u64, len: u32) {
        let used = u32::from(self.body_bits) % u128::BITS;
        let aligned = u128::from(value) << (u128::BITS - len);
        self.rest |= aligned >> used;
        if used + len >= u128::BITS {
            self.store_word();
            // Two steps, because nothing may be left.
            self.rest = aligned << (u128::BITS - 1 - used) << 1;
        }
        #[expect(clippy::cast_possible_truncation, reason = "at most 64")]
        let len = len as u16;
        // 120 samples take under 17,600 bits.
        self.body_bits += len;
    }

    fn store_word(&mut self) {
        let at = whole_bytes(self.body_bits);
        if at + WORD_BYTES > self.buffer.len() {
            self.grow(at + WORD_BYTES);
        }
        self.buffer[at..at + WORD_BYTES].copy_from_slice(&self.rest.to_be_bytes());
    }

    #[cold]
    fn grow(&mut self, needed_bytes: usize) {
        let held = self.buffer.len();
        let wanted = needed_bytes.max(held + held / 2).max(FIRST_BUFFER_BYTES);
        let mut larger = vec![0; size_class(wanted)].into_boxed_slice();
        larger[..held].copy_from_slice(&self.buffer);
        self.buffer = larger;
    }
}

impl PendingBytes {
    /// At most 16 bytes as the word that begins with them.
    fn word(bytes: &[u8]) -> u128 {
        let mut word = [0; WORD_BYTES];
        word[..bytes.len()].copy_from_slice(bytes);
        u128::from_be_bytes(word)
    }
}

impl std::ops::Deref for PendingBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// Room for the first words of most series.
const FIRST_BUFFER_BYTES: usize = 32;

/// Bytes of a body that are in the buffer.
const fn whole_bytes(body_bits: u16) -> usize {
    body_bits as usize / 8 / WORD_BYTES * WORD_BYTES
}

/// The allocator's size class that holds `bytes`: steps of 16 up to 128, then four a doubling, as
/// jemalloc has them, so that no part of an allocation is out of reach.
fn size_class(bytes: usize) -> usize {
    let step = if bytes <= 128 { 16 } else { bytes.next_power_of_two() / 8 };
    bytes.next_multiple_of(step)
}

#[cfg(test)]
mod tests;
