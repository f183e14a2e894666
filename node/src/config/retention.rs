//! The retention flags of a node. Only one that was given may change the retention that is stored with the archive.

use std::time::Duration;

use compactor::{RetentionError, RetentionInEffect, RetentionSettings, StoredRetention};
use config::ConfigFile;
use model::{TenantId, Tier};
use tokio::sync::watch;

use super::Config;

/// The flags that were given.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetentionFlags {
    time: Option<Duration>,
    size: Option<u64>,
    has_file: bool,
}

/// The retention that status routes show: the archive's, or else the flag's.
#[derive(Debug, Clone)]
pub(crate) struct ShownRetention {
    flag: Duration,
    in_effect: watch::Receiver<RetentionInEffect>,
}

impl RetentionFlags {
    pub(crate) fn of(Config { flags, ingester, config_file, .. }: &Config) -> Self {
        Self {
            time: flags.is_given("storage.retention.time").then_some(ingester.retention_time),
            size: flags.is_given("storage.retention.size").then_some(ingester.retention_size),
            has_file: config_file.is_some(),
        }
    }

    /// The settings of a node with these flags and this configuration.
    pub(crate) fn with(self, file: &ConfigFile) -> Result<RetentionSettings, RetentionError> {
        RetentionSettings::new(self.time, self.size, self.has_file.then_some(file))
    }
}

impl ShownRetention {
    pub(crate) fn new(config: &Config, stored: &StoredRetention) -> Self {
        Self { flag: config.ingester.retention_time, in_effect: stored.in_effect() }
    }

    /// How long a tenant's raw samples are kept, unless a selector chooses them.
    pub(crate) fn raw(&self, tenant: &TenantId) -> Duration {
        let now = self.in_effect.borrow();
        if now.is_stored { now.config.retention.usual(tenant, Tier::Raw) } else { self.flag }
    }
}
