//! Divides a large archive read into shards, which run in parallel: on the cores of this process, and on other queriers.
//!
//! ```text
//!  selected series ─► ranges of equal size ─► ShardExec, one DataFusion partition each ─► merged in their order
//!  partitions' rows ─► divided by the same ranges ─┘   ├─ here
//!                                                      └─ on a peer; here if that fails or is late
//! ```
//!
//! A shard is a range of series, not of days: a file of rollups has many days of one series in a row, and one long window
//! needs all of its days.
//!
//! **The result depends only on the data.** So does the number of shards, and they are merged in their order, wherever they
//! ran. A series has the same bits as without shards. Aggregations merge their states, as they do across partitions.
//!
//! **An answer is complete.** A shard counts only once its end has arrived, and nothing is passed on before all have.
//!
//! **An aggregation does not hold a large selection.** It keeps a subset of the series, which gives the bounds of as many
//! shards as its memory requires (`division.rs`). Each shard selects its own series. They run in batches of up to 32, whose
//! answers are merged before the next batch starts.
//!
//! Shards take more memory than one pass. If the query does not have it, shards that select their own series continue one at
//! a time. If that fails too, or if the selection is held, the fragment runs again without shards.

mod division;
mod exec;
mod hedge;
mod merge;
mod requests;
mod rows;
mod runner;

use std::num::NonZero;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;

use ::archive::select::{Selected, SeriesRange};
use chassis::blocking;
use cluster::client::FragmentStream;
use cluster::shards::{QuerierId, QuerierPeer, QuerierPeers, ShardRequest};
use datafusion::execution::TaskContext;
use model::{Failure, Labels};
use promql::observe::ShardReport;
use promql::op::OpError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::TaskTracker;

use super::super::client::ArchiveClient;
use super::super::local_run::LocalRuntime;
use super::super::partition_answers::PartitionAnswers;
use super::fetch::PartitionInput;
use super::plan::{ArchiveSearch, ReadPlan, demand, selector_text};
use super::selection::ArchiveSelection;
use crate::metrics::QuerierMetrics;
use crate::query::failure::is_out_of_memory;
use crate::query::limiter::canceled;
use division::{Division, SHARDS_MAX, held_bytes_max};
use hedge::Hedge;
use merge::MergedShards;
use requests::ShardRequests;
use runner::{Shard, ShardAnswer, ShardedRun};

/// Fewer shards are not worth a connection to other queriers.
const SPREAD_SHARDS_MIN: usize = 8;

/// The most shards of one fragment that run in this process at a time. Each holds some 20 MiB of query memory, beside its series.
const PARALLEL_MAX: usize = 8;

/// A shard with more bytes from the partitions stays in this process.
const SENT_BYTES_MAX: usize = 8 << 20;

/// How a querier divides and distributes its archive reads.
#[derive(Debug)]
pub(crate) struct Sharding {
    /// The full size of a shard, as [`::archive::select::ArchivedSeries::size`] counts it; 0 for no shards.
    shard_rollups: usize,
    /// The cores of this process, and at least two, so that one shard computes while another one waits for the store.
    pub(crate) threads: usize,
    context: Arc<TaskContext>,
    metrics: Arc<QuerierMetrics>,
    pub(crate) peers: OnceLock<QuerierPeers>,
}

/// A read that runs in shards.
struct ShardedRead<'a> {
    sharding: &'a Sharding,
    client: &'a ArchiveClient,
    whole: &'a ReadPlan,
    division: Division,
    permit: &'a Arc<OwnedSemaphorePermit>,
}

/// Selects the series of a plan and executes it, in shards if it is large.
pub(super) async fn execute(
    client: &ArchiveClient,
    whole: ReadPlan,
    rt: Arc<LocalRuntime>,
    permit: Arc<OwnedSemaphorePermit>,
) -> Result<FragmentStream, Failure> {
    let sharding = client.sharding.get().filter(|it| it.shard_rollups > 0);
    let mut held = None;
    if let Some(sharding) = sharding.filter(|_| !whole.fragment.window.sends_samples()) {
        let division;
        (division, held) = sharding.divide(&whole).await?;
        if let Some(division) = division {
            let read = ShardedRead { sharding, client, whole: &whole, division, permit: &permit };
            // An explanation counts the groups. Without a held selection, only the shards can find them.
            if whole.fragment.reads_samples || held.is_none() {
                match Box::pin(read.run()).await {
                    Err(failure) if is_out_of_memory(&failure) => {}
                    result => return result,
                }
            } else {
                Box::pin(read.explain()).await?;
            }
        }
    }
    let selection = match held {
        Some(selection) => selection,
        None => Box::pin(whole.select_all()).await?,
    };
    Ok(whole.execute(selection, SeriesRange::ALL, rt, permit))
}

/// Runs a shard for another querier.
///
/// # Errors
/// When this process cannot read the archive as the caller does, or has no thread for it.
pub(crate) async fn serve_shard(
    client: &ArchiveClient,
    request: ShardRequest,
) -> Result<FragmentStream, Failure> {
    let (fragment, range) = (request.fragment.clone(), range_of(&request));
    let permit = Arc::new(client.runs.try_acquire()?);
    let archive = client.archive.snapshot_with(request.catalog, request.archived).await?;
    archive.check_complete(&fragment.tenant, fragment.needs(), request.since_ms).await?;
    let fetched = partition_input_of(&request);
    let demand = demand(request.resolution, &fragment, fetched.since_ms, fragment.rolls_up());
    let search =
        ArchiveSearch::new(&archive, &fragment, &demand, &fetched, request.resolution.mode).await?;
    let runtime = || LocalRuntime::new(fragment.account.clone());
    let selection = search.select(&range, runtime).await?;
    let rt = Arc::new(runtime());
    Ok(ReadPlan { fragment, fetched, search: Arc::new(search) }
        .execute(selection, &range, rt, permit))
}

impl Sharding {
    pub(crate) fn new(
        shard_rollups: usize,
        context: Arc<TaskContext>,
        metrics: Arc<QuerierMetrics>,
    ) -> Self {
        let threads = available_parallelism().map_or(1, NonZero::get).max(2);
        Self { shard_rollups, threads, context, metrics, peers: OnceLock::new() }
    }

    /// Returns the shards of `whole` unless it is too small, and its series unless they are too many to be held.
    async fn divide(
        &self,
        whole: &ReadPlan,
    ) -> Result<(Option<Division>, Option<ArchiveSelection>), Failure> {
        let fragment = &whole.fragment;
        let shard_rollups = self.shard_rollups;
        let runtime = || LocalRuntime::new(fragment.account.clone());
        match whole.search.select_up_to(held_bytes_max(fragment), runtime).await? {
            Selected::All(selection) => {
                Ok((Division::of_selection(fragment, &selection, shard_rollups), Some(selection)))
            }
            Selected::Subset(subset) => {
                let fragment = fragment.clone();
                let divide = move || Ok(Division::of_subset(&fragment, &subset, shard_rollups));
                Ok((Some(compute(divide).await?), None))
            }
        }
    }

    /// Chooses a querier for each shard of a batch. The same batch gets the same ones in every query, so that their caches have it.
    async fn assign(&self, requests: Vec<ShardRequest>) -> Vec<Shard> {
        let count = requests.len();
        let key = |(number, request): (usize, &ShardRequest)| {
            let bound = request.from.as_ref().or(request.until.as_ref());
            let metric = bound.map_or("", Labels::metric_name);
            format!("{}/{metric}/{}", request.fragment.tenant, number * SHARDS_MAX / count)
        };
        let peers = match self.peers.get().filter(|_| count >= SPREAD_SHARDS_MIN) {
            Some(peers) => {
                let keys: Vec<String> = requests.iter().enumerate().map(key).collect();
                peers.assign(&keys).await
            }
            None => vec![None; count],
        };
        let shard = |(request, peer): (ShardRequest, Option<QuerierPeer>)| {
            let peer = peer.filter(|_| request.bytes() <= SENT_BYTES_MAX);
            Shard { request, peer }
        };
        requests.into_iter().zip(peers).map(shard).collect()
    }
}

impl ShardedRead<'_> {
    /// The merged answer of all shards. After a lack of memory, it waits until the shards have released theirs, so that the caller
    /// can run without them.
    async fn run(&self) -> Result<FragmentStream, Failure> {
        // A closed tracker still tracks, and can be awaited repeatedly.
        let tracker = TaskTracker::new();
        tracker.close();
        let result = self.run_batches(&tracker).await;
        if result.as_ref().is_err_and(is_out_of_memory) {
            tracker.wait().await;
        }
        result
    }

    async fn run_batches(&self, tracker: &TaskTracker) -> Result<FragmentStream, Failure> {
        let fragment = &self.whole.fragment;
        let requests = self.requests().await?;
        let rt = Arc::new(LocalRuntime::new(fragment.account.clone()));
        let mut merged = MergedShards::new(fragment.clone(), rt)?;
        let mut reports = vec![];
        let mut batch_shards = SHARDS_MAX;
        let mut next = 0;
        while next < requests.count() {
            // The shards of the previous batch release their memory when their threads have ended.
            tracker.wait().await;
            let end = requests.count().min(next + batch_shards);
            let may_retry = end - next > 1 && self.division.selection.is_none();
            let answers = match self.run_batch(&requests, next..end, tracker, &mut reports).await {
                Err(failure) if may_retry && is_out_of_memory(&failure) => {
                    batch_shards = 1;
                    continue;
                }
                answers => answers?,
            };
            merged = compute(move || merged.add(answers)).await?;
            next = end;
        }
        drop(requests);
        let messages = compute(move || merged.finish()).await?;
        self.report(reports);
        Ok(messages)
    }

    /// Runs the shards with these `numbers` in parallel. Returns their answers, and appends their reports.
    async fn run_batch(
        &self,
        requests: &Arc<ShardRequests>,
        numbers: Range<usize>,
        tracker: &TaskTracker,
        reports: &mut Vec<ShardReport>,
    ) -> Result<Vec<ShardAnswer>, Failure> {
        let (shards, _memory) = self.shards(requests, numbers).await?;
        let Sharding { threads, context, metrics, .. } = self.sharding;
        let others = 1..shards.len().min(*threads).min(PARALLEL_MAX);
        let permits: Vec<_> = others.map_while(|_| self.client.runs.try_acquire().ok()).collect();
        let run = Arc::new(ShardedRun {
            hedge: Hedge::new(shards.iter().filter(|shard| shard.peer.is_none()).count()),
            shards,
            search: Arc::clone(&self.whole.search),
            selection: self.division.selection.clone(),
            local: Semaphore::new(1 + permits.len()),
            permit: Arc::clone(self.permit),
            tracker: tracker.clone(),
            metrics: Arc::clone(metrics),
        });
        let answers =
            exec::collect(&self.whole.fragment, Arc::clone(&run), Arc::clone(context)).await?;
        let ended = run.shards.iter().zip(&answers);
        reports.extend(ended.map(|(shard, answer)| with_peer(shard, answer.report.clone())));
        Ok(answers)
    }

    /// Reports where the shards would run.
    async fn explain(&self) -> Result<(), Failure> {
        let requests = self.requests().await?;
        let (shards, _memory) = self.shards(&requests, 0..requests.count()).await?;
        self.report(shards.iter().map(|shard| with_peer(shard, ShardReport::default())).collect());
        Ok(())
    }

    async fn requests(&self) -> Result<Arc<ShardRequests>, Failure> {
        let whole = self.whole.clone();
        let bounds = self.division.bounds.clone();
        let resolution = self.client.resolution;
        compute(move || ShardRequests::new(whole, &bounds, resolution).map(Arc::new)).await
    }

    /// The shards with these `numbers`, and the runtime that is charged for their requests.
    async fn shards(
        &self,
        requests: &Arc<ShardRequests>,
        numbers: Range<usize>,
    ) -> Result<(Vec<Shard>, LocalRuntime), Failure> {
        let requests = Arc::clone(requests);
        let memory = LocalRuntime::new(self.whole.fragment.account.clone());
        let copy = move || requests.batch(numbers, &memory).map(|batch| (batch, memory));
        let (batch, memory) = compute(copy).await?;
        Ok((self.sharding.assign(batch).await, memory))
    }

    /// Completes the reports of all shards, and records them if the query is traced or explained.
    fn report(&self, reports: Vec<ShardReport>) {
        let fragment = &self.whole.fragment;
        let Some(observer) = fragment.account.observer() else { return };
        for (number, (report, series)) in reports.into_iter().zip(&self.division.series).enumerate()
        {
            let selector = selector_text(fragment);
            observer.shard(ShardReport { selector, number, series: *series, ..report });
        }
    }
}

/// Runs `work` on a blocking thread.
async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, OpError> + Send + 'static,
) -> Result<T, Failure> {
    Ok(blocking::run(work).await.map_err(|_| canceled())??)
}

/// Adds the peer of `shard` to its report.
fn with_peer(shard: &Shard, report: ShardReport) -> ShardReport {
    match shard.peer.as_ref().map(QuerierPeer::id) {
        Some(QuerierId::Node(node)) => ShardReport { node: Some(*node), ..report },
        Some(QuerierId::Standalone { address, .. }) => {
            ShardReport { address: Some(address.clone()), ..report }
        }
        None => report,
    }
}

fn range_of(request: &ShardRequest) -> SeriesRange {
    SeriesRange { from: request.from.clone(), until: request.until.clone() }
}

fn partition_input_of(request: &ShardRequest) -> PartitionInput {
    PartitionInput {
        samples: PartitionAnswers::of_shard(&request.samples),
        rollups: request.rollups.as_ref().map(PartitionAnswers::of_shard),
        since_ms: request.since_ms,
        late_days: request.late_days.clone(),
    }
}
