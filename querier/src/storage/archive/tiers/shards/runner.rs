//! Runs one shard to its end: on its peer if it has one, and in this process otherwise or if the peer fails or is late.

use std::sync::Arc;
use std::time::Duration;

use cluster::FragmentMessage;
use cluster::client::{FragmentStream, StoreReads};
use cluster::shards::{QuerierPeer, ShardRequest, ShardRows};
use futures::future::TryFutureExt;
use futures::stream::StreamExt;
use model::Failure;
use promql::annotation::Annotation;
use promql::observe::{ShardReport, StepCounts};
use promql::op::{OperatorRuntime, RemainingLimits};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::debug;

use super::super::super::local_run::LocalRuntime;
use super::super::plan::{ArchiveSearch, ReadPlan};
use super::super::selection::ArchiveSelection;
use super::hedge::Hedge;
use super::{partition_input_of, range_of};
use crate::metrics::{QuerierMetrics, ShardOutcome};
use crate::query::failure::cut_off;
use crate::query::limiter::{canceled, timed_out};

/// A shard, and where it runs.
#[derive(Debug)]
pub(super) struct Shard {
    pub(super) request: ShardRequest,
    pub(super) peer: Option<QuerierPeer>,
}

/// A batch of shards that run together, with their shared state.
pub(super) struct ShardedRun {
    pub(super) shards: Vec<Shard>,
    pub(super) hedge: Hedge,
    pub(super) search: Arc<ArchiveSearch>,
    /// The series of all shards; `None` if each selects its own.
    pub(super) selection: Option<ArchiveSelection>,
    /// Limits the shards that run in this process at a time.
    pub(super) local: Semaphore,
    pub(super) permit: Arc<OwnedSemaphorePermit>,
    /// Tracks everything that holds memory for them.
    pub(super) tracker: TaskTracker,
    pub(super) metrics: Arc<QuerierMetrics>,
}

/// The complete answer of a shard.
#[derive(Debug)]
pub(super) struct ShardAnswer {
    pub(super) rows: ShardRows,
    pub(super) report: ShardReport,
    pub(super) counts: Option<StepCounts>,
    pub(super) annotations: Vec<Annotation>,
    pub(super) store_reads: StoreReads,
    /// The runtime that is charged for the rows.
    _memory: LocalRuntime,
}

impl ShardedRun {
    pub(super) async fn answer(&self, number: usize) -> Result<ShardAnswer, Failure> {
        let Shard { request, peer } = &self.shards[number];
        let answer = if let Some(peer) = peer {
            Box::pin(self.run_hedged(peer, request)).await?
        } else {
            self.metrics.count_shard(ShardOutcome::Local);
            self.run_here(request).await?
        };
        self.hedge.shard_ended(peer.is_none());
        Ok(answer)
    }

    /// Runs a shard on `peer`, and also here once the peer has failed or is late. The first answer is used.
    async fn run_hedged(
        &self,
        peer: &QuerierPeer,
        request: &ShardRequest,
    ) -> Result<ShardAnswer, Failure> {
        let failed = CancellationToken::new();
        let remote = self.run_on(peer, request).inspect_err(|failure| {
            debug!(peer = %peer.id(), %failure, "running a shard locally");
            failed.cancel();
        });
        tokio::select! {
            biased;
            Ok(answer) = remote => {
                self.metrics.count_shard(ShardOutcome::Remote);
                Ok(answer)
            }
            answer = self.retry_here(request, &failed) => {
                // A failed call has already decided whether the peer is skipped.
                if answer.is_ok() && !failed.is_cancelled() {
                    peer.skip();
                }
                answer
            }
        }
    }

    /// Waits until the peer has `failed` or is late, and then runs its shard here.
    async fn retry_here(
        &self,
        request: &ShardRequest,
        failed: &CancellationToken,
    ) -> Result<ShardAnswer, Failure> {
        let account = &request.fragment.account;
        let remaining = account.remaining().map_or(Duration::ZERO, |limits| limits.time);
        tokio::select! {
            () = failed.cancelled() => {}
            () = self.hedge.wait(remaining) => {}
        }
        account.check()?;
        let answer = self.run_here(request).await;
        self.metrics.count_shard(ShardOutcome::Retried);
        let mut answer = answer?;
        answer.report.is_retried = true;
        Ok(answer)
    }

    async fn run_here(&self, request: &ShardRequest) -> Result<ShardAnswer, Failure> {
        let _permit = self.local.acquire().await.map_err(|_| canceled())?;
        let fragment = request.fragment.clone();
        let range = range_of(request);
        let selection = match &self.selection {
            Some(selection) => selection.clone(),
            None => Box::pin(self.search.select(&range, || self.runtime(request))).await?,
        };
        let search = Arc::clone(&self.search);
        let plan = ReadPlan { fragment, fetched: partition_input_of(request), search };
        let rt = Arc::new(self.runtime(request));
        let permit = Arc::clone(&self.permit);
        receive(plan.execute(selection, &range, rt, permit), self.runtime(request)).await
    }

    async fn run_on(
        &self,
        peer: &QuerierPeer,
        request: &ShardRequest,
    ) -> Result<ShardAnswer, Failure> {
        let limits = request.fragment.account.remaining().ok_or_else(canceled)?;
        // The other half is for a local retry.
        let limits = RemainingLimits { time: limits.time / 2, ..limits };
        let encoded = self.runtime(request);
        encoded.reserve(request.bytes())?;
        let call = async { receive(peer.run(request, limits).await?, self.runtime(request)).await };
        let answer = tokio::time::timeout(limits.time, call).await;
        answer.unwrap_or_else(|_| {
            // Otherwise a peer whose disk hangs would delay the next large query, too.
            peer.skip();
            Err(timed_out("another querier").failure)
        })
    }

    fn runtime(&self, request: &ShardRequest) -> LocalRuntime {
        LocalRuntime::tracked(request.fragment.account.clone(), &self.tracker)
    }
}

/// Receives a whole answer, and charges `memory` for it.
async fn receive(
    mut messages: FragmentStream,
    memory: LocalRuntime,
) -> Result<ShardAnswer, Failure> {
    let mut rows = ShardRows::default();
    loop {
        match messages.next().await.ok_or_else(cut_off)?? {
            FragmentMessage::Roster { roster, .. } => {
                memory.reserve(roster.bytes())?;
                rows.roster = roster;
            }
            FragmentMessage::Tile { tile, .. } => {
                memory.reserve(tile.get_array_memory_size())?;
                rows.tiles.push(tile);
            }
            FragmentMessage::End {
                samples_read, counts, took, annotations, store_reads, ..
            } => {
                return Ok(ShardAnswer {
                    rows,
                    report: ShardReport { samples_read, took, ..ShardReport::default() },
                    counts,
                    annotations,
                    store_reads: store_reads.unwrap_or_default(),
                    _memory: memory,
                });
            }
        }
    }
}
