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
use crate::codec::{CodecError, FieldReader};

impl RecordWrite {
    /// Appends the write to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.fence.is_some()));
        if let Some(Fence { unit, term }) = &self.fence {
            put_bytes(out, unit.as_bytes());
            out.extend_from_slice(&term.to_le_bytes());
        }
        put_count(out, self.conditions.len());
        for Condition { key, revision } in &self.conditions {
            put_bytes(out, key.as_bytes());
            out.extend_from_slice(&revision.to_le_bytes());
        }
        put_count(out, self.puts.len());
        for (key, value) in &self.puts {
            put_bytes(out, key.as_bytes());
            put_bytes(out, value);
        }
        put_count(out, self.deletes.len());
        self.deletes.iter().for_each(|key| put_bytes(out, key.as_bytes()));
    }

    /// Reads a write back.
    ///
    /// # Errors
    /// When the bytes are not exactly one.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let fence = match fields.take()? {
            [0] => None,
            [1] => Some(Fence { unit: take_text(fields)?.into(), term: fields.u64()? }),
            [other] => return Err(CodecError::Kind(other)),
        };
        let condition = |fields: &mut FieldReader<'_>| {
            Ok(Condition { key: take_text(fields)?, revision: fields.u64()? })
        };
        let put = |fields: &mut FieldReader<'_>| {
            Ok((take_text(fields)?, Bytes::copy_from_slice(take_bytes(fields)?)))
        };
        let conditions = take_all(fields, condition)?;
        let (puts, deletes) = (take_all(fields, put)?, take_all(fields, take_text)?);
        if !fields.0.is_empty() {
            return Err(CodecError::Cut);
        }
        Ok(Self { fence, conditions, puts, deletes })
    }
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    // Limits are far below.
    out.extend_from_slice(&u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes());
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

fn take_all<T>(
    fields: &mut FieldReader<'_>,
    take: impl Fn(&mut FieldReader<'_>) -> Result<T, CodecError>,
) -> Result<Vec<T>, CodecError> {
    (0..fields.u32()?).map(|_| take(fields)).collect()
}

fn take_bytes<'a>(fields: &mut FieldReader<'a>) -> Result<&'a [u8], CodecError> {
    let len = fields.u32()? as usize;
    fields.bytes(len)
}

fn take_text(fields: &mut FieldReader<'_>) -> Result<String, CodecError> {
    let len = fields.u32()? as usize;
    fields.text(len).map(str::to_owned)
}
