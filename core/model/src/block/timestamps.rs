//! The timestamps of a block: a first one and a step if they are regular, otherwise [integers](super::integers).

use std::ops::Range;

use super::integers::{Basis, Integers, put_groups};
use super::{BlockEncoder, DamagedBlock, SAMPLES_MAX, append_or_restore, regular};
use crate::codec::FieldReader;
use crate::time::{TimeRange, TimestampMs};
use crate::varint::{put_uvarint, put_varint};

impl BlockEncoder {
    /// Appends timestamps, which may be in any order. The reader needs the same `base_ms`; one near the first timestamp
    /// saves bytes.
    ///
    /// # Panics
    /// If there are none, or more than [`SAMPLES_MAX`].
    pub fn put_timestamps(
        &mut self,
        base_ms: TimestampMs,
        timestamps_ms: &[TimestampMs],
        out: &mut Vec<u8>,
    ) {
        let count = timestamps_ms.len();
        assert!((1..=SAMPLES_MAX).contains(&count), "a block cannot have {count} timestamps");
        let (first_ms, last_ms) = (timestamps_ms[0], timestamps_ms[count - 1]);
        let step_ms = regular::step_ms(timestamps_ms)
            .filter(|step_ms| regular_last_ms(first_ms, *step_ms, count).is_some());
        put_uvarint(out, (count as u64) << 1 | u64::from(step_ms.is_none()));
        put_varint(out, first_ms.wrapping_sub(base_ms));
        if let Some(step_ms) = step_ms {
            return put_uvarint(out, u64::from(step_ms.cast_unsigned()));
        }
        timestamps_ms.clone_into(&mut self.integers);
        let basis = Basis::extract(&mut self.integers);
        put_uvarint(out, basis.divisor.cast_unsigned());
        put_varint(out, last_ms.wrapping_sub(first_ms));
        put_groups(basis, &self.integers, out);
    }
}

/// The last of `count` regular timestamps; `None` if they do not ascend, or overflow.
#[inline]
fn regular_last_ms(first_ms: TimestampMs, step_ms: i32, count: usize) -> Option<TimestampMs> {
    first_ms
        .checked_add(i64::from(step_ms) * (count as i64 - 1))
        .filter(|_| step_ms > 0 || count == 1)
}

/// Encoded timestamps.
#[derive(Debug, Clone, Copy)]
pub struct BlockTimestamps<'a> {
    /// Has no groups if there is a step.
    integers: Integers<'a>,
    step_ms: Option<i32>,
    last_ms: TimestampMs,
}

impl<'a> BlockTimestamps<'a> {
    /// Reads the header of what [`BlockEncoder::put_timestamps`] has written.
    ///
    /// # Errors
    /// If the header is invalid.
    #[inline]
    pub fn parse(base_ms: TimestampMs, bytes: &'a [u8]) -> Result<Self, DamagedBlock> {
        Self::read_header(base_ms, FieldReader(bytes)).ok_or(DamagedBlock)
    }

    #[inline]
    fn read_header(base_ms: TimestampMs, mut reader: FieldReader<'a>) -> Option<Self> {
        let header = reader.length(SAMPLES_MAX << 1 | 1).ok().filter(|header| *header > 1)?;
        let (count, first) = (header >> 1, base_ms.wrapping_add(reader.varint().ok()?));
        let divisor = reader.uvarint().ok()?;
        let (step_ms, last_ms) = if header & 1 == 0 {
            let step_ms = i32::try_from(divisor).ok()?;
            (Some(step_ms), regular_last_ms(first, step_ms, count)?)
        } else {
            (None, first.wrapping_add(reader.varint().ok()?))
        };
        let basis = Basis { first, divisor: divisor.cast_signed() };
        Some(Self { integers: Integers { basis, count, groups: reader.0 }, step_ms, last_ms })
    }

    /// The number of timestamps, at least 1.
    #[must_use]
    #[inline]
    pub const fn count(&self) -> usize {
        self.integers.count
    }

    /// The first timestamp.
    #[must_use]
    #[inline]
    pub const fn first_ms(&self) -> TimestampMs {
        self.integers.basis.first
    }

    /// The last timestamp.
    #[must_use]
    #[inline]
    pub const fn last_ms(&self) -> TimestampMs {
        self.last_ms
    }

    /// The interval of regular timestamps. It is positive if there are several.
    #[must_use]
    #[inline]
    pub fn step_ms(&self) -> Option<i64> {
        self.step_ms.map(i64::from)
    }

    /// The positions of those ascending timestamps that are in `range`. Irregular ones are decoded for this, unless the
    /// range contains all of them or lies outside them.
    ///
    /// # Errors
    /// If the bytes are invalid.
    pub fn positions_in(&self, range: TimeRange) -> Result<Range<usize>, DamagedBlock> {
        let (first_ms, count) = (self.first_ms(), self.count());
        if range.end_ms < first_ms {
            return Ok(0..0);
        }
        if range.end_ms >= self.last_ms && range.start_ms <= first_ms {
            return Ok(0..count);
        }
        if range.end_ms.min(range.start_ms) > self.last_ms {
            return Ok(count..count);
        }
        if let Some(step_ms) = self.step_ms {
            return regular::step_positions(first_ms, step_ms, count, range).ok_or(DamagedBlock);
        }
        let (basis, mut start, mut end) = (self.integers.basis, 0, 0);
        let read = self.integers.read(0..count, &mut |offsets| {
            start += offsets.partition_point(|it| basis.integer(*it) < range.start_ms);
            end += offsets.partition_point(|it| basis.integer(*it) <= range.end_ms);
        });
        read.map(|()| start.min(end)..end).ok_or(DamagedBlock)
    }

    /// Appends the timestamps at `positions`.
    ///
    /// # Errors
    /// If the bytes are invalid or a position does not exist. `out` is then unchanged.
    pub fn decode(
        &self,
        positions: Range<usize>,
        out: &mut Vec<TimestampMs>,
    ) -> Result<(), DamagedBlock> {
        if positions.start.max(positions.end) > self.count() {
            return Err(DamagedBlock);
        }
        let basis = self.integers.basis;
        if let Some(step_ms) = self.step_ms {
            regular::put_positions(basis.first, step_ms, positions, out);
            return Ok(());
        }
        append_or_restore(out, |out| {
            self.integers.read(positions, &mut |offsets| basis.extend(offsets, out, |t| t))
        })
    }

    /// The timestamp at a position below the count.
    pub(super) fn at(&self, position: usize) -> Option<TimestampMs> {
        let mut offset = position as i64;
        if self.step_ms.is_none() {
            self.integers.read(position..position + 1, &mut |offsets| offset = offsets[0])?;
        }
        Some(self.integers.basis.integer(offset))
    }
}
