//! What a simulated node stands on: a disk that outlives its process, a clock, and a process now and then, with an
//! ingester and a gateway as `node` has them.

mod recovery;
mod retention;
mod web;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::store::ArchiveStore;
use chassis::network::Network;
use chassis::server::Server;
use chassis::{Context, Readiness};
use cluster_archive::ProcessArchive;
use consensus::Storage;
use consensus::repair::delete_orphans;
use consensus::simulation::{MemoryLog, Stalls};
use gateway::Gateway;
use model::storage::memory::MemoryState;
use model::{Clock, Cut, Failure, TimestampMs};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::air::Air;
use super::forgetful::ForgetfulState;
use super::hasty_log::{HastyLog, forget_last_entries};
use super::meter::Meter;
use super::running::Running;
use super::shape::Shape;
use super::store::{RETENTION, compact};
use crate::config::{ClusterConfig, Config};
use crate::control_plane::admin::AdminCommand;
use crate::control_plane::recover::lacks_nothing;
use crate::gate::{Disk, Measure};
use crate::meta::{MetaCommand, MetaReply};
use crate::planted::{self, Bug};
use crate::role::Ingester;
use recovery::RecoverySetting;
use retention::RetentionSetting;

/// When every simulation begins, in milliseconds since the Unix epoch.
pub(super) const EPOCH_MS: i64 = 1_700_000_000_000;
/// Metered nodes are in so many zones, in turn.
pub(super) const ZONES: usize = 3;
/// Where nodes listen to each other.
const PORT: u16 = 9095;
/// Where they listen to everybody else.
const WEB_PORT: u16 = 9009;
/// Orders that a node may not have come to yet.
const ORDERS_MAX: usize = 4;
/// How long a person repeats an order that is refused, and how often.
const PERSISTENCE: Duration = Duration::from_secs(10);
const REPEAT: Duration = Duration::from_millis(200);
/// The shortest sync of a disk that is well, in microseconds.
const SYNC_US_MIN: u64 = 100;
/// How long a silent node is waited for. Some faults last longer. An automatic split waits twice as long.
const REPLACE_AFTER: Duration = Duration::from_secs(20);
/// Between two recovery copies of a cluster with key ranges, so that they overlap splits.
const COPY_INTERVAL: Duration = Duration::from_secs(10);
/// How long after one the next node is given up.
const LOSS_MEMORY: Duration = Duration::from_secs(10);
/// How long a process that stops gives the requests that it has begun. A real one has more patience than most faults
/// last.
const REQUESTS_DEADLINE: Duration = Duration::from_secs(1);
/// How long its tasks may take after that.
const TASKS_DEADLINE: Duration = Duration::from_secs(5);
/// `--ingester.memory-limit` of a [limited](Site::limited) node.
const MEMORY_LIMIT: u64 = 17 << 30;

/// A command for a simulated node.
#[derive(Debug, Clone, Copy)]
pub(super) enum Order {
    Admin(AdminCommand),
    /// As [`AdminCommand::Split`], but with this cut and on the same nodes.
    SplitAt(u32, Cut),
}

/// One node of a simulated cluster.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) name: String,
    config: Config,
    seed: u64,
    disk: Mutex<Platter>,
    /// Only in a simulation that changes the retention.
    retention: Mutex<Option<RetentionSetting>>,
    /// Only in a simulation that goes back in time.
    recovery: Mutex<Option<RecoverySetting>>,
    clock: Arc<SimulatedClock>,
    /// How long a sync takes, in microseconds: something between the two.
    sync_us: Arc<Mutex<(u64, u64)>>,
    syncs: Arc<AtomicU64>,
    network: Arc<dyn Network>,
    /// Whether the process checks the cluster's health.
    checks_health: bool,
    has_tenants: bool,
    pub(super) stalls: Stalls,
    is_full: Arc<AtomicBool>,
    /// The memory that its process uses, if that is known.
    memory_bytes: Option<u64>,
    /// The runtime of the last process.
    runtime: Mutex<Option<Handle>>,
    running: Mutex<Weak<Ingester>>,
    starts: AtomicU64,
    /// Who hears what a person wants, if the process runs.
    orders: Mutex<Option<mpsc::Sender<Order>>>,
    /// Has the process stop.
    stop: Mutex<Option<oneshot::Sender<()>>>,
    /// Partitions that the cluster has begun to split because a person told this node so.
    splits: AtomicUsize,
    /// The same for splits with a given cut.
    given_cuts: AtomicUsize,
    /// Where its samples go, which are all nodes'.
    archive: Option<ArchiveStore>,
}

/// What is on a disk.
#[derive(Debug, Clone, Default)]
pub(super) struct Platter {
    pub(super) log: Arc<MemoryLog>,
    pub(super) state: Arc<MemoryState>,
}

/// Simulated time, and how far this node is off.
#[derive(Debug, Default)]
pub(super) struct SimulatedClock {
    off_by_ms: AtomicI64,
    /// The time that all nodes have skipped together.
    skipped_ms: AtomicI64,
}

/// A volume that is full or has room for everything, and the memory in use.
#[derive(Debug)]
struct Volume(Arc<AtomicBool>, Option<u64>);

impl Site {
    /// Node `at` (from 0) of a cluster, with an empty disk.
    pub(super) fn new(
        at: usize,
        shape: Shape,
        seed: u64,
        archive: Option<ArchiveStore>,
    ) -> Arc<Self> {
        let cluster = ClusterConfig {
            listen_address: Some(([0, 0, 0, 0], PORT).into()),
            advertise_address: Some(address(at)),
            peers: peers(shape.founders),
            replication_factor: shape.replication,
            insecure_internal: true,
            replace_after: REPLACE_AFTER,
            loss_memory: LOSS_MEMORY,
            log_kept_for: Duration::from_secs(seed % 3 * 5),
            split_series_min: shape.split_series_min.unwrap_or_default(),
            ..ClusterConfig::default()
        };
        let defaults = Config::default();
        let config = Config {
            partitions: shape.partitions,
            cluster,
            // Often, so that logs are purged and whoever was away for long needs a checkpoint.
            checkpoint_interval_ms: 2_000,
            write_timeout_ms: 2_000,
            // With an archive, samples are days old when they are written, and some come days late.
            retention_time: if shape.has_archive { RETENTION } else { defaults.retention_time },
            has_archive: shape.has_archive,
            archive_copy_interval: if shape.scales() {
                COPY_INTERVAL
            } else {
                defaults.archive_copy_interval
            },
            ..defaults
        };
        Arc::new(Self {
            name: format!("node-{}", at + 1),
            config,
            seed: seed.wrapping_add(at as u64 + 1),
            disk: Mutex::default(),
            retention: Mutex::default(),
            recovery: Mutex::default(),
            clock: Arc::default(),
            sync_us: Arc::new(Mutex::new((SYNC_US_MIN, 2_000))),
            syncs: Arc::default(),
            network: Arc::new(Air),
            checks_health: false,
            has_tenants: shape.scales(),
            stalls: Stalls::default(),
            is_full: Arc::default(),
            memory_bytes: None,
            runtime: Mutex::default(),
            running: Mutex::default(),
            starts: AtomicU64::new(0),
            orders: Mutex::default(),
            stop: Mutex::default(),
            splits: AtomicUsize::new(0),
            given_cuts: AtomicUsize::new(0),
            archive,
        })
    }

    /// As [`Site::new`], for a node whose work is counted: it has a zone, a health check, and the feature level and
    /// most intervals of a real node.
    pub(super) fn metered(at: usize, shape: Shape, seed: u64, meter: Meter) -> Arc<Self> {
        let site = Arc::into_inner(Self::new(at, shape, seed, None)).expect("it is not shared");
        let cluster = ClusterConfig {
            zone: Some(format!("zone-{}", at % ZONES)),
            loss_memory: ClusterConfig::default().loss_memory,
            starts_at_founders_level: true,
            ..site.config.cluster.clone()
        };
        let config = Config { partitions: shape.partitions, cluster, ..Config::default() };
        Arc::new(Self { config, network: Arc::new(meter), checks_health: true, ..site })
    }

    /// Gives a site that has not started a health check, and `network`.
    pub(super) fn check_health(&mut self, network: Arc<dyn Network>) {
        self.network = network;
        self.checks_health = true;
    }

    /// Has a site that has not started wait as long for a silent node as a real one does.
    pub(super) fn replace_at_default_time(&mut self) {
        self.config.cluster.replace_after = ClusterConfig::default().replace_after;
    }

    /// As [`Site::new`], with a health check, `--limits.series-max`, and `free_bytes` of memory for series.
    pub(super) fn limited(
        at: usize,
        shape: Shape,
        seed: u64,
        series_max: u32,
        free_bytes: u64,
    ) -> Arc<Self> {
        let site = Arc::into_inner(Self::new(at, shape, seed, None)).expect("it is not shared");
        let config = Config { series_max, memory_limit: MEMORY_LIMIT, ..site.config.clone() };
        let memory_bytes = Some(chassis::memory::series_limit_bytes(MEMORY_LIMIT) - free_bytes);
        Arc::new(Self { config, memory_bytes, checks_health: true, ..site })
    }

    /// The process, from its start until it is killed.
    pub(super) async fn run(self: Arc<Self>) -> turmoil::Result {
        let (stop, stopped) = oneshot::channel();
        *self.stop.lock() = Some(stop);
        *self.runtime.lock() = Some(Handle::current());
        let mut context = Context::new(Arc::<SimulatedClock>::clone(&self.clock));
        context.network = Some(Arc::clone(&self.network));
        let Platter { log, state } = self.disk.lock().clone();
        delete_orphans(&*log, &*state, lacks_nothing)?;
        if planted::has(Bug::LastForgotten) {
            forget_last_entries(&log)?;
        }
        let start = self.starts.fetch_add(1, Ordering::Relaxed);
        let mut dice = SmallRng::seed_from_u64(self.seed ^ (start << 32));
        let (sync_us, syncs) = (Arc::clone(&self.sync_us), Arc::clone(&self.syncs));
        let sync_time = move || {
            syncs.fetch_add(1, Ordering::Relaxed);
            let (shortest, longest) = *sync_us.lock();
            Duration::from_micros(dice.random_range(shortest..=longest))
        };
        let (log, state) = (Arc::new(HastyLog::new(log)), Arc::new(ForgetfulState(state)));
        let (sync_time, stalls) = (Box::new(sync_time), self.stalls.clone());
        let storage = Storage::simulated_with_stalls(log, state, &context.tasks, sync_time, stalls);
        let measure = Box::new(Volume(Arc::clone(&self.is_full), self.memory_bytes));
        let readiness = Readiness::new();
        let server = Server::bind(&web::config(), &context, &readiness).await?;
        let config = self.load_config();
        let restore = self.prepared_restore();
        let started =
            Ingester::start_on(storage, restore, config, &context, measure, readiness.clone());
        let ingester = started.await?;
        // Its replicas may lead while it waits to be ready.
        *self.running.lock() = Arc::downgrade(&ingester);
        if self.checks_health {
            Box::pin(check_health(&ingester, &context, &readiness)).await;
        }
        let settings =
            gateway::Config { tenancy_enabled: self.has_tenants, ..gateway::Config::default() };
        server.install(Gateway::new(settings, &context, ingester.client())?.router());
        readiness.ready();
        self.reload_retention();
        let (sender, orders) = mpsc::channel(ORDERS_MAX);
        *self.orders.lock() = Some(sender);
        let working = async {
            let obeying = self.execute(&ingester, orders);
            let Some(store) = self.archive.clone() else { return obeying.await };
            let archiving = async {
                self.await_lease(&ingester, &store).await;
                ingester.hand_over(store.clone());
                compact(store.clone(), Arc::<SimulatedClock>::clone(&self.clock)).await;
            };
            futures::future::join(obeying, archiving).await;
        };
        futures::future::select(std::pin::pin!(working), stopped).await;
        readiness.stopping();
        // Who is cut off asks another node.
        server.drain(REQUESTS_DEADLINE).await.ok();
        drop(server);
        // A checkpoint that fails costs the next start some time, and nothing else.
        ingester.drain().await.ok();
        drop(ingester);
        context.tasks.drain(TASKS_DEADLINE).await.ok();
        // Nothing is left but what the system takes away with a process.
        std::future::pending().await
    }

    /// Does what people want, one thing after the other, for as long as the process runs.
    async fn execute(&self, ingester: &Ingester, mut orders: mpsc::Receiver<Order>) {
        // The other end is there until the next start.
        while let Some(order) = orders.recv().await {
            let obeyed = tokio::time::timeout(PERSISTENCE, insist(ingester, order)).await;
            let splits = match order {
                Order::Admin(AdminCommand::Split(_)) => &self.splits,
                Order::SplitAt(..) => &self.given_cuts,
                Order::Admin(_) => continue,
            };
            splits.fetch_add(usize::from(obeyed.unwrap_or(false)), Ordering::Relaxed);
        }
    }

    /// Has the process stop, as a person would: it hands over what it leads, and takes a last checkpoint.
    pub(super) fn stop(&self) {
        let stop = self.stop.lock().take();
        if let Some(stop) = stop {
            // Nobody hears it when the process was killed before.
            stop.send(()).ok();
        }
    }

    /// Whether the process has started far enough to take orders.
    pub(super) fn listens(&self) -> bool {
        self.orders.lock().as_ref().is_some_and(|orders| !orders.is_closed())
    }

    /// Tells the process what a person wants. `false` when nobody hears it.
    pub(super) fn tell(&self, order: Order) -> bool {
        self.orders.lock().as_ref().is_some_and(|orders| orders.try_send(order).is_ok())
    }

    /// Partitions that were split, or are being split, because this node was told so.
    pub(super) fn splits(&self) -> usize {
        self.splits.load(Ordering::Relaxed)
    }

    /// As [`Site::splits`], with a given cut.
    pub(super) fn given_cuts(&self) -> usize {
        self.given_cuts.load(Ordering::Relaxed)
    }

    /// How often its log was synced.
    pub(super) fn syncs(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }

    /// The ingester, while it runs.
    pub(super) fn ingester(&self) -> Option<Arc<Ingester>> {
        self.running.lock().upgrade()
    }

    /// The runtime of the last process.
    pub(super) fn runtime(&self) -> Option<Handle> {
        self.runtime.lock().clone()
    }

    /// The epoch of the table that the process knows.
    pub(super) fn epoch(&self) -> Option<u64> {
        let ingester = self.ingester()?;
        let epoch = ingester.meta().group.machine().epoch();
        Some(*epoch.borrow())
    }

    /// The replicas that run, that of the meta group among them.
    pub(super) fn replicas(&self) -> Vec<Running> {
        let Some(ingester) = self.ingester() else { return Vec::new() };
        let partitions = ingester.partitions();
        let replicas = partitions.iter().map(|local| Running::of(&local.group));
        replicas.chain([Running::of(&ingester.meta().group)]).collect()
    }

    /// Replicas that the process keeps closed as damaged.
    pub(super) fn closed(&self) -> Vec<u64> {
        self.ingester().map(|ingester| ingester.host().closed()).unwrap_or_default()
    }

    /// What is left of a process that is gone: nothing of its memory, and of its log and its state what was synced,
    /// each with so many of the writes after that.
    pub(super) fn lose_memory(&self, log_kept: usize, state_kept: usize) {
        if let Some(ingester) = std::mem::take(&mut *self.running.lock()).upgrade() {
            ingester.forget_callers();
        }
        let Platter { log, state } = &*self.disk.lock();
        log.crash_keeping(log_kept);
        state.crash_keeping(state_kept);
    }

    /// Puts an empty disk in the place of the old one.
    pub(super) fn lose_disk(&self) {
        *self.disk.lock() = Platter::default();
        self.lose_retention_record();
    }

    /// What is on the disk.
    pub(super) fn disk(&self) -> Platter {
        self.disk.lock().clone()
    }

    /// How long a sync may take from now on.
    pub(super) fn set_sync_ms(&self, longest_ms: u64) {
        *self.sync_us.lock() = (SYNC_US_MIN, longest_ms * 1_000);
    }

    /// How long each sync takes from now on, or a little longer.
    pub(super) fn set_steady_sync_ms(&self, sync_ms: u64) {
        *self.sync_us.lock() = (sync_ms * 1_000, sync_ms * 1_100);
    }

    /// Whether the volume has no room from now on.
    pub(super) fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }

    /// How far the node's clock is off from now on.
    pub(super) fn set_clock_off_by_ms(&self, off_by_ms: i64) {
        self.clock.off_by_ms.store(off_by_ms, Ordering::Relaxed);
    }
}

/// Starts the health check of a process without an archive.
async fn check_health(ingester: &Ingester, context: &Context, readiness: &Readiness) {
    let config = archive::store::Config::default();
    let archive = ProcessArchive::open(&config, Path::new("unused"), false, context);
    let archive = archive.expect("there is no store to open");
    ingester.health_monitor(&archive, context, readiness).start().await;
}

/// Gives an order until it is not refused any more: partitions move, and nodes do not answer. Tells whether it has
/// changed anything.
async fn insist(ingester: &Ingester, order: Order) -> bool {
    loop {
        if let Ok(has_changed) = obey(ingester, order).await {
            return has_changed;
        }
        tokio::time::sleep(REPEAT).await;
    }
}

async fn obey(ingester: &Ingester, order: Order) -> Result<bool, Failure> {
    let (partition, cut) = match order {
        Order::Admin(command) => return ingester.execute(command).await,
        Order::SplitAt(partition, cut) => (partition, cut),
    };
    let command = AdminCommand::Split(partition).command(&ingester.overview().await)?;
    let MetaCommand::Split { partition, nodes } = command else { panic!("it is {command:?}") };
    let command = match cut {
        Cut::Slots => MetaCommand::Split { partition, nodes },
        Cut::Key(key) => MetaCommand::SplitAtKey { partition, nodes, key },
    };
    Ok(ingester.meta().propose(&command).await? == MetaReply::Changed)
}

/// Where the first `count` nodes are to be reached.
pub(super) fn peers(count: usize) -> Vec<String> {
    (0..count).map(address).collect()
}

/// Where the first `count` nodes take remote write.
pub(super) fn gateways(count: usize) -> Vec<String> {
    (1..=count).map(|node| format!("node-{node}:{WEB_PORT}")).collect()
}

/// Where node `at` (from 0) is to be reached.
pub(super) fn address(at: usize) -> String {
    format!("node-{}:{PORT}", at + 1)
}

impl Clock for SimulatedClock {
    fn now_ms(&self) -> TimestampMs {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default();
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let skipped_ms = self.skipped_ms.load(Ordering::Relaxed);
        EPOCH_MS + elapsed_ms + skipped_ms + self.off_by_ms.load(Ordering::Relaxed)
    }
}

impl Measure for Volume {
    fn disk(&self) -> Option<Disk> {
        let free_bytes = if self.0.load(Ordering::Relaxed) { 0 } else { 100 << 30 };
        Some(Disk { free_bytes, total_bytes: 100 << 30 })
    }

    fn memory_bytes(&self) -> Option<u64> {
        self.1
    }
}
