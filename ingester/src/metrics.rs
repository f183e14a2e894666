//! Every metric of the ingester, registered once.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use consensus::ElectionTimeout;
use head::{CompactionStep, HeadStats};
use model::storage::{Column, StateStore};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};

use crate::gate::Gate;
use crate::meta::placement::splitting::SplitReason;
use crate::partitions::{LocalPartitionsView, pending_windows};

/// Why a message from another node is not taken; each shows before it has happened.
const REFUSALS: [&str; 13] = [
    "certificate",
    "full",
    "late",
    "malformed",
    "not_here",
    "not_taken_in",
    "other_cluster",
    "role",
    "stale_routes",
    "stopped",
    "stranger",
    "unknown_method",
    "unreadable",
];

/// Messages from other nodes that were not taken, by reason. Clones count together.
#[derive(Debug, Clone, Default)]
pub(crate) struct MessageMetrics(Family<RefusedMessage, Counter>);

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RefusedMessage {
    reason: &'static str,
}

impl MessageMetrics {
    /// Registers the metrics.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.sub_registry_with_prefix("varve_ingester").register(
            "refused_messages",
            "Rejected messages from other nodes, by reason",
            metrics.0.clone(),
        );
        for reason in REFUSALS {
            drop(metrics.0.get_or_create(&RefusedMessage { reason }));
        }
        metrics
    }

    /// Counts one message.
    pub(crate) fn refused(&self, reason: &'static str) {
        self.0.get_or_create(&RefusedMessage { reason }).inc();
    }

    /// What counts callers that do not prove with a certificate that they belong to the cluster: nobody hears what
    /// they have to say.
    pub(crate) fn unproven(&self) -> Counter {
        self.0.get_or_create_owned(&RefusedMessage { reason: "certificate" })
    }

    /// How many there were for one reason.
    #[cfg(test)]
    pub(crate) fn count(&self, reason: &'static str) -> u64 {
        self.0.get_or_create(&RefusedMessage { reason }).get()
    }
}

/// Why a replica was made anew.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repaired {
    /// Something that it had on disk was not what it had written.
    Damaged,
    /// Its state was not that of the others.
    Diverged,
    /// It lacked what it had acknowledged.
    Reverted,
}

/// What a node does about disks, clocks and replicas that fail.
#[derive(Debug, Clone, Default)]
pub(crate) struct RepairMetrics {
    replaced: Family<Repair, Counter>,
    slow_disk: Gauge,
    election_timeout: Gauge<f64, AtomicU64>,
    quiescent_replicas: Gauge,
    clock_ahead: Gauge,
    meta_stopped: Gauge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Repair {
    reason: &'static str,
}

/// The splits that this node has started.
#[derive(Debug, Clone, Default)]
pub(crate) struct SplitMetrics(Family<[(&'static str, &'static str); 1], Counter>);

impl SplitMetrics {
    /// Registers the metric.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "varve_ingester_splits_started",
            "Splits of partitions that this node has started, by reason",
            metrics.0.clone(),
        );
        for reason in SplitReason::ALL {
            drop(metrics.0.get_or_create(&[("reason", reason.name())]));
        }
        metrics
    }

    /// Counts one split.
    pub(crate) fn count(&self, reason: SplitReason) {
        self.0.get_or_create(&[("reason", reason.name())]).inc();
    }
}

impl Repaired {
    const ALL: [Self; 3] = [Self::Damaged, Self::Diverged, Self::Reverted];

    /// For the metric's label.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Damaged => "damaged",
            Self::Diverged => "diverged",
            Self::Reverted => "reverted",
        }
    }
}

impl RepairMetrics {
    /// Registers the metrics.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let registry = registry.sub_registry_with_prefix("varve_ingester");
        registry.register(
            "replaced_replicas",
            "Replicas on this node that were replaced by a new copy from the others, by reason",
            metrics.replaced.clone(),
        );
        for reason in Repaired::ALL.map(Repaired::reason) {
            drop(metrics.replaced.get_or_create(&Repair { reason }));
        }
        registry.register(
            "slow_disk",
            "1 if syncs of the Raft log are slow, so that other nodes lead",
            metrics.slow_disk.clone(),
        );
        registry.register_with_unit(
            "election_timeout",
            "Minimum time that replicas on this node wait for an unresponsive leader before they start an \
             election; longer on a slow disk",
            Unit::Seconds,
            metrics.election_timeout.clone(),
        );
        registry.register(
            "quiescent_replicas",
            "Replicas on this node that need no Raft timer or heartbeats of their own",
            metrics.quiescent_replicas.clone(),
        );
        registry.register_with_unit(
            "clock_ahead",
            "How far this node's clock is ahead of most others, or behind if negative",
            Unit::Seconds,
            metrics.clock_ahead.clone(),
        );
        registry.register(
            "meta_group_stopped",
            "1 if the node's copy of the cluster state has stopped, so that it does not see \
             changes of the cluster",
            metrics.meta_stopped.clone(),
        );
        metrics
    }

    /// Counts one replica.
    pub(crate) fn repaired(&self, reason: Repaired) {
        self.replaced.get_or_create(&Repair { reason: reason.reason() }).inc();
    }

    /// Notes whether other nodes should lead.
    pub(crate) fn set_slow_disk(&self, is_slow: bool) {
        self.slow_disk.set(i64::from(is_slow));
    }

    /// Notes how long replicas wait for elections.
    pub(crate) fn set_election_timeout(&self, timeout: ElectionTimeout) {
        self.election_timeout.set(timeout.range_ms().start as f64 / 1_000.0);
    }

    /// Notes how many replicas run no timer.
    pub(crate) fn set_quiescent_replicas(&self, count: usize) {
        self.quiescent_replicas.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Notes how far the clock is ahead.
    pub(crate) fn set_clock_ahead(&self, ahead_ms: i64) {
        self.clock_ahead.set(ahead_ms / 1_000);
    }

    /// Notes whether the node follows an old table.
    pub(crate) fn set_meta_stopped(&self, has_stopped: bool) {
        self.meta_stopped.set(i64::from(has_stopped));
    }
}

/// The work of block compaction.
#[derive(Debug, Clone, Default)]
pub(crate) struct CompactionMetrics {
    samples: Counter,
    read: Counter,
    written: Counter,
    failures: Counter,
    duration: Counter<f64, AtomicU64>,
}

impl CompactionMetrics {
    /// Registers the metrics.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let Self { samples, read, written, failures, duration } = metrics.clone();
        let registry = registry.sub_registry_with_prefix("varve_ingester_block_compaction");
        registry.register("samples", "Samples rewritten from chunks into blocks", samples);
        registry.register_with_unit(
            "read",
            "Size of the chunks that blocks replaced",
            Unit::Bytes,
            read,
        );
        registry.register_with_unit("written", "Size of the blocks written", Unit::Bytes, written);
        registry.register(
            "failures",
            "Steps of block compaction that failed or skipped corrupted data",
            failures,
        );
        registry.register_with_unit(
            "duration",
            "Time spent on block compaction, without its pauses",
            Unit::Seconds,
            duration,
        );
        metrics
    }

    /// Counts a completed step.
    pub(crate) fn completed(&self, step: &CompactionStep, duration: Duration) {
        self.samples.inc_by(step.samples);
        self.read.inc_by(step.chunk_bytes);
        self.written.inc_by(step.block_bytes);
        self.failures.inc_by(u64::from(step.damaged > 0));
        self.duration.inc_by(duration.as_secs_f64());
    }

    /// Counts a failed step.
    pub(crate) fn failed(&self) {
        self.failures.inc();
    }
}

/// What the ingester holds, read when it is asked for.
#[derive(Debug)]
pub(crate) struct IngesterMetrics {
    partitions: LocalPartitionsView,
    state: Weak<dyn StateStore>,
}

impl IngesterMetrics {
    /// Registers a collector over `partitions`.
    pub(crate) fn register(
        registry: &mut Registry,
        partitions: LocalPartitionsView,
        state: &Arc<dyn StateStore>,
    ) {
        registry.register_collector(Box::new(Self { partitions, state: Arc::downgrade(state) }));
    }
}

impl Collector for IngesterMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let partitions = self.partitions.all();
        let stragglers: usize = partitions.iter().map(|local| local.group.stragglers().len()).sum();
        let logged: u64 = partitions.iter().map(|local| local.group.logged_bytes()).sum();
        let pending_windows = pending_windows(&partitions);
        let partitions = partitions.iter().filter(|local| !local.is_copy());
        let refs_left = partitions.clone().map(|local| local.group.machine().ref_usage().left());
        let refs_left = refs_left.min().unwrap_or(model::SeriesRef::LIMIT);
        let stats: Vec<HeadStats> = partitions.map(|local| local.group.machine().stats()).collect();
        let total = |figure: fn(&HeadStats) -> u64| {
            i64::try_from(stats.iter().map(figure).sum::<u64>()).unwrap_or(i64::MAX)
        };
        let stored = self.state.upgrade().map_or(0, |state| state.size_bytes(Column::Chunks));
        for (name, help, value) in [
            (
                "varve_ingester_series",
                "Series in memory",
                total(|stats| stats.series - stats.evicted_series),
            ),
            (
                "varve_ingester_series_refs_left",
                "Series refs that are left for new series, in the local partition with the fewest",
                i64::from(refs_left),
            ),
            (
                "varve_ingester_evicted_series",
                "Inactive series that are only on disk",
                total(|stats| stats.evicted_series),
            ),
            (
                "varve_ingester_samples_stored",
                "Samples stored since the partitions were created",
                total(|stats| stats.samples),
            ),
            (
                "varve_ingester_sealed_chunk_bytes",
                "Bytes of sealed chunks and blocks, in memory and stored",
                total(|stats| stats.sealed_bytes),
            ),
            (
                "varve_ingester_stored_chunk_bytes",
                "Bytes of the files with chunks and blocks",
                i64::try_from(stored).unwrap_or(i64::MAX),
            ),
            (
                "varve_ingester_block_compaction_pending_windows",
                "Filled two-hour windows that are not yet compacted into blocks, summed over local replicas",
                i64::try_from(pending_windows).unwrap_or(i64::MAX),
            ),
            (
                "varve_ingester_log_bytes_since_checkpoint",
                "Bytes logged since each partition's last periodic checkpoint, which a restart would replay",
                i64::try_from(logged).unwrap_or(i64::MAX),
            ),
            (
                "varve_ingester_stragglers",
                "Replicas that have been behind for a long time, in partitions that this node \
                 leads",
                i64::try_from(stragglers).unwrap_or(i64::MAX),
            ),
        ] {
            let gauge = ConstGauge::new(value);
            let metric = encoder.encode_descriptor(name, help, None, gauge.metric_type())?;
            gauge.encode(metric)?;
        }
        self.encode_poisoned(&mut encoder)
    }
}

impl IngesterMetrics {
    fn encode_poisoned(&self, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let poisoned = self.state.upgrade().map_or(0, |state| state.poisoned_entries());
        let counter = ConstCounter::new(poisoned);
        let (name, help) = (
            "varve_ingester_poisoned_entries",
            "Log entries that this node could not apply since it started. Each one is a bug",
        );
        counter.encode(encoder.encode_descriptor(name, help, None, counter.metric_type())?)
    }
}

/// The space on the storage volume, as the gate last measured it.
#[derive(Debug)]
pub(crate) struct DiskMetrics(pub(crate) Gate);

impl Collector for DiskMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(disk) = self.0.disk() else { return Ok(()) };
        for (name, help, bytes) in [
            ("varve_ingester_disk_free_bytes", "Free space on the storage volume", disk.free_bytes),
            ("varve_ingester_disk_size_bytes", "Size of the storage volume", disk.total_bytes),
        ] {
            let gauge = ConstGauge::new(i64::try_from(bytes).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        Ok(())
    }
}
