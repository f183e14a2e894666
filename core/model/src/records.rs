//! Small records that are replicated beside samples, such as alerts: what they are, and what a write changes.
//!
//! ```text
//!  RecordWrite ─► is the unit still the writer's? ─► do all conditions hold? ─► puts, deletes ─► RecordMap
//!                         └─ no: Fenced                    └─ no: Conflict
//! ```
//!
//! A key below `unit/` is something to do, such as a rule group. It has one owner at a time, whose name is in the record
//! `owner/` + key. The **term** of an owner is the revision of that record: it grows with every change of hands, also if a
//! unit ends and comes back. A record below `unit/` takes its owner along when it ends.
//!
//! Applying a write is a function of the map and the write. Limits are for whoever accepts writes ([`limits`]), so that
//! another version may have others.

mod codec;
pub mod limits;
mod map;

use std::sync::Arc;

use bytes::Bytes;

pub use map::RecordMap;

/// Begins the keys of everything that has an owner.
pub const UNIT_PREFIX: &str = "unit/";
/// Begins the keys that say who owns a unit.
pub const OWNER_PREFIX: &str = "owner/";
/// Begins the keys of recorded query usage, the only ones that queriers may access.
pub const USAGE_PREFIX: &str = "usage/";

/// A record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Parts with `/` between them.
    pub key: Arc<str>,
    /// Whatever its writer puts there.
    pub value: Bytes,
    /// That of its last change. Revisions grow with each write, whatever it changes.
    pub revision: u64,
}

/// Records as they were at one revision.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordSet {
    /// In the order of their keys.
    pub records: Vec<Record>,
    /// The last one that they include.
    pub revision: u64,
}

/// What is written at once.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordWrite {
    /// Who writes, if that matters.
    pub fence: Option<Fence>,
    /// Nothing is written if one of these does not hold. What is already as the write wants it was done before, perhaps by
    /// the same write, whose answer was lost: then they do not matter.
    pub conditions: Vec<Condition>,
    /// New values by key.
    pub puts: Vec<(String, Bytes)>,
    /// Keys of records that end. There need be none.
    pub deletes: Vec<String>,
}

/// The right to write for a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// The key of its record.
    pub unit: Arc<str>,
    /// The term in which the writer owns it.
    pub term: u64,
}

/// A record has not changed since it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// Its key.
    pub key: String,
    /// Its revision; 0 if there was no such record.
    pub revision: u64,
}

/// Why nothing was written, for good.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordRefusal {
    /// The unit has another owner, or none.
    #[error("{unit} now belongs to another ruler")]
    Fenced {
        /// The unit.
        unit: Arc<str>,
    },
    /// A condition does not hold.
    #[error("the record {key} was modified concurrently")]
    Conflict {
        /// The record.
        key: String,
    },
}

/// News of records that are followed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecordEvent {
    /// All there are. What is known otherwise has ended.
    All(RecordSet),
    /// What has changed since the last event. Of several writes that follow each other closely, only what the last one has
    /// left may be told; what one write has changed always comes together.
    Changed {
        /// The new values.
        puts: Vec<Record>,
        /// The keys of those that have ended.
        deletes: Vec<Arc<str>>,
        /// Of the last write that is included.
        revision: u64,
    },
}

/// The key of the record that says who owns `unit`.
#[must_use]
pub fn owner_key(unit: &str) -> String {
    format!("{OWNER_PREFIX}{unit}")
}

impl RecordWrite {
    /// Whether it has neither values nor keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.deletes.is_empty()
    }

    /// The keys that it puts or deletes.
    pub fn changed_keys(&self) -> impl Iterator<Item = &str> {
        self.puts.iter().map(|(key, _)| key).chain(&self.deletes).map(String::as_str)
    }

    /// Whether it changes usage, and neither changes nor tests any other record.
    #[must_use]
    pub fn is_usage(&self) -> bool {
        let mut keys = self.changed_keys().chain(self.conditions.iter().map(|it| it.key.as_str()));
        !self.is_empty() && self.fence.is_none() && keys.all(|key| key.starts_with(USAGE_PREFIX))
    }
}

#[cfg(test)]
mod tests;
