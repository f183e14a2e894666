//! The layout of every key, and of the small records that storage itself reads.
//!
//! ```text
//!  raft log, column `log`    partition u32 BE │ replica u64 BE │ index u64 BE       → entry
//!  raft log, column `marks`  partition u32 BE │ replica u64 BE │ tag u8             → mark
//! ```
//!
//! Those of the state store are in [`model::storage::keys`].
//!
//! Big-endian numbers make the byte order of keys the order of their numbers. The formats are
//! described byte by byte in `docs/internals/formats/raft_log.md` and `docs/internals/formats/rocksdb_keys.md`.

use model::machine::GroupId;

use crate::storage::log::Mark;

/// Bytes of an entry's key.
pub(crate) const ENTRY_KEY_BYTES: usize = 20;
/// Bytes of a mark's key.
pub(crate) const MARK_KEY_BYTES: usize = 13;
/// Bytes of a group's prefix in both columns of the raft log.
pub(crate) const GROUP_BYTES: usize = 12;

/// The prefix of a group's keys.
pub(crate) fn group_prefix(group: GroupId) -> [u8; GROUP_BYTES] {
    let mut key = [0; GROUP_BYTES];
    key[..4].copy_from_slice(&group.partition.to_be_bytes());
    key[4..].copy_from_slice(&group.replica.to_be_bytes());
    key
}

/// The key of an entry.
pub(crate) fn entry_key(group: GroupId, index: u64) -> [u8; ENTRY_KEY_BYTES] {
    let mut key = [0; ENTRY_KEY_BYTES];
    key[..GROUP_BYTES].copy_from_slice(&group_prefix(group));
    key[GROUP_BYTES..].copy_from_slice(&index.to_be_bytes());
    key
}

/// The index in an entry's key; `None` unless the key has an entry key's length.
pub(crate) fn entry_index(key: &[u8]) -> Option<u64> {
    let key: &[u8; ENTRY_KEY_BYTES] = key.try_into().ok()?;
    key.last_chunk::<8>().copied().map(u64::from_be_bytes)
}

/// The group in an entry's key; `None` unless the key has an entry key's length.
pub(crate) fn entry_group(key: &[u8]) -> Option<GroupId> {
    let key: &[u8; ENTRY_KEY_BYTES] = key.try_into().ok()?;
    key.first_chunk().map(group_of)
}

/// The key of a mark.
pub(crate) fn mark_key(group: GroupId, mark: Mark) -> [u8; MARK_KEY_BYTES] {
    let mut key = [0; MARK_KEY_BYTES];
    key[..GROUP_BYTES].copy_from_slice(&group_prefix(group));
    key[GROUP_BYTES] = mark.tag();
    key
}

/// The group in a mark's key; `None` unless the key has a mark key's length.
pub(crate) fn mark_group(key: &[u8]) -> Option<GroupId> {
    let key: &[u8; MARK_KEY_BYTES] = key.try_into().ok()?;
    key.first_chunk().map(group_of)
}

fn group_of(prefix: &[u8; GROUP_BYTES]) -> GroupId {
    let [a, b, c, d, replica @ ..] = *prefix;
    GroupId { partition: u32::from_be_bytes([a, b, c, d]), replica: u64::from_be_bytes(replica) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_sort_as_their_numbers(a: (u32, u64, u64), b: (u32, u64, u64)) {
            let key = |(partition, replica, index)| {
                entry_key(GroupId { partition, replica }, index)
            };
            prop_assert_eq!(key(a).cmp(&key(b)), a.cmp(&b));
            prop_assert_eq!(entry_index(&key(a)), Some(a.2));
            let (partition, replica, _) = a;
            prop_assert_eq!(entry_group(&key(a)), Some(GroupId { partition, replica }));
        }
    }

    #[test]
    fn layouts_are_disk_contracts() {
        let group = GroupId { partition: 0x0102, replica: 0x0304 };
        assert_eq!(
            entry_key(group, 5),
            [0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4, 0, 0, 0, 0, 0, 0, 0, 5]
        );
        assert_eq!(mark_key(group, Mark::Purged), [0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4, 2]);
        assert_eq!(mark_group(&mark_key(group, Mark::Cut)), Some(group));
    }
}
