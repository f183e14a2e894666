//! Reading one record, writing many, and the error for a write that another one has overtaken.

pub(crate) mod measured;
pub(crate) mod packed;

use bytes::Bytes;
use cluster::records::{Condition, Record, RecordWrite, Records};
use model::{Failure, FailureKind};

/// The most keys and values that are written at once, in bytes.
const WRITE_BYTES_MAX: usize = 1 << 20;

/// A key, its new value or `None` to delete it, and the revision that it must have, if any.
pub(crate) type RecordChange = (String, Option<Bytes>, Option<u64>);

/// Divides changes into writes of a reasonable size, in their order.
pub(crate) fn split_writes(changes: impl IntoIterator<Item = RecordChange>) -> Vec<RecordWrite> {
    let (mut writes, mut write, mut bytes) = (Vec::new(), RecordWrite::default(), 0);
    for (key, value, revision) in changes {
        let change_bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
        if bytes + change_bytes > WRITE_BYTES_MAX {
            writes.push(std::mem::take(&mut write));
            bytes = 0;
        }
        bytes += change_bytes;
        write.conditions.extend(revision.map(|revision| Condition { key: key.clone(), revision }));
        match value {
            Some(value) => write.puts.push((key, value)),
            None => write.deletes.push(key),
        }
    }
    writes.push(write);
    writes.retain(|write| !write.is_empty());
    writes
}

/// Reads the record with exactly this key.
pub(crate) async fn read_record(
    records: &dyn Records,
    key: &str,
) -> Result<Option<Record>, Failure> {
    Ok(records.read(key).await?.records.into_iter().find(|record| *record.key == *key))
}

pub(crate) fn contended(subject: &str) -> Failure {
    let text = format!("{subject} was modified concurrently; please retry");
    Failure::new(FailureKind::Unavailable, "err-varve-records-contended", text)
}
