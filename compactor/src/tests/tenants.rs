//! Tenants and joins share the compactor's threads: one that is blocked or has failed does not hold up the others.

use std::sync::OnceLock;
use std::thread::ThreadId;

use archive::Path;
use archive::claims::Claimed;
use archive::store::ArchiveStore;
use archive::testing::{RequestFate, StoreConditions, simulated};
use chassis::Context;
use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use super::*;

const NOW_MS: i64 = BASE_MS + 3 * DAY_MS;
/// Enough archived days for a join.
const DAYS: i64 = 9;
const DEADLINE: Duration = Duration::from_secs(120);

/// A store that calls a function before each request, on the thread that makes it.
struct Observed<F>(F);

/// A store that fails all requests of the first worker thread.
#[derive(Debug, Default)]
struct FirstWorkerFails(OnceLock<ThreadId>);

/// Blocks threads until a condition holds.
#[derive(Debug, Default)]
struct Gate {
    arrived: Mutex<usize>,
    changed: Condvar,
}

impl<F> std::fmt::Debug for Observed<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("observed")
    }
}

impl<F: Fn() + Send + Sync> StoreConditions for Observed<F> {
    fn fate(&self) -> RequestFate {
        self.0();
        RequestFate { way: Duration::ZERO, is_done: true, is_answered: true }
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

impl StoreConditions for FirstWorkerFails {
    fn fate(&self) -> RequestFate {
        let thread = std::thread::current();
        let is_worker = thread.name() == Some("compactor-work");
        let fails = is_worker && *self.0.get_or_init(|| thread.id()) == thread.id();
        RequestFate { way: Duration::ZERO, is_done: !fails, is_answered: !fails }
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

impl Gate {
    /// Wakes the blocked threads. Then blocks this one, if it is a worker, until `may_pass` holds for the number of arrivals
    /// before it and the number of all arrivals.
    fn pass(&self, may_pass: impl Fn(usize, usize) -> bool) {
        let mut arrived = self.arrived.lock();
        self.changed.notify_all();
        if std::thread::current().name() != Some("compactor-work") {
            return;
        }
        let position = *arrived;
        *arrived += 1;
        while !may_pass(position, *arrived) {
            assert!(!self.changed.wait_for(&mut arrived, DEADLINE).timed_out(), "it stays blocked");
        }
    }
}

fn observed(observe: impl Fn() + Send + Sync + 'static) -> ArchiveStore {
    simulated(Arc::new(Observed(observe)))
}

fn with_threads(store: ArchiveStore, threads: usize) -> Archive {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(NOW_MS));
    let workers = Workers::with_threads(&Context::new(Arc::clone(&clock)), threads);
    Archive::new(store, clock).with_workers(workers)
}

fn tenant(number: u64) -> TenantId {
    TenantId::new(&format!("t{number}")).unwrap()
}

/// Ships one sample of each tenant.
async fn ship_tenants(archive: &Archive, tenants: u64) -> Vec<Sent> {
    let sample =
        |it| Sent { tenant: tenant(it), ..Sent::number("up", BASE_MS + HOUR_MS, it as f64) };
    let samples: Vec<_> = (0..tenants).map(sample).collect();
    let mut partition = Partition::new(0, 1);
    partition.write(&samples);
    partition.ship(&archive.inbox, BASE_MS + 26 * HOUR_MS, Day::NONE).await;
    samples
}

async fn merge_with(resources: MergeResources) {
    let mut compactor = Looker::new(resources);
    while Box::pin(compactor.look()).await.unwrap() {}
}

/// The first request of each thread waits until all threads have made one. The very first waits for all other tenants.
async fn merge_beside_a_blocked_tenant(tenants: u64, threads: usize) {
    let metrics = CompactorMetrics::default();
    let merged = metrics.ranges.clone();
    let gate = Gate::default();
    let store = observed(move || {
        gate.pass(|position, arrived| {
            arrived >= threads && (position > 0 || merged.get() == tenants - 1)
        });
    });
    let archive = with_threads(store, threads);
    let samples = ship_tenants(&archive, tenants).await;
    merge_with(MergeResources { metrics: metrics.clone(), ..MergeResources::new(archive.clone()) })
        .await;
    assert_eq!(metrics.ranges.get(), tenants);
    assert_eq!(read_from(&archive, DAY).await, expected(&samples, DAY));
}

#[tokio::test(flavor = "multi_thread")]
async fn small_tenants_use_all_threads_and_pass_one_that_is_blocked() {
    Box::pin(merge_beside_a_blocked_tenant(6, 3)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_hundred_small_tenants_use_sixteen_threads() {
    Box::pin(merge_beside_a_blocked_tenant(100, 16)).await;
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_has_failed_is_merged_alone_after_the_others() {
    const TENANTS: u64 = 6;
    let template = MergeResources::new(archive(&TestStore::default()));
    let progress = template.progress.clone();
    let committed = template.metrics.samples.clone();
    // The number of committed tenants at each request, while the failed one is the oldest that runs.
    let seen = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&seen);
    let store = observed(move || {
        let running = progress.now().filter(|part| part.tenant == tenant(2));
        noted.lock().extend(running.map(|_| committed.get()));
    });
    let archive = with_threads(store, 1).with_workers(Workers::in_place(3));
    let samples = ship_tenants(&archive, TENANTS).await;
    // The first merge is that of the empty day before.
    let work = Path::from("merges/2/t2");
    let Ok(Claimed::Ours(claim)) = archive.claims.take(&work).await else { panic!("it is free") };
    claim.fail().await.unwrap();
    merge_with(MergeResources { archive: archive.clone(), ..template }).await;
    assert_eq!(read_from(&archive, DAY).await, expected(&samples, DAY));
    seen.lock().dedup();
    assert_eq!(*seen.lock(), [TENANTS - 1]);
}

/// Archives [`DAYS`] days of each tenant without worker threads, and ships one more.
async fn ship_days_to_join(archive: &Archive, tenants: &[TenantId]) -> Vec<Sent> {
    let serial = archive.clone().with_workers(Workers::default());
    let mut partition = Partition::new(0, 1);
    let mut archived = Day::NONE;
    let mut samples = Vec::new();
    for day in 0..=DAYS {
        for tenant in tenants {
            let sample = Sent::number("up", BASE_MS + day * DAY_MS + 3 * HOUR_MS, 1.0);
            let sample = Sent { tenant: tenant.clone(), ..sample };
            partition.write(std::slice::from_ref(&sample));
            samples.push(sample);
        }
        partition.ship(&serial.inbox, BASE_MS + day * DAY_MS + 26 * HOUR_MS, archived).await;
        if day == DAYS {
            break;
        }
        merge_with(MergeResources::new(serial.clone())).await;
        let known = partition.head.head.closed().days.merge();
        for merge in serial.merges.finished_after(known).await.unwrap() {
            partition.receive(&merge);
            archived = merge.archived;
        }
    }
    samples
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_failed_join_does_not_stop_those_of_other_tenants() {
    let archive = with_threads(simulated(Arc::new(FirstWorkerFails::default())), 2);
    let tenants = [tenant(0), tenant(1)];
    Box::pin(ship_days_to_join(&archive, &tenants)).await;
    let config = Config { retention: Retention::of_raw(Duration::from_hours(24)), bytes_max: None };
    let upkeep = Upkeep::new(config, archive.clone(), CompactorMetrics::default());
    assert!(Box::pin(upkeep.clean_up()).await.unwrap_err().is_retryable());
    let mut joined = Vec::new();
    for tenant in &tenants {
        let hourly = archive.tables.tier(tenant, model::Tier::OneHour);
        let sets = crate::day_sets::day_sets(&hourly.snapshot().await.unwrap().unwrap());
        joined.push(sets.iter().any(|set| set.days.len() > 1));
    }
    assert_eq!(joined, [false, true]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_day_is_merged_while_a_join_is_blocked() {
    let metrics = CompactorMetrics::default();
    let merged = metrics.ranges.clone();
    let is_joining = Arc::new(Notify::new());
    let began = Arc::clone(&is_joining);
    let gate = Gate::default();
    let store = observed(move || {
        gate.pass(|position, _| {
            began.notify_one();
            position > 0 || merged.get() > 0
        });
    });
    let shared = with_threads(store, 2);
    let samples = Box::pin(ship_days_to_join(&shared, &[TenantId::anonymous()])).await;
    let config = Config { retention: Retention::of_raw(Duration::from_hours(24)), bytes_max: None };
    let upkeep = Upkeep::new(config, shared.clone(), metrics.clone());
    let merging = async {
        is_joining.notified().await;
        merge_with(MergeResources { metrics, ..MergeResources::new(shared.clone()) }).await;
    };
    let both = futures::future::join(Box::pin(upkeep.clean_up()), Box::pin(merging));
    let (cleaned, ()) = tokio::time::timeout(DEADLINE, both).await.unwrap();
    assert_eq!(cleaned, Ok(None));
    let last = Day(DAY.0 + DAYS);
    assert_eq!(read_from(&shared, last).await, expected(&samples, last));
    let hourly = shared.tables.tier(&TenantId::anonymous(), model::Tier::OneHour);
    let sets = crate::day_sets::day_sets(&hourly.snapshot().await.unwrap().unwrap());
    assert_eq!(sets.iter().map(|set| set.days.len()).sum::<usize>(), samples.len());
    assert!(sets.len() < samples.len(), "days were joined");
}
