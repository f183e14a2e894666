//! The settings of each role, with what the node knows of the others.

use chassis::limits::LimitsWatch;
use compactor::Retention;
use config::ConfigFile;

use super::{Role, StartError};
use crate::config::Config;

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
        let limits = Some(limits.clone());
        let features = config.querier.features.iter().flat_map(|names| names.split(','));
        let is_enabled = |feature: &str| features.clone().any(|name| name.trim() == feature);
        let gateway = gateway::Config {
            otlp_native_deltas: is_enabled("otlp-native-delta-ingestion"),
            type_and_unit_labels: is_enabled("type-and-unit-labels"),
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
            rules_max: config.ruler.evaluations_max,
            external_labels: file.external_labels(),
            limits: limits.clone(),
            ..config.querier.clone()
        };
        querier.validate().map_err(querier::Error::from)?;
        let ingester = ingester::Config {
            cluster: config.cluster.clone(),
            has_archive,
            awaits_stored_retention: true,
            is_retention_given: Some(config.flags.is_given("storage.retention.time")),
            limits: limits.clone(),
            ..config.ingester.clone()
        };
        ingester.validate().map_err(ingester::Error::from)?;
        if !target.has(Role::Ingester)
            && ingester.cluster.peers.is_empty()
            && !config.archive_read_only
        {
            return Err(StartError::NoPeers);
        }
        let ruler = ruler::Config {
            tenancy_enabled,
            cors_origin: Some(config.web.web_cors_origin.clone()),
            limits,
            ..config.ruler.clone()
        };
        ruler.validate().map_err(ruler::Error::from)?;
        let compactor = compactor::Config {
            retention: Retention::new(ingester.retention_time, file.archive_retention())?,
            bytes_max: Some(ingester.retention_size).filter(|bytes| *bytes > 0),
        };
        Ok(Self { gateway, ingester, querier, ruler, compactor })
    }
}
