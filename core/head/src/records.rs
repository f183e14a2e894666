//! Records that the partition's log keeps beside samples. Only one partition of a cluster has any; they stay there when it is
//! split, and cost the others nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::PartitionId;
use model::codec::FieldReader;
use model::records::{Record, RecordMap, RecordRefusal, RecordWrite};
use model::storage::{Column, StateBatch};

use crate::checkpoint::family_key;
use crate::record::{RecordError, RecordWriter};

/// Stands in the column `metadata` where families have the number of their tenant. No tenant has this one.
pub(crate) const RECORDS_TENANT: u32 = u32::MAX;

/// The partition that keeps its records when it is split: that of the cluster, which always exists.
const HOME: PartitionId = PartitionId(0);

/// Records, and which of them are not on disk yet.
#[derive(Debug, Default)]
pub(crate) struct ReplicatedRecords {
    map: RecordMap,
    /// Keys that have changed, with the epoch of the last change.
    changed: BTreeMap<Arc<str>, u64>,
}

impl ReplicatedRecords {
    /// Applies the write at `index` of the log, which becomes its revision.
    pub(crate) fn write(
        &mut self,
        index: u64,
        write: RecordWrite,
        epoch: u64,
    ) -> Result<u64, RecordRefusal> {
        let changed = self.map.apply(index, write)?;
        self.changed.extend(changed.into_iter().map(|key| (key, epoch)));
        Ok(index)
    }

    /// The partition has begun as a copy of another one, or was split: only the cluster's own keeps them.
    pub(crate) fn leave(&mut self, partition: PartitionId, index: u64, epoch: u64) {
        if partition != HOME && !self.map.is_empty() {
            let ended = self.map.clear(index);
            self.changed.extend(ended.into_iter().map(|key| (key, epoch)));
        }
    }

    /// The records.
    pub(crate) const fn map(&self) -> &RecordMap {
        &self.map
    }

    /// Puts what has changed after the epoch that is on disk.
    pub(crate) fn put_changes(
        &self,
        durable: u64,
        state_id: u64,
        batch: &mut StateBatch,
        record: &mut RecordWriter,
    ) {
        for (key, _) in self.changed.iter().filter(|(_, epoch)| **epoch > durable) {
            let stored_key = family_key(state_id, RECORDS_TENANT, key);
            let Some(Record { value, revision, .. }) = self.map.get(key) else {
                batch.delete(Column::Metadata, &stored_key);
                continue;
            };
            record.start().u64(revision).bytes(&value);
            batch.put(Column::Metadata, &stored_key, record.finish());
        }
    }

    /// Forgets that anything changed up to `epoch`: it is on disk.
    pub(crate) fn persisted(&mut self, epoch: u64) {
        self.changed.retain(|_, changed| *changed > epoch);
    }

    /// Takes a record from a checkpoint.
    pub(crate) fn read(
        &mut self,
        key: &str,
        record: &mut FieldReader<'_>,
    ) -> Result<(), RecordError> {
        let (revision, value) = (record.u64()?, Bytes::copy_from_slice(record.prefixed_bytes()?));
        self.map.restore(Record { key: key.into(), value, revision });
        Ok(())
    }

    /// Nothing is known of changes up to `index`.
    pub(crate) fn begin_after(&mut self, index: u64) {
        self.map.begin_after(index);
    }
}
