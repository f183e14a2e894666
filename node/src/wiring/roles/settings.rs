//! The settings of each role, with what the node knows of the others.

use std::time::Duration;

use chassis::limits::LimitsWatch;
use compactor::Retention;
use config::ConfigFile;
use config::scrape_job::ScrapeFeatures;
use tracing::warn;

use super::StartError;
use crate::config::Config;
use crate::config::retention::RetentionFlags;
use crate::config::target::Role;

/// The largest value of `--storage.exemplars.max-exemplars`.
const EXEMPLARS_MAX: u64 = 100_000_000;

/// The smallest memory budget of alerts.
const ALERT_BYTES_MIN: u64 = 64 << 20;

/// Settings that are checked.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) gateway: gateway::Config,
    pub(super) ingester: ingester::Config,
    pub(super) querier: querier::Config,
    pub(super) ruler: ruler::Config,
    pub(super) compactor: compactor::Config,
}

impl Settings {
    /// Checks them before anything is opened: a wrong flag costs no start of a store. Each role checks its own once
    /// more.
    pub(super) fn of(
        config: &Config,
        file: &ConfigFile,
        has_archive: bool,
        limits: &LimitsWatch,
    ) -> Result<Self, StartError> {
        let (target, tenancy_enabled) = (&config.target, config.tenancy_enabled);
        let requested = RetentionFlags::of(config).of_ingester(file, limits);
        let limits = Some(limits.clone());
        let features = config.querier.features.iter().flat_map(|names| names.split(','));
        let is_enabled = |feature: &str| features.clone().any(|name| name.trim() == feature);
        let adds_start_zeros = is_enabled("created-timestamp-zero-ingestion");
        let gateway = gateway::Config {
            memory_limit_bytes: config.ingester.memory_limit_bytes(),
            scrape_features: ScrapeFeatures {
                reads_created_timestamps: adds_start_zeros,
                has_extra_metrics: is_enabled("extra-scrape-metrics"),
            },
            otlp_native_deltas: is_enabled("otlp-native-delta-ingestion"),
            type_and_unit_labels: is_enabled("type-and-unit-labels"),
            disables_remote_write: config.flags.is_off("web.enable-remote-write-receiver"),
            disables_otlp: config.flags.is_off("web.enable-otlp-receiver"),
            lookback_ms: config.querier.lookback_ms,
            tenancy_enabled,
            cors_origin: Some(config.web.web_cors_origin.clone()),
            limits: limits.clone(),
            ..config.gateway.clone()
        };
        gateway.validate().map_err(gateway::Error::from)?;
        let querier = querier::Config {
            tenancy_enabled,
            takes_writes: target.has(Role::Gateway),
            has_admin_api: config.web.web_enable_admin_api,
            rules_max: config.ruler.queries_max(),
            external_labels: file.external_labels(),
            limits: limits.clone(),
            ..config.querier.clone()
        };
        querier.validate().map_err(querier::Error::from)?;
        let ingester = ingester::Config {
            has_archive,
            ignores_archive: config.archive_read_only,
            adds_start_zeros,
            requested_retention: Some(requested),
            limits: limits.clone(),
            ..of_ingester(config, file)
        };
        ingester.validate().map_err(ingester::Error::from)?;
        if !target.has(Role::Ingester)
            && ingester.cluster.peers.is_empty()
            && !config.archive_read_only
        {
            return Err(StartError::NoPeers);
        }
        let ruler = ruler::Config { limits, ..of_ruler(config) };
        ruler.validate().map_err(ruler::Error::from)?;
        // The stored retention replaces all of this but the distributions.
        let raw = Duration::from_millis(requested.validated_age_ms().unsigned_abs());
        let compactor = compactor::Config {
            retention: Retention::new(raw, file.archive_retention())?,
            bytes_max: requested.bytes.filter(|bytes| *bytes > 0),
        };
        Ok(Self { gateway, ingester, querier, ruler, compactor })
    }
}

fn of_ruler(config: &Config) -> ruler::Config {
    // An ingester needs most of the memory for its series.
    let divisor = if config.target.has(Role::Ingester) { 4 } else { 2 };
    let alert_bytes = (config.ingester.memory_limit_bytes() / divisor).max(ALERT_BYTES_MIN);
    let is_derived = !config.flags.is_given("limits.alerts-max");
    ruler::Config {
        tenancy_enabled: config.tenancy_enabled,
        lookback_ms: config.querier.lookback_ms,
        cors_origin: Some(config.web.web_cors_origin.clone()),
        alert_bytes_max: usize::try_from(alert_bytes).ok().filter(|_| is_derived),
        ..config.ruler.clone()
    }
}

fn of_ingester(config: &Config, file: &ConfigFile) -> ingester::Config {
    let requested = RetentionFlags::of(config).requested(file);
    if requested.age_ms.is_none() && requested.bytes.is_some_and(|bytes| bytes > 0) {
        warn!(
            "only a retention size is set; unlike in Prometheus, the retention time applies too, so set \
             storage.tsdb.retention.time to keep samples longer"
        );
    }
    let of_file = file.exemplars_max().map_or(0, |count| count.min(EXEMPLARS_MAX));
    ingester::Config {
        cluster: config.cluster.clone(),
        awaits_stored_retention: true,
        // The key had no effect in earlier versions, so it only raises the limit.
        exemplars_max: config.ingester.exemplars_max.max(u32::try_from(of_file).unwrap_or(0)),
        ..config.ingester.clone()
    }
}
