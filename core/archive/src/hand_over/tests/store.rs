//! The archive's store and its compactors: an inbox, numbered merges, days.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::deletes::DeleteList;
use model::{Day, TenantId};

use super::imports::Piece;
use super::partition::Key;
use super::recovery::RecoveryCopy;
use super::{Bug, Dice};
use crate::hand_over::{
    ArchiveStep, DayStep, FinishedMerge, MERGE_TRIES_MAX, MergePart, NextMerge, PartitionLog,
    Shipment, next_merge, set_aside_after,
};

/// An object of the inbox.
#[derive(Debug, Clone)]
pub(super) struct Parcel {
    pub(super) id: u64,
    pub(super) shipment: Shipment,
    pub(super) samples: Arc<BTreeMap<Key, u8>>,
    pub(super) deletes_version: u64,
    pub(super) is_damaged: bool,
    /// The finished merge that names it.
    pub(super) merge: Option<u64>,
}

/// A tenant's day, and the merge which has made it.
#[derive(Debug, Clone)]
pub(super) struct DayFiles {
    merge: u64,
    pub(super) samples: BTreeMap<Key, u8>,
}

/// All tenants' days as of one moment.
pub(super) type Files = BTreeMap<(TenantId, Day), Arc<DayFiles>>;

/// A merge that compactors work on, each on its own copy.
#[derive(Debug, Clone)]
pub(super) struct OpenMerge {
    number: u64,
    next: NextMerge,
    /// In the order in which values count.
    inputs: Vec<Parcel>,
    pieces: Vec<Piece>,
    tries: BTreeMap<TenantId, u32>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Store {
    pub(super) bug: Option<Bug>,
    pub(super) inbox: Vec<Parcel>,
    pub(super) files: Files,
    pub(super) open: Option<OpenMerge>,
    /// What a compactor has read that was stopped long ago.
    pub(super) stalled: Option<OpenMerge>,
    pub(super) finished: Vec<FinishedMerge>,
    /// The files as each finished merge has left them.
    pub(super) snapshots: Vec<Files>,
    /// What fails whenever it is merged.
    pub(super) bad: BTreeSet<(TenantId, Day)>,
    /// The samples of all shipments that were damaged.
    pub(super) damaged: BTreeSet<Key>,
    pub(super) pieces: Vec<Piece>,
    /// The months whose days share files.
    pub(super) joined: BTreeSet<(TenantId, i64)>,
    pub(super) copies: Vec<RecoveryCopy>,
    /// Up to where each log is copied, by the number of times that it has gone back.
    pub(super) copied_entries: BTreeMap<(PartitionLog, u32), u64>,
    pub(super) deletes: DeleteList,
    /// The list that the last purge has named.
    pub(super) purged: DeleteList,
    pub(super) next_id: u64,
}

pub(super) fn tenant_of(key: Key) -> TenantId {
    TenantId::new(if key.series.is_multiple_of(3) { "a" } else { "b" }).unwrap()
}

impl Store {
    pub(super) fn put(
        &mut self,
        shipment: Shipment,
        samples: BTreeMap<Key, u8>,
        deletes_version: u64,
    ) {
        self.next_id += 1;
        let (id, samples) = (self.next_id, Arc::new(samples));
        self.inbox.push(Parcel {
            id,
            shipment,
            samples,
            deletes_version,
            is_damaged: false,
            merge: None,
        });
    }

    pub(super) fn archived(&self) -> Day {
        self.finished.last().map_or(Day::NONE, |merge| merge.archived)
    }

    pub(super) fn set_aside(&self) -> BTreeSet<(TenantId, Day)> {
        self.finished.last().map(|merge| merge.set_aside.clone()).unwrap_or_default()
    }

    /// The newest entry of a log of which the store has anything.
    pub(super) fn newest_entry(&self, log: PartitionLog) -> u64 {
        let inbox = self.inbox.iter().map(|parcel| (parcel.shipment.log, parcel.shipment.span));
        let received =
            self.finished.iter().flat_map(|merge| merge.merged.received().iter().copied());
        let spans = inbox.chain(received).filter(|(known, _)| *known == log);
        spans.map(|(_, span)| span.to.entry).max().unwrap_or_default()
    }

    /// What is there for somebody who knows so many merges.
    pub(super) fn shipments_after(&self, merge: u64) -> Vec<Shipment> {
        let after = self.inbox.iter().filter(|parcel| parcel.merge.is_none_or(|own| own > merge));
        after.map(|parcel| parcel.shipment.clone()).collect()
    }

    /// Begins the next merge, if there is one to be made. `again` has a day merged once more.
    pub(super) fn begin(&mut self, again: Option<Day>) {
        if self.open.is_some() {
            return;
        }
        let new = self.inbox.iter().filter(|parcel| parcel.merge.is_none());
        let new: Vec<Shipment> = new.map(|parcel| parcel.shipment.clone()).collect();
        let again = again.map(|day| NextMerge { day, archived: self.archived() });
        let regular = again.or_else(|| next_merge(self.archived(), &new));
        let waiting = self.pieces.iter().map(|piece| piece.day).max();
        let waiting = waiting.map(|day| NextMerge { day, archived: self.archived() });
        let Some(next) = regular.or(waiting) else { return };
        let pieces = self.pieces.iter().filter(|piece| regular.is_none() && piece.day == next.day);
        let pieces = pieces.cloned().collect();
        // Of days with tenants that are set aside, the inbox still has everything, and all of it is taken again.
        let is_kept = self.set_aside().iter().any(|(_, day)| *day == next.day);
        let inputs = self.inbox.iter().filter(|parcel| parcel.shipment.day == next.day);
        // New shipments wait for a regular merge, which needs them to see that the day is whole.
        let inputs =
            inputs.filter(|parcel| is_kept || (regular.is_some() && parcel.merge.is_none()));
        let mut inputs: Vec<Parcel> = inputs.cloned().collect();
        inputs.sort_by_key(|parcel| parcel.shipment.rank(parcel.merge));
        let number = self.finished.len() as u64 + 1;
        self.open = Some(OpenMerge { number, next, inputs, pieces, tries: BTreeMap::new() });
    }

    /// A compactor makes a tenant's part of the open merge, or of the one that it has not noticed to be over.
    pub(super) fn commit(&mut self, tenant: &TenantId, is_stalled: bool) {
        let merge = if is_stalled { self.stalled.clone() } else { self.open.clone() };
        let Some(merge) = merge else { return };
        if self.is_damaged(&merge) {
            if !is_stalled {
                self.give_up(&merge);
            }
            return;
        }
        let at = (tenant.clone(), merge.next.day);
        if self.bad.contains(&at) {
            let tries =
                self.open.as_mut().map(|open| open.tries.entry(tenant.clone()).or_default());
            tries.into_iter().for_each(|tries| *tries += 1);
            return;
        }
        if self.is_committed(tenant, merge.number) || self.split_month(&at) {
            return;
        }
        let mut samples =
            self.files.get(&at).map(|files| files.samples.clone()).unwrap_or_default();
        let shipped = merge.inputs.iter().map(|it| (&it.samples, it.deletes_version));
        for (new, version) in
            shipped.chain(merge.pieces.iter().map(|it| (&it.samples, it.deletes_version)))
        {
            for (key, value) in new
                .iter()
                .filter(|(key, _)| tenant_of(**key) == *tenant && self.is_merged(**key, version))
            {
                samples.entry(*key).or_insert(*value);
            }
        }
        self.files.insert(at, Arc::new(DayFiles { merge: merge.number, samples }));
    }

    /// Whether the log of the tenant's table has this number, or a later one.
    fn is_committed(&self, tenant: &TenantId, number: u64) -> bool {
        self.files.iter().any(|((own, _), files)| files.merge >= number && own == tenant)
    }

    /// Damages an object before anybody has merged it.
    pub(super) fn damage(&mut self, dice: &mut Dice) {
        let at = dice.index(self.inbox.len());
        let parcel = self.inbox.iter_mut().skip(at).find(|parcel| parcel.merge.is_none());
        if let Some(parcel) = parcel {
            parcel.is_damaged = true;
            self.damaged.extend(parcel.samples.keys());
        }
    }

    fn is_damaged(&self, merge: &OpenMerge) -> bool {
        let mut damaged = self.inbox.iter().filter(|parcel| parcel.is_damaged);
        damaged.any(|parcel| merge.inputs.iter().any(|input| input.id == parcel.id))
    }

    fn give_up(&mut self, merge: &OpenMerge) {
        self.inbox.retain(|parcel| !parcel.is_damaged);
        self.end(ArchiveStep::AbandonDay(merge.next.day));
    }

    /// Ends the open merge when each tenant has its part, or is set aside.
    pub(super) fn finish(&mut self) {
        let Some(merge) = &self.open else { return };
        let (number, next) = (merge.number, merge.next);
        let keys = merge.inputs.iter().flat_map(|parcel| parcel.samples.keys());
        let part = |tenant: &TenantId| {
            let tries = merge.tries.get(tenant).copied().unwrap_or_default();
            MergePart { is_committed: self.is_committed(tenant, number), tries }
        };
        let tenants = keys.map(|key| tenant_of(*key));
        let parts: BTreeMap<TenantId, MergePart> =
            tenants.map(|tenant| (tenant.clone(), part(&tenant))).collect();
        let Some(set_aside) = set_aside_after(&self.set_aside(), next.day, &parts) else { return };
        // A piece that fails sets nothing aside. It stays for another merge.
        let keys = merge.pieces.iter().flat_map(|piece| piece.samples.keys());
        let open = keys.map(|key| part(&tenant_of(*key))).filter(|part| !part.is_committed);
        let tries = open.map(|part| part.tries).min();
        if tries.is_some_and(|tries| tries < MERGE_TRIES_MAX) {
            return;
        }
        // What is set aside has no other copy soon, so it is read whole before.
        if parts.values().any(|part| !part.is_committed) && self.is_damaged(merge) {
            self.give_up(&merge.clone());
            return;
        }
        let received: Vec<_> =
            merge.inputs.iter().map(|one| (one.shipment.log, one.shipment.span)).collect();
        let ids: BTreeSet<u64> = merge.inputs.iter().map(|parcel| parcel.id).collect();
        for parcel in self.inbox.iter_mut().filter(|parcel| ids.contains(&parcel.id)) {
            parcel.merge.get_or_insert(number);
        }
        if tries.is_none() {
            self.pieces.retain(|piece| merge.pieces.iter().all(|taken| taken.id != piece.id));
        }
        let mut step =
            DayStep { archived: next.archived, received, set_aside, ..DayStep::new(next.day) };
        if self.bug != Some(Bug::ImportWithoutReach) {
            step.reach_ms = merge.pieces.iter().map(Piece::newest_ms).fold(i64::MIN, i64::max);
        }
        self.end(ArchiveStep::Day(step));
    }

    pub(super) fn end(&mut self, step: ArchiveStep) {
        let merge = self.finished.last().unwrap_or(&FinishedMerge::default()).apply(step);
        self.finished.push(merge);
        self.snapshots.push(self.files.clone());
        self.stalled = self.open.take();
    }

    /// Deletes what merges have received, but for tenants' days that are set aside.
    pub(super) fn clean(&mut self) {
        let kept: BTreeSet<Day> = self.set_aside().into_iter().map(|(_, day)| day).collect();
        self.inbox.retain(|parcel| parcel.merge.is_none() || kept.contains(&parcel.shipment.day));
    }
}
