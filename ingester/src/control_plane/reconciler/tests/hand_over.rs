//! The partitions of a cluster hand their samples over to an archive, whoever leads them, and while one is split; but not
//! while a node is too old for it.

use archive::hand_over::ArchiveStep;
use archive::merges::Merges;
use head::command::encode_split;
use head::split::Split;
use head::testing::SamplesBySeries;
use model::machine::ReplicaLocation;
use model::{Cut, Day, Key, PartitionId, Region, TimestampMs};

use super::split::{all_agree_on_five, content, order_split, order_split_at, owner, start};
use super::*;
use crate::archiving::hand_over::HandOver;
use crate::archiving::hand_over::tests::archive::{TestArchive, add, joined};
use crate::archiving::hand_over::tests::copies::recoverable;
use crate::level;

const HOUR_MS: i64 = 3_600_000;
/// Each brings twelve hours of samples.
const ROUNDS: i64 = 12;
const SERIES: u32 = 12;

/// Three nodes with what hands over on each.
struct Cluster {
    folders: Vec<TempDir>,
    peers: Vec<String>,
    nodes: Vec<Node>,
    hand_overs: Vec<HandOver>,
    archive: TestArchive,
    written: SamplesBySeries,
}

impl Cluster {
    async fn form() -> Self {
        let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
        let (peers, archive) = (free_addresses(3), TestArchive::new("memory:"));
        let starts = (0..3).map(|at| start(&folders, &peers, at));
        let nodes = futures::future::join_all(starts).await;
        until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
        let hand_over =
            |node: &Node| HandOver::new(node.ingester.archiver(), archive.store.clone());
        let hand_overs = nodes.iter().map(hand_over).collect();
        Self { folders, peers, nodes, hand_overs, archive, written: SamplesBySeries::new() }
    }

    /// All nodes look once, at the same time.
    async fn turn(&mut self) {
        let turns = self.nodes.iter().zip(&mut self.hand_overs);
        let turns = turns.map(|(node, hand_over)| hand_over.turn(node.ingester.archiver()));
        futures::future::join_all(turns).await;
    }

    /// As [`Cluster::turn`], while a leader that may be shipping hands over to another one.
    async fn turn_with_another_leader(&mut self, round: usize) {
        let locals = self.nodes[round % 3].ingester.partitions();
        let another = async {
            for local in locals.iter().filter(|local| local.group.leads()) {
                local.group.transfer_leadership().await;
            }
        };
        let turns = self.nodes.iter().zip(&mut self.hand_overs);
        let turns = turns.map(|(node, hand_over)| hand_over.turn(node.ingester.archiver()));
        tokio::join!(futures::future::join_all(turns), another);
    }

    /// Every series gets a sample, wherever it belongs by now.
    async fn write(&mut self, t: TimestampMs) {
        let client = self.nodes[0].ingester.client();
        for labels in (0..SERIES).map(|i| Labels::from_pairs([("__name__", format!("m{i}"))])) {
            let value = (t / 1_000) as f64;
            let mut builder = FrameBuilder::default();
            builder.start(&TenantId::anonymous());
            let new = builder.add_series(labels.encoded());
            builder.push(FrameRef::New(new), t, value);
            let frame = builder.finish();
            let appended = async {
                loop {
                    let routes = client.routes().current();
                    let id = owner(&routes, &labels);
                    let route = routes.partitions.iter().find(|route| route.id == id).unwrap();
                    match client.append(routes.destination(route), frame.clone()).await {
                        Ok(ack) => return assert_eq!(ack.rejected, []),
                        Err(failure) => assert!(failure.is_retryable(), "{failure}"),
                    }
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::time::timeout(SOON, appended).await.expect("it is stored soon");
            add(&mut self.written, &labels, t, value.to_bits());
        }
    }

    /// All leaders write recovery copies. Returns how many partitions they have copied.
    async fn copy(&self) -> usize {
        let copies =
            self.nodes.iter().map(|it| it.ingester.archiver().copy_now(Some(&self.archive.store)));
        futures::future::try_join_all(copies).await.unwrap().concat().len()
    }

    async fn restart(&mut self, at: usize) {
        self.nodes.remove(at).stop().await;
        let node = start(&self.folders, &self.peers, at).await;
        self.hand_overs[at] = HandOver::new(node.ingester.archiver(), self.archive.store.clone());
        self.nodes.insert(at, node);
    }

    /// The newest day that has left every partition, as the leaders know it.
    fn left(&self) -> Option<Day> {
        let locals = self.nodes.iter().flat_map(|node| node.ingester.partitions());
        let led = locals.filter(|local| local.group.leads());
        led.map(|local| local.group.machine().closed().days.left()).min()
    }

    /// The oldest day of which the leaders have closed samples.
    fn oldest(&self) -> Option<Day> {
        let locals = self.nodes.iter().flat_map(|node| node.ingester.partitions());
        let led = locals.filter(|local| local.group.leads());
        let hours = led.flat_map(|local| local.group.machine().window_bytes().into_keys());
        hours.min().map(|hour| Day::of(i64::from(hour) * HOUR_MS + 1))
    }

    async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_sample_is_there_while_leaders_change_a_node_restarts_and_a_partition_is_split() {
    ship_and_copy_during_split(Cut::Slots).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_sample_is_there_while_a_partition_is_split_at_a_key() {
    // Partition 0 has m1, m6 and m0, in the order of their keys.
    ship_and_copy_during_split(Cut::Key(Key::of(&TenantId::anonymous(), "m6"))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_sample_is_there_while_partition_0_gives_away_all_its_series() {
    ship_and_copy_during_split(Cut::Key(Key(1))).await;
}

async fn ship_and_copy_during_split(cut: Cut) {
    let mut cluster = Cluster::form().await;
    cluster.archive.store.claim(uuid::Uuid::nil()).await.unwrap();
    for round in 0..ROUNDS {
        for hour in [0, 3, 6, 9] {
            let ago_hours = (ROUNDS - round) * 12 - hour;
            cluster.write(NOW_MS - ago_hours * HOUR_MS).await;
        }
        match (round, cut) {
            (5, Cut::Slots) => order_split(&cluster.nodes[0]).await,
            (5, Cut::Key(key)) => order_split_at(&cluster.nodes, key).await,
            (8, _) => cluster.restart(1).await,
            _ => {}
        }
        let round = usize::try_from(round).unwrap();
        cluster.turn_with_another_leader(round).await;
        cluster.copy().await;
        cluster.archive.merge().await;
    }
    all_agree_on_five(&cluster.nodes).await;
    // The newest sample is three hours old. What came by this morning can be closed, so yesterday is over.
    let archived = Day::of(NOW_MS - 15 * HOUR_MS).previous();
    let settled = async {
        // A partition may know that a day leaves before it knows that the archive has its part of it.
        while cluster.left() != Some(archived.previous()) || cluster.oldest() != Some(archived) {
            cluster.turn().await;
            cluster.archive.merge().await;
        }
    };
    tokio::time::timeout(SOON, settled).await.expect("all days leave");
    all_agree_on_five(&cluster.nodes).await;
    let held = content(&cluster.nodes);
    assert_eq!(joined(&cluster.archive.samples, held), cluster.written);
    check_copies(&mut cluster, cut).await;
    cluster.stop().await;
}

async fn check_copies(cluster: &mut Cluster, cut: Cut) {
    let copied = async {
        while cluster.copy().await < 5 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(SOON, copied).await.expect("all partitions are copied");
    assert_eq!(recoverable(&cluster.archive).await, cluster.written, "without the nodes");
    let (objects, path) = (cluster.archive.store.objects(), "varve.json".into());
    let claim = objects.get_opts(&path, <_>::default()).await.unwrap().bytes().await.unwrap();
    assert_eq!(claim.starts_with(br#"{"format":1,"#), cut == Cut::Slots, "older versions read it");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_is_closed_before_the_last_node_is_upgraded() {
    let mut cluster = Cluster::form().await;
    cluster.write(NOW_MS).await;
    let old = cluster.nodes[2].ingester.host().node();
    cluster.nodes[2].ingester.set_level(level::MISPLACED);
    let expected = format!("but node {old} has level 3; upgrade and start them first");
    let (new, hand_overs) = (&cluster.nodes[..2], &mut cluster.hand_overs);
    let names_it = |node: &Node| {
        let failure = node.ingester.archiver().hand_over.failure();
        failure.is_some_and(|reason| reason.contains(&expected))
    };
    let refused = async {
        while !new.iter().any(names_it) {
            for (node, hand_over) in new.iter().zip(&mut *hand_overs) {
                hand_over.turn(node.ingester.archiver()).await;
            }
        }
    };
    tokio::time::timeout(SOON, refused).await.expect("the status names the node");
    let closed = |node: &Node| {
        let locals = node.ingester.partitions();
        locals.iter().map(|local| local.group.machine().closed().days.last().entry).max()
    };
    assert_eq!(cluster.nodes.iter().map(closed).collect::<Vec<_>>(), [Some(0); 3]);
    cluster.restart(2).await;
    let closed_all = async {
        while cluster.nodes.iter().any(|node| closed(node) == Some(0)) {
            cluster.turn().await;
        }
    };
    tokio::time::timeout(SOON, closed_all).await.expect("all nodes are new");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_empty_cluster_confirms_an_import_once_all_nodes_are_upgraded_and_have_its_receipt() {
    let mut cluster = Cluster::form().await;
    let first = Arc::clone(&cluster.nodes[0].ingester);
    cluster.nodes[2].ingester.set_level(level::BLOCKS);
    let failure = first.announce_merge(0).await.unwrap_err().to_string();
    assert!(failure.contains("upgrade and start them first"), "{failure}");
    assert_eq!(first.check_import_level().await.unwrap_err().to_string(), failure);
    cluster.nodes[2].ingester.set_level(level::NEWEST);
    assert_eq!(first.check_import_level().await, Ok(()));
    assert!(first.meta().group.machine().table().level < level::REACH);
    let step = ArchiveStep::CatchUp { archived: Day::NONE, reach_ms: NOW_MS };
    Merges::new(cluster.archive.store.clone()).append(None, step).await.unwrap();
    assert_ne!(first.announce_merge(1).await, Ok(true));
    let confirmed = async {
        while first.announce_merge(1).await != Ok(true) {
            let all = cluster.nodes.iter().zip(&mut cluster.hand_overs);
            for (node, hand_over) in
                all.filter(|it| it.0.ingester.node().status.announced_merge.take())
            {
                node.ingester.node().status.announced_merge.notified().await;
                hand_over.turn(node.ingester.archiver()).await;
            }
        }
    };
    tokio::time::timeout(SOON, confirmed).await.expect("announcements wake all leaders");
    until("the reach on all replicas", || {
        let mut locals = cluster.nodes.iter().flat_map(|node| node.ingester.partitions());
        locals.all(|local| local.group.machine().closed().days.reach_ms() == NOW_MS)
    })
    .await;
    drop(first);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_import_is_confirmed_during_a_split_that_the_table_lacks() {
    let mut cluster = Cluster::form().await;
    let step = ArchiveStep::CatchUp { archived: Day::NONE, reach_ms: NOW_MS };
    Merges::new(cluster.archive.store.clone()).append(None, step).await.unwrap();
    // Leaders neither continue nor end a split whose replicas are newer than their table.
    let replicas = vec![ReplicaLocation { id: 1_000, node: 1 }];
    let split = Split { to: PartitionId(4), replicas, region: Region::default() };
    let begun = async {
        while cluster.nodes[0].ingester.announce_merge(1).await != Ok(true) {
            for (node, hand_over) in cluster.nodes.iter().zip(&mut cluster.hand_overs) {
                hand_over.turn(node.ingester.archiver()).await;
            }
        }
        for local in cluster.nodes.iter().flat_map(|node| node.ingester.partitions()).cycle() {
            if local.group.execute(encode_split(&split).into()).await.is_ok() {
                break;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(SOON, begun).await.expect("a leader begins the split");
    assert_eq!(cluster.nodes[0].ingester.announce_merge(1).await, Ok(false));
    cluster.stop().await;
}
