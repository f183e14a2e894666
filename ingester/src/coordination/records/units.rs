//! The units and their owners, as the records say.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::records::{
    Condition, OWNER_PREFIX, Record, RecordEvent, RecordMap, RecordWrite, UNIT_PREFIX, owner_key,
};
use serde::{Deserialize, Serialize};

/// The record of whoever gives units to rulers. Each new leader writes it before it hears any ruler: what one before has
/// planned, and brings into the log only then, is refused.
pub(super) const CLAIM_KEY: &str = "leader/rulers";

/// A ruler's process, as it stands in the record of what it owns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    /// What it is called.
    pub(crate) ruler: String,
    /// Differs with each start.
    pub(crate) run: u64,
}

/// A unit's owner, and since when.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ownership {
    pub(super) owner: Owner,
    pub(super) term: u64,
}

/// Units and owners as of one revision.
#[derive(Debug, Default)]
pub(super) struct UnitTable {
    revision: Option<u64>,
    /// The revisions of the units, by key.
    units: BTreeMap<Arc<str>, u64>,
    /// By the unit's key.
    owners: BTreeMap<Arc<str>, Ownership>,
}

/// A unit that gets another owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) unit: Arc<str>,
    pub(super) to: Owner,
}

impl UnitTable {
    /// Takes over what has changed. Tells whether anything has.
    pub(super) fn catch_up(&mut self, records: &RecordMap, revision: u64) -> bool {
        let mut has_changed = false;
        for prefix in [UNIT_PREFIX, OWNER_PREFIX] {
            let Some(event) = records.news(prefix, self.revision, revision) else { continue };
            has_changed = true;
            let (puts, deletes) = match event {
                RecordEvent::Changed { puts, deletes, .. } => (puts, deletes),
                RecordEvent::All(set) => {
                    if prefix == UNIT_PREFIX {
                        self.units.clear();
                    } else {
                        self.owners.clear();
                    }
                    (set.records, Vec::new())
                }
            };
            deletes.iter().for_each(|key| self.remove(key));
            puts.into_iter().for_each(|record| self.put(record));
        }
        self.revision = Some(revision);
        has_changed
    }

    fn put(&mut self, Record { key, value, revision }: Record) {
        match key.strip_prefix(OWNER_PREFIX) {
            None => drop(self.units.insert(key, revision)),
            Some(unit) => {
                // Somebody whom this version cannot read does not answer to it, either.
                let owner = serde_json::from_slice(&value).unwrap_or_default();
                self.owners.insert(unit.into(), Ownership { owner, term: revision });
            }
        }
    }

    fn remove(&mut self, key: &str) {
        match key.strip_prefix(OWNER_PREFIX) {
            None => drop(self.units.remove(key)),
            Some(unit) => drop(self.owners.remove(unit)),
        }
    }

    /// All units, each with its owner if it has one.
    pub(super) fn units(&self) -> impl Iterator<Item = (&Arc<str>, Option<&Ownership>)> {
        self.units.keys().map(|unit| (unit, self.owners.get(unit)))
    }

    /// Who owns the unit.
    pub(super) fn owner(&self, unit: &str) -> Option<&Owner> {
        self.owners.get(unit).map(|ownership| &ownership.owner)
    }

    /// Since when the unit has its owner.
    pub(super) fn term(&self, unit: &str) -> Option<u64> {
        self.owners.get(unit).map(|ownership| ownership.term)
    }

    /// What has the records say so, provided that nothing has changed that these assignments were made from, and nobody else
    /// leads since the revision `claim`.
    pub(super) fn write(&self, assignments: &[Assignment], claim: u64) -> RecordWrite {
        let mut write = RecordWrite::default();
        write.conditions.push(Condition { key: CLAIM_KEY.to_owned(), revision: claim });
        for Assignment { unit, to } in assignments {
            let owner = owner_key(unit);
            let revision = self.units.get(unit).copied().unwrap_or_default();
            write.conditions.push(Condition { key: unit.to_string(), revision });
            let revision = self.term(unit).unwrap_or_default();
            write.conditions.push(Condition { key: owner.clone(), revision });
            let value = serde_json::to_vec(to).expect("a text and a number are always JSON");
            write.puts.push((owner, Bytes::from(value)));
        }
        write
    }
}
