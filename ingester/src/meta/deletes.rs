//! The list of deletes in the table.
//!
//! The leader computes each new list, and proposes it with what it has assumed. So of an undo and a purge that race, only
//! one takes effect, and evidence that a split or a move of the archive has outdated is not used.

use std::sync::Arc;

use model::codec::{CodecError, FieldReader};
use model::deletes::DeleteList;

use super::change::Change;
use super::table::Table;
use crate::level;

/// The state of the table from which a new list was computed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DeleteBasis {
    pub(crate) list_version: u64,
    pub(crate) route_epoch: u64,
    pub(crate) archive_version: u64,
}

impl DeleteBasis {
    pub(super) fn put(self, out: &mut Vec<u8>) {
        for number in [self.list_version, self.route_epoch, self.archive_version] {
            out.extend_from_slice(&number.to_le_bytes());
        }
    }

    pub(super) fn take(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        Ok(Self {
            list_version: fields.u64()?,
            route_epoch: fields.u64()?,
            archive_version: fields.u64()?,
        })
    }
}

impl Table {
    pub(crate) fn delete_basis(&self) -> DeleteBasis {
        DeleteBasis {
            list_version: self.deletes.version,
            route_epoch: self.route_epoch,
            archive_version: self.archive.version,
        }
    }

    pub(super) fn set_deletes(&mut self, basis: DeleteBasis, list: Arc<DeleteList>) -> Change {
        if self.level < level::DELETES
            || basis != self.delete_basis()
            || list.version <= basis.list_version
        {
            return Change::None;
        }
        self.deletes = list;
        // A move must not switch to a store that has an older list. This makes it publish the list again.
        if self.archive.moves_to.is_some() {
            self.archive.version += 1;
        }
        Change::Topology
    }
}

pub(crate) fn put_deletes(out: &mut Vec<u8>, list: &DeleteList) {
    let encoded = list.encode();
    out.extend_from_slice(&u32::try_from(encoded.len()).unwrap_or(u32::MAX).to_le_bytes());
    out.extend_from_slice(&encoded);
}

pub(crate) fn take_deletes(fields: &mut FieldReader<'_>) -> Result<Arc<DeleteList>, CodecError> {
    let bytes = fields.u32()? as usize;
    DeleteList::decode(fields.bytes(bytes)?).map(Arc::new)
}
