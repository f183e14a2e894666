//! Recovery copies, backups and restores: after the loss of all nodes, everything up to the last copy comes back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::closed_days::Closing;
use model::{Day, Region, TimeRange};

use super::imports::Piece;
use super::partition::Key;
use super::store::Store;
use super::world::World;
use super::{Bug, Dice};
use crate::hand_over::{ArchiveStep, PartitionLog};

/// A day's samples that some entries of a log have stored, up to the entry `to`.
#[derive(Debug, Clone)]
pub(super) struct RecoveryCopy {
    log: PartitionLog,
    to: u64,
    region: Region,
    day: Day,
    deletes_version: u64,
    samples: Arc<BTreeMap<Key, u8>>,
}

/// What the current cluster could be restored from.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// What was acknowledged before a copy of its partition, whatever that copy has.
    pub(super) copied: BTreeSet<Key>,
    /// It has listed everything but the tables.
    pub(super) unfinished: Option<Backup>,
    pub(super) backup: Option<Backup>,
}

#[derive(Debug)]
pub(super) struct Backup {
    store: Store,
    /// What a restore has to bring back.
    keys: BTreeSet<Key>,
}

impl World {
    /// A leader copies what its log has stored since the last copy.
    pub(super) fn copy_samples(&mut self, dice: &mut Dice) {
        let at = dice.index(self.partitions.len());
        if !self.partitions[at].is_owner {
            return;
        }
        self.compare_with_store(at);
        let partition = &self.partitions[at];
        let (log, head) = (partition.log, &partition.head);
        let cuts =
            if self.bug == Some(Bug::CopiesContinueOnOldFolder) { 0 } else { partition.cuts };
        let from = self.store.copied_entries.insert((log, cuts), head.entry).unwrap_or_default();
        let mut days: BTreeMap<Day, BTreeMap<Key, u8>> = BTreeMap::new();
        for (key, held) in head.read(TimeRange::ALL).filter(|(_, held)| held.entry > from) {
            days.entry(Day::of(key.t)).or_default().insert(key, held.value);
        }
        for (day, samples) in days {
            let (to, region, samples) = (head.entry, head.region.clone(), Arc::new(samples));
            self.store.copies.push(RecoveryCopy {
                log,
                to,
                region,
                day,
                deletes_version: head.deletes_version,
                samples,
            });
        }
        let keys = self.expected.keys().filter(|key| head.region.contains(key.position()));
        self.recovery.copied.extend(keys);
    }

    /// Deletes the copies that shipments cover.
    pub(super) fn delete_copies(&mut self) {
        let Store { inbox, copies, .. } = &mut self.store;
        let ignores_region = self.bug == Some(Bug::CopyDeletedAfterSplit);
        let before = copies.len();
        copies.retain(|copy| {
            let own = inbox.iter().map(|parcel| &parcel.shipment).filter(|it| {
                (it.log, it.day) == (copy.log, copy.day)
                    && (ignores_region || it.region == copy.region)
            });
            let shipped = Closing::NONE.joined(own.map(|shipment| shipment.span));
            !copy.samples.keys().all(|key| shipped.has(copy.to, key.t))
        });
        if copies.len() < before {
            self.events.insert("shipments cover a copy");
        }
    }

    /// The store as it is now. A damaged shipment is a second fault, which a restore only reports.
    fn snapshot(&self) -> Backup {
        let copied = self.recovery.copied.difference(&self.store.damaged);
        let copied = copied.filter(|key| self.expected[*key].is_required);
        let uploaded = self.commands.iter().flat_map(|command| &command.keys);
        Backup { store: self.store.clone(), keys: copied.chain(uploaded).copied().collect() }
    }

    /// Begins a backup, or completes one with the tables, unless a merge has ended meanwhile.
    pub(super) fn back_up(&mut self) {
        let Some(mut backup) = self.recovery.unfinished.take() else {
            self.recovery.unfinished = Some(self.snapshot());
            return;
        };
        let is_consistent = backup.store.finished.len() == self.store.finished.len();
        if is_consistent || self.bug == Some(Bug::BackupWithTablesAhead) {
            backup.store.files.clone_from(&self.store.files);
            self.recovery.backup = Some(backup);
        }
    }

    /// All nodes are lost. A new cluster starts from the store, or from the last backup.
    pub(super) fn restore(&mut self, dice: &mut Dice) {
        let backup = self.recovery.backup.take().filter(|_| dice.below(2) == 0);
        self.events.insert(match backup {
            Some(_) => "a backup is restored",
            None => "the store is restored",
        });
        let Backup { mut store, keys } = backup.unwrap_or_else(|| self.snapshot());
        store.inherit();
        for expected in self.expected.values_mut() {
            (expected.is_required, expected.is_doubtful) = (false, true);
        }
        let raise = if self.bug == Some(Bug::GenerationUsedAgain) { 0 } else { 1 << 32 };
        self.replace_cluster(store, self.first_generation + raise);
        self.begin_command(keys);
    }
}

impl Store {
    /// Queues all that the lost cluster has left. An empty merge takes the number of the open one, which tables may have.
    fn inherit(&mut self) {
        for parcel in std::mem::take(&mut self.inbox) {
            if parcel.merge.is_some() {
                self.inbox.push(parcel);
            } else if !parcel.is_damaged {
                self.put_piece(parcel.shipment.day, parcel.samples, parcel.deletes_version);
            }
        }
        for copy in std::mem::take(&mut self.copies) {
            self.put_piece(copy.day, copy.samples, copy.deletes_version);
        }
        let reach_ms = self.pieces.iter().map(Piece::newest_ms).fold(i64::MIN, i64::max);
        self.end(ArchiveStep::BeginRestore { reach_ms });
    }
}
