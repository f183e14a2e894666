//! The guards for taking nodes out of a cluster. They are checked before the proposal, so they hold for every client.
//!
//! A removal that loses data needs the operator's confirmation that the nodes are permanently stopped. See "Lost partitions" in
//! `docs/internals/decisions/recovery.md`.

use std::collections::{BTreeMap, BTreeSet};

use cluster::overview::{NodeOverview, Overview, PartitionOverview, remove_command};
use futures::future::join_all;
use model::{Failure, PartitionId};

use super::find;
use crate::level;
use crate::meta::recovery::LostPartition;
use crate::meta::table::{Duty, Table};
use crate::meta::{MetaCommand, MetaReply};
use crate::status::NodeStatus;
use crate::status::health::is_running;
use crate::status::levels::{demand, refused};

/// Reads the nodes of `forget?permanently_stopped=true`. Returns `None` for other commands.
///
/// They are in `nodes` instead of `node`, so that version 0.4.0 refuses the request instead of ignoring the confirmation.
///
/// # Errors
/// When `nodes` is not a list of numbers.
pub(crate) fn parse_stopped_nodes(
    name: &str,
    parameters: &BTreeMap<String, String>,
) -> Result<Option<Vec<u64>>, Failure> {
    if name != "forget" || parameters.get("permanently_stopped").is_none_or(|it| it != "true") {
        return Ok(None);
    }
    let text = parameters.get("nodes").map_or("", String::as_str);
    let nodes: Result<BTreeSet<u64>, _> = text.split(',').map(str::parse::<u64>).collect();
    let nodes = nodes.map_err(|_| {
        refused(format!("permanently_stopped needs nodes=NUMBER,NUMBER; got {text:?}"))
    })?;
    Ok(Some(nodes.into_iter().collect()))
}

/// Refuses to forget `node` if the cluster would lose data or a quorum.
pub(super) fn check_forget(now: &Overview, node: &NodeOverview) -> Result<(), Failure> {
    let id = node.node;
    let has_archive = now.archive_holder() == Some(id);
    let remove = remove_command(&[id]);
    let lost = now.lost_partitions(&[id]).into_iter().find(|it| it.is_half_silent());
    let reason = match (node.answers, lost) {
        (true, _) if has_archive => {
            "has the only copy of the archive; move it first: varve archive move URL".to_owned()
        }
        (true, _) if node.replicas > 0 => {
            format!("is up and has {} replicas; to drain it first, run `{remove}`", node.replicas)
        }
        (true, _) if now.meta_quorum_needs(id) => format!(
            "is needed for the quorum of the meta group; to replace it first, run `{remove}`"
        ),
        (false, _) if has_archive => {
            format!("has the only copy of the archive; {}", now.outage_advice())
        }
        (false, Some(lost)) => format!(
            "is needed for the quorum of partition {}; {}",
            lost.partition,
            now.outage_advice()
        ),
        _ => return Ok(()),
    };
    Err(refused(format!("node {id} {reason}")))
}

/// Removes `nodes`, which are permanently stopped, and begins to recover the partitions that have lost their quorum with them.
/// Returns whether anything has changed.
///
/// # Errors
/// When one of them responds, the meta group has no quorum, or a recovery could not finish.
pub(crate) async fn remove_lost(status: &NodeStatus, nodes: &[u64]) -> Result<bool, Failure> {
    let meta = &status.meta;
    // A node that is starting sends no report yet.
    let running = join_all(nodes.iter().copied().map(|node| is_running(meta, node))).await;
    if let Some((node, _)) = nodes.iter().zip(running).find(|(_, runs)| *runs) {
        return Err(still_running(*node));
    }
    let now = status.overview().await;
    let commands = meta.group.machine().with_table(|table| plan(&now, table, nodes))?;
    let mut has_changed = false;
    for command in commands {
        let is_applied = meta.propose(&command).await? == MetaReply::Changed;
        if !is_applied && matches!(command, MetaCommand::RemoveLost { .. }) {
            return Err(refused("the cluster was changed concurrently; please retry".to_owned()));
        }
        has_changed |= is_applied;
    }
    Ok(has_changed)
}

/// The commands that remove the permanently stopped `nodes`.
fn plan(now: &Overview, table: &Table, nodes: &[u64]) -> Result<Vec<MetaCommand>, Failure> {
    for node in nodes.iter().copied() {
        // A forgotten node is valid: its disk may have been replaced.
        if table.node(node).is_none() {
            find(now, node)?;
        }
        if now.responds(node) {
            return Err(still_running(node));
        }
    }
    if now.lacks_meta_quorum {
        return Err(refused(format!("the meta group has no quorum; {}", now.outage_advice())));
    }
    let lost = now.lost_partitions(nodes);
    if lost.is_empty() {
        // This needs no new feature level, so the cluster can still be downgraded.
        return Ok(nodes
            .iter()
            .map(|node| MetaCommand::Assign { node: *node, duty: Duty::Gone })
            .collect());
    }
    if let Some(node) = now.unreachable_nodes().into_iter().find(|it| !nodes.contains(it)) {
        let advice = now.outage_advice();
        return Err(refused(format!(
            "a recovery needs all other nodes, but node {node} does not respond; {advice}"
        )));
    }
    let mut remaining = now.clone();
    remaining.nodes.retain(|it| it.answers);
    demand(&remaining, level::PARTITION_RECOVERY)?;
    let partition = |it: &PartitionOverview| LostPartition {
        id: PartitionId(it.partition),
        newest_ms: it.newest_ms(),
    };
    Ok(vec![MetaCommand::RemoveLost {
        nodes: nodes.to_vec(),
        staying: remaining.nodes.iter().map(|it| it.node).collect(),
        partitions: lost.into_iter().map(partition).collect(),
    }])
}

fn still_running(node: u64) -> Failure {
    refused(format!(
        "node {node} responds, so it is not permanently stopped; leave it out, or remove it without --permanently-stopped"
    ))
}

#[cfg(test)]
mod tests {
    use cluster::overview::{ArchiveOverview, ReplicaState};

    use super::*;
    use crate::meta::table::Node;
    use crate::status::overview::tests::moving;

    /// Nodes 3 and 4 are silent, and partition 0 has lost its quorum with them.
    fn outage() -> Overview {
        let mut now = moving();
        now.nodes[2].answers = false;
        let partition = &mut now.partitions[0];
        partition.is_leader_isolated = true;
        partition.replicas[0].newest_ms = Some(70);
        partition.replicas[1].newest_ms = Some(80);
        partition.replicas[3].state = ReplicaState::Silent;
        now
    }

    #[test]
    fn only_partitions_without_a_quorum_are_recovered() {
        let mut table = Table::default();
        let forget = MetaCommand::Assign { node: 4, duty: Duty::Gone };
        assert_eq!(plan(&moving(), &table, &[4]).unwrap(), [forget]);
        let partitions = vec![LostPartition { id: PartitionId(0), newest_ms: Some(80) }];
        let expected =
            [MetaCommand::RemoveLost { nodes: vec![3, 4], staying: vec![1, 2], partitions }];
        let mut now = outage();
        assert_eq!(plan(&now, &table, &[3, 4]).unwrap(), expected);
        now.nodes.pop();
        table.nodes.push(Node {
            id: 4,
            ident: [0; 16],
            meta_replica: 4,
            duty: Duty::Gone,
            address: String::new(),
            zone: String::new(),
        });
        assert_eq!(plan(&now, &table, &[3, 4]).unwrap(), expected, "its disk was replaced");
    }

    #[test]
    fn a_recovery_that_is_unsafe_or_cannot_finish_is_refused() {
        let mut older = outage();
        older.nodes[1].level = level::PARTITION_RECOVERY - 1;
        for (now, nodes, expected) in [
            (outage(), &[3, 9][..], "there is no node 9"),
            (outage(), &[2, 3, 4], "node 2 responds"),
            (Overview { lacks_meta_quorum: true, ..outage() }, &[3, 4], "`varve cluster recover`"),
            (outage(), &[4], "`varve cluster remove 3 4`"),
            (older, &[3, 4], "but node 2 has level 16;"),
        ] {
            let error = plan(&now, &Table::default(), nodes).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_node_is_not_forgotten_with_the_archive_or_a_quorum() {
        let with_archive = |now: Overview| {
            let archive = Some(ArchiveOverview { node: Some(4), ..ArchiveOverview::default() });
            Overview { archive, ..now }
        };
        let mut drained = moving();
        drained.nodes[3].answers = true;
        drained.nodes[3].replicas = 0;
        let mut electing = moving();
        electing.partitions[0].is_leader_isolated = true;
        assert!([&drained, &electing].iter().all(|now| check_forget(now, &now.nodes[3]).is_ok()));
        for (now, expected) in [
            (with_archive(drained.clone()), "varve archive move"),
            (with_archive(moving()), "only copy of the archive; start or reconnect"),
            (Overview { meta_voters: vec![1, 4], ..drained }, "quorum of the meta group"),
            (outage(), "quorum of partition 0"),
        ] {
            let error = check_forget(&now, &now.nodes[3]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn the_confirmation_needs_a_list_of_nodes() {
        let parse = |confirmation: &str, nodes: &str| {
            let pairs = [("permanently_stopped", confirmation), ("nodes", nodes)];
            let parameters = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
            parse_stopped_nodes("forget", &parameters.into()).ok()
        };
        assert_eq!(parse("true", "6,5,6"), Some(Some(vec![5, 6])));
        assert_eq!(parse("false", "5"), Some(None));
        assert_eq!(parse("true", ""), None);
    }
}
