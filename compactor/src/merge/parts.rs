//! Makes the tenants' parts of a merge, as many at a time as there are [turns](crate::turns).
//!
//! A part that crashes the process counts against every tenant whose claim the process holds. So a part that has failed
//! before runs without other parts, and no tenant is quarantined because of another.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use archive::Path;
use archive::claims::{Claim, Claimed};
use archive::hand_over::{MERGE_TRIES_MAX, MergePart};
use futures::{StreamExt as _, stream};
use model::TenantId;
use tracing::{debug, error};
use uuid::Uuid;

use super::{Merger, OpenMerge};
use crate::error::MergeError;
use crate::part::Part;

impl Merger<'_> {
    /// Makes the parts that no other compactor is making.
    pub(super) async fn make_parts(&self, merge: &mut OpenMerge) -> Result<(), MergeError> {
        let mut open = merge.open_tenants();
        // Other compactors begin elsewhere.
        let first = Uuid::new_v4().as_u128() % open.len().max(1) as u128;
        open.rotate_left(usize::try_from(first).unwrap_or_default());
        if self.resources.archive.workers.turns.threads_max() > 1 {
            open = self.make_together(merge, open).await?;
        }
        for tenant in open {
            let _turn = self.resources.archive.workers.turns.take().await;
            let part = match self.claim(merge, &tenant).await? {
                Claimed::Ours(claim) => self.make_part(merge, &tenant, claim).await?,
                Claimed::Others(tries) => MergePart { is_committed: false, tries },
            };
            merge.parts.insert(tenant, part);
        }
        Ok(())
    }

    /// Makes the parts without earlier failures, and returns the other tenants. After an error no further part begins. The
    /// running ones finish, because an abandoned claim counts as a crash.
    async fn make_together(
        &self,
        merge: &mut OpenMerge,
        tenants: Vec<TenantId>,
    ) -> Result<Vec<TenantId>, MergeError> {
        let turns = &self.resources.archive.workers.turns;
        let has_error = AtomicBool::new(false);
        let attempts = stream::iter(tenants).map(async |tenant| {
            if has_error.load(Ordering::Relaxed) {
                return (tenant, Ok(None));
            }
            // The turn comes before the claim, so that other compactors can take the parts that wait here.
            let _turn = turns.take().await;
            if has_error.load(Ordering::Relaxed) {
                return (tenant, Ok(None));
            }
            let part = Box::pin(self.make_unless_failed(merge, &tenant)).await;
            has_error.fetch_or(part.is_err(), Ordering::Relaxed);
            (tenant, part)
        });
        let attempts: Vec<_> = attempts.buffer_unordered(turns.threads_max()).collect().await;
        let mut failed = Vec::new();
        for (tenant, part) in attempts {
            match part? {
                Some(part) => _ = merge.parts.insert(tenant, part),
                None => failed.push(tenant),
            }
        }
        Ok(failed)
    }

    async fn make_unless_failed(
        &self,
        merge: &OpenMerge,
        tenant: &TenantId,
    ) -> Result<Option<MergePart>, MergeError> {
        match self.claim(merge, tenant).await? {
            Claimed::Ours(claim) if claim.failures > 0 => {
                claim.give_back().await;
                Ok(None)
            }
            Claimed::Ours(claim) => self.make_part(merge, tenant, claim).await.map(Some),
            Claimed::Others(tries) => Ok(Some(MergePart { is_committed: false, tries })),
        }
    }

    async fn claim(&self, merge: &OpenMerge, tenant: &TenantId) -> Result<Claimed, MergeError> {
        let number = merge.inputs.plan.number.to_string();
        let work: Path = ["merges", &number, tenant.as_str()].into_iter().collect();
        Ok(self.resources.archive.claims.take(&work).await?)
    }

    /// Merges a claimed part in the caller's turn, and records the result in its claim.
    async fn make_part(
        &self,
        merge: &OpenMerge,
        tenant: &TenantId,
        claim: Claim,
    ) -> Result<MergePart, MergeError> {
        let number = merge.inputs.plan.number;
        let day = merge.inputs.plan.day;
        let tries = claim.failures;
        if tries >= MERGE_TRIES_MAX && !merge.is_stuck {
            claim.give_back().await;
            let is_committed = merge.inputs.part(self.resources, tenant).is_committed().await?;
            return Ok(MergePart { is_committed, tries });
        }
        let failure = match claim.hold(Box::pin(self.merge_part(merge, tenant, tries))).await {
            Ok(samples) => {
                claim.give_back().await;
                self.resources.metrics.samples.inc_by(samples);
                return Ok(MergePart { is_committed: true, tries });
            }
            Err(MergeError::Other(failure)) if !failure.is_retryable() => failure,
            Err(other) => {
                claim.give_back().await;
                return Err(other);
            }
        };
        self.resources.metrics.failures.inc();
        let tries = claim.fail().await?;
        if tries == MERGE_TRIES_MAX {
            let follows = match merge.inputs.objects.is_empty() {
                true => "it is left unchanged, without rollups",
                false => "it is quarantined, and queries of it fail",
            };
            error!(
                %tenant, %day, merge = number, error = %failure,
                "failed to merge a tenant's day into the archive: {follows}; run `varve archive retry` to retry"
            );
        } else {
            debug!(%tenant, %day, merge = number, tries, error = %failure, "compaction failed");
        }
        Ok(MergePart { is_committed: false, tries })
    }

    /// Runs [`Part::merge`] on a thread of its own.
    async fn merge_part(
        &self,
        merge: &OpenMerge,
        tenant: &TenantId,
        failures: u32,
    ) -> Result<u64, MergeError> {
        let inputs = Arc::clone(&merge.inputs);
        let resources = self.resources.clone();
        let tenant = tenant.clone();
        let progress = resources.progress.begin(inputs.plan.number, inputs.plan.day, &tenant);
        let work = move || async move {
            let part = Part { progress, ..inputs.part(&resources, &tenant) };
            Box::pin(part.merge(failures)).await
        };
        self.resources.archive.workers.run_on_thread(work).await
    }

    /// Merges ranges of the parts that other compactors have claimed.
    pub(super) async fn assist(&self, merge: &mut OpenMerge) {
        let number = merge.inputs.plan.number;
        for tenant in merge.open_tenants() {
            let part = merge.inputs.part(self.resources, &tenant);
            let Ok(Some(offer)) = part.offer().await else { continue };
            if !merge.assisted.insert(offer.key.clone()) {
                continue;
            }
            let _turn = self.resources.archive.workers.turns.take().await;
            let progress = self.resources.progress.begin(number, part.plan.day, &tenant);
            // The tenant's claimant merges what is left, and handles its errors.
            if let Err(error) = Box::pin(Part { progress, ..part }.assist(offer)).await {
                debug!(%tenant, merge = number, %error, "failed to compact a range");
            }
        }
    }
}
