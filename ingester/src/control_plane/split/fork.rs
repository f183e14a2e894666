//! How a partition begins that is made from another one: see [`head::split`].

use std::sync::Arc;

use consensus::storage::read_state_id;
use consensus::{Fork, Group, GroupId};
use head::Head;
use head::split::CurrentSplit;
use model::PartitionId;
use model::machine::Machine;

use crate::control_plane::opening::{Opener, run_blocking};
use crate::error::Error;

impl Opener {
    /// Opens the replica of a partition that still copies `origin`: as a listener there, or as the first of
    /// its own group if it has everything.
    ///
    /// # Errors
    /// When it is damaged.
    pub(crate) async fn open_copy(
        &self,
        id: GroupId,
        origin: PartitionId,
    ) -> Result<Arc<Group<Head>>, Error> {
        let learner = GroupId { partition: origin.0, ..id };
        let partition = PartitionId(id.partition);
        let storage = self.raft.storage();
        if let Some(state_id) = read_state_id(storage.log(), learner)? {
            let state = Arc::clone(storage.state());
            let restore = self.restore(partition);
            let head = run_blocking(move || restore(state_id, state)).await?;
            if head.has_all_of(learner) {
                return self.fork(Arc::new(head), learner).await;
            }
        }
        self.raft.open(learner, false, self.restore(partition)).await
    }

    /// Begins the group of the partition that `head` has become. Its replica was `learner` until now, does not
    /// run, and has a checkpoint of exactly this state.
    ///
    /// # Errors
    /// When a store fails, or the checkpoint is another one.
    pub(crate) async fn fork(
        &self,
        head: Arc<Head>,
        learner: GroupId,
    ) -> Result<Arc<Group<Head>>, Error> {
        let id = GroupId { partition: head.partition().0, ..learner };
        let Some(CurrentSplit { entry, split }) = head.ownership().split else {
            return Err(Error::Failed(format!("{learner} has not reached the start of {id}")));
        };
        let fork = Fork { from: learner, to: id, at: entry, members: split.replicas };
        Ok(self.raft.fork(&fork, head).await?)
    }
}
