//! One merge: each tenant gets its part, then the merge ends for everybody.
//!
//! Any number of compactors work on the same merge, a tenant or a range of its metrics each, and every one of them may end it. So nothing here has
//! to be right at one moment in two places: what a tenant has got is said by its tables, and how the merge has ended by
//! whoever was first to say so.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use archive::Path;
use archive::claims::Claimed;
use archive::hand_over::{
    ArchiveStep, DayStep, FinishedMerge, MERGE_TRIES_MAX, MergePart, set_aside_after,
};
use archive::inbox::ShipmentObject;
use archive::merges::DayPlan;
use chassis::jitter;
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::deletes::DeleteList;
use model::{Failure, FailureKind, TenantId, Tier};
use tracing::{debug, error, info, warn};
use uuid::Uuid;

use crate::backlog::days_in;
use crate::error::MergeError;
use crate::history::History;
use crate::part::Part;
use crate::resources::MergeResources;
use crate::restore::Inherited;

/// Shipments that are opened at a time: each waits for the store.
const OPENED_AT_ONCE: usize = 16;

/// The pause before parts are looked at again that have failed, or that others make.
const PAUSE: Duration = Duration::from_secs(5);

/// The same when more tenants' days cannot be merged than may be set aside, and somebody has to act.
const STUCK_PAUSE: Duration = Duration::from_secs(300);

/// Merges the shipments of a day.
#[derive(Debug)]
pub(crate) struct Merger<'a> {
    pub(crate) resources: &'a MergeResources,
}

/// A merge that is under way.
struct OpenMerge<'a> {
    plan: &'a DayPlan,
    history: &'a History,
    /// What it takes, in the order in which values count.
    objects: Vec<ShipmentObject>,
    /// The deletes as of the last purge. All compactors filter the inputs by the same list.
    deletes: Arc<DeleteList>,
    /// Which objects have series of a tenant.
    inputs: BTreeMap<TenantId, Vec<usize>>,
    parts: BTreeMap<TenantId, MergePart>,
    /// Nothing is left to try, and yet the merge cannot end.
    is_stuck: bool,
    /// The keys of the offers whose ranges this compactor has visited.
    assisted: BTreeSet<String>,
}

impl Merger<'_> {
    /// Brings a merge to its end, together with others. Fails only with what may pass.
    pub(crate) async fn merge(
        &self,
        plan: &DayPlan,
        history: &History,
    ) -> Result<FinishedMerge, Failure> {
        let mut objects: BTreeMap<Path, ShipmentObject> = BTreeMap::new();
        for object in self.resources.archive.inbox.list_day(plan.day).await? {
            objects.insert(object.path.clone(), object);
        }
        let inherited = Inherited { archive: &self.resources.archive, history };
        if !plan.recovered.is_empty() {
            objects.extend(inherited.copies().await?.into_iter().map(|it| (it.path.clone(), it)));
        }
        let found: Vec<_> = plan.paths().filter_map(|path| objects.remove(path)).collect();
        let deletes = match history.newest().and_then(|newest| newest.purge) {
            Some(step) => self.resources.archive.deletes.list(step.list).await?,
            None => Arc::default(),
        };
        let mut merge = OpenMerge {
            deletes,
            plan,
            history,
            objects: found,
            inputs: BTreeMap::new(),
            parts: BTreeMap::new(),
            is_stuck: false,
            assisted: BTreeSet::new(),
        };
        if merge.objects.len() < plan.inputs.len() + plan.recovered.len() {
            // Somebody has put one aside, and got no further; or all is over, and the inbox was cleaned.
            return match self.ended(plan).await? {
                Some(finished) => Ok(finished),
                None => self.give_up(&merge).await,
            };
        }
        match self.make(&mut merge).await {
            Ok(finished) => Ok(finished),
            Err(MergeError::Other(failure)) => Err(failure),
            Err(MergeError::Input(at, failure)) => {
                match &merge.objects[at] {
                    object if inherited.is_only_source(object) => {
                        inherited.put_aside(object, &failure).await?;
                    }
                    object => self.put_aside(object, &failure).await?,
                }
                self.give_up(&merge).await
            }
        }
    }

    async fn make(&self, merge: &mut OpenMerge<'_>) -> Result<FinishedMerge, MergeError> {
        self.look(merge).await?;
        loop {
            self.make_parts(merge).await?;
            let (before, day) = (merge.history.set_aside(), merge.plan.day);
            if let Some(mut set_aside) = set_aside_after(&before, day, &merge.parts) {
                if merge.objects.is_empty() {
                    // What could not be made anew is as it was.
                    set_aside.retain(|part| before.contains(part));
                }
                // What is set aside has no other copy soon, so it has to be whole.
                for (tenant, _) in merge.parts.iter().filter(|(_, part)| !part.is_committed) {
                    Box::pin(self.part(merge, tenant).read_whole()).await?;
                }
                let inputs = merge.plan.inputs.iter();
                let committed = merge.parts.iter().filter(|(_, part)| part.is_committed);
                let tenants = committed.map(|(tenant, _)| tenant.clone()).collect();
                let inherited =
                    Inherited { archive: &self.resources.archive, history: merge.history };
                let step = DayStep {
                    day,
                    archived: merge.plan.archived,
                    received: inputs.map(|input| (input.log, input.span)).collect(),
                    set_aside,
                    tables: merge.history.tables_after(&self.resources.archive, tenants).await?,
                    recovered: merge.plan.recovered.clone(),
                    reach_ms: inherited.reach_ms(merge.plan, &merge.objects),
                    has_key_ranges: merge.plan.has_key_ranges(),
                };
                return Ok(self.finish(merge, ArchiveStep::Day(step)).await?);
            }
            if let Some(finished) = self.ended(merge.plan).await? {
                return Ok(finished);
            }
            self.assist(merge).await;
            let is_open = |part: &MergePart| !part.is_committed && part.tries < MERGE_TRIES_MAX;
            merge.is_stuck = !merge.parts.values().any(is_open);
            if merge.is_stuck {
                error!(
                    merge = merge.plan.number,
                    "archiving stopped because compaction failed for too many tenant days; see the previous errors"
                );
            }
            jitter::sleep(if merge.is_stuck { STUCK_PAUSE } else { PAUSE }).await;
        }
    }

    /// Finds out who has samples in the merge.
    async fn look(&self, merge: &mut OpenMerge<'_>) -> Result<(), MergeError> {
        if merge.objects.is_empty() {
            return self.look_at_tables(merge).await;
        }
        let inbox = &self.resources.archive.inbox;
        let tenants = stream::iter(merge.objects.iter().enumerate()).map(async |(at, object)| {
            let file = inbox.open(object).await.map_err(MergeError::of_input(at))?;
            Ok::<_, MergeError>((at, file.tenants().to_vec()))
        });
        let mut tenants = tenants.buffered(OPENED_AT_ONCE);
        while let Some((at, tenants)) = tenants.try_next().await? {
            for tenant in tenants {
                merge.parts.insert(tenant.clone(), MergePart { is_committed: false, tries: 0 });
                merge.inputs.entry(tenant).or_default().push(at);
            }
        }
        Ok(())
    }

    /// Without shipments the day is made anew, from the samples that it has.
    async fn look_at_tables(&self, merge: &mut OpenMerge<'_>) -> Result<(), MergeError> {
        let tables = &self.resources.archive.tables;
        for tenant in tables.tenants().await? {
            let samples =
                [tables.tier(&tenant, Tier::Raw), tables.histogram_tier(&tenant, Tier::Raw)];
            match try_join_all(samples.iter().map(days_in)).await {
                // What cannot be read stays as it is.
                Err(failure) if !failure.is_retryable() => {}
                days => {
                    if days?.iter().any(|days| days.contains_key(&merge.plan.day)) {
                        let part = MergePart { is_committed: false, tries: 0 };
                        merge.parts.insert(tenant, part);
                    }
                }
            }
        }
        Ok(())
    }

    /// Makes the parts that nobody else is making.
    async fn make_parts(&self, merge: &mut OpenMerge<'_>) -> Result<(), MergeError> {
        let open = merge.parts.iter().filter(|(_, part)| !part.is_committed);
        let mut open: Vec<TenantId> = open.map(|(tenant, _)| tenant.clone()).collect();
        // Others begin elsewhere.
        let first = Uuid::new_v4().as_u128() % open.len().max(1) as u128;
        open.rotate_left(usize::try_from(first).unwrap_or_default());
        for tenant in open {
            let part = self.make_part(merge, &tenant).await;
            self.resources.progress.end();
            merge.parts.insert(tenant, part?);
        }
        Ok(())
    }

    /// Merges ranges of the parts that other compactors have claimed.
    async fn assist(&self, merge: &mut OpenMerge<'_>) {
        let open = merge.parts.iter().filter(|(_, part)| !part.is_committed);
        for tenant in open.map(|(tenant, _)| tenant.clone()).collect::<Vec<_>>() {
            let Ok(Some(offer)) = self.part(merge, &tenant).offer().await else { continue };
            if !merge.assisted.insert(offer.key.clone()) {
                continue;
            }
            let _turn = self.resources.archive.turns.take().await;
            self.resources.progress.begin(merge.plan.number, merge.plan.day, &tenant);
            // The tenant's claimant merges what is left, and handles its errors.
            if let Err(error) = Box::pin(self.part(merge, &tenant).assist(offer)).await {
                debug!(%tenant, merge = merge.plan.number, %error, "failed to compact a range");
            }
            self.resources.progress.end();
        }
    }

    async fn make_part(
        &self,
        merge: &OpenMerge<'_>,
        tenant: &TenantId,
    ) -> Result<MergePart, MergeError> {
        let (number, day) = (merge.plan.number, merge.plan.day);
        let number_text = number.to_string();
        let work: Path = ["merges", &number_text, tenant.as_str()].into_iter().collect();
        let claim = match self.resources.archive.claims.take(&work).await? {
            Claimed::Ours(claim) => claim,
            Claimed::Others(tries) => return Ok(MergePart { is_committed: false, tries }),
        };
        let tries = claim.failures;
        if tries >= MERGE_TRIES_MAX && !merge.is_stuck {
            claim.give_back().await;
            let is_committed = self.part(merge, tenant).is_committed().await?;
            return Ok(MergePart { is_committed, tries });
        }
        self.resources.progress.begin(number, day, tenant);
        let made = async {
            let _turn = self.resources.archive.turns.take().await;
            self.part(merge, tenant).merge(tries).await
        };
        let failure = match claim.hold(Box::pin(made)).await {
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
            let follows = match merge.objects.is_empty() {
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

    fn part<'a>(&'a self, merge: &'a OpenMerge<'_>, tenant: &'a TenantId) -> Part<'a> {
        Part {
            resources: self.resources,
            plan: merge.plan,
            tenant,
            history: merge.history,
            deletes: &merge.deletes,
            objects: &merge.objects,
            inputs: merge.inputs.get(tenant).map(Vec::as_slice).unwrap_or_default(),
        }
    }

    /// How others have ended the merge.
    async fn ended(&self, plan: &DayPlan) -> Result<Option<FinishedMerge>, Failure> {
        let finished = self.resources.archive.merges.finished_after(plan.number - 1).await?;
        Ok(finished.into_iter().next())
    }

    async fn put_aside(&self, object: &ShipmentObject, why: &Failure) -> Result<(), Failure> {
        match self.resources.archive.inbox.put_aside(object).await.map_err(Failure::from) {
            Ok(()) => {}
            // It is gone already.
            Err(failure) if failure.kind == FailureKind::Corrupt => {}
            Err(failure) => return Err(failure),
        }
        self.resources.metrics.damaged_shipments.inc();
        warn!(
            object = %object.path, error = %why,
            "an object in the archive's inbox is damaged and was moved out of it; its samples will be uploaded again"
        );
        Ok(())
    }

    /// Ends the merge without receipts.
    async fn give_up(&self, merge: &OpenMerge<'_>) -> Result<FinishedMerge, Failure> {
        self.finish(merge, ArchiveStep::AbandonDay(merge.plan.day)).await
    }

    async fn finish(
        &self,
        merge: &OpenMerge<'_>,
        step: ArchiveStep,
    ) -> Result<FinishedMerge, Failure> {
        let merges = &self.resources.archive.merges;
        let finished = merges.append(merge.history.newest(), step).await?.merge;
        self.resources.metrics.merges.inc();
        info!(
            merge = finished.number,
            day = %finished.merged.day(),
            shipments = finished.merged.received().len(),
            "merged a day into the archive"
        );
        Ok(finished)
    }
}
