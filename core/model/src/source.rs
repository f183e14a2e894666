//! Whose samples an answer is made of.

use std::fmt;

use crate::shard::PartitionId;

/// One of the sources that together answer a fragment. Each has series of its own, or others' at other times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SourceId {
    /// A partition of the ingesters.
    Partition(PartitionId),
    /// The archive of what ingesters no longer have.
    Archive,
}

impl SourceId {
    /// The partition, if it is one.
    #[must_use]
    pub const fn partition(self) -> Option<PartitionId> {
        match self {
            Self::Partition(id) => Some(id),
            Self::Archive => None,
        }
    }
}

impl From<PartitionId> for SourceId {
    fn from(id: PartitionId) -> Self {
        Self::Partition(id)
    }
}

impl fmt::Display for SourceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(id) => write!(f, "partition {}", id.0),
            Self::Archive => f.write_str("archive"),
        }
    }
}
