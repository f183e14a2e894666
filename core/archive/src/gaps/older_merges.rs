//! Gaps in an archive whose newest merges were made by a version that did not record what its tables have.
//!
//! Those records name no tenant, and a merged day may have had no samples. But shipments stay in the inbox for a day after
//! their merge, and they show whose samples it had.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Day, Failure, TenantId, Tier};

use super::{ArchiveGap, ArchiveGaps, Snapshots, merges_in};
use crate::hand_over::{ArchiveStep, FinishedMerge};
use crate::inbox::Inbox;
use crate::tables::days::days_of;

/// How many of the newest records are read. A day is merged every two hours at most.
const RECORDS_MAX: usize = 200;

/// For each tenant, the merges that had its samples, each with its day.
type MergesByTenant = BTreeMap<TenantId, BTreeMap<u64, Day>>;

impl ArchiveGaps {
    /// Records what the archive has lost of merges by an older version, up to `newest`. Later merges would hide it.
    ///
    /// # Errors
    /// When the store does not answer, a record is damaged, or a merge is under way. The gaps are recorded even then.
    #[chassis::boxed]
    pub async fn record_older(&self, newest: &FinishedMerge) -> Result<(), Failure> {
        let gaps = self.of_older_merges(newest).await?;
        if !gaps.is_empty() {
            self.record(&gaps).await?;
            // Running queriers list the gaps when they see a new merge.
            self.merges.append(Some(newest), ArchiveStep::AnnounceGaps).await?;
        }
        Ok(())
    }

    /// The gaps that merges by an older version show, up to `newest`. None if this version has made that merge.
    pub(super) async fn of_older_merges(
        &self,
        newest: &FinishedMerge,
    ) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let mut gaps = BTreeSet::new();
        if !newest.lacks_tables() {
            return Ok(gaps);
        }
        for (tenant, merges) in self.merged_tenants(newest.number).await? {
            let snapshots = match self.snapshots(&tenant).await {
                // A damaged log fails the tenant's queries by itself.
                Err(failure) if !failure.is_retryable() => continue,
                snapshots => snapshots?,
            };
            gaps.extend(ArchiveGap::of_days(Some(&tenant), &lost_days(&snapshots, &merges)));
        }
        if !gaps.is_empty() {
            self.store.check_is_there().await?;
        }
        Ok(gaps)
    }

    /// Whose samples the merges up to `newest` had, as far as the inbox still shows it.
    async fn merged_tenants(&self, newest: u64) -> Result<MergesByTenant, Failure> {
        let (inbox, mut tenants) = (Inbox::new(self.store.clone()), MergesByTenant::new());
        let objects = inbox.list().await?;
        for number in (1..=newest).rev().take(RECORDS_MAX) {
            let merge = self.merges.finished(number).await?;
            let Some(merge) = merge.filter(FinishedMerge::lacks_tables) else { break };
            let Some(plan) = self.merges.open(number).await? else { break };
            // Without receipts it was given up, and its shipments were merged later.
            for input in if merge.merged.received().is_empty() { &[][..] } else { plan.inputs() } {
                let Some(object) = objects.iter().find(|it| it.path == input.path) else {
                    continue;
                };
                let file = match inbox.open(object).await.map_err(Failure::from) {
                    // It may have been deleted meanwhile.
                    Err(failure) if !failure.is_retryable() => continue,
                    file => file?,
                };
                let parts =
                    file.tenants().iter().map(|tenant| (tenant.clone(), merge.merged.day()));
                for (tenant, day) in parts.filter(|part| !merge.set_aside.contains(part)) {
                    tenants.entry(tenant).or_default().insert(number, day);
                }
            }
        }
        Ok(tenants)
    }
}

/// The days of `merges` that the tables of a tenant have lost.
fn lost_days(snapshots: &Snapshots, merges: &BTreeMap<u64, Day>) -> BTreeSet<Day> {
    let tables = snapshots.iter().flatten();
    let stored = tables.flat_map(|table| days_of(table.files().map(Arc::as_ref)).into_keys());
    let stored: BTreeSet<Day> = stored.collect();
    // Each merge ends with a commit to this table.
    let committed = merges_in(snapshots)[Tier::Raw as usize];
    // Older days expire first.
    let is_hole = |day: Day| !stored.contains(&day) && stored.first().is_some_and(|it| *it < day);
    let lost = merges.iter().filter(|(number, day)| **number > committed || is_hole(**day));
    lost.map(|(_, day)| *day).collect()
}
