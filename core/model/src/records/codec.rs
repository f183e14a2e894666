//! A write as bytes, for commands in a log.
//!
//! ```text
//!  n u8, 0 or 1 │ { unit │ term u64 }    the fence
//!  n u32 │ { key │ revision u64 } …      conditions
//!  n u32 │ { key │ value } …             puts
//!  n u32 │ { key } …                     deletes
//! ```
//!
//! Keys and values stand behind their lengths, `u32`. Integers are little endian.

use bytes::Bytes;

use super::{Condition, Fence, RecordWrite};
use crate::codec::{CodecError, FieldReader, put_count, put_counted};

impl RecordWrite {
    /// Appends the write to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.fence.is_some()));
        if let Some(Fence { unit, term }) = &self.fence {
            put_counted(out, unit.as_bytes());
            out.extend_from_slice(&term.to_le_bytes());
        }
        put_count(out, self.conditions.len());
        for Condition { key, revision } in &self.conditions {
            put_counted(out, key.as_bytes());
            out.extend_from_slice(&revision.to_le_bytes());
        }
        put_count(out, self.puts.len());
        for (key, value) in &self.puts {
            put_counted(out, key.as_bytes());
            put_counted(out, value);
        }
        put_count(out, self.deletes.len());
        self.deletes.iter().for_each(|key| put_counted(out, key.as_bytes()));
    }

    /// Reads a write back.
    ///
    /// # Errors
    /// When the bytes are not exactly one.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let fence = match fields.take()? {
            [0] => None,
            [1] => Some(Fence { unit: fields.counted_text()?.into(), term: fields.u64()? }),
            [other] => return Err(CodecError::Kind(other)),
        };
        let key = |fields: &mut FieldReader<'_>| fields.counted_text().map(str::to_owned);
        let conditions = fields
            .counted(|fields| Ok(Condition { key: key(fields)?, revision: fields.u64()? }))?;
        let puts = fields.counted(|fields| {
            let (key, length) = (key(fields)?, fields.u32()? as usize);
            Ok((key, Bytes::copy_from_slice(fields.bytes(length)?)))
        })?;
        let deletes = fields.counted(key)?;
        if !fields.0.is_empty() {
            return Err(CodecError::Cut);
        }
        Ok(Self { fence, conditions, puts, deletes })
    }
}
