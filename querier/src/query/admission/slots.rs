//! Counts query slots, and keeps some free for other tenants.
//!
//! A tenant that has running queries gets another slot only if it then has at most [`HELD_PER_FREE`] times as many as stay
//! free. So of 20 slots, one busy tenant takes 15 and a second one 3, and the last slot goes only to a tenant that has
//! none. A query of several tenants counts for each of them.

use std::collections::HashMap;

use model::{TenantId, Tenants};

/// How many slots a tenant may hold for each one that is free.
const HELD_PER_FREE: usize = 3;

/// The slots of one queue.
#[derive(Debug)]
pub(super) struct Slots {
    pub(super) free: usize,
    /// Slots in use, by tenant. `None` if one tenant may have all.
    held: Option<HashMap<TenantId, usize>>,
}

impl Slots {
    pub(super) fn new(count: usize, is_shared_by_tenants: bool) -> Self {
        Self { free: count, held: is_shared_by_tenants.then(HashMap::new) }
    }

    /// Takes a slot if `tenants` may have one, and returns whether it did.
    pub(super) fn try_take(&mut self, tenants: &Tenants) -> bool {
        let Some(left) = self.free.checked_sub(1) else { return false };
        if let Some(held) = &mut self.held {
            let most = tenants.ids().iter().filter_map(|tenant| held.get(tenant)).max();
            if most.is_some_and(|most| *most >= left * HELD_PER_FREE) {
                return false;
            }
            for tenant in tenants.ids() {
                *held.entry(tenant.clone()).or_default() += 1;
            }
        }
        self.free = left;
        true
    }

    /// Frees a slot that `tenants` have taken.
    pub(super) fn release(&mut self, tenants: &Tenants) {
        self.free += 1;
        let Some(held) = &mut self.held else { return };
        for tenant in tenants.ids() {
            match held.get_mut(tenant) {
                Some(count) if *count > 1 => *count -= 1,
                _ => {
                    held.remove(tenant);
                }
            }
        }
    }
}
