//! What successive views of the cluster mean for one process: whether it is ready, and which problems it has.

use std::collections::BTreeSet;
use std::time::Duration;

use chassis::problems::{ProblemHandle, ProblemKind, Problems, archive_message};
use cluster::overview::{LeaseState, Overview, PartitionOverview, ProblemOverview, ReplicaState};
use model::failure::FailureCause;
use model::{Failure, PartitionId};
use tokio::time::Instant;
use tracing::warn;

use crate::status::reported::partitions;

/// How long a quorum may be missing before that is a problem. An election takes a second or two.
const QUORUM_GRACE: Duration = Duration::from_secs(5);
/// How long the archive may fail before that is a problem. It has been retried by then.
const ARCHIVE_GRACE: Duration = Duration::from_secs(10);
/// How long no ruler may run before that is a problem. It takes a few seconds to start, or to find a new leader.
const RULER_GRACE: Duration = Duration::from_secs(8);
/// How long a node waits for its replicas to catch up. One that is too slow for the load, or that its leaders cannot reach, would
/// otherwise never be ready, and block the rollout that repairs it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(300);

/// What is remembered between two views.
#[derive(Debug)]
pub(super) struct Verdict {
    problems: Problems,
    /// The partitions that have had a quorum since the process started.
    seen: BTreeSet<u32>,
    /// When the node began to wait for its replicas to catch up.
    catch_up_started: Option<Instant>,
    /// Whether the log says that this wait has expired.
    has_warned_of_catch_up: bool,
    writes: ProblemHandle,
    quorum: ProblemHandle,
    archive: ProblemHandle,
    series: ProblemHandle,
    rulers: ProblemHandle,
    copy: ProblemHandle,
    /// The problems of all processes. Those of a silent node are the last that it reported.
    reported: Vec<ProblemOverview>,
}

impl Verdict {
    /// Sets and clears `problems`.
    pub(super) fn new(problems: Problems) -> Self {
        let handle = |kind| problems.handle(kind).logged();
        Self {
            seen: BTreeSet::new(),
            catch_up_started: None,
            has_warned_of_catch_up: false,
            writes: handle(ProblemKind::WritesRefused),
            quorum: handle(ProblemKind::QuorumLost).with_grace(QUORUM_GRACE),
            archive: handle(ProblemKind::ArchiveFailing),
            series: handle(ProblemKind::SeriesRefused),
            rulers: handle(ProblemKind::RulesUnevaluated).with_grace(RULER_GRACE),
            copy: handle(ProblemKind::ClusterCopied),
            reported: Vec::new(),
            problems,
        }
    }

    /// Takes a view of the cluster.
    pub(super) fn note_cluster(&mut self, overview: &Overview) {
        let refused = overview.partitions.iter().filter(|it| it.writes_refused_by.is_some());
        let refused: Vec<u32> = refused.map(|partition| partition.partition).collect();
        self.writes.report_in(refused_writes(overview, &refused), partition_ids(&refused));
        self.series.report(self.problems.refused_series().message());
        self.note_reported(overview);
        let lacking = without_quorum(overview);
        let all = overview.partitions.iter().map(|partition| partition.partition);
        self.seen.extend(all.filter(|id| !lacking.contains(id)));
        let lost = if lacking.is_empty() {
            let effect = "the meta group has no quorum, so the cluster cannot change";
            overview.lacks_meta_quorum.then(|| format!("{effect}; {}", overview.outage_advice()))
        } else {
            let partitions = partitions(&lacking);
            let remedy = overview.outage_advice();
            Some(format!("no quorum for {partitions}, so writes and queries fail; {remedy}"))
        };
        let concerned: &[u32] = if overview.lacks_meta_quorum { &[] } else { &lacking };
        self.quorum.report_in(lost, partition_ids(concerned));
    }

    /// What the process waits for, unless its own partitions have had a quorum. While no partition has, it waits for any.
    pub(super) fn awaited_quorum(
        &self,
        overview: &Overview,
        is_own: impl Fn(&PartitionOverview) -> bool,
    ) -> Option<String> {
        let serving = || overview.partitions.iter().filter(|it| it.made_from.is_none());
        let is_any_seen = serving().any(|it| self.seen.contains(&it.partition));
        let needed = serving().filter(|it| !is_any_seen || is_own(it)).map(|it| it.partition);
        let unseen: Vec<u32> = needed.filter(|id| !self.seen.contains(id)).collect();
        (!unseen.is_empty()).then(|| {
            format!(
                "waiting for a quorum for {}; {}",
                partitions(&unseen),
                overview.outage_advice()
            )
        })
    }

    /// What `node` waits for while its replicas catch up, for at most [`CATCH_UP_TIMEOUT`] from the first call.
    pub(super) fn awaited_catch_up(&mut self, overview: &Overview, node: u64) -> Option<String> {
        let started = *self.catch_up_started.get_or_insert_with(Instant::now);
        let awaited = catching_up(overview, node)?;
        if started.elapsed() < CATCH_UP_TIMEOUT {
            return Some(awaited);
        }
        if !std::mem::replace(&mut self.has_warned_of_catch_up, true) {
            warn!(timeout = ?CATCH_UP_TIMEOUT, "timed out {awaited}");
        }
        None
    }

    /// Passes on the problems of all processes, except the kinds that this one judges by its own view.
    fn note_reported(&mut self, overview: &Overview) {
        let silent = || overview.nodes.iter().filter(|node| !node.answers);
        self.reported.retain(|problem| silent().any(|node| problem.is_of_node(node.node)));
        self.reported.extend(overview.problems.iter().cloned());
        self.reported.sort_by(|a, b| (&a.kind, &a.process).cmp(&(&b.kind, &b.process)));
        self.reported.dedup_by(|a, b| a.kind == b.kind && a.process == b.process);
        let judged_here = [ProblemKind::WritesRefused, ProblemKind::QuorumLost];
        let kinds = ProblemKind::ALL.iter().filter(|kind| !judged_here.contains(kind));
        let reported = kinds.filter_map(|kind| {
            let problem = self.reported.iter().find(|problem| problem.is(*kind))?;
            Some((*kind, format!("{}: {}", problem.process, problem.message)))
        });
        self.problems.set_reported(reported.collect());
    }

    /// No node answers, for this `reason`. Returns what a process waits for that is not ready yet.
    pub(super) fn note_silence(&mut self, reason: &str) -> String {
        let lost = format!(
            "no quorum is reachable, so writes and queries fail: {reason}; start the nodes, or check the network and --cluster.peers"
        );
        self.quorum.report(Some(lost));
        format!("waiting for a quorum: {reason}")
    }

    /// The node was forgotten. Its table is out of date, so its view says nothing about the cluster.
    pub(super) fn note_forgotten(&mut self) {
        self.writes.clear();
        self.quorum.clear();
        self.series.clear();
        self.rulers.clear();
    }

    /// Takes why this process cannot use the archive, if so. The problem `of_node` has outlasted that node's grace period.
    pub(super) fn note_archive(&mut self, own: Option<Failure>, of_node: Option<String>) {
        // No retry brings back an archive that is gone.
        let is_gone = own.as_ref().is_some_and(|failure| failure.is(FailureCause::ArchiveGone));
        let is_urgent = is_gone || of_node.is_some();
        let effect = "the archive cannot be used, so samples stay in the ingesters and queries of archived days may fail";
        let own = own.map(|failure| archive_message(effect, &failure));
        let grace = if is_urgent { Duration::ZERO } else { ARCHIVE_GRACE };
        self.archive.clone().with_grace(grace).report(own.or(of_node));
    }

    /// Takes whether the cluster has rule groups and no ruler. Without a quorum, running rulers lose their leases, too.
    pub(super) fn note_rulers(&mut self, lacks_ruler: bool) {
        let lacks_ruler = lacks_ruler && !self.lacks_quorum();
        let message = "the cluster has rule groups, but no ruler runs, so no rules are evaluated and no notifications are \
                       sent; start a process whose --target includes ruler";
        self.rulers.report(lacks_ruler.then(|| message.to_owned()));
    }

    /// Takes what the leases in the archive say about the cluster. Without a quorum, they may be those of one restored node.
    pub(super) fn note_leases(&mut self, leases: LeaseState, overview: &Overview) {
        let message = "this cluster is a copy or a restored backup, so it sends no notifications except \
                       VarveArchiveContested while the original is running; to replace the original, stop it and run varve \
                       archive take-over";
        match leases {
            LeaseState::Refused if overview.is_restored() => self.copy.clear(),
            LeaseState::Held => self.copy.clear(),
            LeaseState::Refused if without_quorum(overview).is_empty() => {
                self.copy.report(Some(message.to_owned()));
            }
            LeaseState::Refused | LeaseState::Undecided => {}
        }
    }

    /// Whether a quorum is missing, however briefly.
    pub(super) fn lacks_quorum(&self) -> bool {
        self.quorum.has_cause()
    }
}

fn partition_ids(ids: &[u32]) -> Vec<PartitionId> {
    ids.iter().copied().map(PartitionId).collect()
}

/// The partitions that should serve, and have no quorum.
pub(super) fn without_quorum(overview: &Overview) -> Vec<u32> {
    overview.partitions.iter().filter(|it| it.lacks_quorum()).map(|it| it.partition).collect()
}

/// What `node` waits for while its replicas are behind their leaders. It does not wait for those that cannot catch up.
fn catching_up(overview: &Overview, node: u64) -> Option<String> {
    if overview.nodes.iter().any(|it| it.node == node && it.shortage.is_some()) {
        return None;
    }
    let led = overview.partitions.iter().filter(|it| it.made_from.is_none() && it.has_quorum());
    let behind = led.filter(|partition| {
        partition.replicas.iter().any(|it| {
            let is_behind = matches!(it.state, ReplicaState::Lags | ReplicaState::Silent);
            it.node == node && is_behind && !it.is_straggler && !it.has_reverted
        })
    });
    let ids: Vec<u32> = behind.map(|it| it.partition).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "waiting for the replicas of {} to catch up; `varve cluster status` shows the progress",
            partitions(&ids)
        )
    })
}

fn refused_writes(overview: &Overview, ids: &[u32]) -> Option<String> {
    let node = overview.partitions.iter().find_map(|partition| partition.writes_refused_by)?;
    let known = overview.nodes.iter().find(|known| known.node == node);
    let shortage = known.and_then(|known| known.shortage.as_deref());
    let shortage = shortage.unwrap_or("disk space or memory is low; add more of it, or add nodes");
    Some(format!("writes to {} are rejected: on node {node}, {shortage}", partitions(ids)))
}

#[cfg(test)]
mod tests {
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
        let problems = Problems::default();
        let (mut verdict, mut overview) = (Verdict::new(problems.clone()), moving());
        let kind = ProblemKind::RetentionStuck;
        let (process, message) = (ProblemOverview::node_name(4), "refused".to_owned());
        overview.problems =
            vec![ProblemOverview { process, kind: kind.name().to_owned(), message }];
        verdict.note_cluster(&overview);
        overview.problems.clear();
        verdict.note_cluster(&overview);
        assert_eq!(problems.of_cluster()[&kind], "node 4: refused");
        assert!(!problems.has(kind));
        overview.nodes.iter_mut().for_each(|node| node.answers = true);
        verdict.note_cluster(&overview);
        assert!(problems.of_cluster().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn refused_series_are_a_problem_until_none_was_refused_for_a_while() {
        let problems = Problems::default();
        let mut verdict = Verdict::new(problems.clone());
        problems.refused_series().note("a", "the limit".to_owned());
        verdict.note_cluster(&moving());
        assert!(problems.current()[&ProblemKind::SeriesRefused].contains("tenant a: the limit;"));
        tokio::time::advance(Duration::from_secs(150)).await;
        verdict.note_cluster(&moving());
        assert_eq!(problems.current().len(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cluster_is_a_copy_from_the_refusal_of_its_leases_until_it_holds_them() {
        let problems = Problems::default();
        let mut verdict = Verdict::new(problems.clone());
        for (leases, lacking, expected) in [
            (LeaseState::Undecided, &[][..], false),
            (LeaseState::Refused, &[0], false),
            (LeaseState::Refused, &[], true),
            (LeaseState::Undecided, &[], true),
            (LeaseState::Held, &[], false),
        ] {
            verdict.note_leases(leases, &without(lacking));
            assert_eq!(problems.has(ProblemKind::ClusterCopied), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_notifies_while_all_originals_are_down() {
        let problems = Problems::default();
        let (mut verdict, mut overview) = (Verdict::new(problems.clone()), without(&[]));
        for (restored_nodes, is_muted) in [(vec![], true), (vec![1, 2], false), (vec![1], true)] {
            let archive = overview.archive.get_or_insert_default();
            (archive.copied_nodes, archive.restored_nodes) = (vec![1, 2], restored_nodes);
            verdict.note_leases(LeaseState::Refused, &overview);
            assert_eq!(problems.has(ProblemKind::ClusterCopied), is_muted);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_waits_until_its_own_partitions_have_had_a_quorum() {
        let mut verdict = Verdict::new(Problems::default());
        let mut awaited = |lacking: &[usize], own: &[u32]| {
            let overview = without(lacking);
            verdict.note_cluster(&overview);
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
            let (mut verdict, mut overview) = (Verdict::new(Problems::default()), moving());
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
        let problems = Problems::default();
        let mut verdict = Verdict::new(problems.clone());
        let (kind, id) = (model::FailureKind::Unavailable, FailureCause::ArchiveAway.id());
        verdict.note_archive(Some(Failure::new(kind, id, "it does not respond")), None);
        assert!(!problems.has(ProblemKind::ArchiveFailing));
        let gone = archive::store::Error::Gone { archive: "memory:".to_owned() };
        verdict.note_archive(Some(gone.into()), None);
        assert!(problems.has(ProblemKind::ArchiveFailing));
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
        let problems = Problems::default();
        let mut verdict = Verdict::new(problems.clone());
        for (lacking, expected) in
            [(&[0][..], false), (&[], false), (&[0], false), (&[0], true), (&[], false)]
        {
            verdict.note_cluster(&without(lacking));
            assert_eq!(problems.current().contains_key(&ProblemKind::QuorumLost), expected);
            tokio::time::advance(QUORUM_GRACE).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rulers_are_missed_only_with_a_quorum() {
        let problems = Problems::default();
        let mut verdict = Verdict::new(problems.clone());
        for (lacking, expected) in [(&[0][..], false), (&[], true)] {
            verdict.note_cluster(&without(lacking));
            verdict.note_rulers(true);
            tokio::time::advance(RULER_GRACE).await;
            verdict.note_rulers(true);
            assert_eq!(problems.current().contains_key(&ProblemKind::RulesUnevaluated), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn refused_writes_stay_a_problem_until_a_node_says_otherwise() {
        let problems = Problems::default();
        let mut verdict = Verdict::new(problems.clone());
        let mut overview = moving();
        overview.nodes[1].shortage = Some("the disk is full".to_owned());
        verdict.note_cluster(&overview);
        assert!(problems.current().is_empty(), "the other nodes accept the writes");
        overview.partitions[1].writes_refused_by = Some(2);
        verdict.note_cluster(&overview);
        verdict.note_silence("no answer");
        let text = "writes to partition 1 are rejected: on node 2, the disk is full";
        assert_eq!(problems.current()[&ProblemKind::WritesRefused], text);
        assert_eq!(problems.partitions(ProblemKind::WritesRefused), Some(vec![PartitionId(1)]));
        verdict.note_cluster(&moving());
        assert!(problems.current().is_empty());
    }
}
