//! What a person can tell a cluster to do, and when it cannot be done.

mod removal;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cluster::overview::{NodeOverview, Overview, PartitionOverview, ReplicaState};
use model::{Failure, FailureKind, PartitionId};

use crate::control_plane::split::start::start;
use crate::level;
use crate::meta::placement::load::Usage;
use crate::meta::placement::splitting::SplitReason;
use crate::meta::placement::survey::Survey;
use crate::meta::scrapers::ClusterFeature;
use crate::meta::table::Duty;
use crate::meta::{MetaCommand, MetaReply};
use crate::status::NodeStatus;
use crate::status::levels::{demand, refused};

pub(crate) use removal::{parse_stopped_nodes, remove_lost};

/// One thing to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AdminCommand {
    /// Have a node give its replicas to others, so that it can be taken away.
    Drain(u64),
    /// Cancel a drain: let the node have replicas again.
    Resume(u64),
    /// A node will not come back: make what it had anew elsewhere, without waiting for it.
    Forget(u64),
    /// Have one replica of a partition live on another node.
    Move {
        /// Which partition.
        partition: u32,
        /// Node that has the replica.
        from: u64,
        /// Node that gets the replica.
        to: u64,
    },
    /// Have the replica on a node lead its partition.
    Lead {
        /// Which partition.
        partition: u32,
        /// The node that has a replica.
        to: u64,
    },
    /// Have the cluster keep so many replicas of each partition.
    Replicate(u64),
    /// Have half of what a partition has become another one.
    Split(u32),
    /// Have a partition stay whole after all.
    Unsplit(u32),
    /// Have the cluster do what it did not do when it was founded.
    Enable(ClusterFeature),
    /// Let a cluster that was restored as a drill send notifications and forward samples.
    EndDrill,
}

impl AdminCommand {
    /// Reads what `POST /api/v1/cluster/{name}` asks for; `None` when there is no such order.
    ///
    /// # Errors
    /// When a parameter is missing or is no number.
    pub(crate) fn parse(
        name: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Result<Option<Self>, Failure> {
        let number = |key: &str| {
            let text = parameters.get(key).map_or("", String::as_str);
            let number = text.parse::<u64>();
            number.map_err(|_| refused(format!("{name} needs {key}=NUMBER; got {text:?}")))
        };
        let partition = || {
            let number = number("partition")?;
            u32::try_from(number).map_err(|_| no_partition(number))
        };
        Ok(Some(match name {
            "drain" => Self::Drain(number("node")?),
            "resume" => Self::Resume(number("node")?),
            "forget" => Self::Forget(number("node")?),
            "move" => {
                Self::Move { partition: partition()?, from: number("from")?, to: number("to")? }
            }
            "transfer-leader" => Self::Lead { partition: partition()?, to: number("to")? },
            "set-replication" => Self::Replicate(number("replicas")?),
            "split" => Self::Split(partition()?),
            "unsplit" => Self::Unsplit(partition()?),
            "enable" => Self::Enable(feature(parameters)?),
            "end-drill" => Self::EndDrill,
            _ => return Ok(None),
        }))
    }

    /// Has the cluster do it, and returns whether anything is different now. With the first split, nodes that cannot be
    /// split with have no place in it any more.
    ///
    /// # Errors
    /// When that cannot be, or the meta group has no leader.
    pub(crate) async fn execute(self, status: &NodeStatus) -> Result<bool, Failure> {
        let reply = self.give(&status.overview().await, status).await?;
        Ok(reply == MetaReply::Changed)
    }

    async fn give(self, now: &Overview, status: &NodeStatus) -> Result<MetaReply, Failure> {
        let (command, meta) = (self.command(now)?, &status.meta);
        match self {
            Self::Split(_) => status.raise(level::SPLITS, now).await?,
            Self::Enable(feature) => status.raise(feature.level(), now).await?,
            // Only in a drill are all nodes known to understand the command.
            Self::EndDrill if !meta.group.machine().with_table(|table| table.archive.is_drill) => {
                return Ok(MetaReply::Unchanged);
            }
            _ => {}
        }
        match command {
            MetaCommand::Split { partition, nodes } if !nodes.is_empty() => {
                Box::pin(start_split(status, now, partition, nodes)).await
            }
            command => meta.propose(&command).await,
        }
    }

    /// What the meta group has to be told, as the cluster is now.
    ///
    /// # Errors
    /// When the cluster has no such node or partition, has nodes that are too old, or would lose something by it.
    pub(crate) fn command(self, now: &Overview) -> Result<MetaCommand, Failure> {
        let assign = |node, duty| Ok(MetaCommand::Assign { node, duty });
        match self {
            Self::Drain(id) => {
                find(now, id)?;
                let takes = |other: &&NodeOverview| other.node != id && !other.drains;
                let others = now.nodes.iter().filter(takes).count();
                if others < usize::from(now.replication_factor) {
                    let factor = now.replication_factor;
                    let fewer = match others {
                        0 => String::new(),
                        _ => format!(
                            ", or keep fewer replicas: varve cluster set-replication {others}"
                        ),
                    };
                    return Err(refused(format!(
                        "node {id} cannot be drained: only {others} other nodes can take replicas, \
                         and each partition needs {factor}; add a node first{fewer}"
                    )));
                }
                assign(id, Duty::Drains)
            }
            Self::Resume(id) => {
                find(now, id)?;
                assign(id, Duty::Serves)
            }
            Self::Forget(id) => {
                removal::check_forget(now, find(now, id)?)?;
                assign(id, Duty::Gone)
            }
            Self::Move { partition, from, to } => relocate(now, partition, from, to),
            Self::Lead { partition, to } => {
                let (id, mut nodes) = settled(now, partition)?;
                let Some(at) = nodes.iter().position(|node| *node == to) else {
                    return Err(lacks(to, partition, &nodes));
                };
                nodes[..=at].rotate_right(1);
                Ok(MetaCommand::Place { partition: id, nodes })
            }
            Self::Replicate(replicas) => replicate(now, replicas),
            Self::Split(partition) => {
                demand(now, level::SPLITS)?;
                split(now, partition)
            }
            Self::Unsplit(partition) => {
                demand(now, level::SPLITS)?;
                let partition = PartitionId(partition);
                Ok(MetaCommand::Split { partition, nodes: Vec::new() })
            }
            Self::Enable(feature) => {
                demand(now, feature.level())?;
                Ok(MetaCommand::Enable { feature })
            }
            Self::EndDrill => Ok(MetaCommand::SetDrill { is_drill: false }),
        }
    }
}

impl fmt::Display for AdminCommand {
    /// What it is about, as the audit log has it. The path of its request says what is to be done.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drain(node) | Self::Resume(node) | Self::Forget(node) => write!(f, "node {node}"),
            Self::Move { partition, from, to } => {
                write!(f, "partition {partition} from node {from} to node {to}")
            }
            Self::Lead { partition, to } => write!(f, "partition {partition} to node {to}"),
            Self::Replicate(replicas) => write!(f, "{replicas} replicas"),
            Self::Split(partition) | Self::Unsplit(partition) => write!(f, "partition {partition}"),
            Self::Enable(feature) => f.write_str(feature.name()),
            Self::EndDrill => f.write_str("drill"),
        }
    }
}

fn feature(parameters: &BTreeMap<String, String>) -> Result<ClusterFeature, Failure> {
    let name = parameters.get("feature").map_or("", String::as_str);
    ClusterFeature::named(name).ok_or_else(|| {
        let names = ClusterFeature::ALL.map(ClusterFeature::name).join(", ");
        refused(format!("enable needs feature=NAME; got {name:?}, expected one of: {names}"))
    })
}

/// The node that it leaves is listed last, and has it until the other one does.
fn relocate(now: &Overview, id: u32, from: u64, to: u64) -> Result<MetaCommand, Failure> {
    let target = find(now, to)?;
    let (partition, mut nodes) = settled(now, id)?;
    if nodes.contains(&to) {
        return Err(refused(format!("node {to} already has partition {id}")));
    }
    let Some(at) = nodes.iter().position(|node| *node == from) else {
        return Err(lacks(from, id, &nodes));
    };
    if !target.answers {
        return Err(refused(format!(
            "node {to} does not respond, so it cannot take partition {id}"
        )));
    }
    nodes[at] = to;
    nodes.push(from);
    Ok(MetaCommand::Place { partition, nodes })
}

/// More replicas than nodes that take some would have every drain wait for a node that nobody adds.
fn replicate(now: &Overview, replicas: u64) -> Result<MetaCommand, Failure> {
    let takers = now.nodes.iter().filter(|node| !node.drains).count();
    match u16::try_from(replicas) {
        Ok(replication @ 1..) if usize::from(replication) <= takers => {
            Ok(MetaCommand::Replicate { replication })
        }
        _ => Err(refused(format!(
            "a partition cannot have {replicas} replicas: it needs at least one, each on a separate node, and \
             {takers} nodes accept replicas; for more, add nodes first"
        ))),
    }
}

/// The least memory that a series takes in the copy of a partition.
const COPIED_SERIES_BYTES_MIN: u64 = 200;

/// Starts a manual split. Without scaling, or while no better nodes are free, the new partition begins on `own_nodes`.
async fn start_split(
    status: &NodeStatus,
    now: &Overview,
    id: PartitionId,
    own_nodes: Vec<u64>,
) -> Result<MetaReply, Failure> {
    let table = status.meta.group.machine().table();
    let answering: BTreeSet<u64> =
        now.nodes.iter().filter(|it| it.answers).map(|it| it.node).collect();
    let mut reports = status.recent_loads(&answering).await;
    let usage = Usage::of_all(reports.values().flat_map(|report| &report.replicas));
    let copy_bytes =
        usage.get(&id).map_or(0, |usage| usage.active_series * COPIED_SERIES_BYTES_MIN);
    let free_bytes = |node: &u64| Some(reports.get(node)?.resources.as_ref()?.free_memory_bytes);
    let full =
        own_nodes.iter().copied().find(|it| free_bytes(it).is_some_and(|it| it < copy_bytes));
    if !table.scales() {
        reports.clear();
    }
    let usage = Usage::of_all(reports.values().flat_map(|report| &report.replicas));
    let survey = Survey::new(&table, &reports, usage);
    let fallback = full.is_none().then_some(own_nodes);
    match (start(status, &survey, id, SplitReason::Manual, fallback).await?, full) {
        (MetaReply::Unchanged, Some(node)) => Err(refused(format!(
            "partition {} cannot be split: node {node} has no memory for a copy of it, which takes at least {} MiB; add memory or nodes",
            id.0,
            copy_bytes >> 20
        ))),
        (reply, _) => Ok(reply),
    }
}

/// The split that every cluster can make: by slots, on the same nodes, and led by another one. See [`start_split`].
fn split(now: &Overview, id: u32) -> Result<MetaCommand, Failure> {
    let (partition, mut nodes) = settled(now, id)?;
    if let Some(node) = now.nodes.iter().find(|node| nodes.contains(&node.node) && !node.answers) {
        let (address, node) = (&node.address, node.node);
        return Err(refused(format!(
            "partition {id} cannot be split while node {node}, which has a replica, does not respond at {address}"
        )));
    }
    if now.partitions.iter().any(|known| known.partition == id && known.is_isolated()) {
        return Err(refused(format!(
            "partition {id} cannot be split: it has no series, only the cluster's records"
        )));
    }
    nodes.rotate_left(1);
    Ok(MetaCommand::Split { partition, nodes })
}

fn find(now: &Overview, id: u64) -> Result<&NodeOverview, Failure> {
    now.nodes.iter().find(|node| node.node == id).ok_or_else(|| {
        let text = format!(
            "there is no node {id}; the nodes are {}",
            listed(now.nodes.iter().map(|n| n.node))
        );
        Failure::new(FailureKind::NotFound, "err-varve-no-such-node", text)
    })
}

/// The nodes of a partition whose replicas are not changing.
fn settled(now: &Overview, id: u32) -> Result<(PartitionId, Vec<u64>), Failure> {
    let partition: &PartitionOverview = now
        .partitions
        .iter()
        .find(|known| known.partition == id)
        .ok_or_else(|| no_partition(u64::from(id)))?;
    if partition.is_moving() {
        let text = format!("partition {id} is being moved; wait until that is done");
        return Err(Failure::new(FailureKind::Unavailable, "err-varve-partition-moves", text));
    }
    let stays = partition.replicas.iter().filter(|replica| replica.state != ReplicaState::Leaves);
    Ok((PartitionId(id), stays.map(|replica| replica.node).collect()))
}

fn no_partition(id: u64) -> Failure {
    let text = format!("there is no partition {id}; varve cluster partitions lists them");
    Failure::new(FailureKind::NotFound, "err-varve-no-such-partition", text)
}

fn lacks(node: u64, partition: u32, nodes: &[u64]) -> Failure {
    let nodes = listed(nodes.iter().copied());
    refused(format!("node {node} has no replica of partition {partition}; nodes {nodes} do"))
}

fn listed(ids: impl Iterator<Item = u64>) -> String {
    ids.map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::overview::tests::moving;

    fn told(name: &str, parameters: &[(&str, &str)]) -> Result<MetaCommand, String> {
        let pairs = parameters.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let order =
            AdminCommand::parse(name, &pairs.collect()).map_err(|error| error.to_string())?;
        let order = order.expect("the order exists");
        order.command(&moving()).map_err(|error| error.to_string())
    }

    #[test]
    fn orders_become_commands() {
        let place = |nodes: &[u64]| {
            Ok(MetaCommand::Place { partition: PartitionId(1), nodes: nodes.to_vec() })
        };
        let one = ("partition", "1");
        assert_eq!(told("transfer-leader", &[one, ("to", "3")]), place(&[3, 2, 1]));
        let split = |nodes: &[u64]| {
            Ok(MetaCommand::Split { partition: PartitionId(1), nodes: nodes.to_vec() })
        };
        assert_eq!(told("split", &[one]), split(&[1, 3, 2]));
        assert_eq!(told("unsplit", &[one]), split(&[]));
        let gone = MetaCommand::Assign { node: 4, duty: Duty::Gone };
        assert_eq!(told("forget", &[("node", "4")]), Ok(gone));
        let two = MetaCommand::Replicate { replication: 2 };
        assert_eq!(told("set-replication", &[("replicas", "2")]), Ok(two));
        let refused =
            "enable needs feature=NAME; got \"alerts\", expected one of: scraping, rules, forwarding, scaling"
                .to_owned();
        assert_eq!(told("enable", &[("feature", "alerts")]), Err(refused));
    }

    #[test]
    fn a_replica_moves_to_a_node_that_answers_and_stays_until_it_is_there() {
        let (mut now, order) = (moving(), AdminCommand::Move { partition: 1, from: 3, to: 4 });
        let error = order.command(&now).unwrap_err().to_string();
        assert_eq!(error, "node 4 does not respond, so it cannot take partition 1");
        now.nodes[3].answers = true;
        let place = MetaCommand::Place { partition: PartitionId(1), nodes: vec![2, 1, 4, 3] };
        assert_eq!(order.command(&now).unwrap(), place);
    }

    #[test]
    fn nothing_is_split_before_all_nodes_know_of_it() {
        let mut now = moving();
        // The last one is silent, and no split has shown yet that it knows.
        now.nodes[2..].iter_mut().for_each(|node| node.level = level::FIRST);
        for order in [AdminCommand::Split(1), AdminCommand::Unsplit(1)] {
            let error = order.command(&now).unwrap_err().to_string();
            let expected = "all nodes need feature level 2 for that, but node 3 has level 1, node 4 does not \
                 respond; upgrade and start them first, or remove a lost node with `varve cluster remove NODE`";
            assert_eq!(error, expected);
        }
        assert!(AdminCommand::Lead { partition: 1, to: 3 }.command(&now).is_ok());
    }

    #[test]
    fn what_would_cost_a_replica_is_refused() {
        for (name, parameters, text) in [
            (
                "drain",
                &[("node", "1")][..],
                "node 1 cannot be drained: only 2 other nodes can take replicas",
            ),
            ("drain", &[("node", "9")], "there is no node 9; the nodes are 1, 2, 3, 4"),
            ("drain", &[], "drain needs node=NUMBER; got \"\""),
            ("forget", &[("node", "1")], "node 1 is up and has 2 replicas"),
            (
                "move",
                &[("partition", "0"), ("from", "1"), ("to", "3")],
                "partition 0 is being moved",
            ),
            ("move", &[("partition", "1"), ("from", "4"), ("to", "4")], "node 4 has no replica"),
            (
                "move",
                &[("partition", "1"), ("from", "1"), ("to", "2")],
                "node 2 already has partition 1",
            ),
            ("transfer-leader", &[("partition", "8"), ("to", "1")], "there is no partition 8"),
            ("split", &[("partition", "0")], "partition 0 is being moved"),
            ("set-replication", &[("replicas", "4")], "a partition cannot have 4 replicas"),
            ("set-replication", &[("replicas", "0")], "a partition cannot have 0 replicas"),
        ] {
            let error = told(name, parameters).expect_err(text);
            assert!(error.starts_with(text), "{error}");
        }
    }
}
