//! The client of a cluster: each partition is asked at the node that leads it, with one call a node. A read asks
//! only the partitions that can have its [keys](super::keys).
//!
//! Appends can be repeated because samples are idempotent. A stream is repeated only before its first
//! message, because whoever reads it has used the others. The partitions of this node itself are asked
//! by plain calls.
//!
//! A single node is a cluster of one. There is no leader to look for and nobody else to ask, so its client
//! makes one plain call, and whatever that says is the answer, unless a split has changed the routes meanwhile.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::grpc::Dialer;
use futures::stream::{StreamExt, select_all};
use model::cardinality::labels_too_large;
use model::tenant::TENANT_LABEL;
use model::{Clock, Failure, KeyRange, Labels, Matcher, PartitionId, TenantId, Tenants, TimeRange};
use promql::fragment::Fragment;
use promql::roster::SharedRoster;

use super::keys::{fragment_keys, question_keys};
use super::node::{
    AppendOutcome, IndexAnswer, IndexQuery, IndexQueryKind, IngesterNode, NodeError, ReadScope,
};
use super::nodes::Nodes;
use super::read_barrier::ReadBarrier;
use super::reads::ReadOptions;
use super::records::RecordsClient;
use super::router::PartitionRouter;
use super::{
    AppendAck, CachedSteps, Cardinality, CardinalityMerger, Count, Destination, FamilyMetadata,
    FanIn, FanOut, FragmentMessage, FragmentStream, IngesterClient, IngesterReader,
    LabelCardinality, LabelCardinalityMerger, LabelCardinalityQuery, LabelCardinalityRequest,
    PartialCardinality, PartitionState, SelectedCardinality, SeriesExemplars, SeriesRequest,
    states_of, without_series,
};
use crate::pacing::RequestPacer;
use crate::routing_table::{RoutingTable, RoutingTableWatch};
use crate::topology::TopologyWatch;

/// How long leaders are looked for. An election takes about a second, and the next one as long again.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a request checks for newer routes.
const ROUTES_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of those checks before the request fails.
const ROUTES_POLLS: u32 = 100;
/// The number of times that a frame is sent during those checks.
const STALE_ATTEMPTS: u32 = 4;

/// Speaks to all nodes of a cluster. Cheap to clone; all clones share their connections.
#[derive(Debug, Clone)]
pub struct ClusterClient {
    routes: RoutingTableWatch,
    cluster: Cluster,
    options: ReadOptions,
    barrier: Arc<ReadBarrier>,
    fan_in: Arc<OnceLock<Arc<dyn FanIn>>>,
    pacer: Option<Arc<RequestPacer>>,
}

/// The nodes of a cluster, as their client sees them.
#[derive(Debug, Clone)]
pub(super) enum Cluster {
    /// This node, which no other can join.
    One(Arc<dyn IngesterNode>),
    /// Any number, of which each partition has a leader.
    Many(Arc<PartitionRouter>),
}

impl ClusterClient {
    /// A client that follows `routes` and `topology`. `local` is this node's ingester with the node's id, if
    /// it has one; `dialer` reaches the others.
    #[must_use]
    pub fn new(
        routes: RoutingTableWatch,
        topology: TopologyWatch,
        local: Option<(u64, Arc<dyn IngesterNode>)>,
        dialer: Dialer,
    ) -> Self {
        Self::with_timeout(routes, topology, Nodes::new(local, dialer), LEADER_TIMEOUT)
    }

    /// The client of a single node, which has all partitions of `routes` and no way to other nodes.
    #[must_use]
    pub fn of_one(routes: RoutingTableWatch, node: Arc<dyn IngesterNode>) -> Self {
        Self::of(routes, Cluster::One(node))
    }

    /// The same client, whose writes wait up to `wait_ms_max` for others, here and at their leaders together.
    #[must_use]
    pub fn paced(self, clock: Arc<dyn Clock>, wait_ms_max: u64) -> Self {
        Self { pacer: Some(Arc::new(RequestPacer::new(clock, wait_ms_max))), ..self }
    }

    /// What reaches the records of the same cluster.
    #[must_use]
    pub fn records(&self) -> RecordsClient {
        RecordsClient(self.cluster.clone())
    }

    pub(super) fn with_timeout(
        routes: RoutingTableWatch,
        topology: TopologyWatch,
        nodes: Nodes,
        timeout: Duration,
    ) -> Self {
        let router = Arc::new(PartitionRouter::new(topology, nodes, timeout));
        Self::of(routes, Cluster::Many(router))
    }

    fn of(routes: RoutingTableWatch, cluster: Cluster) -> Self {
        let options = ReadOptions::default();
        Self {
            routes,
            cluster,
            options,
            barrier: Arc::default(),
            fan_in: Arc::default(),
            pacer: None,
        }
    }

    /// The partitions that can have one of `keys`, by `routes`.
    fn scope(&self, routes: &RoutingTable, keys: &[KeyRange]) -> ReadScope {
        let all = routes.partitions.iter().map(|partition| partition.id);
        let partitions = all.filter(|id| routes.regions.may_have(*id, keys)).collect();
        let (epoch, consistency) = (routes.regions.epoch(), self.options.consistency);
        ReadScope { partitions, epoch, consistency, proof: None }
    }

    /// Makes `call` for the partitions of `keys`. The second list has those that the answer lacks, which is also
    /// written down in the omissions that the caller gave.
    async fn read<T, F>(
        &self,
        router: &Arc<PartitionRouter>,
        keys: &[KeyRange],
        call: impl Fn(Arc<dyn IngesterNode>, ReadScope) -> F + Sync,
    ) -> Result<(Vec<T>, Vec<PartitionId>), Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, NodeError>> + Send + 'static,
    {
        let mut routes = self.routes.current();
        loop {
            let omissions = self.options.omissions.as_deref();
            let scope = self.scope(&routes, keys);
            match self.barrier.read(router, scope, omissions.is_some(), &call).await {
                Ok(routed) => {
                    if !routed.lacking.is_empty() {
                        let failure = routed.failure();
                        omissions.ok_or_else(|| failure.clone())?.add(&routed.lacking, &failure);
                    }
                    let answers = routed.answers.into_iter().map(|called| called.answer);
                    return Ok((answers.collect(), routed.lacking));
                }
                Err(NodeError::StaleRoutes { failure, epoch }) => {
                    let wanted = epoch.max(routes.regions.epoch() + 1);
                    // Partitions may have joined: all of them are asked anew.
                    routes = self.newer_routes(wanted, ROUTES_POLLS).await.ok_or(failure)?;
                }
                Err(refusal) => return Err(refusal.into_failure()),
            }
        }
    }

    async fn ask(
        &self,
        subject: IndexQueryKind,
        request: SeriesRequest,
    ) -> Result<IndexAnswer, Failure> {
        let limit = request.limit;
        Ok(IndexAnswer::merge(self.answers(subject, request).await?, limit))
    }

    /// One answer of each node.
    async fn answers(
        &self,
        subject: IndexQueryKind,
        request: SeriesRequest,
    ) -> Result<Vec<IndexAnswer>, Failure> {
        let question = IndexQuery { subject, request };
        let keys = question_keys(&question);
        let router = match &self.cluster {
            Cluster::Many(router) => router,
            Cluster::One(node) => loop {
                let scope = self.scope(&self.routes.current(), &keys);
                let epoch = scope.epoch;
                match node.ask(question.clone(), scope).await {
                    // A partition was split meanwhile.
                    Err(NodeError::StaleRoutes { .. })
                        if self.routes.current().regions.epoch() > epoch => {}
                    answer => return Ok(vec![answer.map_err(NodeError::into_failure)?]),
                }
            },
        };
        let call = |node: Arc<dyn IngesterNode>, scope| {
            let question = question.clone();
            async move { node.ask(question, scope).await }
        };
        Ok(self.read(router, &keys, call).await?.0)
    }

    async fn run_for(
        &self,
        fragment: Fragment,
        keys: &[KeyRange],
        known: Option<Vec<CachedSteps>>,
    ) -> Result<FragmentStream, Failure> {
        match &self.cluster {
            Cluster::One(node) => {
                let scope = self.scope(&self.routes.current(), keys);
                node.run(fragment, known, scope).await.map_err(NodeError::into_failure)
            }
            // Boxed, so that the call of a single node does not take the memory of all that a cluster may need.
            Cluster::Many(router) => {
                Box::pin(self.run_on_many(router, fragment, keys, known)).await
            }
        }
    }

    async fn run_on_many(
        &self,
        router: &Arc<PartitionRouter>,
        fragment: Fragment,
        keys: &[KeyRange],
        known: Option<Vec<CachedSteps>>,
    ) -> Result<FragmentStream, Failure> {
        let call = |node: Arc<dyn IngesterNode>, scope: ReadScope| {
            let (fragment, mut known) = (fragment.clone(), known.clone());
            if let Some(known) = &mut known {
                let is_asked = |id: PartitionId| scope.partitions.contains(&id);
                known.retain(|known| known.source.partition().is_some_and(is_asked));
            }
            async move { begun(node.run(fragment, known, scope).await?).await }
        };
        let (mut streams, lacking) = self.read(router, keys, call).await?;
        streams.extend(lacking.into_iter().map(nothing));
        Ok(match (<[FragmentStream; 1]>::try_from(streams), self.fan_in.get()) {
            (Ok([stream]), _) => stream,
            (Err(streams), Some(fan_in)) => fan_in.merge(streams),
            (Err(streams), None) => select_all(streams).boxed(),
        })
    }

    async fn append_to_leaders(
        &self,
        router: &PartitionRouter,
        mut frames: Vec<(Destination, Bytes)>,
    ) -> Vec<AppendOutcome> {
        if let Some(pacer) = &self.pacer {
            let nodes = router.topology().nodes.len();
            pacer.hold(&mut frames, nodes).await;
        }
        let mut outcomes = router.append_all(frames.clone()).await;
        let mut attempts = 1;
        // A split that is restarted or canceled accepts the frames again, and no newer routes announce that.
        while !self.await_routes(&outcomes, ROUTES_POLLS / STALE_ATTEMPTS).await
            && attempts < STALE_ATTEMPTS
        {
            attempts += 1;
            let mut positions = Vec::new();
            let mut stale = Vec::new();
            for (position, (to, frame)) in frames.iter().enumerate() {
                if matches!(outcomes[position], Err(NodeError::StaleRoutes { .. })) {
                    positions.push(position);
                    stale.push((Destination { round_ms: Some(0), ..*to }, frame.clone()));
                }
            }
            let retried = router.append_all(stale).await;
            for (position, outcome) in positions.into_iter().zip(retried) {
                outcomes[position] = outcome;
            }
        }
        outcomes
    }

    /// Waits for the routes that stale `outcomes` ask for, so that the caller can use them at once. Returns false on timeout.
    async fn await_routes(&self, outcomes: &[AppendOutcome], polls: u32) -> bool {
        let wanted = |outcome: &AppendOutcome| match outcome {
            Err(NodeError::StaleRoutes { epoch, .. }) => Some(*epoch),
            _ => None,
        };
        let epoch = outcomes.iter().filter_map(wanted).max();
        let Some(epoch) = epoch else { return true };
        Box::pin(self.newer_routes(epoch, polls)).await.is_some()
    }

    /// The routes as soon as they are at least of `epoch`; `None` when they do not come.
    async fn newer_routes(&self, epoch: u64, polls: u32) -> Option<Arc<RoutingTable>> {
        for _ in 0..polls {
            self.routes.want(epoch);
            let routes = self.routes.current();
            if routes.regions.epoch() >= epoch {
                return Some(routes);
            }
            tokio::time::sleep(ROUTES_POLL_INTERVAL).await;
        }
        None
    }
}

#[async_trait]
impl IngesterClient for ClusterClient {
    fn routes(&self) -> RoutingTableWatch {
        self.routes.clone()
    }

    async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, Failure> {
        let outcome = self.append_all(vec![(to, frame)]).await.pop();
        outcome.expect("there is one outcome per frame")
    }

    async fn append_all(
        &self,
        frames: Vec<(Destination, Bytes)>,
    ) -> Vec<Result<AppendAck, Failure>> {
        let outcomes = match &self.cluster {
            Cluster::One(node) => {
                let outcomes = node.append_all(frames).await;
                self.await_routes(&outcomes, ROUTES_POLLS).await;
                outcomes
            }
            // Boxed for the same reason as a fragment's call.
            Cluster::Many(router) => Box::pin(self.append_to_leaders(router, frames)).await,
        };
        outcomes.into_iter().map(|outcome| outcome.map_err(NodeError::into_failure)).collect()
    }
}

#[async_trait]
impl IngesterReader for ClusterClient {
    fn partitions(&self, keys: &[KeyRange]) -> Vec<PartitionId> {
        self.scope(&self.routes.current(), keys).partitions
    }

    fn reading(&self, options: ReadOptions) -> Option<Arc<dyn IngesterReader>> {
        match &self.cluster {
            Cluster::One(_) => None,
            Cluster::Many(_) => Some(Arc::new(Self { options, ..self.clone() })),
        }
    }

    fn set_fan_in(&self, fan_in: Arc<dyn FanIn>) {
        self.fan_in.get_or_init(|| fan_in);
    }

    fn set_fan_out(&self, fan_out: Arc<dyn FanOut>) {
        if let Cluster::Many(router) = &self.cluster {
            router.fan_out.get_or_init(|| fan_out);
        }
    }

    async fn run(&self, fragment: Fragment) -> Result<FragmentStream, Failure> {
        let keys = fragment_keys(&fragment);
        self.run_for(fragment, &keys, None).await
    }

    async fn run_since(
        &self,
        fragment: Fragment,
        known: Vec<CachedSteps>,
    ) -> Result<FragmentStream, Failure> {
        let keys = fragment_keys(&fragment);
        self.run_for(fragment, &keys, Some(known)).await
    }

    async fn partition_states(
        &self,
        fragment: &Fragment,
        keys: &[KeyRange],
        known: Option<Vec<CachedSteps>>,
    ) -> Result<Vec<PartitionState>, Failure> {
        states_of(self.run_for(without_series(fragment), keys, known).await?).await
    }

    async fn series(&self, request: SeriesRequest) -> Result<Vec<Labels>, Failure> {
        Ok(self.ask(IndexQueryKind::Series, request).await?.series)
    }

    async fn label_names(&self, request: SeriesRequest) -> Result<Vec<String>, Failure> {
        Ok(self.ask(IndexQueryKind::LabelNames, request).await?.texts)
    }

    async fn label_values(
        &self,
        name: &str,
        request: SeriesRequest,
    ) -> Result<Vec<String>, Failure> {
        Ok(self.ask(IndexQueryKind::LabelValues(name.to_owned()), request).await?.texts)
    }

    async fn metadata(
        &self,
        tenant: &TenantId,
        family: Option<&str>,
    ) -> Result<Vec<FamilyMetadata>, Failure> {
        let subject = IndexQueryKind::Metadata(family.map(str::to_owned));
        Ok(self.ask(subject, everything(tenant)).await?.families)
    }

    async fn exemplars(
        &self,
        tenant: &TenantId,
        matcher_sets: Vec<Vec<Matcher>>,
        range: TimeRange,
    ) -> Result<Vec<SeriesExemplars>, Failure> {
        let request = SeriesRequest { matcher_sets, range, ..everything(tenant) };
        Ok(self.ask(IndexQueryKind::Exemplars, request).await?.exemplars)
    }

    async fn cardinality(&self, tenants: &Tenants, top: usize) -> Result<Cardinality, Failure> {
        let (mut merger, mut series_by_tenant) = (CardinalityMerger::new(top), vec![]);
        loop {
            let counted = merger.counted().cloned();
            let mut partials = vec![];
            for tenant in tenants.ids() {
                let subject = IndexQueryKind::Cardinality(counted.clone());
                let answers = self.answers(subject, everything(tenant)).await?;
                let first = partials.len();
                partials.extend(answers.into_iter().map(|answer| answer.cardinality));
                let series: u64 = partials[first..].iter().map(|partial| partial.series).sum();
                if series > 0 && tenants.single().is_none() {
                    series_by_tenant.push(Count { name: tenant.to_string(), count: series });
                }
            }
            partials.extend(tenant_label(&series_by_tenant));
            if !merger.add(partials) {
                return Ok(merger.finish());
            }
        }
    }
    async fn label_cardinality(
        &self,
        request: LabelCardinalityRequest,
    ) -> Result<SelectedCardinality, Failure> {
        let LabelCardinalityRequest { series, names, top, bytes_max } = request;
        let mut merger = LabelCardinalityMerger::new(top);
        loop {
            let after = merger.counted().cloned();
            let query = LabelCardinalityQuery { names: names.clone(), after, bytes_max };
            let subject = IndexQueryKind::LabelCardinality(query);
            let answers = self.answers(subject, series.clone()).await?.into_iter();
            let answers: Vec<_> = answers.map(|answer| answer.cardinality).collect();
            if answers.iter().map(PartialCardinality::bytes).sum::<u64>() > bytes_max {
                return Err(labels_too_large(bytes_max));
            }
            if !merger.add(answers) {
                return Ok(merger.finish());
            }
        }
    }
}

/// The label that tells tenants apart, as if it were stored. Each pass takes the values that belong to it.
fn tenant_label(series_by_tenant: &[Count]) -> Option<PartialCardinality> {
    (!series_by_tenant.is_empty()).then(|| {
        let (name, values) = (TENANT_LABEL.to_owned(), series_by_tenant.to_vec());
        let labels = vec![LabelCardinality { name, bytes: 0, values }];
        PartialCardinality { labels, ..PartialCardinality::default() }
    })
}

/// All that a tenant has.
pub(super) fn everything(tenant: &TenantId) -> SeriesRequest {
    let (tenant, matcher_sets) = (tenant.clone(), Vec::new());
    SeriesRequest { tenant, matcher_sets, range: TimeRange::ALL, limit: 0 }
}

/// The stream as soon as it has a first message: until then another node can take its place.
async fn begun(mut stream: FragmentStream) -> Result<FragmentStream, NodeError> {
    let first = stream.next().await.transpose().map_err(NodeError::from)?;
    Ok(futures::stream::iter(first.map(Ok)).chain(stream).boxed())
}

/// What a partition without series would say.
fn nothing(partition: PartitionId) -> FragmentStream {
    let source = partition.into();
    let roster = FragmentMessage::complete_roster(source, SharedRoster::default());
    let (counts, took, annotations, store_reads) = (None, Duration::ZERO, Vec::new(), None);
    let end =
        FragmentMessage::End { source, samples_read: 0, counts, took, annotations, store_reads };
    futures::stream::iter([Ok(roster), Ok(end)]).boxed()
}
