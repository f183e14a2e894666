//! Removes the recorded query usage of a deleted tenant (`docs/internals/formats/usage.md`).

use cluster::records::{Condition, RecordWrite, Records};
use model::deletes::Delete;
use model::records::USAGE_PREFIX;
use model::{Failure, TimeRange};

use super::unavailable;

/// Does nothing unless `delete` covers all samples of its tenant. Can be repeated.
pub(super) async fn purge(records: &dyn Records, delete: &Delete) -> Result<(), Failure> {
    if !delete.is_whole_tenant() || delete.requested_range != TimeRange::ALL {
        return Ok(());
    }
    let found = records.read(&format!("{USAGE_PREFIX}tenant/{}/", delete.tenant)).await?.records;
    let Some(first) = found.first() else { return Ok(()) };
    let write = RecordWrite {
        // A document that has grown meanwhile would be left without its beginning.
        conditions: vec![Condition { key: first.key.to_string(), revision: first.revision }],
        deletes: found.iter().map(|record| record.key.to_string()).collect(),
        ..RecordWrite::default()
    };
    let written = records.write(write).await.map(drop);
    written
        .map_err(|error| unavailable(format!("failed to remove the tenant's query usage: {error}")))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use cluster::records::MemoryRecords;
    use model::{Matcher, TenantId};

    use super::*;

    #[tokio::test]
    async fn only_the_delete_of_a_whole_tenant_removes_its_usage() {
        let records = MemoryRecords::default();
        let puts =
            ["a/00", "a/01", "ab/00"].map(|key| (format!("usage/tenant/{key}"), Bytes::new()));
        records.write(RecordWrite { puts: puts.to_vec(), ..RecordWrite::default() }).await.unwrap();
        for (selector, range, left) in [
            (vec![Matcher::equal("job", "x")], TimeRange::ALL, 3),
            (vec![], TimeRange::new(0, 1), 3),
            (vec![], TimeRange::ALL, 1),
        ] {
            let delete = Delete::new(TenantId::new("a").unwrap(), vec![selector], range);
            purge(&records, &delete).await.unwrap();
            assert_eq!(records.read(USAGE_PREFIX).await.unwrap().records.len(), left);
        }
    }
}
