//! Receipts in the log, and closed days in a checkpoint: numbers in little endian, one after the other.
//!
//! ```text
//!  closing        entry u64 │ before_ms i64
//!  receipt        merge u64 │ generation u64 │ day i64 │ leaves i64 │ { from, to: a closing each } …
//!  closed days    last closing │ merge u64 │ generation u64 │ left i64 │ windows u32 │ { start i64 │ left │ series } …
//!                 { day i64 │ changed u64 │ received } … │ reach i64, if there is one
//!  series         count u32 │ { ref u32 } …
//! ```

use super::{ClosedDay, ClosedDays, ClosedSpan, Closing, KeptWindow, Receipt};
use crate::codec::{CodecError, FieldReader, put_count};
use crate::day::Day;
use crate::series::SeriesRef;
use crate::time::TimestampMs;

impl Closing {
    fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.entry.to_le_bytes());
        out.extend_from_slice(&self.before_ms.to_le_bytes());
    }

    fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        Ok(Self { entry: fields.u64()?, before_ms: fields.i64()? })
    }
}

impl Receipt {
    /// Appends it to `out`, without the reach, for which the log has another command.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.merge.to_le_bytes());
        out.extend_from_slice(&self.generation.to_le_bytes());
        out.extend_from_slice(&self.day.0.to_le_bytes());
        out.extend_from_slice(&self.leaves.0.to_le_bytes());
        for ClosedSpan { from, to } in &self.spans {
            from.encode(out);
            to.encode(out);
        }
    }

    /// Reads it back, up to the end of the fields.
    ///
    /// # Errors
    /// When they end within one.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let (merge, generation) = (fields.u64()?, fields.u64()?);
        let (day, leaves) = (Day(fields.i64()?), Day(fields.i64()?));
        let mut spans = Vec::new();
        while !fields.0.is_empty() {
            spans.push(ClosedSpan { from: Closing::decode(fields)?, to: Closing::decode(fields)? });
        }
        Ok(Self { merge, generation, day, spans, leaves, ..Self::default() })
    }
}

impl ClosedDays {
    /// Appends them to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.last.encode(out);
        out.extend_from_slice(&self.merge.to_le_bytes());
        out.extend_from_slice(&self.generation.to_le_bytes());
        out.extend_from_slice(&self.left.0.to_le_bytes());
        put_count(out, self.kept.len());
        for (start_ms, KeptWindow { left, series }) in &self.kept {
            out.extend_from_slice(&start_ms.to_le_bytes());
            left.encode(out);
            put_count(out, series.len());
            series.iter().for_each(|series| out.extend_from_slice(&series.0.to_le_bytes()));
        }
        for (day, ClosedDay { changed, received }) in &self.days {
            out.extend_from_slice(&day.0.to_le_bytes());
            out.extend_from_slice(&changed.to_le_bytes());
            received.encode(out);
        }
        if self.reach_ms > TimestampMs::MIN {
            out.extend_from_slice(&self.reach_ms.to_le_bytes());
        }
    }

    /// Reads them back, up to the end of the fields.
    ///
    /// # Errors
    /// When they end within one.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let last = Closing::decode(fields)?;
        let (merge, generation, left) = (fields.u64()?, fields.u64()?, Day(fields.i64()?));
        let mut closed = Self { last, merge, generation, left, ..Self::default() };
        for _ in 0..fields.u32()? {
            let (start_ms, left) = (fields.i64()?, Closing::decode(fields)?);
            let series = (0..fields.u32()?).map(|_| fields.u32().map(SeriesRef));
            let series = series.collect::<Result<_, _>>()?;
            closed.kept.insert(start_ms, KeptWindow { left, series });
        }
        while fields.0.len() > size_of::<TimestampMs>() {
            let (day, changed) = (Day(fields.i64()?), fields.u64()?);
            let received = Closing::decode(fields)?;
            closed.days.insert(day, ClosedDay { changed, received });
        }
        if !fields.0.is_empty() {
            closed.reach_ms = fields.i64()?;
        }
        Ok(closed)
    }
}
