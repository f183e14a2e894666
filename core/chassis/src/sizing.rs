//! The defaults that follow the size of the machine. A flag that is set wins over them.
//!
//! Each is a fixed share of the memory or of the cores, within bounds.

use std::num::NonZero;
use std::sync::LazyLock;
use std::thread::available_parallelism;

use crate::memory::LIMIT_PERCENT;
use crate::process;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The memory that is assumed if the operating system does not tell.
const ASSUMED_MEMORY_BYTES: u64 = 8 * GIB;

/// The default sizes of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MachineDefaults {
    /// The memory of all queries together. Most of a node's memory holds series.
    pub queries_bytes: usize,
    /// The number of slow rules that are evaluated at the same time.
    pub rule_evaluations: usize,
    /// The upper bound of the cache of blocks and chunks that queries have read.
    pub read_cache_bytes: usize,
    /// RocksDB's block cache.
    pub block_cache_bytes: usize,
    /// The size of the state database's write buffer.
    pub write_buffer_bytes: usize,
    /// The number of such buffers that sealed chunks may fill while a flush is slow.
    pub chunk_write_buffers: usize,
    /// The number of compactions that each database runs at the same time.
    pub database_compactions: usize,
    /// The number of series in the gateway's cache. A miss makes a write ten times as expensive, so this is more than an
    /// ingester with the same memory can hold.
    pub series_cache_entries: usize,
    /// The compressed size of the scrapes that wait for ingesters.
    pub held_scrapes_bytes: usize,
    /// The number of tasks that resend these scrapes. Each unpacks pages, which takes memory.
    pub scrape_resends: usize,
}

impl MachineDefaults {
    /// The defaults for a process that may use this many cores and this much memory.
    #[must_use]
    pub fn of(cores: usize, memory_bytes: u64) -> Self {
        let share = |parts: u64, min: u64, max: u64| {
            usize::try_from((memory_bytes / parts).clamp(min, max)).unwrap_or(usize::MAX)
        };
        Self {
            queries_bytes: share(4, MIB, 1 << 44),
            rule_evaluations: (cores / 2).clamp(4, 64),
            read_cache_bytes: share(64, 144 * MIB, 8 * GIB),
            block_cache_bytes: share(256, 32 * MIB, 2 * GIB),
            write_buffer_bytes: share(512, 8 * MIB, 64 * MIB),
            chunk_write_buffers: share(2 * GIB, 2, 8),
            database_compactions: (cores / 4).clamp(1, 6),
            series_cache_entries: share(512, 4_000_000, 1 << 31),
            held_scrapes_bytes: share(64, 64 * MIB, 16 * GIB),
            scrape_resends: cores.min(share(GIB, 1, 16)).max(1),
        }
    }

    /// The defaults for this process.
    #[must_use]
    pub fn current() -> Self {
        Self::within(None)
    }

    /// The defaults for this process, if it refuses writes above `limit_bytes`. A low limit counts as a small machine.
    #[must_use]
    pub fn within(limit_bytes: Option<u64>) -> Self {
        static CORES: LazyLock<usize> =
            LazyLock::new(|| available_parallelism().map_or(1, NonZero::get));
        static MEMORY_BYTES: LazyLock<u64> =
            LazyLock::new(|| process::usable_memory_bytes().unwrap_or(ASSUMED_MEMORY_BYTES));
        let implied_bytes = limit_bytes.map(|bytes| (bytes / LIMIT_PERCENT).saturating_mul(100));
        Self::of(*CORES, MEMORY_BYTES.min(implied_bytes.unwrap_or(u64::MAX)))
    }
}

/// The default memory limit of one query, if all together may use `queries_bytes`.
#[must_use]
pub fn query_bytes(queries_bytes: usize) -> usize {
    (queries_bytes / 2).max(512 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes in MiB, beginning with that of one query.
    fn sizes(memory_gib: u64) -> [usize; 6] {
        let defaults = MachineDefaults::of(2, memory_gib * GIB);
        let bytes = [
            query_bytes(defaults.queries_bytes),
            defaults.queries_bytes,
            defaults.read_cache_bytes,
            defaults.block_cache_bytes,
            defaults.write_buffer_bytes,
            defaults.held_scrapes_bytes,
        ];
        bytes.map(|bytes| bytes >> 20)
    }

    #[test]
    fn sizes_have_their_minimum_up_to_4_gib_and_then_follow_the_memory() {
        assert_eq!(sizes(1), [512, 256, 144, 32, 8, 64]);
        assert_eq!(sizes(4), [512, 1_024, 144, 32, 8, 64]);
        assert_eq!(sizes(32), [4_096, 8_192, 512, 128, 64, 512]);
        assert_eq!(sizes(1_024), [131_072, 262_144, 8_192, 2_048, 64, 16_384]);
    }

    #[test]
    fn only_machines_above_4_gib_have_more_than_two_write_buffers() {
        let buffers = |memory_gib| MachineDefaults::of(2, memory_gib * GIB).chunk_write_buffers;
        assert_eq!([1, 4, 8, 16, 1_024].map(buffers), [2, 2, 4, 8, 8]);
    }

    #[test]
    fn a_low_memory_limit_counts_as_a_small_machine() {
        let defaults = MachineDefaults::within(Some(GIB));
        assert_eq!([defaults.block_cache_bytes, defaults.held_scrapes_bytes], [32 << 20, 64 << 20]);
        assert_eq!(MachineDefaults::within(Some(u64::MAX)), MachineDefaults::current());
    }

    #[test]
    fn the_series_cache_follows_the_memory() {
        let entries = |memory_bytes| MachineDefaults::of(2, memory_bytes).series_cache_entries;
        assert_eq!([GIB / 2, 4 * GIB].map(entries), [4_000_000, 8 << 20]);
    }

    #[test]
    fn concurrency_follows_the_cores() {
        let counts = |cores| {
            let defaults = MachineDefaults::of(cores, 64 * GIB);
            [defaults.rule_evaluations, defaults.database_compactions, defaults.scrape_resends]
        };
        assert_eq!([1, 8, 32, 256].map(counts), [[4, 1, 1], [4, 2, 8], [16, 6, 16], [64, 6, 16]]);
    }
}
