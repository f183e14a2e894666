//! Who writes to a simulated cluster through the client of gateways and queriers.

#![expect(clippy::future_not_send, reason = "a simulation runs on one thread")]

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use archive::store::ArchiveStore;
use bytes::Bytes;
use chassis::Context;
use chassis::grpc::Dialer;
use chassis::network::Network;
use cluster::client::follow;
use cluster::{
    AppendAck, ClusterClient, FrameBuilder, FrameRef, IngesterClient, PartitionRoute, RejectReason,
    RoutingTable, RoutingTableWatch, TopologyWatch,
};
use model::{Failure, Key, Labels, PartitionId, Position, SeriesRef};

use super::air::Air;
use super::history::History;
use super::site::SimulatedClock;
use super::source::{Sample, SampleTime, Source};
use super::workload::{position, tenant_of};
use crate::config::ClusterConfig;
use crate::planted::{self, Bug};

/// How often a write is sent again before its writer gives up.
const TRIES: usize = 30;
/// Between two tries.
const RETRY: Duration = Duration::from_millis(100);
/// How many ways there are to read: by a majority's word, and by the leader's lease.
pub(super) const READS: usize = 2;
/// How late a [late client](connect_late) gets each version of the routes, and how long it keeps it at least. A read waits
/// two seconds for newer ones.
pub(super) const ROUTES_LAG: Duration = Duration::from_secs(1);
/// Between two checks for newer routes. Some versions last only for one step of a split.
const ROUTES_POLL: Duration = Duration::from_millis(10);

/// Which clients make new requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Traffic {
    #[default]
    All,
    /// All read, and write only the series with lower keys.
    Below(Key),
    ReadsOnly,
    Idle,
}

impl Traffic {
    pub(super) const fn has_writes(self) -> bool {
        matches!(self, Self::All | Self::Below(_))
    }

    /// Whether a write may include this series.
    pub(super) fn admits(self, labels: &Labels) -> bool {
        !matches!(self, Self::Below(key) if position(labels).key >= key)
    }
}

/// What the clients of one simulation share.
#[derive(Debug, Clone)]
pub(super) struct Shared {
    pub(super) peers: Vec<String>,
    /// Where nodes take remote write.
    pub(super) gateways: Vec<String>,
    pub(super) history: Rc<RefCell<History>>,
    /// Where samples go that leave the partitions.
    pub(super) archive: Option<ArchiveStore>,
    /// Whether there are several tenants and metrics.
    pub(super) scales: bool,
    /// How old samples are.
    pub(super) sample_time: SampleTime,
    /// Which requests are made for now.
    pub(super) traffic: Rc<Cell<Traffic>>,
    /// Nothing new is written any more.
    pub(super) is_over: Rc<Cell<bool>>,
}

/// Writes a little to one partition, or to all at once.
struct Writer {
    source: Source,
    client: ClusterClient,
    routes: RoutingTableWatch,
    history: Rc<RefCell<History>>,
    /// Refs of acks, with the generation under which they hold.
    refs: BTreeMap<(PartitionId, Labels), (u64, SeriesRef)>,
}

/// Writes until it is over.
pub(super) async fn write(id: usize, seed: u64, shared: Shared) -> turmoil::Result {
    let (client, routes) = connect(&shared.peers).await;
    let source = Source::new(id, seed, &shared);
    let history = shared.history;
    let mut writer = Writer { source, client, routes, history, refs: BTreeMap::new() };
    while !shared.is_over.get() {
        tokio::time::sleep(writer.source.pause()).await;
        if !shared.traffic.get().has_writes() {
            continue;
        }
        let routes = writer.routes.current();
        let owner = |labels: &Labels| routes.regions.owner(routed(labels));
        let is_for_all = writer.source.count.is_multiple_of(2);
        let mut samples = writer.source.draw(|kept, once| is_for_all || owner(kept) == owner(once));
        samples.retain(|sample| shared.traffic.get().admits(&sample.labels));
        if !samples.is_empty() {
            writer.send(samples).await;
        }
    }
    Ok(())
}

/// A client of the cluster, once a node answers.
pub(super) async fn connect(peers: &[String]) -> (ClusterClient, RoutingTableWatch) {
    connect_through(peers, Arc::new(Air)).await
}

/// As [`connect`], through `network`.
pub(super) async fn connect_through(
    peers: &[String],
    network: Arc<dyn Network>,
) -> (ClusterClient, RoutingTableWatch) {
    let (routes, topology, dialer) = follow_cluster(peers, network).await;
    let client = ClusterClient::new(routes.clone(), topology, None, dialer);
    let wait_ms_max = ClusterConfig::default().write_wait_ms_max;
    (client.paced(Arc::new(SimulatedClock::default()), wait_ms_max), routes)
}

/// A client whose routes are stale for [`ROUTES_LAG`] after each change.
pub(super) async fn connect_late(peers: &[String]) -> ClusterClient {
    let (newest, topology, dialer) = follow_cluster(peers, Arc::new(Air)).await;
    let mut known = newest.current();
    let routes = RoutingTableWatch::new(RoutingTable::clone(&known));
    let late = routes.clone();
    dialer.tasks().spawn_until_stopping("late-routes", async move {
        loop {
            while newest.current() == known {
                tokio::time::sleep(ROUTES_POLL).await;
            }
            known = newest.current();
            tokio::time::sleep(ROUTES_LAG).await;
            let mut table = RoutingTable::clone(&known);
            if planted::has(Bug::PrunesByWriteOwnership) {
                table.partitions.retain(|route| !known.regions.region(route.id).is_empty());
            }
            late.publish(table);
        }
    });
    ClusterClient::new(routes, topology, None, dialer)
}

async fn follow_cluster(
    peers: &[String],
    network: Arc<dyn Network>,
) -> (RoutingTableWatch, TopologyWatch, Dialer) {
    let context = Context::new(Arc::new(SimulatedClock::default()));
    let dialer = Dialer::new(context.tasks, None).through(Some(network));
    loop {
        if let Ok((routes, topology)) = follow(peers, &dialer).await {
            return (routes, topology, dialer);
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// The position by which a writer routes a series.
fn routed(labels: &Labels) -> Position {
    let mut routed = position(labels);
    if planted::has(Bug::KeyFromName) {
        // Only one suffix is removed, so the family of this is the whole name.
        routed.key = Key::of(&tenant_of(labels), &format!("{}_sum", labels.metric_name()));
    }
    routed
}

impl Writer {
    /// Sends samples until somebody says what became of each. As a gateway, it looks at the newest routes before
    /// each try: some may belong to another partition by now.
    async fn send(&mut self, mut left: Vec<Sample>) {
        for _ in 0..TRIES {
            let routes = self.routes.current();
            let mut parts = Vec::new();
            for route in &routes.partitions {
                let is_own =
                    |sample: &mut Sample| routes.regions.owner(routed(&sample.labels)) == route.id;
                let own: Vec<Sample> = left.extract_if(.., is_own).collect();
                if !own.is_empty() {
                    parts.push((route, self.frame(route, &own), own));
                }
            }
            let frames = parts
                .iter()
                .map(|(route, (frame, _), _)| (routes.destination(route), frame.clone()));
            let outcomes = self.client.append_all(frames.collect()).await;
            for ((route, (_, new), own), outcome) in parts.into_iter().zip(outcomes) {
                if !self.record(route, &own, new, outcome) {
                    left.extend(own);
                }
            }
            if left.is_empty() {
                return;
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Records a partition's response to a frame with `new` series. Returns whether all `samples` are known to be stored.
    fn record(
        &mut self,
        route: &PartitionRoute,
        samples: &[Sample],
        new: Vec<Labels>,
        appended: Result<AppendAck, Failure>,
    ) -> bool {
        let Source { id, count, .. } = self.source;
        let what = format!("{id}-{count} to partition {}", route.id.0);
        let mut history = self.history.borrow_mut();
        let ack = match appended {
            Ok(ack) => ack,
            Err(failure) => {
                history.unanswered += 1;
                history.note(&format!("{what} is not answered: {}", failure.id));
                if !failure.is_retryable() {
                    history.violate(format!("a write is refused for good: {failure}"));
                }
                return false;
            }
        };
        let is_unknown = |(reason, _): &(RejectReason, u32)| *reason == RejectReason::UnknownRef;
        if new.len() < samples.len() && ack.rejected.iter().any(is_unknown) {
            // Series have left the partition, and it has forgotten them: it is sent their labels, and says so.
            self.refs.retain(|(partition, _), _| *partition != route.id);
            return false;
        }
        if !ack.rejected.is_empty() {
            let (reasons, text) = (&ack.rejected, &ack.first_rejection);
            history.violate(format!("samples are rejected: {reasons:?}, {text:?}"));
            return false;
        }
        samples.iter().for_each(|sample| history.ack(id, &sample.labels, sample.t));
        history.note(&format!("{what} is acked"));
        for (labels, series) in new.into_iter().zip(&ack.new_refs) {
            self.refs.insert((route.id, labels), (route.generation, *series));
        }
        true
    }

    /// The frame for a partition, and the series that it brings, in its order.
    fn frame(&self, route: &PartitionRoute, samples: &[Sample]) -> (Bytes, Vec<Labels>) {
        let mut builder = FrameBuilder::default();
        builder.start(&tenant_of(&samples[0].labels));
        let mut new = Vec::new();
        for Sample { labels, t, value } in samples {
            let known = self.refs.get(&(route.id, labels.clone()));
            let series = match known.filter(|(generation, _)| *generation == route.generation) {
                Some((_, series)) => FrameRef::Known(*series),
                None => {
                    new.push(labels.clone());
                    FrameRef::New(builder.add_series(labels.encoded()))
                }
            };
            builder.push(series, *t, *value);
        }
        (builder.finish(), new)
    }
}
