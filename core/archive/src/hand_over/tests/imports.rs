//! Samples that bypass the partitions: once their command has ended, every answer has them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Day, TenantId, TimestampMs};

use super::partition::{Key, SERIES};
use super::store::Store;
use super::world::World;
use super::{Bug, DAY_MS, Dice};

/// Months are short, so that an order has several.
const MONTH_DAYS: i64 = 4;

/// An imported or restored day that waits for its merge.
#[derive(Debug, Clone)]
pub(super) struct Piece {
    pub(super) id: u64,
    pub(super) day: Day,
    pub(super) deletes_version: u64,
    pub(super) samples: Arc<BTreeMap<Key, u8>>,
}

/// An import or a restore that has not ended yet.
#[derive(Debug)]
pub(super) struct Command {
    /// It waits for the pieces up to this one.
    last_id: u64,
    /// The newest merge when it saw that they were merged.
    merge: Option<u64>,
    pub(super) keys: BTreeSet<Key>,
}

impl Piece {
    pub(super) fn newest_ms(&self) -> TimestampMs {
        self.samples.keys().next_back().map_or(TimestampMs::MIN, |key| key.t)
    }
}

impl Store {
    pub(super) fn put_piece(
        &mut self,
        day: Day,
        samples: Arc<BTreeMap<Key, u8>>,
        deletes_version: u64,
    ) {
        self.next_id += 1;
        self.pieces.push(Piece { id: self.next_id, day, deletes_version, samples });
    }

    /// Upkeep writes the days of some month into shared files.
    pub(super) fn join_month(&mut self, dice: &mut Dice) {
        let any = self.files.keys().nth(dice.index(self.files.len()));
        self.joined.extend(any.map(month_of));
    }

    /// Splits the month of a day that is about to be replaced. Returns whether there was one: that is a commit of its own.
    pub(super) fn split_month(&mut self, at: &(TenantId, Day)) -> bool {
        let is_joined = self.joined.remove(&month_of(at));
        if is_joined && self.bug == Some(Bug::JoinedMonthReplaced) {
            self.files.retain(|other, _| other == at || month_of(other) != month_of(at));
        }
        is_joined
    }
}

impl World {
    /// Uploads a day: a recent one, which partitions still have, or an old one. Only gaps are filled.
    pub(super) fn import(&mut self, dice: &mut Dice) {
        let days = if dice.below(2) == 0 { 2 } else { 14 };
        let t = self.newest_ms - dice.signed(days * DAY_MS);
        let t = if dice.below(3) == 0 { Day::of(t).previous().end_ms() } else { t };
        let keys = (0..SERIES).step_by(1 + dice.index(4)).map(|series| Key { t, series });
        let keys: BTreeSet<Key> = keys
            .filter(|key| !self.expected.contains_key(key) && !self.store.is_hidden(*key))
            .collect();
        for key in &keys {
            let expected = self.expected.entry(*key).or_default();
            // A partition accepts another value for the same timestamp.
            (expected.values, expected.is_doubtful) = (vec![0], true);
        }
        self.store.put_piece(
            Day::of(t),
            Arc::new(keys.iter().map(|key| (*key, 0)).collect()),
            self.store.deletes.version,
        );
        self.begin_command(keys);
    }

    pub(super) fn begin_command(&mut self, keys: BTreeSet<Key>) {
        self.commands.push(Command { last_id: self.store.next_id, merge: None, keys });
    }

    /// Ends the commands whose receipt all partitions have. One that is being split off gets no receipts yet.
    pub(super) fn end_commands(&mut self) {
        let received = self.partitions.iter().map(|partition| partition.head.days.merge()).min();
        for mut command in std::mem::take(&mut self.commands) {
            if self.store.pieces.iter().all(|piece| piece.id > command.last_id) {
                command.merge.get_or_insert(self.store.finished.len() as u64);
            }
            if command.merge.is_none() || command.merge > received || self.is_splitting() {
                self.commands.push(command);
                continue;
            }
            self.events.insert("an import or a restore ends");
            for key in command.keys {
                self.expected.entry(key).or_default().is_required = true;
                self.recovery.copied.insert(key);
            }
        }
    }
}

fn month_of((tenant, day): &(TenantId, Day)) -> (TenantId, i64) {
    (tenant.clone(), day.0.div_euclid(MONTH_DAYS))
}
