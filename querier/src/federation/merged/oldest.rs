//! Caches each tenant's oldest sample, up to which `remote_read` endpoints are read.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use model::{TenantId, TimestampMs};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::storage::archive::ArchiveClient;

/// How long a result is used. Only retention and imports change it.
const LIFETIME: Duration = Duration::from_secs(60);

/// An unreachable archive delays queries that do not need it by this much, once in a [`LIFETIME`].
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

/// With more tenants, the cache is cleared.
const TENANTS_MAX: usize = 10_000;

/// The oldest samples. The inner lock lets concurrent queries share a search.
#[derive(Debug, Default)]
pub(super) struct OldestSamples(Mutex<HashMap<TenantId, Arc<tokio::sync::Mutex<Search>>>>);

#[derive(Debug, Default)]
struct Search {
    oldest_ms: Option<TimestampMs>,
    expires: Option<Instant>,
}

impl OldestSamples {
    /// `None` if the tenant has no sample, or no search has succeeded yet.
    pub(super) async fn get(
        &self,
        client: &ArchiveClient,
        tenant: &TenantId,
    ) -> Option<TimestampMs> {
        let search = {
            let mut tenants = self.0.lock();
            if tenants.len() > TENANTS_MAX {
                tenants.clear();
            }
            Arc::clone(tenants.entry(tenant.clone()).or_default())
        };
        let mut search = search.lock().await;
        if search.expires.is_some_and(|expires| Instant::now() < expires) {
            return search.oldest_ms;
        }
        let found =
            timeout(SEARCH_TIMEOUT, Box::pin(client.oldest_ms(tenant, search.oldest_ms))).await;
        let expires = Some(Instant::now() + LIFETIME);
        *search = match found {
            // This search is cheap, and the first sample may arrive at any moment.
            Ok(Ok(None)) => Search::default(),
            Ok(Ok(oldest_ms)) => Search { oldest_ms, expires },
            Ok(Err(_)) | Err(_) => Search { oldest_ms: search.oldest_ms, expires },
        };
        search.oldest_ms
    }
}
