//! The map of records, and which of them changed last.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::limits::TenantUsage;
use super::{
    Condition, Fence, Record, RecordEvent, RecordRefusal, RecordSet, RecordWrite, UNIT_PREFIX,
    owner_key,
};

/// The number of changes that are remembered. A follower that has missed more reloads all records.
const CHANGES_MAX: usize = 1 << 16;

/// Records by key.
///
/// Equal writes at equal revisions make equal maps. What is remembered of the last changes is each replica's own: it is not
/// stored.
#[derive(Debug, Clone, Default)]
pub struct RecordMap {
    records: BTreeMap<Arc<str>, Stored>,
    /// Of all keys and values.
    bytes: usize,
    tenants: TenantUsage,
    /// The revision and the key of each change, oldest first.
    changes: VecDeque<(u64, Arc<str>)>,
    /// Nothing is known of changes up to this revision.
    forgotten: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Stored {
    value: Bytes,
    revision: u64,
    /// The revision that added the key; 0 if the record came from a checkpoint, which does not store it.
    created: u64,
}

impl RecordMap {
    /// Applies a write at `revision`, which is greater than that of every write before. Returns the keys that have changed.
    ///
    /// # Errors
    /// When the writer's unit has another owner, or a condition does not hold. Nothing has changed then.
    pub fn apply(
        &mut self,
        revision: u64,
        write: RecordWrite,
    ) -> Result<Vec<Arc<str>>, RecordRefusal> {
        self.check(&write)?;
        let mut changed = Vec::new();
        for (key, value) in write.puts {
            let known = self.records.get(&*key);
            if known.is_none_or(|known| known.value != value) {
                let created = known.map_or(revision, |known| known.created);
                changed.push(self.put(Record { key: key.into(), value, revision }, created));
            }
        }
        for key in write.deletes {
            changed.extend(self.remove(&key));
            if key.starts_with(UNIT_PREFIX) {
                changed.extend(self.remove(&owner_key(&key)));
            }
        }
        self.changes.extend(changed.iter().map(|key| (revision, Arc::clone(key))));
        let forgotten = self.changes.len().saturating_sub(CHANGES_MAX);
        if let Some((revision, _)) = self.changes.drain(..forgotten).next_back() {
            self.forgotten = revision;
        }
        Ok(changed)
    }

    fn check(&self, write: &RecordWrite) -> Result<(), RecordRefusal> {
        if let Some(Fence { unit, term }) = &write.fence
            && self.term(unit) != Some(*term)
        {
            return Err(RecordRefusal::Fenced { unit: Arc::clone(unit) });
        }
        let holds = |it: &&Condition| self.revision_of(&it.key) == it.revision;
        match write.conditions.iter().find(|condition| !holds(condition)) {
            Some(Condition { key, .. }) if write.is_empty() || !self.is_done(write) => {
                Err(RecordRefusal::Conflict { key: key.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Whether everything is as `write` wants it.
    fn is_done(&self, write: &RecordWrite) -> bool {
        let is_put = |(key, value): &(String, Bytes)| {
            self.records.get(&**key).is_some_and(|known| known.value == *value)
        };
        let is_there = |key: &String| {
            let has_owner = key.starts_with(UNIT_PREFIX) && self.term(key).is_some();
            has_owner || self.records.contains_key(&**key)
        };
        write.puts.iter().all(is_put) && !write.deletes.iter().any(is_there)
    }

    /// The term of the owner of `unit`, if it has one.
    #[must_use]
    pub fn term(&self, unit: &str) -> Option<u64> {
        self.records.get(&*owner_key(unit)).map(|owner| owner.revision)
    }

    /// The revision of a record; 0 if there is none.
    fn revision_of(&self, key: &str) -> u64 {
        self.records.get(key).map_or(0, |known| known.revision)
    }

    fn put(&mut self, Record { key, value, revision }: Record, created: u64) -> Arc<str> {
        self.bytes += key.len() + value.len();
        self.tenants.add(&key, key.len() + value.len());
        let stored = Stored { value, revision, created };
        if let Some(before) = self.records.insert(Arc::clone(&key), stored) {
            self.release(&key, &before);
        }
        key
    }

    fn remove(&mut self, key: &str) -> Option<Arc<str>> {
        let (key, before) = self.records.remove_entry(key)?;
        self.release(&key, &before);
        Some(key)
    }

    /// Stops counting a record that was replaced or removed.
    fn release(&mut self, key: &str, stored: &Stored) {
        let bytes = key.len() + stored.value.len();
        self.bytes -= bytes;
        self.tenants.remove(key, bytes);
    }

    /// Takes a record from a checkpoint.
    pub fn restore(&mut self, record: Record) {
        self.put(record, 0);
    }

    /// Forgets what has changed up to `revision`, at which everything was restored.
    pub fn begin_after(&mut self, revision: u64) {
        self.changes.clear();
        self.forgotten = revision;
    }

    /// Ends all records at `revision`. Returns their keys.
    pub fn clear(&mut self, revision: u64) -> Vec<Arc<str>> {
        let ended = std::mem::take(self).records.into_keys().collect();
        self.begin_after(revision);
        ended
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Bytes of all keys and values.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) const fn tenants(&self) -> &TenantUsage {
        &self.tenants
    }

    /// Bytes of a record's value.
    pub(super) fn value_bytes(&self, key: &str) -> Option<usize> {
        self.records.get(key).map(|known| known.value.len())
    }

    /// One record.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Record> {
        self.records.get_key_value(key).map(|(key, stored)| stored.record(key))
    }

    /// The revision that last added `key`; 0 if this replica has not applied that write, or the record does not exist.
    #[must_use]
    pub fn created(&self, key: &str) -> u64 {
        self.records.get(key).map_or(0, |known| known.created)
    }

    /// The records whose keys begin with `prefix`, in the order of their keys.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Record> + 'a {
        self.records
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(key, stored)| stored.record(key))
    }

    /// What whoever follows the records below `prefix` has to hear, who knows them as of revision `known`. The newest
    /// revision is `revision`. `None` if nothing has changed.
    #[must_use]
    pub fn news(&self, prefix: &str, known: Option<u64>, revision: u64) -> Option<RecordEvent> {
        // A revision that is still to come is from a log that has lost its end.
        let known = known.filter(|known| (self.forgotten..=revision).contains(known));
        let Some(known) = known else {
            let records = self.below(prefix).collect();
            return Some(RecordEvent::All(RecordSet { records, revision }));
        };
        let first = self.changes.partition_point(|(revision, _)| *revision <= known);
        let changed = self.changes.range(first..).map(|(_, key)| key);
        let changed: BTreeSet<&Arc<str>> = changed.filter(|key| key.starts_with(prefix)).collect();
        let (mut puts, mut deletes) = (Vec::new(), Vec::new());
        for key in changed {
            match self.get(key) {
                Some(record) => puts.push(record),
                None => deletes.push(Arc::clone(key)),
            }
        }
        let has_changed = !puts.is_empty() || !deletes.is_empty();
        has_changed.then_some(RecordEvent::Changed { puts, deletes, revision })
    }
}

impl Stored {
    fn record(&self, key: &Arc<str>) -> Record {
        Record { key: Arc::clone(key), value: self.value.clone(), revision: self.revision }
    }
}
