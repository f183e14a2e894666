//! Replicas that were closed, for as long as something of them lives.
//!
//! What was being applied or flushed when a group was told to stop ends when the disk lets it, and a query reads on
//! from a replica that others have replaced.
//!
//! Invariant: nobody opens a replica while its last run holds the storage: two would write. Nobody deletes one that is
//! read: a query would miss samples, and not know.

use std::sync::{Arc, Weak};

use head::Head;
use parking_lot::Mutex;
use tokio::sync::watch;

use consensus::Group;

/// All of them.
#[derive(Debug, Default)]
pub(crate) struct Closing(Mutex<Vec<Closed>>);

/// One of them.
#[derive(Debug)]
struct Closed {
    replica: u64,
    /// As [`Group::storage_use`].
    storage_use: watch::Receiver<()>,
    group: Weak<Group<Head>>,
    head: Weak<Head>,
}

impl Closing {
    /// Looks after a group that was told to stop.
    pub(crate) fn add(&self, group: &Arc<Group<Head>>) {
        let closed = Closed {
            replica: group.id().replica,
            storage_use: group.storage_use(),
            group: Arc::downgrade(group),
            head: Arc::downgrade(group.machine()),
        };
        let mut all = self.0.lock();
        // A group that was restarted has the same head, and one entry is enough for it.
        all.retain(|known| known.holds_storage() || !Weak::ptr_eq(&known.head, &closed.head));
        all.push(closed);
    }

    /// Whether a replica may be opened.
    pub(crate) fn may_open(&self, replica: u64) -> bool {
        !self.any(replica, Closed::holds_storage)
    }

    /// Ends block compaction in the heads that a replica had, before another head opens its state.
    pub(crate) fn stop_compaction(&self, replica: u64) {
        let all = self.0.lock();
        let closed = all.iter().filter(|closed| closed.replica == replica);
        closed.filter_map(|closed| closed.head.upgrade()).for_each(|head| head.stop_compaction());
    }

    /// Whether what a replica has may be deleted.
    pub(crate) fn may_delete(&self, replica: u64) -> bool {
        !self.any(replica, Closed::lives)
    }

    /// Another group goes on with the replica's head.
    pub(crate) fn pass_on(&self, replica: u64) {
        self.0.lock().retain(|closed| closed.replica != replica);
    }

    fn any(&self, replica: u64, is_so: impl Fn(&Closed) -> bool) -> bool {
        let mut all = self.0.lock();
        all.retain(Closed::lives);
        all.iter().any(|closed| closed.replica == replica && is_so(closed))
    }
}

impl Closed {
    fn holds_storage(&self) -> bool {
        self.storage_use.has_changed().is_ok()
    }

    fn lives(&self) -> bool {
        // Whoever keeps the group has its head, and does not read it.
        let groups = usize::from(self.group.strong_count() > 0);
        self.holds_storage() || self.head.strong_count() > groups
    }
}
