//! Brings back the rule groups, silences and Alertmanager configurations that the log of partition 0 has lost, before its copy
//! replaces the stored state. Alerts and notifications are left to the rulers.
//!
//! It is a three-way merge, whose base is the log at the node's start, or at the partition's recovery. Later edits stay.
//! If that log cannot serve as the base, the merge only adds missing records and replaces placeholders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use archive::copies::StoredState;
use bytes::Bytes;
use cluster::client::node::NodeError;
use cluster::client::records::RecordsNode as _;
use cluster::records::UNCONFIGURED_RECORD;
use model::Failure;
use model::records::limits::{VALUE_BYTES_MAX, WRITE_BYTES_MAX};
use model::records::{Condition, Record, RecordWrite, UNIT_PREFIX};
use tracing::info;

use super::copy_failure;
use super::recovery::OpenedLogs;
use super::unread_secrets::UnreadSecrets;
use crate::archiving::Archiver;
use crate::partitions::LocalPartition;

/// The key prefixes of the records that users edit, and of the holders of rule files. Without the holders, a node would
/// delete the groups of a file that only a lost node had.
const EDITED: [&str; 3] = [UNIT_PREFIX, "silence/", "holder/"];

const RECORDS_PER_WRITE: usize = WRITE_BYTES_MAX / VALUE_BYTES_MAX / 2;

/// The most rule groups and configurations that the log names after a merge.
const LOGGED_UNITS_MAX: usize = 50;

/// A record with its revision, and its new value; `None` deletes it.
type LostEdit = (Condition, Option<Bytes>);

/// The stored state, as far as users edit it.
#[derive(Debug)]
struct StoredEdits {
    /// `None` for a secret that was left out, or cannot be decrypted.
    values: BTreeMap<String, Option<Bytes>>,
    /// `None` if it cannot be compared with the log, so that it only adds records and replaces placeholders.
    revision: Option<u64>,
}

/// The records below [`EDITED`], by key.
pub(super) fn edited_records(local: &LocalPartition) -> BTreeMap<Arc<str>, Record> {
    local.group.machine().records(|map, _| {
        let records = EDITED.into_iter().flat_map(|prefix| map.below(prefix));
        records.map(|record| (Arc::clone(&record.key), record)).collect()
    })
}

impl Archiver {
    /// Writes the edits that only `stored` has into the log of `local`, which this node leads.
    ///
    /// # Errors
    /// When a write fails. Repeating the call writes the rest.
    pub(super) async fn adopt_state(
        &self,
        local: &LocalPartition,
        stored: StoredState,
    ) -> Result<(), Failure> {
        let copies = &self.copies;
        let Some(opened) = copies.opened.get() else {
            return Ok(());
        };
        // After a second start, the log may already have had edits that are newer than the stored ones.
        let is_first_start =
            copies.previous_start_ms.load(Ordering::Relaxed) <= stored.state.taken_ms;
        // A node that did not go back with the others has opened entries that the log no longer has.
        let has_base = !self.has_rewritten(local, opened.revision, stored.state.taken_ms);
        let revision = stored.state.revision.filter(|_| is_first_start && has_base);
        self.merge_state(local, stored, opened, revision).await
    }

    /// As [`Self::adopt_state`], for a log that has gone back to `base`. `revision` is as in [`StoredEdits`].
    pub(super) async fn merge_state(
        &self,
        local: &LocalPartition,
        stored: StoredState,
        base: &OpenedLogs,
        revision: Option<u64>,
    ) -> Result<(), Failure> {
        let secrets = self.copies.secrets_key.as_ref().and_then(|key| stored.secrets(key).ok());
        let may_be_newer = revision.is_none_or(|it| it > base.revision);
        let has_unread_secrets = may_be_newer && secrets.is_none() && stored.has_secrets();
        let mut values: BTreeMap<_, _> =
            stored.secret_keys.iter().map(|key| (key.clone(), None)).collect();
        let known = stored.state.records.into_iter().chain(secrets.unwrap_or_default());
        values.extend(known.map(|(key, value)| (key, Some(value))));
        values.retain(|key, _| EDITED.iter().any(|prefix| key.starts_with(prefix)));
        let edits = StoredEdits { values, revision }.lost(base, &edited_records(local));
        for edits in edits.chunks(RECORDS_PER_WRITE) {
            let mut write = RecordWrite::default();
            for (condition, value) in edits {
                match value {
                    Some(value) => write.puts.push((condition.key.clone(), value.clone())),
                    None => write.deletes.push(condition.key.clone()),
                }
                write.conditions.push(condition.clone());
            }
            self.records
                .write(write)
                .await
                .map_err(NodeError::into_failure)?
                .map_err(copy_failure)?;
        }
        if has_unread_secrets {
            let unread = UnreadSecrets::new(stored.secret_keys, stored.state.taken_ms);
            *self.copies.unread_secrets.lock() = Some(unread);
        }
        if !edits.is_empty() {
            let keys = edits.iter().map(|(condition, _)| condition.key.as_str());
            let units = keys.filter_map(|key| key.strip_prefix(UNIT_PREFIX));
            let including: Vec<&str> = units.take(LOGGED_UNITS_MAX).collect();
            info!(
                records = edits.len(),
                ?including,
                "recovered newer rule groups, silences or Alertmanager configurations"
            );
        }
        Ok(())
    }
}

impl StoredEdits {
    /// What to change in the `current` records of a log that was `opened` so.
    fn lost(&self, opened: &OpenedLogs, current: &BTreeMap<Arc<str>, Record>) -> Vec<LostEdit> {
        let empty = OpenedLogs::default();
        let base = match self.revision {
            Some(revision) if revision <= opened.revision => return Vec::new(),
            Some(_) => opened,
            // The opened log may have had lost records, or a placeholder from an earlier start. Neither may count as a deletion.
            None => &empty,
        };
        let mut edits = Vec::new();
        for (key, value) in &self.values {
            let Some(value) = value else { continue };
            // A ruler writes the placeholder with a tenant's first alert or silence, which is not an edit by a user.
            let is_replaced = |it: &Record| {
                it.revision > base.revision && it.value == UNCONFIGURED_RECORD && it.value != *value
            };
            let record = current.get(&**key);
            if record.is_none_or(is_replaced) && !base.keys.contains(&**key) {
                let revision = record.map_or(0, |it| it.revision);
                edits.push((Condition { key: key.clone(), revision }, Some(value.clone())));
            }
        }
        for Record { key, value, revision } in current.values() {
            if self.revision.is_none() || *revision > base.revision {
                continue;
            }
            let condition = Condition { key: key.to_string(), revision: *revision };
            match self.values.get(&**key) {
                None => edits.push((condition, None)),
                Some(Some(newer)) if newer != value => edits.push((condition, Some(newer.clone()))),
                Some(_) => {}
            }
        }
        edits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_state_changes_only_what_was_not_edited_since_the_start() {
        let keys = ["changed", "deleted", "deleted here", "edited here", "same", "secret"];
        let opened = OpenedLogs {
            revision: 10,
            keys: keys.map(Arc::<str>::from).into(),
            ..OpenedLogs::default()
        };
        let current = [
            ("changed", 5),
            ("created here", 11),
            ("deleted", 5),
            ("edited here", 12),
            ("same", 5),
            ("secret", 5),
        ];
        let current = current.map(|(key, revision)| {
            (Arc::<str>::from(key), Record { key: key.into(), value: "old".into(), revision })
        });
        let values =
            ["changed", "created", "deleted here", "edited here"].map(|key| (key, Some("new")));
        let values = values.into_iter().chain([("same", Some("old")), ("secret", None)]);
        let values: BTreeMap<_, _> =
            values.map(|(key, value)| (key.to_owned(), value.map(Bytes::from))).collect();
        let lost = |revision| {
            let edits = StoredEdits { values: values.clone(), revision }
                .lost(&opened, &current.clone().into());
            edits
                .into_iter()
                .map(|(it, value)| format!("{} {}", it.key, value.is_some()))
                .collect::<Vec<_>>()
        };
        assert_eq!(lost(Some(20)), ["created true", "changed true", "deleted false"]);
        assert_eq!(lost(None), ["created true", "deleted here true"]);
        assert_eq!(lost(Some(10)), [""; 0]);
    }

    #[test]
    fn a_stored_configuration_replaces_a_new_placeholder() {
        let lost = |current: &'static [u8], stored: Option<&'static [u8]>, was_opened: bool| {
            let key = Arc::<str>::from("unit/notify/a");
            let keys = was_opened.then(|| Arc::clone(&key)).into_iter().collect();
            let opened = OpenedLogs { revision: 10, keys, ..OpenedLogs::default() };
            let values = [(key.to_string(), stored.map(Bytes::from_static))].into();
            let record = Record { key: Arc::clone(&key), value: current.into(), revision: 11 };
            StoredEdits { values, revision: Some(20) }.lost(&opened, &[(key, record)].into())
        };
        let condition = Condition { key: "unit/notify/a".to_owned(), revision: 11 };
        let replaced = (condition, Some(Bytes::from("stored")));
        assert_eq!(lost(UNCONFIGURED_RECORD, Some(b"stored"), false), [replaced]);
        assert_eq!(lost(UNCONFIGURED_RECORD, Some(b"stored"), true), [], "a user deleted it");
        assert_eq!(lost(UNCONFIGURED_RECORD, None, false), [], "the secrets key is missing");
        assert_eq!(lost(UNCONFIGURED_RECORD, Some(UNCONFIGURED_RECORD), false), []);
        assert_eq!(lost(b"uploaded", Some(b"stored"), false), []);
    }

    #[test]
    fn without_a_base_a_stored_configuration_replaces_any_placeholder() {
        let key = Arc::<str>::from("unit/notify/a");
        let keys = [Arc::clone(&key)].into();
        let opened = OpenedLogs { revision: 10, keys, ..OpenedLogs::default() };
        let value = Some(Bytes::from("stored"));
        let values = [(key.to_string(), value.clone())].into();
        let stored = StoredEdits { values, revision: None };
        for revision in [5, 11] {
            let lost = |current: &'static [u8]| {
                let record = Record { key: Arc::clone(&key), value: current.into(), revision };
                stored.lost(&opened, &[(Arc::clone(&key), record)].into())
            };
            let condition = Condition { key: key.to_string(), revision };
            assert_eq!(lost(UNCONFIGURED_RECORD), [(condition, value.clone())]);
            assert_eq!(lost(b"uploaded"), []);
        }
    }
}
