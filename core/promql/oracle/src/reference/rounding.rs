//! Last bits that nobody can know. This evaluator computes by other ways than Prometheus does, so the last bits of
//! what it computes may be others; and a query may make much of them: `rate(a[5m]) == rate(b[5m])`.
//!
//! To tell such a query, its results are moved by a few last bits each, as a seed says. If the answer changes, then it
//! hangs on them, and proves nothing about an engine that answers otherwise.

use std::cell::Cell;

use crate::noise::mix;

/// Moves results by their last bits, if at all.
#[derive(Debug)]
pub(super) struct Rounding {
    seed: Option<u64>,
    moved: Cell<u64>,
}

impl Rounding {
    pub(super) const fn new(seed: Option<u64>) -> Self {
        Self { seed, moved: Cell::new(0) }
    }

    /// A result that was computed from numbers up to `greatest`, whose last bits have a part in it. On the way to 0
    /// nothing was lost.
    pub(super) fn moved(&self, result: f64, greatest: f64) -> f64 {
        let Some(seed) = self.seed.filter(|_| result != 0.0) else { return result };
        self.moved.set(self.moved.get() + 1);
        // In fractions of a bit: whole multiples of one amount may all leave a remainder unchanged.
        let hundredths = mix(mix(seed) ^ self.moved.get()) % 1_601;
        let by = (hundredths as f64 / 100.0 - 8.0) * f64::EPSILON * greatest.abs();
        if by.is_finite() { result + by } else { result }
    }
}
