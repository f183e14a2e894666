//! Raft groups that host a machine of their own, by what the crate shows to everybody: on one node and on three, with
//! restarts, a snapshot and a change of leader.

#![expect(clippy::unwrap_used, clippy::panic, reason = "whatever goes wrong fails the test")]

#[path = "records/machine.rs"]
mod machine;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chassis::Context;
use chassis::grpc::{Dialer, GrpcServer, mount};
use consensus::{
    Environment, Group, GroupId, NodeIdentity, OpenError, RaftNode, Storage, TransportError,
};
use machine::{Records, set};
use parking_lot::Mutex;
use tempfile::TempDir;
use uuid::Uuid;

const CLUSTER: Uuid = Uuid::from_bytes([7; 16]);
/// Whatever takes longer does not happen.
const SOON: Duration = Duration::from_secs(30);

/// Where the nodes of a test are.
#[derive(Debug, Default)]
struct Addresses(Mutex<BTreeMap<u64, String>>);

/// A node with a replica of the records, whose id is that of the node.
struct Node {
    context: Context,
    server: GrpcServer,
    raft: RaftNode,
    records: Arc<Group<Records>>,
}

/// Three nodes, and their disks.
struct Cluster {
    addresses: Arc<Addresses>,
    folders: Vec<TempDir>,
    nodes: BTreeMap<u64, Node>,
}

impl Environment for Addresses {
    fn address(&self, node: u64) -> Option<String> {
        self.0.lock().get(&node).cloned()
    }
}

async fn within<T>(what: &str, wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, wait).await.unwrap_or_else(|_| panic!("{what}: not in {SOON:?}"))
}

async fn until(what: &str, is_so: impl Fn() -> bool + Send + Sync) {
    let wait = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    within(what, wait).await;
}

impl Node {
    /// Starts node `id` on what is in `folder`. Node 1 founds the group; the others wait until it takes them in.
    async fn start(id: u64, folder: &Path, addresses: &Arc<Addresses>) -> Self {
        let context = Context::system();
        let server = GrpcServer::bind(([127, 0, 0, 1], 0).into(), None, &context).await.unwrap();
        addresses.0.lock().insert(id, server.local_address().to_string());
        let storage = Storage::open(folder, &context, |_, _| Ok(true)).await.unwrap();
        let replica = GroupId { partition: 0, replica: id };
        let identity = NodeIdentity { cluster: CLUSTER, node: id };
        match storage.identity().unwrap() {
            Some(known) => assert_eq!(known, identity),
            None if id == 1 => storage.bootstrap(identity).await.unwrap(),
            None => storage.join(identity, replica).await.unwrap(),
        }
        let environment = Arc::<Addresses>::clone(addresses);
        let dialer = Dialer::new(context.tasks.clone(), None);
        let founds = storage.may_bootstrap().unwrap();
        let raft = RaftNode::new(identity, storage, environment, dialer);
        server.install(mount(axum::Router::new(), raft.service()));
        let restore = |state_id, state| Records::restore(state_id, state).map_err(OpenError::from);
        let records = raft.open(replica, founds, restore).await.unwrap();
        Self { context, server, raft, records }
    }

    async fn set(&self, name: &str, text: &str) -> Option<String> {
        self.records.execute(set(name, text)).await.unwrap()
    }

    fn get(&self, name: &str) -> Option<String> {
        self.records.machine().get(name)
    }

    /// Closes the replica, has it take over twice, as after a restart, and checks that it continues alone.
    async fn take_over(&mut self) {
        let id = self.records.id();
        self.records.stop().await;
        self.raft.storage().write(Vec::new()).await.unwrap();
        for attempt in ["first", "second"] {
            let health = self.raft.inspect(id).await.unwrap();
            self.raft.take_over(&health, vec![set("attempt", attempt)]).await.unwrap();
        }
        let restore = |state_id, state| Records::restore(state_id, state).map_err(OpenError::from);
        self.records = self.raft.open(id, false, restore).await.unwrap();
        assert!(self.records.may_read());
        assert_eq!(self.set("attempt", "none").await.as_deref(), Some("second"));
    }

    async fn stop(self) {
        let Self { context, server, raft, records } = self;
        records.stop().await;
        raft.storage().close();
        drop((records, raft));
        server.drain(Duration::from_millis(100)).await;
        drop(server);
        context.tasks.drain(SOON).await.unwrap();
    }
}

impl Cluster {
    async fn form() -> Self {
        let folders = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
        let mut cluster = Self { addresses: Arc::default(), folders, nodes: BTreeMap::new() };
        for id in 1..=3 {
            cluster.start(id).await;
        }
        let founder = &cluster.nodes[&1].records;
        for id in 2..=3 {
            founder.add_learner(id, id).await.unwrap();
        }
        until("they have everything", || (2..=3).all(|id| founder.is_caught_up(id))).await;
        founder.set_voters(BTreeSet::from([1, 2, 3]), false).await.unwrap();
        cluster
    }

    async fn start(&mut self, id: u64) {
        let folder = &self.folders[usize::try_from(id).unwrap() - 1];
        self.nodes.insert(id, Node::start(id, folder.path(), &self.addresses).await);
    }

    async fn stop(&mut self, id: u64) {
        self.nodes.remove(&id).unwrap().stop().await;
    }

    async fn leader(&self) -> &Node {
        let leader = || self.nodes.values().find(|node| node.records.leads());
        until("a leader", || leader().is_some()).await;
        leader().unwrap()
    }

    /// Sets a record, whoever leads.
    async fn set(&self, name: &str, text: &str) {
        let set =
            async { while self.leader().await.records.execute(set(name, text)).await.is_err() {} };
        within("a majority agrees", set).await;
    }

    /// Waits until every node that runs shows the same.
    async fn all_show(&self, name: &str, text: &str) {
        for node in self.nodes.values() {
            within(text, node.records.machine().becomes(name, text)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_there_after_a_restart_with_and_without_a_checkpoint() {
    let (folder, addresses) = (tempfile::tempdir().unwrap(), Arc::<Addresses>::default());
    let node = Node::start(1, folder.path(), &addresses).await;
    assert!(node.records.may_read(), "the only voter leads");
    let seen = node.records.machine().becomes("colour", "green");
    let set = async {
        assert_eq!(node.set("colour", "red").await, None);
        assert_eq!(node.set("colour", "green").await.as_deref(), Some("red"));
    };
    within("whoever watches hears of it", async { tokio::join!(seen, set) }).await;
    node.records.checkpoint().await.unwrap();
    node.set("shape", "round").await;
    node.stop().await;
    let node = Node::start(1, folder.path(), &addresses).await;
    assert_eq!(node.get("colour").as_deref(), Some("green"), "from the checkpoint");
    assert_eq!(node.get("shape").as_deref(), Some("round"), "from the log");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_agree_whoever_leads() {
    let mut cluster = Cluster::form().await;
    cluster.set("colour", "red").await;
    cluster.all_show("colour", "red").await;
    assert!(cluster.nodes[&1].records.transfer_leadership_to(2).await);
    until("another one leads", || cluster.nodes[&2].records.leads()).await;
    cluster.nodes[&2].records.ensure_linearizable().await.unwrap();
    cluster.nodes[&1].records.ensure_linearizable().await.unwrap_err();
    cluster.stop(2).await;
    cluster.set("colour", "green").await;
    cluster.start(2).await;
    cluster.all_show("colour", "green").await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_member_that_was_away_too_long_goes_on_from_a_snapshot() {
    let mut cluster = Cluster::form().await;
    cluster.stop(3).await;
    for round in 0..3 {
        cluster.set("round", &round.to_string()).await;
        cluster.leader().await.records.checkpoint().await.unwrap();
    }
    let leader = cluster.leader().await;
    until("what it lacks is in no log", || leader.records.lagging() == [3]).await;
    cluster.start(3).await;
    cluster.all_show("round", "2").await;
    cluster.set("round", "last").await;
    cluster.all_show("round", "last").await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_an_empty_replica_and_one_in_a_joint_configuration_can_take_over() {
    let folders = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let mut cluster = Cluster { addresses: Arc::default(), folders, nodes: BTreeMap::new() };
    cluster.start(1).await;
    cluster.start(2).await;
    cluster.nodes[&1].records.add_learner(2, 2).await.unwrap();
    cluster.set("colour", "red").await;
    cluster.all_show("colour", "red").await;
    let founder = &cluster.nodes[&1].records;
    founder.add_learner(8, 8).await.unwrap();
    founder.add_learner(9, 9).await.unwrap();
    tokio::select! {
        changed = founder.set_voters(BTreeSet::from([1, 8, 9]), false) => panic!("{changed:?} without 8 and 9"),
        () = until("a joint configuration", || founder.members().is_changing) => {}
    }
    cluster.start(3).await;
    for (id, expected) in [(1, Some("red")), (2, Some("red")), (3, None)] {
        let node = cluster.nodes.get_mut(&id).unwrap();
        within("it continues", Box::pin(node.take_over())).await;
        assert_eq!(node.get("colour").as_deref(), expected);
        cluster.stop(id).await;
    }
}

#[tokio::test]
async fn a_node_without_an_address_is_named() {
    let (folder, addresses) = (tempfile::tempdir().unwrap(), Arc::<Addresses>::default());
    let node = Node::start(1, folder.path(), &addresses).await;
    assert!(node.raft.transport().channel(1).is_ok());
    let unknown = node.raft.transport().channel(9).err();
    assert_eq!(unknown, Some(TransportError::Unknown(9)));
    node.stop().await;
}
