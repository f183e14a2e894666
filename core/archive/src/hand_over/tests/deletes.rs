//! Deletes: after one has ended, no answer has its samples, and what is written into its range since then stays.

use std::sync::Arc;

use model::deletes::{Delete, DeleteChange, DeleteFilter, DeleteList, DeleteState};
use model::{Labels, Matcher, TimeRange};

use super::partition::Key;
use super::store::{Store, tenant_of};
use super::world::World;
use super::{Bug, DAY_MS, Dice};
use crate::hand_over::ArchiveStep;

fn name_of(key: Key) -> &'static str {
    if key.series.is_multiple_of(4) { "few" } else { "most" }
}

fn covers(filter: &DeleteFilter, key: Key) -> bool {
    filter.overlaps(TimeRange::new(key.t, key.t))
        && filter.ranges(&Labels::from_pairs([("__name__", name_of(key))])).contains(key.t)
}

/// Whether a sample that was stored at `version` has been deleted since.
fn is_deleted(list: &DeleteList, key: Key, version: u64) -> bool {
    version < list.version && covers(&list.for_shipment(&tenant_of(key), version), key)
}

/// Whether an open delete in `list` covers a sample.
pub(super) fn hides(list: &DeleteList, key: Key) -> bool {
    list.open().any(|it| it.range.contains(key.t)) && covers(&list.hidden(&tenant_of(key)), key)
}

impl Store {
    pub(super) fn is_hidden(&self, key: Key) -> bool {
        hides(&self.deletes, key)
    }

    /// Whether a merge takes a sample of an input with this version.
    pub(super) fn is_merged(&self, key: Key, version: u64) -> bool {
        match self.bug {
            Some(Bug::DeletedSampleMergedBack) => true,
            Some(Bug::RewrittenSampleDeleted) => !is_deleted(&self.purged, key, 0),
            _ => !is_deleted(&self.purged, key, version),
        }
    }

    /// Takes the place of a merge, which also fences a stalled one.
    fn purge_tables(&mut self) {
        self.purged = self.deletes.clone();
        let mut files = std::mem::take(&mut self.files);
        for day in files.values_mut() {
            Arc::make_mut(day).samples.retain(|key, _| !self.is_hidden(*key));
        }
        self.files = files;
        self.end(ArchiveStep::AnnounceGaps);
    }
}

impl World {
    /// Sometimes begins a delete, or takes the next step of the open one.
    pub(super) fn delete_step(&mut self, word: u64) {
        let dice = &mut Dice(word.rotate_left(32));
        if dice.below(12) == 0 {
            for change in self.next_changes(dice) {
                self.store.deletes.apply(&change, 0).unwrap();
                // A query or a backup has the deletes of the time when it began.
                (self.query, self.recovery.unfinished, self.recovery.backup) = (None, None, None);
            }
        }
        self.purge_heads();
    }

    fn next_changes(&mut self, dice: &mut Dice) -> Vec<DeleteChange> {
        let open = self.store.deletes.open().next().map(|it| (it.id, it.state));
        match open {
            None => {
                let t = self.newest_ms - dice.signed(DAY_MS);
                let key = Key { t, series: u16::try_from(dice.below(5)).unwrap() };
                let selectors = vec![vec![Matcher::equal("__name__", name_of(key))]];
                let range = TimeRange::new(t - dice.signed(8 * DAY_MS), t);
                vec![DeleteChange::Add(Arc::new(Delete::new(tenant_of(key), selectors, range)))]
            }
            Some((id, DeleteState::Hidden)) if dice.below(4) == 0 => vec![DeleteChange::Undo(id)],
            Some((id, DeleteState::Hidden)) => {
                let stays = |key: &Key| !self.store.is_hidden(*key);
                self.expected.retain(|key, _| stays(key));
                self.recovery.copied.retain(stays);
                self.commands.iter_mut().for_each(|command| command.keys.retain(stays));
                vec![DeleteChange::Purge(id), DeleteChange::HeadsPurged(id, <_>::default())]
            }
            Some(_) if self.store.open.is_some() => Vec::new(),
            Some((id, _)) => {
                self.store.purge_tables();
                vec![DeleteChange::End(id, <_>::default())]
            }
        }
    }

    /// Also those whose logs have gone back. Former leaders keep the samples, and may ship them.
    pub(super) fn purge_heads(&mut self) {
        let list = &self.store.deletes;
        for head in self.partitions.iter_mut().map(|partition| &mut partition.head) {
            let version = std::mem::replace(&mut head.deletes_version, list.version);
            if version < list.version {
                Arc::make_mut(&mut head.samples).retain(|key, _| !is_deleted(list, *key, version));
            }
        }
    }
}
