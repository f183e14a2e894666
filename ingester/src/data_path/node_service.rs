//! What a node's ingester does for its callers: appends to its partitions, and reads of them.
//!
//! ```text
//!  gateway, querier ─► cluster::ClusterClient ───────────────────────► NodeService
//!                                │ on another node                              ▲
//!                                └─── gRPC ─► cluster::service::IngesterService ┘
//! ```
//!
//! Each call has one implementation, whoever makes it. A caller names the partitions and the routes by which it has
//! chosen them, which must not be older than the node's.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::blocking;
use chassis::memory::{MemoryExhausted, MemoryLease, MemoryLevel, ProcessMemory};
use cluster::client::node::{
    AppendOutcome, IndexAnswer, IndexQuery, IndexQueryKind, IngesterNode, NodeError, ReadScope,
};
use cluster::client::reads::Consistency;
use cluster::client::records::RecordsNode;
use cluster::client::{CachedSteps, Destination, FragmentStream, RecordsClient};
use cluster::{AppendAck, ClusterClient, FragmentMessage, IngesterClient};
use futures::StreamExt;
use head::{Head, select};
use model::cardinality::PASS_BYTES;
use model::{Failure, FailureKind, PartitionId, TenantId};
use promql::fragment::Fragment;
use promql::op::OpError;
use tokio::time::Instant;

use crate::coordination::records::LocalRecords;
use crate::data_path::fragments::{self, QueryLimits};
use crate::data_path::read_proof::prepare_read;
use crate::data_path::{emptied, split_reads};
use crate::local_node::LocalNode;
use crate::partitions::LocalPartition;
use crate::partitions::append::Proposer;

/// The reads and writes of one node.
#[derive(Debug)]
pub(crate) struct NodeService {
    pub(crate) node: Arc<LocalNode>,
    /// Appends frames to the replicas.
    pub(crate) proposer: Arc<Proposer>,
    /// What a query may use here.
    pub(crate) limits: QueryLimits,
    /// What is kept beside samples.
    pub(crate) records: LocalRecords,
}

impl NodeService {
    /// Reaches all partitions: those that are led here by a method call.
    pub(crate) fn client(self: &Arc<Self>) -> Arc<dyn IngesterClient> {
        let (clock, config) = (Arc::clone(&self.node.context.clock), &self.node.config.cluster);
        Arc::new(self.cluster_client().paced(clock, config.write_wait_ms_max))
    }

    /// The same for the records.
    pub(crate) fn records_client(self: &Arc<Self>) -> RecordsClient {
        self.cluster_client().records()
    }

    fn cluster_client(self: &Arc<Self>) -> ClusterClient {
        let (node, local) = (&self.node, Arc::<Self>::clone(self));
        match node.dialer.clone() {
            None => ClusterClient::of_one(node.routes.clone(), local),
            Some(dialer) => ClusterClient::new(
                node.routes.clone(),
                node.topology.clone(),
                Some((node.id, local)),
                dialer,
            ),
        }
    }

    /// A caller with older routes may lack a partition that has taken over some of the series.
    fn check_epoch(&self, epoch: u64) -> Result<(), NodeError> {
        let routes = self.node.routes.current();
        let newest = routes.regions.epoch();
        if epoch >= newest {
            return Ok(());
        }
        // Older versions cannot read such routes, and pass this text on to their clients.
        let remedy = if routes.regions.has_key_ranges() {
            "please retry; if this persists, upgrade the gateway, querier or ruler: the cluster has enabled scaling"
        } else {
            "please retry"
        };
        let text =
            format!("the request used routing epoch {epoch}, this node has {newest}; {remedy}");
        let failure = Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", text);
        Err(NodeError::StaleRoutes { failure, epoch: newest })
    }

    /// A partition that is not here is elsewhere: the caller only has to look again.
    fn local_partition(&self, id: PartitionId) -> Result<LocalPartition, NodeError> {
        self.node.partitions.get(id).ok_or_else(|| {
            let text = format!("partition {} is not on this node; retry with fresh routes", id.0);
            let failure = Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", text);
            NodeError::NotLeader { failure, leader: None }
        })
    }

    /// Adds the time of each scan in `messages` to the busy time of its replica.
    fn metered(&self, messages: FragmentStream, scope: &ReadScope) -> FragmentStream {
        let local = scope.partitions.iter().filter_map(|id| self.node.partitions.get(*id));
        let meters: Vec<_> = local.map(|local| (local.id, local.busy)).collect();
        let messages = messages.inspect(move |message| {
            if let Ok(FragmentMessage::End { source, took, .. }) = message
                && let Some((_, busy)) = meters.iter().find(|it| source.partition() == Some(it.0))
            {
                busy.add_scan(*took);
            }
        });
        messages.boxed()
    }

    /// Removes catalog versions that may lack deletes of the archive, so that queriers check the store. After a start from
    /// older data, such a version could match an equally old cached catalog.
    fn without_unverified_catalogs(&self, messages: FragmentStream) -> FragmentStream {
        let deletes_min = self.node.first_archive_deletes.get().copied();
        let messages = messages.map(move |mut message| {
            if let Ok(FragmentMessage::Roster { catalog, .. }) = &mut message {
                *catalog = catalog.filter(|it| deletes_min.is_some_and(|min| it.deletes >= min));
            }
            message
        });
        messages.boxed()
    }

    /// The heads of the partitions that `scope` names, each as fresh as it wants.
    async fn heads_in(&self, scope: &ReadScope) -> Result<Vec<Arc<Head>>, NodeError> {
        self.node.status.check_not_lost()?;
        self.check_epoch(scope.epoch)?;
        // Without partitions, the caller wants only the node's votes.
        if let Some(failure) = self.node.gate.suspension().filter(|_| !scope.partitions.is_empty())
        {
            return Err(failure.into());
        }
        let local = scope.partitions.iter().map(|id| self.local_partition(*id));
        let local = local.collect::<Result<Vec<LocalPartition>, NodeError>>()?;
        let needs_lease = !local.is_empty() && !matches!(scope.consistency, Consistency::Stale);
        if needs_lease {
            self.node.status.refresh_lease(&self.node.context.tasks);
        }
        prepare_read(&self.node.partitions, &local, scope).await?;
        if needs_lease {
            // Lost nodes can confirm each other's leadership.
            self.node.status.check_before_read().await?;
        }
        Ok(local.iter().map(|local| Arc::clone(local.group.machine())).collect())
    }
}

#[async_trait]
impl IngesterNode for NodeService {
    fn check_not_removed(&self) -> Result<(), NodeError> {
        self.node.status.check_not_lost()
    }

    async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, NodeError> {
        let outcome = self.append_all(vec![(to, frame)]).await.pop();
        outcome.expect("there is one outcome per frame")
    }

    async fn append_all(&self, frames: Vec<(Destination, Bytes)>) -> Vec<AppendOutcome> {
        let status = &self.node.status;
        if let Err(refusal) = status.check_not_lost() {
            return frames.iter().map(|_| Err(refusal.clone())).collect();
        }
        status.refresh_lease(&self.node.context.tasks);
        let deadline = Instant::now() + Duration::from_millis(self.node.config.write_timeout_ms);
        let (mut local, mut epochs) =
            (Vec::with_capacity(frames.len()), Vec::with_capacity(frames.len()));
        let deletes = self.node.meta.group.machine().deletes();
        if deletes.version > 0 {
            let is_current = || {
                let mut found =
                    frames.iter().filter_map(|(to, _)| self.local_partition(to.partition).ok());
                found.all(|partition| super::deletes::check_current(&deletes, &partition).is_ok())
            };
            super::deletes::await_current(is_current).await;
        }
        for (to, frame) in frames {
            let found =
                self.check_epoch(to.epoch).and_then(|()| self.local_partition(to.partition));
            epochs.push(found.and_then(|partition| {
                super::deletes::check_current(&deletes, &partition)?;
                local.push((partition.appender, to, frame));
                Ok(to.epoch)
            }));
        }
        let mut appended = self.proposer.append_all(local).await.into_iter();
        let outcome = |epoch: Result<u64, NodeError>| {
            let epoch = epoch?;
            let appended = appended.next().expect("there is one outcome per frame");
            appended.map_err(|failure| match NodeError::from(failure) {
                // The caller waits for newer routes, and sends the frame to its new owner.
                NodeError::StaleRoutes { failure, .. } => {
                    NodeError::StaleRoutes { failure, epoch: epoch + 1 }
                }
                refusal => refusal,
            })
        };
        let mut outcomes: Vec<AppendOutcome> = epochs.into_iter().map(outcome).collect();
        if outcomes.iter().any(Result::is_ok)
            && let Err(refusal) = status.confirm_membership(deadline).await
        {
            for outcome in outcomes.iter_mut().filter(|outcome| outcome.is_ok()) {
                *outcome = Err(refusal.clone());
            }
        }
        outcomes
    }

    async fn run(
        &self,
        fragment: Fragment,
        known: Option<Vec<CachedSteps>>,
        scope: ReadScope,
    ) -> Result<FragmentStream, NodeError> {
        let heads = self.heads_in(&scope).await?;
        split_reads::await_split_end(self.node.meta.group.machine(), &heads, &scope).await?;
        emptied::check_read(&self.node, &heads, fragment.needs())?;
        let messages = fragments::run(heads.clone(), fragment, known, self.limits.clone());
        let messages = self.metered(self.without_unverified_catalogs(messages), &scope);
        Ok(split_reads::check_stream(heads, scope, messages))
    }

    async fn ask(&self, question: IndexQuery, scope: ReadScope) -> Result<IndexAnswer, NodeError> {
        let heads = self.heads_in(&scope).await?;
        split_reads::await_split_end(self.node.meta.group.machine(), &heads, &scope).await?;
        let bytes_max = self.limits.bytes_max;
        let answer = match fragments::at_once(|| answer_at_once(&heads, &question, bytes_max)) {
            Some(answer) => answer,
            None => {
                let memory = self.node.context.memory.clone();
                answer_on_thread(heads.clone(), question, bytes_max, memory).await?
            }
        };
        split_reads::check_not_split(&heads, &scope)?;
        Ok(answer)
    }

    fn records(&self) -> Option<Arc<dyn RecordsNode>> {
        Some(Arc::new(self.records.clone()))
    }
}

/// The answer, if it is small and in memory.
fn answer_at_once(
    heads: &[Arc<Head>],
    question: &IndexQuery,
    bytes_max: usize,
) -> Option<IndexAnswer> {
    // The caller wants only the node's votes.
    if heads.is_empty() {
        return Some(IndexAnswer::default());
    }
    let (request, mut answer) = (&question.request, IndexAnswer::default());
    match &question.subject {
        IndexQueryKind::Series => {
            answer.series = select::series_at_once(heads, request, bytes_max)?;
        }
        IndexQueryKind::LabelNames => answer.texts = select::label_names_at_once(heads, request)?,
        IndexQueryKind::LabelValues(name) => {
            answer.texts = select::label_values_at_once(heads, name, request)?;
        }
        _ => return None,
    }
    Some(answer)
}

/// The answer, off the runtime's workers: it may take a walk over every series.
///
/// # Errors
/// When that panics, takes more memory than the question or `bytes_max` allows, or series cannot be read.
async fn answer_on_thread(
    heads: Vec<Arc<Head>>,
    question: IndexQuery,
    bytes_max: usize,
    memory: ProcessMemory,
) -> Result<IndexAnswer, Failure> {
    let answered = blocking::run(move || {
        answer(&heads, &question, bytes_max, &memory).map_err(|it| it.failure)
    })
    .await;
    answered.map_err(|error| {
        Failure::new(FailureKind::Internal, "err-varve-internal", error.to_string())
    })?
}

/// The memory for one pass over label pairs. It grows with their number, so that some dozen passes count all of them.
fn lease_pass(heads: &[Arc<Head>], memory: &ProcessMemory) -> MemoryLease {
    const BYTES_PER_PAIR: u64 = 4;
    let pairs: u64 = heads.iter().map(|head| head.stats().pairs).sum();
    let mut lease = memory.lease_up_to(MemoryLevel::Queries);
    // The smallest pass is free, and a larger one only saves time.
    for bytes in [PASS_BYTES, usize::try_from(pairs * BYTES_PER_PAIR).unwrap_or(usize::MAX)] {
        lease.cover(bytes).ok();
    }
    lease
}

/// The memory for the sets of series of a pass, which cannot be made smaller.
fn lease_series_sets(
    heads: &[Arc<Head>],
    tenant: &TenantId,
    memory: &ProcessMemory,
) -> Result<MemoryLease, OpError> {
    let mut lease = memory.lease_up_to(MemoryLevel::Queries);
    lease.cover(select::series_sets_bytes(heads, tenant)).map_err(|error| {
        let text = format!("this ingester cannot count its series now: {error}; please retry");
        OpError::new(FailureKind::Unavailable, "err-varve-total-query-memory", text)
    })?;
    Ok(lease)
}

fn list_too_large(error: MemoryExhausted) -> OpError {
    let text = format!(
        "the list is too large for this ingester: {error}; select fewer series, a shorter time range, or set limit"
    );
    OpError::new(FailureKind::Execution, "err-varve-query-memory", text)
}

fn answer(
    heads: &[Arc<Head>],
    IndexQuery { subject, request }: &IndexQuery,
    bytes_max: usize,
    memory: &ProcessMemory,
) -> Result<IndexAnswer, OpError> {
    let mut lease = memory.lease();
    let tenant = &request.tenant;
    let mut answer = IndexAnswer::default();
    // What is listed is resident already. Encoding it takes as much again.
    let mut charge = |bytes| lease.cover(bytes).map_err(list_too_large);
    match subject {
        IndexQueryKind::Series => {
            answer.series = select::charged_series(heads, request, bytes_max, &mut charge)?;
        }
        IndexQueryKind::LabelNames => answer.texts = select::label_names(heads, request)?,
        IndexQueryKind::LabelValues(name) => {
            answer.texts = select::charged_label_values(heads, name, request, &mut charge)?;
        }
        IndexQueryKind::Metadata(family) => {
            answer.families = select::metadata(heads, tenant, family.as_deref());
        }
        IndexQueryKind::Exemplars => {
            let sets = &request.matcher_sets;
            answer.exemplars = select::exemplars(heads, tenant, sets, request.range);
        }
        IndexQueryKind::Cardinality(after) => {
            let _sets = lease_series_sets(heads, tenant, memory)?;
            let pass = lease_pass(heads, memory);
            answer.cardinality =
                select::partial_cardinality(heads, tenant, after.as_ref(), pass.bytes());
        }
        IndexQueryKind::LabelCardinality(query) => {
            let _sets = lease_series_sets(heads, tenant, memory)?;
            let pass = lease_pass(heads, memory);
            answer.cardinality = select::label_cardinality(heads, request, query, pass.bytes())?;
        }
    }
    Ok(answer)
}
