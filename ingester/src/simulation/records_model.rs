//! Predicts the rule groups, silences and configurations of a cluster that goes back in time.
//!
//! It shares nothing with the product's merge: it knows no revisions or terms, but compares whole sets of records, in which every
//! edit has a value of its own.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cluster::records::UNCONFIGURED_RECORD;
use model::records::{Condition, RecordWrite};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

const CONFIGURATIONS: &str = "unit/notify/";
const TENANTS: [&str; 4] = ["a", "b", "c", "d"];
/// The prefixes of the other records.
const KINDS: [&str; 2] = ["unit/rules/a/", "silence/a/"];

/// A secrets key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeyId(pub(super) u8);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Value {
    edit: u64,
    is_placeholder: bool,
}

/// The records on the volumes.
#[derive(Debug, Clone, Default)]
pub(super) struct ModelRecords {
    values: BTreeMap<String, Value>,
    /// The number in the next new key. It goes back with the records, so that two histories can create the same key.
    next_key: u64,
}

/// A history that only the archive has.
#[derive(Debug)]
struct LostHistory {
    /// The records to which the cluster has gone back.
    base: ModelRecords,
    copied: ModelRecords,
    secrets_key: Option<KeyId>,
}

#[derive(Debug, Default)]
pub(super) struct RecordsModel {
    current: ModelRecords,
    /// The key of all nodes.
    pub(super) secrets_key: Option<KeyId>,
    lost: Option<LostHistory>,
    /// The newest configurations that only the archive has, with the keys that they need.
    unread: BTreeMap<String, (Value, KeyId)>,
    /// Records whose deletion would leave no trace for a merge: those that some history has deleted already, and
    /// configurations with a remainder.
    undeletable: BTreeSet<String>,
    edits: u64,
}

impl Value {
    fn bytes(self) -> Bytes {
        if self.is_placeholder { UNCONFIGURED_RECORD.into() } else { self.edit.to_string().into() }
    }
}

impl RecordsModel {
    /// Whether the model predicts the record at `key`.
    pub(super) fn covers(key: &str) -> bool {
        KINDS.iter().chain([&CONFIGURATIONS]).any(|prefix| key.starts_with(prefix))
    }

    pub(super) fn expected(&self) -> BTreeMap<String, Bytes> {
        self.current.values.iter().map(|(key, value)| (key.clone(), value.bytes())).collect()
    }

    /// Whether the status must ask for a secrets key.
    pub(super) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Draws and records an edit, which the cluster must then acknowledge. Its outcome does not depend on whether it precedes a
    /// merge that is due.
    pub(super) fn draw_edit(&mut self, dice: &mut SmallRng) -> RecordWrite {
        self.edits += 1;
        let configuration =
            format!("{CONFIGURATIONS}{}", TENANTS[dice.random_range(0..TENANTS.len())]);
        let existing = self.current.values.keys().choose(dice).cloned();
        match (dice.random_range(0..10), existing) {
            (0..=1, _) if !self.current.values.contains_key(&configuration) => {
                // As a ruler does for a tenant's first alert.
                let conditions = vec![Condition { key: configuration.clone(), revision: 0 }];
                RecordWrite { conditions, ..self.put(configuration, true) }
            }
            (0..=3, _) => self.put(configuration, false),
            (4..=5, Some(key)) if self.is_deletable(&key) => self.delete(key),
            (4..=7, Some(key)) => self.put(key, false),
            _ => {
                self.current.next_key += 1;
                let kind = KINDS[dice.random_range(0..KINDS.len())];
                self.put(format!("{kind}{}", self.current.next_key), false)
            }
        }
    }

    /// Deletes a rule group or silence, if there is one that can be deleted.
    pub(super) fn delete_any(&mut self) -> Option<RecordWrite> {
        let mut keys = self.current.values.keys().filter(|key| !key.starts_with(CONFIGURATIONS));
        let key = keys.find(|key| self.is_deletable(key))?.clone();
        Some(self.delete(key))
    }

    fn is_deletable(&self, key: &str) -> bool {
        !self.undeletable.contains(key)
            && !self.current.values[key].is_placeholder
            && self.lost.as_ref().is_none_or(|lost| lost.base.values.contains_key(key))
    }

    fn put(&mut self, key: String, is_placeholder: bool) -> RecordWrite {
        let value = Value { edit: self.edits, is_placeholder };
        if !is_placeholder {
            self.unread.remove(&key);
        }
        self.current.values.insert(key.clone(), value);
        RecordWrite { puts: vec![(key, value.bytes())], ..RecordWrite::default() }
    }

    fn delete(&mut self, key: String) -> RecordWrite {
        if key.starts_with(CONFIGURATIONS) {
            return self.put(key, true);
        }
        self.current.values.remove(&key);
        self.undeletable.insert(key.clone());
        RecordWrite { deletes: vec![key], ..RecordWrite::default() }
    }

    pub(super) fn snapshot(&self) -> ModelRecords {
        self.current.clone()
    }

    /// The cluster goes back to `base`, after the archive has copied all records.
    pub(super) fn go_back(&mut self, base: ModelRecords) {
        let copied = std::mem::replace(&mut self.current, base.clone());
        self.lost = Some(LostHistory { base, copied, secrets_key: self.secrets_key });
    }

    /// A restore has no configurations without the key.
    pub(super) fn restore(&mut self, has_key: bool) {
        self.current.values.retain(|key, _| has_key || !key.starts_with(CONFIGURATIONS));
    }

    /// Applies everything that the archive has for the cluster.
    pub(super) fn merge(&mut self) {
        for (key, (value, needed)) in std::mem::take(&mut self.unread) {
            if Some(needed) == self.secrets_key {
                self.adopt(key, value);
            } else {
                self.unread.insert(key, (value, needed));
            }
        }
        if let Some(lost) = self.lost.take() {
            self.merge_history(&lost);
        }
        self.undeletable.retain(|key| !key.starts_with(CONFIGURATIONS));
        self.undeletable.extend(self.unread.keys().cloned());
    }

    fn merge_history(&mut self, LostHistory { base, copied, secrets_key }: &LostHistory) {
        self.current.next_key = self.current.next_key.max(copied.next_key);
        for key in base.values.keys().chain(copied.values.keys()).collect::<BTreeSet<_>>() {
            let [before, theirs, ours] =
                [base, copied, &self.current].map(|records| records.values.get(key).copied());
            let is_first_placeholder = before.is_none() && ours.is_some_and(|it| it.is_placeholder);
            if theirs == before || ours != before && !is_first_placeholder {
                continue;
            }
            match (theirs, *secrets_key) {
                (None, _) => _ = self.current.values.remove(key),
                (Some(value), _) if !key.starts_with(CONFIGURATIONS) => {
                    self.adopt(key.clone(), value);
                }
                (Some(_), None) => {}
                (Some(value), needed) if needed == self.secrets_key => {
                    self.adopt(key.clone(), value);
                }
                (Some(value), Some(needed)) => {
                    self.unread.entry(key.clone()).or_insert((value, needed));
                }
            }
        }
    }

    fn adopt(&mut self, key: String, value: Value) {
        if self.current.values.get(&key).is_none_or(|it| it.bytes() != value.bytes()) {
            self.current.values.insert(key, value);
        }
    }
}
