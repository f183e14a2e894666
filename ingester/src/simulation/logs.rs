//! What holds of the logs of a cluster at every moment, read from the nodes' disks.
//!
//! | | |
//! |---|---|
//! | matching logs | two entries with the same index and leader are the same entry |
//! | for good | what one replica knows to be committed, no other one knows otherwise |
//!
//! A term may have two leaders, one after the other: openraft tells them apart by their replicas, too.
//!
//! A partition that is made from another one may have to begin anew: then its log has nothing to do with the one
//! before.

use std::collections::btree_map::Entry as Place;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::ControlFlow;

use bytes::Bytes;
use consensus::simulation::{LogEntry, read_entries};
use consensus::storage::log::LogRead;
use consensus::{Candidate, EntryId, GroupId};

use super::running::Running;
use super::site::Platter;
use crate::meta::table::Partition;

/// A partition, from one beginning to the next: its id, and the least id that a replica of it can have.
type Life = (u32, u64);

/// What was seen of all logs so far.
#[derive(Debug, Default)]
pub(super) struct Logs {
    /// Those that did not begin with the cluster.
    lives: BTreeSet<Life>,
    /// Commands by partition and entry.
    entries: BTreeMap<(Life, EntryId), Bytes>,
    /// Whose entry is committed, by partition and index.
    committed: BTreeMap<(Life, u64), Candidate>,
}

impl Logs {
    /// Notes a partition that copies another one with these replicas.
    pub(super) fn begin(&mut self, partition: &Partition) {
        let first = partition.replicas.iter().map(|replica| replica.id).min();
        self.lives.extend(first.map(|first| (partition.id.0, first)));
    }

    /// Forgets the commits of a partition that its `survivor` does not know of. A recovery may reuse their indexes.
    pub(super) fn continue_from(&mut self, survivor: &Running) {
        let recovered = self.life(survivor.id);
        let last = survivor.now.committed.map(|entry| entry.index);
        self.committed.retain(|(life, index), _| *life != recovered || Some(*index) <= last);
    }

    /// Replicas get their ids in order, and all of them new ones when their partition begins anew.
    fn life(&self, GroupId { partition, replica }: GroupId) -> Life {
        let lives = self.lives.range((partition, 0)..=(partition, replica));
        lives.copied().next_back().unwrap_or((partition, 0))
    }

    /// Looks at what is on a disk, beside what its replicas say that run.
    ///
    /// # Errors
    /// Says what must not be.
    pub(super) fn look(&mut self, disk: &Platter, running: &[Running]) -> Result<(), String> {
        let failed = |error: &dyn Display| format!("a log cannot be read: {error}");
        for group in disk.log.groups().map_err(|error| failed(&error))? {
            if group == GroupId::NODE {
                continue;
            }
            let (mut log, mut outcome) = (Vec::new(), Ok(()));
            let read = read_entries(&*disk.log, group, &mut |entry| {
                log.push(entry.id);
                outcome = self.look_at_entry(group, entry);
                if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            read.map_err(|error| failed(&error))?;
            outcome?;
            let replica = running.iter().find(|replica| replica.id == group);
            if let Some(committed) = replica.and_then(|replica| replica.now.committed) {
                self.look_at_commits(group, &log, committed)?;
            }
        }
        Ok(())
    }

    fn look_at_entry(&mut self, group: GroupId, entry: LogEntry) -> Result<(), String> {
        let LogEntry { id, command } = entry;
        let command = command.unwrap_or_default();
        match self.entries.entry((self.life(group), id)) {
            Place::Vacant(place) => {
                place.insert(command);
            }
            Place::Occupied(known) if *known.get() == command => {}
            Place::Occupied(_) => {
                return Err(format!("entry {} of {} differs in {group}", id.index, id.leader));
            }
        }
        Ok(())
    }

    /// Everything up to a committed entry is committed, too.
    fn look_at_commits(
        &mut self,
        group: GroupId,
        log: &[EntryId],
        committed: EntryId,
    ) -> Result<(), String> {
        // As long as this one is not written, others may still be in the places of those before it.
        if !log.contains(&committed) {
            return Ok(());
        }
        let life = self.life(group);
        for entry in log.iter().take_while(|entry| entry.index <= committed.index) {
            let EntryId { index, leader } = *entry;
            let known = *self.committed.entry((life, index)).or_insert(leader);
            if known != leader {
                return Err(format!(
                    "entry {index} of {known} was committed; {group} has that of {leader}"
                ));
            }
        }
        Ok(())
    }
}
