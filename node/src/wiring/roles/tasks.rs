//! `GET /api/v1/status/tasks`: what takes a while, in the cluster and in this process.

use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use chassis::access::{Right, Scope};
use chassis::{Routes, status, tenant};
use cluster::overview::Task;
use compactor::{Compactor, MergeProgress};
use ingester::ShipmentProgress;
use model::Failure;
use model::calendar::rfc3339;
use serde::Serialize;

use super::ingesters::Ingesters;

/// One task; the fields of both kinds that have the same name mean the same.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
enum ShownTask {
    Cluster(Task),
    Process(ProcessTask),
}

/// Something that this process does.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct ProcessTask {
    task: String,
    unit: &'static str,
    done: u64,
    total: u64,
    left: u64,
    /// When it began.
    since: String,
}

/// The route. Of what is done for one tenant only those hear who may see that tenant.
pub(super) fn router(
    ingesters: Ingesters,
    compactor: Option<Compactor>,
    tenancy_enabled: bool,
) -> Routes {
    let show = async move |request: Request| -> Response {
        let scope = tenant::visible(&request, tenancy_enabled);
        drop(request);
        status::api(match scope {
            Ok(scope) => tasks(&ingesters, compactor.as_ref(), &scope).await,
            Err(failure) => Err(failure),
        })
    };
    Routes::new().route("/api/v1/status/tasks", Right::Cluster, get(show))
}

async fn tasks(
    ingesters: &Ingesters,
    compactor: Option<&Compactor>,
    scope: &Scope,
) -> Result<Vec<ShownTask>, Failure> {
    let cluster = ingesters.tasks().await?.into_iter().map(ShownTask::Cluster);
    let shipment = ingesters.own().and_then(|ingester| ingester.shipment());
    let shipment = shipment.as_ref().map(ProcessTask::of_shipment);
    let merge =
        compactor.and_then(Compactor::progress).filter(|merge| scope.contains(&merge.tenant));
    let merge = merge.as_ref().map(ProcessTask::of_merge);
    Ok(cluster.chain(shipment.into_iter().chain(merge).map(ShownTask::Process)).collect())
}

impl ProcessTask {
    fn of_shipment(shipment: &ShipmentProgress) -> Self {
        let ShipmentProgress { partition, day, done, total, since_ms } = *shipment;
        let task = format!("partition {} is uploading {day} to the archive", partition.0);
        Self::over_series(task, done, total, since_ms)
    }

    fn of_merge(merge: &MergeProgress) -> Self {
        let MergeProgress { merge: number, day, tenant, done, total, since_ms } = merge;
        let task = format!("compaction {number} is archiving {day} of tenant {tenant}");
        Self::over_series(task, *done, *total, *since_ms)
    }

    fn over_series(task: String, done: u64, total: u64, since_ms: i64) -> Self {
        let (left, since) = (total.saturating_sub(done), rfc3339(since_ms));
        Self { task, unit: "series", done, total, left, since }
    }
}

#[cfg(test)]
mod tests {
    use model::{Day, PartitionId, TenantId};

    use super::*;

    #[test]
    fn what_moves_to_the_archive_is_told_with_what_is_left_of_it() {
        let (day, done, total, since_ms) = (Day(20_614), 30, 100, 0);
        let tenant = TenantId::new("a").unwrap();
        let merge = MergeProgress { merge: 7, day, tenant, done, total, since_ms };
        let partition = PartitionId(3);
        let shipment = ShipmentProgress { partition, day, done, total, since_ms };
        for (task, text) in [
            (ProcessTask::of_merge(&merge), "compaction 7 is archiving 2026-06-10 of tenant a"),
            (
                ProcessTask::of_shipment(&shipment),
                "partition 3 is uploading 2026-06-10 to the archive",
            ),
        ] {
            let rest = r#""unit":"series","done":30,"total":100,"left":70,"since":"1970-01-01T00:00:00.000Z""#;
            let shown = serde_json::to_string(&ShownTask::Process(task)).unwrap();
            assert_eq!(shown, format!(r#"{{"task":"{text}",{rest}}}"#));
        }
    }
}
