//! Drives deletes ([`model::deletes`]) through their states, on the leader of the meta group.
//!
//! ```text
//!  HTTP ─► rpc ─► requests ─┐                 ┌─► leaders copy the list into their logs, and purge
//!                           ├─► meta table ───┤
//!           task ─► steps ──┘                 └─► the archive gets the list, and compactors purge
//!                     ▲── evidence: what partitions have applied, what compactors have recorded
//! ```
//!
//! All progress is in the table, the partitions' logs and the archive. What this process remembers only saves time, so a
//! crash or a new leader only delays a delete.

mod evidence;
mod metrics;
mod requests;
pub(crate) mod rpc;
mod steps;
mod undo_window;
mod usage;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::deletes::ArchiveDeletes;
use archive::store::ArchiveStore;
use chassis::problems::{ProblemHandle, ProblemKind};
use chassis::{Tasks, Ticker};
use cluster::ArchiveLocation;
use model::deletes::DeleteList;
use model::failure::FailureCause;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use self::metrics::DeleteMetrics;
use self::steps::{DeleteCluster, Driver};
use crate::data_path::node_service::NodeService;
use crate::local_node::LocalNode;

/// Between two checks for work, which read only memory.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two passes grows with the time since the list has changed, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Between two checks that the archive still has the list. It may have been replaced by an older copy.
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(60);

/// What the task and the requests of one node share.
#[derive(Debug)]
pub(crate) struct DeleteControl {
    pub(crate) node: Arc<LocalNode>,
    /// Reaches the records, which have the usage of tenants.
    service: Arc<NodeService>,
    /// The store that this node may write to.
    archive: Mutex<Option<(ArchiveLocation, ArchiveDeletes)>>,
    /// Whether the list of that store has yet to be compared with the table's.
    has_new_archive: AtomicBool,
    /// The version of that store's list when it was opened.
    archive_version: AtomicU64,
    driver: Driver,
    held: ProblemHandle,
    /// The result of the last pass.
    waiting_for: Mutex<BTreeMap<u64, String>>,
}

impl DeleteControl {
    pub(crate) fn new(service: &Arc<NodeService>) -> Self {
        Self {
            node: Arc::clone(&service.node),
            service: Arc::clone(service),
            archive: Mutex::default(),
            has_new_archive: AtomicBool::default(),
            archive_version: AtomicU64::default(),
            driver: Driver::default(),
            held: service.node.context.problems.handle(ProblemKind::DeleteHeld).logged(),
            waiting_for: Mutex::default(),
        }
    }

    /// Uses `store`, to which the current list has been published.
    pub(crate) async fn open_archive(
        &self,
        location: &ArchiveLocation,
        store: &ArchiveStore,
    ) -> Result<(), Failure> {
        let stored = Box::pin(ArchiveDeletes::new(store.clone()).newest()).await?;
        self.archive_version.store(stored.version, Ordering::Relaxed);
        self.node.first_archive_deletes.get_or_init(|| stored.version);
        *self.archive.lock() = Some((location.clone(), ArchiveDeletes::new(store.clone())));
        self.has_new_archive.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// This node may no longer write to the archive.
    pub(crate) fn close_archive(&self) {
        *self.archive.lock() = None;
        self.archive_version.store(0, Ordering::Relaxed);
    }

    /// Whether a partition with `list` has to keep its samples for now. Merges would drop those in the ranges of the deletes
    /// that it has missed, although they may have been written later.
    pub(crate) fn is_behind_archive(&self, list: &DeleteList) -> bool {
        list.version < self.archive_version.load(Ordering::Relaxed)
    }
}

/// Starts the task.
pub(crate) fn start(control: &Arc<DeleteControl>, tasks: &Tasks) {
    let weak = Arc::downgrade(control);
    let metrics = DeleteMetrics::register(&mut control.node.context.metrics.lock());
    let driving = run(weak, control.node.meta.group.machine().epoch(), metrics, tasks.ticker());
    tasks.spawn_until_stopping("drive-deletes", driving);
}

async fn run(
    control: Weak<DeleteControl>,
    mut epoch: watch::Receiver<u64>,
    metrics: DeleteMetrics,
    ticker: Ticker,
) {
    let (mut version, mut busy_since, mut next_pass) = (0, Instant::now(), Instant::now());
    let mut republished = Instant::now();
    loop {
        tokio::select! {
            biased;
            Ok(()) = epoch.changed() => {}
            () = ticker.next(POLL_INTERVAL) => {}
        }
        let Some(control) = control.upgrade() else { return };
        let (group, now) = (&control.node.meta.group, Instant::now());
        let (list, leads) = (group.machine().deletes(), group.leads());
        let erase_delay = control.node.config.delete_erase_delay;
        metrics.set(
            if leads { list.deletes.as_slice() } else { &[] },
            control.now_ms(),
            erase_delay,
        );
        control.held.report(held_problem(&list).filter(|_| leads));
        if leads && list.version > 0 && now >= republished + REPUBLISH_INTERVAL {
            republished = now;
            // The hand-over reports a store that fails.
            Box::pin(evidence::republish(&control)).await.ok();
        }
        let is_busy = leads && has_work(&control);
        if !is_busy || version != list.version {
            (version, busy_since, next_pass) = (list.version, now, now);
            control.waiting_for.lock().clear();
        }
        if is_busy && now >= next_pass {
            pass(&control).await;
            next_pass = Instant::now() + (busy_since.elapsed() / 8).min(PAUSE_MAX);
        }
    }
}

/// The message of [`ProblemKind::DeleteHeld`].
fn held_problem(list: &DeleteList) -> Option<String> {
    let mut held = list.deletes.iter().filter(|it| it.is_held());
    let (first, count) = (held.next()?, held.count() + 1);
    Some(format!(
        "delete {} of tenant {} is held ({count} in total): the cluster was started from older data, so the delete \
         may hide samples that were written after it; run `varve delete purge` or `varve delete undo`",
        first.id, first.tenant
    ))
}

fn has_work(control: &DeleteControl) -> bool {
    let list = control.node.meta.group.machine().deletes();
    // After `varve cluster recover`, the surviving table can be older than the surviving partitions.
    let is_behind = || {
        control
            .node
            .partitions
            .all()
            .iter()
            .any(|it| it.group.machine().deletes().version > list.version)
    };
    control.has_new_archive.load(Ordering::Relaxed)
        || control.driver.has_work(&list, control.now_ms())
        || is_behind()
}

async fn pass(control: &DeleteControl) {
    let had_new_archive = control.has_new_archive.swap(false, Ordering::Relaxed);
    let waiting_for = control.driver.pass(control).await.unwrap_or_else(|failure| {
        control.has_new_archive.fetch_or(had_new_archive, Ordering::Relaxed);
        let list = control.node.meta.group.machine().deletes();
        let unfinished = list.deletes.iter().filter(|delete| !delete.state.is_final());
        unfinished.map(|delete| (delete.id, failure.to_string())).collect()
    });
    *control.waiting_for.lock() = waiting_for;
}

/// A failure after which the request is retried.
fn unavailable(reason: impl Into<String>) -> Failure {
    Failure::new(FailureKind::Unavailable, FailureCause::DeleteUnavailable.id(), reason.into())
}

#[cfg(test)]
mod tests;
