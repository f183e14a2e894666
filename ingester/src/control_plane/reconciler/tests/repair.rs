//! Nodes whose disks are slow or damaged, and replicas that differ, while the others have what they had.

use std::ops::ControlFlow;

use consensus::storage::log::{ENTRY_HEADER_BYTES, LogOp, LogRead, LogRecord, Mark};
use consensus::{GroupId, Storage};
use head::command::encode_frames;
use model::PartitionId;
use model::machine::Machine;
use tokio::time::Instant;

use super::*;
use crate::archiving::hand_over::tests::copy;
use crate::metrics::RepairMetrics;
use crate::role::tests::open_log;

const PARTITION: PartitionId = PartitionId(1);

/// Three nodes with a replica of everything each.
pub(super) struct Trio {
    pub(super) folders: Vec<TempDir>,
    peers: Vec<String>,
    pub(super) nodes: Vec<Node>,
}

impl Trio {
    pub(super) async fn empty() -> Self {
        let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
        let mut trio = Self { folders, peers: free_addresses(3), nodes: Vec::new() };
        trio.nodes = futures::future::join_all((0..3).map(|at| trio.start(at))).await;
        until("three replicas of everything", || trio.nodes.iter().all(Node::is_whole)).await;
        trio
    }

    async fn form() -> Self {
        let trio = Self::empty().await;
        write(&trio.nodes, 1).await;
        all_agree(&trio.nodes).await;
        until("the preferred leader", || trio.nodes.iter().any(Node::leads_as_it_should)).await;
        trio
    }

    pub(super) fn settings(&self, at: usize) -> ClusterConfig {
        Node::settings(&self.peers, &self.peers[at])
    }

    async fn start(&self, at: usize) -> Node {
        Node::start(self.folders[at].path(), self.settings(at)).await
    }

    /// Waits until the partition has another replica instead of `before`, which is deleted.
    async fn replaces(&self, before: GroupId) {
        until("another replica", || {
            let has = |node: &Node| node.storage().log().groups().unwrap().contains(&before);
            !self.nodes.iter().any(has) && self.nodes.iter().all(Node::is_whole)
        })
        .await;
        write(&self.nodes, 9).await;
        all_agree(&self.nodes).await;
    }

    /// Whoever leads the partition.
    async fn leader(&self) -> &Node {
        // One that has just handed over may not know yet that the other one leads, and one that is not the
        // first is about to hand over, if the first is there.
        let leaders = || self.nodes.iter().filter(|node| node.is_leader());
        let first_is_there = self.nodes.iter().any(Node::is_first);
        let stays =
            || leaders().count() == 1 && leaders().all(|it| it.is_first() == first_is_there);
        until("one leader that stays", stays).await;
        leaders().next().expect("it was there just now")
    }

    /// Waits until a leader that could have others lead goes on when it is asked to. While disks fill up one after
    /// the other, some are still to be found.
    async fn rests(&self) {
        let leader = || self.nodes.iter().find_map(Node::led_partition);
        let term =
            || leader().filter(LocalPartition::is_followed).map(|it| it.group.status().vote.term);
        loop {
            until("a leader whom others follow", || term().is_some()).await;
            let before = term();
            for node in &self.nodes {
                disk::relieve(node.ingester.host(), true).await;
            }
            if before.is_some() && term() == before {
                return;
            }
        }
    }

    pub(super) async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

impl Node {
    fn storage(&self) -> &Storage {
        self.ingester.host().storage()
    }

    /// Whether the node is to lead the partition.
    fn is_first(&self) -> bool {
        let table = self.ingester.meta().group.machine().table();
        table.partitions[1].replicas[0].node == self.ingester.host().node()
    }

    /// Whether the node leads the partition, and nobody is to lead it instead.
    fn leads_as_it_should(&self) -> bool {
        self.is_leader() && self.is_first()
    }

    fn is_leader(&self) -> bool {
        self.led_partition().is_some()
    }

    /// The node's part in the partition, if it leads. On a busy machine it has none for a moment now and then, while its
    /// replica is restarted with another election timeout.
    fn led_partition(&self) -> Option<LocalPartition> {
        self.ingester.partition(PARTITION).filter(|local| local.group.leads())
    }

    /// The node's part in the partition.
    fn partition(&self) -> LocalPartition {
        self.ingester.partition(PARTITION).expect("every node has a replica")
    }
}

impl LocalPartition {
    /// Whether this leader could have any of the others lead.
    fn is_followed(&self) -> bool {
        let others = self.group.members().voters.into_keys();
        let mut others = others.filter(|replica| *replica != self.group.id().replica);
        others.all(|replica| self.group.is_caught_up(replica))
    }
}

/// Flips a bit of the newest command in a replica's log, once it is written.
fn flip_bit(log: &dyn LogRead, group: GroupId) -> LogOp {
    let mut newest = None;
    let mut visit = |index: u64, value: &[u8]| {
        if value.len() > ENTRY_HEADER_BYTES {
            newest = Some((index, value.to_vec()));
        }
        ControlFlow::Continue(())
    };
    log.read(group, 0..u64::MAX, &mut visit).unwrap();
    let (index, mut value) = newest.expect("the log has a command");
    *value.last_mut().unwrap() ^= 1;
    let (header, payload) = value.split_first_chunk::<ENTRY_HEADER_BYTES>().unwrap();
    let record = LogRecord { index, header: *header, payload: Bytes::copy_from_slice(payload) };
    LogOp::Append { group, records: vec![record] }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_starts_without_a_damaged_replica_and_gets_another_one() {
    let mut trio = Trio::form().await;
    let node = trio.nodes.remove(2);
    let damaged = node.partition().group.id();
    node.stop().await;
    {
        let log = open_log(trio.folders[2].path());
        log.write(&[flip_bit(&*log, damaged)]).unwrap();
        log.flush().unwrap();
    }
    write(&trio.nodes, 2).await;
    let node = trio.start(2).await;
    trio.nodes.push(node);
    trio.replaces(damaged).await;
    assert_eq!(trio.nodes[2].samples(), [3; 4]);
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_that_meets_a_damaged_entry_is_replaced_and_no_follower_gets_it() {
    for _ in 0..5 {
        let (trio, damaged) = trio_with_a_damaged_entry().await;
        let is_met = damaged.group.failure().is_some();
        if is_met {
            trio.replaces(damaged.group.id()).await;
            assert_eq!(trio.nodes[2].samples(), [3; 4]);
        }
        drop(damaged);
        trio.stop().await;
        if is_met {
            return;
        }
    }
    panic!("five leaders have had a damaged entry that a follower lacks, and none has noticed it");
}

/// Three nodes of which the last has just caught up, and the replica that led when it came back, with a damaged entry that it
/// lacked. On a busy machine another one may have taken over and sent it: then nobody has read the damaged one.
async fn trio_with_a_damaged_entry() -> (Trio, LocalPartition) {
    let mut trio = Trio::form().await;
    trio.nodes.remove(2).stop().await;
    write(&trio.nodes, 2).await;
    // What was just written is in memory, until a restart.
    for node in std::mem::take(&mut trio.nodes) {
        node.stop().await;
    }
    trio.nodes = futures::future::join_all((0..2).map(|at| trio.start(at))).await;
    let leader = trio.leader().await;
    let (damaged, storage) = (leader.partition(), leader.storage());
    storage.damage_log(&[flip_bit(storage.log(), damaged.group.id())]).unwrap();
    let node = trio.start(2).await;
    until("the last node with all samples", || node.samples() == [2; 4]).await;
    trio.nodes.push(node);
    (trio, damaged)
}

/// The bug that is planted: a replica applies what no log has told it.
fn apply_alone(local: &LocalPartition) {
    let head = local.group.machine();
    let mut command = Vec::new();
    let series = metric_of(&model::RegionMap::even(1, 4), local.id, 99);
    encode_frames(std::iter::once(&*frame(&series)), &mut command);
    let applied = head.applied();
    head.apply(applied, &command);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_replica_that_differs_from_the_others_is_found_and_made_anew() {
    let trio = Trio::form().await;
    for is_leader in [false, true] {
        let leader = trio.leader().await;
        let differs = |node: &&Node| node.is_leader() == is_leader;
        let differs = trio.nodes.iter().find(differs).expect("one leads, two do not").partition();
        apply_alone(&differs);
        let (meta, metrics) = (leader.ingester.meta(), RepairMetrics::default());
        let seen = audit::compare_all(&[leader.partition()], meta).await;
        let hashes: Vec<u64> = seen[0].hashes.values().copied().collect();
        let different: BTreeSet<&u64> = hashes.iter().collect();
        assert_eq!((hashes.len(), different.len()), (3, 2), "{seen:?}");
        audit::compare(&leader.partition(), meta, &metrics).await;
        trio.replaces(differs.group.id()).await;
        assert_eq!(trio.nodes[0].samples(), [2; 4], "what was planted is gone");
    }
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_whose_volume_is_set_back_is_noticed_and_gets_all_of_its_replicas_anew() {
    let mut trio = Trio::form().await;
    let at = trio.nodes.iter().position(|node| !node.is_first()).unwrap();
    trio.nodes.remove(at).stop().await;
    let yesterday = tempfile::tempdir().unwrap();
    copy(trio.folders[at].path(), yesterday.path());
    let node = trio.start(at).await;
    trio.nodes.insert(at, node);
    write(&trio.nodes, 2).await;
    all_agree(&trio.nodes).await;
    let node = trio.nodes.remove(at);
    let before: Vec<GroupId> =
        node.ingester.partitions().iter().map(|local| local.group.id()).collect();
    node.stop().await;
    trio.folders[at] = yesterday;
    let node = trio.start(at).await;
    trio.nodes.insert(at, node);
    for replica in before {
        trio.replaces(replica).await;
    }
    assert_eq!(trio.nodes[at].samples(), [3; 4]);
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_whose_chunks_are_damaged_is_replaced_once_a_query_has_met_them() {
    let trio = Trio::form().await;
    let damaged = trio.leader().await.partition();
    damaged.group.machine().note_damage();
    trio.replaces(damaged.group.id()).await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_with_a_slow_disk_gives_away_what_it_leads_and_is_not_given_it_back() {
    let trio = Trio::form().await;
    let table = trio.nodes[0].ingester.meta().group.machine().table();
    let slow = trio.nodes.iter().find(|node| node.leads_as_it_should()).unwrap();
    slow.storage().disk_latency().simulate(30, Duration::from_millis(300));
    let led = |node: &Node| node.ingester.partitions().iter().any(|local| local.group.leads());
    until("others lead", || !led(slow) && trio.nodes.iter().any(Node::is_leader)).await;
    let leader = trio.nodes.iter().find(|node| node.is_leader()).expect("one does");
    let (meta, replace_after) = (leader.ingester.meta(), ClusterConfig::default().replace_after);
    let mut leadership = leadership::Leadership::default();
    let (local, forwarding) = (leader.partition(), &leader.ingester.host().forwarding);
    partition::lead(&local, &table, meta, replace_after, &mut leadership, forwarding).await;
    assert!(leader.is_leader(), "it would have been handed back");
    write(&trio.nodes, 2).await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_whose_clock_is_far_from_the_others_leads_nothing_until_it_is_right() {
    let trio = Trio::form().await;
    let wrong = trio.nodes.iter().find(|node| node.leads_as_it_should()).unwrap();
    let led = |node: &Node| node.ingester.partitions().iter().any(|local| local.group.leads());
    // By this clock, what senders have now lies more than ten minutes ahead.
    wrong.clock.set(NOW_MS - 660_000);
    until("others lead", || !led(wrong) && trio.nodes.iter().any(Node::is_leader)).await;
    write(&trio.nodes, 2).await;
    let told = wrong.ingester.overview().await.nodes;
    let clocks = told.iter().filter_map(|node| Some((node.node, node.clock_ahead_s?)));
    assert_eq!(clocks.collect::<Vec<_>>(), [(wrong.ingester.host().node(), -660)]);
    wrong.clock.set(NOW_MS);
    until("it leads again", || wrong.leads_as_it_should()).await;
    write(&trio.nodes, 3).await;
    all_agree(&trio.nodes).await;
    assert_eq!(trio.nodes[0].samples(), [3; 4], "nothing was refused for good");
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_with_a_full_disk_leads_nothing_and_gets_no_replicas_unless_all_are_full() {
    let trio = Trio::form().await;
    let full = trio.nodes.iter().find(|node| node.leads_as_it_should()).unwrap();
    let leads = |node: &Node| node.ingester.partitions().iter().any(|local| local.group.leads());
    full.volume.fill();
    until("others lead", || !leads(full) && trio.nodes.iter().any(leads)).await;
    write(&trio.nodes, 2).await;
    let ids: Vec<u64> = trio.nodes.iter().map(|node| node.ingester.host().node()).collect();
    let plan = [(PartitionId(0), ids)];
    let planner = &trio.nodes.iter().find(|node| node.is_leader()).unwrap().ingester;
    // By this table nobody has a replica yet.
    let unfit = disk::unfit(&plan, &Table::default(), planner.host()).await;
    assert_eq!(unfit.unable, BTreeSet::from([full.ingester.host().node()]));
    trio.nodes.iter().for_each(|node| node.volume.fill());
    let rests = |node: &Node| node.storage().disk_latency().should_not_lead(Instant::now());
    until("all disks are full", || trio.nodes.iter().all(rests)).await;
    tokio::time::timeout(SOON, trio.rests()).await.expect("nothing moves when all disks are full");
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_replica_whose_node_is_lost_before_it_has_begun_holds_nothing_up() {
    let mut trio = Trio::form().await;
    let damaged = trio.nodes[2].partition().group.id().replica;
    for node in std::mem::take(&mut trio.nodes) {
        node.stop().await;
    }
    let start = |at: usize| {
        let replace_after = Duration::from_secs(2);
        let settings = ClusterConfig { replace_after, ..trio.settings(at) };
        Node::start(trio.folders[at].path(), settings)
    };
    let nodes = futures::future::join_all((0..2).map(start)).await;
    let meta = nodes[0].ingester.meta();
    let replace = MetaCommand::Replace { partition: PARTITION, replica: damaged };
    let listed = || meta.group.machine().table().partitions[1].clone();
    let told = async {
        while listed().replicas.iter().any(|replica| replica.id == damaged) {
            // There may be no leader yet.
            meta.execute(&replace).await.ok();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(SOON, told).await.expect("the meta group has a leader soon");
    until("the damaged one to leave", || listed().leaving.is_empty()).await;
    write(&nodes, 2).await;
    trio.nodes = nodes;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_whose_meta_replica_is_damaged_says_how_the_others_replace_it() {
    let mut trio = Trio::form().await;
    let node = trio.nodes.remove(2);
    let group = node.ingester.meta().group.id();
    node.stop().await;
    let folder = trio.folders[2].path();
    {
        let log = open_log(folder);
        log.write(&[LogOp::Put { group, mark: Mark::Vote, value: vec![0] }]).unwrap();
        log.flush().unwrap();
    }
    let config = Config { cluster: trio.settings(2), ..Config::default() };
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    let started = Ingester::start(config, &context, folder, Readiness::new()).await;
    let refusal = started.unwrap_err().to_string();
    assert!(refusal.contains("meta group"), "{refusal}");
    let remedy = format!("move {} away and start this node again", folder.display());
    assert!(refusal.contains(&remedy), "{refusal}");
    trio.stop().await;
}
