//! What the result cache has contributed to a query.

use std::sync::atomic::{AtomicUsize, Ordering};

/// How much of a query came from the cache, in steps of its fragments.
#[derive(Debug, Default)]
pub(crate) struct CacheUse {
    known: AtomicUsize,
    steps: AtomicUsize,
}

impl CacheUse {
    /// Counts a fragment with `steps`, of which the cache had the `known` ones.
    pub(crate) fn add(&self, known: usize, steps: usize) {
        self.known.fetch_add(known, Ordering::Relaxed);
        self.steps.fetch_add(steps, Ordering::Relaxed);
    }

    /// The header `Cache-Status` (RFC 9211) of the query's answer; `None` when nothing was looked up.
    pub(crate) fn status(&self) -> Option<String> {
        let (known, steps) =
            (self.known.load(Ordering::Relaxed), self.steps.load(Ordering::Relaxed));
        match known {
            _ if steps == 0 => None,
            0 => Some("varve; fwd=miss".to_owned()),
            _ if known == steps => Some("varve; hit".to_owned()),
            _ => Some(format!("varve; fwd=partial; detail=\"{known} of {steps} steps\"")),
        }
    }
}
