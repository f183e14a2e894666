//! Texts about nodes that are lost or leaving: the next step, the preview of a loss, and its report afterwards.
//!
//! The time of a loss is approximate, because a late sample with an older timestamp can be lost too.

use std::cmp::Reverse;

use cluster::overview::{Overview, PartitionOverview, remove_command};
use model::TimestampMs;
use model::calendar::rfc3339;

use super::{problems, show};

/// The status reports a recovery for this long.
const NOTE_DURATION_MS: i64 = 24 * 3_600_000;

/// `node 5`, or `nodes 5, 6`.
pub(super) fn node_list(nodes: &[u64]) -> String {
    let ids: Vec<String> = nodes.iter().map(u64::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}

/// The status line for the members that do not respond.
pub(super) fn silent_nodes(now: &Overview) -> Option<String> {
    let silent: Vec<u64> = now.nodes.iter().filter(|it| !it.answers).map(|it| it.node).collect();
    let has_fault = now.problems.iter().any(|problem| problems::is_node_fault(problem, now));
    let state = match silent.len() {
        0 => return None,
        1 if has_fault => {
            return Some(format!(
                "{} is not responding to node {}; if it is running, repair the fault above, and do not remove it; otherwise {}",
                node_list(&silent),
                now.node,
                now.outage_advice()
            ));
        }
        1 => "is not responding",
        _ => {
            "are not responding, and none is replaced automatically while more than one node in ten is down"
        }
    };
    Some(format!("{} {state}; {}", node_list(&silent), now.outage_advice()))
}

/// The next step for a `node` that has no replicas left.
pub(super) fn after_drain(now: &Overview, node: u64) -> String {
    let archive = if now.archive_holder() == Some(node) && now.responds(node) {
        "first move the only copy of the archive with `varve archive move URL`, then "
    } else {
        ""
    };
    let url = if node == now.node { "set --url to another node and " } else { "" };
    format!("to remove it, {archive}{url}run `{}`", remove_command(&[node]))
}

/// The next step if a drain cannot finish, because other nodes have left since it began.
pub(super) fn blocked_drain(now: &Overview) -> Option<String> {
    let node = now.nodes.iter().find(|it| it.drains)?.node;
    let serving = now.nodes.iter().filter(|it| !it.drains).count();
    (serving < usize::from(now.replication_factor)).then(|| {
        format!("too few nodes can take replicas; add a node, or run `varve cluster resume {node}`")
    })
}

/// The losses that the removal of the unreachable `nodes` can cause, a line each. `is_acting` means that it follows.
pub(super) fn preview(now: &Overview, nodes: &[u64], is_acting: bool) -> Vec<String> {
    let verb = if is_acting { "will" } else { "would" };
    let lost = now.lost_partitions(nodes);
    let mut lines: Vec<String> = lost.iter().map(|it| prospect(now, it, verb)).collect();
    if lost.iter().any(|it| it.partition == 0) {
        lines.push("partition 0 also has the rule groups, silences and alerts".to_owned());
    }
    if !lost.is_empty() {
        let copies = if has_shared_archive(now) {
            "any recovery copies in the archive restore what they have"
        } else {
            "the cluster has no recovery copies"
        };
        lines.push(copies.to_owned());
    }
    if let Some(node) = now.archive_holder().filter(|node| nodes.contains(node)) {
        lines.push(format!(
            "node {node} has the only copy of the archive; all archived days {verb} be lost"
        ));
    }
    lines
}

fn prospect(now: &Overview, partition: &PartitionOverview, verb: &str) -> String {
    let id = partition.partition;
    let survivors = partition.replicas.iter().filter(|it| now.responds(it.node));
    let Some(furthest) = survivors.min_by_key(|it| Reverse(it.applied)) else {
        return format!("partition {id} has no surviving replica, and {verb} start empty");
    };
    format!(
        "partition {id} {verb} continue from node {}; {}",
        furthest.node,
        lost_writes(partition.newest_ms())
    )
}

fn lost_writes(after_ms: Option<TimestampMs>) -> String {
    match after_ms {
        Some(after_ms) => format!("writes since about {} may be lost", rfc3339(after_ms)),
        None => "any of its writes may be lost".to_owned(),
    }
}

fn has_shared_archive(now: &Overview) -> bool {
    now.archive.as_ref().is_some_and(|archive| archive.url.is_some())
}

/// The status line for a `partition` whose recovery has not ended.
pub(super) fn recovering(now: &Overview, partition: &PartitionOverview) -> Option<String> {
    let recovery = partition.recovery.as_ref().filter(|it| it.is_fenced || it.awaits_copies)?;
    if !recovery.damaged_nodes.is_empty() {
        return now.damage_advice();
    }
    let advice = if !now.unreachable_nodes().is_empty() {
        now.outage_advice()
    } else if recovery.is_fenced {
        "wait, and if this persists, check the logs of its nodes".to_owned()
    } else {
        "wait, and if this persists, check the archive".to_owned()
    };
    Some(format!("partition {} is being recovered; {advice}", partition.partition))
}

/// The losses between two overviews, a line each.
pub(super) fn result(before: &Overview, after: &Overview) -> Vec<String> {
    let is_new = |partition: &&PartitionOverview| {
        let earlier = before.partitions.iter().find(|it| it.partition == partition.partition);
        earlier.and_then(resumed_ms) != resumed_ms(partition)
    };
    let has_left = before.archive_holder().is_some() && after.archive_holder().is_none();
    let lines = after.partitions.iter().filter(is_new).filter_map(|it| recovered(after, it));
    lines.chain(show::one_copy(after).filter(|_| has_left)).collect()
}

/// The losses of recent recoveries, a line each. They need no action.
pub(super) fn notes(now: &Overview, now_ms: TimestampMs) -> Vec<String> {
    let is_recent = |it: &&PartitionOverview| {
        resumed_ms(it).is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < NOTE_DURATION_MS)
    };
    now.partitions.iter().filter(is_recent).filter_map(|it| recovered(now, it)).collect()
}

fn resumed_ms(partition: &PartitionOverview) -> Option<TimestampMs> {
    partition.recovery.as_ref()?.resumed_ms
}

fn recovered(now: &Overview, partition: &PartitionOverview) -> Option<String> {
    let recovery = partition.recovery.as_ref()?;
    let time = rfc3339(recovery.resumed_ms?);
    let loss = match recovery.last_index {
        0 => "it started empty, so its unarchived writes are lost".to_owned(),
        _ => lost_writes(recovery.lost_after_ms),
    };
    // The archive may have been added after the recovery.
    let copies =
        if has_shared_archive(now) { ", unless a recovery copy had them at that time" } else { "" };
    Some(format!("partition {} was recovered at {time}; {loss}{copies}", partition.partition))
}

#[cfg(test)]
mod tests {
    use cluster::overview::{ArchiveOverview, RecoveryOverview, ReplicaState};
    use expect_test::expect;

    use super::*;
    use crate::commands::cluster::remove::tests::outage;
    use crate::commands::cluster::tests::partition;

    fn with_archive_on(node: u64) -> Overview {
        let archive = Some(ArchiveOverview { node: Some(node), ..ArchiveOverview::default() });
        Overview { archive, ..outage() }
    }

    #[test]
    fn the_preview_names_each_loss() {
        let mut now = with_archive_on(5);
        now.partitions[0].replicas[0].newest_ms = Some(1_001);
        now.partitions.insert(0, partition(0, &[(4, ReplicaState::Silent)]));
        expect![[r#"
            partition 0 has no surviving replica, and would start empty
            partition 7 would continue from node 3; writes since about 1970-01-01T00:00:01.001Z may be lost
            partition 0 also has the rule groups, silences and alerts
            the cluster has no recovery copies
            node 5 has the only copy of the archive; all archived days would be lost"#]]
        .assert_eq(&preview(&now, &[4, 5], false).join("\n"));
        assert!(preview(&now, &[2], false).is_empty());
        assert!(!preview(&now, &[4, 5], true).concat().contains("would"));
    }

    #[test]
    fn a_recovery_is_reported_by_its_command_and_for_a_day_by_the_status() {
        let mut now = outage();
        now.partitions[0].recovery =
            Some(RecoveryOverview { resumed_ms: Some(1), ..RecoveryOverview::default() });
        let line = "partition 7 was recovered at 1970-01-01T00:00:00.001Z; it started empty, so its unarchived writes are lost";
        assert_eq!(result(&outage(), &now), [line]);
        assert!(result(&now, &now).is_empty());
        assert_eq!(notes(&now, NOTE_DURATION_MS), [line]);
        assert!(notes(&now, NOTE_DURATION_MS + 1).is_empty());
    }

    #[test]
    fn the_archive_is_moved_before_its_node_is_removed_through_another_one() {
        let expected = "to remove it, first move the only copy of the archive with `varve archive move URL`, then set \
                        --url to another node and run `varve cluster remove 1`";
        assert_eq!(after_drain(&with_archive_on(1), 1), expected);
    }
}
