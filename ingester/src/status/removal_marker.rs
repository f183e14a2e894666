//! The file in which a node records that it was removed as permanently stopped, because its own table may never say so.
//!
//! The file contains the cluster's ID. `varve cluster recover` changes that ID, so the file does not affect a recovered directory.

use std::fs;
use std::path::{Path, PathBuf};

use chassis::atomic_file;
use tracing::warn;
use uuid::Uuid;

/// The record of a data directory's removal from one cluster.
#[derive(Debug, Clone)]
pub(crate) struct RemovalMarker {
    path: PathBuf,
    cluster: Uuid,
}

impl RemovalMarker {
    pub(crate) fn new(storage_path: &Path, cluster: Uuid) -> Self {
        Self { path: storage_path.join("removed-from-cluster"), cluster }
    }

    pub(crate) fn is_set(&self) -> bool {
        fs::read_to_string(&self.path).is_ok_and(|text| text == self.cluster.to_string())
    }

    /// Blocks until the file is on disk. That happens once, on a node that no longer serves.
    pub(crate) fn set(&self) {
        let text = self.cluster.to_string();
        if let Err(error) =
            atomic_file::write(&self.path, text.as_bytes(), atomic_file::DEFAULT_MODE)
        {
            warn!(path = %self.path.display(), %error, "failed to record the removal of this node; do not restart it");
        }
    }
}
