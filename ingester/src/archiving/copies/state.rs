//! Copies the records of partition 0, the enabled features and the replication factor soon after they change.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use archive::copies::{ClusterState, SECRET_PREFIX, StateVersion, lineage};
use chassis::problems::ProblemKind;
use model::records::{OWNER_PREFIX, Record, RecordEvent, UNIT_PREFIX};
use model::{Failure, PartitionId};
use tokio::time::Instant;

use super::last_copy::CopyRole;
use super::status::{Secrets, Subject};
use super::{Copier, Schedule, next_check};
use crate::archiving::Archiver;
use crate::archiving::hand_over::LeaderView;
use crate::control_plane::restore::PreparedRestore;
use crate::partitions::LocalPartition;

/// The partition that has the records.
pub(super) const HOME: PartitionId = PartitionId(0);

/// The least time between two copies if only alerts and notifications change, which they may do all the time.
const ALERTS_PAUSE: Duration = Duration::from_secs(5);
/// A large state is copied less often, to stay below this rate.
const ALERTS_BYTES_PER_SECOND: u64 = 256 << 10;
/// The same while rules, silences or configurations change.
const EDITS_BYTES_PER_SECOND: u64 = 8 << 20;

/// The term and the revision at which a copy of the state was written.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogPosition {
    term: u64,
    revision: u64,
}

/// A copy of the state that is about to be written.
#[derive(Debug)]
struct StateCopy {
    role: CopyRole,
    view: LeaderView,
    version: StateVersion,
    taken_ms: i64,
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
            let local = archiver.node.partitions.get(HOME);
            let refusal = local.as_ref().and_then(|it| archiver.check_unread_secrets(it).err());
            problem.report(refusal.map(|failure| failure.message.into_owned()));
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

    /// Returns `None` if another node leads.
    pub(super) async fn copy_state(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
    ) -> Result<Option<CopiedState>, Failure> {
        let Some(view) = LeaderView::of(archiver, local) else { return Ok(None) };
        let version = self.copies.next_state(lineage(view.log.generation)).await?;
        let may_lack_edits = &archiver.copies.may_lack_edits;
        let is_suspect = may_lack_edits.load(Ordering::Relaxed);
        // The log may have lost entries while another node was the leader.
        let is_new_leader = self.written_state.lock().is_none_or(|it| it.term != view.term);
        if is_suspect || is_new_leader {
            // So that the first entry of this term is applied.
            if local.group.ensure_linearizable().await.is_err() {
                return Ok(None);
            }
            let stored = self.copies.state_before(&version).await?;
            // A second merge of a kept copy would undo later deletions.
            let needs_merge = |state: &ClusterState| {
                is_lost(archiver, local, state) && !archiver.has_merged(state)
            };
            if let Some(stored) = stored.filter(|it| is_suspect || needs_merge(&it.state)) {
                Box::pin(archiver.adopt_state(local, stored)).await?;
            }
            may_lack_edits.store(false, Ordering::Relaxed);
        }
        let Some(taken_ms) = CopyRole::Leader.complete_until_ms(archiver, local, None).await else {
            return Ok(None);
        };
        self.write_state(
            archiver,
            local,
            StateCopy { role: CopyRole::Leader, view, version, taken_ms },
        )
        .await
    }

    /// As [`Self::copy_state`], for a replica that has stopped. Returns whether the store has its state or a newer one.
    pub(super) async fn copy_last_state(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
        role: CopyRole,
    ) -> Result<bool, Failure> {
        let Some(view) = role.view(archiver, local) else { return Ok(false) };
        let version = self.copies.next_state(lineage(view.log.generation)).await?;
        let stored = self.copies.state_before(&version).await?.map(|it| it.state);
        let applied = local.group.machine().applied();
        let is_newer = |it: &ClusterState| {
            it.revision.is_none_or(|revision| revision >= applied) || is_lost(archiver, local, it)
        };
        if stored.as_ref().is_some_and(is_newer) {
            return Ok(true);
        }
        let taken_ms = role.complete_until_ms(archiver, local, stored.map(|it| it.taken_ms)).await;
        let Some(taken_ms) = taken_ms else { return Ok(false) };
        Ok(self
            .write_state(archiver, local, StateCopy { role, view, version, taken_ms })
            .await?
            .is_some())
    }

    /// Whether anything but heartbeats and usage has changed since this node has copied the state; `None` if it has not.
    pub(super) fn has_state_changed(&self, local: &LocalPartition) -> Option<bool> {
        let revision = (*self.written_state.lock())?.revision;
        Some(changes_since(local, revision, 0).0.is_some_and(|pause| pause < Duration::MAX))
    }

    async fn write_state(
        &self,
        archiver: &Archiver,
        local: &LocalPartition,
        StateCopy { role, view, version, taken_ms }: StateCopy,
    ) -> Result<Option<CopiedState>, Failure> {
        archiver.check_unread_secrets(local)?;
        let at = Instant::now();
        let (mut records, revision): (Vec<Record>, u64) =
            local.group.machine().records(|map, revision| (map.below("").collect(), revision));
        records.retain(|record| !record.key.starts_with(OWNER_PREFIX));
        let key = archiver.copies.secrets_key.clone();
        let secrets = match (records.iter().any(|it| it.key.starts_with(SECRET_PREFIX)), &key) {
            (false, _) => Secrets::None,
            (true, Some(_)) => Secrets::Encrypted,
            (true, None) => Secrets::LeftOut,
        };
        let records = records.into_iter().map(|it| (it.key.to_string(), it.value)).collect();
        let features = features(archiver);
        let replicas = archiver
            .node
            .meta
            .group
            .machine()
            .with_table(|table| table.partition(HOME).map(|it| it.replicas.len()));
        let state = ClusterState {
            records,
            features: features.clone(),
            taken_ms,
            revision: Some(revision),
            replicas,
        };
        let Some(bytes) = role.target(&self.copies).write_state(version, state, key).await? else {
            return Ok(None);
        };
        *self.written_state.lock() = Some(LogPosition { term: view.term, revision });
        *archiver.copies.unread_secrets.lock() = None;
        self.status.add_bytes(bytes);
        self.status.set_secrets(secrets);
        self.status.set_copied(Subject::State, taken_ms);
        Ok(Some(CopiedState { view, at, bytes, features, revision, pause: None }))
    }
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

/// Whether `stored` includes entries that the log of `local` has lost.
fn is_lost(archiver: &Archiver, local: &LocalPartition, stored: &ClusterState) -> bool {
    stored.revision.is_some_and(|entry| archiver.has_rewritten(local, entry, stored.taken_ms))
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
