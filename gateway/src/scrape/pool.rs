//! The targets of one job. Each change of the job or of what discovery finds makes a new list; whoever is on both lists
//! notices nothing.
//!
//! Hundreds of jobs may discover the same thousands of pods, and each keeps a few. So a group whose targets are all dropped
//! costs a job only its pointer in the list of discovered groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use config::scrape_job::ScrapeJob;
use discovery::{GroupWatch, TargetGroup, TargetGroups};
use model::TimestampMs;
use model::relabel::LabelMap;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Shared;
use super::instants::{Action, Due};
use super::job::ActiveJob;
use super::target::{Target, TargetId, target_id};
use super::target_labels::{discovered_labels, target_labels, tenant};

/// How long a job whose discovery has changed keeps its targets if the new one has not found any yet.
const FIRST_ANSWER: Duration = Duration::from_secs(5);

/// Targets that are relabeled before others get a turn.
const TARGETS_A_TURN: usize = 128;

/// A scrape pool: the job with one name, and its targets.
#[derive(Debug)]
pub(super) struct Pool {
    /// `None` once the job is gone.
    job: watch::Sender<Option<Arc<ScrapeJob>>>,
    targets: Arc<TargetList>,
}

/// The targets of a pool, always current.
#[derive(Debug, Default)]
struct TargetList(Mutex<Arc<PoolTargets>>);

/// The targets of a job as they were found last.
#[derive(Debug, Default)]
pub(super) struct PoolTargets {
    pub(super) job: Option<Arc<ActiveJob>>,
    pub(super) active: HashMap<TargetId, ActiveTarget>,
    /// All groups, as discovery has them.
    found: Arc<TargetGroups>,
    /// Those of them with a target that is not dropped, in the same order.
    groups: Vec<Arc<RelabeledGroup>>,
    /// Targets that are gone. One that comes back soon goes on as if it had been there.
    gone: Vec<Gone>,
}

/// A target, and where it was found.
#[derive(Debug, Clone)]
pub(super) struct ActiveTarget {
    pub(super) target: Arc<Target>,
    pub(super) group: Arc<TargetGroup>,
    /// Among the group's targets.
    pub(super) index: usize,
}

/// What relabeling has made of a group.
#[derive(Debug)]
struct RelabeledGroup {
    group: Arc<TargetGroup>,
    outcomes: Vec<Outcome>,
    /// How many targets are not dropped.
    kept_count: usize,
    /// Why the first invalid target is not scraped.
    error: Option<String>,
}

#[derive(Debug, Clone)]
enum Outcome {
    Target(TargetId, Arc<Target>),
    Dropped,
    Invalid,
}

#[derive(Debug, Clone)]
struct Gone {
    target: Arc<Target>,
    /// When its series end.
    end_ms: TimestampMs,
}

impl Pool {
    /// Begins to look for the targets of a job.
    pub(super) fn start(job: &Arc<ScrapeJob>, shared: &Arc<Shared>) -> Self {
        let (sender, jobs) = watch::channel(Some(Arc::clone(job)));
        let targets = Arc::new(TargetList::default());
        let (list, shared) = (Arc::clone(&targets), Arc::clone(shared));
        let tasks = shared.context.tasks.clone();
        tasks.spawn_until_stopping("scrape-pool", async move { list.run(&shared, jobs).await });
        Self { job: sender, targets }
    }

    /// Sets the job, or ends it. An unchanged one is not disturbed.
    pub(super) fn set(&self, job: Option<&Arc<ScrapeJob>>) {
        self.job.send_if_modified(|current| {
            let is_changed = current.as_ref().map(|it| it.id) != job.map(|it| it.id);
            *current = job.cloned();
            is_changed
        });
    }

    /// The job as it is configured now.
    pub(super) fn job(&self) -> Option<Arc<ScrapeJob>> {
        self.job.borrow().clone()
    }

    pub(super) fn targets(&self) -> Arc<PoolTargets> {
        self.targets.current()
    }

    /// Whether nothing is left of a job that is gone.
    pub(super) fn is_over(&self, now_ms: TimestampMs) -> bool {
        let targets = self.targets();
        let has_ended = targets.gone.iter().all(|gone| gone.end_ms < now_ms);
        self.job.borrow().is_none() && targets.active.is_empty() && has_ended
    }
}

impl TargetList {
    fn current(&self) -> Arc<PoolTargets> {
        Arc::clone(&self.0.lock())
    }

    /// Follows the job and its discovery for as long as the pool is there.
    async fn run(&self, shared: &Shared, mut jobs: watch::Receiver<Option<Arc<ScrapeJob>>>) {
        // The last watch is kept until the next one is there: jobs with equal settings go on with the same provider.
        let mut last: Option<GroupWatch> = None;
        loop {
            let settings = jobs.borrow_and_update().clone();
            let Some(settings) = settings else {
                drop(last.take());
                self.update(shared, None, &Arc::default()).await;
                if jobs.changed().await.is_err() {
                    return;
                }
                continue;
            };
            let groups = shared.discovery.watch(&settings.name, &settings.targets);
            drop(last.replace(groups.clone()));
            let settings = Arc::new(settings.with_features(shared.features));
            let job = Arc::new(ActiveJob::new(settings, &shared.context));
            tokio::select! {
                () = self.follow(shared, &job, groups) => {}
                changed = jobs.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Takes up what discovery finds, until the job changes.
    async fn follow(&self, shared: &Shared, job: &Arc<ActiveJob>, mut groups: GroupWatch) {
        let first = Arc::clone(&groups.borrow_and_update());
        if first.is_empty() && !self.current().active.is_empty() {
            // A provider that has just begun says nothing about the targets that are there.
            let known = Arc::clone(&self.current().found);
            self.update(shared, Some(job), &known).await;
            _ = tokio::time::timeout(FIRST_ANSWER, groups.changed()).await;
        }
        loop {
            let found = Arc::clone(&groups.borrow_and_update());
            self.update(shared, Some(job), &found).await;
            if groups.changed().await.is_err() {
                // Discovery ends with the process, or has found all that it ever will.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Makes the list of targets anew. What is in neither list is gone; a job without a value has none.
    async fn update(
        &self,
        shared: &Shared,
        job: Option<&Arc<ActiveJob>>,
        groups: &Arc<TargetGroups>,
    ) {
        let (begun, before) = (Instant::now(), self.current());
        let mut next = PoolTargets { job: job.cloned(), ..PoolTargets::default() };
        if let Some(job) = job {
            next.groups = relabel_groups(shared, job, &before, groups).await;
            next.found = Arc::clone(groups);
            next.collect();
            if job.check_limit(next.active.len()) {
                shared.metrics.count_over_limit();
            }
        }
        self.replace(shared, &before, next);
        if let Some(job) = job {
            shared.metrics.observe_sync(&job.settings.name, begun.elapsed());
        }
    }

    /// Puts the new list in the place of the old one, at one instant for all targets.
    fn replace(&self, shared: &Shared, before: &PoolTargets, mut next: PoolTargets) {
        let now_ms = shared.context.clock.now_ms();
        let is_in = |targets: &PoolTargets, id, target| {
            targets.active.get(id).is_some_and(|it| Arc::ptr_eq(&it.target, target))
        };
        let mut leaving: HashMap<&str, Vec<&Gone>> = HashMap::new();
        let gone_before = before.gone.iter().filter(|gone| gone.end_ms >= now_ms);
        let left = before.active.iter().filter(|(id, it)| !is_in(&next, id, &it.target));
        let left: Vec<Gone> = left.map(|(_, it)| Gone::new(&it.target, now_ms)).collect();
        // The last ones are found first: who has just left is more like his successor than who left before.
        for gone in gone_before.chain(&left) {
            leaving.entry(gone.target.key()).or_default().push(gone);
        }
        for Gone { target, .. } in &left {
            target.end(now_ms);
        }
        for (id, ActiveTarget { target, .. }) in &next.active {
            if is_in(before, id, target) {
                continue;
            }
            if let Some(gone) = leaving.get_mut(target.key()).and_then(Vec::pop) {
                target.follow(&gone.target);
            }
            let (at_ms, target) = (target.grid.next_after(now_ms), Arc::clone(target));
            shared.instants.push(Due { at_ms, target, what: Action::Scrape });
        }
        next.gone = leaving.into_values().flatten().cloned().collect();
        for Gone { target, end_ms } in left.iter().filter(|gone| !gone.target.has_successor()) {
            let what = Action::End { at_ms: target.grid.next_after(now_ms) };
            shared.instants.push(Due { at_ms: *end_ms, target: Arc::clone(target), what });
        }
        *self.0.lock() = Arc::new(next);
    }
}

impl PoolTargets {
    /// Lists the targets of all groups, equal ones once.
    fn collect(&mut self) {
        for relabeled in &self.groups {
            for (index, outcome) in relabeled.outcomes.iter().enumerate() {
                let Outcome::Target(id, target) = outcome else { continue };
                self.active.entry(*id).or_insert_with(|| ActiveTarget {
                    target: Arc::clone(target),
                    group: Arc::clone(&relabeled.group),
                    index,
                });
            }
        }
    }

    /// How many targets rules have dropped.
    pub(super) fn dropped_count(&self) -> usize {
        let found: usize = self.found.iter().map(|group| group.targets.len()).sum();
        found - self.groups.iter().map(|group| group.kept_count).sum::<usize>()
    }

    /// Why a target that relabeling has kept is not scraped, if there is one.
    pub(super) fn invalid_target(&self) -> Option<String> {
        self.groups.iter().find_map(|it| {
            Some(format!("invalid target in {}: {}", it.group.source, it.error.as_ref()?))
        })
    }

    /// The group and index of each dropped target that `keep_dropped_targets` allows, by source, from `source` on.
    pub(super) fn dropped_from(&self, source: &str) -> impl Iterator<Item = (&TargetGroup, usize)> {
        let limit = self.job.as_ref().map_or(0, |job| job.settings.dropped_targets_max);
        let mut room = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let mut relabeled = self.groups.iter().peekable();
        let mut groups: Vec<(&TargetGroup, &[Outcome], usize)> = Vec::new();
        for group in self.found.iter() {
            let known = relabeled.next_if(|it| Arc::ptr_eq(&it.group, group));
            let listed = (group.targets.len() - known.map_or(0, |it| it.kept_count)).min(room);
            room -= listed;
            if listed > 0 && group.source.as_str() >= source {
                let outcomes = known.map(|it| it.outcomes.as_slice()).unwrap_or_default();
                groups.push((&**group, outcomes, listed));
            }
        }
        groups.sort_by(|(a, ..), (b, ..)| a.source.cmp(&b.source));
        groups.into_iter().flat_map(|(group, outcomes, listed)| {
            let is_dropped =
                move |index: &usize| outcomes.get(*index).is_none_or(Outcome::is_dropped);
            (0..group.targets.len())
                .filter(is_dropped)
                .take(listed)
                .map(move |index| (group, index))
        })
    }

    /// The labels of a target of `group` before relabeling.
    pub(super) fn discovered_labels(&self, group: &TargetGroup, index: usize) -> LabelMap {
        let target = self.job.as_ref().zip(group.targets.get(index));
        target.map(|(job, own)| discovered_labels(&job.settings, group, own)).unwrap_or_default()
    }
}

impl ActiveTarget {
    /// The target's labels before relabeling, by today's configuration.
    pub(super) fn discovered_labels(&self) -> LabelMap {
        let own = self.group.targets.get(self.index);
        own.map(|own| discovered_labels(&self.target.job.settings, &self.group, own))
            .unwrap_or_default()
    }
}

impl Outcome {
    const fn is_dropped(&self) -> bool {
        matches!(self, Self::Dropped)
    }
}

impl Gone {
    /// Prometheus waits for the next two instants and a tenth of the interval: by then a target that has come back was
    /// scraped.
    fn new(target: &Arc<Target>, now_ms: TimestampMs) -> Self {
        let interval_ms = target.grid.interval_ms();
        let end_ms = target.grid.next_after(now_ms) + interval_ms + interval_ms / 10;
        Self { target: Arc::clone(target), end_ms }
    }
}

/// Relabels the groups that have changed. Returns those with a target that is not dropped.
async fn relabel_groups(
    shared: &Shared,
    job: &Arc<ActiveJob>,
    before: &PoolTargets,
    groups: &TargetGroups,
) -> Vec<Arc<RelabeledGroup>> {
    let is_same_job = before.job.as_ref().is_some_and(|it| Arc::ptr_eq(it, job));
    let known = before.groups.iter().filter(|_| is_same_job);
    let known: BTreeMap<usize, _> = known.map(|it| (address(&it.group), Arc::clone(it))).collect();
    let mut seen: Vec<usize> = before.found.iter().filter(|_| is_same_job).map(address).collect();
    seen.sort_unstable();
    // Equal targets are one, in whichever groups they are.
    let targets = before.active.iter().filter(|_| is_same_job);
    let mut targets: HashMap<TargetId, Arc<Target>> =
        targets.map(|(id, it)| (*id, Arc::clone(&it.target))).collect();
    let (mut relabeled, mut since_turn) = (Vec::new(), 0);
    for group in groups {
        if seen.binary_search(&address(group)).is_ok() {
            relabeled.extend(known.get(&address(group)).cloned());
            continue;
        }
        let (mut outcomes, mut error) = (Vec::with_capacity(group.targets.len()), None);
        for target in &group.targets {
            let made = outcome(shared, job, &mut targets, group, target);
            error = error.or_else(|| made.as_ref().err().cloned());
            outcomes.push(made.unwrap_or(Outcome::Invalid));
            since_turn += 1;
            if since_turn % TARGETS_A_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
        let kept_count = outcomes.iter().filter(|it| !it.is_dropped()).count();
        if kept_count > 0 {
            let group = Arc::clone(group);
            relabeled.push(Arc::new(RelabeledGroup { group, outcomes, kept_count, error }));
        }
    }
    relabeled
}

/// Identifies a group while it is referenced. Discovery replaces a group when it changes.
fn address(group: &Arc<TargetGroup>) -> usize {
    Arc::as_ptr(group).addr()
}

fn outcome(
    shared: &Shared,
    job: &Arc<ActiveJob>,
    targets: &mut HashMap<TargetId, Arc<Target>>,
    group: &TargetGroup,
    target: &LabelMap,
) -> Result<Outcome, String> {
    if job.selection.drops(group, target) {
        return Ok(Outcome::Dropped);
    }
    let labels = discovered_labels(&job.settings, group, target);
    let made = target_labels(&job.settings, labels).and_then(|found| {
        let Some(found) = found else { return Ok(Outcome::Dropped) };
        let id = target_id(&found.labels);
        if let Some(known) = targets.get(&id) {
            return Ok(Outcome::Target(id, Arc::clone(known)));
        }
        let tenant = shared.tenant(tenant(&found.labels)?);
        let target = Arc::new(Target::new(job, found, tenant, shared.cluster));
        targets.insert(id, Arc::clone(&target));
        Ok(Outcome::Target(id, target))
    });
    made.inspect_err(|error| {
        let (job, source) = (&job.settings.name, &group.source);
        tracing::warn!(job, source, error = error.as_str(), "a target cannot be scraped");
        shared.metrics.count_invalid(job);
    })
}
