//! Keeps a copy of the state whose Alertmanager configurations the cluster has lost, and this node cannot decrypt.
//!
//! A new copy would replace their only version. So no copy of the state is written until the operator has had time to restart
//! the node with the secrets key. Samples are copied as usual.

use std::time::Duration;

use archive::copies::{ClusterState, SECRET_PREFIX};
use cluster::records::UNCONFIGURED_RECORD;
use model::Failure;
use model::records::RecordMap;
use tokio::time::Instant;

use super::copy_failure;
use crate::archiving::Archiver;
use crate::partitions::LocalPartition;

/// Limits the wait, because the key may be lost, and new rules and silences have no copy in the meantime.
const WAIT_HOURS: u64 = 6;

/// The encrypted records that a merge could not read.
#[derive(Debug, Clone)]
pub(super) struct UnreadSecrets {
    record_keys: Vec<String>,
    /// The time of the copy that has the records.
    taken_ms: i64,
    deadline: Instant,
}

impl UnreadSecrets {
    pub(super) fn new(record_keys: Vec<String>, taken_ms: i64) -> Self {
        Self { record_keys, taken_ms, deadline: Instant::now() + Duration::from_hours(WAIT_HOURS) }
    }

    /// The first tenant that still has no configuration in `records`; `None` after the deadline.
    fn waiting_tenant(&self, records: &RecordMap) -> Option<&str> {
        if Instant::now() >= self.deadline {
            return None;
        }
        let is_missing =
            |key: &&String| records.get(key).is_none_or(|it| it.value == UNCONFIGURED_RECORD);
        self.record_keys.iter().find(is_missing)?.strip_prefix(SECRET_PREFIX)
    }
}

impl Archiver {
    /// Whether this node has merged `stored`, or a newer copy, except for its secrets.
    pub(super) fn has_merged(&self, stored: &ClusterState) -> bool {
        self.copies.unread_secrets.lock().as_ref().is_some_and(|it| stored.taken_ms <= it.taken_ms)
    }

    /// Checks that a copy of the state of `local` may replace the stored one.
    ///
    /// # Errors
    /// While the stored one has [`UnreadSecrets`] that the cluster lacks.
    pub(super) fn check_unread_secrets(&self, local: &LocalPartition) -> Result<(), Failure> {
        let Some(unread) = self.copies.unread_secrets.lock().clone() else { return Ok(()) };
        let tenant = local.group.machine().records(|records, _| unread.waiting_tenant(records));
        let Some(tenant) = tenant else { return Ok(()) };
        Err(copy_failure(format!(
            "cannot decrypt the Alertmanager configuration of tenant {tenant} in the recovery copy; restart the nodes with \
             the original --archive.secrets-key-file, or upload the configuration again; until then, and for at most \
             {WAIT_HOURS} hours, that copy is kept, and rules and silences get no new one"
        )))
    }
}

#[cfg(test)]
mod tests {
    use model::records::Record;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wait_ends_with_a_configuration_or_at_the_deadline() {
        let key = "unit/notify/a";
        let unread = UnreadSecrets::new(vec![key.to_owned()], 0);
        let with = |value: &'static [u8]| {
            let mut records = RecordMap::default();
            records.restore(Record { key: key.into(), value: value.into(), revision: 1 });
            records
        };
        assert_eq!(unread.waiting_tenant(&RecordMap::default()), Some("a"));
        assert_eq!(unread.waiting_tenant(&with(UNCONFIGURED_RECORD)), Some("a"));
        assert_eq!(unread.waiting_tenant(&with(b"uploaded")), None);
        tokio::time::advance(Duration::from_hours(WAIT_HOURS)).await;
        assert_eq!(unread.waiting_tenant(&RecordMap::default()), None);
    }
}
