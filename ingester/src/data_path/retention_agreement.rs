//! Keeps the nodes' retention ([`record`]) the same on all of them, stores it, and reports a pending change.
//!
//! A node compares its record with those of the others in a *round*, which counts only if a majority responds. Its report
//! also travels with each health check: to all nodes until it is ready, and then to and from the meta group's leader. So the
//! others accept older samples before a node with a longer setting is ready, and begin a round as soon as anything has changed.
//!
//! A round calls every node. So while all have the same report, there is one only before samples are deleted.

mod record;
mod remembered;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use chassis::problems::{ProblemHandle, ProblemKind};
use cluster_archive::ArchiveUse;
use config::RequestedRetention;
use model::calendar::rfc3339;
use model::time::format_duration;
use model::{Failure, FailureKind, Tier};
use parking_lot::Mutex;
use proto::meta::ReportAnswer;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::local_node::LocalNode;
use crate::partitions::LocalPartitionsView;
use crate::partitions::retention::{
    CONFIRMATION_MS, CurrentRetention, Held, NodesRetention, RetentionLimits,
};
use crate::planted::{self, Bug};
use crate::status::overview::ask_each;
use crate::status::{NodeStatus, ReportSource};
use record::{NodesRecord, RetentionReport, Round};
use remembered::{FILE, Remembered};

pub use record::PendingLimits;
pub use remembered::had_retention_in_file;

/// Between two checks whether a round is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a round allows deleting: a node that was paused or cut off for longer may have missed a raise. Also the time
/// between two rounds until the nodes have settled.
const ROUND_VALIDITY: Duration = Duration::from_secs(30);

/// The retention of the nodes. With an archive, the age follows the archive's, and the size applies only while it is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterRetention {
    /// What applies.
    pub current: RetentionLimits,
    /// A shorter retention that has been requested, unless the archive makes it irrelevant.
    pub pending: Option<PendingLimits>,
    /// Whether `storage.tsdb.retention` may shorten it without a confirmation.
    pub honors_config_file: bool,
    /// Whether the node has had samples at its start, or without an archive. A new archive must not expire these earlier.
    pub has_earlier_samples: bool,
}

/// This node's part in it.
#[derive(Debug)]
pub(crate) struct RetentionAgreement {
    current: CurrentRetention,
    archive: ArchiveUse,
    partitions: LocalPartitionsView,
    context: Context,
    shortened: ProblemHandle,
    folder: Option<PathBuf>,
    state: Mutex<State>,
    published: watch::Sender<ClusterRetention>,
    changed: Notify,
    /// Held during a round, and while the record is stored.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct State {
    requested: RequestedRetention,
    record: NodesRecord,
    /// What the other nodes have last reported.
    others: BTreeMap<u64, RetentionReport>,
    /// When a majority has last responded, and what this node reported then.
    agreed: Option<(Instant, RetentionReport)>,
    /// The other nodes of the last round, if that [was settled](Round::is_settled).
    settled_with: Option<Vec<u64>>,
    is_from_file: bool,
    stored: Option<Remembered>,
}

impl RetentionAgreement {
    /// Continues with the record in the data directory. The partitions of `node` are open.
    pub(crate) fn open(node: &LocalNode) -> Self {
        let (config, context) = (&node.config, node.context.clone());
        let archive = node.archive.clone();
        let (folder, requested) = (config.storage_path.clone(), config.requested_retention());
        let stored = folder.as_deref().and_then(Remembered::read);
        let partitions = node.partitions.all();
        let (held, now_ms) = (Held::of(&partitions), context.clock.now_ms());
        let cuts = partitions.iter().map(|local| local.group.machine().extent().dropped_before_ms);
        let cut_age_ms = cuts.filter_map(|cut_ms| held.age_at(cut_ms, now_ms)).min();
        // Beside an archive, partitions drop samples days after their retention.
        let is_archived = partitions.iter().any(|it| it.group.machine().closed().days.merge() > 0);
        let cut_age_ms = cut_age_ms.filter(|_| !is_archived);
        let record = remembered::first_record(stored, &requested, &held, cut_age_ms);
        let age_ms = record.current.age_ms;
        if requested.age_ms.is_none()
            && age_ms > Tier::Raw.retention_default_ms()
            && !archive.exists()
        {
            warn!(
                retention = format_duration(age_ms),
                "--storage.retention.time is not set, so samples are kept as long as before; set it on every node"
            );
        }
        let has_location = node.topology.current().archive.location.is_some();
        let is_inferred = record.number == 0 && (has_location || !record.honors_config_file);
        node.retention.update_nodes(|nodes| NodesRetention { is_inferred, ..nodes });
        let is_from_file = stored.is_some_and(|stored| stored.is_from_file);
        let state = State {
            requested,
            record,
            others: BTreeMap::new(),
            agreed: None,
            settled_with: None,
            is_from_file,
            stored,
        };
        // Other nodes may have all samples.
        let may_be_quiet = partitions.is_empty() || node.routes.current().regions.has_key_ranges();
        let published = ClusterRetention {
            current: record.current,
            pending: None,
            honors_config_file: record.honors_config_file,
            has_earlier_samples: held.newest_ms.is_some() || (may_be_quiet && stored.is_some()),
        };
        let agreement = Self {
            current: node.retention.clone(),
            archive,
            partitions: node.partitions.view(),
            shortened: context.problems.handle(ProblemKind::RetentionShortened),
            context,
            folder,
            state: Mutex::new(state),
            published: watch::Sender::new(published),
            changed: Notify::new(),
            turn: tokio::sync::Mutex::default(),
        };
        agreement.publish(&agreement.state.lock());
        agreement
    }

    /// Agrees with the other nodes from now on.
    pub(crate) async fn run(self: Arc<Self>, status: NodeStatus) {
        let (ticker, mut is_due) = (self.context.tasks.ticker(), true);
        loop {
            let turn = self.turn.lock().await;
            if is_due || self.is_outdated(&status) {
                self.round(&status).await;
            }
            self.publish(&self.state.lock());
            self.store();
            drop(turn);
            is_due = tokio::select! {
                biased;
                () = self.changed.notified() => true,
                () = ticker.next(CHECK_INTERVAL) => false,
            };
        }
    }

    fn is_outdated(&self, status: &NodeStatus) -> bool {
        let machine = status.meta.group.machine();
        let mut others = machine.with_table(|table| table.other_nodes(status.health.node));
        others.sort_unstable();
        let state = self.state.lock();
        let (own, is_settled) = (self.report_of(&state), state.settled_with == Some(others));
        self.current.nodes().has_archive != self.archive.exists()
            || state.agreed.is_none_or(|(at, report)| {
                report != own || (!is_settled && at.elapsed() >= ROUND_VALIDITY)
            })
    }

    /// Changes the record by the reports of all nodes that respond. Returns whether they are a majority.
    async fn round(&self, status: &NodeStatus) -> bool {
        let meta = &status.meta;
        let (count, answers) = ask_others(status, self.report()).await;
        let mut state = self.state.lock();
        if 2 * (answers.len() + 1) <= count && !planted::has(Bug::RetentionByMinority) {
            state.agreed = None;
            return false;
        }
        state.others = answers.iter().filter_map(|(node, it)| Some((*node, (*it)?))).collect();
        let round = Round {
            has_silent_node: answers.len() + 1 < count,
            has_older_node: state.others.len() < answers.len(),
            // One wrong clock must not end the delay.
            now_ms: meta.clock.common_ms(),
            ..self.known_round(&state)
        };
        let next = round.next(&self.report_of(&state));
        self.set_record(&mut state, next);
        let own = self.report_of(&state);
        state.agreed = Some((Instant::now(), own));
        let others = state.others.keys().copied().collect();
        state.settled_with = round.is_settled(&own).then_some(others);
        self.publish(&state);
        true
    }

    fn known_round(&self, state: &State) -> Round {
        let reports = state.others.values().copied().chain([self.report_of(state)]).collect();
        Round {
            reports,
            has_silent_node: true,
            has_archive: self.archive.exists(),
            ..Round::default()
        }
    }

    fn set_record(&self, state: &mut State, record: NodesRecord) {
        if record.current != state.record.current && !self.archive.is_on() {
            info!(retention = %record.current, "the retention has changed");
        }
        state.record = record;
    }

    /// Applies the pending retention now, and returns it.
    ///
    /// # Errors
    /// When no majority of the nodes responds.
    pub(crate) async fn apply(
        &self,
        status: &NodeStatus,
    ) -> Result<Option<PendingLimits>, Failure> {
        let _turn = self.turn.lock().await;
        if !self.round(status).await {
            let text = "the retention cannot be changed, because no majority of the nodes responds; start them, or follow \
                        the advice of varve cluster status";
            return Err(Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text));
        }
        let pending = self.published.borrow().pending;
        {
            let mut state = self.state.lock();
            let Some(applied) = state.record.applied() else { return Ok(None) };
            self.set_record(&mut state, applied);
        }
        // That also passes it on to the others.
        self.round(status).await;
        self.store();
        Ok(pending)
    }

    /// Replaces the settings of this node.
    pub(crate) fn request(&self, requested: RequestedRetention) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.requested, requested) != requested {
            self.publish(&state);
            self.changed.notify_one();
        }
    }

    /// Keeps samples for `age_ms`, as a partition has done so far, if no node sets the time and that is clearly longer. Returns
    /// whether the retention has changed.
    pub(crate) fn adopt(&self, age_ms: i64) -> bool {
        let mut state = self.state.lock();
        // After a shorter gap in samples, a partition has more than its retention for a moment.
        let is_longer = age_ms > state.record.current.age_ms.saturating_add(CONFIRMATION_MS);
        let reports = self.known_round(&state).reports;
        if !is_longer || reports.iter().any(|report| report.requested.age_ms.is_some()) {
            return false;
        }
        state.record = state.record.raised(age_ms);
        self.publish(&state);
        true
    }

    /// Whether samples may be deleted by the current retention.
    pub(crate) fn may_delete(&self) -> bool {
        self.state.lock().agreed.is_some_and(|(at, _)| at.elapsed() < ROUND_VALIDITY)
    }

    /// Begins a round, after which [`Self::may_delete`] holds if a majority responds.
    pub(crate) fn request_round(&self) {
        self.changed.notify_one();
    }

    /// What this node reports to others.
    fn report(&self) -> Bytes {
        let report = self.report_of(&self.state.lock());
        serde_json::to_vec(&report).expect("numbers are always JSON").into()
    }

    fn report_of(&self, State { requested, record, .. }: &State) -> RetentionReport {
        let archive_age_ms = self.current.archive_age_ms().filter(|_| self.archive.exists());
        RetentionReport { requested: *requested, record: *record, archive_age_ms }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<ClusterRetention> {
        self.published.subscribe()
    }

    /// Passes the state on to writes, maintenance, the node and the cluster status.
    fn publish(&self, state: &State) {
        let (round, record) = (self.known_round(state), state.record);
        let requested = round.reports.iter().filter_map(|report| report.requested.age_ms).max();
        // Until the next round, a longer setting or a newer record only extends what is kept.
        let newer = state.others.values().filter(|other| other.record.number > record.number);
        let limits = newer.fold(record.current, |all, other| all.longest(other.record.current));
        let limits = limits.longest(round.target(limits, |requested| requested));
        // The archive has these for single tenants, but may not have been read yet.
        let tenants_ms = round.reports.iter().map(|report| report.requested.tenants_age_ms);
        let age_ms = tenants_ms.fold(limits.age_ms, i64::max);
        self.current.update_nodes(|nodes| NodesRetention {
            limits: RetentionLimits { age_ms, ..limits },
            requested_age_ms: requested.unwrap_or(0),
            has_archive: round.has_archive,
            is_agreed: state.agreed.is_some(),
            ..nodes
        });
        let pending = record.pending.filter(|_| !self.archive.is_on());
        let has_samples = || self.partitions.extent().newest_ms > i64::MIN;
        self.published.send_if_modified(|old| {
            let new = ClusterRetention {
                current: limits,
                pending,
                honors_config_file: record.honors_config_file,
                has_earlier_samples: old.has_earlier_samples
                    || (!round.has_archive && has_samples()),
            };
            std::mem::replace(old, new) != new
        });
        let problem = match pending {
            Some(pending) => Some(pending.describe(record.current)),
            None if state.agreed.is_none() || self.archive.is_on() => None,
            None => overruled(&state.requested, &round, record.current),
        };
        if let Some(text) = problem.as_ref().filter(|_| problem != self.shortened.message()) {
            warn!("{text}");
        }
        self.shortened.report(problem);
    }

    /// On a full disk the record applies all the same, and is stored when there is room.
    fn store(&self) {
        let Some(folder) = &self.folder else { return };
        let new = {
            let mut state = self.state.lock();
            let requested = state.requested;
            state.is_from_file = requested != requested.without_file()
                || (requested.is_uncertain && state.is_from_file);
            let new = Remembered::new(state.record, state.is_from_file);
            if state.stored == Some(new) {
                return;
            }
            new
        };
        match new.store(folder) {
            Ok(()) => self.state.lock().stored = Some(new),
            Err(error) => tracing::debug!(%error, "failed to write {FILE}; will retry"),
        }
    }
}

impl ReportSource for RetentionAgreement {
    fn add_to(&self, report: &mut ReportAnswer) {
        report.retention = self.report();
    }

    fn hear_retention(&self, node: u64, report: &[u8]) {
        let Ok(report) = serde_json::from_slice(report) else { return };
        let mut state = self.state.lock();
        if state.others.insert(node, report) != Some(report) {
            self.publish(&state);
            self.changed.notify_one();
        }
    }
}

impl PendingLimits {
    /// What happens when, and what an operator can do about it.
    #[must_use]
    pub fn describe(&self, current: RetentionLimits) -> String {
        let when = self.due_ms.map_or_else(
            || {
                "waits for confirmation, because an earlier version ignored storage.tsdb.retention or still runs on a node, \
                 or a configuration file is missing or invalid"
                    .to_owned()
            },
            |due_ms| format!("takes effect at {}", rfc3339(due_ms)),
        );
        format!(
            "a shorter retention {when}: {} instead of {current}; to cancel it, set the current value; to apply it now, run \
             varve archive retention --apply",
            self.limits
        )
    }
}

/// Why the shorter setting of this node has no effect, if so.
fn overruled(own: &RequestedRetention, round: &Round, current: RetentionLimits) -> Option<String> {
    let all = || round.reports.iter().map(|report| report.requested);
    let has_longer = |own_ms| all().any(|other| other.age_ms > Some(own_ms));
    let age_ms = own.age_ms.filter(|own_ms| !round.has_archive && has_longer(*own_ms));
    // The same percentage of similar volumes differs slightly.
    let is_smaller = |bytes: u64| current.bytes == 0 || bytes < current.bytes / 10 * 9;
    let bytes = own.bytes.filter(|bytes| *bytes > 0 && is_smaller(*bytes));
    let own = RetentionLimits {
        age_ms: age_ms.unwrap_or(current.age_ms),
        bytes: bytes.unwrap_or(current.bytes),
    };
    (own != current).then(|| {
        format!(
            "its shorter retention of {own} has no effect, because another node has a longer one, so {current} applies; set \
             the same retention on all nodes"
        )
    })
}

/// The number of nodes, and the reports of the others that respond; `None` from one that is too old to have any.
async fn ask_others(
    status: &NodeStatus,
    retention: Bytes,
) -> (usize, Vec<(u64, Option<RetentionReport>)>) {
    let (meta, node) = (&status.meta, status.health.node);
    let others = meta.group.machine().with_table(|table| table.other_nodes(node));
    let answers = ask_each(status, &others, true, retention).await.into_iter();
    let answers = answers.map(|(node, it)| (node, serde_json::from_slice(&it.retention).ok()));
    // A node that has joined, but has not received the table yet, is not alone.
    let is_known = node == consensus::FIRST_NODE || !others.is_empty() || meta.group.leads();
    (if is_known { others.len() + 1 } else { usize::MAX }, answers.collect())
}

#[cfg(test)]
mod tests;
