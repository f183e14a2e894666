//! What the HTTP API of deletes requests from the leader of the meta group.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use model::deletes::Delete;
use model::{Failure, TenantId};

/// A request about the deletes of one tenant. Each can be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeleteAction {
    /// Returns all of them.
    List,
    /// Returns once the samples are hidden everywhere. The leader sets id and times.
    Add(Arc<Delete>),
    /// Returns once the samples are visible everywhere.
    Undo(u64),
    /// Starts the purge.
    Purge(u64),
    /// Starts the purge of all hidden deletes.
    PurgeAll,
}

/// The deletes that an action was about.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteReceipts {
    /// Sorted by id.
    pub deletes: Vec<Arc<Delete>>,
    /// By id: what the next step waits for.
    pub waiting_for: BTreeMap<u64, String>,
}

/// The cluster's list of deletes.
#[async_trait]
pub trait DeleteRegistry: Debug + Send + Sync {
    /// Performs `action`. Deletes of other tenants are neither returned nor changed.
    ///
    /// # Errors
    /// When the list rejects the change, or it cannot be confirmed in time.
    async fn perform(
        &self,
        tenant: &TenantId,
        action: DeleteAction,
    ) -> Result<DeleteReceipts, Failure>;
}
