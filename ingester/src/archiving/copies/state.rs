//! Copies the records of partition 0, the enabled features and the replication factor soon after they change.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::copies::{
    ClusterState, RecordRevisions, SECRET_PREFIX, StateVersion, StoredState, lineage,
};
use chassis::problems::ProblemKind;
use futures::FutureExt as _;
use model::records::{OWNER_PREFIX, RecordEvent, UNIT_PREFIX};
use model::{Failure, PartitionId, TimestampMs};
use tokio::time::Instant;

use super::last_copy::CopyRole;
use super::recovery::log_history;
use super::status::{Secrets, Subject};
use super::three_way::{EDITED, has_prefix};
use super::{Copier, Schedule, next_check};
use crate::archiving::Archiver;
use crate::archiving::hand_over::LeaderView;
use crate::control_plane::restore::PreparedRestore;
use crate::partitions::LocalPartition;
use crate::planted::{self, Bug};

/// The partition that has the records.
pub(super) const HOME: PartitionId = PartitionId(0);

/// The least time between two copies if only alerts and notifications change, which they may do all the time.
const ALERTS_PAUSE: Duration = Duration::from_secs(5);
/// A large state is copied less often, to stay below this rate.
const ALERTS_BYTES_PER_SECOND: u64 = 256 << 10;
/// The same while rules, silences or configurations change.
const EDITS_BYTES_PER_SECOND: u64 = 8 << 20;

/// The pause after a transient failure of a merge. After others, it is the interval of copies.
const MERGE_RETRY_PAUSE: Duration = Duration::from_secs(15);

/// The revision with which each edited record first appeared in a copy. The log keeps only that of the last change, but a merge
/// must distinguish a record that the cluster has deleted from one that it never had.
type Creations = BTreeMap<String, u64>;

/// The last copy of the state that this node has written.
#[derive(Debug)]
pub(super) struct WrittenState {
    term: u64,
    revision: u64,
    path: String,
    created: Creations,
}

/// A copy of the state that is about to be written.
#[derive(Debug)]
struct StateCopy {
    role: CopyRole,
    view: LeaderView,
    version: StateVersion,
    state: ClusterState,
}

/// The last copy of the state, and what has changed since.
#[derive(Debug)]
pub(super) struct CopiedState {
    view: LeaderView,
    at: Instant,
    bytes: u64,
    features: Vec<String>,
    /// The revision up to which `pause` accounts for changes.
    revision: u64,
    /// How long after `at` the next copy is due; `None` while nothing has changed.
    pause: Option<Duration>,
}

impl Copier {
    pub(super) async fn follow_state(&self, weak: &Weak<Archiver>, interval: Duration) {
        let (mut last, mut schedule) = (None::<CopiedState>, Schedule::at(Instant::now()));
        let problem =
            weak.upgrade().map(|it| it.node.context.problems.handle(ProblemKind::ConfigInvalid));
        let Some(problem) = problem else { return };
        while let Some(archiver) = next_check(weak).await {
            let local = archiver.node.partitions.get(HOME).filter(|local| local.group.leads());
            problem.report(local.as_ref().and_then(|_| self.merge.lock().problem()));
            let Some(local) = local else { continue };
            let Some(view) = LeaderView::of(&archiver, &local) else { continue };
            last.take_if(|last| last.view != view || last.features != features(&archiver));
            if let Some(last) = &mut last {
                last.note_changes(&local, interval);
                if last.pause.is_none() {
                    self.status.set_copied(Subject::State, archiver.node.context.clock.now_ms());
                }
                if last.pause.is_none_or(|pause| last.at.elapsed() < pause) {
                    continue;
                }
            }
            if !schedule.is_due(Instant::now()) {
                continue;
            }
            let copied = self.copy_state(&archiver, &local).await;
            self.status.set_failure(Subject::State, copied.as_ref().err().cloned());
            last = copied.ok().flatten();
            match last {
                Some(_) => schedule = Schedule::at(Instant::now()),
                None => schedule.postpone(interval),
            }
        }
    }

    /// Merges the stored state first if the log has lost it. Returns `None` if another node leads, or the copy must be repeated.
    pub(super) async fn copy_state(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
    ) -> Result<Option<CopiedState>, Failure> {
        let _turn = self.state_turn.lock().await;
        let Some(view) = LeaderView::of(archiver, local) else { return Ok(None) };
        let lineage = lineage(view.log.generation);
        let version = self.copies.next_state(lineage).await?;
        let written = self.written_state.lock().clone().filter(|it| {
            it.term == view.term && version.follows(&it.path)
                || planted::has(Bug::JudgesOncePerProcess)
        });
        let stored = match written {
            Some(_) => None,
            None => self.copies.state_before(&version).await?,
        };
        let taken_ms = archiver.node.context.clock.now_ms();
        if !archiver.confirm_leader(local).await {
            return Ok(None);
        }
        let mut merge = self.merge.lock().clone();
        let needs_merge = written.is_none() || merge.obstacle.is_some() || merge.is_outdated(local);
        let created = written
            .map_or_else(|| known_creations(stored.as_ref(), local), |it| it.created.clone());
        if let Some(lost) = stored.filter(|it| archiver.lacks_state(local, &it.state)) {
            self.copies.keep_state(lost, lineage).await?;
        }
        if needs_merge {
            merge = archiver.merge_state_orphans(local, &self.copies).boxed().await?;
            *self.merge.lock() = merge.clone();
        }
        let state = read_state(archiver, local, taken_ms, &created);
        // A later merge would treat the remainder as newer than a configuration in this copy.
        if merge.is_outdated(local) {
            return Ok(None);
        }
        let copy = StateCopy { role: CopyRole::Leader, view, version, state };
        let Some(mut copied) = self.write_state(archiver, copy).await? else { return Ok(None) };
        let merged = std::mem::take(&mut self.merge.lock().merged);
        self.copies.delete_state_orphans(&merged).await;
        let pause = if merge.is_transient { MERGE_RETRY_PAUSE } else { Duration::MAX };
        copied.pause = merge.obstacle.map(|_| pause);
        Ok(Some(copied))
    }

    /// As [`Self::copy_state`], for a replica that has stopped. It cannot know which log is the current one, so it supersedes
    /// only a copy that its own log continues. Returns `false` if the copy must be repeated.
    pub(super) async fn copy_last_state(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
        role: CopyRole,
    ) -> Result<bool, Failure> {
        let Some(view) = role.view(archiver, local) else { return Ok(false) };
        let version = self.copies.next_state(lineage(view.log.generation)).await?;
        let stored = self.copies.state_before(&version).await?;
        let is_continued = |state: &ClusterState| {
            let is_own = state.history.end().is_some_and(|end| log_history(local).contains(end));
            (is_own || planted::has(Bug::StoppedReplicaSupersedes))
                && state.revision < Some(local.group.machine().applied())
        };
        if stored.as_ref().is_some_and(|it| !is_continued(&it.state)) {
            return Ok(true);
        }
        let previous_ms = stored.as_ref().map(|it| it.state.taken_ms);
        let Some(taken_ms) = role.complete_until_ms(archiver, local, previous_ms).await else {
            return Ok(false);
        };
        let state = read_state(archiver, local, taken_ms, &known_creations(stored.as_ref(), local));
        Ok(self.write_state(archiver, StateCopy { role, view, version, state }).await?.is_some())
    }

    /// Whether anything but heartbeats and usage has changed since this node has copied the state; `None` if it has not.
    pub(super) fn has_state_changed(&self, local: &LocalPartition) -> Option<bool> {
        let revision = self.written_state.lock().as_ref()?.revision;
        Some(changes_since(local, revision, 0).0.is_some_and(|pause| pause < Duration::MAX))
    }

    async fn write_state(
        &self,
        archiver: &Archiver,
        StateCopy { role, view, version, state }: StateCopy,
    ) -> Result<Option<CopiedState>, Failure> {
        let at = Instant::now();
        let key = archiver.copies.secrets_key.clone();
        let has_secrets = state.records.iter().any(|(key, _)| key.starts_with(SECRET_PREFIX));
        let secrets = match (has_secrets, &key) {
            (false, _) => Secrets::None,
            (true, Some(_)) => Secrets::Encrypted,
            (true, None) => Secrets::LeftOut,
        };
        let revision = state.revision.unwrap_or_default();
        let created = created_until(&state, u64::MAX);
        let written =
            WrittenState { term: view.term, revision, path: version.path().to_owned(), created };
        let features = state.features.clone();
        let taken_ms = state.taken_ms;
        let Some(bytes) = role.target(&self.copies).write_state(version, state, key).await? else {
            return Ok(None);
        };
        *self.written_state.lock() = Some(Arc::new(written));
        self.status.add_bytes(bytes);
        self.status.set_secrets(secrets);
        self.status.set_copied(Subject::State, taken_ms);
        Ok(Some(CopiedState { view, at, bytes, features, revision, pause: None }))
    }
}

fn read_state(
    archiver: &Archiver,
    local: &LocalPartition,
    taken_ms: TimestampMs,
    created: &Creations,
) -> ClusterState {
    let (records, revision) = local.group.machine().records(|map, revision| {
        let copied = map.below("").filter(|record| !record.key.starts_with(OWNER_PREFIX));
        (Vec::from_iter(copied.map(|record| (map.created(&record.key), record))), revision)
    });
    let revisions = records.iter().map(|(added, record)| {
        // A record may have been deleted and added again since the last copy.
        let created = created.get(&*record.key).map_or(record.revision, |known| *known.max(added));
        (record.key.to_string(), RecordRevisions { created, changed: record.revision })
    });
    let meta = archiver.node.meta.group.machine();
    ClusterState {
        revisions: revisions.collect(),
        records: records.into_iter().map(|(_, it)| (it.key.to_string(), it.value)).collect(),
        features: features(archiver),
        taken_ms,
        revision: Some(revision),
        replicas: meta.with_table(|table| table.partition(HOME).map(|it| it.replicas.len())),
        history: log_history(local),
    }
}

/// What `stored` knows of the creation of the records of `local`.
fn known_creations(stored: Option<&StoredState>, local: &LocalPartition) -> Creations {
    let Some(StoredState { state, .. }) = stored else { return Creations::new() };
    created_until(state, log_history(local).last_common_index(&state.history).unwrap_or_default())
}

fn created_until(state: &ClusterState, index: u64) -> Creations {
    let edited = state.revisions.iter().filter(|(key, _)| has_prefix(key, &EDITED));
    let known = edited.filter(|(_, revisions)| revisions.created <= index);
    known.map(|(key, revisions)| (key.clone(), revisions.created)).collect()
}

impl CopiedState {
    fn note_changes(&mut self, local: &LocalPartition, interval: Duration) {
        let (pause, revision) = changes_since(local, self.revision, self.bytes);
        self.revision = revision;
        self.pause = self.pause.into_iter().chain(pause).min().map(|pause| pause.min(interval));
    }
}

/// The shortest [`pause_for`] the changes after the revision `known`, and the current revision.
fn changes_since(local: &LocalPartition, known: u64, bytes: u64) -> (Option<Duration>, u64) {
    let (news, revision) =
        local.group.machine().records(|map, now| (map.news("", Some(known), now), now));
    let pause = match news {
        None => None,
        Some(RecordEvent::All(_)) => pause_for(UNIT_PREFIX, bytes),
        Some(RecordEvent::Changed { puts, deletes, .. }) => {
            let keys = puts.iter().map(|record| &record.key).chain(&deletes);
            keys.filter_map(|key| pause_for(key, bytes)).min()
        }
    };
    (pause, revision)
}

/// How long after a copy of `bytes` the change of a record causes the next one, if it does.
fn pause_for(key: &str, bytes: u64) -> Option<Duration> {
    match key.split('/').next() {
        Some("owner") => None,
        Some("heartbeat" | "usage") => Some(Duration::MAX),
        Some("unit" | "silence" | "holder") => {
            Some(Duration::from_secs(bytes / EDITS_BYTES_PER_SECOND))
        }
        _ => Some(ALERTS_PAUSE.max(Duration::from_secs(bytes / ALERTS_BYTES_PER_SECOND))),
    }
}

/// The enabled features and the replication factor, as [`PreparedRestore::features`] has them.
fn features(archiver: &Archiver) -> Vec<String> {
    archiver.node.meta.group.machine().with_table(|table| {
        // A factor of 1 is also that of a single node, which may be restored as a cluster.
        let replication = (table.replication > 1)
            .then(|| format!("{}{}", PreparedRestore::REPLICATION, table.replication));
        table.enabled.iter().map(|it| it.name().to_owned()).chain(replication).collect()
    })
}
