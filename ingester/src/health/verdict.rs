//! What successive views of the cluster mean for one process: whether it is ready, and which problems it has.

use std::collections::BTreeSet;
use std::time::Duration;

use chassis::Context;
use chassis::conditions::{PartitionOutage, ProcessConditions};
use chassis::problems::{ProblemHandle, ProblemKind, Problems, archive_message};
use cluster::overview::{LeaseState, Overview, PartitionOverview, ProblemOverview, ReplicaState};
use model::failure::FailureCause;
use model::{Failure, PartitionId};
use tokio::time::Instant;
use tracing::warn;

use crate::status::reported::partitions;

/// How long a quorum may be missing before that is a problem. An election takes a second or two.
const QUORUM_GRACE: Duration = Duration::from_secs(5);
/// The time for which a quorum does not count as lost while most of its replicas answer, and its leader may be among the silent nodes.
/// A leader that no other node can call hands over by then.
const SILENT_LEADER_GRACE: Duration = Duration::from_secs(20);
/// The time after which a node gives up its work and its readiness, if it cannot reach a quorum that another node confirms. Leaders
/// normally move away from a broken link by then.
const CUT_OFF_GRACE: Duration = Duration::from_secs(25);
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
    conditions: ProcessConditions,
    /// The partitions that rejected writes in the last view.
    refusing: PartitionOutage,
    /// The partitions that have had a quorum since the process started.
    seen: BTreeSet<u32>,
    /// When the node began to wait for its replicas to catch up.
    catch_up_started: Option<Instant>,
    /// Whether the log says that this wait has expired.
    has_warned_of_catch_up: bool,
    writes: ProblemHandle,
    quorum: ProblemHandle,
    unreachable: ProblemHandle,
    /// Since when this process has not reached all quorums.
    lacking_since: Option<Instant>,
    archive: ProblemHandle,
    series: ProblemHandle,
    rulers: ProblemHandle,
    copy: ProblemHandle,
    /// The problems of all processes. Those of a silent node are the last that it reported.
    reported: Vec<ProblemOverview>,
}

impl Verdict {
    /// Sets and clears the problems and conditions of `context`.
    pub(super) fn new(context: &Context) -> Self {
        let problems = context.problems.clone();
        let handle = |kind| problems.handle(kind).logged();
        Self {
            seen: BTreeSet::new(),
            catch_up_started: None,
            has_warned_of_catch_up: false,
            writes: handle(ProblemKind::WritesRefused),
            quorum: handle(ProblemKind::QuorumLost),
            unreachable: handle(ProblemKind::QuorumUnreachable),
            lacking_since: None,
            archive: handle(ProblemKind::ArchiveFailing),
            series: handle(ProblemKind::SeriesRefused),
            rulers: handle(ProblemKind::RulesUnevaluated).with_grace(RULER_GRACE),
            copy: handle(ProblemKind::ClusterCopied),
            reported: Vec::new(),
            conditions: context.conditions.clone(),
            refusing: PartitionOutage::default(),
            problems,
        }
    }

    /// Takes a view of the cluster, and whether another node confirms all quorums.
    pub(super) fn note_cluster(&mut self, overview: &Overview, is_confirmed: bool) {
        let refused = overview.partitions.iter().filter(|it| it.writes_refused_by.is_some());
        let refused: Vec<u32> = refused.map(|partition| partition.partition).collect();
        let refusal = refused_writes(overview, &refused);
        self.refusing = outage_if(refusal.is_some(), &refused);
        self.writes.report(refusal);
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
        self.lacking_since = lost.as_ref().map(|_| self.lacking_since.unwrap_or_else(Instant::now));
        let may_exist = has_silent_leaders(overview) && !self.has_lacked_for(SILENT_LEADER_GRACE);
        let is_unreachable = (is_confirmed || may_exist) && self.has_lacked_for(QUORUM_GRACE);
        let unreachable = is_unreachable.then(|| {
            let group =
                if lacking.is_empty() { "the meta group".to_owned() } else { partitions(&lacking) };
            format!(
                "cannot reach the leader of {group}, although a quorum is running; check the network"
            )
        });
        self.unreachable.report(unreachable);
        let is_lost = !is_unreachable && self.has_lacked_for(QUORUM_GRACE);
        self.quorum.report(lost.filter(|_| is_lost));
        self.publish_outage(concerned);
    }

    /// `lacking` are the partitions without a reachable quorum; an empty list stands for all.
    fn publish_outage(&self, lacking: &[u32]) {
        let outage = outage_if(self.has_lacked_for(QUORUM_GRACE), lacking).union(&self.refusing);
        self.conditions.update(|conditions| conditions.outage = outage);
    }

    /// Why this node cannot reach a quorum that seems to exist, if that has lasted.
    pub(super) fn cut_off(&self) -> Option<String> {
        self.unreachable.message().filter(|_| self.has_lacked_for(CUT_OFF_GRACE))
    }

    /// Whether a quorum has been out of reach for at least `length`.
    pub(super) fn has_lacked_for(&self, length: Duration) -> bool {
        self.lacking_since.is_some_and(|since| since.elapsed() >= length)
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
        let judged_here =
            [ProblemKind::WritesRefused, ProblemKind::QuorumLost, ProblemKind::QuorumUnreachable];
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
        self.lacking_since.get_or_insert_with(Instant::now);
        self.unreachable.clear();
        self.quorum.report(self.has_lacked_for(QUORUM_GRACE).then_some(lost));
        self.publish_outage(&[]);
        format!("waiting for a quorum: {reason}")
    }

    /// The node was forgotten. Its table is out of date, so its view says nothing about the cluster.
    pub(super) fn note_forgotten(&mut self) {
        self.writes.clear();
        self.lacking_since = None;
        self.quorum.clear();
        self.unreachable.clear();
        self.series.clear();
        self.rulers.clear();
        self.refusing = PartitionOutage::default();
        self.publish_outage(&[]);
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
        self.conditions.update(|conditions| conditions.is_archive_failing = self.archive.is_set());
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
        self.conditions.update(|conditions| conditions.is_copy = self.copy.is_set());
    }

    /// Whether a quorum is missing, however briefly.
    pub(super) const fn lacks_quorum(&self) -> bool {
        self.lacking_since.is_some()
    }
}

/// An empty list of `partitions` stands for all.
fn outage_if(is_outage: bool, partitions: &[u32]) -> PartitionOutage {
    match partitions {
        _ if !is_outage => PartitionOutage::default(),
        [] => PartitionOutage::All,
        _ => PartitionOutage::Of(partitions.iter().copied().map(PartitionId).collect()),
    }
}

/// Whether each quorum that is missing would exist if a silent node led it.
fn has_silent_leaders(overview: &Overview) -> bool {
    let silent = overview.nodes.iter().filter(|node| !node.answers);
    let silent_voters = silent.filter(|it| overview.meta_voters.contains(&it.node)).count();
    let may_be_led = |partition: &PartitionOverview| {
        let has_silent = partition.replicas.iter().any(|it| it.state == ReplicaState::Silent);
        has_silent
            && !partition.is_half_silent()
            && !partition.is_leader_isolated
            && !partition.is_fenced()
    };
    let may_lead_meta = silent_voters > 0 && 2 * silent_voters < overview.meta_voters.len();
    (!overview.lacks_meta_quorum || may_lead_meta)
        && overview.partitions.iter().filter(|it| it.lacks_quorum()).all(may_be_led)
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
mod tests;
