//! Log stores for tests that do something of their own when they are written or synced, and read like the one that
//! they wrap.

use std::fmt::Debug;
use std::ops::Range;

use model::machine::GroupId;
use model::storage::StorageError;

use crate::storage::log::{EntryVisitor, LogRead, LogStore, Mark};

/// A log store around another one.
pub trait LogLayer: Debug + Send + Sync + 'static {
    /// The wrapped one.
    fn inner(&self) -> &dyn LogStore;
}

impl<T: LogLayer> LogRead for T {
    fn read(
        &self,
        group: GroupId,
        range: Range<u64>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.inner().read(group, range, visit)
    }

    fn last_index(&self, group: GroupId) -> Result<Option<u64>, StorageError> {
        self.inner().last_index(group)
    }

    fn mark(&self, group: GroupId, mark: Mark) -> Result<Option<Vec<u8>>, StorageError> {
        self.inner().mark(group, mark)
    }

    fn groups(&self) -> Result<Vec<GroupId>, StorageError> {
        self.inner().groups()
    }

    fn erase_removed(&self) -> Result<(), StorageError> {
        self.inner().erase_removed()
    }
}
