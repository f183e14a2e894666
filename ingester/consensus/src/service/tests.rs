//! Groups of three replicas that speak over real sockets, on stores that lose what was not synced.

mod claim;
mod early_election;
mod hung_disk;
mod level;
mod liveness;
mod lost;
mod purge;
mod replicate;
mod resume;
mod room;
mod slow;
mod stopping;
mod votes;
mod zones;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chassis::Context;
use chassis::grpc::{Dialer, GrpcServer, mount};
use model::machine::GroupId;
use model::storage::memory::MemoryState;
use model::storage::{Column, StateStore};
use proto::raft::answer::Answer;
use proto::raft::call::Question;
use proto::raft::raft_client::RaftClient;
use proto::raft::{Call, LogId, Vote, VoteRequest, Way};
use tokio::time::Instant;
use tonic::Code;

use super::*;
use crate::codec::{Applied, encode_applied};
use crate::group::Group;
use crate::node::RaftNode;
use crate::simulation::{HeldState, MemoryLog};
use crate::storage::log::{LogRead as _, LogStore};
use crate::storage::{OpenError, Storage};
use crate::testing::{CLUSTER, Journal, Surroundings, journal_key, raft_node};

const SOON: Duration = Duration::from_secs(20);

/// What outlives the process of a node.
#[derive(Debug, Clone, Default)]
struct Disk {
    log: Arc<MemoryLog>,
    state: Arc<MemoryState>,
}

/// A node with a replica, whose id is that of the node.
struct Node {
    context: Context,
    server: GrpcServer,
    group: Arc<Group<Journal>>,
    raft: RaftNode,
    surroundings: Arc<Surroundings>,
    disk: Disk,
    /// The state store of `disk`, which a test can hold or fill.
    state: HeldState,
}

/// Three of them. What one knows of the others' addresses, all do.
struct Trio {
    nodes: Vec<Node>,
}

impl Disk {
    fn log(&self) -> Arc<dyn LogStore> {
        Arc::<MemoryLog>::clone(&self.log)
    }
}

impl Node {
    async fn start(node: u64) -> Self {
        Self::start_on(Disk::default(), node, "127.0.0.1:0").await
    }

    async fn start_on(disk: Disk, node: u64, address: &str) -> Self {
        Self::start_through(disk.log(), disk, node, address).await
    }

    /// Reaches its log through `log`.
    async fn start_through(log: Arc<dyn LogStore>, disk: Disk, node: u64, address: &str) -> Self {
        let context = Context::system();
        let server = GrpcServer::bind(address.parse().unwrap(), None, &context).await.unwrap();
        let surroundings = Arc::<Surroundings>::default();
        let state = HeldState::new(Arc::<MemoryState>::clone(&disk.state));
        let storage = Storage::for_test(log, Arc::new(state.clone()), &context.tasks);
        let raft = raft_node(node, storage, &surroundings, &context.tasks);
        server.install(mount(axum::Router::new(), raft.service()));
        let id = GroupId { partition: 0, replica: node };
        let restore = |state_id, state| Journal::restore(state_id, state).map_err(OpenError::from);
        let group = raft.open(id, node == 1, restore).await.unwrap();
        Self { context, server, group, raft, surroundings, disk, state }
    }

    fn address(&self) -> String {
        self.server.local_address().to_string()
    }

    /// Lets this node know where `other` is.
    fn meet(&self, other: &Self) {
        self.surroundings.addresses.lock().insert(other.raft.id(), other.address());
    }

    fn commands(&self) -> String {
        self.group.machine().text()
    }

    fn state_id(&self) -> u64 {
        self.group.machine().state_id()
    }

    async fn has(&self, commands: &str) {
        until(commands, || self.commands() == commands).await;
    }

    async fn stop(self) -> Disk {
        let Self { context, server, group, raft, disk, .. } = self;
        group.stop().await;
        drop((group, raft));
        server.drain(Duration::from_millis(100)).await;
        drop(server);
        context.tasks.drain(SOON).await.unwrap();
        disk
    }
}

/// Has all of `nodes` know where the others are.
fn introduce(nodes: &[Node]) {
    for node in nodes {
        nodes.iter().for_each(|other| node.meet(other));
    }
}

impl Trio {
    async fn form() -> Self {
        let mut nodes = Vec::new();
        for node in 1..=3 {
            nodes.push(Node::start(node).await);
        }
        Self::of(nodes).await
    }

    /// Node 1 has founded the group, which now takes in the others.
    async fn of(nodes: Vec<Node>) -> Self {
        introduce(&nodes);
        let trio = Self { nodes };
        trio.propose("a").await;
        let leader = &trio.nodes[0].group;
        for node in 2..=3 {
            leader.add_learner(node, node).await.unwrap();
        }
        until("caught up", || (2..=3).all(|node| leader.is_caught_up(node))).await;
        leader.set_voters(BTreeSet::from([1, 2, 3]), false).await.unwrap();
        let all_vote = || trio.nodes.iter().all(|node| node.group.is_voter());
        until("all know that they vote", all_vote).await;
        trio
    }

    /// Has a node come back that was there before, on its `disk`.
    async fn return_node(&mut self, node: u64, disk: Disk) {
        self.nodes.push(Node::start_on(disk, node, "127.0.0.1:0").await);
        introduce(&self.nodes);
    }

    async fn leader(&self) -> &Node {
        until("a leader", || self.nodes.iter().any(|node| node.group.leads())).await;
        self.nodes.iter().find(|node| node.group.leads()).unwrap()
    }

    /// Has whoever leads commit `command`.
    async fn propose(&self, command: &'static str) {
        loop {
            let group = &self.leader().await.group;
            if group.execute(Bytes::from_static(command.as_bytes())).await.is_ok() {
                return;
            }
        }
    }

    async fn all_have(&self, commands: &str) {
        for node in &self.nodes {
            node.has(commands).await;
        }
    }

    /// Stops node 3 and goes on until its next entry, "b", is in no log any more. Returns what it has.
    async fn outdate(&mut self) -> Disk {
        let away = self.nodes.remove(2).stop().await;
        for command in ["b", "c"] {
            self.propose(command).await;
            self.leader().await.group.checkpoint().await.unwrap();
        }
        self.propose("d").await;
        let leader = self.leader().await;
        leader.group.checkpoint().await.unwrap();
        // openraft cuts the log once no attempt to reach the follower is under way.
        let id = leader.group.id();
        let last = away.log.last_index(GroupId { partition: 0, replica: 3 });
        let next = last.unwrap().unwrap() + 1;
        until("the log is cut", || {
            let mut is_there = false;
            let mut visit = |_: u64, _: &[u8]| {
                is_there = true;
                ControlFlow::Break(())
            };
            leader.disk.log.read(id, next..next + 1, &mut visit).unwrap();
            !is_there
        })
        .await;
        away
    }

    async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

/// Waits until it is so; what takes longer than [`SOON`] does not happen.
async fn until(what: &str, is_so: impl Fn() -> bool + Send + Sync) {
    let wait = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(SOON, wait).await.unwrap_or_else(|_| panic!("{what}: not in {SOON:?}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_one_grows_to_three_and_outlives_its_leader() {
    let mut trio = Trio::form().await;
    trio.propose("b").await;
    trio.all_have("ab").await;
    assert!(!trio.nodes[0].group.may_read(), "with other voters, reads have to ask");
    trio.nodes[0].group.ensure_linearizable().await.unwrap();
    trio.nodes[0].group.ensure_lease().await.unwrap();
    trio.nodes[1].group.ensure_linearizable().await.unwrap_err();
    trio.nodes[1].group.ensure_lease().await.unwrap_err();
    let disk = trio.nodes.remove(0).stop().await;
    trio.propose("c").await;
    trio.all_have("abc").await;
    disk.log.crash();
    disk.state.crash();
    trio.return_node(1, disk).await;
    trio.propose("d").await;
    trio.all_have("abcd").await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_is_no_voter_before_it_is_made_one() {
    let nodes = [Node::start(1).await, Node::start(2).await];
    introduce(&nodes);
    let [leader, learner] = [&nodes[0].group, &nodes[1].group];
    assert!(!learner.is_voter());
    leader.add_learner(2, 2).await.unwrap();
    until("caught up", || leader.is_caught_up(2)).await;
    assert!(!learner.is_voter());
    leader.set_voters(BTreeSet::from([1, 2]), false).await.unwrap();
    until("it votes", || learner.is_voter()).await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_proposed_until_a_majority_of_them_has_agreed() {
    let (node, other) = (Node::start(1).await, Node::start(2).await);
    node.meet(&other);
    let leader = &node.group;
    leader.add_learner(2, 2).await.unwrap();
    until("caught up", || leader.is_caught_up(2)).await;
    until("agreed", || !leader.members().is_proposed).await;
    other.stop().await;
    let change = leader.set_voters(BTreeSet::from([1, 2]), false);
    let proposed = until("proposed", || leader.members().is_proposed);
    futures::future::select(std::pin::pin!(change), std::pin::pin!(proposed)).await;
    assert!(leader.members().is_proposed, "one of two has agreed");
    assert!(leader.members().is_changing);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_does_not_report_its_leader_for_each_entry() {
    let nodes = [Node::start(1).await, Node::start(2).await];
    introduce(&nodes);
    nodes[0].group.add_learner(2, 2).await.unwrap();
    for count in 1..=50 {
        nodes[0].group.execute(Bytes::from_static(b"a")).await.unwrap();
        until("it is logged", || nodes[1].group.status().last_index > Some(count + 1)).await;
    }
    let reports = nodes[1].surroundings.leader_reports.load(Ordering::SeqCst);
    assert!((1..10).contains(&reports), "{reports} reports");
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_transfers_its_leadership() {
    let trio = Trio::form().await;
    assert!(trio.nodes[0].group.transfer_leadership_to(3).await);
    trio.propose("b").await;
    assert!(trio.nodes[2].group.leads());
    trio.all_have("ab").await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_accepts_writes_again_after_a_transfer_to_a_removed_one() {
    let trio = Trio::form().await;
    let group = &trio.nodes[0].group;
    group.set_voters([1].into(), false).await.unwrap();
    group.transfer_leadership_to(3).await;
    trio.propose("b").await;
    trio.nodes[0].has("ab").await;
    trio.stop().await;
}

/// Has whoever leads speak to deaf ears. Tells whether it then still answered by its lease, which has to end.
async fn answers_for_a_moment(trio: &Trio) -> bool {
    let leader = &trio.leader().await.group;
    let others = trio.nodes.iter().filter(|node| node.group.id() != leader.id());
    let hearing: Vec<_> = others
        .map(|node| {
            let (id, cluster) = (node.group.id(), CLUSTER.to_vec().into());
            let way = Way { cluster, partition: 0, from: 0, to: id.replica };
            (&node.raft.replicas, id, node.raft.replicas.find(&way).unwrap())
        })
        .collect();
    hearing.iter().for_each(|(replicas, id, _)| replicas.remove(*id));
    let is_answered = leader.ensure_lease().await.is_ok();
    while leader.ensure_lease().await.is_ok() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    leader.ensure_linearizable().await.unwrap_err();
    for (replicas, id, replica) in hearing {
        replicas.add(id, replica);
    }
    is_answered
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_answers_by_its_lease_for_a_moment_after_it_was_heard() {
    let trio = Trio::form().await;
    // A machine that has other things to do may let the moment pass.
    let answers = async {
        while !answers_for_a_moment(&trio).await {
            // One that was not answered for long is silent, until it is replaced.
            trio.propose("").await;
        }
    };
    tokio::time::timeout(SOON, answers).await.unwrap();
    trio.propose("b").await;
    trio.all_have("ab").await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_that_was_away_too_long_goes_on_from_a_checkpoint() {
    let mut trio = Trio::form().await;
    let away = trio.outdate().await;
    let lagging = || trio.nodes.iter().flat_map(|node| node.group.lagging()).collect::<Vec<_>>();
    until("its leader knows", || lagging() == [3]).await;
    trio.return_node(3, away).await;
    trio.all_have("abcd").await;
    until("nobody lags", || trio.nodes.iter().all(|node| node.group.lagging().is_empty())).await;
    let follower = &trio.nodes[2];
    assert_ne!(follower.state_id(), 1, "its state is a new one");
    let old = follower.disk.state.get(Column::Meta, &journal_key(1)).unwrap();
    assert_eq!(old, None, "the old one is gone");
    trio.propose("e").await;
    trio.all_have("abcde").await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_knows_who_stays_behind_until_it_has_caught_up() {
    let mut trio = Trio::form().await;
    let away = trio.nodes.remove(2).stop().await;
    trio.propose("b").await;
    let stragglers = |trio: &Trio| {
        let told = trio.nodes.iter().flat_map(|node| {
            node.group.watch_followers(Duration::from_millis(1));
            node.group.stragglers()
        });
        told.collect::<Vec<_>>()
    };
    // For a moment, a follower that does not answer may only be slow.
    until("one is behind", || stragglers(&trio) == [3]).await;
    trio.return_node(3, away).await;
    until("nobody is", || stragglers(&trio).is_empty()).await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_for_others_are_refused_and_change_nothing() {
    let node = Node::start(1).await;
    let applied = node.group.applied_index();
    let address = node.address();
    let channel = Dialer::new(node.context.tasks.clone(), None).channel(&address).unwrap();
    let way = Way { cluster: CLUSTER.to_vec().into(), partition: 0, from: 2, to: 1 };
    let elsewhere = Way { cluster: vec![6; 16].into(), ..way.clone() };
    let dead = Way { to: 9, ..way.clone() };
    for (way, expected) in [
        (elsewhere, "this node belongs to another cluster"),
        (dead, "partition 0 (replica 9) is not running on this node"),
        (way, "the message is malformed: it has no vote"),
    ] {
        let question = Some(Question::Vote(VoteRequest::default()));
        let calls = Calls {
            calls: vec![Call { way: Some(way.clone()), number: 4, question }],
            heartbeat: None,
        };
        let mut client = RaftClient::new(channel.clone());
        let answers = client.control(stream::iter([calls])).await.unwrap();
        let answer = answers.into_inner().message().await.unwrap().unwrap().answers.remove(0);
        assert_eq!(answer.number, 4);
        assert_eq!(answer.answer, Some(Answer::Refusal(expected.to_owned())));
        let request = AppendRequest { way: Some(way), ..AppendRequest::default() };
        let mut answers = client.append(stream::iter([request])).await.unwrap().into_inner();
        let status = answers.message().await.unwrap_err();
        assert_eq!(status.message(), expected);
    }
    let entry =
        proto::raft::Entry { payload: vec![0; MESSAGE_BYTES_MAX].into(), ..Default::default() };
    let large = AppendRequest { entries: vec![entry], ..AppendRequest::default() };
    let mut client = RaftClient::new(channel).max_encoding_message_size(usize::MAX);
    let mut answers = client.append(stream::iter([large])).await.unwrap().into_inner();
    assert_eq!(answers.message().await.unwrap_err().code(), Code::OutOfRange);
    assert_eq!(node.group.applied_index(), applied);
    assert!(node.group.leads());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_that_does_not_come_is_given_up() {
    const TIMEOUT: Duration = Duration::from_millis(20);
    let node = Node::start(1).await;
    let way = Way { cluster: CLUSTER.to_vec().into(), partition: 0, from: 2, to: 1 };
    let surroundings = Arc::<Surroundings>::default();
    let replicas = Replicas::new(CLUSTER, Arc::<Surroundings>::clone(&surroundings));
    replicas.add(node.group.id(), node.raft.replicas.find(&way).unwrap());
    let (tasks, arrivals) = (node.context.tasks.clone(), node.raft.log.writer.arrivals());
    let service = RaftService::with_timeout(TIMEOUT, replicas, tasks, arrivals);
    node.server.install(mount(axum::Router::new(), service));
    let address = node.address();
    let channel = Dialer::new(node.context.tasks.clone(), None).channel(&address).unwrap();
    let applied = encode_applied(b"applied", &Applied::default()).into();
    let head = SnapshotHead { way: Some(way), vote: Some(Vote::default()), applied, resumes: None };
    for pieces in [vec![], vec![SnapshotPiece { piece: Some(Piece::Head(head)) }]] {
        let silent = stream::iter(pieces).chain(stream::pending());
        let status = RaftClient::new(channel.clone()).install(silent).await.unwrap_err();
        let expected = (Code::DeadlineExceeded, "nothing was received for 20ms");
        assert_eq!((status.code(), status.message()), expected);
    }
    assert_eq!(surroundings.refused("late"), 2);
    assert!(node.group.leads());
    node.stop().await;
}
