//! One merge: each tenant gets its part, then the merge ends for everybody.
//!
//! Any number of compactors work on the same merge, a tenant or a range of its metrics each, and every one of them may end it. So nothing here has
//! to be right at one moment in two places: what a tenant has got is said by its tables, and how the merge has ended by
//! whoever was first to say so.

mod parts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use archive::Path;
use archive::hand_over::{
    ArchiveStep, DayStep, FinishedMerge, MERGE_TRIES_MAX, MergePart, set_aside_after,
};
use archive::inbox::ShipmentObject;
use archive::merges::DayPlan;
use chassis::jitter;
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::deletes::DeleteList;
use model::{Day, Failure, FailureKind, TenantId, Tier};
use tracing::{error, info, warn};

use crate::backlog::days_in;
use crate::error::MergeError;
use crate::history::History;
use crate::part::Part;
use crate::progress::PartProgress;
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

/// The inputs of a merge, which the threads of its parts share.
struct MergeInputs {
    plan: DayPlan,
    history: History,
    /// The objects that it takes, in the order in which values count.
    objects: Vec<ShipmentObject>,
    /// The deletes as of the last purge. All compactors filter the inputs by the same list.
    deletes: Arc<DeleteList>,
    /// Each tenant of the merge, with the objects that have its series.
    tenants: BTreeMap<TenantId, Vec<usize>>,
}

/// A merge that is under way.
struct OpenMerge {
    inputs: Arc<MergeInputs>,
    parts: BTreeMap<TenantId, MergePart>,
    /// Nothing is left to try, and yet the merge cannot end.
    is_stuck: bool,
    /// The keys of the offers whose ranges this compactor has visited.
    assisted: BTreeSet<String>,
}

impl MergeInputs {
    /// A tenant's part, whose progress is not shown.
    fn part<'a>(&'a self, resources: &'a MergeResources, tenant: &'a TenantId) -> Part<'a> {
        Part {
            resources,
            plan: &self.plan,
            tenant,
            history: &self.history,
            deletes: &self.deletes,
            objects: &self.objects,
            inputs: self.tenants.get(tenant).map(Vec::as_slice).unwrap_or_default(),
            progress: PartProgress::default(),
        }
    }
}

impl OpenMerge {
    fn new(inputs: MergeInputs) -> Self {
        let untried = MergePart { is_committed: false, tries: 0 };
        let parts = inputs.tenants.keys().map(|tenant| (tenant.clone(), untried)).collect();
        Self { inputs: Arc::new(inputs), parts, is_stuck: false, assisted: BTreeSet::new() }
    }

    /// The tenants whose parts are not committed.
    fn open_tenants(&self) -> Vec<TenantId> {
        let open = self.parts.iter().filter(|(_, part)| !part.is_committed);
        open.map(|(tenant, _)| tenant.clone()).collect()
    }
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
        if found.len() < plan.inputs.len() + plan.recovered.len() {
            // Somebody has put one aside, and got no further; or all is over, and the inbox was cleaned.
            return match self.ended(plan).await? {
                Some(finished) => Ok(finished),
                None => self.give_up(plan, history).await,
            };
        }
        let inputs = MergeInputs {
            plan: plan.clone(),
            history: history.clone(),
            objects: found.clone(),
            deletes,
            tenants: BTreeMap::new(),
        };
        match self.make(inputs).await {
            Ok(finished) => Ok(finished),
            Err(MergeError::Other(failure)) => Err(failure),
            Err(MergeError::Input(at, failure)) => {
                match &found[at] {
                    object if inherited.is_only_source(object) => {
                        inherited.put_aside(object, &failure).await?;
                    }
                    object => self.put_aside(object, &failure).await?,
                }
                self.give_up(plan, history).await
            }
        }
    }

    async fn make(&self, mut inputs: MergeInputs) -> Result<FinishedMerge, MergeError> {
        let day = inputs.plan.day;
        inputs.tenants = if inputs.objects.is_empty() {
            self.tenants_with_day(day).await?.into_iter().map(|it| (it, Vec::new())).collect()
        } else {
            self.tenants_in(&inputs.objects).await?
        };
        let mut merge = OpenMerge::new(inputs);
        let inputs = Arc::clone(&merge.inputs);
        let MergeInputs { plan, history, objects, .. } = &*inputs;
        loop {
            self.make_parts(&mut merge).await?;
            let before = history.set_aside();
            if let Some(mut set_aside) = set_aside_after(&before, day, &merge.parts) {
                if objects.is_empty() {
                    // A day that could not be rewritten is unchanged.
                    set_aside.retain(|part| before.contains(part));
                }
                // What is set aside has no other copy soon, so it has to be whole.
                for tenant in merge.open_tenants() {
                    Box::pin(inputs.part(self.resources, &tenant).read_whole()).await?;
                }
                let committed = merge.parts.iter().filter(|(_, part)| part.is_committed);
                let tenants = committed.map(|(tenant, _)| tenant.clone()).collect();
                let inherited = Inherited { archive: &self.resources.archive, history };
                let step = DayStep {
                    day,
                    archived: plan.archived,
                    received: plan.inputs.iter().map(|input| (input.log, input.span)).collect(),
                    set_aside,
                    tables: history.tables_after(&self.resources.archive, tenants).await?,
                    recovered: plan.recovered.clone(),
                    reach_ms: inherited.reach_ms(plan, objects),
                    has_key_ranges: plan.has_key_ranges(),
                };
                return Ok(self.finish(history, ArchiveStep::Day(step)).await?);
            }
            if let Some(finished) = self.ended(plan).await? {
                return Ok(finished);
            }
            self.assist(&mut merge).await;
            let is_open = |part: &MergePart| !part.is_committed && part.tries < MERGE_TRIES_MAX;
            merge.is_stuck = !merge.parts.values().any(is_open);
            if merge.is_stuck {
                error!(
                    merge = plan.number,
                    "archiving stopped because compaction failed for too many tenant days; see the previous errors"
                );
            }
            jitter::sleep(if merge.is_stuck { STUCK_PAUSE } else { PAUSE }).await;
        }
    }

    /// Maps each tenant to the indexes of the `objects` that contain its samples.
    async fn tenants_in(
        &self,
        objects: &[ShipmentObject],
    ) -> Result<BTreeMap<TenantId, Vec<usize>>, MergeError> {
        let inbox = &self.resources.archive.inbox;
        let opened = stream::iter(objects.iter().enumerate()).map(async |(at, object)| {
            let file = inbox.open(object).await.map_err(MergeError::of_input(at))?;
            Ok::<_, MergeError>((at, file.tenants().to_vec()))
        });
        let mut opened = opened.buffered(OPENED_AT_ONCE);
        let mut all = BTreeMap::<_, Vec<_>>::new();
        while let Some((at, tenants)) = opened.try_next().await? {
            for tenant in tenants {
                all.entry(tenant).or_default().push(at);
            }
        }
        Ok(all)
    }

    /// The tenants whose tables have samples of `day`. A merge without shipments rewrites these.
    async fn tenants_with_day(&self, day: Day) -> Result<Vec<TenantId>, MergeError> {
        let tables = &self.resources.archive.tables;
        let mut found = Vec::new();
        for tenant in tables.tenants().await? {
            let samples =
                [tables.tier(&tenant, Tier::Raw), tables.histogram_tier(&tenant, Tier::Raw)];
            match try_join_all(samples.iter().map(days_in)).await {
                // A table that cannot be read stays as it is.
                Err(failure) if !failure.is_retryable() => {}
                days => {
                    if days?.iter().any(|days| days.contains_key(&day)) {
                        found.push(tenant);
                    }
                }
            }
        }
        Ok(found)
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
    async fn give_up(&self, plan: &DayPlan, history: &History) -> Result<FinishedMerge, Failure> {
        self.finish(history, ArchiveStep::AbandonDay(plan.day)).await
    }

    async fn finish(&self, history: &History, step: ArchiveStep) -> Result<FinishedMerge, Failure> {
        let merges = &self.resources.archive.merges;
        let finished = merges.append(history.newest(), step).await?.merge;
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
