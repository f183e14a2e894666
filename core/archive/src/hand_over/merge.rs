//! Merges: one day after the other gets into the archive, and again when something has come for it since.
//!
//! Merges are numbered, and one begins when the one before has ended. `merges/<number>.json` says which objects of the
//! inbox it takes; the first to create it decides that for everybody. So any number of compactors can work on it, a
//! tenant each, and all arrive at the same. A tenant's commit carries the number, and has either all of the merge's
//! samples of that tenant or does not happen. `merges/<number>.done`, created once as well, is the end of it.
//!
//! An object that turns out to be damaged ends a merge without receipts. It is put aside; its partition ships the
//! samples again, and the next merge begins. What tenants have got by then does no harm: nobody counts on it yet.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::closed_days::{ClosedSpan, Closing, Receipt};
use model::{Day, Region, TenantId, TimestampMs};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::json;
use super::shipment::{PartitionLog, Shipment};
use crate::as_text;
use crate::deletes::PurgeStep;

/// How often a tenant's part of a merge is tried. After that it is set aside, and the merge ends without it.
pub const MERGE_TRIES_MAX: u32 = 3;

/// How many tenants' days can be set aside. With more of them something else is wrong, and the boundary stands still.
pub const SET_ASIDE_MAX: usize = 1_000;

/// What has become of a tenant's part of a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MergePart {
    /// The log of the tenant's table has the number of the merge, or a later one.
    pub is_committed: bool,
    /// How often it was tried in vain.
    pub tries: u32,
}

/// What can be merged next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NextMerge {
    /// The day. All that the inbox has of it is taken.
    pub day: Day,
    /// The newest archived day after that.
    pub archived: Day,
}

/// How a merge has ended: `merges/<number>.done`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedMerge {
    /// Its number; the first one is 1.
    pub number: u64,
    /// Which day it has merged.
    pub day: Day,
    /// The newest day that partitions have handed over. Imports and restores never change it.
    pub archived: Day,
    /// What the archive has by it; nothing if it had to be given up.
    #[serde(with = "json::received")]
    pub received: Vec<(PartitionLog, ClosedSpan)>,
    /// Tenants' days that cannot be read until somebody has repaired them. Their part of the inbox is kept. Partitions
    /// give the samples up all the same, so that part has to be read whole before the merge ends.
    pub set_aside: BTreeSet<(TenantId, Day)>,
    /// What the tables have after it. A table whose log has less has lost commits. Empty if an older version has ended
    /// the merge.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tables: BTreeMap<TenantId, TableMerges>,
    /// The newest sample that any import or restore has added; [`TimestampMs::MIN`] without any. It never falls.
    #[serde(default = "json::no_reach", skip_serializing_if = "json::is_no_reach")]
    pub reach_ms: TimestampMs,
    /// The id of the cluster that has last restored the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The lineage of that cluster's generations; 0 without a restore.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    pub lineage: u32,
    /// Whether a restore has samples left to merge.
    #[serde(default, rename = "restoring", skip_serializing_if = "std::ops::Not::not")]
    pub is_restoring: bool,
    /// The imported days that this merge has taken.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub imported: Vec<ImportOutcome>,
    /// The objects of a lost cluster that this merge has taken.
    #[serde(default, with = "as_text::paths", skip_serializing_if = "Vec::is_empty")]
    pub recovered: Vec<Path>,
    /// The newest step of a purge, by this merge or an earlier one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purge: Option<PurgeStep>,
    /// Whether this merge or an earlier one has taken an object with a key range, which older versions would overlook.
    #[serde(default, rename = "key_ranges", skip_serializing_if = "std::ops::Not::not")]
    pub has_key_ranges: bool,
}

/// The result of merging an imported day.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportOutcome {
    /// Whose samples it has.
    pub tenant: TenantId,
    /// As in [`crate::merges::ImportInput`].
    pub id: String,
    /// Samples that were added.
    pub taken: u64,
    /// Samples that were left out because the archive has samples at that time.
    pub dropped: u64,
    /// Samples that were left out because they are past retention.
    pub expired: u64,
    /// Why it was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The newest merge in the log of each table of a tenant, 0 without any, in the order of
/// [`crate::tables::SampleTables::of_tenant`].
pub type TableMerges = [u64; 8];

/// What a log has brought of the days after the archived one.
#[derive(Debug)]
struct Progress {
    /// All days up to this one are there.
    through: Day,
    /// What its partition has had last. Positions leave partitions, they never come back.
    region: Region,
}

/// Chooses what to merge next: the next day if the inbox has all of it, else an archived day for which something has
/// come since. `inbox` is without damaged objects, and without those that a finished merge names.
#[must_use]
pub fn next_merge(archived: Day, inbox: &[Shipment]) -> Option<NextMerge> {
    let through = whole_through(archived, inbox);
    let days = || inbox.iter().map(|shipment| shipment.day);
    let next = days().filter(|day| *day > archived && *day <= through).min();
    match next {
        Some(day) => Some(NextMerge { day, archived: day }),
        None => days().filter(|day| *day <= archived).min().map(|day| NextMerge { day, archived }),
    }
}

/// What is set aside after a merge of `day`, of which each tenant with samples has a part. `None` while it goes on.
#[must_use]
pub fn set_aside_after(
    before: &BTreeSet<(TenantId, Day)>,
    day: Day,
    parts: &BTreeMap<TenantId, MergePart>,
) -> Option<BTreeSet<(TenantId, Day)>> {
    let mut after = before.clone();
    for (tenant, part) in parts {
        let at = (tenant.clone(), day);
        if part.is_committed {
            after.remove(&at);
        } else if part.tries >= MERGE_TRIES_MAX {
            after.insert(at);
        } else {
            return None;
        }
    }
    (after.len() <= SET_ASIDE_MAX).then_some(after)
}

/// The newest day up to which the inbox has the samples of all positions, but for latecomers.
fn whole_through(archived: Day, inbox: &[Shipment]) -> Day {
    let mut logs: BTreeMap<PartitionLog, Vec<&Shipment>> = BTreeMap::new();
    for shipment in inbox.iter().filter(|shipment| shipment.day > archived) {
        logs.entry(shipment.log).or_default().push(shipment);
    }
    let logs = logs.into_values().map(|shipments| Progress::of(archived, shipments));
    let mut logs: Vec<Progress> = logs.collect();
    logs.sort_unstable_by_key(|log| Reverse(log.through));
    let mut region = Region::default();
    for log in logs {
        region = region.union(&log.region);
        if region.is_all() {
            return log.through;
        }
    }
    archived
}

impl Progress {
    fn of(archived: Day, mut shipments: Vec<&Shipment>) -> Self {
        shipments.sort_unstable_by_key(|shipment| shipment.day);
        let mut through = archived;
        for day in shipments.chunk_by(|one, other| one.day == other.day) {
            let has = Closing::NONE.joined(day.iter().map(|shipment| shipment.span));
            let follows = day.iter().any(|shipment| shipment.nothing_since <= through);
            // One that is not whole may have come from a leader of the past. A later shipment knows whether it counts.
            if let [one, ..] = day
                && follows
                && has.is_past(one.day)
            {
                through = one.day;
            }
        }
        let region = shipments.iter().fold(Region::all(), |kept, it| kept.intersection(&it.region));
        Self { through, region }
    }
}

impl Shipment {
    /// The order in which a merge takes shipments: of two values for one timestamp the first one stays, and before all
    /// of them what the day has already. `merge` is the finished one that names it, if a tenant was set aside by that.
    ///
    /// A log never has two values. But one that was cut, and began anew, may have taken another one than it has lost,
    /// and queries have seen that. And a partition that has given a day up takes what the archive may have otherwise.
    #[must_use]
    pub fn rank(&self, merge: Option<u64>) -> impl Ord + use<> {
        (merge.unwrap_or(u64::MAX), Reverse(self.log.generation), self.span)
    }
}

impl Default for FinishedMerge {
    /// The state before the first merge.
    fn default() -> Self {
        Self {
            number: 0,
            day: Day::NONE,
            archived: Day::NONE,
            received: Vec::new(),
            set_aside: BTreeSet::new(),
            tables: BTreeMap::new(),
            reach_ms: TimestampMs::MIN,
            owner: None,
            lineage: 0,
            is_restoring: false,
            imported: Vec::new(),
            recovered: Vec::new(),
            purge: None,
            has_key_ranges: false,
        }
    }
}

impl FinishedMerge {
    /// The merge after `newest` that takes nothing. Every record starts from this, because readers look only at the newest.
    #[must_use]
    pub fn after(newest: Option<&Self>) -> Self {
        let newest = newest.cloned().unwrap_or_default();
        let (received, imported, recovered) = Default::default();
        Self { number: newest.number + 1, day: Day::NONE, received, imported, recovered, ..newest }
    }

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

    /// Whether it may have added samples, instead of only rewriting a day.
    #[must_use]
    pub fn has_new_samples(&self) -> bool {
        !(self.received.is_empty() && self.imported.is_empty() && self.recovered.is_empty())
    }

    /// Whether it has merged a day without recording [`Self::tables`], as older versions do.
    #[must_use]
    pub fn lacks_tables(&self) -> bool {
        self.tables.is_empty() && self.day != Day::NONE
    }

    /// The first receipt of a generation. Its partition does not know what it lacks, so the archive is asked for all
    /// archived days.
    #[must_use]
    pub fn first_receipt(newest: Option<&Self>, generation: u64) -> Receipt {
        let none = Self::default();
        let Self { number: merge, archived: leaves, reach_ms, .. } = *newest.unwrap_or(&none);
        Receipt { merge, generation, leaves, reach_ms, ..Receipt::default() }
    }

    /// What it tells the partition with this log.
    #[must_use]
    pub fn receipt(&self, log: PartitionLog) -> Receipt {
        let own = self.received.iter().filter(|(known, _)| *known == log);
        Receipt {
            merge: self.number,
            generation: log.generation,
            day: self.day,
            spans: own.map(|(_, span)| *span).collect(),
            leaves: self.archived.previous(),
            reach_ms: self.reach_ms,
        }
    }
}
