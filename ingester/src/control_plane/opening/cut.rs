//! How a partition goes on whose log `varve recover` has cut.
//!
//! The entries that follow take the places of those that are gone. So whatever these have left behind goes before
//! the first of them, and the refs that they gave out are void: gateways send labels again.

use std::sync::Arc;

use consensus::GroupId;
use consensus::storage::log::{LogOp, Mark};
use head::delete_sealed_after;
use model::PartitionId;
use tracing::warn;

use super::{Opener, run_blocking};
use crate::error::Error;
use crate::meta::MetaCommand;
use crate::meta::access::MetaAccess;

impl Opener {
    /// Deletes the chunks that the lost entries have sealed. The replica MUST NOT run yet.
    ///
    /// # Errors
    /// When a store fails.
    pub(super) async fn delete_behind_cut(&self, id: GroupId) -> Result<(), Error> {
        let health = self.raft.inspect(id).await?;
        if health.damage.is_some() {
            // Whoever opens it says what is wrong.
            return Ok(());
        }
        let (state, last) = (Arc::clone(self.raft.storage().state()), health.last_index());
        let delete = move || Ok(delete_sealed_after(&*state, health.state_id, last)?);
        let chunks = run_blocking(delete).await?;
        warn!(
            partition = id.partition,
            chunks, "the log was truncated; deleting data stored by the lost entries"
        );
        Ok(())
    }

    /// Has gateways forget the refs that the lost entries gave out.
    ///
    /// # Errors
    /// When the meta group cannot be told.
    pub(super) async fn end_cut(&self, id: GroupId, meta: &MetaAccess) -> Result<(), Error> {
        let partition = PartitionId(id.partition);
        let raised = meta.execute(&MetaCommand::RaiseGeneration { partition }).await;
        raised.map_err(|error| Error::Failed(error.to_string()))?;
        let clear = vec![LogOp::Clear { group: id, mark: Mark::Cut }];
        self.raft.storage().write(clear).await?;
        warn!(
            partition = id.partition,
            "the log was truncated; previously issued series refs are invalid"
        );
        Ok(())
    }
}
