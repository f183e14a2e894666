//! The addresses at which connections of this process have failed or been slow.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Further addresses are dropped until these are taken.
const ADDRESSES_MAX: usize = 64;

/// Clones share the addresses.
#[derive(Debug, Clone, Default)]
pub struct Suspects {
    addresses: Arc<Mutex<BTreeSet<Arc<str>>>>,
    added: Arc<Notify>,
}

/// The other end of one connection.
#[derive(Debug)]
pub(super) struct Callee {
    pub(super) address: Arc<str>,
    pub(super) suspects: Suspects,
}

impl Suspects {
    /// Waits for at least one address, and removes all. Canceling loses none.
    pub async fn take(&self) -> BTreeSet<Arc<str>> {
        loop {
            let addresses = std::mem::take(&mut *self.addresses.lock());
            if !addresses.is_empty() {
                return addresses;
            }
            self.added.notified().await;
        }
    }
}

impl Callee {
    pub(super) fn suspect(&self) {
        let mut addresses = self.suspects.addresses.lock();
        if addresses.len() < ADDRESSES_MAX && addresses.insert(Arc::clone(&self.address)) {
            self.suspects.added.notify_one();
        }
    }
}
