//! When queriers may store usage in the records. It needs no `varve cluster enable`, and never prevents a return to a
//! version that the cluster has run.

use std::collections::HashSet;

use consensus::Group;
use head::Head;
use model::records::{RecordEvent, RecordMap, RecordSet, RecordWrite, USAGE_PREFIX};
use model::{Failure, FailureKind};

use crate::level;
use crate::meta::scrapers::ClusterFeature;
use crate::status::NodeStatus;
use crate::status::levels::demand;

/// The share of usage in the cluster's records, so that it cannot displace alerts.
const BYTES_MAX: usize = 64 << 20;
const RECORDS_MAX: usize = 20_000;

/// Always has room, because it reports what did not fit. Queriers write it first.
const STATE_KEY: &str = "usage/state/00";

/// Checks that the cluster can store a `write` of usage.
pub(super) async fn admit(
    write: &RecordWrite,
    status: &NodeStatus,
    group: &Group<Head>,
) -> Result<(), Failure> {
    if group.machine().records(|records, _| records.get(STATE_KEY).is_none()) {
        begin(status).await?;
    }
    group.machine().records(|records, _| check_room(records, write))
}

/// Removes usage from an event. Rulers follow all records, and do not need these.
pub(super) fn omit(mut event: RecordEvent) -> RecordEvent {
    let (RecordEvent::All(RecordSet { records, .. }) | RecordEvent::Changed { puts: records, .. }) =
        &mut event;
    records.retain(|record| !record.key.starts_with(USAGE_PREFIX));
    event
}

/// Prepares the first write. Recording begins once all nodes record, or reports would miss the queries of older ones.
async fn begin(status: &NodeStatus) -> Result<(), Failure> {
    let demanded = demand(&status.overview().await, level::USAGE);
    demanded.map_err(|failure| unavailable(failure.to_string()))?;
    let meta = &status.meta.group;
    let (_, is_founded_with_records) = meta.machine().has_feature(ClusterFeature::Rules);
    if !is_founded_with_records && meta.machine().with_table(|table| table.level) < level::RECORDS {
        let text = "storing it would prevent a downgrade to 0.1.0; it begins with block compaction, or after \
                    `varve cluster enable rules`";
        return Err(unavailable(text.to_owned()));
    }
    status.begin_level(level::RECORDS).await.map_err(|error| unavailable(error.to_string()))
}

/// Rejects a write after which usage would exceed its share.
fn check_room(records: &RecordMap, write: &RecordWrite) -> Result<(), Failure> {
    if write.puts.iter().all(|(key, _)| key == STATE_KEY) {
        return Ok(());
    }
    let replaced: HashSet<&str> = write.changed_keys().chain([STATE_KEY]).collect();
    let kept = records.below(USAGE_PREFIX).filter(|it| !replaced.contains(&*it.key));
    let added = write.puts.iter().map(|(key, value)| key.len() + value.len());
    let sizes = kept.map(|it| it.key.len() + it.value.len()).chain(added);
    let (count, bytes) =
        sizes.fold((0_usize, 0_usize), |(count, bytes), size| (count + 1, bytes + size));
    if count <= RECORDS_MAX && bytes <= BYTES_MAX {
        return Ok(());
    }
    let text =
        format!("the usage of all tenants would exceed {RECORDS_MAX} records or {BYTES_MAX} bytes");
    Err(Failure::new(FailureKind::Execution, "err-varve-record-limit", text))
}

fn unavailable(text: String) -> Failure {
    Failure::new(FailureKind::Unavailable, "err-varve-usage-unavailable", text)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn usage_at_its_limit_can_change_but_not_grow() {
        let value = Bytes::from(vec![0; BYTES_MAX / 4]);
        let put = |key: &str| RecordWrite {
            puts: vec![(key.to_owned(), value.clone())],
            ..RecordWrite::default()
        };
        let mut records = RecordMap::default();
        for (revision, key) in (1..).zip(["alert/a", "usage/a", "usage/b", "usage/c"]) {
            records.apply(revision, put(key)).unwrap();
        }
        let fits =
            ["usage/c", "usage/d", STATE_KEY].map(|key| check_room(&records, &put(key)).is_ok());
        assert_eq!(fits, [true, false, true]);
    }
}
