//! The steps of the archive's log, and how each changes the state.
//!
//! Invariant: no step lowers the archived day or the reach, or removes the mark of key ranges.

use std::collections::{BTreeMap, BTreeSet};

use model::closed_days::ClosedSpan;
use model::{Day, TenantId, TimestampMs};
use object_store::path::Path;

use super::finished_merge::{FinishedMerge, ImportOutcome, Merged, TableMerges};
use super::shipment::PartitionLog;
use crate::deletes::PurgeStep;

/// One step of the archive's log. [`crate::merges::Merges::append`] stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveStep {
    /// A day was merged.
    Day(DayStep),
    /// The merge of this day ends without receipts, because an input is damaged or gone.
    AbandonDay(Day),
    /// An imported day was merged, or rejected.
    Import(ImportStep),
    /// A step of a purge was taken.
    Purge(PurgedStep),
    /// This step of a purge has failed. Its list of deletes applies to later merges nevertheless.
    AbandonPurge(PurgeStep),
    /// Has running queriers read the gaps and the tables again.
    AnnounceGaps,
    /// Takes the number of a lost merge, and continues where the partitions are.
    CatchUp {
        /// The newest day that has left the partitions.
        archived: Day,
        /// The reach that they know.
        reach_ms: TimestampMs,
    },
    /// Expects no more of the tables than these merges, which they have.
    AcceptLoss(BTreeMap<TenantId, TableMerges>),
    /// Begins the merge of orphaned recovery copies.
    BeginRestore {
        /// The newest sample of the copies.
        reach_ms: TimestampMs,
    },
    /// Gives the archive to another cluster, and begins the merge of what the previous one has left.
    Transfer {
        /// The id of the new cluster.
        owner: String,
        /// The lineage of its generations.
        lineage: u32,
        /// The newest sample of the previous cluster.
        reach_ms: TimestampMs,
    },
    /// The restore has nothing left to merge.
    EndRestore,
}

/// The result of merging a day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayStep {
    /// The merged day.
    pub day: Day,
    /// The newest archived day afterwards.
    pub archived: Day,
    /// The merged shipments.
    pub received: Vec<(PartitionLog, ClosedSpan)>,
    /// The merged objects of a lost cluster.
    pub recovered: Vec<Path>,
    /// The newest sample of a lost cluster in all of these.
    pub reach_ms: TimestampMs,
    /// Whether one of the objects has a key range.
    pub has_key_ranges: bool,
    /// All tenants' days that cannot be read afterwards.
    pub set_aside: BTreeSet<(TenantId, Day)>,
    /// The merges that the tables of all tenants have afterwards.
    pub tables: BTreeMap<TenantId, TableMerges>,
}

/// The result of merging an imported day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportStep {
    /// The imported day.
    pub day: Day,
    /// The counts of the import's samples, or its error.
    pub outcome: ImportOutcome,
    /// The time of the import's newest sample; [`TimestampMs::MIN`] if no table has committed any.
    pub reach_ms: TimestampMs,
    /// The merges that the tables of all tenants have afterwards.
    pub tables: BTreeMap<TenantId, TableMerges>,
}

/// The result of a step of a purge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurgedStep {
    /// The step that was planned.
    pub step: PurgeStep,
    /// The tenant of the delete.
    pub tenant: TenantId,
    /// The merges that the tenant's tables have afterwards, if they may have changed.
    pub tables: Option<TableMerges>,
    /// Whether the delete covers all samples of the tenant, so that nothing remains to be merged of its days that were set aside.
    pub is_whole_tenant: bool,
}

impl DayStep {
    /// Archives `day` without any input.
    #[must_use]
    pub const fn new(day: Day) -> Self {
        Self {
            day,
            archived: day,
            received: Vec::new(),
            recovered: Vec::new(),
            reach_ms: TimestampMs::MIN,
            has_key_ranges: false,
            set_aside: BTreeSet::new(),
            tables: BTreeMap::new(),
        }
    }
}

impl FinishedMerge {
    /// The state after `step`.
    #[must_use]
    pub fn apply(&self, step: ArchiveStep) -> Self {
        let mut next = Self { number: self.number + 1, merged: Merged::NoDay, ..self.clone() };
        match step {
            ArchiveStep::Day(step) => {
                next.merged = Merged::of_day(step.day, step.received, step.recovered);
                next.advance(step.archived, step.reach_ms);
                next.has_key_ranges |= step.has_key_ranges;
                next.set_aside = step.set_aside;
                next.tables = step.tables;
            }
            ArchiveStep::AbandonDay(day) => next.merged = Merged::of_day(day, vec![], vec![]),
            ArchiveStep::Import(ImportStep { day, outcome, reach_ms, tables }) => {
                next.merged = Merged::Import { day, outcome };
                next.advance(Day::NONE, reach_ms);
                next.tables = tables;
            }
            ArchiveStep::Purge(purged) => next.note_purge(&purged),
            ArchiveStep::AbandonPurge(step) => next.purge = Some(PurgeStep { delete: 0, ..step }),
            ArchiveStep::AnnounceGaps => {}
            ArchiveStep::CatchUp { archived, reach_ms } => next.advance(archived, reach_ms),
            ArchiveStep::AcceptLoss(found) => next.lower_tables(&found),
            ArchiveStep::BeginRestore { reach_ms } => next.begin_restore(reach_ms),
            ArchiveStep::Transfer { owner, lineage, reach_ms } => {
                next.owner = Some(owner);
                next.lineage = lineage;
                next.begin_restore(reach_ms);
            }
            ArchiveStep::EndRestore => next.is_restoring = false,
        }
        next
    }

    fn advance(&mut self, archived: Day, reach_ms: TimestampMs) {
        self.archived = self.archived.max(archived);
        self.reach_ms = self.reach_ms.max(reach_ms);
    }

    fn begin_restore(&mut self, reach_ms: TimestampMs) {
        self.is_restoring = true;
        self.advance(Day::NONE, reach_ms);
    }

    fn note_purge(&mut self, purged: &PurgedStep) {
        self.purge = Some(purged.step);
        // Readers then detect a table that has lost the commits of this step.
        if let Some((expected, found)) = self.tables.get_mut(&purged.tenant).zip(purged.tables) {
            *expected = found;
        }
        if purged.is_whole_tenant {
            self.set_aside.retain(|(tenant, _)| *tenant != purged.tenant);
        }
    }

    fn lower_tables(&mut self, found: &BTreeMap<TenantId, TableMerges>) {
        for (tenant, expected) in &mut self.tables {
            for (expected, found) in
                expected.iter_mut().zip(found.get(tenant).into_iter().flatten())
            {
                *expected = (*found).min(*expected);
            }
        }
    }
}
