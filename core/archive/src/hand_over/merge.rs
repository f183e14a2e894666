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

use model::closed_days::Closing;
use model::{Day, Region, TenantId};

use super::shipment::{PartitionLog, Shipment};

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
