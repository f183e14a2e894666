//! How many records there may be, and how large. Checked before a write gets into a log, and never behind it: what is there is
//! applied by every version alike.

use super::{RecordMap, RecordWrite};

/// The longest key.
pub const KEY_BYTES_MAX: usize = 1 << 10;
/// The largest value.
pub const VALUE_BYTES_MAX: usize = 64 << 10;
/// The most keys and values that are written at once.
pub const WRITE_BYTES_MAX: usize = 2 << 20;
/// The most records of a cluster.
pub const RECORDS_MAX: usize = 250_000;
/// The most memory that their keys and values take in each replica.
pub const RECORDS_BYTES_MAX: usize = 512 << 20;

/// A write that is beyond a limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordLimit {
    /// A key.
    #[error("a record's key has {bytes} bytes, and 1 to {KEY_BYTES_MAX} are allowed")]
    Key {
        /// How long it is.
        bytes: usize,
    },
    /// A value.
    #[error("the record {key} has {bytes} bytes, and {VALUE_BYTES_MAX} are allowed")]
    Value {
        /// The record.
        key: String,
        /// How large it is.
        bytes: usize,
    },
    /// Everything together.
    #[error("records of {bytes} bytes are written at once, and {WRITE_BYTES_MAX} are allowed")]
    Write {
        /// How large it is.
        bytes: usize,
    },
    /// There are too many.
    #[error(
        "the cluster has {records} records of {bytes} bytes, and {RECORDS_MAX} of {RECORDS_BYTES_MAX} bytes are \
         allowed: there are too many rules, alerts or silences"
    )]
    Room {
        /// How many there are.
        records: usize,
        /// Bytes of their keys and values.
        bytes: usize,
    },
}

impl RecordWrite {
    /// Refuses a write that is too large, whatever there is.
    ///
    /// # Errors
    /// With the limit.
    pub fn check_size(&self) -> Result<(), RecordLimit> {
        let fenced = self.fence.iter().map(|fence| &*fence.unit);
        let conditions = self.conditions.iter().map(|condition| &*condition.key);
        let puts = self.puts.iter().map(|(key, _)| &**key);
        let deletes = self.deletes.iter().map(|key| &**key);
        let mut bytes = 0;
        for key in fenced.chain(conditions).chain(puts).chain(deletes) {
            if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
                return Err(RecordLimit::Key { bytes: key.len() });
            }
            bytes += key.len();
        }
        for (key, value) in &self.puts {
            if value.len() > VALUE_BYTES_MAX {
                return Err(RecordLimit::Value { key: key.clone(), bytes: value.len() });
            }
            bytes += value.len();
        }
        if bytes > WRITE_BYTES_MAX {
            return Err(RecordLimit::Write { bytes });
        }
        Ok(())
    }
}

impl RecordMap {
    /// Refuses a write for which there is no room. One that adds nothing always has some.
    ///
    /// # Errors
    /// With what there is.
    pub fn check_room(&self, write: &RecordWrite) -> Result<(), RecordLimit> {
        let (mut records, mut bytes) = (self.len(), self.bytes());
        for (key, value) in &write.puts {
            let known = self.value_bytes(key);
            records += usize::from(known.is_none());
            bytes += match known {
                Some(known) => value.len().saturating_sub(known),
                None => key.len() + value.len(),
            };
        }
        let is_too_much = records > self.len() && records > RECORDS_MAX
            || bytes > self.bytes() && bytes > RECORDS_BYTES_MAX;
        if is_too_much {
            return Err(RecordLimit::Room { records: self.len(), bytes: self.bytes() });
        }
        Ok(())
    }
}
