//! Starts a split, manual or automatic: chooses where the partition is cut, and the nodes of its new part.

use chassis::telemetry::list;
use model::{Cut, Failure, FailureKind, Key, PartitionId};
use tracing::info;

use crate::meta::placement::splitting::SplitReason;
use crate::meta::placement::survey::Survey;
use crate::meta::table::Table;
use crate::meta::{MetaCommand, MetaReply};
use crate::status::NodeStatus;

/// Proposes the split of partition `id`. It goes to the `fallback` nodes if the `survey` has no others.
///
/// # Errors
/// When the partition's leader does not respond, or the meta group has none.
pub(crate) async fn start(
    status: &NodeStatus,
    survey: &Survey<'_>,
    id: PartitionId,
    reason: SplitReason,
    fallback: Option<Vec<u64>>,
) -> Result<MetaReply, Failure> {
    let chosen = survey.table.partition(id).and_then(|partition| survey.nodes_for(partition));
    let Some(nodes) = chosen.or(fallback) else { return Ok(MetaReply::Unchanged) };
    let (cut, listed) = (cut(status, survey.table, id, reason).await?, list(&nodes));
    let (command, by) = match cut {
        Cut::Slots => (MetaCommand::Split { partition: id, nodes }, "slots"),
        Cut::Key(key) => (MetaCommand::SplitAtKey { partition: id, nodes, key }, "key"),
    };
    let reply = status.meta.propose(&command).await?;
    if reply == MetaReply::Changed {
        let usage = survey.usage.get(&id);
        info!(
            partition = id.0,
            reason = reason.name(),
            by,
            nodes = listed,
            load = survey.loads.get(&id).copied(),
            active_series = usage.map(|it| it.active_series),
            apply_millicores = usage.map(|it| it.apply_millicores),
            scan_millicores = usage.map(|it| it.scan_millicores),
            "starting a split"
        );
        status.split_metrics.count(reason);
    }
    Ok(reply)
}

/// A cut by slots permanently adds a partition to queries, so it is not a substitute for a missing response.
async fn cut(
    status: &NodeStatus,
    table: &Table,
    id: PartitionId,
    reason: SplitReason,
) -> Result<Cut, Failure> {
    if reason == SplitReason::Isolation {
        return Ok(Cut::Key(Key(1)));
    }
    // Only a cut by slots lets more threads scan one metric.
    let is_by_key = table.scales() && reason != SplitReason::Queries;
    let leader = table.partition(id).and_then(|partition| partition.replicas.first());
    let Some(node) = leader.filter(|_| is_by_key).map(|replica| replica.node) else {
        return Ok(Cut::Slots);
    };
    let median = status.median_key(id, node).await.ok_or_else(|| {
        let text =
            format!("node {node} did not report where to split partition {}; please retry", id.0);
        Failure::new(FailureKind::Unavailable, "err-varve-node-unreachable", text)
    })?;
    Ok(median.key.map(Key).map_or(Cut::Slots, Cut::Key))
}
