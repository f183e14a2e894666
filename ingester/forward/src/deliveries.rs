//! How far a remote storage has got with the log of a partition.
//!
//! Samples of one entry leave in several requests, and entries overtake each other. An entry is done when each of its samples
//! has been accepted, permanently rejected, or deliberately dropped. Samples that are abandoned because the node stops or loses
//! the partition keep their entry open, so the next owner sends it again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::takeover::{LogOwner, LogOwnership};

/// The entries of one partition that are on their way. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct Deliveries {
    open: Arc<Mutex<Open>>,
    owner: Arc<LogOwner>,
    inherited_upto: Option<u64>,
}

#[derive(Debug, Default)]
struct Open {
    entries: VecDeque<(u64, Delivery)>,
    done_upto: Option<u64>,
}

/// Counts what of an entry is still open. Clones are the same.
#[derive(Debug, Clone)]
pub struct Delivery(Arc<OpenEntry>);

#[derive(Debug)]
struct OpenEntry {
    unsettled: AtomicUsize,
    owner: Arc<LogOwner>,
    is_inherited: bool,
}

impl Deliveries {
    /// Begins the deliveries of a new owner. An earlier one may have sent the entries up to `inherited_upto`.
    #[must_use]
    pub fn new(ownership: impl LogOwnership, inherited_upto: Option<u64>) -> Self {
        Self { open: Arc::default(), owner: Arc::new(LogOwner::new(ownership)), inherited_upto }
    }

    /// Whether the ownership still holds. Otherwise no more samples are sent, and the log needs a new reader.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.owner.check();
        !self.owner.has_ended()
    }

    /// Begins the next entry. It is open until [`Delivery::settle`] has been called for it, and for each of its samples.
    #[must_use]
    pub fn begin(&self, entry: u64) -> Delivery {
        let delivery = Delivery(Arc::new(OpenEntry {
            unsettled: AtomicUsize::new(1),
            owner: Arc::clone(&self.owner),
            is_inherited: self.inherited_upto.is_some_and(|last| entry <= last),
        }));
        self.open.lock().entries.push_back((entry, delivery.clone()));
        delivery
    }

    /// The last entry that is done, with all before it; `None` if there was none yet.
    #[must_use]
    pub fn done_upto(&self) -> Option<u64> {
        let mut open = self.open.lock();
        while let Some((entry, _)) = open.entries.pop_front_if(|(_, delivery)| delivery.is_done()) {
            open.done_upto = Some(entry);
        }
        open.done_upto
    }

    /// Whether everything that was begun is done.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.open.lock().entries.iter().all(|(_, delivery)| delivery.is_done())
    }
}

impl Delivery {
    pub(crate) fn owner(&self) -> &LogOwner {
        &self.0.owner
    }

    /// Whether an earlier owner may have sent the entry.
    pub(crate) fn is_inherited(&self) -> bool {
        self.0.is_inherited
    }

    /// One more sample is on its way.
    pub(crate) fn hold(&self) -> Self {
        self.0.unsettled.fetch_add(1, Ordering::Relaxed);
        self.clone()
    }

    /// One is done, or the whole entry has been read.
    pub fn settle(&self) {
        self.0.unsettled.fetch_sub(1, Ordering::Release);
    }

    fn is_done(&self) -> bool {
        self.0.unsettled.load(Ordering::Acquire) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_done_with_all_of_its_samples_and_all_entries_before_it() {
        let deliveries = Deliveries::default();
        assert_eq!((deliveries.done_upto(), deliveries.is_done()), (None, true));
        let (first, second) = (deliveries.begin(3), deliveries.begin(5));
        let (one, other) = (first.hold(), first.hold());
        second.settle();
        first.settle();
        one.settle();
        assert_eq!((deliveries.done_upto(), deliveries.is_done()), (None, false));
        other.settle();
        assert_eq!((deliveries.done_upto(), deliveries.is_done()), (Some(5), true));
    }

    #[test]
    fn what_is_given_up_stays_open() {
        let deliveries = Deliveries::default();
        let delivery = deliveries.begin(3);
        drop(delivery.hold());
        delivery.settle();
        assert_eq!(deliveries.done_upto(), None);
    }
}
