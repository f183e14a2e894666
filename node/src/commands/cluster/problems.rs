//! The problems of a cluster's processes as text, a line each.

use chassis::problems::ProblemKind;
use cluster::overview::{NodeOverview, Overview, ProblemOverview, ReplicaState};

/// The most processes that a line names.
const NAMED_MAX: usize = 3;

/// The next step for a group without a leader or a quorum. If that lasts, the problem `quorum_lost` has the details.
pub(super) const REGAIN_QUORUM: &str = "if this persists, start or reconnect its nodes";

/// The whole status of a node that was removed. Its view of the cluster is outdated, so any other advice could do harm.
pub(super) fn own_removal(overview: &Overview) -> Option<String> {
    let mut forgotten = overview.problems.iter().filter(|it| it.is(ProblemKind::NodeForgotten));
    let own = forgotten.find(|it| it.is_of_node(overview.node))?;
    Some(format!("this node was removed\n{}: {}", own.process, own.message))
}

/// What makes it unsafe to restart another node, or keeps samples unavailable for a while, so that `--wait` waits for it.
pub(super) fn of_availability(overview: &Overview) -> Vec<String> {
    let mut lines = lines(overview.problems.iter().filter(|it| is_of_availability(it, overview)));
    for node in &overview.nodes {
        let id = node.node;
        lines.extend(
            node.shortage.iter().map(|it| format!("node {id} rejects writes or new series: {it}")),
        );
        let mut replicas = overview.partitions.iter().flat_map(|partition| &partition.replicas);
        if node.answers && replicas.any(|it| it.node == id && it.state == ReplicaState::Silent) {
            // No leader reaches the node, so its own table may lack the address that it has announced.
            let address: &str = if id == overview.node {
                "its advertised address, which may differ from the one listed"
            } else {
                &node.address
            };
            lines.push(format!(
                "node {id} is running, but leaders cannot reach it at {address}; check the network, its firewall and its \
                 --cluster.advertise-address"
            ));
        }
    }
    let isolated = overview.partitions.iter().filter(|partition| partition.is_leader_isolated);
    lines.extend(isolated.map(|it| {
        format!("partition {} has no quorum, so its writes fail; {REGAIN_QUORUM}", it.partition)
    }));
    if overview.lacks_meta_quorum {
        lines.push(format!(
            "the meta group has no quorum, so backups and HA failovers fail; {REGAIN_QUORUM}"
        ));
    }
    lines
}

/// Why archiving is stopped, which `--wait` also waits for.
pub(super) fn of_archiving(overview: &Overview) -> Vec<String> {
    let mut lines = lines(overview.problems.iter().filter(|it| stops_archiving(it)));
    if overview.awaits_archive {
        lines.push("the cluster is not archiving yet: it is checking --archive.url; if this persists, check the store".to_owned());
    }
    let Some(archive) = &overview.archive else { return lines };
    lines.extend(super::show::one_copy(overview).filter(|_| !archive.is_released));
    let waiting = archive.waiting_nodes.iter();
    lines.extend(waiting.map(|id| {
        format!("node {id} is not archiving yet: it is opening the archive, or waits for its lease; if this persists, \
             check its log")
    }));
    let copied = archive.copied_nodes.iter();
    lines.extend(copied.map(|id| {
        format!(
            "node {id} is not archiving: another data directory has its lease; if that one is permanently gone, run \
             varve archive take-over"
        )
    }));
    lines
}

fn stops_archiving(problem: &ProblemOverview) -> bool {
    let kinds =
        [ProblemKind::ArchiveFailing, ProblemKind::ArchivePaused, ProblemKind::ClusterCopied];
    kinds.into_iter().any(|kind| problem.is(kind))
}

/// The other problems. A rolling restart need not wait for them, and may be their remedy.
pub(super) fn others(overview: &Overview) -> Vec<String> {
    // A wrong clock has a line of its own, with the difference.
    let is_repeated = |problem: &ProblemOverview| {
        unfit_reporter(problem, overview).is_some_and(|node| node.clock_ahead_s.is_some())
    };
    let problems = overview.problems.iter().filter(|it| !is_repeated(it));
    lines(problems.filter(|it| !is_of_availability(it, overview) && !stops_archiving(it)))
}

/// Whether `problem` is a node or a link that ingesters cannot use. The quorum may then depend on every other node.
pub(super) fn is_node_fault(problem: &ProblemOverview, overview: &Overview) -> bool {
    unfit_reporter(problem, overview).is_some_and(|node| node.clock_ahead_s.is_none())
        && problem.message != ingester::SLOW_DISK_MESSAGE
}

/// The node that reports `problem`, if its kind is `node_unfit`.
fn unfit_reporter<'a>(
    problem: &ProblemOverview,
    overview: &'a Overview,
) -> Option<&'a NodeOverview> {
    let reporter = overview.nodes.iter().find(|node| problem.is_of_node(node.node));
    reporter.filter(|_| problem.is(ProblemKind::NodeUnfit))
}

fn is_of_availability(problem: &ProblemOverview, overview: &Overview) -> bool {
    is_cluster_wide(problem)
        || is_node_fault(problem, overview)
        || problem.kind == ingester::VERSION_TOO_OLD
        || problem.is(ProblemKind::RestoreInProgress)
        || problem.is(ProblemKind::RecoveryInProgress)
        || problem.is(ProblemKind::NodeForgotten) && problem.is_of_node(overview.node)
}

/// Whether all processes report the same thing, each with the figures of its own last check.
fn is_cluster_wide(problem: &ProblemOverview) -> bool {
    problem.is(ProblemKind::WritesRefused) || problem.is(ProblemKind::QuorumLost)
}

/// Processes with the same problem share a line.
fn lines<'a>(problems: impl Iterator<Item = &'a ProblemOverview>) -> Vec<String> {
    let mut groups: Vec<(&ProblemOverview, Vec<&str>)> = Vec::new();
    for problem in problems {
        let is_same = |first: &ProblemOverview| {
            first.kind == problem.kind
                && (is_cluster_wide(first) || first.message == problem.message)
        };
        match groups.iter_mut().find(|(first, _)| is_same(first)) {
            Some((_, processes)) => processes.push(&problem.process),
            None => groups.push((problem, vec![problem.process.as_str()])),
        }
    }
    let line = |(first, processes): (&ProblemOverview, Vec<&str>)| {
        let (named, rest) = processes.split_at(processes.len().min(NAMED_MAX));
        let more =
            if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        format!("{}{more}: {}", named.join(", "), first.message)
    };
    groups.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::cluster::show;
    use crate::commands::cluster::tests::cluster;

    fn with(problems: &[(u64, ProblemKind, &str)]) -> Overview {
        let problem = |(node, kind, message): &(u64, ProblemKind, &str)| ProblemOverview {
            process: format!("node {node}"),
            kind: kind.name().to_owned(),
            message: (*message).to_owned(),
        };
        Overview { problems: problems.iter().map(problem).collect(), ..cluster(Vec::new()) }
    }

    #[test]
    fn nothing_is_well_while_any_process_has_any_problem() {
        assert!(show::status(&with(&[])).contains("all is well"));
        for kind in ProblemKind::ALL {
            let text = show::status(&with(&[(2, *kind, "the cause")]));
            assert!(text.contains("see below") && text.ends_with("\nnode 2: the cause"), "{text}");
        }
    }

    #[test]
    fn a_removed_node_gives_no_advice_from_its_outdated_view() {
        let problems =
            [(2, ProblemKind::QuorumLost, "lost"), (1, ProblemKind::NodeForgotten, "stop it")];
        assert_eq!(show::status(&with(&problems)), "this node was removed\nnode 1: stop it");
    }

    #[test]
    fn a_survivor_with_partition_0_is_preferred_to_one_with_more_data() {
        let partition = |id: u32, node: u64| {
            let replica = serde_json::json!({"node": node, "state": "follows", "applied": 9});
            let partition =
                serde_json::json!({"partition": id, "series": 1, "replicas": [replica]});
            serde_json::from_value(partition).unwrap()
        };
        let partitions = vec![partition(0, 2), partition(1, 1), partition(2, 1)];
        let nodes = [1, 2].map(|id| {
            let node = serde_json::json!({
                "node": id, "address": "", "zone": "", "answers": true, "drains": false, "replicas": 1, "leads": 0
            });
            serde_json::from_value(node).unwrap()
        });
        let mut overview = Overview { nodes: Vec::from(nodes), partitions, ..with(&[]) };
        assert!(overview.meta_quorum_advice().contains("node 2, which has partition 0"));
        overview.partitions[0].replicas[0].state = ReplicaState::Joins;
        assert!(overview.meta_quorum_advice().ends_with("node 1, which has the most data"));
    }

    #[test]
    fn a_restart_waits_neither_for_failing_writes_nor_for_other_systems() {
        for kind in [
            ProblemKind::WritesFailing,
            ProblemKind::ForwardingDropsSamples,
            ProblemKind::SourceDown,
        ] {
            assert!(show::amiss(&with(&[(1, kind, "the cause")])).is_empty(), "{kind:?}");
        }
    }

    #[test]
    fn a_broken_link_delays_a_restart_and_is_named_before_any_removal() {
        let node = |id: u64| {
            let node = serde_json::json!({
                "node": id, "address": "", "zone": "", "answers": true, "drains": false, "replicas": 1, "leads": 0
            });
            serde_json::from_value(node).unwrap()
        };
        let mut overview = with(&[(1, ProblemKind::NodeUnfit, "the link is broken")]);
        overview.nodes = (1..=3).map(node).collect();
        assert_eq!(show::amiss(&overview), ["node 1: the link is broken"]);
        let slow = with(&[(1, ProblemKind::NodeUnfit, ingester::SLOW_DISK_MESSAGE)]);
        assert!(show::amiss(&Overview { nodes: overview.nodes.clone(), ..slow }).is_empty());
        overview.nodes[1].answers = false;
        let advice = "node 2 is not responding to node 1; if it is running, repair the fault above, and do not remove it; \
                      otherwise start or reconnect node 2";
        assert!(show::amiss(&overview)[1].starts_with(advice), "{:?}", show::amiss(&overview));
    }

    #[test]
    fn a_restart_waits_for_a_node_that_is_too_old() {
        let mut overview = with(&[(2, ProblemKind::Drill, "too old")]);
        ingester::VERSION_TOO_OLD.clone_into(&mut overview.problems[0].kind);
        assert_eq!(show::amiss(&overview), ["node 2: too old"]);
    }

    #[test]
    fn a_restart_waits_only_for_problems_of_availability() {
        let mut problems =
            [1, 2, 3, 4, 5].map(|node| (node, ProblemKind::QuorumLost, "lost")).to_vec();
        problems[1].2 = "lost, by another check";
        problems.extend([
            (1, ProblemKind::NodeForgotten, "forgotten"),
            (6, ProblemKind::NodeForgotten, "forgotten"),
            (2, ProblemKind::RestoreInProgress, "restoring"),
            (1, ProblemKind::RetentionStuck, "one cause"),
            (2, ProblemKind::RetentionStuck, "another"),
        ]);
        let overview = with(&problems);
        let awaited =
            ["node 1, node 2, node 3 and 2 more: lost", "node 1: forgotten", "node 2: restoring"];
        assert_eq!(show::amiss(&overview), awaited);
        assert_eq!(
            others(&overview),
            ["node 6: forgotten", "node 1: one cause", "node 2: another"]
        );
    }
}
