//! The tasks that follow from an overview.

use cluster::overview::{Overview, ReplicaState, Task, Unit};

use super::moving;

/// Each task with what is done, and what is left of it.
fn told(overview: &Overview) -> Vec<(String, u64, u64, Unit)> {
    let tasks = overview.tasks().into_iter();
    tasks.map(|Task { task, unit, done, left, .. }| (task, done, left, unit)).collect()
}

fn entries(task: &str, done: u64, left: u64) -> (String, u64, u64, Unit) {
    (task.to_owned(), done, left, Unit::Entries)
}

fn partitions(task: &str, done: u64, left: u64) -> (String, u64, u64, Unit) {
    (task.to_owned(), done, left, Unit::Partitions)
}

#[test]
fn a_drain_is_told_by_what_it_moves_and_what_it_has_still_to_move() {
    let mut overview = moving();
    let gives_up = partitions("node 3 is releasing partition 0", 0, 1);
    let drain = |done, left| partitions("draining node 3", done, left);
    assert_eq!(told(&overview), [drain(0, 2), gives_up.clone()]);
    // The fourth node answers, and has got 40 % of 93 entries.
    let copy = &mut overview.partitions[0].replicas[2];
    (copy.state, copy.copied_percent) = (ReplicaState::Joins, Some(40));
    let gets = entries("node 4 is receiving partition 0", 37, 56);
    assert_eq!(told(&overview), [drain(0, 2), gets, gives_up]);
    overview.partitions[0].replicas.truncate(2);
    assert_eq!(told(&overview), [drain(1, 1)]);
    overview.partitions[1].replicas.truncate(2);
    assert!(told(&overview).is_empty());
}

#[test]
fn a_split_is_as_far_as_the_last_of_its_replicas() {
    let mut overview = moving();
    overview.nodes.clear();
    overview.partitions[0].replicas.truncate(2);
    overview.partitions[1].made_from = Some(0);
    let split = |done, left| entries("splitting half of partition 0 into partition 1", done, left);
    assert_eq!(told(&overview), [split(91, 2)]);
    let slow = &mut overview.partitions[1].replicas[0];
    (slow.state, slow.applied) = (ReplicaState::Lags, None);
    let lacks = entries("node 2 is catching up on partition 1", 0, 93);
    assert_eq!(told(&overview), [split(0, 93), lacks]);
}
