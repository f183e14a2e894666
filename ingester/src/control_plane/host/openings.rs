//! Replicas that are being opened, each by a task of its own.
//!
//! What a replica has on disk may take a minute to read. The node looks after the others meanwhile.
//!
//! Invariant: of one partition, one replica is opened at a time, and nobody else opens it. Two that come from the
//! same files would both vote.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use consensus::{Group, GroupId};
use head::Head;
use model::PartitionId;
use tokio::sync::watch;

use crate::error::Error;

/// What came of it.
pub(super) type OpeningResult = Result<Arc<Group<Head>>, Error>;

/// All of them, by partition. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(super) struct Openings(watch::Sender<BTreeMap<PartitionId, Opening>>);

/// One of them.
#[derive(Debug)]
struct Opening {
    replica: u64,
    /// Nothing as long as it is under way.
    opened: Option<OpeningResult>,
}

impl Openings {
    /// Whether no replica is being opened.
    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// Whether a replica of the partition is being opened.
    pub(super) fn has(&self, partition: PartitionId) -> bool {
        self.0.borrow().contains_key(&partition)
    }

    /// Whether this replica is.
    pub(super) fn has_replica(&self, replica: u64) -> bool {
        self.0.borrow().values().any(|opening| opening.replica == replica)
    }

    /// Has `open` done beside everything else. The partition MUST have no other opening.
    pub(super) fn begin(
        &self,
        id: GroupId,
        open: impl Future<Output = OpeningResult> + Send + 'static,
        tasks: &Tasks,
    ) {
        let partition = PartitionId(id.partition);
        let opening = Opening { replica: id.replica, opened: None };
        self.0.send_modify(|openings| drop(openings.insert(partition, opening)));
        let openings = self.clone();
        tasks.spawn_until_stopping("open", async move {
            let opened = open.await;
            openings.0.send_modify(|openings| {
                if let Some(opening) = openings.get_mut(&partition) {
                    opening.opened = Some(opened);
                }
            });
        });
    }

    /// Waits until all have ended, but no longer than `timeout`.
    pub(super) async fn wait(&self, timeout: Duration) {
        let mut openings = self.0.subscribe();
        let has_ended = |opening: &Opening| opening.opened.is_some();
        let ended = openings.wait_for(|openings| openings.values().all(has_ended));
        tokio::time::timeout(timeout, ended).await.ok();
    }

    /// Takes out those that have ended.
    pub(super) fn take_ended(&self) -> Vec<(GroupId, OpeningResult)> {
        let mut ended = Vec::new();
        self.0.send_modify(|openings| {
            for (partition, opening) in std::mem::take(openings) {
                match opening.opened {
                    Some(opened) => {
                        let id = GroupId { partition: partition.0, replica: opening.replica };
                        ended.push((id, opened));
                    }
                    None => drop(openings.insert(partition, opening)),
                }
            }
        });
        ended
    }
}
