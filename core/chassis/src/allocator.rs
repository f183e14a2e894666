//! How many freed pages jemalloc keeps, and how much memory it has handed out.
//!
//! The allocator keeps freed pages for some seconds, since most of them are needed again at once. A burst (a
//! checkpoint of many open chunks, a query over many series) frees hundreds of megabytes in that time, so the kept
//! pages have a bound as well. Does nothing where another allocator is linked.

use std::time::Duration;

use tikv_jemalloc_ctl::{Access, AsName, arenas, epoch, stats};
use tokio::time::Instant;

use crate::memory::ProcessMemory;
use crate::{blocking, process};

/// How long freed pages are kept for reuse, in milliseconds. With a quarter of a second a steady load frees and
/// faults in the same pages all the time, a twentieth of its CPU.
const DIRTY_DECAY_MS: isize = 5000;

/// Freed pages may take this much, and an eighth of what is in use.
const KEPT_BYTES: usize = 32 << 20;
const KEPT_DIVISOR: usize = 8;

/// While memory is short, they may take this much, or half of what is left.
const SHORT_KEPT_BYTES: u64 = 4 << 20;

/// The time between two readings of the memory that the process may use.
const LIMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The time between two looks at the freed pages. Counting them takes 0.2 ms, so at ten looks a second it would be half
/// of what an idle node does.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The same while the pages in use have changed by less than [`QUIET_BYTES`] since the last look, and memory is not short.
const QUIET_INTERVAL: Duration = Duration::from_secs(2);
const QUIET_BYTES: usize = 256 << 10;

/// The same while there are many, or memory is short and in use. A checkpoint frees a hundred megabytes in it.
const TRIM_INTERVAL: Duration = Duration::from_millis(100);

/// How many looks in a row have to find many freed pages. A query over many samples frees pages and takes them again all the
/// time: given back at once, they cost a quarter of its CPU.
const LOOKS: u32 = 10;

/// Resident memory, in bytes.
#[derive(Debug, Clone, Copy)]
struct Pages {
    /// Pages in use.
    active: usize,
    /// Pages that the allocator keeps for reuse.
    freed: usize,
}

/// Sets how long freed pages are kept. Comes first in a process: an arena takes the setting when it is made.
pub fn configure() {
    for name in [b"arenas.dirty_decay_ms\0".as_slice(), b"arena.0.dirty_decay_ms\0"] {
        if let Err(error) = name.name().write(DIRTY_DECAY_MS) {
            tracing::debug!(%error, "failed to configure when the allocator releases freed pages");
        }
    }
}

/// Adapts the process to its `memory`: follows the limit, sizes the caches, and gives freed pages back to the system whenever
/// there are many. They count as used, so it does not wait while memory is short.
pub async fn trim(memory: ProcessMemory) {
    let mut in_a_row = 0;
    let mut active = 0;
    let mut pause = LOOK_INTERVAL;
    let mut limit_read_at = Instant::now();
    loop {
        tokio::time::sleep(pause).await;
        if limit_read_at.elapsed() >= LIMIT_INTERVAL
            && let Some(bytes) = process::usable_memory_bytes()
        {
            memory.set_usable_bytes(bytes);
            memory.age_scrape_peak();
            limit_read_at = Instant::now();
        }
        let pages = Pages::count();
        let before: usize = std::mem::replace(&mut active, pages.map_or(0, |pages| pages.active));
        let is_quiet = before.abs_diff(active) < QUIET_BYTES;
        let is_short = memory.is_short();
        in_a_row = if pages.is_some_and(Pages::are_many) { in_a_row + 1 } else { 0 };
        let are_needed =
            |pages: Pages| pages.freed as u64 > SHORT_KEPT_BYTES.max(memory.free_bytes() / 2);
        if in_a_row == LOOKS || is_short && (in_a_row > 0 || pages.is_some_and(are_needed)) {
            in_a_row = 0;
            if blocking::run(purge).await.is_err() {
                return;
            }
        }
        memory.size_caches();
        pause = match (is_quiet, is_short) {
            _ if in_a_row > 0 => TRIM_INTERVAL,
            (true, false) => QUIET_INTERVAL,
            (false, true) => TRIM_INTERVAL,
            _ => LOOK_INTERVAL,
        };
    }
}

/// Gives all freed pages back to the system. It blocks for up to a tenth of a second for each gigabyte.
pub fn purge() {
    // An arena whose decay time becomes zero gives them back at once; `arena.i.purge` would need unsafe code.
    // Arenas that no thread has used yet refuse the change, and have nothing to give.
    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        let name = format!("arena.{arena}.dirty_decay_ms\0");
        for decay_ms in [0, DIRTY_DECAY_MS] {
            let _ = name.as_bytes().name().write(decay_ms);
        }
    }
}

/// Bytes that the allocator has handed out; `None` where its counters cannot be read.
#[must_use]
pub fn allocated_bytes() -> Option<u64> {
    // The counters are snapshots; a new epoch takes one.
    epoch::advance().ok()?;
    stats::allocated::read().ok().and_then(|bytes| u64::try_from(bytes).ok())
}

/// The allocator's memory in bytes, by what it is for; nothing where its counters cannot be read.
pub(crate) fn uses() -> Vec<(&'static str, usize)> {
    let uses = || {
        let pages = Pages::count()?;
        let allocated = stats::allocated::read().ok()?;
        let rest = pages.active.saturating_sub(allocated);
        let metadata = stats::metadata::read().ok()?;
        Some(vec![
            ("in use", allocated),
            ("fragmentation", rest),
            ("freed, kept for reuse", pages.freed),
            ("metadata of the allocator", metadata),
        ])
    };
    uses().unwrap_or_default()
}

impl Pages {
    fn count() -> Option<Self> {
        epoch::advance().ok()?;
        let active = stats::active::read().ok()?;
        let others = active + stats::metadata::read().ok()?;
        let freed = stats::resident::read().ok()?.saturating_sub(others);
        Some(Self { active, freed })
    }

    const fn are_many(self) -> bool {
        self.freed > KEPT_BYTES + self.active / KEPT_DIVISOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `.cargo/config.toml` sets it, because the allocator starts before `main`.
    #[test]
    fn there_is_one_arena_for_each_core() {
        let cpus = std::fs::read_to_string("/proc/cpuinfo").unwrap();
        let cpus = cpus.lines().filter(|line| line.starts_with("processor")).count();
        let arenas = tikv_jemalloc_ctl::opt::narenas::read().unwrap();
        assert!(arenas as usize <= cpus, "{arenas} arenas for {cpus} cores");
    }

    #[test]
    fn after_a_burst_little_of_what_was_freed_is_kept() {
        configure();
        // As open chunks are: too small to be mapped one by one.
        let burst: Vec<Vec<u8>> = (0..200_000).map(|_| vec![1; 1_000]).collect();
        drop(burst);
        let before = Pages::count().expect("this test is linked with jemalloc");
        assert!(before.are_many(), "{before:?}");
        // While one of the allocator's own threads purges an arena, ours passes it by.
        let mut looks = (0..10_000).filter_map(|_| {
            purge();
            Pages::count()
        });
        assert!(looks.any(|pages| !pages.are_many()), "{:?}", Pages::count());
        assert_eq!(b"arena.0.dirty_decay_ms\0".as_slice().name().read(), Ok(DIRTY_DECAY_MS));
    }
}
