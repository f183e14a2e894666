//! A series as a storage gets it. What all of its samples have in common is made once, not for each of them.

use std::sync::Arc;

use model::{Labels, TenantId};

/// Whose series it is, with the labels that it is sent with. Clones are the same.
#[derive(Debug, Clone)]
pub struct SentSeries(Arc<Identity>);

#[derive(Debug)]
struct Identity {
    tenant: TenantId,
    labels: Labels,
    /// Chooses the shard.
    hash: u64,
}

impl SentSeries {
    pub(crate) fn new(tenant: &TenantId, labels: Labels) -> Self {
        let (tenant, hash) = (tenant.clone(), labels.prometheus_hash());
        Self(Arc::new(Identity { tenant, labels, hash }))
    }

    pub(crate) fn tenant(&self) -> &TenantId {
        &self.0.tenant
    }

    /// The hash of its labels.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.0.hash
    }

    /// The series' lane, out of as many as `max_shards`. Series of one lane share a shard, however many shards there are.
    pub(crate) fn lane(&self, lanes: usize) -> usize {
        usize::try_from(self.0.hash % lanes.max(1) as u64).unwrap_or_default()
    }
}

impl AsRef<Labels> for SentSeries {
    fn as_ref(&self) -> &Labels {
        &self.0.labels
    }
}
