//! What an operator does to a simulated node whose cluster goes back in time: volumes, the secrets key, and restores.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use archive::store::ArchiveStore;
use tempfile::TempDir;

use super::{Platter, REPEAT, Site};
use crate::control_plane::restore::PreparedRestore;
use crate::role::Ingester;
use crate::simulation::records_model::KeyId;

/// Between two recovery copies.
const COPY_INTERVAL: Duration = Duration::from_secs(2);

/// The files that a node reads beside its stores, and its access to the archive.
#[derive(Debug)]
pub(super) struct RecoverySetting {
    directory: TempDir,
    secrets_key: Option<KeyId>,
    /// Stands for the archive's lease, which a node on a copy of its volume lacks until a take-over.
    has_lease: bool,
}

impl Platter {
    pub(in crate::simulation) fn snapshot(&self) -> Self {
        Self { log: Arc::new(self.log.durable_copy()), state: Arc::new(self.state.durable_copy()) }
    }
}

impl Site {
    /// Prepares a site that has not started.
    pub(in crate::simulation) fn expect_recoveries(&mut self) {
        self.config.archive_copy_interval = COPY_INTERVAL;
        let directory = tempfile::tempdir().unwrap();
        *self.recovery.get_mut() =
            Some(RecoverySetting { directory, secrets_key: None, has_lease: true });
    }

    /// Replaces the volume of a node that does not run.
    pub(in crate::simulation) fn set_disk(&self, disk: Platter) {
        *self.disk.lock() = disk;
    }

    /// Sets the key of the next start.
    pub(in crate::simulation) fn set_secrets_key(&self, key: Option<KeyId>) {
        self.with_recovery(|setting| setting.secrets_key = key);
    }

    /// A process that starts without the lease waits for it, and one that has it keeps it.
    pub(in crate::simulation) fn set_lease(&self, has_lease: bool) {
        self.with_recovery(|setting| setting.has_lease = has_lease);
    }

    pub(in crate::simulation) fn directory(&self) -> PathBuf {
        self.with_recovery(|setting| setting.directory.path().to_owned()).unwrap()
    }

    pub(in crate::simulation) fn key_file(&self, KeyId(id): KeyId) -> PathBuf {
        let path = self.directory().join(format!("key-{id}"));
        fs::write(&path, id.to_string().repeat(32)).unwrap();
        path
    }

    pub(super) fn secrets_key_file(&self) -> Option<PathBuf> {
        Some(self.key_file(self.with_recovery(|setting| setting.secrets_key)??))
    }

    pub(super) fn prepared_restore(&self) -> Option<PreparedRestore> {
        self.with_recovery(|setting| PreparedRestore::load(setting.directory.path()).unwrap())?
    }

    /// Does what a node does before it writes to its archive.
    pub(super) async fn await_lease(&self, ingester: &Ingester, store: &ArchiveStore) {
        while let Some(has_lease) = self.with_recovery(|setting| setting.has_lease) {
            if has_lease && Box::pin(ingester.archiver().protect_copies(store, false)).await.is_ok()
            {
                return;
            }
            tokio::time::sleep(REPEAT).await;
        }
    }

    fn with_recovery<T>(&self, access: impl FnOnce(&mut RecoverySetting) -> T) -> Option<T> {
        self.recovery.lock().as_mut().map(access)
    }
}
