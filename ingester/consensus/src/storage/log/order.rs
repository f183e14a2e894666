//! Where the log of each group ends, so that nothing is ever stored that does not follow its last entry.
//!
//! openraft sees to that, and so does [`GroupLog`](crate::raft_log). Should they be mistaken, an entry in a wrong place
//! would be found out by the next start at best: as a log with a gap, or not at all, in the place of one that was
//! acknowledged. One comparison for each entry has its group stop instead, before anybody hears that it is stored.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use model::machine::GroupId;
use model::storage::StorageError;

use super::{LogOp, LogRead, Mark};

/// The index that comes next in each log that was written to; `None` for one that is empty, and may begin anywhere.
#[derive(Debug, Default)]
pub(crate) struct LogEnds(BTreeMap<GroupId, Option<u64>>);

impl LogEnds {
    /// Follows `ops`, which are about to be written to `store`. Those before them may not be there yet, since one batch
    /// takes many.
    ///
    /// # Errors
    /// When an entry would not follow the one before it. Nothing of `ops` may be written then.
    pub(crate) fn follow(
        &mut self,
        ops: &[LogOp],
        store: &dyn LogRead,
    ) -> Result<(), StorageError> {
        for op in ops {
            match op {
                LogOp::Append { group, records } => {
                    let next = self.next(*group, store)?;
                    *next = in_order(*group, *next, records.iter().map(|record| record.index))?;
                }
                LogOp::Remove { group, range } => {
                    let next = self.next(*group, store)?;
                    *next = match (range.start, range.end) {
                        // Nothing is in common with the leader, whose first entry may come in the same batch.
                        (0, u64::MAX) => None,
                        // A purge may reach further than the log: what follows is in a checkpoint from another replica.
                        (0, end) => (*next).max(Some(end)),
                        (start, _) => next.map(|next| next.min(start)),
                    };
                }
                // The replica is deleted.
                LogOp::Clear { group, mark: Mark::Replica } => {
                    self.0.remove(group);
                }
                LogOp::Put { .. } | LogOp::Clear { .. } => {}
            }
        }
        Ok(())
    }

    /// The index that comes next in the log of `group`. Only before the first change to it does `store` know.
    fn next(
        &mut self,
        group: GroupId,
        store: &dyn LogRead,
    ) -> Result<&mut Option<u64>, StorageError> {
        match self.0.entry(group) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(unknown) => {
                let last = store.last_index(group)?;
                Ok(unknown.insert(last.map(|last| last + 1)))
            }
        }
    }
}

/// The index that comes after entries with these `indexes`, if each follows the one before it, and the first one is
/// `next`. `None` stands for any.
///
/// # Errors
/// When one of them does not.
pub(crate) fn in_order(
    group: GroupId,
    mut next: Option<u64>,
    indexes: impl Iterator<Item = u64>,
) -> Result<Option<u64>, StorageError> {
    for index in indexes {
        if let Some(expected) = next.filter(|expected| index != *expected) {
            return Err(StorageError::OutOfOrder { group, index, expected });
        }
        next = Some(index + 1);
    }
    Ok(next)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::simulation::MemoryLog;
    use crate::storage::log::{ENTRY_HEADER_BYTES, LogRecord, LogStore as _};

    const GROUP: GroupId = GroupId { partition: 1, replica: 2 };

    fn append(indexes: &[u64]) -> LogOp {
        let record = |index: &u64| LogRecord {
            index: *index,
            header: [0; ENTRY_HEADER_BYTES],
            payload: Bytes::new(),
        };
        LogOp::Append { group: GROUP, records: indexes.iter().map(record).collect() }
    }

    const fn remove(start: u64, end: u64) -> LogOp {
        LogOp::Remove { group: GROUP, range: start..end }
    }

    /// What the log refuses after it was opened with entries 3 to 5, and `ops` were written one after the other.
    fn refused(ops: &[LogOp]) -> Option<String> {
        let log = MemoryLog::default();
        log.write(&[append(&[3, 4, 5])]).unwrap();
        let mut ends = LogEnds::default();
        let refused = ops.iter().find_map(|op| {
            let followed = ends.follow(std::slice::from_ref(op), &log);
            log.write(std::slice::from_ref(op)).unwrap();
            followed.err()
        });
        refused.map(|error| error.to_string())
    }

    #[test]
    fn a_log_may_be_emptied_and_begin_anew_in_one_batch() {
        let log = MemoryLog::default();
        log.write(&[append(&[3, 4, 5])]).unwrap();
        let mut ends = LogEnds::default();
        for op in [remove(0, u64::MAX), append(&[0, 1]), append(&[2])] {
            ends.follow(&[op], &log).unwrap();
        }
    }

    #[test]
    fn a_log_takes_only_what_follows_its_last_entry() {
        let fits: [&[LogOp]; 6] = [
            &[append(&[6, 7]), append(&[8])],
            &[remove(5, u64::MAX), append(&[5]), append(&[6])],
            &[remove(0, 5), append(&[6])],
            &[remove(0, 9), append(&[9, 10])],
            &[remove(0, u64::MAX), append(&[40, 41])],
            &[remove(8, u64::MAX), append(&[6])],
        ];
        for ops in fits {
            assert_eq!(refused(ops), None, "{ops:?}");
        }
        let wrong: [(&[LogOp], u64, u64); 6] = [
            (&[append(&[7])], 7, 6),
            (&[append(&[5])], 5, 6),
            (&[append(&[6, 8])], 8, 7),
            (&[remove(4, u64::MAX), append(&[5])], 5, 4),
            (&[remove(0, 5), append(&[5])], 5, 6),
            (&[remove(0, 9), append(&[6])], 6, 9),
        ];
        for (ops, index, expected) in wrong {
            let text = format!(
                "entry {index} of partition 1 (replica 2) arrived where {expected} was expected"
            );
            assert!(refused(ops).is_some_and(|refused| refused.starts_with(&text)), "{ops:?}");
        }
    }
}
