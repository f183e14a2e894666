//! Copies of the state whose log has gone back. Each is kept until the leader of partition 0 has merged it.
//!
//! ```text
//!  copies/state/orphans/<lineage>_<N>_<taken>.json      the whole copy N
//!                       secrets_<lineage>_<UUID>.json   the secret records of a merged copy that could not be decrypted
//! ```
//!
//! No version rotates these names. They are in one directory for all lineages, so a restored cluster inherits them.

use std::collections::BTreeMap;

use object_store::path::Path;

use super::state::STATE;
use super::{ClusterState, LogHistory, RecordRevisions, RecoveryCopies, StoredState, name};
use crate::error::ArchiveError;
use crate::random_id::random_id;

const SECRETS: &str = "secrets_";

/// A copy of the state that is kept for a merge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateOrphan {
    /// Identifies the orphan among all that the archive has had.
    pub name: String,
    /// The lineage of the log that its history describes.
    pub lineage: u32,
    /// Whether it has only the secret records that an earlier merge could not read.
    pub is_remainder: bool,
    /// The state that the orphan holds.
    pub stored: StoredState,
}

/// All orphans of the state.
#[derive(Debug, Default)]
pub struct StateOrphans {
    /// The remainders, and then the whole copies, newest first.
    pub readable: Vec<StateOrphan>,
    /// Why others cannot be read.
    pub unreadable: Vec<ArchiveError>,
}

impl RecoveryCopies {
    /// Makes an orphan of `stored`, a copy of `lineage`. Repeating that changes nothing.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn keep_state(&self, stored: StoredState, lineage: u32) -> Result<(), ArchiveError> {
        let number = name::number_of(&stored.path).unwrap_or_default();
        // Numbers start again in an emptied directory.
        let name = format!("{lineage:010}_{number:020}_{}", stored.state.taken_ms);
        self.keep(&name, stored).await
    }

    /// Keeps only some secret records of `stored`, as changes to the log that has `history` in `lineage`.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn keep_secrets(
        &self,
        stored: &StoredState,
        revisions: BTreeMap<String, RecordRevisions>,
        history: LogHistory,
        lineage: u32,
    ) -> Result<(), ArchiveError> {
        let taken_ms = stored.state.taken_ms;
        let remainder = StoredState {
            path: stored.path.clone(),
            secret_keys: revisions.keys().cloned().collect(),
            state: ClusterState { taken_ms, history, revisions, ..ClusterState::default() },
            damaged: Vec::new(),
            secrets: stored.secrets.clone(),
        };
        self.keep(&format!("{SECRETS}{lineage}_{}", random_id()), remainder).await
    }

    /// Also reads back an existing object, because an earlier attempt may have left a damaged one.
    async fn keep(&self, name: &str, stored: StoredState) -> Result<(), ArchiveError> {
        let path = path_of(name);
        self.store.create(&path, stored.encode(&path)?.into()).await?;
        match StoredState::decode(&path, &self.store.get(&path).await?) {
            Err(error) if error.is_damage() => self.store.delete(&path).await.and(Err(error)),
            decoded => decoded.map(drop),
        }
    }

    /// Reads the orphans of the state.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn state_orphans(&self) -> Result<StateOrphans, ArchiveError> {
        let mut orphans = StateOrphans::default();
        for meta in self.list(&directory()).await?.into_iter().rev() {
            let path = meta.location;
            let name = path.filename().and_then(|it| it.strip_suffix(".json")).unwrap_or_default();
            let Some(lineage) = lineage_of(name) else { continue };
            match StoredState::decode(&path, &self.store.get(&path).await?) {
                Ok(stored) => orphans.readable.push(StateOrphan {
                    name: name.to_owned(),
                    lineage,
                    is_remainder: name.starts_with(SECRETS),
                    stored,
                }),
                Err(error) => orphans.unreadable.push(error),
            }
        }
        Ok(orphans)
    }

    /// Deletes merged orphans, once a newer copy of the state has the result. The next leader repeats what fails.
    #[chassis::boxed]
    pub async fn delete_state_orphans(&self, names: &[String]) {
        self.try_delete(names.iter().map(String::as_str).map(path_of).collect()).await;
    }
}

fn directory() -> Path {
    Path::from(format!("{STATE}orphans"))
}

fn path_of(name: &str) -> Path {
    directory().join(format!("{name}.json"))
}

fn lineage_of(name: &str) -> Option<u32> {
    name.strip_prefix(SECRETS).unwrap_or(name).split_once('_')?.0.parse().ok()
}
