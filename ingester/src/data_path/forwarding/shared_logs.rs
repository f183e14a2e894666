//! The logs of this node's partitions, for all storages. Those that keep up want the same, so it is read and decoded
//! once.
//!
//! What was read last of each partition is kept for a moment: a piece of its log, with at most twenty times as much
//! memory for its samples. A storage that is behind reads for itself.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::blocking::{self, GivenUp};
use consensus::Group;
use head::Head;
use head::forwarding::{ForwardedCommand, ForwardedFrame, KeptRead};
use model::PartitionId;
use model::storage::StorageError;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::partitions::LocalPartition;

/// How much of a log is read at a time.
const READ_BYTES: usize = 256 << 10;
/// After this time, whoever keeps up has had it.
const AGE_MAX: Duration = Duration::from_secs(1);

/// See the module's documentation. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(super) struct SharedLogs(Arc<Mutex<HashMap<PartitionId, RecentRead>>>);

#[derive(Debug)]
struct RecentRead {
    read: Arc<LogRead>,
    since: Instant,
}

/// A piece of a log.
#[derive(Debug)]
pub(super) struct LogRead {
    /// The entry from which it was read.
    first: u64,
    /// The entries with samples, and what these have stored.
    entries: Vec<(u64, Vec<ForwardedFrame>)>,
    /// Entries that nobody has any more. They would stand before the others.
    pub(super) lost: u64,
    /// The first entry that was not looked at.
    pub(super) next: u64,
}

/// Why a log cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum LogError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    GivenUp(#[from] GivenUp),
}

impl SharedLogs {
    /// What comes at `from`: in the log, or kept from it.
    pub(super) async fn read(
        &self,
        local: &LocalPartition,
        from: u64,
    ) -> Result<Arc<LogRead>, LogError> {
        if let Some(read) = self.recent(local.id, from) {
            return Ok(read);
        }
        let group = Arc::clone(&local.group);
        let read = Arc::new(blocking::run(move || LogRead::new(&group, from)).await??);
        let mut recent = self.0.lock();
        // That of a storage that is behind would help nobody.
        if recent.get(&local.id).is_none_or(|recent| recent.read.next < read.next) {
            let (read, since) = (Arc::clone(&read), Instant::now());
            recent.insert(local.id, RecentRead { read, since });
        }
        Ok(read)
    }

    /// What was read a moment ago, if it has what is wanted.
    fn recent(&self, partition: PartitionId, from: u64) -> Option<Arc<LogRead>> {
        let recent = self.0.lock();
        recent.get(&partition).filter(|recent| recent.read.has(from)).map(|it| Arc::clone(&it.read))
    }

    /// Gives back the memory of what everybody has had.
    pub(super) fn forget_old(&self) {
        self.0.lock().retain(|_, recent| recent.since.elapsed() < AGE_MAX);
    }
}

impl LogRead {
    fn new(group: &Group<Head>, from: u64) -> Result<Self, StorageError> {
        let KeptRead { commands, lost, next } = read(group, from)?;
        let entries = commands.iter().map(|command| (command.entry, command.frames()));
        Ok(Self { first: from, entries: entries.collect(), lost, next })
    }

    fn has(&self, from: u64) -> bool {
        (self.first..self.next).contains(&from) && (self.lost == 0 || from == self.first)
    }

    /// The entries with samples from `from` on.
    pub(super) fn entries(&self, from: u64) -> impl Iterator<Item = &(u64, Vec<ForwardedFrame>)> {
        let before = self.entries.partition_point(|(entry, _)| *entry < from);
        self.entries[before..].iter()
    }
}

fn read(group: &Group<Head>, from: u64) -> Result<KeptRead, StorageError> {
    let (logged, head) = (group.commands(from, READ_BYTES)?, group.machine());
    if from >= logged.first {
        let commands = logged.commands.into_iter();
        let commands: Vec<ForwardedCommand> =
            commands.filter_map(|(entry, it)| head.forwarded_command(entry, it)).collect();
        return Ok(KeptRead { commands, lost: 0, next: logged.next });
    }
    let kept = head.kept_commands(from, READ_BYTES)?;
    if kept.next > from {
        return Ok(kept);
    }
    // Entries between the last kept command and the log are not commands, but for example the membership changes of a move.
    let lost = if head.has_kept_commands() { 0 } else { logged.first - from };
    Ok(KeptRead { commands: Vec::new(), lost, next: logged.first })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_serves_whoever_begins_within_it_unless_something_before_is_lost() {
        let entries = vec![(5, Vec::new()), (7, Vec::new())];
        let whole = LogRead { first: 4, entries, lost: 0, next: 9 };
        let of = |from| whole.entries(from).map(|(entry, _)| *entry).collect::<Vec<_>>();
        for (from, has, entries) in [
            (3, false, vec![5, 7]),
            (4, true, vec![5, 7]),
            (6, true, vec![7]),
            (8, true, vec![]),
            (9, false, vec![]),
        ] {
            assert_eq!((whole.has(from), of(from)), (has, entries), "{from}");
        }
        let cut = LogRead { lost: 2, ..whole };
        assert_eq!([4, 5, 6].map(|from| cut.has(from)), [true, false, false]);
    }
}
