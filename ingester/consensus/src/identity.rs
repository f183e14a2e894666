//! Who this node is: written to its own disk before anything else, and never changed.
//!
//! The cluster's id is there too, so that a folder of one cluster is never taken for another's.
//!
//! Beside it stands the right to found groups, which a node has once, if at all. Whoever founds a group is its only
//! voter, whatever others have of it. So it is not enough that somebody lists a replica alone: the list may be old, or
//! the disk may have forgotten what the replica had. The write that makes a node the first of a cluster, or the only one
//! that is left, gives it the right, and it is taken away as soon as all groups of the node run. Everybody else's empty
//! replicas wait for a leader.

use model::codec::{CodecError, FieldReader};
use model::machine::GroupId;
use model::storage::StorageError;
use uuid::Uuid;

use crate::codec;
use crate::storage::keys::mark_key;
use crate::storage::log::{LogOp, LogRead, Mark};

const VERSION: u8 = 1;

/// The id of the node that founds a cluster.
pub const FIRST_NODE: u64 = 1;

/// A node in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The cluster.
    pub cluster: Uuid,
    /// The node.
    pub node: u64,
}

impl NodeIdentity {
    /// The identity that the log has; `None` if the log is empty.
    ///
    /// # Errors
    /// When it cannot be read, or is gone although the node has groups.
    pub fn load(log: &dyn LogRead) -> Result<Option<Self>, StorageError> {
        let key = mark_key(GroupId::NODE, Mark::Node);
        if let Some(value) = log.mark(GroupId::NODE, Mark::Node)? {
            let identity = Self::decode(&key, &value);
            return identity.map(Some).map_err(|error| damaged(error.to_string()));
        }
        if !log.groups()?.is_empty() {
            return Err(damaged("it is missing, but the node has replicas".to_owned()));
        }
        Ok(None)
    }

    /// The first node of a new cluster.
    #[must_use]
    pub fn founder() -> Self {
        Self { cluster: Uuid::new_v4(), node: FIRST_NODE }
    }

    /// What writes it down.
    #[must_use]
    pub fn record(self) -> LogOp {
        let value = self.encode(&mark_key(GroupId::NODE, Mark::Node));
        LogOp::Put { group: GroupId::NODE, mark: Mark::Node, value }
    }

    fn encode(self, key: &[u8]) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(self.cluster.as_bytes());
        out.extend_from_slice(&self.node.to_le_bytes());
        codec::seal(key, out)
    }

    fn decode(key: &[u8], value: &[u8]) -> Result<Self, CodecError> {
        let mut fields: FieldReader<'_> = codec::unseal(key, value)?;
        Ok(Self { cluster: Uuid::from_bytes(fields.take()?), node: fields.u64()? })
    }
}

/// Gives the node the right to found groups.
pub(crate) fn allow_bootstrap() -> LogOp {
    codec::put_number(GroupId::NODE, Mark::Founds, 1)
}

/// Takes it away.
pub(crate) const fn end_bootstrap() -> LogOp {
    LogOp::Clear { group: GroupId::NODE, mark: Mark::Founds }
}

/// Whether the node has it.
///
/// # Errors
/// When the log cannot be read.
pub fn may_bootstrap(log: &dyn LogRead) -> Result<bool, StorageError> {
    Ok(log.mark(GroupId::NODE, Mark::Founds)?.is_some())
}

fn damaged(reason: String) -> StorageError {
    StorageError::Damaged { what: "the node record".to_owned(), reason }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chassis::Tasks;
    use model::storage::memory::MemoryState;

    use super::*;
    use crate::simulation::MemoryLog;
    use crate::storage::Storage;
    use crate::storage::log::LogStore;

    fn storage() -> Storage {
        let (log, state) = (Arc::new(MemoryLog::default()), Arc::new(MemoryState::default()));
        Storage::for_test(log, state, &Tasks::new())
    }

    #[tokio::test]
    async fn a_node_keeps_its_identity() {
        let storage = storage();
        assert_eq!(storage.identity().unwrap(), None);
        let identity = NodeIdentity::founder();
        storage.bootstrap(identity).await.unwrap();
        assert_eq!(storage.identity().unwrap(), Some(identity));
        assert_ne!(NodeIdentity::founder().cluster, identity.cluster);
        assert!(storage.may_bootstrap().unwrap());
        storage.end_bootstrap().await.unwrap();
        assert!(!storage.may_bootstrap().unwrap());
    }

    #[tokio::test]
    async fn a_node_that_joins_has_the_replica_that_it_was_given() {
        let storage = storage();
        let identity = NodeIdentity { cluster: Uuid::from_bytes([7; 16]), node: 3 };
        let group = GroupId { partition: GroupId::META_PARTITION, replica: 9 };
        storage.join(identity, group).await.unwrap();
        assert_eq!(storage.identity().unwrap(), Some(identity));
        assert_eq!(storage.log().groups().unwrap(), [group, GroupId::NODE]);
        assert!(!storage.may_bootstrap().unwrap());
    }

    #[test]
    fn a_lost_identity_is_not_replaced() {
        let log = MemoryLog::default();
        let group = GroupId { partition: 0, replica: 2 };
        log.write(&[LogOp::Put { group, mark: Mark::Vote, value: vec![1] }]).unwrap();
        let text = NodeIdentity::load(&log).unwrap_err().to_string();
        assert!(text.starts_with("the node record is damaged: it is missing"), "{text}");
    }
}
