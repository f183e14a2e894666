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
    /// Calls off the unconfirmed splits of a node with a cut log. A copy may have entries that its origin has lost, and would
    /// miss the writes that take their places. No replica of a partition may run yet.
    ///
    /// # Errors
    /// When a store fails, or the meta group has stopped.
    pub(super) async fn call_off_cut_splits(&self, meta: &MetaAccess) -> Result<(), Error> {
        let (table, log) = (meta.group.machine().table(), self.raft.storage().log());
        let origins: Vec<PartitionId> =
            table.splits.keys().filter_map(|id| table.copied_by(*id)).collect();
        if origins.is_empty() || !meta.group.may_read() {
            return Ok(());
        }
        let mut is_cut = false;
        for group in log.groups()? {
            is_cut |= log.mark(group, Mark::Cut)?.is_some();
        }
        if !is_cut {
            return Ok(());
        }
        for partition in origins {
            warn!(partition = partition.0, "a log was truncated; canceling a split");
            let command = MetaCommand::Split { partition, nodes: Vec::new() };
            meta.group.execute(command.encode()).await?;
        }
        Ok(())
    }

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
