//! The steps of a removal, for clusters in various states.

use cluster::overview::ReplicaState::{Follows, Leads, Leaves, Silent};
use cluster::overview::{ArchiveOverview, RecoveryOverview};

use super::*;
use crate::commands::cluster::tests::{cluster, partition};

fn five_nodes() -> Overview {
    let node = |node| NodeOverview {
        node,
        address: format!("n{node}:9095"),
        zone: String::new(),
        level: RECOVERY_LEVEL,
        answers: true,
        drains: false,
        replicas: 0,
        leads: 0,
        clock_ahead_s: None,
        shortage: None,
        version: None,
    };
    let partitions = vec![partition(0, &[(1, Leads), (5, Leaves)])];
    Overview { level: RECOVERY_LEVEL, nodes: (1..=5).map(node).collect(), ..cluster(partitions) }
}

/// Nodes 4 and 5 are down, and partition 7 has lost its quorum with them.
pub(crate) fn outage() -> Overview {
    let mut now = five_nodes();
    now.nodes[3..].iter_mut().for_each(|node| node.answers = false);
    now.partitions = vec![partition(7, &[(3, Follows), (4, Silent), (5, Silent)])];
    now
}

/// The step of a command that has just started.
fn first_step(now: &Overview, nodes: &[u64], is_confirmed: bool) -> anyhow::Result<RemovalStep> {
    let silent: Vec<u64> = nodes.iter().copied().filter(|node| !now.responds(*node)).collect();
    next(now, nodes, &silent, is_confirmed)
}

fn give(commands: &str) -> RemovalStep {
    RemovalStep::Give(commands.split(' ').map(String::from).collect())
}

#[track_caller]
fn assert_waits(step: &RemovalStep, reason: &str) {
    assert!(matches!(step, RemovalStep::Wait(text) if text.contains(reason)), "{step:?}");
}

#[test]
fn nodes_are_drained_together_and_forgotten_one_at_a_time() {
    let step = |now: &Overview| first_step(now, &[4, 5], false).unwrap();
    let mut now = Overview { meta_voters: vec![1, 2, 4], ..five_nodes() };
    assert_eq!(step(&now), give("drain?node=4 drain?node=5"));
    now.nodes[3].drains = true;
    assert_eq!(step(&now), give("drain?node=5"));
    now.nodes[4].drains = true;
    assert_waits(&step(&now), "partitions left to copy: 1");
    now.nodes[1].shortage = Some("the disk is full".to_owned());
    assert_waits(&step(&now), "node 2 has no room: the disk is full");
    now.partitions[0].replicas.pop();
    now.nodes[1].answers = false;
    assert_waits(&step(&now), "`varve cluster remove 2`");
    now.nodes[1].answers = true;
    for node in [5, 4] {
        assert_eq!(step(&now), give(&format!("forget?node={node}")));
        now.nodes.pop();
        now.forgotten_voters = vec![node];
        assert_waits(&step(&now), "replacing a voter");
        now.forgotten_voters.clear();
    }
    assert_eq!(step(&now), RemovalStep::Done);
}

#[test]
fn a_node_that_stops_during_its_drain_is_forgotten_only_when_it_is_empty() {
    let step = |now: &Overview| next(now, &[4, 5], &[], false).unwrap();
    let mut now = five_nodes();
    now.nodes[3].drains = true;
    now.nodes[4].drains = true;
    now.nodes[4].answers = false;
    assert_waits(&step(&now), "partitions left to copy: 1; start or reconnect node 5");
    now.partitions[0].replicas.pop();
    assert_eq!(step(&now), give("forget?node=5"));
}

#[test]
fn the_last_but_one_node_stays_until_the_meta_group_does_not_need_it() {
    let mut now = Overview { replication_factor: 1, partitions: Vec::new(), ..five_nodes() };
    now.nodes.truncate(2);
    now.nodes[1].drains = true;
    for voters in [vec![2], vec![1, 2]] {
        now.meta_voters = voters;
        assert_waits(&first_step(&now, &[2], false).unwrap(), "vote off node 2");
    }
    now.meta_voters = vec![1];
    assert_eq!(first_step(&now, &[2], false).unwrap(), give("forget?node=2"));
}

#[test]
fn dead_nodes_need_neither_a_feature_level_nor_enough_other_nodes() {
    let mut now = Overview { replication_factor: 5, level: 1, ..outage() };
    now.nodes[4].level = 1;
    assert_eq!(first_step(&now, &[4, 5], false).unwrap(), RemovalStep::Unreachable(vec![4, 5]));
}

#[test]
fn an_election_is_given_more_time_than_a_lost_quorum() {
    let mut now = outage();
    assert_eq!(patience(&now, &[5]), SILENCE_MIN);
    now.partitions[0].replicas[1].state = Follows;
    assert_eq!(patience(&now, &[5]), ELECTION_TIMEOUT);
}

#[test]
fn a_loss_must_be_confirmed_for_all_unreachable_nodes_and_needs_a_meta_quorum() {
    let server = &Server::at("http://127.0.0.1:1");
    let refusal = |now: &Overview, dead: &[u64], is_confirmed: bool| {
        let mut removal =
            Removal { server, nodes: dead.to_vec(), is_confirmed, has_changed: false, failures: 0 };
        removal.remove_dead(now, dead).unwrap_err().to_string()
    };
    let expected = "nothing was changed; start nodes 4, 5 if you can; otherwise run `varve cluster remove 4 5 \
                    --permanently-stopped`";
    assert_eq!(refusal(&outage(), &[4, 5], false), expected);
    let reason = "changed, because a recovery needs every remaining node to respond";
    assert_eq!(refusal(&outage(), &[5], true), expected.replace("changed", reason));
    let now = Overview { lacks_meta_quorum: true, ..outage() };
    assert!(refusal(&now, &[4, 5], true).contains("`varve cluster recover`"));
    assert!(
        first_step(&now, &[3, 4], true).unwrap_err().to_string().starts_with("node 3 responds")
    );
}

#[test]
fn a_recovery_is_awaited_unless_it_has_only_damaged_replicas() {
    let mut now = outage();
    now.nodes.truncate(3);
    now.partitions[0].replicas.truncate(1);
    let fenced = RecoveryOverview { is_fenced: true, ..RecoveryOverview::default() };
    now.partitions[0].recovery = Some(fenced.clone());
    assert_waits(&first_step(&now, &[4, 5], true).unwrap(), "being recovered: 1");
    now.partitions[0].recovery = Some(RecoveryOverview { damaged_nodes: vec![3], ..fenced });
    assert!(first_step(&now, &[4, 5], true).unwrap_err().to_string().ends_with("remove 3`"));
    now.partitions[0].recovery = Some(RecoveryOverview::default());
    now.partitions[0].replicas[0].state = Leads;
    assert_eq!(first_step(&now, &[4, 5], true).unwrap(), RemovalStep::Done);
}

#[test]
fn an_unknown_node_is_an_error_unless_it_is_named_with_any_port() {
    let mut now = five_nodes();
    let is_ok = |name: &str| resolve(&now, &["4".to_owned(), name.to_owned()]).is_ok();
    assert_eq!(["n5", "n5:9095", "n5:*", "n6:*"].map(is_ok), [true; 4]);
    assert_eq!(["6", "n6", "n5:9096"].map(is_ok), [false; 3]);
    assert!(has_name(&now.nodes[4], "n5:*") && !has_name(&now.nodes[4], "5:*"));
    now.nodes.pop();
    assert_eq!(resolve(&now, &["5".to_owned()]).unwrap(), [5], "a partition still lists it");
}

#[test]
fn a_drain_that_could_lose_something_does_not_begin() {
    let archive = Some(ArchiveOverview { node: Some(4), ..ArchiveOverview::default() });
    let with_level = |level| {
        let mut now = Overview { replication_factor: 1, ..five_nodes() };
        now.nodes[1].level = level;
        now
    };
    assert_eq!(first_step(&with_level(16), &[4], false).unwrap(), give("drain?node=4"));
    for (now, nodes, expected) in [
        (five_nodes(), &[3, 4, 5][..], "`varve cluster set-replication 2`"),
        (outage(), &[3, 4, 5], "`varve cluster remove 4 5`"),
        (five_nodes(), &[1], "node 1 cannot remove itself"),
        (Overview { archive, ..five_nodes() }, &[4], "the only copy of the archive"),
        (with_level(15), &[4], "upgrade them first"),
        (with_level(16), &[3, 4, 5], "upgrade them first"),
    ] {
        let error = first_step(&now, nodes, false).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
