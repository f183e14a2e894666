//! The receipt of a delete as JSON.

use cluster::deletes::DeleteReceipts;
use model::deletes::Delete;
use model::labels::is_legacy_name;
use model::{Matcher, Tier};
use serde_json::{Map, Value, json};

use crate::engine::delete_preview::range_json;

/// What a purge does not reach.
const NOT_DELETED: [&str; 6] = [
    "samples that were forwarded by remote write",
    "results of recording rules, and alerts",
    "earlier backups and snapshots, sources of imports, and former locations of the archive",
    "object versions that the bucket keeps",
    "metric metadata (unless the tenant is deleted), and metric and label names in the logs of the archive's tables",
    "the selectors of this delete, in the cluster and in the archive",
];

pub(super) fn receipt(delete: &Delete, all: &DeleteReceipts) -> Value {
    let selectors: Vec<_> = delete.selectors.iter().map(Vec::as_slice).map(selector).collect();
    let tiers = Tier::ALL.into_iter().zip(delete.archive.samples);
    let tiers: Map<_, _> = tiers
        .map(|(tier, samples)| (tier.name().to_owned(), json!({ "samples": samples })))
        .collect();
    json!({
        "id": delete.id,
        "state": delete.state.name(),
        "tenant": delete.tenant.as_str(),
        "user": delete.user,
        "selectors": selectors,
        "wholeTenant": delete.is_whole_tenant(),
        "range": range_json(delete.range),
        "requestedRange": range_json(delete.requested_range),
        "requestedMs": delete.requested_ms,
        "purgeAtMs": delete.purge_at_ms,
        "changedMs": delete.changed_ms,
        "endedMs": delete.ended_ms,
        "waitingFor": all.waiting_for.get(&delete.id),
        "purged": {
            "ingesters": { "series": delete.heads.series, "samples": delete.heads.samples },
            "tiers": tiers,
            "files": delete.archive.files,
        },
        "notDeleted": NOT_DELETED,
    })
}

fn selector(matchers: &[Matcher]) -> String {
    let text = |it: &Matcher| match is_legacy_name(it.name()) {
        true => it.to_string(),
        false => format!("{:?}{}{:?}", it.name(), it.op().symbol(), it.value()),
    };
    format!("{{{}}}", matchers.iter().map(text).collect::<Vec<_>>().join(","))
}
