//! What an ingester tells about itself over HTTP. Samples come in through the gateway.

mod cluster;

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::routing::{get, post};
use chassis::Routes;
use chassis::access::Right;
use chassis::routes::AdminScope;
use cluster_archive::ArchiveNode;
use consensus::Storage;
use model::storage::Column;
use model::{Day, TimestampMs};
use serde::Serialize;

use crate::archiving::hand_over::status::HandOverStatus;
use crate::partitions::{ArchiveProgress, LocalPartitions};
use crate::status::NodeStatus;

/// What the routes use.
#[derive(Debug, Clone)]
pub(crate) struct Api {
    pub(crate) partitions: LocalPartitions,
    pub(crate) status: NodeStatus,
    pub(crate) storage: Storage,
    pub(crate) hand_over: HandOverStatus,
    pub(crate) archive: Arc<ArchiveNode>,
}

/// `GET /api/v1/status/ingester`.
#[derive(Debug, Serialize)]
struct Status {
    stored_chunk_bytes: u64,
    /// Why the node hears of no changes of the cluster, if so.
    meta_group_failure: Option<String>,
    /// The end of the newest day that the archive has.
    #[serde(skip_serializing_if = "Option::is_none")]
    archived_ms: Option<TimestampMs>,
    /// Why no samples leave for the archive, if they should.
    #[serde(skip_serializing_if = "Option::is_none")]
    archive_failure: Option<String>,
    partitions: Vec<PartitionStatus>,
}

#[derive(Debug, Serialize)]
struct PartitionStatus {
    partition: u32,
    replica: u64,
    leads: bool,
    applied_index: Option<u64>,
    series: u64,
    samples: u64,
    sealed_bytes: u64,
    #[serde(flatten)]
    archive: ArchiveProgress,
}

/// The ingester's own routes.
pub(crate) fn router(api: Api) -> Routes {
    Routes::new()
        .route("/api/v1/status/ingester", Right::Cluster, get(status))
        .route("/api/v1/status/cluster", Right::Cluster, get(cluster::overview))
        .route("/api/v1/cluster/compare", Right::Admin, post(cluster::compare))
        .route("/api/v1/cluster/{order}", Right::Admin, post(cluster::order))
        .route("/api/v1/cluster/move-archive", AdminScope::AllData, post(cluster::move_archive))
        .route(
            "/api/v1/cluster/release-archive",
            AdminScope::AllData,
            post(cluster::release_archive),
        )
        .with_state(api)
}

async fn status(
    State(Api { partitions, status, storage, hand_over, .. }): State<Api>,
) -> Json<Status> {
    let partitions = partitions.all().into_iter().map(|local| {
        let stats = local.group.machine().stats();
        PartitionStatus {
            partition: local.id.0,
            replica: local.group.id().replica,
            leads: local.group.leads(),
            applied_index: local.group.applied_index(),
            series: stats.series,
            samples: stats.samples,
            sealed_bytes: stats.sealed_bytes,
            archive: ArchiveProgress::of(&local),
        }
    });
    let archived = hand_over.archived();
    Json(Status {
        stored_chunk_bytes: storage.state().size_bytes(Column::Chunks),
        meta_group_failure: status.meta.group.failure(),
        archived_ms: (archived > Day::NONE).then(|| archived.end_ms()),
        archive_failure: hand_over.failure(),
        partitions: partitions.collect(),
    })
}

#[cfg(test)]
mod tests;
