//! Copies the records of partition 0 and the enabled features soon after they change.

use std::sync::Weak;
use std::time::Duration;

use archive::copies::{ClusterState, SECRET_PREFIX, lineage};
use model::records::{OWNER_PREFIX, Record, RecordEvent, UNIT_PREFIX};
use model::{Failure, PartitionId};
use tokio::time::Instant;

use super::status::{Secrets, Subject};
use super::{Copier, Schedule, next_check};
use crate::data_path::hand_over::LeaderView;
use crate::data_path::partitions::LocalPartition;
use crate::role::Ingester;

/// The partition that has the records.
pub(super) const HOME: PartitionId = PartitionId(0);

/// The least time between two copies if only alerts and notifications change, which they may do all the time.
const ALERTS_PAUSE: Duration = Duration::from_secs(5);
/// A large state is copied less often, to stay below this rate.
const ALERTS_BYTES_PER_SECOND: u64 = 256 << 10;
/// The same while rules, silences or configurations change.
const EDITS_BYTES_PER_SECOND: u64 = 8 << 20;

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
    pub(super) async fn follow_state(&self, node: &Weak<Ingester>, interval: Duration) {
        let (mut last, mut schedule) = (None::<CopiedState>, Schedule::at(Instant::now()));
        while let Some(ingester) = next_check(node).await {
            let Some(local) = ingester.host().partitions().get(HOME) else { continue };
            let Some(view) = LeaderView::of(&ingester, &local) else { continue };
            last.take_if(|last| last.view != view || last.features != features(&ingester));
            if let Some(last) = &mut last {
                last.note_changes(&local, interval);
                if last.pause.is_none() {
                    self.status
                        .set_copied(Subject::State, ingester.host().context().clock.now_ms());
                }
                if last.pause.is_none_or(|pause| last.at.elapsed() < pause) {
                    continue;
                }
            }
            if !schedule.is_due(Instant::now()) {
                continue;
            }
            let copied = self.copy_state(&ingester, &local).await;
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
        ingester: &Ingester,
        local: &LocalPartition,
    ) -> Result<Option<CopiedState>, Failure> {
        let Some(view) = LeaderView::of(ingester, local) else { return Ok(None) };
        let version = self.copies.next_state(lineage(view.log.generation)).await?;
        let (at, taken_ms) = (Instant::now(), ingester.host().context().clock.now_ms());
        if local.group.ensure_linearizable().await.is_err() {
            return Ok(None);
        }
        let (mut records, revision): (Vec<Record>, u64) =
            local.group.machine().records(|map, revision| (map.below("").collect(), revision));
        records.retain(|record| !record.key.starts_with(OWNER_PREFIX));
        let key = ingester.host().copies.secrets_key.clone();
        let secrets = match (records.iter().any(|it| it.key.starts_with(SECRET_PREFIX)), &key) {
            (false, _) => Secrets::None,
            (true, Some(_)) => Secrets::Encrypted,
            (true, None) => Secrets::LeftOut,
        };
        let records = records.into_iter().map(|it| (it.key.to_string(), it.value)).collect();
        let features = features(ingester);
        let state = ClusterState { records, features: features.clone(), taken_ms };
        let Some(bytes) = self.copies.write_state(version, state, key).await? else {
            return Ok(None);
        };
        self.status.add_bytes(bytes);
        self.status.set_secrets(secrets);
        self.status.set_copied(Subject::State, taken_ms);
        Ok(Some(CopiedState { view, at, bytes, features, revision, pause: None }))
    }
}

impl CopiedState {
    fn note_changes(&mut self, local: &LocalPartition, interval: Duration) {
        let (known, bytes) = (Some(self.revision), self.bytes);
        let (news, revision) =
            local.group.machine().records(|map, now| (map.news("", known, now), now));
        let pause = match news {
            None => None,
            Some(RecordEvent::All(_)) => pause_for(UNIT_PREFIX, bytes),
            Some(RecordEvent::Changed { puts, deletes, .. }) => {
                let keys = puts.iter().map(|record| &record.key).chain(&deletes);
                keys.filter_map(|key| pause_for(key, bytes)).min()
            }
        };
        self.revision = revision;
        self.pause = self.pause.into_iter().chain(pause).min().map(|pause| pause.min(interval));
    }
}

/// How long after a copy of `bytes` the change of a record causes the next one, if it does.
fn pause_for(key: &str, bytes: u64) -> Option<Duration> {
    match key.split('/').next() {
        Some("owner") => None,
        Some("heartbeat" | "usage") => Some(Duration::MAX),
        Some("unit" | "silence") => Some(Duration::from_secs(bytes / EDITS_BYTES_PER_SECOND)),
        _ => Some(ALERTS_PAUSE.max(Duration::from_secs(bytes / ALERTS_BYTES_PER_SECOND))),
    }
}

fn features(ingester: &Ingester) -> Vec<String> {
    let meta = ingester.meta().group.machine();
    meta.with_table(|table| table.enabled.iter().map(|it| it.name().to_owned()).collect())
}
