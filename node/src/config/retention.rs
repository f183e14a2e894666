//! The retention settings of a process: its flags, its configuration file and its limits file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use chassis::limits::LimitsWatch;
use compactor::{RetentionError, RetentionInEffect, RetentionSettings, StoredRetention};
use config::{ConfigFile, RETENTION_MS_MAX, RequestedRetention};
use model::{TenantId, Tier};
use tokio::sync::watch;

use super::Config;
use super::target::Role;

/// What a reload cannot change. Only a flag that was given counts.
#[derive(Debug, Clone)]
pub(crate) struct RetentionFlags {
    requested: RequestedRetention,
    has_file: bool,
    /// On the volume that a percentage refers to.
    folder: PathBuf,
}

/// The retention that status routes show: the archive's, that of the ingesters, or else the flags'.
#[derive(Debug, Clone)]
pub(crate) struct ShownRetention {
    /// `None` in a process with an ingester.
    flags: Option<(Duration, u64)>,
    in_effect: watch::Receiver<RetentionInEffect>,
}

impl RetentionFlags {
    pub(crate) fn of(
        Config { flags, ingester, config_file, storage, archive, .. }: &Config,
    ) -> Self {
        let age_ms = i64::try_from(ingester.retention_time.as_millis()).unwrap_or(RETENTION_MS_MAX);
        let mut requested = RequestedRetention::of_flags(
            flags.is_given("storage.retention.time").then_some(age_ms),
            flags.is_given("storage.retention.size").then_some(ingester.retention_size),
        );
        let has_file = config_file.is_some();
        requested.is_uncertain =
            !has_file && ingester::had_retention_in_file(&storage.storage_path);
        let place = archive.place().map(|url| url.strip_prefix("file://").unwrap_or(url));
        let folder = place.map(Path::new).filter(|path| path.is_absolute());
        Self { requested, has_file, folder: folder.unwrap_or(&storage.storage_path).to_owned() }
    }

    /// The raw retention of a process with these flags and this configuration.
    pub(crate) fn requested(&self, file: &ConfigFile) -> RequestedRetention {
        let section = file.tsdb_retention();
        let volume_bytes = section.percentage.and_then(|_| ingester::volume_bytes(&self.folder));
        self.requested.with_file(section, volume_bytes)
    }

    /// The same with the tenants' retention periods.
    pub(crate) fn of_ingester(
        &self,
        file: &ConfigFile,
        limits: &LimitsWatch,
    ) -> RequestedRetention {
        let tenants_age_ms = limits.retention_ms().into_values().max().unwrap_or(0);
        RequestedRetention { tenants_age_ms, ..self.requested(file) }
    }

    /// Its settings for the archive.
    pub(crate) fn with(&self, file: &ConfigFile) -> Result<RetentionSettings, RetentionError> {
        RetentionSettings::new(self.requested(file), self.has_file.then_some(file))
    }
}

impl ShownRetention {
    pub(crate) fn new(Config { ingester, target, .. }: &Config, stored: &StoredRetention) -> Self {
        let flags = (ingester.retention_time, ingester.retention_size);
        Self {
            flags: (!target.has(Role::Ingester)).then_some(flags),
            in_effect: stored.in_effect(),
        }
    }

    /// How long a tenant's raw samples are kept, unless a selector chooses them, and the size limit; 0 for none.
    pub(crate) fn raw(&self, tenant: &TenantId) -> (Duration, u64) {
        let now = self.in_effect.borrow();
        self.flags.filter(|_| !now.is_stored).unwrap_or_else(|| {
            (now.config.retention.usual(tenant, Tier::Raw), now.config.bytes_max.unwrap_or(0))
        })
    }
}
