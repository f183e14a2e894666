//! What finished merges say, and which one follows from that and the inbox.

use std::collections::{BTreeMap, BTreeSet};

use archive::copies::lineage;
use archive::hand_over::{
    FinishedMerge, Merged, NextMerge, PartitionLog, Shipment, TableMerges, next_merge,
};
use archive::imports::{FinishedPiece, PieceName};
use archive::inbox::ShipmentObject;
use archive::merges::{DayPlan, MergeInput, Merges};
use archive::{ArchiveError, Path};
use model::closed_days::ClosedSpan;
use model::{Day, Failure, TenantId};

use crate::archive::Archive;

/// Merges before the newest one that are read at the start. What older ones have taken was deleted long ago; if not, it
/// is merged once more, which changes nothing.
const REMEMBERED: u64 = 2_000;

/// Some of a partition's samples of a day: what an object of the inbox has.
pub(crate) type ShippedSpan = (PartitionLog, Day, ClosedSpan);

/// The finished merges.
#[derive(Debug, Default, Clone)]
pub(crate) struct History {
    newest: Option<FinishedMerge>,
    /// What they have taken, and which one it was. The same samples may come in several objects.
    taken: BTreeMap<ShippedSpan, u64>,
    /// The recovery copies that the restore in progress has merged.
    recovered: BTreeSet<Path>,
    /// The newest piece. Earlier ones have left the queue before its merge was planned.
    piece: Option<FinishedPiece>,
}

impl History {
    /// Reads what has ended since.
    pub(crate) async fn follow(&mut self, merges: &Merges) -> Result<(), ArchiveError> {
        if let Some(newest) = &self.newest
            && !merges.still_has(newest).await?
        {
            *self = Self::default();
        }
        let mut after = match &self.newest {
            Some(newest) => newest.number,
            None => {
                let newest = merges.newest().await?;
                newest.map_or(0, |newest| newest.number.saturating_sub(REMEMBERED))
            }
        };
        loop {
            let finished = merges.finished_after(after).await?;
            let Some(last) = finished.last() else { return Ok(()) };
            after = last.number;
            finished.into_iter().for_each(|merge| self.add(merge));
        }
    }

    pub(crate) fn add(&mut self, merge: FinishedMerge) {
        self.piece = piece_of(&merge).or(self.piece.take());
        match merge.is_restoring {
            true => self.recovered.extend(merge.merged.recovered().iter().cloned()),
            false => self.recovered.clear(),
        }
        for (log, span) in merge.merged.received() {
            self.taken.entry((*log, merge.merged.day(), *span)).or_insert(merge.number);
        }
        if self.newest.as_ref().is_none_or(|newest| newest.number < merge.number) {
            self.newest = Some(merge);
        }
    }

    /// Forgets what is in the inbox no more.
    pub(crate) fn retain(&mut self, inbox: &[ShipmentObject]) {
        let there: BTreeSet<ShippedSpan> = inbox.iter().map(span_of).collect();
        self.taken.retain(|span, _| there.contains(span));
    }

    /// The newest merge.
    pub(crate) const fn newest(&self) -> Option<&FinishedMerge> {
        self.newest.as_ref()
    }

    /// The number of the merge that is under way, or comes next.
    pub(crate) fn next_number(&self) -> u64 {
        self.newest.as_ref().map_or(0, |newest| newest.number) + 1
    }

    /// The newest archived day.
    pub(crate) fn archived(&self) -> Day {
        self.newest.as_ref().map_or(Day::NONE, |newest| newest.archived)
    }

    /// Tenants' days that nobody can read.
    pub(crate) fn set_aside(&self) -> BTreeSet<(TenantId, Day)> {
        self.newest.as_ref().map(|newest| newest.set_aside.clone()).unwrap_or_default()
    }

    /// Whether any tenant's part of `day` is set aside.
    pub(crate) fn is_set_aside(&self, day: Day) -> bool {
        self.newest().is_some_and(|it| it.set_aside.iter().any(|(_, kept)| *kept == day))
    }

    /// The merges that the tables of each tenant should have.
    pub(crate) fn tables(&self) -> BTreeMap<TenantId, TableMerges> {
        self.newest.as_ref().map(|newest| newest.tables.clone()).unwrap_or_default()
    }

    /// The same for one tenant.
    pub(crate) fn tables_of(&self, tenant: &TenantId) -> TableMerges {
        self.newest.as_ref().and_then(|it| it.tables.get(tenant)).copied().unwrap_or_default()
    }

    /// The merges that all tables have, now that those of `tenants` have changed.
    pub(crate) async fn tables_after(
        &self,
        archive: &Archive,
        mut tenants: BTreeSet<TenantId>,
    ) -> Result<BTreeMap<TenantId, TableMerges>, Failure> {
        let mut tables = self.tables();
        if tables.is_empty() && self.newest().is_some() {
            // After an upgrade, this includes tenants that no longer send samples.
            tenants.extend(archive.tables.tenants().await?);
        }
        for tenant in tenants {
            match archive.gaps.table_merges(&tenant).await {
                Ok(merges) => _ = tables.insert(tenant, merges),
                Err(failure) if failure.is_retryable() => return Err(failure),
                // A damaged log fails the tenant's queries by itself, and must not stop other tenants.
                Err(_) => {}
            }
        }
        if tables.is_empty() {
            // The first days may have no samples. A record without any entry would pass for one of an older version.
            tables.insert(TenantId::anonymous(), TableMerges::default());
        }
        Ok(tables)
    }

    /// The finished merge that has taken an object.
    pub(crate) fn merge_of(&self, object: &ShipmentObject) -> Option<u64> {
        self.taken.get(&span_of(object)).copied()
    }

    /// The lineage of the archive's owner.
    pub(crate) fn lineage(&self) -> u32 {
        self.newest.as_ref().map_or(0, |newest| newest.lineage)
    }

    /// Whether a log is one of a lost cluster.
    pub(crate) fn is_inherited(&self, log: PartitionLog) -> bool {
        lineage(log.generation) < self.lineage()
    }

    /// Whether the restore in progress has merged a recovery copy.
    pub(crate) fn has_recovered(&self, copy: &Path) -> bool {
        self.recovered.contains(copy)
    }

    /// How the merge of a piece that is still queued has ended.
    pub(crate) fn import_of(&self, name: &PieceName) -> Option<&FinishedPiece> {
        self.piece.as_ref().filter(|piece| piece.name == *name)
    }

    /// What is to be merged next. `again` has that day merged once more.
    pub(crate) fn plan(&self, inbox: &[ShipmentObject], again: Option<Day>) -> Option<DayPlan> {
        let new = inbox.iter().filter(|object| self.merge_of(object).is_none());
        let new: Vec<Shipment> = new.map(|object| object.shipment.clone()).collect();
        let again = again.map(|day| NextMerge { day, archived: self.archived() });
        let NextMerge { day, archived } = again.or_else(|| next_merge(self.archived(), &new))?;
        // Of days that are set aside the inbox still has everything, and all of it is taken again.
        let is_kept = self.is_set_aside(day);
        let inputs = inbox.iter().filter(|object| object.shipment.day == day);
        // A day is archived when its unmerged shipments are complete, so none of this cluster's is taken before.
        let inputs =
            inputs.filter(|object| day <= archived || self.is_inherited(object.shipment.log));
        let inputs = inputs.map(|object| (object, self.merge_of(object)));
        let mut inputs: Vec<_> = inputs.filter(|(_, merge)| is_kept || merge.is_none()).collect();
        inputs.sort_by_cached_key(|(object, merge)| {
            let path: &Path = &object.path;
            (object.shipment.rank(*merge), path.clone())
        });
        let inputs = inputs.into_iter().map(|(object, _)| MergeInput {
            path: object.path.clone(),
            log: object.shipment.log,
            span: object.shipment.span,
        });
        Some(DayPlan {
            archived,
            inputs: inputs.collect(),
            ..DayPlan::new(self.next_number(), day)
        })
    }
}

/// The piece that a merge has taken.
fn piece_of(merge: &FinishedMerge) -> Option<FinishedPiece> {
    let Merged::Import { day, outcome } = &merge.merged else { return None };
    let name = PieceName::parse(outcome.tenant.clone(), *day, &outcome.id)?;
    Some(FinishedPiece { name, merge: merge.number, has_failed: outcome.error.is_some() })
}

pub(crate) fn span_of(object: &ShipmentObject) -> ShippedSpan {
    (object.shipment.log, object.shipment.day, object.shipment.span)
}
