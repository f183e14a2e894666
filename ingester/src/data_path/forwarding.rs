//! Forwards what this node's partitions have committed to other storages, as `remote_write` says.
//!
//! ```text
//!  log of each partition that is led here ─► shared logs ─► a reader for each storage ─► `forward` ─► requests
//!        ▲                                                                                   │ answers
//!        └──── `forwarded`: how far each storage has got ◄──── progress ◄────────────────────┘
//! ```
//!
//! - A partition has one leader, which sends its queued samples before it transfers leadership, splits the partition or stops.
//!   After a failure, the next [`tenure`] repeats the last seconds.
//! - A storage that is new gets what is stored from then on. One that the configuration does not name any more is forgotten
//!   after a while; until then, another node may still have it.
//! - A storage that is slow or away keeps nothing else from going on. The partitions keep what it lacks, up to a limit
//!   (`--storage.remote.log-bytes-max`).
//! - A cluster that is older than this does not begin by itself ([`ClusterFeature`]).

mod families;
mod known_series;
mod log_reader;
pub(crate) mod progress;
mod shared_logs;
mod tenure;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::jitter;
use chassis::problems::{ProblemHandle, ProblemKind};
use forward::{
    ForwardMetrics, ForwardParts, ForwardSettings, RemoteStorage, RemoteStorageSettings,
};
use futures::future::join_all;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{error, info};

use crate::data_path::node_service::NodeService;
use crate::meta::scrapers::ClusterFeature;
use crate::partitions::{LocalPartition, LocalPartitions};
use crate::status::NodeStatus;
use families::IngesterFamilies;
use log_reader::LogReader;
use progress::{ForwardingProgress, StorageProgress};
use shared_logs::SharedLogs;

/// The interval between two commits of progress. A failure of the leader repeats what was sent since the last one.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// The same on a node without storages.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Forwards until it is ended or dropped.
#[derive(Debug)]
pub(crate) struct ForwardingTask {
    stop: DropGuard,
    task: JoinHandle<()>,
}

/// Starts and ends the storages of a node.
struct Forwarding {
    partitions: LocalPartitions,
    status: NodeStatus,
    /// What all partitions together keep for storages that lag.
    log_bytes: u64,
    progress: ForwardingProgress,
    parts: ForwardParts,
    logs: SharedLogs,
    /// Counts what storages have missed.
    skipped: Counter,
    settings: watch::Receiver<Arc<ForwardSettings>>,
    running: Vec<RunningStorage>,
    /// Set while a configured storage could not be started.
    unstarted: ProblemHandle,
}

/// A storage, and what reads for it.
struct RunningStorage {
    progress: Arc<StorageProgress>,
    reader: CancellationToken,
}

/// Forwards what this node's partitions store as `settings` say, also when these change.
pub(crate) fn start(
    service: &Arc<NodeService>,
    progress: ForwardingProgress,
    settings: watch::Receiver<Arc<ForwardSettings>>,
) -> ForwardingTask {
    let (node, context) = (&service.node, &service.node.context);
    let skipped = Counter::default();
    let metrics = {
        let mut registry = context.metrics.lock();
        registry.sub_registry_with_prefix("varve_remote_storage").register(
            "skipped_entries",
            "Log entries that were not forwarded because the remote storage lagged for too long",
            skipped.clone(),
        );
        ForwardMetrics::register(&mut registry)
    };
    let parts = ForwardParts {
        cluster: node.cluster_id().to_string(),
        families: Arc::new(IngesterFamilies(Arc::downgrade(service))),
        metrics,
        context: context.clone(),
    };
    let forwarding = Forwarding {
        partitions: node.partitions.clone(),
        status: node.status.clone(),
        log_bytes: node.config.forward_log_bytes,
        progress,
        parts,
        logs: SharedLogs::default(),
        skipped,
        settings,
        running: Vec::new(),
        unstarted: context.problems.handle(ProblemKind::ForwardingDropsSamples),
    };
    let stop = context.tasks.stop_token();
    let task = context.tasks.spawn("forwarding", forwarding.run(stop.clone()));
    ForwardingTask { stop: stop.drop_guard(), task }
}

impl ForwardingTask {
    /// Ends all storages, and records in the partitions how far they have got.
    pub(crate) async fn end(self) {
        drop(self.stop);
        self.task.await.ok();
    }
}

impl RunningStorage {
    /// Sends the queued samples of the partitions in `led` if that is quick, and stops.
    async fn end(&self, led: &[LocalPartition]) {
        join_all(led.iter().map(|local| self.progress.drain(local))).await;
        self.reader.cancel();
        self.progress.remote.stop().await;
    }
}

impl Forwarding {
    async fn run(mut self, stop: CancellationToken) {
        let mut has_changed = true;
        loop {
            if has_changed {
                let settings = Arc::clone(&self.settings.borrow_and_update());
                self.follow(&settings).await;
            }
            self.look().await;
            let interval = if self.running.is_empty() { IDLE_INTERVAL } else { COMMIT_INTERVAL };
            has_changed = tokio::select! {
                changed = self.settings.changed() => match changed {
                    Ok(()) => true,
                    // Nobody can change them any more.
                    Err(_) => break,
                },
                () = jitter::sleep(interval) => false,
                () = stop.cancelled() => break,
            };
        }
        self.end(|_| true).await;
        self.commit().await;
    }

    /// Ends the storages that have changed or are gone, and starts those that are new.
    async fn follow(&mut self, settings: &ForwardSettings) {
        let is_wanted = |storage: &RemoteStorageSettings| {
            settings.storages.iter().any(|wanted| wanted.is_same(storage))
        };
        self.end(|storage| !is_wanted(storage)).await;
        // Whoever comes after them goes on from there.
        self.commit().await;
        self.running.retain(|running| is_wanted(running.progress.remote.settings()));
        self.unstarted.clear();
        for wanted in &settings.storages {
            let is_running = |it: &RunningStorage| it.progress.remote.settings().is_same(wanted);
            if !self.running.iter().any(is_running) {
                self.start(wanted);
            }
        }
        let storages = self.running.iter().map(|running| Arc::clone(&running.progress));
        self.progress.set_storages(storages.collect());
    }

    fn start(&mut self, settings: &Arc<RemoteStorageSettings>) {
        let storage = &settings.name;
        let remote = match RemoteStorage::start(settings, &self.parts) {
            Ok(remote) => remote,
            Err(error) => {
                error!(storage, %error, "cannot forward samples to remote storage");
                self.unstarted.report(Some(format!(
                    "no samples are forwarded to the remote storage {storage}: {error}; correct its remote_write section, \
                     and reload the configuration"
                )));
                return;
            }
        };
        info!(storage, "forwarding samples to remote storage");
        let tasks = &self.parts.context.tasks;
        let (progress, stop) = (Arc::new(StorageProgress::new(remote)), tasks.stop_token());
        let reader = LogReader {
            partitions: self.partitions.clone(),
            status: self.status.clone(),
            storage: Arc::clone(&progress),
            logs: self.logs.clone(),
            skipped: self.skipped.clone(),
            cursors: BTreeMap::new(),
        };
        self.running.push(RunningStorage { progress, reader: stop.clone() });
        tasks.spawn("forward-log", async move {
            tokio::select! {
                () = reader.run() => {}
                () = stop.cancelled() => {}
            }
        });
    }

    /// Ends the storages of which `is_gone` says so.
    async fn end(&self, is_gone: impl Fn(&RemoteStorageSettings) -> bool) {
        let gone = self.running.iter().filter(|it| is_gone(it.progress.remote.settings()));
        let led = self.partitions.led();
        join_all(gone.map(|running| running.end(&led))).await;
    }

    /// Has the partitions know how far the storages have got, and keep what these lack.
    async fn look(&self) {
        let partitions = self.partitions.all();
        let share = self.log_bytes / partitions.len().max(1) as u64;
        for local in &partitions {
            local.group.machine().limit_kept_bytes(share);
        }
        let is_enabled = match self.running.is_empty() {
            true => None,
            false => Some(self.enable().await),
        };
        self.progress.set_enabled(is_enabled);
        self.commit().await;
    }

    /// Commits the progress of all partitions that this node leads.
    async fn commit(&self) {
        let partitions = self.partitions.all();
        join_all(partitions.iter().map(|local| self.progress.commit(local))).await;
    }

    /// Has the cluster forward if it was founded to do so. Otherwise returns the reason, which the cluster's status shows.
    async fn enable(&self) -> Result<(), String> {
        if self.status.meta.group.machine().with_table(|table| table.archive.is_drill) {
            // Its samples would reach the storages of the original cluster.
            let reason =
                "this cluster was restored as a drill; `varve cluster end-drill` ends that";
            return Err(reason.to_owned());
        }
        self.status.begin_feature(ClusterFeature::Forwarding).await.map_err(|it| it.to_string())
    }
}

#[cfg(test)]
mod tests;
