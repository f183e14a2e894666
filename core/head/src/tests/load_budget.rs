//! Loading a checkpoint ends when memory is exhausted, and changes nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::machine::Machine;
use model::storage::StorageError;

use crate::testing::{BASE_MS, PARTITION, STID, TestHead, digest, labels};
use crate::{Head, HeadError, LoadBudget};

#[derive(Debug, Default)]
struct Switch(AtomicBool);

impl LoadBudget for Switch {
    fn is_exhausted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[test]
fn an_exhausted_budget_ends_a_restore_and_a_reload_and_the_head_stays_as_it_was() {
    let mut rig = TestHead::new();
    let sample =
        |id: u32| (labels(&[("__name__", "m"), ("id", &format!("{id:0300}"))]), BASE_MS, 1);
    rig.write(&(0..1_000).map(sample).collect::<Vec<_>>());
    rig.checkpoint();
    let switch = Arc::new(Switch::default());
    let restore = || {
        let budget = Arc::<Switch>::clone(&switch);
        let store = Arc::clone(&rig.store);
        Head::restore_within(PARTITION, STID, store, Some(budget))
    };
    let head = restore().unwrap();
    switch.0.store(true, Ordering::Relaxed);
    assert!(matches!(restore(), Err(HeadError::Storage(StorageError::NoMemory))));
    assert!(matches!(head.reload(STID), Err(StorageError::NoMemory)));
    assert!(head.has_lacked_memory());
    assert_eq!(digest(&head), digest(&rig.head));
    switch.0.store(false, Ordering::Relaxed);
    head.reload(STID).unwrap();
}
