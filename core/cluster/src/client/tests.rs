//! The client of a cluster over real sockets, with nodes in memory that misbehave on demand.

mod barrier;
mod batches;
mod outages;
mod pruning;
mod single;
mod sources;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::post;
use chassis::{Context, grpc};
use futures::stream::StreamExt;
use model::{FailureKind, RegionMap};
use promql::roster::NameRemoval;
use proto::ingester as pb;
use proto::ingester::ingester_client::IngesterClient as Calls;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};

use super::node::{IngesterNode, NodeError};
use super::nodes::Nodes;
use super::reads::{Consistency, Omissions};
use super::*;
use crate::routing_table::{PartitionRoute, RoutingTable};
use crate::service::IngesterService;
use crate::testing::{
    MemoryNode, Mood, VERSION, answer_of, answer_since, dense_text, fragments_of, partition,
};
use crate::topology::{Leader, NodeLocation, PartitionReplicas, Topology, TopologyWatch};

const PARTITIONS: u32 = 6;
const SOON: Duration = Duration::from_secs(20);

/// Three nodes, each with a replica of all partitions; node `n` leads those that leave `n - 1` when
/// divided by three.
struct Cluster {
    context: Context,
    nodes: BTreeMap<u64, Arc<MemoryNode>>,
    servers: Vec<grpc::GrpcServer>,
    topology: TopologyWatch,
    routes: RoutingTableWatch,
    client: ClusterClient,
}

impl Cluster {
    async fn start() -> Self {
        let context = Context::system();
        let ids = (0..PARTITIONS).map(PartitionId);
        let place = |id: PartitionId| {
            let leader = Some(u64::from(id.0 % 3) + 1);
            PartitionReplicas { id, leader, term: 1, nodes: vec![1, 2, 3] }
        };
        let partitions = ids.map(place).collect();
        let topology =
            TopologyWatch::new(Topology { cluster: [7; 16], partitions, ..Topology::default() });
        let routes = routes();
        let (mut nodes, mut servers) = (BTreeMap::new(), vec![]);
        for id in 1..=3 {
            let node = Arc::new(MemoryNode::default());
            let own = (0..PARTITIONS).map(|id| (PartitionId(id), partition(id)));
            node.partitions.lock().extend(own);
            let server = serve(&context, Arc::clone(&node), &routes, &topology).await;
            let address = server.local_address().to_string();
            let place = NodeLocation { address, zone: String::new() };
            topology.update(|topology| drop(topology.nodes.insert(id, place.clone())));
            nodes.insert(id, node);
            servers.push(server);
        }
        let local: Arc<dyn IngesterNode> = Arc::<MemoryNode>::clone(&nodes[&1]);
        let dialer = dialer(&context);
        let client = ClusterClient::new(routes.clone(), topology.clone(), Some((1, local)), dialer);
        Self { context, nodes, servers, topology, routes, client }
    }

    /// With a client that gives up soon.
    fn impatient(self) -> Self {
        let nodes = Nodes::new(None, dialer(&self.context));
        let (routes, topology) = (self.routes.clone(), self.topology.clone());
        let timeout = Duration::from_millis(50);
        Self { client: ClusterClient::with_timeout(routes, topology, nodes, timeout), ..self }
    }

    /// With a client that hears who leads from nobody but those whom it asks.
    fn untold(self) -> Self {
        let topology = TopologyWatch::new(Topology::clone(&self.topology.current()));
        let dialer = dialer(&self.context);
        Self { client: ClusterClient::new(self.routes.clone(), topology, None, dialer), ..self }
    }

    fn set_mood(&self, node: u64, mood: Mood) {
        *self.nodes[&node].mood.lock() = mood;
    }

    /// Waits until somebody waits for a node.
    async fn await_call(&self, node: u64) {
        while self.nodes[&node].waiting.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
    }

    fn calls(&self) -> Vec<Vec<Vec<u32>>> {
        self.nodes.values().map(|node| std::mem::take(&mut *node.calls.lock())).collect()
    }

    async fn append(&self, partition: u32) -> Result<AppendAck, Failure> {
        let routes = self.routes.current();
        let to = routes.destination(&routes.partitions[partition as usize]);
        self.client.append(to, Bytes::from_static(b"frame")).await
    }

    /// What the client hears of a fragment, partition by partition.
    async fn hear(&self, client: &dyn IngesterReader) -> Result<String, Failure> {
        Self::gather(client.run(fragment()).await?).await
    }

    async fn gather(mut stream: FragmentStream) -> Result<String, Failure> {
        let mut heard = BTreeMap::<SourceId, Vec<FragmentMessage>>::new();
        while let Some(message) = stream.next().await {
            let message = message?;
            let (FragmentMessage::Roster { source, .. }
            | FragmentMessage::Tile { source, .. }
            | FragmentMessage::End { source, .. }) = message;
            heard.entry(source).or_default().push(message);
        }
        Ok(answers_text(&heard))
    }

    /// Has no node know one of the calls any more, as if all were of another version.
    fn forget(&self, call: &str) {
        let unknown = || async { tonic::Status::unimplemented("unknown").into_http::<Body>() };
        for server in &self.servers {
            let (routes, topology) = (self.routes.clone(), self.topology.clone());
            let service = IngesterService::server(Arc::<MemoryNode>::default(), routes, topology);
            let path = format!("/varve.ingester.v1.Ingester/{call}");
            server.install(grpc::mount(Router::new().route(&path, post(unknown)), service));
        }
    }

    /// Has a node lead a partition from now on.
    fn elect(&self, partition: u32, node: u64) {
        self.topology.update(|topology| {
            let term = topology.partitions[partition as usize].term + 1;
            topology.learn_leader(PartitionId(partition), Leader { node, term });
        });
    }

    /// Has another node lead a partition, and waits until `followed` have it.
    async fn elect_and_tell(&self, followed: &TopologyWatch) {
        let mut changes = followed.subscribe();
        self.elect(4, 1);
        let is_known = |topology: &Arc<Topology>| topology.partitions[4].leader == Some(1);
        timeout(SOON, changes.wait_for(is_known)).await.unwrap().unwrap();
    }

    async fn stop(self) {
        let Self { context, servers, client, .. } = self;
        drop(client);
        // Whoever watches a node does so until it stops itself.
        context.tasks.stop();
        for server in servers {
            server.drain(SOON).await;
        }
        context.tasks.drain(SOON).await.unwrap();
    }
}

/// Keeps a paused clock from advancing while a test waits for sockets, so that a circuit breaker stays open on a slow machine.
///
/// The test needs `start_paused`: on a clock that is paused between two milliseconds, even a sleep of zero does not end.
struct FrozenClock(mpsc::SyncSender<()>);

impl FrozenClock {
    fn new() -> Self {
        let (sender, receiver) = mpsc::sync_channel(0);
        // Tokio does not advance the clock while a blocking task runs. The timeout keeps a broken test from hanging.
        tokio::task::spawn_blocking(move || receiver.recv_timeout(SOON));
        Self(sender)
    }

    /// Continues in real time.
    fn resume(self) {
        tokio::time::resume();
        self.0.send(()).expect("the test waits for no timer while the clock is frozen");
    }
}

fn routes() -> RoutingTableWatch {
    let partition = |id| PartitionRoute { id: PartitionId(id), generation: 1 };
    let partitions = (0..PARTITIONS).map(partition).collect();
    RoutingTableWatch::new(RoutingTable { regions: RegionMap::even(5, PARTITIONS), partitions })
}

fn dialer(context: &Context) -> grpc::Dialer {
    grpc::Dialer::new(context.tasks.clone(), None)
}

async fn serve(
    context: &Context,
    node: Arc<MemoryNode>,
    routes: &RoutingTableWatch,
    topology: &TopologyWatch,
) -> grpc::GrpcServer {
    let server =
        grpc::GrpcServer::bind("127.0.0.1:0".parse().unwrap(), None, context).await.unwrap();
    let service = IngesterService::server(node, routes.clone(), topology.clone());
    server.install(grpc::mount(Router::new(), service));
    server
}

fn fragment() -> Fragment {
    fragments_of("rate(requests_total[5m])", NameRemoval::Immediate).pop().unwrap()
}

fn expected(lacking: &[u32]) -> String {
    let nothing = |source| {
        let (counts, took, annotations) = (None, Duration::ZERO, vec![]);
        let end = FragmentMessage::End {
            source,
            samples_read: 0,
            counts,
            took,
            annotations,
            store_reads: None,
        };
        let (roster, complete) = (SharedRoster::default(), TimeRange::ALL);
        vec![
            FragmentMessage::Roster { source, roster, complete, resume_point: None, catalog: None },
            end,
        ]
    };
    let of = |id: u32| {
        let source = SourceId::Partition(PartitionId(id));
        let answer = match lacking.contains(&id) {
            true => nothing(source),
            false => answer_of(PartitionId(id), &partition(id), &fragment()).unwrap(),
        };
        (source, answer)
    };
    answers_text(&(0..PARTITIONS).map(of).collect())
}

fn answers_text(answers: &BTreeMap<SourceId, Vec<FragmentMessage>>) -> String {
    answers.values().map(Vec::as_slice).map(dense_text).collect()
}

fn lost() -> NodeError {
    NodeError::Lost(Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", "gone"))
}

/// Names a leader who was elected after those that everybody knows.
fn not_leader(leader: Option<u64>) -> NodeError {
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-no-leader", "not me");
    NodeError::NotLeader { failure, leader: leader.map(|node| Leader { node, term: 2 }) }
}

#[tokio::test]
async fn each_node_is_called_once_for_all_that_it_leads() {
    let cluster = Cluster::start().await;
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    assert_eq!(cluster.calls(), [[[0, 3]], [[1, 4]], [[2, 5]]]);
    let request = SeriesRequest {
        tenant: TenantId::anonymous(),
        matcher_sets: vec![],
        range: TimeRange::ALL,
        limit: 3,
    };
    let hosts = cluster.client.label_values("instance", request.clone()).await.unwrap();
    assert_eq!(hosts, ["host-0-0", "host-0-1", "host-0-2"]);
    assert_eq!(cluster.client.series(request).await.unwrap().len(), 3);
    cluster.stop().await;
}

#[tokio::test]
async fn who_keeps_answers_hears_of_each_node_what_is_new() {
    let cluster = Cluster::start().await;
    let fragment = Fragment { counted: None, ..fragment() };
    let known =
        |id| CachedSteps { source: PartitionId(id).into(), version: VERSION, steps: id as usize };
    let known: Vec<_> = (0..PARTITIONS).map(known).collect();
    let stream = cluster.client.run_since(fragment.clone(), known.clone()).await.unwrap();
    let of = |id| {
        let answer = answer_since(PartitionId(id), &partition(id), &fragment, Some(&known));
        (SourceId::Partition(PartitionId(id)), answer.unwrap())
    };
    let expected = (0..PARTITIONS).map(of).collect::<BTreeMap<_, _>>();
    assert_eq!(Cluster::gather(stream).await.unwrap(), answers_text(&expected));
    let keys = fragment_keys(&fragment);
    let states = cluster.client.partition_states(&fragment, &keys, None).await.unwrap();
    let mut sources: Vec<_> = states.iter().filter_map(|state| state.source.partition()).collect();
    sources.sort_unstable();
    assert_eq!(sources, cluster.client.partitions(&keys));
    cluster.stop().await;
}

#[tokio::test]
async fn a_partition_is_found_where_its_leader_is_now() {
    let cluster = Cluster::start().await;
    cluster.set_mood(2, Mood::Refusing(not_leader(Some(3))));
    assert_eq!(cluster.append(1).await.unwrap().accepted, 5);
    assert_eq!(cluster.calls(), [vec![], vec![vec![1]], vec![vec![1]]]);
    cluster.append(1).await.unwrap();
    assert_eq!(cluster.calls(), [vec![], vec![], vec![vec![1]]], "it is remembered");
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_is_replaced_before_the_first_message_and_left_alone_for_a_while() {
    let clock = FrozenClock::new();
    let cluster = Cluster::start().await;
    cluster.set_mood(3, Mood::Refusing(lost()));
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    assert_eq!(cluster.calls()[2], [[2, 5]]);
    cluster.append(2).await.unwrap();
    assert_eq!(cluster.calls()[2], [[0; 0]; 0], "it rests");
    clock.resume();
    cluster.stop().await;
}

#[tokio::test]
async fn another_clusters_node_where_a_member_was_is_as_good_as_lost() {
    let cluster = Cluster::start().await;
    let failure = Failure::new(FailureKind::Invalid, "err-varve-foreign-cluster", "not yours");
    cluster.set_mood(3, Mood::Refusing(NodeError::Final(failure)));
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    assert_eq!(cluster.append(2).await.unwrap().accepted, 5);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_that_leads_again_is_called_at_once() {
    let clock = FrozenClock::new();
    let cluster = Cluster::start().await;
    cluster.set_mood(3, Mood::Refusing(lost()));
    cluster.append(2).await.unwrap();
    cluster.elect(2, 1);
    cluster.append(2).await.unwrap();
    cluster.set_mood(3, Mood::Good);
    cluster.elect(2, 3);
    cluster.calls();
    cluster.append(2).await.unwrap();
    assert_eq!(cluster.calls(), [vec![], vec![], vec![vec![2]]]);
    clock.resume();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn whom_another_replica_names_takes_the_place_of_a_lost_leader() {
    let clock = FrozenClock::new();
    let cluster = Cluster::start().await.untold();
    cluster.set_mood(2, Mood::Refusing(lost()));
    cluster.set_mood(3, Mood::Refusing(not_leader(Some(1))));
    assert_eq!(cluster.append(4).await.unwrap().accepted, 5);
    assert_eq!(cluster.calls(), [[[4]], [[4]], [[4]]]);
    cluster.append(4).await.unwrap();
    assert_eq!(cluster.calls(), [vec![vec![4]], vec![], vec![]], "it is remembered");
    clock.resume();
    cluster.stop().await;
}

#[tokio::test]
async fn a_partition_that_has_left_a_node_is_looked_for_on_others() {
    let cluster = Cluster::start().await;
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", "not here");
    cluster.set_mood(2, Mood::Refusing(NodeError::NotLeader { failure, leader: None }));
    assert_eq!(cluster.append(4).await.unwrap().accepted, 5);
    cluster.stop().await;
}

#[tokio::test]
async fn a_stream_that_breaks_off_later_is_a_failure() {
    let cluster = Cluster::start().await;
    cluster.set_mood(2, Mood::BreakingOff);
    let failure = cluster.hear(&cluster.client).await.unwrap_err();
    assert_eq!((failure.id, &*failure.message), ("err-varve-test", "the disk has gone"));
    cluster.stop().await;
}

#[tokio::test]
async fn nobody_waits_for_a_leader_that_hangs_once_there_is_another() {
    let cluster = Cluster::start().await;
    cluster.set_mood(2, Mood::Hanging);
    let append = cluster.append(4);
    let elect = async {
        cluster.await_call(2).await;
        cluster.elect(4, 3);
    };
    let (ack, ()) = timeout(SOON, async { tokio::join!(append, elect) }).await.unwrap();
    assert_eq!(ack.unwrap().accepted, 5);
    cluster.stop().await;
}

#[tokio::test]
async fn who_is_told_of_no_election_asks_others_while_the_leader_is_silent() {
    let cluster = Cluster::start().await.untold();
    cluster.set_mood(2, Mood::Hanging);
    let elect = async {
        cluster.await_call(2).await;
        cluster.elect(4, 3);
    };
    let (ack, ()) = timeout(SOON, async { tokio::join!(cluster.append(4), elect) }).await.unwrap();
    assert_eq!(ack.unwrap().accepted, 5);
    assert_eq!(cluster.calls(), [vec![], vec![vec![4]], vec![vec![4]]]);
    cluster.append(4).await.unwrap();
    assert_eq!(cluster.calls(), [vec![], vec![], vec![vec![4]]], "it is remembered");
    cluster.stop().await;
}

#[tokio::test]
async fn nobody_waits_for_a_node_that_hangs_and_was_asked_because_nobody_led() {
    let cluster = Cluster::start().await;
    cluster.set_mood(2, Mood::Hanging);
    let (id, nodes) = (PartitionId(4), vec![2, 3, 1]);
    let leaderless = PartitionReplicas { id, leader: None, term: 1, nodes };
    cluster.topology.update(|topology| topology.partitions[4] = leaderless);
    let elect = async {
        cluster.await_call(2).await;
        cluster.elect(4, 3);
    };
    let (ack, ()) = timeout(SOON, async { tokio::join!(cluster.append(4), elect) }).await.unwrap();
    assert_eq!(ack.unwrap().accepted, 5);
    assert_eq!(cluster.calls(), [vec![], vec![vec![4]], vec![vec![4]]]);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_a_node_that_hangs_and_was_asked_while_the_leader_rested() {
    let clock = FrozenClock::new();
    let cluster = Cluster::start().await;
    cluster.topology.update(|topology| topology.partitions[2].nodes = vec![2, 3]);
    cluster.set_mood(2, Mood::Hanging);
    cluster.set_mood(3, Mood::Refusing(lost()));
    let repair = async {
        cluster.await_call(2).await;
        cluster.set_mood(3, Mood::Good);
        clock.resume();
    };
    let (ack, ()) = timeout(SOON, async { tokio::join!(cluster.append(2), repair) }).await.unwrap();
    assert_eq!(ack.unwrap().accepted, 5);
    assert_eq!(cluster.calls(), [vec![], vec![vec![2]], vec![vec![2], vec![2]]]);
    cluster.stop().await;
}

#[tokio::test]
async fn work_ends_when_the_caller_goes() {
    let cluster = Cluster::start().await;
    cluster.set_mood(2, Mood::FallingSilent);
    let waiting = |cluster: &Cluster| cluster.nodes[&2].waiting.load(Ordering::SeqCst);
    let stream = cluster.client.run(fragment()).await.unwrap();
    assert_eq!(waiting(&cluster), 1);
    drop(stream);
    let begun = Instant::now();
    while waiting(&cluster) > 0 {
        assert!(begun.elapsed() < SOON, "the node works on");
        tokio::task::yield_now().await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn what_nobody_answers_for_is_a_failure_or_told_to_who_takes_less() {
    let cluster = Cluster::start().await;
    let place = |leader| {
        move |topology: &mut Topology| {
            let id = PartitionId(4);
            topology.partitions[4] = PartitionReplicas { id, leader, term: 1, nodes: vec![2] };
        }
    };
    cluster.topology.update(place(Some(2)));
    cluster.topology.update(|topology| drop(topology.nodes.remove(&2)));
    let cluster = cluster.impatient();
    let failure = cluster.append(4).await.unwrap_err();
    assert_eq!((failure.kind, failure.id), (FailureKind::Unavailable, "err-varve-no-leader"));
    assert_eq!(failure.message, "no leader of partition 4 can be reached; please retry");
    assert_eq!(cluster.hear(&cluster.client).await.unwrap_err().id, "err-varve-no-leader");
    let omissions = Arc::new(Omissions::default());
    let options = ReadOptions { omissions: Some(Arc::clone(&omissions)), ..ReadOptions::default() };
    let lenient = cluster.client.reading(options).unwrap();
    assert_eq!(cluster.hear(&*lenient).await.unwrap(), expected(&[4]));
    let warning = omissions.warning().unwrap();
    assert!(warning.starts_with("partial response: series of partition 4 are missing: no leader"));
    cluster.stop().await;
}

#[tokio::test]
async fn who_takes_stale_answers_asks_the_replicas_at_hand() {
    let cluster = Cluster::start().await;
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    let stale = cluster.client.reading(options).unwrap();
    assert_eq!(cluster.hear(&*stale).await.unwrap(), expected(&[]));
    assert_eq!(cluster.calls(), [vec![(0..PARTITIONS).collect::<Vec<_>>()], vec![], vec![]]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_replica_that_has_nothing_to_tell_sends_stale_reads_elsewhere() {
    let cluster = Cluster::start().await;
    cluster.set_mood(1, Mood::Refusing(not_leader(None)));
    let before = cluster.topology.current();
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    let stale = cluster.client.reading(options).unwrap();
    assert_eq!(cluster.hear(&*stale).await.unwrap(), expected(&[]));
    assert_eq!(cluster.topology.current(), before, "it says nothing about leaders");
    cluster.stop().await;
}

#[tokio::test]
async fn calls_of_another_cluster_and_messages_that_are_too_large_reach_no_ingester() {
    let cluster = Cluster::start().await;
    let channel = |node: u64| {
        let address = &cluster.topology.current().nodes[&node].address;
        dialer(&cluster.context).channel(address).unwrap()
    };
    let to = cluster.routes.current().destination(&cluster.routes.current().partitions[1]);
    let foreign = RemoteNode::new(2, [8; 16], channel(2), &cluster.context.tasks);
    let refused = foreign.append(to, Bytes::new()).await.unwrap_err().into_failure();
    assert_eq!((refused.kind, refused.id), (FailureKind::Unavailable, "err-varve-foreign-cluster"));
    let own = RemoteNode::new(2, [7; 16], channel(2), &cluster.context.tasks);
    let huge = Bytes::from(vec![0; 33 << 20]);
    let refused = own.append(to, huge).await.unwrap_err();
    let NodeError::Final(failure) = refused else { panic!("{refused:?}") };
    assert_eq!((failure.kind, failure.id), (FailureKind::TooLarge, "err-varve-message-too-large"));
    let frame = Bytes::from(vec![0; 33 << 20]);
    let careless = pb::AppendRequest { frame, ..pb::AppendRequest::default() };
    let status = Calls::new(channel(2)).append(careless).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::OutOfRange, "{status}");
    assert_eq!(cluster.calls()[1], [[0; 0]; 0]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_node_that_talks_nonsense_is_as_good_as_lost() {
    let cluster = Cluster::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let stop = cluster.context.tasks.stopping();
    cluster.context.tasks.spawn("nonsense", async move {
        tokio::pin!(stop);
        loop {
            tokio::select! {
                connection = listener.accept() => {
                    connection.unwrap().0.write_all(&[0x5a; 4_000]).await.ok();
                }
                () = &mut stop => return,
            }
        }
    });
    let place = NodeLocation { address, zone: String::new() };
    cluster.topology.update(|topology| drop(topology.nodes.insert(3, place)));
    assert_eq!(cluster.append(2).await.unwrap().accepted, 5);
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    cluster.stop().await;
}

#[tokio::test]
async fn reads_follow_newer_routes() {
    let cluster = Cluster::start().await;
    let stale = Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", "old");
    cluster.set_mood(2, Mood::Refusing(NodeError::StaleRoutes { failure: stale, epoch: 6 }));
    let reroute = |partitions: u32| {
        let routes = RoutingTable::clone(&cluster.routes.current());
        let slots = RegionMap::even(routes.regions.epoch() + 1, partitions);
        let partitions = routes.partitions.into_iter().take(partitions as usize).collect();
        cluster.routes.publish(RoutingTable { regions: slots, partitions });
    };
    let hear = cluster.hear(&cluster.client);
    let publish = async {
        while cluster.nodes[&2].calls.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        cluster.set_mood(2, Mood::Good);
        reroute(PARTITIONS);
    };
    let (heard, ()) = tokio::join!(hear, publish);
    assert_eq!(heard.unwrap(), expected(&[]));
    cluster.stop().await;
}

#[tokio::test]
async fn a_process_without_an_ingester_follows_those_that_have_one() {
    let cluster = Cluster::start().await;
    let peers = [3, 1].map(|id| cluster.topology.current().nodes[&id].address.clone());
    let peers = [&["127.0.0.1:1".to_owned()][..], &peers].concat();
    let (routes, topology) = follow(&peers, &dialer(&cluster.context)).await.unwrap();
    assert_eq!(*routes.current(), *cluster.routes.current());
    assert_eq!(*topology.current(), *cluster.topology.current());
    cluster.elect_and_tell(&topology).await;
    let nobody = follow(&peers[..1], &dialer(&cluster.context)).await.unwrap_err();
    assert_eq!(nobody.id, "err-varve-node-unreachable");
    cluster.stop().await;
}

#[tokio::test]
async fn a_process_without_an_ingester_is_told_what_changes_without_asking() {
    let cluster = Cluster::start().await;
    let peers = [cluster.topology.current().nodes[&2].address.clone()];
    let (_, topology) = follow(&peers, &dialer(&cluster.context)).await.unwrap();
    cluster.forget("Locate");
    cluster.elect_and_tell(&topology).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_process_without_an_ingester_asks_nodes_that_do_not_know_how_to_be_watched() {
    let cluster = Cluster::start().await;
    cluster.forget("Watch");
    let peers = [cluster.topology.current().nodes[&2].address.clone()];
    let (_, topology) = follow(&peers, &dialer(&cluster.context)).await.unwrap();
    cluster.elect_and_tell(&topology).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_process_without_an_ingester_leaves_a_node_that_lacks_the_newest_routes() {
    let mut cluster = Cluster::start().await;
    let old = cluster.routes.current();
    // Cut off from the others, but not from whoever follows it.
    let isolated = RoutingTableWatch::new(RoutingTable::clone(&old));
    let isolated = serve(&cluster.context, Arc::default(), &isolated, &cluster.topology).await;
    let peers = [isolated.local_address().to_string()];
    cluster.servers.push(isolated);
    let dialer = dialer(&cluster.context);
    let (routes, topology) = follow(&peers, &dialer).await.unwrap();
    let client = ClusterClient::new(routes.clone(), topology, None, dialer);
    let newer =
        RoutingTable { regions: RegionMap::even(6, PARTITIONS), ..RoutingTable::clone(&old) };
    cluster.routes.publish(newer.clone());
    let stale = Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", "old");
    cluster.set_mood(2, Mood::Refusing(NodeError::StaleRoutes { failure: stale, epoch: 6 }));
    // It fails once there are newer routes, or when they do not come.
    client.append(old.destination(&old.partitions[1]), Bytes::new()).await.unwrap_err();
    assert_eq!(*routes.current(), newer);
    drop(client);
    cluster.stop().await;
}
