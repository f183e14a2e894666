//! What replicas that run say of themselves, and how it may change.
//!
//! | | |
//! |---|---|
//! | in order | what is purged is in a checkpoint, what is in one was applied, what was applied is committed |
//! | never back | neither the vote nor the commit index of a replica, as long as it runs |

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use consensus::{Group, GroupId, ReplicaStatus};
use model::machine::Machine;

/// A replica at one moment.
#[derive(Debug, Clone)]
pub(super) struct Running {
    pub(super) id: GroupId,
    pub(super) now: ReplicaStatus,
    /// The same until it is closed. When it is opened again, it begins with what is on disk.
    life: Weak<dyn Any + Send + Sync>,
}

/// Every replica as it was seen last.
#[derive(Debug, Default)]
pub(super) struct Watch(BTreeMap<GroupId, Running>);

impl Running {
    /// What the replica of `group` says.
    pub(super) fn of<M: Machine>(group: &Arc<Group<M>>) -> Self {
        let life: Arc<dyn Any + Send + Sync> = Arc::<Group<M>>::clone(group);
        Self { id: group.id(), now: group.status(), life: Arc::downgrade(&life) }
    }

    fn is_in_order(&self) -> bool {
        let ReplicaStatus { purged, checkpointed, applied, committed, .. } = &self.now;
        [purged, checkpointed, applied, committed].is_sorted()
            && committed.map(|committed| committed.index) <= self.now.last_index
    }

    fn goes_on_from(&self, before: &Self) -> bool {
        // A replica that restarts in place knows only that its applied entries are committed.
        let may_have_restarted =
            self.now.committed == self.now.applied && before.now.applied <= self.now.applied;
        before.now.vote <= self.now.vote
            && (before.now.committed <= self.now.committed || may_have_restarted)
    }
}

impl Watch {
    /// Looks at replicas that run.
    ///
    /// # Errors
    /// Says what must not be.
    pub(super) fn look(&mut self, replicas: &[Running]) -> Result<(), String> {
        for replica in replicas {
            let (id, now) = (replica.id, &replica.now);
            if !replica.is_in_order() {
                return Err(format!("{id} is not in order: {now:?}"));
            }
            let before = self.0.insert(id, replica.clone());
            let before = before.filter(|before| before.life.ptr_eq(&replica.life));
            if let Some(before) = before.filter(|before| !replica.goes_on_from(before)) {
                return Err(format!("{id} has gone back from {:?} to {now:?}", before.now));
            }
        }
        Ok(())
    }
}
