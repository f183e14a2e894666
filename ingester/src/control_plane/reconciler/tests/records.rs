//! Rulers share units by the log of a real partition, whichever node leads it.

use std::collections::BTreeMap;

use chassis::problems::ProblemKind;
use cluster::client::RulerMembership;
use cluster::clock::ClockVerdict;
use cluster::records::{
    Fence, RecordEvent, RecordRefusal, RecordWrite, RecordWriteError, Records, RulerLease,
};
use futures::StreamExt;

use super::*;
use crate::level;

const UNITS: usize = 12;

/// Units with their terms.
type Units = BTreeMap<Arc<str>, u64>;

/// A ruler that can die by itself.
struct Ruler {
    context: Context,
    membership: Arc<RulerMembership>,
}

impl Ruler {
    fn start(name: &str, node: &Node) -> Self {
        let context = Context::new(Arc::<ManualClock>::clone(&node.clock));
        let membership = RulerMembership::start(&name.into(), &node.ingester.records(), &context);
        Self { context, membership }
    }

    fn units(&self) -> Units {
        // Freshness is read first, because the reply that renews a lease may take units away.
        if !self.membership.is_fresh() {
            return Units::new();
        }
        Units::clone(&self.membership.units().borrow())
    }

    /// Ends without a word.
    async fn die(self) {
        self.context.tasks.drain(SOON).await.unwrap();
    }
}

fn put(key: &str, fence: Option<Fence>) -> RecordWrite {
    let puts = vec![(key.to_owned(), Bytes::from_static(b"v"))];
    RecordWrite { fence, puts, ..RecordWrite::default() }
}

/// All that fresh leases are for; `None` unless each unit has one owner. Rulers are not looked at in the same moment.
fn shared(rulers: &[Ruler]) -> Option<Units> {
    let owned: Vec<_> = rulers.iter().flat_map(Ruler::units).collect();
    let is_complete = owned.len() == UNITS;
    let all: Units = owned.into_iter().collect();
    (is_complete && all.len() == UNITS).then_some(all)
}

async fn until_shared(rulers: &[Ruler], count: usize) -> Units {
    let has_some = |ruler: &Ruler| !ruler.units().is_empty();
    let is_so = || rulers.iter().filter(|it| has_some(it)).count() == count;
    until("a share for each ruler", || shared(rulers).is_some() && is_so()).await;
    shared(rulers).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn records_and_owners_outlive_the_node_that_leads_them() {
    let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let peers = free_addresses(3);
    let start = |at: usize| Node::start(folders[at].path(), Node::settings(&peers, &peers[at]));
    let mut nodes = futures::future::join_all((0..3).map(start)).await;
    until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
    let records = nodes[0].ingester.records();
    nodes.iter().for_each(|node| node.ingester.set_level(level::SCRAPING));
    let too_old = records.write(put("unit/rules/0", None)).await.unwrap_err().to_string();
    assert!(too_old.contains("has level 5"), "{too_old}");
    nodes.iter().for_each(|node| node.ingester.set_level(level::NEWEST));
    let mut events = records.follow("alert/");
    assert!(matches!(events.next().await, Some(RecordEvent::All(all)) if all.records.is_empty()));
    for unit in 0..UNITS {
        // All nodes are asked for their levels again a moment later.
        while records.write(put(&format!("unit/rules/{unit}"), None)).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    let mut rulers: Vec<Ruler> = ["a", "b", "c"]
        .into_iter()
        .zip(&nodes)
        .map(|(name, node)| Ruler::start(name, node))
        .collect();
    let before = until_shared(&rulers, 3).await;
    let (unit, term) = rulers[0].units().pop_first().unwrap();
    let fence = |term| Some(Fence { unit: Arc::clone(&unit), term });
    records.write(put("alert/1", fence(term))).await.unwrap();
    let Some(RecordEvent::Changed { puts, .. }) = events.next().await else { panic!("one is new") };
    assert_eq!((&*puts[0].key, puts.len()), ("alert/1", 1));

    let leads = |node: &Node| {
        node.ingester.partitions().iter().any(|local| local.id.0 == 0 && local.group.leads())
    };
    let leader = nodes.iter().position(leads).unwrap();
    let lost = rulers[leader].units();
    let kept = records.read("alert/").await.unwrap().records;
    drop((records, events));
    rulers.remove(leader).die().await;
    nodes.remove(leader).stop().await;
    let after = until_shared(&rulers, 2).await;
    for (unit, term) in &before {
        let has_moved = lost.contains_key(unit);
        assert_eq!(after[unit] > *term, has_moved, "{unit}: from {term} to {}", after[unit]);
    }
    let records = nodes[0].ingester.records();
    assert_eq!(records.read("alert/").await.unwrap().records, kept);
    let (unit, term) = lost.first_key_value().unwrap();
    let late = put("alert/2", Some(Fence { unit: Arc::clone(unit), term: *term }));
    let fenced = RecordWriteError::Refused(RecordRefusal::Fenced { unit: Arc::clone(unit) });
    assert_eq!(records.write(late).await, Err(fenced));
    let overview = nodes[1].ingester.overview().await.rules.unwrap();
    assert_eq!((overview.is_enabled, overview.rulers.len()), (true, 2));

    rulers[0].membership.leave().await;
    until_shared(&rulers[1..], 1).await;
    drop(records);
    for ruler in rulers {
        ruler.die().await;
    }
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_ruler_of_a_node_with_a_wrong_clock_has_no_units_until_it_is_right() {
    let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let peers = free_addresses(3);
    let start = |at: usize| Node::start(folders[at].path(), Node::settings(&peers, &peers[at]));
    let nodes = futures::future::join_all((0..3).map(start)).await;
    until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
    for unit in 0..UNITS {
        nodes[0].ingester.records().write(put(&format!("unit/rules/{unit}"), None)).await.unwrap();
    }
    let names = ["a", "b", "c"].into_iter();
    let rulers: Vec<_> = names.zip(&nodes).map(|(name, node)| Ruler::start(name, node)).collect();
    until_shared(&rulers, 3).await;
    // A leader that has not compared clocks yet cannot tell that one is wrong, and each node may come to lead.
    let has_compared =
        |node: &Node| node.ingester.meta().clock.verdict(NOW_MS) == ClockVerdict::Right;
    until("a comparison of clocks on each node", || nodes.iter().all(has_compared)).await;
    let leads = |node: &Node| {
        node.ingester.partitions().iter().any(|local| local.id.0 == 0 && local.group.leads())
    };
    let leader = nodes.iter().position(leads).unwrap();
    for (wrong, ahead_ms) in [(leader, 7 * 86_400_000), ((leader + 1) % 3, -120_000)] {
        let is_unfit = || nodes[wrong].context.problems.has(ProblemKind::NodeUnfit);
        nodes[wrong].clock.set(NOW_MS + ahead_ms);
        until("the other rulers have all units", || {
            assert_eq!(rulers[wrong].units(), Units::new());
            shared(&rulers).is_some() && is_unfit()
        })
        .await;
        nodes[wrong].clock.set(NOW_MS);
        until_shared(&rulers, 3).await;
        until("the end of the problem", || !is_unfit()).await;
    }
    futures::future::join_all(rulers.into_iter().map(Ruler::die)).await;
    futures::future::join_all(nodes.into_iter().map(Node::stop)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn usage_is_stored_once_all_nodes_record_it_and_prevents_no_downgrade() {
    let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let peers = free_addresses(3);
    let start = |at: usize| Node::start(folders[at].path(), Node::settings(&peers, &peers[at]));
    let nodes = futures::future::join_all((0..3).map(start)).await;
    until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
    nodes.iter().for_each(|node| node.ingester.set_level(level::DELETES));
    let too_old = nodes[0].ingester.records().write(put("usage/state/00", None)).await.unwrap_err();
    assert!(too_old.to_string().contains("has level 14"), "{too_old}");
    nodes.iter().for_each(|node| node.ingester.set_level(level::NEWEST));
    for node in &nodes {
        let records = node.ingester.records();
        records.write(put("usage/state/00", None)).await.unwrap();
        assert_eq!(records.read("usage/").await.unwrap().records.len(), 1);
        let followed = records.follow("usage/").next().await;
        assert!(matches!(followed, Some(RecordEvent::All(all)) if all.records.is_empty()));
        assert!(node.ingester.meta().group.machine().table().level < level::USAGE);
    }
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clock_of_a_single_node_is_always_right() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), ClusterConfig::default()).await;
    let ruler = Ruler::start("a", &node);
    until("a verdict", || ruler.membership.clock() == ClockVerdict::Right).await;
    ruler.die().await;
    node.stop().await;
}
