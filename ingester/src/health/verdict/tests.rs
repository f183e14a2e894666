//! Views of a cluster in, readiness and problems out.

use super::*;
use crate::status::overview::tests::moving;

/// Two partitions, of which these have no quorum. Node 4 is silent.
fn without(partitions: &[usize]) -> Overview {
    let mut overview = moving();
    partitions.iter().for_each(|at| overview.partitions[*at].is_leader_isolated = true);
    overview
}

#[tokio::test(start_paused = true)]
async fn the_problem_of_another_node_lasts_until_that_node_says_that_it_is_over() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    let mut overview = moving();
    let kind = ProblemKind::RetentionStuck;
    let (process, message) = (ProblemOverview::node_name(4), "refused".to_owned());
    overview.problems = vec![ProblemOverview { process, kind: kind.name().to_owned(), message }];
    verdict.note_cluster(&overview, false);
    overview.problems.clear();
    verdict.note_cluster(&overview, false);
    assert_eq!(problems.of_cluster()[&kind], "node 4: refused");
    assert!(!problems.has(kind));
    overview.nodes.iter_mut().for_each(|node| node.answers = true);
    verdict.note_cluster(&overview, false);
    assert!(problems.of_cluster().is_empty());
}

#[tokio::test(start_paused = true)]
async fn refused_series_are_a_problem_until_none_was_refused_for_a_while() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    problems.refused_series().note("a", "the limit".to_owned());
    verdict.note_cluster(&moving(), false);
    assert!(problems.current()[&ProblemKind::SeriesRefused].contains("tenant a: the limit;"));
    tokio::time::advance(Duration::from_secs(150)).await;
    verdict.note_cluster(&moving(), false);
    assert_eq!(problems.current().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_a_copy_from_the_refusal_of_its_leases_until_it_holds_them() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    for (leases, lacking, expected) in [
        (LeaseState::Undecided, &[][..], false),
        (LeaseState::Refused, &[0], false),
        (LeaseState::Refused, &[], true),
        (LeaseState::Undecided, &[], true),
        (LeaseState::Held, &[], false),
    ] {
        verdict.note_leases(leases, &without(lacking));
        assert_eq!(problems.has(ProblemKind::ClusterCopied), expected);
        assert_eq!(context.conditions.current().is_copy, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_notifies_while_all_originals_are_down() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    let mut overview = without(&[]);
    for (restored_nodes, is_muted) in [(vec![], true), (vec![1, 2], false), (vec![1], true)] {
        let archive = overview.archive.get_or_insert_default();
        (archive.copied_nodes, archive.restored_nodes) = (vec![1, 2], restored_nodes);
        verdict.note_leases(LeaseState::Refused, &overview);
        assert_eq!(problems.has(ProblemKind::ClusterCopied), is_muted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_waits_until_its_own_partitions_have_had_a_quorum() {
    let mut verdict = Verdict::new(&Context::system());
    let mut awaited = |lacking: &[usize], own: &[u32]| {
        let overview = without(lacking);
        verdict.note_cluster(&overview, false);
        verdict.awaited_quorum(&overview, |it| own.contains(&it.partition))
    };
    let text = "waiting for a quorum for partitions 0, 1; start or reconnect node 4 at n4:9095";
    assert!(awaited(&[0, 1], &[]).unwrap().starts_with(text));
    assert_eq!(awaited(&[1], &[]), None);
    assert_eq!(awaited(&[1], &[0]), None);
    assert!(awaited(&[1], &[0, 1]).unwrap().contains("for partition 1;"));
    assert_eq!(awaited(&[0], &[0, 1]), None);
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_replicas_to_catch_up_is_bounded() {
    for state in [ReplicaState::Lags, ReplicaState::Silent] {
        let mut verdict = Verdict::new(&Context::system());
        let mut overview = moving();
        overview.partitions[1].replicas[1].state = state;
        for is_waiting in [true, true, false] {
            assert_eq!(verdict.awaited_catch_up(&overview, 1).is_some(), is_waiting);
            assert_eq!(verdict.has_warned_of_catch_up, !is_waiting);
            tokio::time::advance(CATCH_UP_TIMEOUT / 2).await;
        }
    }
}

#[test]
fn a_node_waits_for_its_own_replicas_that_can_catch_up() {
    let mut overview = moving();
    assert_eq!(catching_up(&overview, 1), None);
    overview.partitions[1].replicas[1].state = ReplicaState::Lags;
    assert!(catching_up(&overview, 1).unwrap().contains("of partition 1 to catch up"));
    assert_eq!(catching_up(&overview, 2), None);
    let obstacles: [fn(&mut Overview); 4] = [
        |it| it.partitions[1].is_leader_isolated = true,
        |it| it.partitions[1].replicas[1].is_straggler = true,
        |it| it.partitions[1].replicas[1].has_reverted = true,
        |it| it.nodes[0].shortage = Some("the disk is full".to_owned()),
    ];
    for obstacle in obstacles {
        let mut hindered = overview.clone();
        obstacle(&mut hindered);
        assert_eq!(catching_up(&hindered, 1), None);
    }
}

#[tokio::test(start_paused = true)]
async fn an_archive_that_is_gone_is_a_problem_at_once() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    let (kind, id) = (model::FailureKind::Unavailable, FailureCause::ArchiveAway.id());
    verdict.note_archive(Some(Failure::new(kind, id, "it does not respond")), None);
    assert!(!problems.has(ProblemKind::ArchiveFailing));
    let gone = archive::store::Error::Gone { archive: "memory:".to_owned() };
    verdict.note_archive(Some(gone.into()), None);
    assert!(problems.has(ProblemKind::ArchiveFailing));
    assert!(context.conditions.current().is_archive_failing);
}

#[test]
fn a_quorum_on_replaced_disks_needs_a_recovery() {
    let mut overview = without(&[0]);
    overview.nodes.iter_mut().for_each(|node| node.answers = true);
    let replicas = &mut overview.partitions[0].replicas;
    replicas.truncate(1);
    replicas[0].state = ReplicaState::Leads;
    let mut replaced = replicas[0].clone();
    (replaced.node, replaced.state) = (8, ReplicaState::Silent);
    assert!(overview.outage_advice().contains("check the network"));
    overview.partitions[0].replicas.extend([replaced.clone(), replaced]);
    let advice = overview.outage_advice();
    assert!(advice.starts_with("the quorum was on disks that were replaced"), "{advice}");
    assert!(advice.ends_with("run `varve cluster remove 8`"), "{advice}");
}

#[test]
fn only_a_lost_meta_group_needs_an_offline_recovery() {
    let mut overview = Overview { meta_voters: vec![1, 3, 4], ..without(&[0]) };
    let remove = "start or reconnect node 4 at n4:9095; if it is permanently lost, run `varve cluster remove 4`";
    assert_eq!(overview.outage_advice(), remove);
    overview.lacks_meta_quorum = true;
    assert_eq!(overview.outage_advice(), remove, "the other voters elect a leader");
    overview.nodes[2].answers = false;
    let advice = overview.outage_advice();
    assert!(advice.starts_with("start or reconnect node 3 at n3:9095, node 4"), "{advice}");
    assert!(advice.contains("recover` with the --storage.path of node 2,"), "{advice}");
}

#[tokio::test(start_paused = true)]
async fn an_election_is_no_problem_and_a_lasting_loss_of_quorum_is() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    for (lacking, expected) in
        [(&[0][..], false), (&[], false), (&[0], false), (&[0], true), (&[], false)]
    {
        verdict.note_cluster(&without(lacking), false);
        assert_eq!(problems.current().contains_key(&ProblemKind::QuorumLost), expected);
        tokio::time::advance(QUORUM_GRACE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rulers_are_missed_only_with_a_quorum() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    for (lacking, expected) in [(&[0][..], false), (&[], true)] {
        verdict.note_cluster(&without(lacking), false);
        verdict.note_rulers(true);
        tokio::time::advance(RULER_GRACE).await;
        verdict.note_rulers(true);
        assert_eq!(problems.current().contains_key(&ProblemKind::RulesUnevaluated), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn refused_writes_stay_a_problem_until_a_node_says_otherwise() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    let mut overview = moving();
    overview.nodes[1].shortage = Some("the disk is full".to_owned());
    verdict.note_cluster(&overview, false);
    assert!(problems.current().is_empty(), "the other nodes accept the writes");
    overview.partitions[1].writes_refused_by = Some(2);
    verdict.note_cluster(&overview, false);
    verdict.note_silence("no answer");
    let text = "writes to partition 1 are rejected: on node 2, the disk is full";
    assert_eq!(problems.current()[&ProblemKind::WritesRefused], text);
    assert_eq!(context.conditions.current().outage, PartitionOutage::Of([PartitionId(1)].into()));
    verdict.note_cluster(&moving(), false);
    assert_eq!(context.conditions.current().outage, PartitionOutage::default());
    assert!(problems.current().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_quorum_that_another_node_confirms_is_not_lost() {
    let context = Context::system();
    let problems = &context.problems;
    let mut verdict = Verdict::new(&context);
    for (seconds, lacking, is_confirmed, expected, is_cut_off) in [
        (0, &[0][..], false, None, false),
        (6, &[0], true, Some(ProblemKind::QuorumUnreachable), false),
        (20, &[0], true, Some(ProblemKind::QuorumUnreachable), true),
        (1, &[0], false, Some(ProblemKind::QuorumLost), false),
        (1, &[], true, None, false),
    ] {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        verdict.note_cluster(&without(lacking), is_confirmed);
        assert_eq!(problems.current().into_keys().collect::<Vec<_>>(), Vec::from_iter(expected));
        assert_eq!(verdict.cut_off().is_some(), is_cut_off);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_quorum_is_an_outage_after_the_grace_period_and_until_the_node_is_forgotten() {
    let context = Context::system();
    let outage = || context.conditions.current().outage;
    let mut verdict = Verdict::new(&context);
    verdict.note_cluster(&without(&[1]), false);
    assert_eq!(outage(), PartitionOutage::default());
    tokio::time::advance(QUORUM_GRACE).await;
    for is_confirmed in [false, true] {
        verdict.note_cluster(&without(&[1]), is_confirmed);
        assert_eq!(outage(), PartitionOutage::Of([PartitionId(1)].into()));
    }
    verdict.note_silence("no answer");
    assert_eq!(outage(), PartitionOutage::All);
    verdict.note_forgotten();
    assert_eq!(outage(), PartitionOutage::default());
}
