//! Pauses before another try, each a little different.
//!
//! Nodes that have lost the same leader, or started after the same power cut, would otherwise ask again in step, and
//! whoever answers would meet all of them at once, again and again.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// How far a pause may be from what was asked for, as a part of it.
const SPREAD: f64 = 0.25;

thread_local! {
    /// What this thread draws next follows from it. A simulation has one thread, and sets it to its seed.
    static STATE: Cell<u64> = Cell::new(RandomState::new().hash_one(0));
    /// The state for request IDs. It is separate, so that an ID neither reveals nor changes other numbers.
    static ID_STATE: Cell<u64> = Cell::new(RandomState::new().hash_one(0));
}

/// Makes all pauses and request IDs on this thread follow from `seed`.
pub fn seed(seed: u64) {
    STATE.set(seed);
    ID_STATE.set(!seed);
}

/// Sleeps for about `pause`: as long on average, and at most a quarter less or more.
pub async fn sleep(pause: Duration) {
    tokio::time::sleep(spread(pause)).await;
}

/// About `pause`, as [`sleep`] has it.
#[must_use]
pub fn spread(pause: Duration) -> Duration {
    pause.mul_f64(1.0 + SPREAD * (2.0 * draw() - 1.0))
}

/// The next number from 0 to 1.
fn draw() -> f64 {
    (number() >> 11) as f64 / (1_u64 << 53) as f64
}

/// A random number, which follows from the seed as pauses do: the next one by `SplitMix64`.
#[must_use]
pub fn number() -> u64 {
    STATE.with(advance)
}

/// Random bits for a request ID. They are not secret.
pub(crate) fn id_bits() -> u128 {
    ID_STATE.with(|state| {
        let high = u128::from(advance(state));
        (high << 64) | u128::from(advance(state))
    })
}

fn advance(cell: &Cell<u64>) -> u64 {
    let state = cell.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
    cell.set(state);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const PAUSE: Duration = Duration::from_millis(400);

    fn pauses() -> Vec<Duration> {
        (0..1_000).map(|_| spread(PAUSE)).collect()
    }

    #[test]
    fn pauses_differ_and_stay_within_a_quarter() {
        let pauses = pauses();
        assert!(pauses.iter().all(|pause| (300..=500).contains(&pause.as_millis())), "{pauses:?}");
        let each_20_ms: BTreeSet<_> = pauses.iter().map(|pause| pause.as_millis() / 20).collect();
        assert!(each_20_ms.len() >= 10, "they keep to {each_20_ms:?}");
    }

    #[test]
    fn equal_seeds_give_equal_pauses() {
        seed(7);
        let first = pauses();
        seed(7);
        assert_eq!(pauses(), first);
        seed(8);
        assert_ne!(pauses(), first);
    }
}
