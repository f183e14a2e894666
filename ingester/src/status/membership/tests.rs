//! The answers that a lease needs, and how long it waits for them.

use super::*;
use crate::level;
use crate::meta::MetaCommand;
use crate::meta::change::change;

/// A cluster of `count` nodes whose only partition is on `holders`.
fn table(count: u8, holders: &[u64]) -> Table {
    let mut table = Table { replication: 3, ..Table::default() };
    let level = level::FIRST;
    let placement = vec![holders.to_vec()];
    change(&mut table, MetaCommand::Bootstrap { cluster: [7; 16], placement, level });
    change(
        &mut table,
        MetaCommand::Locate { node: 1, address: String::new(), zone: String::new() },
    );
    for id in 2..=count {
        let address = id.to_string();
        change(
            &mut table,
            MetaCommand::Enrol { ident: [id; 16], address, zone: String::new(), level },
        );
    }
    table
}

/// The milliseconds and the calls that node 9 of nine needs for a lease. Nodes 1 to 5 vote, and only those that are `alive`
/// answer, after `delay_ms`.
async fn renewal(holders: &[u64], alive: &[u64], delay_ms: u64) -> Option<(u128, usize)> {
    let table = table(9, holders);
    let voters: BTreeSet<u64> = (1..=5).collect();
    let calls = Mutex::new(0_usize);
    let ask = |node: u64| {
        *calls.lock() += 1;
        let delay = if alive.contains(&node) { Duration::from_millis(delay_ms) } else { LEASE };
        tokio::time::sleep(delay).map(move |()| Some(node))
    };
    let began = Instant::now();
    let asked = tokio::time::timeout(RENEWAL_TIME, ask_enough(&table, &voters, 9, ask)).await;
    asked.ok()?.then_some((began.elapsed().as_millis(), calls.into_inner()))
}

#[tokio::test(start_paused = true)]
async fn a_renewal_waits_for_no_frozen_node_and_outlasts_slow_answers() {
    assert_eq!(renewal(&[1, 2, 9], &[3, 4, 5], 10).await, Some((10, 5)));
    assert_eq!(renewal(&[1, 2, 9], &[3, 4, 5], 3_000).await, Some((3_000, 8)));
}

#[tokio::test(start_paused = true)]
async fn without_most_voters_a_lease_needs_most_members_or_all_quorums() {
    assert_eq!(renewal(&[1, 2, 9], &[4, 5, 6, 7], 10).await, Some((1_010, 8)));
    assert_eq!(renewal(&[1, 5, 9], &[5], 10).await, Some((1_000, 8)));
    assert_eq!(renewal(&[1, 2, 9], &[4, 5, 6], 10).await, None);
}

#[tokio::test(start_paused = true)]
async fn lost_nodes_with_all_quorums_still_hear_of_their_loss() {
    let ask = |node: u64| {
        tokio::time::sleep(Duration::from_millis(150 * node))
            .map(move |()| (node == 2).then_some(node))
    };
    assert!(!ask_enough(&table(5, &[1, 2, 3]), &(1..=5).collect(), 1, ask).await);
}

#[tokio::test(start_paused = true)]
async fn a_lease_starts_expired_and_counts_from_before_the_calls() {
    let lease = MembershipLease::default();
    assert!(!lease.outlasts(Duration::ZERO));
    let began = Instant::now();
    tokio::time::advance(RENEWAL_TIME).await;
    lease.grant(began);
    assert_eq!([Duration::ZERO, RENEWAL_TIME].map(|it| lease.outlasts(it)), [true, false]);
}

#[test]
fn one_silent_node_never_stops_another() {
    let answering = BTreeSet::from([2]);
    assert!(serves_without_voters(&table(2, &[1]), &answering));
    assert!(!serves_without_voters(&table(3, &[1]), &answering));
}

#[test]
fn no_call_is_needed_where_every_quorum_has_most_members() {
    let is_implied = |nodes: u8, voters: u64, is_changing: bool| {
        let voters = (1..=voters).map(|id| (id, id)).collect();
        let group = Members { voters, is_changing, ..Members::default() };
        commits_need_most_members(&table(nodes, &[1]), &[group])
    };
    assert!(is_implied(1, 1, false), "a single, restored or recovered node");
    assert!(is_implied(2, 2, false));
    assert!(is_implied(3, 3, false));
    assert!(!is_implied(3, 1, false), "the other replicas do not vote yet");
    assert!(!is_implied(3, 3, true));
    assert!(!is_implied(4, 3, false));
    assert!(!commits_need_most_members(&table(5, &[1]), &[]));
}
