//! Checkpoints that are on their way to other replicas, for whoever cuts the log.
//!
//! Who has got one goes on with the entries behind it. Were these purged meanwhile, it would need another one, and the
//! next time again: a replica that takes longer to copy than the log is kept would never have everything.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::{Checkpoints, SnapshotView};

/// How long entries are kept for one replica. In this time a node sends more than a terabyte, and logs a small part of
/// that.
const LOG_KEPT_FOR: Duration = Duration::from_secs(6 * 60 * 60);

/// A checkpoint on its way. Once the last handle to it is dropped, it has come or was given up.
#[derive(Debug)]
pub(super) struct OutgoingSnapshot {
    /// The last entry that it covers.
    covers: u64,
    since: Instant,
}

impl Checkpoints {
    /// As [`Checkpoints::view`], of a checkpoint that covers `covers`. As long as the view is there, the entries behind
    /// that are.
    pub(crate) fn view_to_send(&self, covers: u64) -> SnapshotView {
        let sent = Arc::new(OutgoingSnapshot { covers, since: Instant::now() });
        let mut outgoing = self.outgoing.lock();
        // A follower that is away has one begin after the other.
        outgoing.retain(|other| other.strong_count() > 0);
        outgoing.push(Arc::downgrade(&sent));
        SnapshotView { _outgoing: Some(sent), ..self.view() }
    }

    /// The last entry up to `upto` that nobody needs who is getting a checkpoint.
    pub(crate) fn purgeable(&self, upto: u64) -> u64 {
        let outgoing = self.outgoing.lock();
        let under_way = outgoing.iter().filter_map(Weak::upgrade);
        let under_way = under_way.filter(|sent| sent.since.elapsed() < LOG_KEPT_FOR);
        under_way.map(|sent| sent.covers).fold(upto, u64::min)
    }
}

#[cfg(test)]
mod tests {
    use model::storage::memory::MemoryState;

    use super::*;
    use crate::snapshot::StateIds;

    #[tokio::test(start_paused = true)]
    async fn the_log_is_kept_for_whoever_needs_most_of_it_but_not_for_ever() {
        let store = Arc::new(MemoryState::default());
        let (checkpoints, _) = Checkpoints::open(store, 1, StateIds::from(2)).unwrap();
        assert_eq!(checkpoints.purgeable(9), 9);
        let first = checkpoints.view_to_send(5);
        tokio::time::advance(LOG_KEPT_FOR / 2).await;
        let second = checkpoints.view_to_send(7);
        assert_eq!([4, 9].map(|upto| checkpoints.purgeable(upto)), [4, 5]);
        tokio::time::advance(LOG_KEPT_FOR / 2).await;
        assert_eq!(checkpoints.purgeable(9), 7, "the first takes too long");
        drop((first, second));
        assert_eq!(checkpoints.purgeable(9), 9);
    }
}
