//! The compactor of a node: starts merges and upkeep on the archive that its cluster has.

use std::sync::{Arc, Once};
use std::time::Duration;

use archive::merges::{AppendError, MergePlan};
use archive::store::ArchiveStore;
use chassis::Context;
use chassis::problems::Problems;
use model::{Clock, Day, Failure};
use tokio::sync::{Notify, watch};
use tracing::error;

use crate::archive::Archive;
use crate::history::History;
use crate::import::ImportService;
use crate::looker::Looker;
use crate::metrics::CompactorMetrics;
use crate::progress::{MergeProgress, Progress};
use crate::resources::MergeResources;
use crate::restore::Inherited;
use crate::retention::{Config, StoredRetention};
use crate::store_failure::StoreFailure;
use crate::upkeep::schedule::Schedule;
use crate::workers::Workers;

/// How long a stopping compactor waits for the store to delete its claims. Otherwise they expire after a minute.
const GIVE_BACK_TIMEOUT: Duration = Duration::from_secs(2);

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
        let (compactor, context) = (self.clone(), &self.context);
        let (metrics, workers) = (CompactorMetrics::default(), Workers::new(context));
        metrics.register(&mut context.metrics.lock());
        // Merging computes for hours, so it has a thread of its own: queries and writes keep all of theirs.
        let spawned = context.tasks.spawn_on_thread("compactor", move || async move {
            compactor.follow(&metrics, &workers).await;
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

    /// The longest-running part that this node merges at the moment.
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
            Some(plan) => {
                let inherited = Inherited { archive: &archive, history: &history };
                Some(MergePlan::Day(inherited.with_kept_copies(plan).await?))
            }
            None => None,
        };
        if let Some(plan) = plan
            && archive.merges.open(number).await?.is_none()
            && archive.merges.begin(plan.clone()).await? == plan
        {
            return Ok(number);
        }
        Err(AppendError::UnderWay(number).into())
    }

    /// Works on the newest store until the process stops. Work on another store is abandoned, as in a crash.
    async fn follow(&self, metrics: &CompactorMetrics, workers: &Workers) {
        let mut stores = self.store.subscribe();
        loop {
            let store = stores.borrow_and_update().clone();
            let archive = store.map(|store| {
                Archive::new(store, Arc::clone(&self.context.clock)).with_workers(workers.clone())
            });
            tokio::select! {
                biased;
                () = self.context.tasks.stopping() => {}
                _ = stores.changed() => continue,
                () = self.run(archive.clone(), metrics.clone()) => continue,
            }
            if let Some(archive) = archive {
                tokio::time::timeout(GIVE_BACK_TIMEOUT, archive.claims.give_back_all()).await.ok();
            }
            return;
        }
    }

    async fn run(&self, archive: Option<Archive>, metrics: CompactorMetrics) {
        let Some(archive) = archive else { return std::future::pending().await };
        let problems = &self.context.problems;
        let progress = self.progress.clone();
        let resources = MergeResources { metrics, progress, ..MergeResources::new(archive) };
        let (config, stored) = (self.config.clone(), self.stored.clone());
        work(config, stored, problems.clone(), resources, &self.queued).await;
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
    let retention = config.retention.clone();
    let resources = MergeResources { retention, stored: stored.clone(), ..resources };
    let (archive, metrics) = (resources.archive.clone(), resources.metrics.clone());
    let store_failure = StoreFailure::new(&problems);
    let upkeep = Schedule::new(config, stored, archive, metrics, &problems);
    tokio::select! {
        biased;
        () = Looker::new(resources).run(store_failure, queued) => {}
        () = Box::pin(upkeep.run()) => {}
    }
}
