//! Frees the disk space of purged entries.
//!
//! A purge only writes a range tombstone. RocksDB would drop the entries after many more flushes, which an idle node never
//! makes. So a background task flushes and compacts the log once as much was removed as is left. That rewrites only the keys
//! and small entries that are left.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::{Tasks, blocking};
use model::machine::GroupId;
use model::storage::StorageError;
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use tokio::sync::Notify;
use tracing::warn;

use super::super::{column, io_error};
use super::{ENTRIES, RocksLog};
use crate::storage::log::{LogOp, LogRead};

/// A smaller log is not worth a flush.
const LOG_BYTES_MIN: u64 = 4 << 20;
/// Purges within this time share one compaction.
const DELAY: Duration = Duration::from_secs(1);

/// Estimates how much of the log is still needed. Entries from before the last start count as empty.
#[derive(Debug, Default)]
pub(super) struct LogUsage {
    groups: BTreeMap<GroupId, GroupUsage>,
    /// Since reclaiming was last due.
    removed_bytes: u64,
    due: Arc<Notify>,
}

#[derive(Debug)]
struct GroupUsage {
    entries: Range<u64>,
    bytes: u64,
}

impl LogUsage {
    /// Accounts for a write, and wakes the task if reclaiming is due.
    pub(super) fn record(&mut self, ops: &[LogOp]) {
        for op in ops {
            match op {
                LogOp::Append { group, records } => {
                    let Some(first) = records.first().map(|record| record.index) else { continue };
                    let empty = GroupUsage { entries: first..first, bytes: 0 };
                    let usage = self.groups.entry(*group).or_insert(empty);
                    usage.entries.end = first.saturating_add(op.entries());
                    usage.bytes += op.bytes() as u64;
                }
                LogOp::Remove { group, range } => self.remove(*group, range),
                LogOp::Put { .. } | LogOp::Clear { .. } => {}
            }
        }
    }

    fn remove(&mut self, group: GroupId, removed: &Range<u64>) {
        if let Some(GroupUsage { entries: Range { start, end }, bytes }) =
            self.groups.remove(&group)
        {
            // A log loses either its beginning or its end.
            let is_purge = removed.start <= start;
            let left =
                if is_purge { start.max(removed.end)..end } else { start..end.min(removed.start) };
            self.removed_bytes += bytes;
            if !left.is_empty() {
                let bytes = bytes / (end - start) * (left.end - left.start);
                self.removed_bytes -= bytes;
                self.groups.insert(group, GroupUsage { entries: left, bytes });
            }
        }
        let live_bytes: u64 = self.groups.values().map(|usage| usage.bytes).sum();
        // A few entries can hold many blob files, and a compaction that keeps little is cheap.
        if live_bytes <= self.removed_bytes.max(LOG_BYTES_MIN / 4) {
            self.removed_bytes = 0;
            self.due.notify_one();
        }
    }
}

impl RocksLog {
    /// Starts the task, which first frees what an earlier run has left. It holds the log only while it works.
    pub(crate) fn start_reclaiming(self: &Arc<Self>, tasks: &Tasks) {
        let (log, due) = (Arc::downgrade(self), Arc::clone(&self.usage.lock().due));
        let stopping = tasks.stopping();
        due.notify_one();
        tasks.spawn("log-reclaim", async move {
            let mut stopping = std::pin::pin!(stopping);
            loop {
                tokio::select! {
                    biased;
                    () = &mut stopping => return,
                    () = Self::await_garbage(&log, &due) => {}
                }
                let Some(log) = log.upgrade() else { return };
                if let Ok(Err(error)) = blocking::run(move || log.reclaim()).await {
                    warn!(%error, "failed to free the disk space of purged log entries");
                }
            }
        });
    }

    async fn await_garbage(log: &Weak<Self>, due: &Notify) {
        due.notified().await;
        // Checked before the delay, because entries that arrive during it are not garbage.
        while log.upgrade().is_some_and(|log| log.size_bytes() < LOG_BYTES_MIN) {
            due.notified().await;
        }
        tokio::time::sleep(DELAY).await;
    }

    /// Safe beside the writer: RocksDB syncs a WAL before it flushes its content. The new WAL stays empty until
    /// the writer has synced its last batch, and the check for a torn tail ignores empty files.
    fn reclaim(&self) -> Result<(), StorageError> {
        self.flush_memtables()?;
        let all = None::<&[u8]>;
        self.database.compact_range_cf(column(&self.database, ENTRIES), all, all);
        Ok(())
    }

    /// As [`RocksLog::reclaim`], but also rewrites the blob files of which some entries are left.
    pub(super) fn rewrite(&self) -> Result<(), StorageError> {
        let (database, entries) = (&self.database, column(&self.database, ENTRIES));
        // After a compaction has met a damaged file, RocksDB fails every write.
        let mut cursor = database.raw_iterator_cf(entries);
        cursor.seek_to_first();
        while cursor.valid() {
            cursor.next();
        }
        cursor.status().map_err(|error| io_error("a read", database, &error))?;
        drop(cursor);
        self.flush_memtables()?;
        let collect_blobs = |enabled: &str| {
            let options = [
                ("enable_blob_garbage_collection", enabled),
                ("blob_garbage_collection_age_cutoff", "1.0"),
            ];
            database
                .set_options_cf(entries, &options)
                .map_err(|error| io_error("a compaction", database, &error))
        };
        collect_blobs("true")?;
        let (all, mut options) = (None::<&[u8]>, CompactOptions::default());
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        database.compact_range_cf_opt(entries, all, all, &options);
        collect_blobs("false")?;
        // The compaction reports no errors, but fails the next flush.
        self.flush_memtables()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use futures::FutureExt;

    use super::*;
    use crate::storage::log::{ENTRY_HEADER_BYTES, LogRead, LogRecord, LogStore};
    use crate::storage::rocks::{BlockCache, Tolerance};

    const GROUPS: [GroupId; 2] =
        [GroupId { partition: 0, replica: 1 }, GroupId { partition: 1, replica: 2 }];
    const ENTRY_BYTES: usize = 1 << 20;

    fn append(index: u64) -> [LogOp; 2] {
        let (header, payload) = ([0; ENTRY_HEADER_BYTES], vec![7; ENTRY_BYTES].into());
        let records = vec![LogRecord { index, header, payload }];
        GROUPS.map(|group| LogOp::Append { group, records: records.clone() })
    }

    #[test]
    fn reclaiming_is_due_when_as_much_was_removed_as_is_left() {
        let mut usage = LogUsage::default();
        (10..20).for_each(|index| usage.record(&append(index)));
        let steps = [(0, 0..5), (0, 0..16), (1, 17..u64::MAX), (1, 0..11), (0, 0..20), (1, 0..17)];
        let due = steps.map(|(group, range)| {
            usage.record(&[LogOp::Remove { group: GROUPS[group], range }]);
            usage.due.notified().now_or_never().is_some()
        });
        assert_eq!(due, [false, false, false, true, false, true]);
        assert!(usage.groups.is_empty());
    }

    #[test]
    fn a_removed_entry_is_erased_from_a_blob_file_that_it_shares() {
        let directory = tempfile::tempdir().unwrap();
        let log =
            RocksLog::open(directory.path(), &BlockCache::new(), Tolerance::TornTail).unwrap();
        let texts = ["a removed entry", "a remaining entry"];
        for (group, text) in GROUPS.into_iter().zip(texts) {
            let (header, payload) = ([0; ENTRY_HEADER_BYTES], text.repeat(100).into());
            let records = vec![LogRecord { index: 1, header, payload }];
            log.write(&[LogOp::Append { group, records }]).unwrap();
        }
        log.flush().unwrap();
        log.write(&[LogOp::Remove { group: GROUPS[0], range: 0..2 }]).unwrap();
        let is_on_disk = |text: &str| {
            let files = std::fs::read_dir(directory.path()).unwrap();
            let mut contents = files.filter_map(|file| std::fs::read(file.ok()?.path()).ok());
            contents.any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
        };
        log.reclaim().unwrap();
        assert_eq!(texts.map(is_on_disk), [true, true]);
        log.erase_removed().unwrap();
        drop(log);
        assert_eq!(texts.map(is_on_disk), [false, true]);
    }

    #[test]
    fn only_the_entries_that_are_left_take_space() {
        let folder = tempfile::tempdir().unwrap();
        let open =
            || RocksLog::open(folder.path(), &BlockCache::new(), Tolerance::TornTail).unwrap();
        let size_mib = || {
            let files = std::fs::read_dir(folder.path()).unwrap();
            files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum::<u64>() >> 20
        };
        let log = open();
        for index in 0..9 {
            log.write(&append(index)).unwrap();
        }
        // A blob file stays as long as any of its entries does.
        log.flush_memtables().unwrap();
        log.write(&append(9)).unwrap();
        log.write(&GROUPS.map(|group| LogOp::Remove { group, range: 0..9 })).unwrap();
        log.sync().unwrap();
        assert!(log.size_bytes() >= LOG_BYTES_MIN);
        log.reclaim().unwrap();
        drop(log);
        assert_eq!(size_mib(), 2);
        let mut left = Vec::new();
        let mut visit = |index, value: &[u8]| {
            left.push((index, value.len()));
            ControlFlow::Continue(())
        };
        open().read(GROUPS[1], 0..u64::MAX, &mut visit).unwrap();
        assert_eq!(left, [(9, ENTRY_HEADER_BYTES + ENTRY_BYTES)]);
    }
}
