//! The compactor of a node: looks for merges, and makes them.

use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;

use archive::merges::MergePlan;
use archive::shared_ranges::RANGE_WORK;
use archive::store::{ArchiveStore, IDLE_PAUSE_MAX};
use chassis::problems::{ProblemKind, Problems};
use chassis::{Backoff, Context, jitter};
use model::failure::FailureCause;
use model::{Clock, Day, Failure, FailureKind};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

use crate::archive::Archive;
use crate::backlog::Backlog;
use crate::history::History;
use crate::import::{IMPORT_PAUSE, ImportQueue, ImportService};
use crate::merge::Merger;
use crate::metrics::CompactorMetrics;
use crate::progress::{MergeProgress, Progress};
use crate::purge::Purges;
use crate::resources::MergeResources;
use crate::restore::Inherited;
use crate::retention::{Config, StoredRetention};
use crate::store_failure::StoreFailure;
use crate::upkeep::schedule::Schedule;
use crate::workers::Workers;

/// The pause between two looks at the archive when there is nothing to do, or its store is away.
const PAUSE: Duration = Duration::from_secs(10);

/// The idle pauses after an import or a purge, whose next step may come from another process.
const SHORT_PAUSES: Backoff = Backoff::new(IMPORT_PAUSE, PAUSE).with_factor(1.25);

/// Merges closed samples into the archive. Any number of nodes may do so.
#[derive(Debug, Clone)]
pub struct Compactor {
    config: Config,
    stored: Option<StoredRetention>,
    context: Context,
    progress: Progress,
    /// The archive that it works on. `None` while it rests.
    store: watch::Sender<Option<ArchiveStore>>,
    started: Arc<Once>,
    /// Notified when this process has queued an imported day.
    queued: Arc<Notify>,
}

/// Looks at the archive again and again.
#[derive(Debug)]
pub(crate) struct Looker {
    resources: MergeResources,
    history: History,
    backlog: Backlog,
    /// The newest merge of an older version that was checked for gaps.
    checked: u64,
    idle_pauses: Backoff,
    /// Whether the last look found a merge that had not ended.
    has_open_merge: bool,
    /// As [`Purges::postponed`].
    postponed: BTreeMap<u64, Instant>,
}

/// What a node does for whichever archive its cluster has.
#[derive(Debug)]
struct ArchiveWork {
    config: Config,
    stored: Option<StoredRetention>,
    problems: Problems,
    clock: Arc<dyn Clock>,
    metrics: CompactorMetrics,
    progress: Progress,
    workers: Workers,
    queued: Arc<Notify>,
}

impl Compactor {
    /// A compactor without an archive. It has no thread and no metrics until it gets one.
    #[must_use]
    pub fn new(config: Config, context: &Context) -> Self {
        let progress = Progress::new(Arc::clone(&context.clock));
        let (store, started) = (watch::Sender::new(None), Arc::new(Once::new()));
        Self {
            config,
            stored: None,
            context: context.clone(),
            progress,
            store,
            started,
            queued: Arc::default(),
        }
    }

    /// The same, but it deletes by the archive's stored retention. Only the distributions of its own config apply then.
    #[must_use]
    pub fn with_stored_retention(self, stored: StoredRetention) -> Self {
        Self { stored: Some(stored), ..self }
    }

    /// The same, but it starts at once when `imports` has queued a day.
    #[must_use]
    pub fn with_imports(self, imports: &ImportService) -> Self {
        Self { queued: imports.queued(), ..self }
    }

    /// Works on the archive in `store`, which is this cluster's, from now on; without one it is idle.
    pub fn set_store(&self, store: Option<ArchiveStore>) {
        let has_store = store.is_some();
        self.store.send_replace(store);
        if has_store {
            self.started.call_once(|| self.start());
        }
    }

    /// Registers the metrics and starts the thread, which ends with the context's tasks.
    fn start(&self) {
        let (config, context) = (self.config.clone(), &self.context);
        let metrics = CompactorMetrics::default();
        metrics.register(&mut context.metrics.lock());
        let (clock, progress) = (Arc::clone(&context.clock), self.progress.clone());
        let (stored, problems) = (self.stored.clone(), context.problems.clone());
        let (workers, queued) = (Workers::new(context), Arc::clone(&self.queued));
        let work =
            ArchiveWork { config, stored, problems, clock, metrics, progress, workers, queued };
        let stores = self.store.subscribe();
        let stopping = context.tasks.stopping();
        // Merging computes for hours, so it has a thread of its own: queries and writes keep all of theirs.
        let spawned = context.tasks.spawn_on_thread("compactor", move || async move {
            tokio::select! {
                biased;
                () = stopping => {}
                () = work.follow(stores) => {}
            }
        });
        if let Err(error) = spawned {
            error!(%error, "failed to start the compactor thread, so this node cannot archive; raise the thread limit \
                and restart");
        }
    }

    /// Works on the archive in `store` for as long as somebody polls this; for simulations, which have one thread.
    pub async fn run_in_place(config: Config, clock: Arc<dyn Clock>, store: ArchiveStore) {
        let resources = MergeResources::new(Archive::new(store, clock));
        work(config, None, Problems::default(), resources, &Notify::new()).await;
    }

    /// What this node merges at the moment.
    #[must_use]
    pub fn progress(&self) -> Option<MergeProgress> {
        self.progress.now()
    }

    /// Makes the next merge here and now, if there is one to be made; for tests and benches, which need no thread.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn merge_next(store: ArchiveStore, clock: Arc<dyn Clock>) -> Result<bool, Failure> {
        let resources = MergeResources::new(Archive::new(store, clock));
        Looker::new(resources).look().await
    }

    /// Has a day merged once more, for tenants whose part of it was set aside. Returns the number of the merge, which any
    /// compactor makes.
    ///
    /// # Errors
    /// When another merge is under way, or the store does not answer.
    pub async fn retry(
        store: ArchiveStore,
        clock: Arc<dyn Clock>,
        day: Day,
    ) -> Result<u64, Failure> {
        let archive = Archive::new(store, clock);
        let mut history = History::default();
        history.follow(&archive.merges).await?;
        let number = history.next_number();
        let plan = match history.plan(&archive.inbox.list().await?, Some(day)) {
            Some(plan) => Some(
                Inherited { archive: &archive, history: &history }.with_kept_copies(plan).await?,
            ),
            None => None,
        };
        if let Some(plan) = plan
            && archive.merges.open(number).await?.is_none()
            && archive.merges.begin(plan.clone()).await? == plan
        {
            return Ok(number);
        }
        let text =
            format!("merge {number} of the archive is in progress; retry when it has finished");
        Err(Failure::new(FailureKind::Unavailable, "err-varve-archive-conflict", text))
    }
}

impl ArchiveWork {
    /// Works on the newest of `stores`. What was begun on another one is broken off, as by a crash.
    async fn follow(&self, mut stores: watch::Receiver<Option<ArchiveStore>>) {
        loop {
            let store = stores.borrow_and_update().clone();
            let changed = async {
                if stores.changed().await.is_err() {
                    // Nobody is left who could say so.
                    std::future::pending::<()>().await;
                }
            };
            tokio::select! {
                () = changed => {}
                () = self.run(store) => {}
            }
        }
    }

    async fn run(&self, store: Option<ArchiveStore>) {
        // That was about another store.
        self.problems.set(ProblemKind::RetentionStuck, None);
        let Some(store) = store else { return std::future::pending().await };
        let archive = Archive::new(store, Arc::clone(&self.clock));
        let (metrics, progress) = (self.metrics.clone(), self.progress.clone());
        let resources = MergeResources {
            metrics,
            progress,
            workers: self.workers.clone(),
            ..MergeResources::new(archive)
        };
        work(
            self.config.clone(),
            self.stored.clone(),
            self.problems.clone(),
            resources,
            &self.queued,
        )
        .await;
    }
}

/// Merges, and deletes what nobody needs. It never ends.
async fn work(
    config: Config,
    stored: Option<StoredRetention>,
    problems: Problems,
    resources: MergeResources,
    queued: &Notify,
) {
    let distributions = config.retention.distributions.clone();
    let retention = config.retention.clone();
    let resources =
        MergeResources { distributions, retention, stored: stored.clone(), ..resources };
    let (archive, metrics) = (resources.archive.clone(), resources.metrics.clone());
    let store_failure = StoreFailure::new(problems.clone());
    let upkeep = Schedule::new(config, stored, archive, metrics, problems);
    tokio::select! {
        biased;
        () = Looker::new(resources).run(store_failure, queued) => {}
        () = Box::pin(upkeep.run()) => {}
    }
}

impl Looker {
    pub(crate) fn new(resources: MergeResources) -> Self {
        Self {
            resources,
            history: History::default(),
            backlog: Backlog::default(),
            checked: 0,
            idle_pauses: Backoff::new(PAUSE, PAUSE),
            has_open_merge: false,
            postponed: BTreeMap::new(),
        }
    }

    async fn run(mut self, mut store_failure: StoreFailure, queued: &Notify) {
        let mut is_waiting = false;
        loop {
            let began = Instant::now();
            let looked = store_failure.watch(Box::pin(self.look())).await;
            if let Err(failure) = &looked
                && !failure.is(FailureCause::ArchiveConflict)
                && !std::mem::replace(&mut is_waiting, true)
            {
                warn!(error = %failure, "compaction is paused until this error is resolved");
            }
            if looked.is_ok() && std::mem::take(&mut is_waiting) {
                info!("the archive is available again");
            }
            self.resources.metrics.waiting.set(i64::from(is_waiting));
            if !matches!(looked, Ok(true)) {
                let idle_pause = self.idle_pauses.next_delay();
                let pause = jitter::sleep(if is_waiting { PAUSE } else { idle_pause });
                // A claim that expires and a purge that becomes due change nothing in the store.
                let is_done = looked.is_ok() && !self.has_open_merge && self.postponed.is_empty();
                // A long look may have missed a change, although the store is idle again.
                let is_idle = is_done && self.resources.archive.store.is_idle_since(began);
                let longest = if is_idle { IDLE_PAUSE_MAX } else { Duration::ZERO };
                tokio::select! {
                    biased;
                    () = queued.notified() => {}
                    () = self.resources.archive.store.pause(pause, longest) => {}
                }
            }
        }
    }

    /// Records what the archive has lost before an upgrade. The next merge would hide that.
    async fn record_older_gaps(&mut self) -> Result<(), Failure> {
        let Archive { merges, gaps, .. } = &self.resources.archive;
        let newest = self.history.newest();
        let Some(newest) = newest.filter(|it| it.lacks_tables() && it.number != self.checked)
        else {
            return Ok(());
        };
        match Box::pin(gaps.record_older(newest)).await {
            // The gaps are recorded, and the merge that is under way makes them known.
            Err(failure) if failure.is(FailureCause::ArchiveConflict) => {}
            Err(failure) if failure.is_retryable() => return Err(failure),
            Err(error) => {
                warn!(%error, "the merges of an older version cannot be checked for gaps");
            }
            Ok(()) => {}
        }
        self.checked = newest.number;
        Ok(self.history.follow(merges).await?)
    }

    /// Deletes the merged shipments of a day at once if the archive is in the data directory, where no other compactor reads
    /// them.
    async fn delete_local_shipments(&self, day: Day) -> Result<(), Failure> {
        let Archive { store, inbox, .. } = &self.resources.archive;
        if store.is_shared() || self.history.set_aside().iter().any(|(_, kept)| *kept == day) {
            return Ok(());
        }
        for object in inbox.list_day(day).await? {
            if self.history.merge_of(&object).is_some() {
                inbox.delete(&object).await?;
            }
        }
        Ok(())
    }

    const fn inherited(&self) -> Inherited<'_> {
        Inherited { archive: &self.resources.archive, history: &self.history }
    }

    const fn purges(&mut self) -> Purges<'_> {
        Purges {
            archive: &self.resources.archive,
            history: &self.history,
            postponed: &mut self.postponed,
        }
    }

    /// Shipments come first, then purges, then imported days, then days without rollups.
    async fn next_plan(&mut self) -> Result<Option<MergePlan>, Failure> {
        let mut objects = self.resources.archive.inbox.list().await?;
        self.history.retain(&objects);
        let mut plan = self.history.plan(&objects, None);
        while let Some(day) = plan.as_ref().map(|plan| plan.day) {
            match Box::pin(self.purges().holds(day)).await {
                Ok(false) => break,
                Err(failure) if failure.is_retryable() => return Err(failure),
                Ok(true) | Err(_) => objects.retain(|object| object.shipment.day != day),
            }
            plan = self.history.plan(&objects, None);
        }
        // This also reports the previous import as done, which must not wait for a long merge.
        let imports = ImportQueue { resources: &self.resources, history: &self.history };
        let import = Box::pin(imports.next()).await;
        if plan.is_none() {
            if let Some(purge) = Box::pin(self.purges().next()).await? {
                return Ok(Some(purge));
            }
            if let Some(import) = import? {
                return Ok(Some(import));
            }
            let day = self.backlog.next(&self.resources.archive).await?;
            plan = day.and_then(|day| self.history.plan(&objects, Some(day)));
        }
        let Some(plan) = plan else { return Ok(None) };
        self.inherited().with_kept_copies(plan).await.map(Some)
    }

    /// Makes the next merge, if there is one to be made.
    pub(crate) async fn look(&mut self) -> Result<bool, Failure> {
        self.history.follow(&self.resources.archive.merges).await?;
        self.record_older_gaps().await?;
        let Archive { merges, claims, .. } = self.resources.archive.clone();
        let number = self.history.next_number();
        let plan = match merges.open(number).await? {
            Some(plan) => plan,
            None if self.inherited().is_pending() => {
                return Box::pin(self.inherited().advance()).await.map(|()| true);
            }
            None => {
                self.has_open_merge = false;
                let Some(plan) = self.next_plan().await? else { return Ok(false) };
                merges.begin(plan).await?
            }
        };
        self.has_open_merge = true;
        let finished = match (plan.purge, plan.imports.first()) {
            (Some(step), _) => {
                let Some(finished) = Box::pin(self.purges().take(step)).await? else {
                    return Ok(false);
                };
                self.idle_pauses = SHORT_PAUSES;
                finished
            }
            (None, Some(input)) => {
                self.idle_pauses = SHORT_PAUSES;
                let imports = ImportQueue { resources: &self.resources, history: &self.history };
                Box::pin(imports.merge(&plan, input)).await?
            }
            (None, None) => {
                Merger { resources: &self.resources }.merge(&plan, &self.history).await?
            }
        };
        if !plan.takes_samples() {
            self.backlog.note(plan.day);
        }
        self.history.add(finished);
        if let Err(error) = self.delete_local_shipments(plan.day).await {
            debug!(%error, "failed to delete merged shipments; a later clean-up will");
        }
        let set_aside = self.history.set_aside().len();
        self.resources.metrics.set_aside.set(i64::try_from(set_aside).unwrap_or(i64::MAX));
        // Whatever stays is forgotten after the next merge.
        let _ = claims.forget_before("merges", number + 1).await;
        let _ = claims.forget_before(RANGE_WORK, number + 1).await;
        Ok(true)
    }
}
