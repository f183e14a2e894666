//! The nodes' retention in the data directory, and what applied to data that has no record of it.

use std::path::Path;
use std::{fs, io};

use chassis::atomic_file;
use config::RequestedRetention;
use model::Tier;
use serde::{Deserialize, Serialize};

use super::record::NodesRecord;
use crate::partitions::retention::{CONFIRMATION_MS, Held, RetentionLimits};

/// In the data directory.
pub(super) const FILE: &str = "retention.json";

/// The version that is written.
const FORMAT: u32 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Remembered {
    format: u32,
    /// In format 1, the last `--storage.retention.time` that was given. Version 0.3.0 reads it after a downgrade.
    retention_ms: i64,
    /// Absent from format 1.
    pub(super) record: Option<NodesRecord>,
    /// Whether the node's last valid configuration file changed the retention of its flags.
    #[serde(default)]
    pub(super) is_from_file: bool,
}

impl Remembered {
    pub(super) const fn new(record: NodesRecord, is_from_file: bool) -> Self {
        let retention_ms = record.current.age_ms;
        Self { format: FORMAT, retention_ms, record: Some(record), is_from_file }
    }

    pub(super) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(folder.join(FILE)).ok()?).ok()
    }

    pub(super) fn store(&self, folder: &Path) -> io::Result<()> {
        atomic_file::write(
            &folder.join(FILE),
            &serde_json::to_vec(self)?,
            atomic_file::DEFAULT_MODE,
        )
    }
}

/// Whether the retention of the node with this data directory came from a configuration file.
#[must_use]
pub fn had_retention_in_file(folder: &Path) -> bool {
    Remembered::read(folder).is_some_and(|stored| stored.is_from_file)
}

/// The record that a node starts with. `cut_age_ms` is the age at which its partitions have last dropped samples.
pub(super) fn first_record(
    stored: Option<Remembered>,
    requested: &RequestedRetention,
    held: &Held,
    cut_age_ms: Option<i64>,
) -> NodesRecord {
    if let Some(record) = stored.and_then(|stored| stored.record) {
        return record;
    }
    if stored.is_none() && held.newest_ms.is_none() {
        return NodesRecord::first(RetentionLimits::of_new_node(requested), true);
    }
    // An earlier version has applied only flags, and has stored at most the time.
    let (stored_ms, default_ms) =
        (stored.map(|it| it.retention_ms), Tier::Raw.retention_default_ms());
    let age_ms = match requested.flag_age_ms {
        Some(flag_ms) => stored_ms.unwrap_or(flag_ms),
        None => stored_ms.unwrap_or(0).max(default_ms),
    };
    // After a shorter gap in samples, a partition has more than its retention for a moment.
    let longer_ms = cut_age_ms.filter(|cut_ms| *cut_ms > age_ms.saturating_add(CONFIRMATION_MS));
    // A size limit that the samples already keep to is unchanged. The newest two windows may exceed it.
    let older_bytes: u64 = held.windows.values().rev().skip(2).sum();
    let bytes = requested.flag_bytes.filter(|bytes| older_bytes <= *bytes).unwrap_or(0);
    NodesRecord::first(RetentionLimits { age_ms: longer_ms.unwrap_or(age_ms), bytes }, false)
}

#[cfg(test)]
mod tests {
    use super::super::record::PendingLimits;
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn the_file_is_stored_as_documented() {
        let folder = tempfile::tempdir().unwrap();
        let limits = |age_ms, bytes| RetentionLimits { age_ms, bytes };
        let pending = Some(PendingLimits { limits: limits(DAY_MS, 9), due_ms: Some(5) });
        let current = limits(2 * DAY_MS, 0);
        let record = NodesRecord { number: 7, current, pending, honors_config_file: true };
        Remembered::new(record, false).store(folder.path()).unwrap();
        let golden = concat!(
            r#"{"format":2,"retention_ms":172800000,"record":{"number":7,"current":{"age_ms":172800000,"bytes":0},"#,
            r#""pending":{"limits":{"age_ms":86400000,"bytes":9},"due_ms":5},"honors_config_file":true},"is_from_file":false}"#
        );
        assert_eq!(fs::read_to_string(folder.path().join(FILE)).unwrap(), golden);
        assert_eq!(Remembered::read(folder.path()).unwrap().record, Some(record));
    }

    #[test]
    fn data_of_an_earlier_version_keeps_the_retention_that_it_had() {
        let mut held = Held::default();
        held.add(Some(7 * 3_600_000), [(0, 50), (2, 50), (4, 50), (6, 50)]);
        let format_1 = r#"{"format":1,"retention_ms":7776000000}"#;
        let ninety_days: Option<Remembered> = serde_json::from_str(format_1).ok();
        let flags =
            |days: i64, bytes| RequestedRetention::of_flags(Some(days * DAY_MS), Some(bytes));
        let key = RequestedRetention { age_ms: Some(DAY_MS), bytes: Some(500), ..<_>::default() };
        for (stored, requested, cut_days, expected) in [
            (None, key, None, (15, 0)),
            (ninety_days, key, None, (90, 0)),
            (ninety_days, flags(3, 100), None, (90, 100)),
            (None, flags(3, 99), Some(3), (3, 0)),
            (None, flags(3, 0), Some(15), (15, 0)),
        ] {
            let record = first_record(stored, &requested, &held, cut_days.map(|it| it * DAY_MS));
            assert_eq!((record.current.age_ms / DAY_MS, record.current.bytes), expected);
            assert!(!record.honors_config_file);
        }
    }
}
