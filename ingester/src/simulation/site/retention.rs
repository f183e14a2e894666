//! The retention setting of a simulated node.
//!
//! A node keeps the agreed retention in a file beside its stores, so it gets a real directory.

use std::sync::atomic::Ordering;

use config::RequestedRetention;
use tempfile::TempDir;

use super::Site;
use crate::config::Config;

/// The operator's setting for one node, and the directory of that node's record.
#[derive(Debug)]
pub(super) struct RetentionSetting {
    age_ms: i64,
    /// The setting that the last process has read. A process reloads it only once it has started.
    loaded_ms: i64,
    directory: TempDir,
}

impl RetentionSetting {
    fn new(age_ms: i64) -> Self {
        Self { age_ms, loaded_ms: age_ms, directory: tempfile::tempdir().unwrap() }
    }

    fn load(&mut self) -> RequestedRetention {
        self.loaded_ms = self.age_ms;
        RequestedRetention::of_flags(Some(self.age_ms), None)
    }
}

impl Site {
    /// Sets the retention of the running process and of later ones. The first call must precede the first start.
    pub(in crate::simulation) fn set_retention_ms(&self, age_ms: i64) {
        self.retention.lock().get_or_insert_with(|| RetentionSetting::new(age_ms)).age_ms = age_ms;
        if let Some(runtime) = self.runtime() {
            let _inside = runtime.enter();
            self.reload_retention();
        }
    }

    /// The shortest setting that this node may report to others.
    pub(in crate::simulation) fn retention_ms(&self) -> Option<i64> {
        self.retention.lock().as_ref().map(|it| it.age_ms.min(it.loaded_ms))
    }

    /// Advances the wall clock, but no timer.
    pub(in crate::simulation) fn skip_ms(&self, length_ms: i64) {
        self.clock.skipped_ms.fetch_add(length_ms, Ordering::Relaxed);
    }

    /// The configuration of a process that starts now.
    pub(super) fn load_config(&self) -> Config {
        let mut config = self.config.clone();
        config.archive_secrets_key_file = self.secrets_key_file();
        if let Some(setting) = self.retention.lock().as_mut() {
            config.requested_retention = Some(setting.load());
            config.storage_path = Some(setting.directory.path().to_owned());
        }
        config
    }

    pub(super) fn reload_retention(&self) {
        let Some(ingester) = self.ingester() else { return };
        if let Some(setting) = self.retention.lock().as_mut() {
            ingester.request_retention(setting.load());
        }
    }

    pub(super) fn lose_retention_record(&self) {
        if let Some(setting) = self.retention.lock().as_mut() {
            *setting = RetentionSetting::new(setting.age_ms);
        }
    }
}
