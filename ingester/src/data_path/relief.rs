//! Forecasts the memory of open chunks, and seals them early when a replica lacks memory.
//!
//! Only the leader seals, with a command in the log, so all replicas stay identical. A chunk that is sealed early costs more
//! disk and CPU until its window is compacted into blocks.

use std::time::Duration;

use chassis::{Tasks, Ticker};
use consensus::Group;
use head::command::encode_seal_pages;
use head::{ChunkSizes, Head, OpenChunks};
use proto::raft::MemoryPressure;
use tracing::warn;

use crate::gate::{Forecast, Gate};
use crate::level::{self, NotRaised};
use crate::partitions::{LocalPartition, LocalPartitions};
use crate::status::NodeStatus;

/// The time between two rounds while samples arrive and little memory is left, or chunks are being sealed.
const SHORT_INTERVAL: Duration = Duration::from_millis(100);
/// The time between other rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time after a round that could not seal. During an upgrade, each asks all nodes for their levels.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// New series can take this much within one [`INTERVAL`].
const LITTLE_BYTES: u64 = 512 << 20;
/// The number of pages of all partitions from which the forecast is estimated.
const SAMPLED_PAGES: usize = 128;
/// The chunks of one command. Writes to the partition wait for it.
const COMMAND_BYTES: u64 = 2 << 20;
/// The record of a series in a checkpoint, without its open chunk.
const RECORD_BYTES: u64 = 27;
/// A checkpoint is in memory as a batch, and in RocksDB's write buffer.
const CHECKPOINT_COPIES: u64 = 2;
/// The number of measured chunks from which their average size counts.
const MEASURED_MIN: u64 = 100;

/// The expected size of a full chunk whose series has too few samples yet: the average of the others, within bounds.
#[derive(Debug, Clone, Copy)]
struct Expectation {
    bytes: u64,
    /// A series that hardly changes must not be refused because others are noisy. Sealing makes up for too low a guess.
    bytes_max: u64,
}

/// Estimates the growth of the node's series.
#[derive(Debug)]
struct Forecaster {
    floats: Expectation,
    histograms: Expectation,
}

/// The open chunks of one partition.
#[derive(Debug)]
struct PartitionChunks {
    series: u64,
    open: OpenChunks,
}

impl Expectation {
    fn learn(&mut self, sizes: impl Iterator<Item = ChunkSizes> + Clone) {
        let measured: u64 = sizes.clone().map(|it| it.measured).sum();
        if measured >= MEASURED_MIN {
            self.bytes = self.bytes_max.min(sizes.map(|it| it.full_bytes).sum::<u64>() / measured);
        }
    }

    const fn growth_bytes(self, sizes: ChunkSizes) -> u64 {
        (sizes.full_bytes + sizes.young * self.bytes).saturating_sub(sizes.bytes)
    }
}

impl Forecaster {
    /// Begins with the full chunks of series that never change.
    const fn new() -> Self {
        Self {
            floats: Expectation { bytes: 48, bytes_max: 256 },
            histograms: Expectation { bytes: 1_024, bytes_max: 4_096 },
        }
    }

    fn forecast(&mut self, partitions: &[PartitionChunks]) -> Forecast {
        self.floats.learn(partitions.iter().map(|it| it.open.floats));
        self.histograms.learn(partitions.iter().map(|it| it.open.histograms));
        let growth = partitions.iter().map(|PartitionChunks { open, .. }| {
            self.floats.growth_bytes(open.floats) + self.histograms.growth_bytes(open.histograms)
        });
        let checkpoints = partitions.iter().map(|PartitionChunks { series, open }| {
            series * RECORD_BYTES + open.floats.bytes + open.histograms.bytes
        });
        // One checkpoint is written at a time.
        let of_checkpoint = CHECKPOINT_COPIES * growth.clone().max().unwrap_or_default();
        Forecast {
            growth_bytes: growth.sum::<u64>() + of_checkpoint,
            checkpoint_bytes: CHECKPOINT_COPIES * checkpoints.max().unwrap_or_default(),
        }
    }
}

/// Starts the task of a node.
pub(crate) fn start(hosted: LocalPartitions, status: NodeStatus, gate: Gate, tasks: &Tasks) {
    tasks.spawn_until_stopping("relief", run(hosted, status, gate, tasks.ticker()));
}

async fn run(hosted: LocalPartitions, status: NodeStatus, gate: Gate, ticker: Ticker) {
    let mut forecaster = Forecaster::new();
    let mut last_applied = None;
    loop {
        let partitions = hosted.all();
        let applied: u64 = partitions.iter().map(|local| local.group.machine().applied()).sum();
        let has_changed = last_applied.replace(applied) != Some(applied);
        if has_changed {
            let pages = SAMPLED_PAGES.div_ceil(partitions.len().max(1));
            let chunks: Vec<_> = partitions.iter().map(|local| sample(local, pages)).collect();
            gate.note_forecast(forecaster.forecast(&chunks));
        }
        let is_filling = has_changed && gate.free_bytes().0 < LITTLE_BYTES;
        let pause = match seal(&status, &gate, partitions).await {
            Ok(has_sealed) if has_sealed || is_filling => SHORT_INTERVAL,
            Ok(_) => INTERVAL,
            Err(reason) => {
                warn!(%reason, "failed to free memory by sealing open chunks; will retry");
                RETRY_INTERVAL
            }
        };
        ticker.next(pause).await;
    }
}

fn sample(local: &LocalPartition, pages: usize) -> PartitionChunks {
    let head = local.group.machine();
    let stats = head.stats();
    let series = stats.series.saturating_sub(stats.evicted_series);
    PartitionChunks { series, open: head.open_chunks(pages) }
}

/// Seals the fullest chunks of each partition that this node leads, if a replica needs that. Returns whether there were any.
async fn seal(
    status: &NodeStatus,
    gate: &Gate,
    partitions: Vec<LocalPartition>,
) -> Result<bool, NotRaised> {
    let mut has_sealed = false;
    for local in partitions.iter().filter(|local| local.group.leads()) {
        if gate.memory_pressure().max(gate.follower_pressure(local.id)) < MemoryPressure::Short {
            continue;
        }
        let pages = local.group.machine().fullest_pages();
        if !pages.is_empty() {
            status.begin_level(level::EVICTION).await?;
            has_sealed |= seal_pages(&local.group, pages).await;
        }
    }
    Ok(has_sealed)
}

/// Seals `pages`, which come with their sizes. The cluster must have [`level::EVICTION`]. Returns whether all were sealed;
/// otherwise another node leads, and finds the same pages.
pub(crate) async fn seal_pages(group: &Group<Head>, pages: Vec<(u32, u64)>) -> bool {
    for numbers in in_commands(pages) {
        if group.execute(encode_seal_pages(&numbers).into()).await.is_err() {
            return false;
        }
    }
    true
}

/// Divides pages with their sizes into parts of about [`COMMAND_BYTES`].
fn in_commands(pages: Vec<(u32, u64)>) -> Vec<Vec<u32>> {
    let mut commands = Vec::<Vec<u32>>::new();
    let mut bytes = 0;
    for (number, page_bytes) in pages {
        bytes += page_bytes;
        match commands.last_mut().filter(|_| bytes <= COMMAND_BYTES) {
            Some(command) => command.push(number),
            None => {
                commands.push(vec![number]);
                bytes = page_bytes;
            }
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_series_are_expected_to_grow_as_the_others_do_within_a_bound() {
        let mut forecaster = Forecaster::new();
        let mut growth = |measured, full_bytes| {
            let floats = ChunkSizes {
                bytes: measured * full_bytes,
                measured,
                full_bytes: measured * full_bytes,
                young: 1_000,
            };
            let open = OpenChunks { floats, ..OpenChunks::default() };
            let forecast =
                forecaster.forecast(&[PartitionChunks { series: measured + 1_000, open }]);
            forecast.growth_bytes / (1 + CHECKPOINT_COPIES) / 1_000
        };
        assert_eq!(growth(0, 0), 48);
        assert_eq!(growth(100, 200), 200);
        assert_eq!(growth(0, 0), 200, "the chunks have just been sealed");
        assert_eq!(growth(100, 1_000), 256);
    }

    #[test]
    fn a_command_has_at_least_one_page() {
        let pages = vec![(1, 3 << 20), (2, 1 << 20), (3, 1 << 20), (4, 1)];
        assert_eq!(in_commands(pages), [vec![1], vec![2, 3], vec![4]]);
    }
}
