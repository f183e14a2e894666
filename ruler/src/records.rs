//! Reading one record, and the error for a write that another one has overtaken.

pub(crate) mod measured;
pub(crate) mod packed;

use cluster::records::{Record, Records};
use model::{Failure, FailureKind};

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
