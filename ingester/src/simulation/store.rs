//! The store of the archive, which all nodes share, and the compactors that work on it.
//!
//! Compactors crash: each lives for some seconds and dies with whatever it is doing, between any two of its requests.

use std::sync::Arc;
use std::time::Duration;

use archive::store::ArchiveStore;
use archive::testing::{RequestFate, StoreConditions, simulated};
use compactor::{Compactor, Retention};
use consensus::simulation::SimulatedRng;
use model::Clock;
use parking_lot::Mutex;
use rand::RngExt;

use super::site::EPOCH_MS;

/// How much faster the store's clock goes than simulated time: whoever claims a merge and dies is taken for dead after
/// six seconds instead of a minute.
const CLOCK_FACTOR: i64 = 10;
/// How long a request and its answer are on their way, each, in milliseconds at most.
const WAY_MS_MAX: u64 = 5;
/// The same when the store is slow.
const SLOW_WAY_MS_MAX: u64 = 300;
/// Of how many requests one fails when some do.
const FAILURE_RATE: f64 = 0.2;
/// How long a compactor lives, in milliseconds.
const LIFE_MS: std::ops::Range<u64> = 100..30_000;
/// Longer than any simulation lasts in the time of samples.
pub(super) const RETENTION: Duration = Duration::from_secs(400 * 24 * 3_600);

/// What can be the matter with the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreTrouble {
    /// No request gets there.
    Away,
    /// All of them take long.
    Slow,
    /// Some do not get there, and the answers of others get lost.
    Fails,
}

/// The store at this moment.
#[derive(Debug, Default)]
pub(super) struct SharedStore {
    /// All that is the matter. The same trouble can have begun twice.
    troubles: Mutex<Vec<StoreTrouble>>,
}

/// Compacts what is in `store` until the process ends.
pub(super) async fn compact(store: ArchiveStore, clock: Arc<dyn Clock>) {
    let config = compactor::Config { retention: Retention::of_raw(RETENTION), bytes_max: None };
    loop {
        let life = Duration::from_millis(SimulatedRng.random_range(LIFE_MS));
        let compactor = Compactor::run_in_place(config.clone(), Arc::clone(&clock), store.clone());
        // It never ends by itself.
        tokio::time::timeout(life, compactor).await.ok();
    }
}

impl StoreTrouble {
    /// All kinds.
    pub(super) const ALL: [Self; 3] = [Self::Away, Self::Slow, Self::Fails];
}

impl SharedStore {
    /// The archive in it.
    pub(super) fn open(self: &Arc<Self>) -> ArchiveStore {
        let conditions: Arc<dyn StoreConditions> = Arc::<Self>::clone(self);
        simulated(conditions)
    }

    pub(super) fn begin(&self, trouble: StoreTrouble) {
        self.troubles.lock().push(trouble);
    }

    pub(super) fn end(&self, trouble: StoreTrouble) {
        let mut troubles = self.troubles.lock();
        if let Some(at) = troubles.iter().position(|known| *known == trouble) {
            troubles.swap_remove(at);
        }
    }
}

impl StoreConditions for SharedStore {
    fn fate(&self) -> RequestFate {
        let troubles = self.troubles.lock();
        let has = |trouble| troubles.contains(&trouble);
        let longest_ms = if has(StoreTrouble::Slow) { SLOW_WAY_MS_MAX } else { WAY_MS_MAX };
        let fails = || has(StoreTrouble::Fails) && SimulatedRng.random_bool(FAILURE_RATE);
        RequestFate {
            way: Duration::from_millis(SimulatedRng.random_range(0..=longest_ms)),
            is_done: !has(StoreTrouble::Away) && !fails(),
            is_answered: !fails(),
        }
    }

    fn now_ms(&self) -> i64 {
        let elapsed_ms = turmoil::sim_elapsed().unwrap_or_default().as_millis();
        EPOCH_MS + CLOCK_FACTOR * i64::try_from(elapsed_ms).unwrap_or(i64::MAX / CLOCK_FACTOR)
    }
}
