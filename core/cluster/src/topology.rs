//! Where partitions live, and who leads them: hints that a call follows and that an answer corrects.
//!
//! The [`RoutingTable`](crate::RoutingTable) says which partition a series belongs to; it changes rarely, and what was
//! learned under an old one is void. Places change whenever a leader does, and only cost a detour when
//! they are wrong: whoever is asked in vain says so, and the caller looks again.
//!
//! Who leads is heard from many sides, and some are late. The term of a partition's group tells what is news:
//! nobody leads any more who came to do so before the last one that is known.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::PartitionId;
use tokio::sync::watch;

use crate::scrapers::ScraperSchedule;

/// One view of the cluster's nodes and partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topology {
    /// The cluster's id, which every call between nodes carries.
    pub cluster: [u8; 16],
    /// How to reach each node, by its id.
    pub nodes: BTreeMap<u64, NodeLocation>,
    /// Partitions in order of id.
    pub partitions: Vec<PartitionReplicas>,
    /// Where old samples are.
    pub archive: ClusterArchive,
    /// Which gateways scrape.
    pub scrapers: ScraperSchedule,
    /// Whether a recovered partition serves, and its answers do not refer to its recovery copies yet.
    pub has_recovered_partition: bool,
}

/// The archive of a cluster, as its nodes have agreed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct ClusterArchive {
    /// Grows with every change of the rest.
    pub version: u64,
    /// Where it is; `None` as long as there is none.
    pub location: Option<ArchiveLocation>,
    /// The URL that it is being copied to.
    pub moves_to: Option<String>,
    /// Ids that the cluster had before it was recovered from one node, oldest first. The store may still name one.
    pub former_clusters: Vec<[u8; 16]>,
    /// Whether samples of a lost cluster are still being merged into it.
    pub is_restoring: bool,
    /// Whether an operator lets nodes delete expired samples that the paused archive of a node lacks.
    pub is_released: bool,
    /// Whether it was restored as a drill that has not ended.
    pub is_drill: bool,
}

/// Where an archive is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveLocation {
    /// What `--archive.url` names, without credentials: each process has its own.
    Url(String),
    /// The folder `archive` below this node's storage path. Other nodes read it through this one.
    Node(u64),
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeLocation {
    /// Where it serves other nodes: `host:port`.
    pub address: String,
    /// What it shares with the nodes of the same name, such as a rack or a data centre; may be empty.
    pub zone: String,
}

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionReplicas {
    /// Its id.
    pub id: PartitionId,
    /// The node that leads it, as far as is known.
    pub leader: Option<u64>,
    /// The term in which it came to lead, or the last one did that was known; 0 for none.
    pub term: u64,
    /// The nodes that have a replica.
    pub nodes: Vec<u64>,
}

/// Who leads a partition, by somebody's word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The node.
    pub node: u64,
    /// The term in which it came to lead.
    pub term: u64,
}

/// Follows the topology; all clones are the same.
#[derive(Debug, Clone)]
pub struct TopologyWatch(watch::Sender<Arc<Topology>>);

impl Topology {
    /// One partition, if it is known.
    #[must_use]
    pub fn partition(&self, id: PartitionId) -> Option<&PartitionReplicas> {
        let at = self.partitions.binary_search_by_key(&id, |partition| partition.id).ok()?;
        self.partitions.get(at)
    }

    /// Who leads a partition, as far as is known.
    pub(crate) fn leader(&self, id: PartitionId) -> Option<Leader> {
        let place = self.partition(id)?;
        Some(Leader { node: place.leader?, term: place.term })
    }

    /// Notes who leads a partition, unless it is known who came to do so later.
    pub fn learn_leader(&mut self, id: PartitionId, Leader { node, term }: Leader) {
        let Some(place) = self.partition_mut(id) else { return };
        // Nodes of an older version do not tell the term, and are believed.
        let term = if term == 0 { place.term } else { term };
        if term >= place.term {
            (place.leader, place.term) = (Some(node), term);
        }
    }

    /// Notes that a node does not lead a partition, by its own word, and whom it has named instead.
    pub(crate) fn correct(&mut self, id: PartitionId, node: u64, named: Option<Leader>) {
        let place = self.partition_mut(id).filter(|place| place.leader == Some(node));
        if let Some(place) = place {
            place.leader = None;
        }
        if let Some(named) = named.filter(|named| named.node != node) {
            self.learn_leader(id, named);
        }
    }

    /// Takes over what another process knows, but for leaders of which there is later news here.
    pub(crate) fn take_over(&mut self, mut newest: Self) {
        for place in &mut newest.partitions {
            if let Some(known) = self.partition(place.id).filter(|known| known.term > place.term) {
                (place.leader, place.term) = (known.leader, known.term);
            }
        }
        if self.archive.version > newest.archive.version {
            newest.archive = std::mem::take(&mut self.archive);
        }
        if self.scrapers.version() > newest.scrapers.version() {
            newest.scrapers = std::mem::take(&mut self.scrapers);
        }
        *self = newest;
    }

    /// The node that has the archive in a folder of its own, if there are others. Samples do not leave their replicas for
    /// the single copy there.
    #[must_use]
    pub fn lone_archive_node(&self) -> Option<u64> {
        let Some(ArchiveLocation::Node(node)) = self.archive.location else { return None };
        self.nodes.keys().any(|other| *other != node).then_some(node)
    }

    /// Whether both nodes have a zone, and not the same one.
    #[must_use]
    pub fn crosses_zones(&self, from: u64, to: u64) -> bool {
        let zone = |id: u64| self.nodes.get(&id).map(|it| &it.zone).filter(|it| !it.is_empty());
        zone(from).is_some_and(|own| zone(to).is_some_and(|other| other != own))
    }

    fn partition_mut(&mut self, id: PartitionId) -> Option<&mut PartitionReplicas> {
        let at = self.partitions.binary_search_by_key(&id, |partition| partition.id).ok()?;
        self.partitions.get_mut(at)
    }
}

impl PartitionReplicas {
    /// Whether there is news of who leads since the place was `before`.
    pub(crate) fn has_elected_since(&self, before: &Self) -> bool {
        (self.leader, self.term) != (before.leader, before.term)
    }
}

impl TopologyWatch {
    /// Starts with `topology`.
    #[must_use]
    pub fn new(topology: Topology) -> Self {
        Self(watch::Sender::new(Arc::new(topology)))
    }

    /// The topology of this moment.
    #[must_use]
    pub fn current(&self) -> Arc<Topology> {
        Arc::clone(&self.0.borrow())
    }

    /// Completes each time the places change.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<Topology>> {
        self.0.subscribe()
    }

    /// Changes the topology; nobody is notified when `change` changes nothing.
    pub fn update(&self, change: impl FnOnce(&mut Topology)) {
        self.0.send_if_modified(|current| {
            let mut next = Topology::clone(current);
            change(&mut next);
            let has_changed = next != **current;
            if has_changed {
                *current = Arc::new(next);
            }
            has_changed
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: PartitionId = PartitionId(3);

    fn led_by(leader: Option<u64>, term: u64) -> Topology {
        let place = PartitionReplicas { id: PARTITION, leader, term, nodes: vec![1, 2] };
        Topology { partitions: vec![place], ..Topology::default() }
    }

    #[test]
    fn only_a_change_is_told() {
        let topology = TopologyWatch::new(Topology::default());
        let mut follower = topology.subscribe();
        follower.mark_unchanged();
        topology.update(|_| {});
        assert!(!follower.has_changed().unwrap());
        topology.update(|topology| *topology = led_by(Some(2), 1));
        assert!(follower.has_changed().unwrap());
        assert_eq!(*topology.current(), led_by(Some(2), 1));
    }

    #[test]
    fn late_news_of_a_leader_is_none() {
        let mut topology = led_by(Some(1), 5);
        let before = topology.partitions[0].clone();
        let mut hear = |node, term| {
            topology.learn_leader(PARTITION, Leader { node, term });
            topology.leader(PARTITION).map(|known| (known.node, known.term))
        };
        assert_eq!(hear(2, 4), Some((1, 5)));
        assert_eq!(hear(2, 6), Some((2, 6)));
        assert_eq!(hear(1, 5), Some((2, 6)));
        assert_eq!(hear(1, 0), Some((1, 6)), "an older version does not tell the term");
        assert!(topology.partitions[0].has_elected_since(&before));
    }

    #[test]
    fn who_refuses_does_not_lead_whomever_it_names() {
        let mut topology = led_by(Some(1), 5);
        let named = |node, term| Some(Leader { node, term });
        topology.correct(PARTITION, 2, None);
        assert_eq!(topology, led_by(Some(1), 5), "nobody said that it did");
        topology.correct(PARTITION, 1, named(2, 4));
        assert_eq!(topology, led_by(None, 5), "that was before");
        topology.correct(PARTITION, 2, named(1, 5));
        assert_eq!(topology, led_by(Some(1), 5));
        topology.correct(PARTITION, 1, named(1, 5));
        assert_eq!(topology, led_by(None, 5));
        topology.correct(PARTITION, 1, named(2, 6));
        assert_eq!(topology, led_by(Some(2), 6));
    }

    #[test]
    fn another_view_brings_only_later_news_of_leaders() {
        let view = |leader, term| {
            let mut topology = led_by(leader, term);
            topology.partitions[0].nodes = vec![2, 3];
            topology
        };
        let mut topology = led_by(Some(1), 5);
        topology.take_over(view(Some(2), 4));
        assert_eq!(topology, view(Some(1), 5));
        topology.take_over(view(Some(3), 6));
        assert_eq!(topology, view(Some(3), 6));
    }

    #[test]
    fn another_view_never_brings_back_where_the_archive_was() {
        let view = |version, url: &str| {
            let location = Some(ArchiveLocation::Url(url.to_owned()));
            let archive = ClusterArchive { version, location, ..ClusterArchive::default() };
            Topology { archive, ..led_by(None, 0) }
        };
        let mut topology = view(3, "s3://new");
        topology.take_over(view(2, "s3://old"));
        assert_eq!(topology, view(3, "s3://new"));
        topology.take_over(view(4, "s3://newer"));
        assert_eq!(topology, view(4, "s3://newer"));
    }

    #[test]
    fn only_different_known_zones_are_crossed() {
        let place = |zone: &str| NodeLocation { address: String::new(), zone: zone.to_owned() };
        let nodes = (1..).zip(["a", "a", "b", ""].map(place)).collect();
        let topology = Topology { nodes, ..Topology::default() };
        let crossed = [(1, 2), (1, 3), (3, 1), (1, 4), (4, 1), (1, 5)]
            .map(|(from, to)| topology.crosses_zones(from, to));
        assert_eq!(crossed, [false, true, true, false, false, false]);
    }

    #[test]
    fn a_nodes_folder_has_company_when_there_is_another_node() {
        let mut topology = led_by(None, 0);
        topology.archive.location = Some(ArchiveLocation::Node(1));
        let mut with = |node| {
            let place = NodeLocation { address: String::new(), zone: String::new() };
            topology.nodes.insert(node, place);
            topology.lone_archive_node()
        };
        assert_eq!([with(1), with(2)], [None, Some(1)]);
        topology.archive.location = Some(ArchiveLocation::Url("s3://a".to_owned()));
        assert_eq!(topology.lone_archive_node(), None);
    }
}
