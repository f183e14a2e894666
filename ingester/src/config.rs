//! Settings of the ingester.

mod cluster;

use std::path::PathBuf;
use std::time::Duration;

use chassis::limits::{LimitsWatch, TenantLimits};
use chassis::sizing::{self, MachineDefaults};
use config::{
    RETENTION_MS_MAX, RETENTION_MS_MIN, RangeError, RequestedRetention, check_durations_ms,
    check_numbers, parse_bytes, parse_duration, parse_ms,
};
use head::IDLE_MS_MIN;
use model::time::millis;

pub use cluster::ClusterConfig;

/// Ingesters have to keep what is not archived: more than a month of it is a mistake.
const ARCHIVE_LATE_MS_MAX: i64 = 31 * 24 * 3_600_000;

const MIB: u64 = 1 << 20;

const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
const CHECKPOINT_LOG_BYTES: u64 = 48 * MIB;

/// Each partition adds a frame to every write. Two per node are enough for every node to lead one, although leadership is
/// balanced only to within one.
const DEFAULT_PARTITIONS_PER_NODE: u32 = 2;

/// A single node needs several partitions to use several cores, and to share them with nodes that join later.
const DEFAULT_PARTITIONS_MIN: u32 = 4;

/// A metric lives on at least as many partitions as the cluster starts with, because later splits cut by key.
const DEFAULT_PARTITIONS_MAX: u32 = 6;

/// Settings of the ingester. Sizes are in bytes, times in milliseconds; flags also take `8MiB` and `10s`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "ingester")]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// Number of partitions in a new cluster, at most 10000; 0 for two per node in `--cluster.peers`, at least 4
    /// and at most 6. Has no effect on an existing cluster, whose partitions are split as it grows.
    #[arg(long = "ingester.partitions", default_value_t = 0)]
    pub partitions: u32,

    /// Time between two checkpoints of a partition, from 1s to 1h; a restart replays at most the log since the last one. 0 for
    /// one minute, or up to ten for large partitions.
    #[arg(long = "ingester.checkpoint-interval-ms", value_parser = parse_ms, default_value_t = 0)]
    pub checkpoint_interval_ms: u64,

    /// Size of the log at which a partition writes a checkpoint early, at least 1 MiB. 0 for twice the size of its last
    /// checkpoint, and at least 48 MiB.
    #[arg(long = "ingester.checkpoint-log-bytes", value_parser = parse_bytes::<u64>, default_value_t = 0)]
    pub checkpoint_log_bytes: u64,

    /// Size of the samples that may wait for a partition's log; further writes get 503.
    #[arg(long = "ingester.queue-bytes-max", value_parser = parse_bytes::<u64>, default_value_t = 8 * MIB)]
    pub queue_bytes_max: u64,

    /// Time limit of a write; slower ones get 503, and it is unknown whether they were stored.
    #[arg(long = "ingester.write-timeout-ms", value_parser = parse_ms, default_value_t = 10_000)]
    pub write_timeout_ms: u64,

    /// Maximum number of series per tenant in the whole cluster; samples of further series
    /// get 400. 0 for no limit.
    #[arg(long = "limits.series-max", default_value_t = 0)]
    pub series_max: u32,

    /// Resident memory above which writes get 503; 0 for 85 % of what the process may use.
    #[arg(long = "ingester.memory-limit", value_parser = parse_bytes::<u64>, default_value_t = 0)]
    pub memory_limit: u64,

    /// Time without a sample after which a series is evicted from memory, at least 30m; queries still find it. 0 leaves
    /// eviction to retention, which takes four to six hours.
    #[arg(long = "ingester.idle-series-timeout", default_value = "30m", value_parser = parse_duration)]
    pub idle_series_timeout: Duration,

    /// Do not rewrite filled two-hour windows into blocks, which are smaller and faster to query. Set it on all nodes to keep
    /// the option of a downgrade to 0.2.0. Existing blocks stay readable.
    #[arg(long = "ingester.disable-block-compaction")]
    pub disable_block_compaction: bool,

    /// How long raw samples are kept. If `storage.tsdb.retention.time` is set too, the longer one applies. The cluster stores
    /// this setting: a shorter value takes effect after 24 hours, and the default shortens nothing.
    #[arg(long = "storage.retention.time", default_value = "15d", value_parser = parse_duration)]
    pub retention_time: Duration,

    /// Maximum size of the stored chunks; above it, the oldest samples are deleted early. 0 for no limit. A lower value takes
    /// effect after 24 hours.
    #[arg(long = "storage.retention.size", value_parser = parse_bytes::<u64>, default_value_t = 0)]
    pub retention_size: u64,

    /// How long a delete can be undone before its samples are purged. Set the same value on all ingesters.
    #[arg(long = "storage.delete.grace", default_value = "24h", value_name = "DURATION", value_parser = parse_duration)]
    pub delete_grace: Duration,

    /// How long the archive keeps the files that a purge has replaced, for queries and backups that still read them.
    #[arg(long = "storage.delete.erase-delay", default_value = "24h", value_name = "DURATION", value_parser = parse_duration)]
    pub delete_erase_delay: Duration,

    /// Age at which samples are archived, measured from the newest sample. Samples that arrive later are added
    /// to the archive afterwards.
    #[arg(long = "archive.late", default_value = "12h", value_parser = parse_duration)]
    pub archive_late: Duration,

    /// Time between two recovery copies of recent samples to the archive; 0 disables recovery copies. An archive in the
    /// data directory gets none.
    #[arg(long = "archive.copy-interval", default_value = "5m", value_name = "DURATION", value_parser = parse_duration)]
    pub archive_copy_interval: Duration,

    /// File with at least 32 random bytes that encrypt Alertmanager configurations in recovery copies and backups. Without
    /// it, they are left out.
    #[arg(long = "archive.secrets-key-file", value_name = "FILE")]
    pub archive_secrets_key_file: Option<PathBuf>,

    /// Whether samples are to leave for an archive, even if the cluster does not know of one yet. Then none is deleted
    /// before. Set by the node.
    #[arg(skip)]
    pub has_archive: bool,

    /// Whether queries return only the samples of the data directory. Set by the node from `--archive.read-only`.
    #[arg(skip)]
    pub ignores_archive: bool,

    /// Whether a sample of 0 is stored at each new start timestamp. Set by the node from `--enable-feature`.
    #[arg(skip)]
    pub adds_start_zeros: bool,

    /// Whether the node will report the retention that is stored with the archive. If the cluster has an archive, nothing
    /// expires until then. Set by the node.
    #[arg(skip)]
    pub awaits_stored_retention: bool,

    /// What the flags that were given and the files request. Set by the node; without it, the flags' values count as given.
    #[arg(skip)]
    pub requested_retention: Option<RequestedRetention>,

    /// The data directory, in which the retention is stored. Set when the ingester starts.
    #[arg(skip)]
    pub storage_path: Option<PathBuf>,

    /// Maximum total size of the log kept for lagging remote storage endpoints; above it, they miss the
    /// oldest samples.
    #[arg(long = "storage.remote.log-bytes-max", value_parser = parse_bytes::<u64>, default_value_t = 4 << 30)]
    pub forward_log_bytes: u64,

    /// Maximum number of exemplars per tenant, divided among the partitions of each key range; the oldest are deleted
    /// first. 0 keeps none.
    #[arg(long = "storage.exemplars.max-exemplars", default_value_t = 100_000)]
    pub exemplars_max: u32,

    /// Maximum number of samples that a fragment of a query may read; the query fails if it needs more.
    #[arg(long = "ingester.query-samples-max", default_value_t = 2_000_000_000)]
    pub query_samples_max: u64,

    /// Maximum memory of a fragment of a query; the query fails if it needs more. 0 for an eighth of the memory that the
    /// process may use, and at least 512 MiB.
    #[arg(long = "ingester.query-bytes-max", value_parser = parse_bytes::<u64>, default_value_t = 0)]
    pub query_bytes_max: u64,

    /// Time limit of a fragment of a query.
    #[arg(long = "ingester.query-timeout-ms", value_parser = parse_ms, default_value_t = 120_000)]
    pub query_timeout_ms: u64,

    /// The other nodes, if there are any. Set by the node, whose other roles ask them, too.
    #[arg(skip)]
    pub cluster: ClusterConfig,

    /// What each tenant may do. Set by the node; without it, the flags hold for all tenants.
    #[arg(skip)]
    pub limits: Option<LimitsWatch>,
}

impl Config {
    pub(crate) fn requested_retention(&self) -> RequestedRetention {
        let age_ms = i64::try_from(self.retention_time.as_millis()).unwrap_or(RETENTION_MS_MAX);
        let of_flags = RequestedRetention::of_flags(Some(age_ms), Some(self.retention_size));
        self.requested_retention.unwrap_or(of_flags)
    }

    /// The most partitions that a cluster can be created with, or split to with `--to`.
    pub const PARTITIONS_MAX: u32 = 10_000;

    /// The number of partitions that a cluster of this many nodes starts with.
    #[must_use]
    pub fn default_partitions(nodes: usize) -> u32 {
        let nodes = u32::try_from(nodes).unwrap_or(u32::MAX);
        let partitions = nodes.saturating_mul(DEFAULT_PARTITIONS_PER_NODE);
        partitions.clamp(DEFAULT_PARTITIONS_MIN, DEFAULT_PARTITIONS_MAX)
    }

    /// The number of partitions of a cluster that this node bootstraps.
    pub(crate) fn initial_partitions(&self) -> u32 {
        match self.partitions {
            0 => Self::default_partitions(self.cluster.peers.len()),
            partitions => partitions,
        }
    }

    /// Resident memory beyond which writes are refused: as set, or what suits the machine.
    #[must_use]
    pub fn memory_limit_bytes(&self) -> u64 {
        match self.memory_limit {
            0 => chassis::memory::default_limit_bytes(),
            bytes => bytes,
        }
    }

    /// The memory limit of a fragment of a query.
    #[must_use]
    pub fn query_bytes(&self) -> u64 {
        match self.query_bytes_max {
            0 => {
                let defaults = MachineDefaults::within(Some(self.memory_limit_bytes()));
                sizing::query_bytes(defaults.queries_bytes) as u64
            }
            bytes => bytes,
        }
    }

    /// The time between two checkpoints of a small partition.
    pub(crate) const fn checkpoint_interval(&self) -> Duration {
        match self.checkpoint_interval_ms {
            0 => CHECKPOINT_INTERVAL,
            interval_ms => Duration::from_millis(interval_ms),
        }
    }

    /// The size of the log at which a small partition writes a checkpoint early.
    pub(crate) const fn checkpoint_log_limit(&self) -> u64 {
        match self.checkpoint_log_bytes {
            0 => CHECKPOINT_LOG_BYTES,
            bytes => bytes,
        }
    }

    /// Has `limits` say what the flags do.
    pub fn set_limits(&self, limits: &mut TenantLimits) {
        limits.max_global_series_per_user = self.series_max as usize;
    }

    /// What each tenant may do.
    pub(crate) fn limits(&self) -> LimitsWatch {
        self.limits
            .clone()
            .unwrap_or_else(|| LimitsWatch::of_flags(|limits| self.set_limits(limits)))
    }

    /// `--archive.late` in milliseconds.
    pub(crate) fn archive_late_ms(&self) -> i64 {
        millis(self.archive_late)
    }

    /// Checks that the settings can work.
    ///
    /// # Errors
    /// Names the first flag that cannot.
    pub fn validate(&self) -> Result<(), RangeError> {
        let interval_ms = millis(self.checkpoint_interval()).unsigned_abs();
        check_numbers([
            ("ingester.partitions", u64::from(self.partitions), 0, Self::PARTITIONS_MAX.into()),
            ("ingester.checkpoint-interval-ms", interval_ms, 1_000, 3_600_000),
            ("ingester.checkpoint-log-bytes", self.checkpoint_log_limit(), MIB, 1 << 40),
            ("ingester.queue-bytes-max", self.queue_bytes_max, MIB, 1 << 31),
            ("ingester.write-timeout-ms", self.write_timeout_ms, 1, 3_600_000),
            ("storage.exemplars.max-exemplars", u64::from(self.exemplars_max), 0, 100_000_000),
            ("ingester.query-samples-max", self.query_samples_max, 1, u64::MAX),
            ("ingester.query-bytes-max", self.query_bytes(), MIB, 1 << 44),
            ("ingester.query-timeout-ms", self.query_timeout_ms, 1, 3_600_000),
            ("cluster.replication-factor", u64::from(self.cluster.replication_factor), 1, 9),
            ("cluster.copy-bytes-per-second", self.cluster.copy_bytes_per_second, MIB, 1 << 40),
        ])?;
        let retention_ms = millis(self.retention_time);
        let idle_ms = Some(millis(self.idle_series_timeout)).filter(|idle_ms| *idle_ms != 0);
        let copy_ms = Some(millis(self.archive_copy_interval)).filter(|copy_ms| *copy_ms != 0);
        check_durations_ms([
            (
                "ingester.idle-series-timeout",
                idle_ms.unwrap_or(IDLE_MS_MIN),
                IDLE_MS_MIN,
                RETENTION_MS_MAX,
            ),
            ("storage.retention.time", retention_ms, RETENTION_MS_MIN, RETENTION_MS_MAX),
            ("archive.late", millis(self.archive_late), 0, ARCHIVE_LATE_MS_MAX),
            ("archive.copy-interval", copy_ms.unwrap_or(1_000), 1_000, 24 * 3_600_000),
        ])
    }
}

impl Default for Config {
    fn default() -> Self {
        chassis::flag_defaults()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        config: Config,
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
    }

    #[test]
    fn a_new_cluster_has_four_or_six_partitions_unless_the_flag_is_set() {
        let initial = |partitions, nodes| {
            let peers = vec!["a:9095".to_owned(); nodes];
            let cluster = ClusterConfig { peers, ..ClusterConfig::default() };
            Config { partitions, cluster, ..Config::default() }.initial_partitions()
        };
        let defaults = [0, 1, 2, 3, 1_000].map(|nodes| initial(0, nodes));
        assert_eq!(defaults, [4, 4, 4, 6, 6]);
        assert_eq!(initial(1, 3), 1);
    }

    #[test]
    fn a_setting_that_cannot_work_is_named() {
        for (flag, expected) in [
            (
                "--storage.retention.time=1h",
                "--storage.retention.time is 1h, it must be between 2h and 100y",
            ),
            ("--archive.late=32d", "--archive.late is 32d, it must be between 0s and 31d"),
        ] {
            let flags = Flags::parse_from(["varve", flag]);
            assert_eq!(flags.config.validate().unwrap_err().to_string(), expected);
        }
    }
}
