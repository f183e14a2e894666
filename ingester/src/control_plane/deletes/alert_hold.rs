//! Keeps alerts from resolving only because a delete has hidden the newest samples of their series.
//!
//! The record is written before the delete, and rulers read it after their query. So a result that lacks the samples always
//! finds the hold.

use std::sync::Weak;

use cluster::records::{RecordWrite, Records as _};
use model::Failure;
use model::deletes::Delete;

use super::unavailable;
use crate::control_plane::meta::scrapers::ClusterFeature;
use crate::role::Ingester;

/// Followed by `TENANT/UNTIL_MS`; see `docs/formats/alerting.md`.
const PREFIX: &str = "deleted/";
/// A delete that ends earlier than this before its request holds nothing.
const RECENT_MS: i64 = 10 * 60_000;
/// Several scrapes at the usual intervals, and the recording rules that follow them.
const HOLD_MS: i64 = 5 * 60_000;
/// Rules with a query offset need a hold after its end.
const KEPT_MS: i64 = 60 * 60_000;

/// Records the hold that `delete` needs, if any, and removes expired ones.
pub(super) async fn begin(ingester: &Ingester, delete: &Delete) -> Result<(), Failure> {
    let (meta, now_ms) = (ingester.meta(), delete.requested_ms);
    let (has_rules, _) = meta.group.machine().has_feature(ClusterFeature::Rules);
    if !has_rules || delete.range.end_ms < now_ms - RECENT_MS {
        return Ok(());
    }
    let failed =
        |reason: String| unavailable(format!("failed to hold the tenant's alerts: {reason}"));
    let shared = meta.deletes.ingester.get().and_then(Weak::upgrade);
    let records = shared.ok_or_else(|| unavailable("this node is starting"))?.records();
    let found = records.read(PREFIX).await.map_err(|error| failed(error.to_string()))?;
    let (own, until_ms) = (format!("{PREFIX}{}/", delete.tenant), now_ms + HOLD_MS);
    let mut write = RecordWrite::default();
    write.puts.push((format!("{own}{until_ms}"), "1".into()));
    for record in &found.records {
        let end_ms = record.key.rsplit('/').next().and_then(|ms| ms.parse::<i64>().ok());
        let needed_from_ms = if record.key.starts_with(&own) { until_ms } else { now_ms - KEPT_MS };
        if end_ms < Some(needed_from_ms) {
            write.deletes.push(String::from(&*record.key));
        }
    }
    records.write(write).await.map(drop).map_err(|error| failed(error.to_string()))
}
