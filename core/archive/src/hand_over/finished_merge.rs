//! The state of the archive after one [step](super::ArchiveStep) of its log, and the samples that this step has merged.
//!
//! Each record has the whole state, so readers need only the newest one.

use std::collections::{BTreeMap, BTreeSet};

use model::closed_days::{ClosedSpan, Receipt};
use model::{Day, TenantId, TimestampMs};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::shipment::PartitionLog;
use crate::deletes::PurgeStep;

/// The archive after a merge. [`Self::apply`] makes the next one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FinishedMerge {
    /// The number of the merge; the first one is 1.
    pub number: u64,
    /// The samples of this merge. All other fields carry over to the next one.
    pub merged: Merged,
    /// The newest day that partitions have handed over. Imports and restores never change it.
    pub archived: Day,
    /// Tenants' days that cannot be read until somebody has repaired them. Their part of the inbox is kept. Partitions
    /// give the samples up all the same, so that part has to be read whole before the merge ends.
    pub set_aside: BTreeSet<(TenantId, Day)>,
    /// The merges that the tables have. A table whose log has less has lost commits. Empty if an older version has ended
    /// the merge.
    pub tables: BTreeMap<TenantId, TableMerges>,
    /// The newest sample that any import or restore has added; [`TimestampMs::MIN`] without any. It never falls.
    pub reach_ms: TimestampMs,
    /// The id of the cluster that has last restored the archive.
    pub owner: Option<String>,
    /// The lineage of that cluster's generations; 0 without a restore.
    pub lineage: u32,
    /// Whether a restore has samples left to merge.
    pub is_restoring: bool,
    /// The newest step of a purge, by this merge or an earlier one.
    pub purge: Option<PurgeStep>,
    /// Whether this merge or an earlier one has taken an object with a key range, which older versions would overlook.
    pub has_key_ranges: bool,
}

/// The samples that one merge has taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Merged {
    /// The step has no day, like those of purges and gaps, and the first and last one of a restore.
    NoDay,
    /// Objects of one day. There are none if the merge was abandoned, or has only rewritten its day.
    Day {
        /// The day of the objects.
        day: Day,
        /// The shipments, for which partitions get receipts.
        received: Vec<(PartitionLog, ClosedSpan)>,
        /// The objects of a lost cluster.
        recovered: Vec<Path>,
    },
    /// One imported day.
    Import {
        /// The day of the samples.
        day: Day,
        /// The result of the import.
        outcome: ImportOutcome,
    },
}

/// The result of merging an imported day.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportOutcome {
    /// The owner of the samples.
    pub tenant: TenantId,
    /// The id of the [`crate::merges::ImportInput`].
    pub id: String,
    /// Samples that were added.
    pub taken: u64,
    /// Samples that were left out because the archive has samples at that time.
    pub dropped: u64,
    /// Samples that were left out because they are past retention.
    pub expired: u64,
    /// The reason for which the day was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The newest merge in the log of each table of a tenant, 0 without any, in the order of
/// [`crate::tables::SampleTables::of_tenant`].
pub type TableMerges = [u64; 8];

impl Merged {
    /// The objects of `day`. Older versions could end a step without a day as if it had one.
    pub(crate) fn of_day(
        day: Day,
        received: Vec<(PartitionLog, ClosedSpan)>,
        recovered: Vec<Path>,
    ) -> Self {
        if day == Day::NONE && received.is_empty() && recovered.is_empty() {
            return Self::NoDay;
        }
        Self::Day { day, received, recovered }
    }

    /// The merged day, or [`Day::NONE`].
    #[must_use]
    pub const fn day(&self) -> Day {
        match self {
            Self::NoDay => Day::NONE,
            Self::Day { day, .. } | Self::Import { day, .. } => *day,
        }
    }

    /// The merged shipments.
    #[must_use]
    pub fn received(&self) -> &[(PartitionLog, ClosedSpan)] {
        match self {
            Self::Day { received, .. } => received,
            Self::NoDay | Self::Import { .. } => &[],
        }
    }

    /// The merged objects of a lost cluster.
    #[must_use]
    pub fn recovered(&self) -> &[Path] {
        match self {
            Self::Day { recovered, .. } => recovered,
            Self::NoDay | Self::Import { .. } => &[],
        }
    }

    /// Whether the merge may have added samples, instead of only rewriting a day.
    #[must_use]
    pub fn has_new_samples(&self) -> bool {
        match self {
            Self::NoDay => false,
            Self::Day { received, recovered, .. } => !received.is_empty() || !recovered.is_empty(),
            Self::Import { .. } => true,
        }
    }
}

impl Default for FinishedMerge {
    /// The state before the first merge.
    fn default() -> Self {
        Self {
            number: 0,
            merged: Merged::NoDay,
            archived: Day::NONE,
            set_aside: BTreeSet::new(),
            tables: BTreeMap::new(),
            reach_ms: TimestampMs::MIN,
            owner: None,
            lineage: 0,
            is_restoring: false,
            purge: None,
            has_key_ranges: false,
        }
    }
}

impl FinishedMerge {
    /// The newest day that queries read.
    #[must_use]
    pub fn newest_day(&self) -> Day {
        self.archived.max(Day::of_newest(self.reach_ms))
    }

    /// The day from whose end retention counts. The newest imported or restored day may be partial, and then does not count.
    #[must_use]
    pub fn newest_whole_day(&self) -> Day {
        if self.reach_ms == TimestampMs::MIN {
            return self.archived;
        }
        self.archived.max(Day::of(self.reach_ms.saturating_add(1)).previous())
    }

    /// Whether it has merged a day without recording [`Self::tables`], as older versions do.
    #[must_use]
    pub fn lacks_tables(&self) -> bool {
        self.tables.is_empty() && self.merged != Merged::NoDay
    }

    /// The first receipt of a generation. Its partition does not know what it lacks, so the archive is asked for all
    /// archived days.
    #[must_use]
    pub fn first_receipt(newest: Option<&Self>, generation: u64) -> Receipt {
        let none = Self::default();
        let Self { number: merge, archived: leaves, reach_ms, .. } = *newest.unwrap_or(&none);
        Receipt { merge, generation, leaves, reach_ms, ..Receipt::default() }
    }

    /// The receipt of this merge for the partition with this log.
    #[must_use]
    pub fn receipt(&self, log: PartitionLog) -> Receipt {
        let own = self.merged.received().iter().filter(|(known, _)| *known == log);
        Receipt {
            merge: self.number,
            generation: log.generation,
            day: self.merged.day(),
            spans: own.map(|(_, span)| *span).collect(),
            leaves: self.archived.previous(),
            reach_ms: self.reach_ms,
        }
    }
}
