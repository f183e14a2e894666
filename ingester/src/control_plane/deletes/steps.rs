//! Which step a delete takes next, and on what evidence.
//!
//! | step | evidence, besides that all partitions and the archive have the current list |
//! |---|---|
//! | purge | the grace period is over, and an undo was possible for an hour, or for all of a shorter period |
//! | partitions purged | every partition reports it, and no split is in progress |
//! | end | a compactor has recorded that the tables are clean, and the archive is neither moving nor being restored |
//! | erase | the same for all other objects, and every node reports it of its own files |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use async_trait::async_trait;
use model::deletes::{ArchivePurge, Delete, DeleteChange, DeleteList, DeleteState, PurgeCounts};
use model::{Failure, TimestampMs};
use parking_lot::Mutex;
use proto::meta::PartitionDeletes;
use tracing::{info, warn};

use super::unavailable;
use super::undo_window::{UndoWindows, has_begun};
use crate::level;
use crate::meta::MetaCommand;
use crate::meta::table::Table;

/// Everything outside the driver's memory. Without an archive, the last three methods report success.
#[async_trait]
pub(super) trait DeleteCluster: Sync {
    fn table(&self) -> Table;
    fn now_ms(&self) -> TimestampMs;
    /// Whether a quorum of the meta group confirms this leader.
    async fn has_quorum(&self) -> bool;
    /// Returns whether the command has changed the table.
    async fn propose(&self, command: MetaCommand) -> Result<bool, Failure>;
    /// Asks the leaders of the partitions. Those that do not respond are missing.
    async fn survey(&self, table: &Table) -> Survey;
    /// Each node, with the version of the list up to which ended deletes have left its files; `None` without a response.
    async fn erased_versions(&self, table: &Table) -> Vec<(u64, Option<u64>)>;
    /// Publishes the table's list, and returns the archive's, which may be newer.
    async fn publish(&self, table: &Table) -> Result<Arc<DeleteList>, Failure>;
    /// Also removes the query usage of a deleted tenant, so that the delete does not end without that.
    async fn purged_tables(&self, table: &Table, id: u64) -> Result<Option<ArchivePurge>, Failure>;
    /// Requests the erasure, and returns whether it is complete.
    async fn erase(&self, table: &Table, id: u64) -> Result<bool, Failure>;
}

/// What partitions have applied.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) partitions: BTreeMap<u32, PartitionDeletes>,
    /// Their newest list if it is newer than the table's.
    pub(super) newer: Arc<DeleteList>,
}

/// What this process has verified.
#[derive(Debug, Default)]
pub(super) struct Driver {
    /// The newest version that all partitions and the archive had.
    confirmed: AtomicU64,
    /// Whether no copy was newer than the table's list. A table goes back only while its process is stopped.
    is_current: AtomicBool,
    undo_windows: Mutex<UndoWindows>,
}

/// The partitions that serve reads. One that is still being copied gets the list with the copy: its parent reports nothing
/// between the start and the end of the split ([`super::rpc::progress`]).
pub(super) fn serving(table: &Table) -> impl Iterator<Item = u32> {
    table.partitions.iter().filter(|it| table.copied_by(it.id).is_none()).map(|it| it.id.0)
}

impl Driver {
    pub(super) fn confirmed(&self) -> u64 {
        self.confirmed.load(Ordering::Relaxed)
    }

    pub(super) fn has_work(&self, list: &DeleteList, now_ms: TimestampMs) -> bool {
        self.confirmed() < list.version
            || list.deletes.iter().any(|it| is_due(it, now_ms) || has_begun(it, now_ms))
    }

    /// Checks that all partitions and the archive have the list of `table`. Adopts a newer one.
    pub(super) async fn confirm(
        &self,
        cluster: &impl DeleteCluster,
        table: &Table,
    ) -> Result<Survey, Failure> {
        let version = table.deletes.version;
        let (stored, survey) = futures::join!(cluster.publish(table), cluster.survey(table));
        let copies = stored.iter().chain([&survey.newer]);
        let newer = copies.filter(|it| it.version > version).max_by_key(|it| it.version).cloned();
        if let Some(list) = newer {
            let list = match with_holds(table, &survey, &list, cluster.now_ms())? {
                // This is a new version, which the archive must not have yet.
                Some(held) => stored.map(|_| Arc::new(held))?,
                None => list,
            };
            let to = list.version;
            commit(cluster, table, list).await?;
            warn!(
                from = version,
                to, "adopted a newer list of deletes from a partition or the archive"
            );
            return Err(changed());
        }
        stored?;
        // Before that level, other nodes may not know the call, and only this node's partitions were asked.
        if table.level >= level::DELETES {
            let is_behind =
                |id: &u32| survey.partitions.get(id).is_none_or(|it| it.version < version);
            if let Some(id) = serving(table).find(is_behind) {
                return Err(unconfirmed(id));
            }
            // A parent reports again once its split has changed the routes, which a deposed leader may not have seen.
            let is_copying = table.partitions.iter().any(|it| table.copied_by(it.id).is_some());
            if is_copying && !cluster.has_quorum().await {
                return Err(changed());
            }
            let now = cluster.table();
            if (now.route_epoch, now.archive.version) != (table.route_epoch, table.archive.version)
            {
                return Err(changed());
            }
            self.is_current.store(true, Ordering::Relaxed);
        }
        self.confirmed.fetch_max(version, Ordering::Relaxed);
        Ok(survey)
    }

    /// Commits `changes` to the list of `table`. Returns the new list, and the ids of their deletes.
    pub(super) async fn change(
        &self,
        cluster: &impl DeleteCluster,
        table: &Table,
        changes: &[DeleteChange],
    ) -> Result<(Arc<DeleteList>, Vec<u64>), Failure> {
        // Changing an outdated list would give two lists the same version.
        if !self.is_current.load(Ordering::Relaxed) {
            self.confirm(cluster, table).await?;
        }
        let (mut list, mut ids) = (DeleteList::clone(&table.deletes), Vec::new());
        for change in changes {
            ids.push(list.apply(change, cluster.now_ms())?);
        }
        let list = Arc::new(list);
        if list.version > table.deletes.version {
            commit(cluster, table, Arc::clone(&list)).await?;
            for delete in ids.iter().filter_map(|id| list.get(*id)) {
                info!(delete = delete.id, tenant = %delete.tenant, state = delete.state.name(), "delete has advanced");
            }
        }
        Ok((list, ids))
    }

    /// Takes one step of each delete that can. Returns what the others wait for.
    pub(super) async fn pass(
        &self,
        cluster: &impl DeleteCluster,
    ) -> Result<BTreeMap<u64, String>, Failure> {
        let table = cluster.table();
        let survey = self.confirm(cluster, &table).await;
        let now_ms = cluster.now_ms();
        let has_window = table.deletes.deletes.iter().any(|it| has_begun(it, now_ms));
        if has_window && survey.is_ok() && cluster.has_quorum().await {
            self.undo_windows.lock().advance(&table.deletes, now_ms);
        } else {
            self.undo_windows.lock().interrupt();
        }
        let survey = survey?;
        let (mut changes, mut waiting_for) = (Vec::new(), BTreeMap::new());
        for delete in &table.deletes.deletes {
            if is_due(delete, now_ms) {
                let step = if delete.state == DeleteState::Hidden {
                    self.automatic_purge(delete)
                } else {
                    next_step(cluster, &table, &survey, delete).await
                };
                match step {
                    Ok(change) => changes.push(change),
                    Err(reason) => drop(waiting_for.insert(delete.id, reason.to_string())),
                }
            }
        }
        if !changes.is_empty() {
            self.change(cluster, &table, &changes).await?;
        }
        Ok(waiting_for)
    }

    fn automatic_purge(&self, delete: &Delete) -> Result<DeleteChange, Failure> {
        let remaining_ms = self.undo_windows.lock().remaining_ms(delete);
        if remaining_ms <= 0 {
            return Ok(DeleteChange::Purge(delete.id));
        }
        Err(unavailable(format!(
            "the grace period continues for {}s, because an undo may have been unavailable; `varve delete purge` \
             ends it now",
            remaining_ms.unsigned_abs().div_ceil(1_000)
        )))
    }
}

/// What to adopt in place of `newer` if partitions may have accepted samples that it deletes.
fn with_holds(
    table: &Table,
    survey: &Survey,
    newer: &DeleteList,
    now_ms: TimestampMs,
) -> Result<Option<DeleteList>, Failure> {
    let version_of = |id: u32| survey.partitions.get(&id).map(|it| it.version);
    if serving(table).all(|id| version_of(id) >= Some(newer.version)) {
        return Ok(None);
    }
    let held = newer.holding_after(table.deletes.last_id, now_ms);
    match serving(table).find(|id| version_of(*id).is_none()) {
        // It may have an even newer list.
        Some(id) if held.is_some() && table.level >= level::DELETES => Err(unconfirmed(id)),
        _ => Ok(held),
    }
}

fn unconfirmed(partition: u32) -> Failure {
    unavailable(format!(
        "partition {partition} has not confirmed the list of deletes; check `varve cluster status`"
    ))
}

const fn is_due(delete: &Delete, now_ms: TimestampMs) -> bool {
    match delete.state {
        DeleteState::Hidden => now_ms >= delete.purge_at_ms,
        state => !state.is_final(),
    }
}

/// The next step of a delete whose purge has begun.
async fn next_step(
    cluster: &impl DeleteCluster,
    table: &Table,
    survey: &Survey,
    delete: &Delete,
) -> Result<DeleteChange, Failure> {
    let id = delete.id;
    if table.archive.moves_to.is_some() || table.archive.is_restoring {
        return Err(unavailable("the archive is being moved or restored"));
    }
    // Checked before the later steps too: a recovered partition may have the samples again.
    let counts = purged_heads(table, survey, id)?;
    if delete.heads_clean_version.is_none() {
        Ok(DeleteChange::HeadsPurged(id, counts))
    } else if delete.awaits_tables() {
        let ended = cluster.purged_tables(table, id).await?.map(|it| DeleteChange::End(id, it));
        ended.ok_or_else(|| unavailable("a compactor has yet to purge the archive's tables"))
    } else if cluster.erase(table, id).await? {
        let nodes = cluster.erased_versions(table).await;
        match nodes.iter().find(|(_, erased)| *erased < delete.ended_version) {
            None => Ok(DeleteChange::Erase(id)),
            Some((node, erased)) => Err(not_erased(table, *node, erased.is_some())),
        }
    } else {
        Err(unavailable("a compactor erases replaced files after --storage.delete.erase-delay"))
    }
}

/// Why the erasure waits for a node.
fn not_erased(table: &Table, id: u64, responds: bool) -> Failure {
    let address = table.node(id).map(|node| format!(" at {}", node.address)).unwrap_or_default();
    let reason = if responds {
        "has yet to erase the samples from its disk".to_owned()
    } else {
        format!(
            "does not respond, and may still have the samples; start it, or run `varve cluster remove {id}`"
        )
    };
    unavailable(format!("node {id}{address} {reason}"))
}

fn purged_heads(table: &Table, survey: &Survey, id: u64) -> Result<PurgeCounts, Failure> {
    if table.splits.values().any(|split| split.origin.is_some()) {
        return Err(unavailable("a partition is being split"));
    }
    serving(table).try_fold(PurgeCounts::default(), |sum, partition| {
        let report = survey.partitions.get(&partition);
        match report.and_then(|report| report.purged.iter().find(|it| it.id == id)) {
            Some(it) => Ok(sum.plus(PurgeCounts { series: it.series, samples: it.samples })),
            None => Err(unavailable(format!("partition {partition} is purging"))),
        }
    })
}

async fn commit(
    cluster: &impl DeleteCluster,
    table: &Table,
    list: Arc<DeleteList>,
) -> Result<(), Failure> {
    let command = MetaCommand::SetDeletes { basis: table.delete_basis(), list };
    if cluster.propose(command).await? { Ok(()) } else { Err(changed()) }
}

fn changed() -> Failure {
    unavailable("the cluster was changed concurrently")
}
