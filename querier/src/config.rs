//! Settings of the querier. Flags that Prometheus has, too, have Prometheus' names and defaults.

use std::time::Duration;

use chassis::limits::{LimitsWatch, TenantLimits};
use chassis::sizing::{self, MachineDefaults};
use config::{RangeError, check_durations_ms, check_numbers, parse_bytes, parse_count};
use model::Labels;
use model::time::{DurationError, parse_duration_ms};
use promql::parse::ParseOptions;
use promql::plan::Pushdown;

use crate::features::Features;

const MIB: usize = 1 << 20;

/// The default lookback delta.
const LOOKBACK: &str = "5m";

/// The longest time that a setting may name: a year. Sums of a few of them cannot overflow.
const DURATION_MS_MAX: i64 = 366 * 86_400_000;

/// Settings of the querier. Sizes are in bytes, times in milliseconds (flags take `2m`, `512MiB`).
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "querier")]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// Time limit of a query, including time in the queue; slower ones get 503. The `timeout` parameter of
    /// a request can shorten it.
    #[arg(long = "query.timeout", value_parser = parse_duration_ms, default_value = "2m")]
    pub timeout_ms: i64,

    /// Maximum number of samples that a query may hold in the querier's memory; larger ones get 422.
    #[arg(long = "query.max-samples", value_parser = parse_count, default_value_t = 50_000_000)]
    pub samples_max: usize,

    /// Maximum number of queries that run at the same time; further ones wait.
    #[arg(long = "query.max-concurrency", value_parser = parse_count, default_value_t = 20)]
    pub concurrency_max: usize,

    /// Maximum number of SQL queries that run at the same time, each on a low-priority thread; further ones wait.
    /// 0 turns SQL off.
    #[arg(long = "query.sql-max-concurrency", default_value_t = 4)]
    pub sql_concurrency_max: usize,

    /// Maximum number of queued queries; further ones get 503. They may also take at most half of
    /// `--query.total-memory-bytes-max`.
    #[arg(long = "query.max-queued", default_value_t = 5_000)]
    pub queued_max: usize,

    /// How far back an instant vector looks for the newest sample. The parameter `lookback_delta` of a
    /// request overrides it.
    #[arg(long = "query.lookback-delta", value_parser = parse_lookback_ms, default_value = LOOKBACK)]
    pub lookback_ms: i64,

    /// Log queries slower than this, with their Grafana dashboard and panel; 0 disables the log.
    #[arg(
        long = "query.log-slower-than",
        value_name = "DURATION",
        value_parser = parse_duration_ms,
        default_value = "10s"
    )]
    pub slow_ms: i64,

    /// Maximum memory of a query; larger ones get 422. 0 for half of `--query.total-memory-bytes-max`, and at least 512 MiB.
    #[arg(long = "query.memory-bytes-max", value_parser = parse_bytes::<usize>, default_value_t = 0)]
    pub query_memory_bytes_max: usize,

    /// Maximum memory of all queries together; a query that would exceed it gets 503. 0 for a quarter of
    /// the memory available to the process.
    #[arg(long = "query.total-memory-bytes-max", value_parser = parse_bytes::<usize>, default_value_t = 0)]
    pub total_memory_bytes_max: usize,

    /// Memory of the result cache, which lets a repeated range query compute only new steps; 0 turns it
    /// off.
    #[arg(long = "query.cache-bytes-max", value_parser = parse_bytes::<usize>, default_value_t = 128 * MIB)]
    pub cache_bytes_max: usize,

    /// Disk space for caching reads from a remote archive, in the directory `archive-cache`
    /// of the storage path; 0 turns it off. By default a tenth of the free space, and at most 10 GiB.
    #[arg(long = "archive.cache-bytes-max", value_parser = parse_bytes::<u64>)]
    pub archive_cache_bytes_max: Option<u64>,

    /// Target size of a shard of an archive query, in rollups; a day of a series' raw samples counts as 256.
    /// Shards run in parallel, and on other queriers. 0 turns sharding off.
    #[arg(long = "query.shard-rollups", value_parser = parse_count, default_value_t = 1_000_000)]
    pub shard_rollups: usize,

    /// Record which metrics and labels queries use, for `varve usage`. Use the same value on all nodes.
    #[arg(long = "query.usage.enabled", value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1)]
    #[arg(require_equals = true, default_value = "true", default_missing_value = "true")]
    pub usage_enabled: bool,

    /// How often newly used metrics and labels are stored in the cluster. A crash loses those of one interval.
    #[arg(
        long = "query.usage.flush-interval",
        value_name = "DURATION",
        value_parser = parse_duration_ms,
        default_value = "1m"
    )]
    pub usage_flush_interval_ms: i64,

    /// Experimental features to enable, separated by commas: promql-experimental-functions,
    /// promql-extended-range-selectors, promql-binop-fill-modifiers, promql-delayed-name-removal,
    /// use-start-timestamps, type-and-unit-labels, otlp-native-delta-ingestion,
    /// created-timestamp-zero-ingestion, extra-scrape-metrics.
    #[arg(long = "enable-feature", value_name = "NAMES")]
    pub features: Vec<String>,

    /// Whether requests name their tenant in `X-Scope-OrgID`. Without it all is one tenant's,
    /// `anonymous`. Set by the node from `--tenancy.enabled`, which all roles share.
    #[arg(skip)]
    pub tenancy_enabled: bool,

    /// Whether this process takes remote write, too, which clients are told. Set by the node from its roles.
    #[arg(skip)]
    pub takes_writes: bool,

    /// `--ingester.memory-limit`, if it is set. Set by the node.
    #[arg(skip)]
    pub memory_limit_bytes: Option<u64>,

    /// Whether the admin API is enabled. Set by the node from `--web.enable-admin-api`.
    #[arg(skip)]
    pub has_admin_api: bool,

    /// How many rules may be evaluated at a time, beside all queries. Set by the node from `--rules.max-concurrent-evals`.
    #[arg(skip = 4_usize)]
    pub rules_max: usize,

    /// What other Prometheus that read from here tell this node's series by. Set by the node from
    /// `global.external_labels` of its configuration file.
    #[arg(skip = Labels::empty())]
    pub external_labels: Labels,

    /// Whether aggregations begin where the samples are. They always do; tests compare with what comes
    /// out when they do not.
    #[arg(skip)]
    pub pushdown: Pushdown,

    /// What each tenant may do. Set by the node; without it, the flags hold for all tenants.
    #[arg(skip)]
    pub limits: Option<LimitsWatch>,
}

impl Config {
    /// Memory of all queries together: as set, or what suits the machine.
    #[must_use]
    pub fn total_memory_bytes(&self) -> usize {
        match self.total_memory_bytes_max {
            0 => MachineDefaults::current().queries_bytes,
            bytes => bytes,
        }
    }

    /// The memory limit of one query.
    #[must_use]
    pub fn query_memory_bytes(&self) -> usize {
        match self.query_memory_bytes_max {
            0 if self.total_memory_bytes_max == 0 => {
                sizing::query_bytes(MachineDefaults::within(self.memory_limit_bytes).queries_bytes)
            }
            0 => sizing::query_bytes(self.total_memory_bytes_max),
            bytes => bytes,
        }
    }

    /// Has `limits` say what the flags do.
    pub fn set_limits(&self, limits: &mut TenantLimits) {
        limits.max_samples_per_query = self.samples_max;
        limits.max_estimated_memory_consumption_per_query = self.query_memory_bytes();
    }

    /// What each tenant may do.
    pub(crate) fn limits(&self) -> LimitsWatch {
        self.limits
            .clone()
            .unwrap_or_else(|| LimitsWatch::of_flags(|limits| self.set_limits(limits)))
    }

    /// The parts of the language that are enabled.
    #[must_use]
    pub fn parse_options(&self) -> ParseOptions {
        Features::named(&self.features).parse
    }

    /// How long a query may take before it is logged; zero for ever.
    pub(crate) const fn slow(&self) -> Duration {
        Duration::from_millis(self.slow_ms.unsigned_abs())
    }

    /// Checks that the settings can work.
    ///
    /// # Errors
    /// Names the first flag that cannot.
    pub fn validate(&self) -> Result<(), RangeError> {
        check_durations_ms([
            ("query.timeout", self.timeout_ms, 1, DURATION_MS_MAX),
            ("query.lookback-delta", self.lookback_ms, 1, DURATION_MS_MAX),
            ("query.usage.flush-interval", self.usage_flush_interval_ms, 100, DURATION_MS_MAX),
        ])?;
        check_numbers([
            ("query.max-samples", self.samples_max, 1, 1 << 40),
            ("query.max-concurrency", self.concurrency_max, 1, 1 << 16),
            ("query.sql-max-concurrency", self.sql_concurrency_max, 0, 1 << 10),
            ("query.max-queued", self.queued_max, 0, 1 << 16),
            ("query.memory-bytes-max", self.query_memory_bytes(), MIB, 1 << 44),
            ("query.total-memory-bytes-max", self.total_memory_bytes(), MIB, 1 << 44),
            ("query.cache-bytes-max", self.cache_bytes_max, 0, 1 << 44),
        ])?;
        let disk_bytes = self.archive_cache_bytes_max.unwrap_or_default();
        check_numbers([("archive.cache-bytes-max", disk_bytes, 0, 1 << 44)])
    }
}

impl Default for Config {
    fn default() -> Self {
        chassis::flag_defaults()
    }
}

/// As in Prometheus, zero stands for the default.
fn parse_lookback_ms(text: &str) -> Result<i64, DurationError> {
    match parse_duration_ms(text)? {
        0 => parse_duration_ms(LOOKBACK),
        lookback_ms => Ok(lookback_ms),
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        config: Config,
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
        let config = Flags::parse_from(["varve", "--query.timeout=90s"]).config;
        assert_eq!(config.timeout_ms, 90_000);
    }

    #[test]
    fn the_help_names_every_experimental_part_of_the_language() {
        let help = Flags::command().render_long_help().to_string();
        for name in [
            "promql-experimental-functions",
            "promql-extended-range-selectors",
            "promql-binop-fill-modifiers",
            "promql-delayed-name-removal",
            "use-start-timestamps",
            "type-and-unit-labels",
        ] {
            assert!(help.contains(name), "{name} is not in:\n{help}");
        }
    }

    #[test]
    fn a_query_gets_half_of_the_memory_of_all_unless_its_flag_is_set() {
        let limit = |total_memory_bytes_max, query_memory_bytes_max| {
            let config =
                Config { total_memory_bytes_max, query_memory_bytes_max, ..Config::default() };
            config.query_memory_bytes()
        };
        assert_eq!(limit(4_096 * MIB, 0), 2_048 * MIB);
        assert_eq!(limit(3 * MIB, 0), 512 * MIB);
        assert_eq!(limit(4_096 * MIB, MIB), MIB);
    }

    #[test]
    fn a_setting_that_cannot_work_is_named() {
        let text = |config: Config| config.validate().unwrap_err().to_string();
        assert_eq!(
            text(Config { concurrency_max: 0, ..Config::default() }),
            "--query.max-concurrency is 0, it must be between 1 and 65536"
        );
        assert_eq!(
            text(Config { timeout_ms: 0, ..Config::default() }),
            "--query.timeout is 0s, it must be between 1ms and 366d"
        );
    }
}
