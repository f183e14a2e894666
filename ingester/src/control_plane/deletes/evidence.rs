//! How the driver reaches the meta group, the partitions and the archive.

use std::sync::Arc;
use std::time::Duration;

use archive::deletes::ArchiveDeletes;
use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use model::deletes::{ArchivePurge, DeleteList};
use model::{Failure, TimestampMs};
use proto::meta::DeleteProgressAnswer;

use super::steps::{DeleteCluster, Survey, serving};
use super::{DeleteControl, rpc, unavailable};
use crate::level::{self, NotRaised};
use crate::meta::table::Table;
use crate::meta::{MetaCommand, MetaReply};

/// The time limit of one operation on the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(30);

#[async_trait]
impl DeleteCluster for DeleteControl {
    fn table(&self) -> Table {
        self.node.meta.group.machine().table()
    }

    /// The time of most nodes, so that one wrong clock does not end a grace period.
    fn now_ms(&self) -> TimestampMs {
        self.node.meta.clock.common_ms()
    }

    async fn has_quorum(&self) -> bool {
        self.node.meta.group.ensure_linearizable().await.is_ok()
    }

    async fn propose(&self, command: MetaCommand) -> Result<bool, Failure> {
        begin_level(self).await?;
        let reply = self.node.meta.group.execute(command.encode()).await;
        Ok(reply.map_err(|error| unavailable(error.to_string()))? == MetaReply::Changed)
    }

    async fn survey(&self, table: &Table) -> Survey {
        let (mut survey, version) = (Survey::default(), table.deletes.version);
        survey.add(rpc::progress(self, version));
        let call = |node| rpc::progress_of(&self.node.meta, node, version);
        let mut calls: FuturesUnordered<_> =
            other_nodes(self, table).into_iter().map(call).collect();
        // A node that is down leads nothing, and must not delay the result.
        while !survey.is_complete(table) {
            let Some(response) = calls.next().await else { break };
            survey.add(response.unwrap_or_default());
        }
        survey
    }

    async fn erased_versions(&self, table: &Table) -> Vec<(u64, Option<u64>)> {
        let calls = other_nodes(self, table).into_iter().map(|node| async move {
            let response = rpc::progress_of(&self.node.meta, node, table.deletes.version).await;
            (node, response.map(|it| it.erased_version))
        });
        let mut versions = futures::future::join_all(calls).await;
        versions.push((self.node.id, Some(self.node.erased_deletes_version())));
        versions
    }

    async fn publish(&self, table: &Table) -> Result<Arc<DeleteList>, Failure> {
        let Some(archive) = archive_of(self, table)? else { return Ok(Arc::default()) };
        let stored = limited(archive.newest()).await?;
        if stored.version < table.deletes.version {
            limited(archive.publish(&table.deletes)).await?;
        }
        Ok(stored)
    }

    async fn purged_tables(&self, table: &Table, id: u64) -> Result<Option<ArchivePurge>, Failure> {
        if let Some(delete) = table.deletes.get(id) {
            let records = self.service.records_client();
            super::usage::purge(&records, delete).await?;
        }
        let Some(archive) = archive_of(self, table)? else {
            return Ok(Some(ArchivePurge::default()));
        };
        let report = limited(archive.purged(id)).await?;
        Ok(report.map(|it| ArchivePurge { samples: it.samples, files: it.file_count }))
    }

    async fn erase(&self, table: &Table, id: u64) -> Result<bool, Failure> {
        let Some(archive) = archive_of(self, table)? else { return Ok(true) };
        limited(archive.erase(id, self.node.config.delete_erase_delay)).await
    }
}

impl Survey {
    fn is_complete(&self, table: &Table) -> bool {
        serving(table).all(|id| self.partitions.contains_key(&id))
    }

    fn add(&mut self, response: DeleteProgressAnswer) {
        if !response.newer_list.is_empty() {
            let Ok(list) = DeleteList::decode(&response.newer_list) else { return };
            if list.version > self.newer.version {
                self.newer = Arc::new(list);
            }
        }
        // Whatever a replica has applied is committed, so the report of a former leader is valid too.
        self.partitions.extend(response.partitions.into_iter().map(|it| (it.partition, it)));
    }
}

/// Empty before the feature level: older nodes do not know the call.
fn other_nodes(control: &DeleteControl, table: &Table) -> Vec<u64> {
    if table.level >= level::DELETES { table.other_nodes(control.node.id) } else { Vec::new() }
}

/// Publishes the list regardless of what this process has read from the archive before.
pub(super) async fn republish(control: &DeleteControl) -> Result<(), Failure> {
    let table = control.table();
    let Some(archive) = archive_of(control, &table)? else { return Ok(()) };
    limited(archive.publish(&table.deletes)).await
}

/// Raises the feature level, unless this node has already stored it.
pub(super) async fn begin_level(control: &DeleteControl) -> Result<(), Failure> {
    if control.node.meta.group.machine().stored_level() >= level::DELETES {
        return Ok(());
    }
    Box::pin(control.node.status.begin_level(level::DELETES)).await.map_err(|error| match error {
        NotRaised::Refused(failure) if !failure.is_retryable() => failure,
        error => unavailable(error.to_string()),
    })
}

/// The store at the table's location; `None` if the cluster has no archive.
fn archive_of(control: &DeleteControl, table: &Table) -> Result<Option<ArchiveDeletes>, Failure> {
    let open = control.archive.lock().clone();
    match (&table.archive.location, open) {
        (None, _) if !control.node.config.has_archive => Ok(None),
        (Some(location), Some((at, archive))) if *location == at => Ok(Some(archive)),
        _ if control.node.topology.current().lone_archive_node().is_some() => Err(unavailable(
            "archiving is paused, because the archive is in the directory of one of several nodes; move it to a \
             store that all nodes can reach: varve archive move URL",
        )),
        _ => Err(unavailable(format!(
            "node {} cannot write to the archive; its /api/v1/status/archive shows the reason",
            control.node.id
        ))),
    }
}

async fn limited<T>(
    operation: impl Future<Output = Result<T, Failure>> + Send,
) -> Result<T, Failure> {
    let result = tokio::time::timeout(ARCHIVE_TIMEOUT, operation).await;
    let result = result.map_err(|_| unavailable("the archive does not respond"))?;
    result.map_err(|failure| unavailable(failure.to_string()))
}
