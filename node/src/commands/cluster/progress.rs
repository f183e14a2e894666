//! What is to be seen of a command that takes a while: how far it is, and when it is done.
//!
//! Nobody keeps a list of commands. Whether one is carried out follows from how the cluster is now, so it does not
//! matter who has given it, or whether the one who waits for it has come later.

use archive::store::is_same_place;
use cluster::overview::{Overview, PartitionOverview, ReplicaOverview, ReplicaState};
use model::size::short;

use super::{loss, show};

/// What a look at the cluster tells of a command, in words for people.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CommandState {
    /// The cluster is not about to do it: it has not heard of it, or of something else since.
    Gone(String),
    /// It is under way.
    Running(String),
    /// There is nothing left to do.
    Done(String),
}

/// A node gives its replicas away.
pub(super) fn drain(now: &Overview, id: u64) -> CommandState {
    let node = now.nodes.iter().find(|node| node.node == id && node.drains);
    let Some(node) = node else {
        return CommandState::Gone(format!(
            "another command changed this for node {id} in the meantime"
        ));
    };
    let moving = now.partitions.iter().filter(|partition| partition.is_moving()).count();
    if node.replicas == 0 && moving == 0 {
        if let Some(text) = show::needed_vote(now, id) {
            return CommandState::Running(text);
        }
        return CommandState::Done(format!(
            "node {id} has no replicas left; {}",
            loss::after_drain(now, id)
        ));
    }
    moving_replicas(now, format!("{} replicas left to place, {moving} moving", node.replicas))
}

/// Adds the next step to `progress` while nodes are down, because a partition then gives up no replica.
fn moving_replicas(now: &Overview, progress: String) -> CommandState {
    CommandState::Running(match loss::silent_nodes(now) {
        Some(obstacle) => format!("{progress}; {obstacle}"),
        None => progress,
    })
}

/// A replica of partition `id` moves.
pub(super) fn relocation(now: &Overview, id: u32, from: u64, to: u64) -> CommandState {
    let arriving = replica(now, id, to).filter(|replica| replica.state != ReplicaState::Leaves);
    let Some(arriving) = arriving else {
        return CommandState::Gone(format!(
            "partition {id} will not stay on node {to}: another command or automatic rebalancing placed it elsewhere"
        ));
    };
    if replica(now, id, from).is_none() {
        return CommandState::Done(format!(
            "partition {id} has moved from node {from} to node {to}"
        ));
    }
    CommandState::Running(match (arriving.state, arriving.copied_percent) {
        (ReplicaState::Joins, Some(percent)) => {
            format!("node {to} is receiving partition {id}, {percent} % copied")
        }
        (ReplicaState::Joins, None) => format!("node {to} is receiving partition {id}"),
        (ReplicaState::Silent, _) => format!("node {to} is not responding"),
        _ => format!("node {to} has partition {id}, and node {from} is removing its replica"),
    })
}

/// Another node comes to lead partition `id`.
pub(super) fn transfer(now: &Overview, id: u32, to: u64) -> CommandState {
    if replica(now, id, to).is_some_and(|replica| replica.state == ReplicaState::Leads) {
        return CommandState::Done(format!("node {to} leads partition {id}"));
    }
    // The one that should lead is listed first.
    let chosen = partition(now, id).and_then(|partition| partition.replicas.first());
    if chosen.is_some_and(|chosen| chosen.node == to) {
        return CommandState::Running(format!(
            "node {to} will lead partition {id} once it has caught up and its disk and clock are healthy"
        ));
    }
    CommandState::Gone(format!(
        "node {to} does not lead partition {id}: another leader was requested, or node {to} is about to leave"
    ))
}

/// Partitions get another number of replicas.
pub(super) fn replication(now: &Overview, replicas: u16) -> CommandState {
    if now.replication_factor != replicas {
        let factor = now.replication_factor;
        return CommandState::Gone(format!("another command requested {factor} replicas instead"));
    }
    let differs = |partition: &&PartitionOverview| {
        let (has, wanted) = (partition.replicas.len(), usize::from(replicas));
        let has_more = partition.is_isolated() && has == 5 && (3..5).contains(&wanted);
        partition.is_moving() || (has != wanted && !has_more)
    };
    match now.partitions.iter().filter(differs).count() {
        0 => {
            let done = format!("each partition has {replicas} replicas");
            CommandState::Done(match show::one_copy(now) {
                // With the first of these, a node gets company.
                Some(warning) => format!("{done}; {warning}"),
                None => done,
            })
        }
        left => moving_replicas(now, format!("partitions left: {left}")),
    }
}

/// Half of what partition `origin` has becomes another one; the cluster was as in `before` when that was ordered.
pub(super) fn split(before: &Overview, now: &Overview, origin: u32) -> CommandState {
    let is_made = |partition: &&PartitionOverview| partition.made_from == Some(origin);
    if let Some(PartitionOverview { partition: id, .. }) = now.partitions.iter().find(is_made) {
        return CommandState::Running(format!(
            "half of partition {origin} is moving to partition {id}"
        ));
    }
    let whole = before.partitions.iter().filter(|partition| !is_made(partition));
    let is_new = |partition: &&PartitionOverview| {
        let id = partition.partition;
        partition.made_from.is_none() && whole.clone().all(|known| known.partition != id)
    };
    match now.partitions.iter().find(is_new) {
        Some(PartitionOverview { partition: id, .. }) => {
            CommandState::Done(format!("partition {id} was split from partition {origin}"))
        }
        None => CommandState::Gone(format!("the split of partition {origin} was canceled")),
    }
}

/// The archive moves to `url`; the cluster was as in `before` when that was ordered.
pub(crate) fn archive_move(before: &Overview, now: &Overview, url: &str) -> CommandState {
    let Some(archive) = &now.archive else {
        return CommandState::Gone("the cluster has no archive".to_owned());
    };
    // The directory of a node is known by the node's id.
    let has_returned =
        archive.node.is_some() && before.archive.as_ref().is_some_and(|it| it.node.is_none());
    if has_returned || archive.url.as_deref().is_some_and(|there| is_same_place(there, url)) {
        return CommandState::Done(format!(
            "the archive is at {url} now; the old store is unchanged and no longer needed"
        ));
    }
    if archive.moves_to.as_deref() != Some(url) {
        return CommandState::Gone("the archive move was canceled or redirected".to_owned());
    }
    let (done, total) = (short(archive.copied_bytes), short(archive.total_bytes));
    CommandState::Running(match &archive.failure {
        Some(failure) => format!("waiting: {failure}"),
        None if archive.total_bytes == 0 => "checking the new store".to_owned(),
        None => format!("{done}B of {total}B copied"),
    })
}

fn partition(now: &Overview, id: u32) -> Option<&PartitionOverview> {
    now.partitions.iter().find(|partition| partition.partition == id)
}

fn replica(now: &Overview, id: u32, node: u64) -> Option<&ReplicaOverview> {
    partition(now, id)?.replicas.iter().find(|replica| replica.node == node)
}

#[cfg(test)]
mod tests {
    use ReplicaState::{Follows, Joins, Leads, Leaves, Silent};
    use cluster::overview::{ArchiveOverview, NodeOverview};

    use super::*;
    use crate::commands::cluster::tests::{cluster, partition};

    fn now(replication_factor: u16, partitions: Vec<PartitionOverview>) -> Overview {
        Overview { replication_factor, ..cluster(partitions) }
    }

    fn nothing(state: &CommandState) -> bool {
        matches!(state, CommandState::Gone(_))
    }

    fn going(text: &str) -> CommandState {
        CommandState::Running(text.to_owned())
    }

    fn done(text: &str) -> CommandState {
        CommandState::Done(text.to_owned())
    }

    #[test]
    fn a_node_is_drained_when_it_has_nothing_and_nothing_is_on_its_way() {
        let with = |drains, replicas, partitions| {
            let node = NodeOverview {
                node: 4,
                address: String::new(),
                zone: String::new(),
                level: 2,
                answers: true,
                drains,
                replicas,
                leads: 0,
                clock_ahead_s: None,
                shortage: None,
                version: None,
            };
            Overview { nodes: vec![node], ..now(3, partitions) }
        };
        let moving = || vec![partition(0, &[(1, Leads), (4, Leaves)])];
        assert_eq!(drain(&with(true, 2, moving()), 4), going("2 replicas left to place, 1 moving"));
        assert_eq!(drain(&with(true, 0, moving()), 4), going("0 replicas left to place, 1 moving"));
        let end = "node 4 has no replicas left; to remove it, run `varve cluster remove 4`";
        assert_eq!(drain(&with(true, 0, Vec::new()), 4), done(end));
        let voting = Overview { meta_voters: vec![4], ..with(true, 0, Vec::new()) };
        assert!(matches!(drain(&voting, 4), CommandState::Running(it) if it.contains("its vote")));
        assert!(nothing(&drain(&with(false, 0, Vec::new()), 4)), "it was told to stay");
        assert!(nothing(&drain(&with(true, 0, Vec::new()), 3)), "it has left");
    }

    #[test]
    fn a_partition_has_moved_when_the_old_node_has_given_it_up() {
        let state = |replicas: &[_]| relocation(&now(2, vec![partition(7, replicas)]), 7, 1, 4);
        assert!(nothing(&state(&[(1, Leads), (2, Follows)])), "the node has not heard of it");
        let gets = "node 4 is receiving partition 7, 38 % copied";
        assert_eq!(state(&[(4, Joins), (2, Follows), (1, Leads)]), going(gets));
        assert_eq!(state(&[(4, Silent), (1, Leads)]), going("node 4 is not responding"));
        let gives_up = "node 4 has partition 7, and node 1 is removing its replica";
        assert_eq!(state(&[(4, Follows), (2, Leads), (1, Leaves)]), going(gives_up));
        let end = "partition 7 has moved from node 1 to node 4";
        assert_eq!(state(&[(4, Follows), (2, Leads)]), done(end));
        assert!(nothing(&state(&[(1, Joins), (2, Leads), (4, Leaves)])), "it moves back");
        assert!(nothing(&relocation(&now(2, Vec::new()), 7, 1, 4)));
    }

    #[test]
    fn a_leader_is_one_when_its_replica_says_so() {
        let state = |replicas: &[_]| transfer(&now(2, vec![partition(0, replicas)]), 0, 2);
        let waits =
            "node 2 will lead partition 0 once it has caught up and its disk and clock are healthy";
        assert_eq!(state(&[(2, Follows), (1, Leads)]), going(waits));
        assert_eq!(state(&[(2, Leads), (1, Follows)]), done("node 2 leads partition 0"));
        assert!(nothing(&state(&[(1, Leads), (2, Follows)])), "another one was chosen");
    }

    #[test]
    fn a_partition_is_done_when_nothing_joins_or_leaves_any_more() {
        let partitions = vec![
            partition(0, &[(1, Leads), (2, Follows)]),
            partition(1, &[(1, Leads), (2, Joins)]),
            partition(2, &[(1, Leads), (2, Follows), (3, Leaves)]),
            partition(3, &[(1, Leads)]),
        ];
        assert_eq!(replication(&now(2, partitions.clone()), 2), going("partitions left: 3"));
        assert!(nothing(&replication(&now(2, partitions), 3)), "the node has not heard of it");
        let settled = vec![partition(0, &[(2, Follows), (1, Leads)])];
        assert_eq!(replication(&now(2, settled), 2), done("each partition has 2 replicas"));
        let five =
            partition(0, &[(1, Leads), (2, Follows), (3, Follows), (4, Follows), (5, Follows)]);
        let keys = Some("0000000000000000-0000000000000000".to_owned());
        let isolated = now(3, vec![PartitionOverview { keys, ..five }]);
        assert_eq!(replication(&isolated, 3), done("each partition has 3 replicas"));
    }

    #[test]
    fn the_archive_has_moved_when_the_cluster_has_it_there() {
        let with = |url: &str, moves_to: Option<&str>, failure: Option<&str>| {
            let [url, moves_to] = [Some(url), moves_to].map(|text| text.map(str::to_owned));
            let (copied_bytes, total_bytes) = (1_500_000, 3_000_000);
            let failure = failure.map(str::to_owned);
            let archive = ArchiveOverview {
                url,
                moves_to,
                copied_bytes,
                total_bytes,
                failure,
                ..ArchiveOverview::default()
            };
            let now = Overview { archive: Some(archive), ..now(1, Vec::new()) };
            archive_move(&now, &now, "s3://b")
        };
        assert_eq!(with("/a", Some("s3://b"), None), going("1.50 MB of 3.00 MB copied"));
        assert_eq!(with("/a", Some("s3://b"), Some("no")), going("waiting: no"));
        let end = "the archive is at s3://b now; the old store is unchanged and no longer needed";
        assert_eq!(with("s3://b/", None, None), done(end));
        assert!(nothing(&with("/a", Some("s3://c"), None)) && nothing(&with("/a", None, None)));
        assert!(nothing(&archive_move(&now(1, Vec::new()), &now(1, Vec::new()), "s3://b")));
    }

    #[test]
    fn a_new_partition_is_done_when_it_comes_from_nobody() {
        let now = |partitions: &[(u32, Option<u32>)]| {
            let overview = |(id, made_from): &(u32, Option<u32>)| PartitionOverview {
                made_from: *made_from,
                ..partition(*id, &[])
            };
            now(3, partitions.iter().map(overview).collect())
        };
        let (two, half) =
            (now(&[(0, None), (1, None)]), now(&[(0, None), (1, None), (2, Some(1))]));
        let three = now(&[(0, None), (1, None), (2, None)]);
        assert!(nothing(&split(&two, &two, 1)), "the node has not heard of it");
        assert_eq!(split(&two, &half, 1), going("half of partition 1 is moving to partition 2"));
        assert!(nothing(&split(&two, &half, 0)), "it comes from another one");
        let end = done("partition 2 was split from partition 1");
        assert_eq!(split(&two, &three, 1), end);
        assert_eq!(split(&half, &three, 1), end, "it had begun before");
    }
}
