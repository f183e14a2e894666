//! The merge of a copy of the state into records whose log has lost it: a pure function of the copy, the current records, and
//! the last entry that both logs have.
//!
//! A change is taken from the copy unless the cluster has changed the same record since that entry. Entry 0 stands for an unknown
//! one, and then only missing records are added.

use std::collections::{BTreeMap, BTreeSet};

use archive::copies::{RecordRevisions, SecretsKey, StoredState};
use bytes::Bytes;
use cluster::records::UNCONFIGURED_RECORD;
use model::records::{Condition, Record, UNIT_PREFIX};

use crate::coordination::records::MERGED_PREFIX;
use crate::planted::{self, Bug};

/// The key prefixes of the records that users edit, and of the holders of rule files. Without the holders, a node would
/// delete the groups of a file that only a lost node had.
pub(super) const EDITED: [&str; 4] = ["holder/", "silence/", UNIT_PREFIX, MERGED_PREFIX];
/// The key prefixes of alerts and the notification log. Without them, alerts that have ended would never be resolved.
pub(super) const ALERTING: [&str; 5] = ["notice/", "alert/", "builtin/", "posted/", "renewal/"];

/// The records that a merge covers, by key.
pub(super) type CurrentRecords = BTreeMap<String, Record>;

/// A copy's records that a merge covers.
#[derive(Debug, Default)]
pub(super) struct CopiedRecords {
    records: BTreeMap<String, CopiedRecord>,
    /// Whether a record that is missing here was deleted.
    is_complete: bool,
}

#[derive(Debug)]
struct CopiedRecord {
    value: CopiedValue,
    revisions: RecordRevisions,
}

#[derive(Debug, Clone)]
enum CopiedValue {
    Known(Bytes),
    /// This node lacks the key.
    Encrypted,
    /// The copy never had the value.
    LeftOut,
}

/// The changes that a copy has and the cluster has lost.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LostChanges {
    pub(super) changes: Vec<LostChange>,
    /// The keys of the changes that cannot be decrypted.
    pub(super) unread: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LostChange {
    /// The record, with its current revision.
    pub(super) condition: Condition,
    /// `None` deletes the record.
    pub(super) value: Option<Bytes>,
}

pub(super) fn has_prefix(key: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

impl CopiedRecords {
    pub(super) fn of(stored: &StoredState, key: Option<&SecretsKey>, is_complete: bool) -> Self {
        let secrets = key.and_then(|key| stored.secrets(key).ok());
        let secrets: BTreeMap<String, Bytes> = secrets.into_iter().flatten().collect();
        let unknown =
            if stored.has_secrets() { CopiedValue::Encrypted } else { CopiedValue::LeftOut };
        let secret = stored.secret_keys.iter().map(|key| {
            (key, secrets.get(key).cloned().map_or_else(|| unknown.clone(), CopiedValue::Known))
        });
        let plain = stored.state.records.iter();
        let plain = plain.map(|(key, value)| (key, CopiedValue::Known(value.clone())));
        let mut records = BTreeMap::new();
        for (key, value) in plain.chain(secret) {
            if has_prefix(key, &EDITED) || has_prefix(key, &ALERTING) {
                let revisions = stored.state.revisions.get(key).copied();
                let revisions = revisions.unwrap_or(RecordRevisions::UNKNOWN);
                records.insert(key.clone(), CopiedRecord { value, revisions });
            }
        }
        Self { records, is_complete }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The changes after the entry `common` that `current` lacks. `is_unchanged` says whether the cluster has left a record as
    /// it was at that entry.
    pub(super) fn lost(
        &self,
        current: &CurrentRecords,
        common: u64,
        is_unchanged: impl Fn(&Record) -> bool,
    ) -> LostChanges {
        let mut lost = LostChanges::default();
        for (key, copied) in &self.records {
            let record = current.get(key);
            let may_replace = match record {
                Some(record) if is_unchanged(record) => true,
                // A ruler writes the placeholder with a tenant's first alert or silence, which is not an edit by a user.
                Some(record) if !is_placeholder(record) => false,
                // If the record existed at the common entry, the cluster has deleted it.
                _ => copied.revisions.created > common,
            };
            if !may_replace || copied.revisions.changed <= common {
                continue;
            }
            match &copied.value {
                CopiedValue::Known(value) if record.is_none_or(|it| it.value != *value) => {
                    lost.changes.push(LostChange::of(key, record, Some(value.clone())));
                }
                CopiedValue::Encrypted
                    if record.is_none() || !planted::has(Bug::OlderSecretsWin) =>
                {
                    lost.unread.insert(key.clone());
                }
                _ => {}
            }
        }
        for (key, record) in current {
            if self.is_complete && is_unchanged(record) && !self.records.contains_key(key) {
                lost.changes.push(LostChange::of(key, Some(record), None));
            }
        }
        lost
    }
}

impl LostChange {
    fn of(key: &str, current: Option<&Record>, value: Option<Bytes>) -> Self {
        let revision = current.map_or(0, |record| record.revision);
        Self { condition: Condition { key: key.to_owned(), revision }, value }
    }
}

fn is_placeholder(record: &Record) -> bool {
    record.value == UNCONFIGURED_RECORD && !planted::has(Bug::PlaceholderWins)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "unit/notify/a";
    const OLD: &[u8] = b"old";

    /// The outcome for one record, given the copy's value with its two revisions, and the current value with its revision.
    fn merge(
        copied: Option<(CopiedValue, [u64; 2])>,
        current: Option<(&'static [u8], u64)>,
        common: u64,
    ) -> &'static str {
        let copied = copied.map(|(value, [created, changed])| {
            let revisions = RecordRevisions { created, changed };
            (KEY.to_owned(), CopiedRecord { value, revisions })
        });
        let copy = CopiedRecords { records: copied.into_iter().collect(), is_complete: true };
        let current = current.map(|(value, revision)| {
            (KEY.to_owned(), Record { key: KEY.into(), value: value.into(), revision })
        });
        let lost = copy.lost(&current.into_iter().collect(), common, |it| it.revision <= common);
        match lost.changes.first() {
            Some(change) if change.value.is_some() => "taken",
            Some(_) => "deleted",
            None if lost.unread.is_empty() => "kept",
            None => "unread",
        }
    }

    fn new(created: u64, changed: u64) -> Option<(CopiedValue, [u64; 2])> {
        Some((CopiedValue::Known("new".into()), [created, changed]))
    }

    #[test]
    fn a_lost_change_is_taken_unless_the_cluster_has_changed_the_record_too() {
        for (case, copied, current, expected) in [
            ("created in the copy", new(12, 12), None, "taken"),
            ("edited in the copy", new(5, 12), Some((OLD, 5)), "taken"),
            ("deleted in the copy", None, Some((OLD, 10)), "deleted"),
            ("created here", None, Some((OLD, 11)), "kept"),
            ("edited here", new(5, 5), Some((OLD, 11)), "kept"),
            ("deleted here", new(5, 10), None, "kept"),
            ("created on both sides", new(12, 12), Some((OLD, 11)), "kept"),
            ("edited on both sides", new(5, 12), Some((OLD, 11)), "kept"),
            ("edited in the copy and deleted here", new(5, 12), None, "kept"),
            ("a first placeholder", new(12, 12), Some((UNCONFIGURED_RECORD, 11)), "taken"),
            ("a user's placeholder", new(5, 12), Some((UNCONFIGURED_RECORD, 11)), "kept"),
        ] {
            assert_eq!(merge(copied, current, 10), expected, "{case}");
        }
    }

    #[test]
    fn without_a_common_entry_only_missing_records_are_added() {
        assert_eq!(merge(new(5, 5), None, 0), "taken");
        assert_eq!(merge(new(5, 5), Some((UNCONFIGURED_RECORD, 3)), 0), "taken");
        assert_eq!(merge(new(5, 12), Some((OLD, 5)), 0), "kept");
        assert_eq!(merge(None, Some((OLD, 5)), 0), "kept");
    }

    #[test]
    fn only_a_lost_change_that_the_copy_has_encrypted_is_unread() {
        let encrypted = |changed| Some((CopiedValue::Encrypted, [5, changed]));
        assert_eq!(merge(encrypted(12), Some((OLD, 5)), 10), "unread");
        assert_eq!(merge(encrypted(5), Some((OLD, 5)), 10), "kept");
        assert_eq!(merge(encrypted(12), Some((OLD, 11)), 10), "kept");
        assert_eq!(merge(Some((CopiedValue::LeftOut, [5, 12])), Some((OLD, 5)), 10), "kept");
    }
}
