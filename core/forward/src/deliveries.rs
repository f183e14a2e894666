//! How far a remote storage has got with the log of a partition.
//!
//! Samples of one entry leave in several requests, and entries overtake each other. An entry is done when each of its samples
//! has been taken, refused for good, or left out on purpose. What is given up on the way, because the node stops, never is:
//! whoever goes on sends it again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// The entries of one partition that are on their way. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct Deliveries(Arc<Mutex<Open>>);

#[derive(Debug, Default)]
struct Open {
    entries: VecDeque<(u64, Delivery)>,
    done_upto: Option<u64>,
}

/// Counts what of an entry is still open. Clones are the same.
#[derive(Debug, Clone)]
pub struct Delivery(Arc<AtomicUsize>);

impl Deliveries {
    /// Begins the next entry. It is open until [`Delivery::settle`] has been called for it, and for each of its samples.
    #[must_use]
    pub fn begin(&self, entry: u64) -> Delivery {
        let delivery = Delivery(Arc::new(AtomicUsize::new(1)));
        self.0.lock().entries.push_back((entry, delivery.clone()));
        delivery
    }

    /// The last entry that is done, with all before it; `None` if there was none yet.
    #[must_use]
    pub fn done_upto(&self) -> Option<u64> {
        let mut open = self.0.lock();
        while let Some((entry, _)) = open.entries.pop_front_if(|(_, delivery)| delivery.is_done()) {
            open.done_upto = Some(entry);
        }
        open.done_upto
    }

    /// Whether everything that was begun is done.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.0.lock().entries.iter().all(|(_, delivery)| delivery.is_done())
    }
}

impl Delivery {
    /// One more sample is on its way.
    pub(crate) fn hold(&self) -> Self {
        self.0.fetch_add(1, Ordering::Relaxed);
        self.clone()
    }

    /// One is done, or the whole entry has been read.
    pub fn settle(&self) {
        self.0.fetch_sub(1, Ordering::Release);
    }

    fn is_done(&self) -> bool {
        self.0.load(Ordering::Acquire) == 0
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
