//! Copies of the cluster's state: rule groups, alerts, silences, notifications and enabled features. Each is complete.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use model::Failure;
use object_store::path::Path;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{LogHistory, RecoveryCopies, SecretsError, SecretsKey, name};
use crate::blocking::spawn_blocking;
use crate::error::ArchiveError;
use crate::{checksum, sealed_json};

/// Begins the keys of the records that are never stored in plain text: Alertmanager configurations.
pub const SECRET_PREFIX: &str = "unit/notify/";

pub(super) const STATE: &str = "copies/state/";
const FORMAT: u32 = 1;

/// Older copies that are kept, in case the newest one is damaged.
const FALLBACKS: usize = 2;

/// What a cluster stores besides samples and retention.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterState {
    /// Keys and values of all records except owners.
    pub records: Vec<(String, Bytes)>,
    /// The names of the enabled features.
    pub features: Vec<String>,
    /// When it was read, by the leader's clock.
    pub taken_ms: i64,
    /// The last entry of partition 0 that it includes. `None` if version 0.3.0 wrote it.
    pub revision: Option<u64>,
    /// How many replicas that partition had. `None` likewise.
    pub replicas: Option<usize>,
    /// The history of that partition's log. Unknown if version 0.5.0 or an earlier one wrote the copy.
    pub history: LogHistory,
    /// The revisions of each record, including secret ones. Empty if the history is unknown.
    pub revisions: BTreeMap<String, RecordRevisions>,
}

/// The log entries that have written a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordRevisions {
    /// The earliest entry at which the record is known to have existed.
    pub created: u64,
    /// The entry of its last change.
    pub changed: u64,
}

/// A copy of the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredState {
    /// Where it is.
    pub path: Path,
    /// The state, without secret records.
    pub state: ClusterState,
    /// The keys of the secret records, whether they were encrypted or left out.
    pub secret_keys: Vec<String>,
    /// Newer copies, which are damaged.
    pub damaged: Vec<Path>,
    pub(super) secrets: Option<Bytes>,
}

/// The name of the next copy. The state must be read after this was chosen, so that a higher number has a newer state.
#[derive(Debug)]
pub struct StateVersion {
    path: Path,
    /// Ascending.
    older: Vec<Path>,
}

#[derive(Serialize, Deserialize)]
struct Object {
    format: u32,
    taken_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replicas: Option<usize>,
    #[serde(default, skip_serializing_if = "LogHistory::is_unknown")]
    history: LogHistory,
    /// For `records`, and then for `secret_keys`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    revisions: Vec<[u64; 2]>,
    features: Vec<String>,
    records: Vec<(String, Base64)>,
    secret_keys: Vec<String>,
    secrets: Option<Base64>,
    checksum: String,
}

struct Base64(Bytes);

impl RecoveryCopies {
    /// The newest readable copy of the state, if there is any copy.
    ///
    /// # Errors
    /// When the store fails, a copy has a newer format, or all are damaged.
    #[chassis::boxed]
    pub async fn newest_state(&self) -> Result<Option<StoredState>, ArchiveError> {
        self.newest_of(self.states(&Path::from(STATE)).await?).await
    }

    /// The copy that `version` is going to supersede, if its lineage has a readable one.
    ///
    /// # Errors
    /// When the store fails, or a copy has a newer format.
    #[chassis::boxed]
    pub async fn state_before(
        &self,
        version: &StateVersion,
    ) -> Result<Option<StoredState>, ArchiveError> {
        match self.newest_of(version.older.clone()).await {
            Err(error) if error.is_damage() => Ok(None),
            read => read,
        }
    }

    async fn newest_of(&self, mut states: Vec<Path>) -> Result<Option<StoredState>, ArchiveError> {
        let (mut damaged, mut first_error) = (Vec::new(), None);
        while let Some(path) = states.pop() {
            match StoredState::decode(&path, &self.store.get(&path).await?) {
                Err(error) if error.is_damage() => {
                    damaged.push(path);
                    first_error.get_or_insert(error);
                }
                decoded => return Ok(Some(StoredState { damaged, ..decoded? })),
            }
        }
        first_error.map_or(Ok(None), Err)
    }

    /// Chooses the name of a lineage's next copy.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn next_state(&self, lineage: u32) -> Result<StateVersion, ArchiveError> {
        let directory = Path::from(format!("{STATE}{lineage}"));
        let older = self.states(&directory).await?;
        let number = older.last().and_then(name::number_of).unwrap_or_default();
        Ok(StateVersion { path: name::numbered(directory, number.saturating_add(1)), older })
    }

    /// Stores a copy and deletes older ones. Without `key`, secret records are left out. Returns its size, or `None` if
    /// another leader has taken the name.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn write_state(
        &self,
        version: StateVersion,
        state: ClusterState,
        key: Option<SecretsKey>,
    ) -> Result<Option<u64>, Failure> {
        let StateVersion { path, mut older } = version;
        let name = path.clone();
        let object = spawn_blocking(move || state.encode(&name, key.as_ref())).await??;
        let bytes = object.len() as u64;
        if !self.create(&path, object.into()).await? {
            return Ok(None);
        }
        // The fallbacks may be copies that the store has corrupted, so only a copy that was read back replaces older ones.
        if self.reads_back {
            older.truncate(older.len().saturating_sub(FALLBACKS));
            self.try_delete(older).await;
        }
        Ok(Some(bytes))
    }

    /// Ascending by lineage and number.
    async fn states(&self, directory: &Path) -> Result<Vec<Path>, ArchiveError> {
        let rank = |path: &Path| {
            let (lineage, _) = path.as_ref().strip_prefix(STATE)?.split_once('/')?;
            Some((lineage.parse::<u32>().ok()?, name::number_of(path)?))
        };
        let listed = self.list(directory).await?.into_iter().map(|meta| meta.location);
        let mut paths: Vec<Path> = listed.filter(|path| rank(path).is_some()).collect();
        paths.sort_by_key(rank);
        Ok(paths)
    }
}

impl RecordRevisions {
    /// A record that counts as newer than every entry.
    pub const UNKNOWN: Self = Self { created: u64::MAX, changed: u64::MAX };
}

impl StateVersion {
    /// The name of the copy.
    #[must_use]
    pub fn path(&self) -> &str {
        self.path.as_ref()
    }

    /// Whether the copy at `path` is the one that this one supersedes.
    #[must_use]
    pub fn follows(&self, path: &str) -> bool {
        self.older.last().is_some_and(|last| last.as_ref() == path)
    }
}

impl ClusterState {
    pub(super) fn encode(
        mut self,
        path: &Path,
        key: Option<&SecretsKey>,
    ) -> Result<Vec<u8>, ArchiveError> {
        let is_secret = |(key, _): &mut (String, Bytes)| key.starts_with(SECRET_PREFIX);
        let secret = wrapped(self.records.extract_if(.., is_secret).collect());
        let secrets = key.filter(|_| !secret.is_empty()).map(|key| {
            let encrypted = serde_json::to_vec(&secret).ok().and_then(|text| key.encrypt(text));
            encrypted.map(Bytes::from).ok_or_else(|| ArchiveError::Unfit {
                object: path.clone(),
                what: "its secrets cannot be encrypted".to_owned(),
            })
        });
        let stored = StoredState {
            path: path.clone(),
            state: self,
            secret_keys: secret.into_iter().map(|(key, _)| key).collect(),
            damaged: Vec::new(),
            secrets: secrets.transpose()?,
        };
        stored.encode(path)
    }
}

impl StoredState {
    /// Whether it has encrypted records.
    #[must_use]
    pub const fn has_secrets(&self) -> bool {
        self.secrets.is_some()
    }

    /// Decrypts the secret records; there are none if they were left out.
    ///
    /// # Errors
    /// When they were encrypted with another key.
    pub fn secrets(&self, key: &SecretsKey) -> Result<Vec<(String, Bytes)>, SecretsError> {
        let Some(encrypted) = &self.secrets else { return Ok(Vec::new()) };
        let records = key.decrypt(encrypted).and_then(|text| serde_json::from_slice(&text).ok());
        records.map(unwrapped).ok_or(SecretsError::WrongKey)
    }

    pub(super) fn encode(self, path: &Path) -> Result<Vec<u8>, ArchiveError> {
        let ClusterState { records, features, taken_ms, revision, replicas, history, revisions } =
            self.state;
        let keys = records.iter().map(|(key, _)| key).chain(&self.secret_keys);
        let revisions = keys.map_while(|key| revisions.get(key));
        let object = Object {
            format: FORMAT,
            taken_ms,
            revision,
            replicas,
            history,
            revisions: revisions.map(|it| [it.created, it.changed]).collect(),
            features,
            records: wrapped(records),
            secret_keys: self.secret_keys,
            secrets: self.secrets.map(Base64),
            checksum: checksum::UNSEALED.to_owned(),
        };
        sealed_json::encode(path, &object)
    }

    pub(super) fn decode(path: &Path, bytes: &[u8]) -> Result<Self, ArchiveError> {
        let damaged = |reason: String| ArchiveError::Damaged { object: path.clone(), reason };
        let object: Object = sealed_json::decode(path, bytes, FORMAT, damaged)?;
        let keys = object.records.iter().map(|(key, _)| key).chain(&object.secret_keys);
        let revisions = object.revisions.into_iter();
        let revisions = revisions.map(|[created, changed]| RecordRevisions { created, changed });
        let state = ClusterState {
            revisions: keys.cloned().zip(revisions).collect(),
            records: unwrapped(object.records),
            features: object.features,
            taken_ms: object.taken_ms,
            revision: object.revision,
            replicas: object.replicas,
            history: object.history,
        };
        Ok(Self {
            path: path.clone(),
            state,
            secret_keys: object.secret_keys,
            damaged: Vec::new(),
            secrets: object.secrets.map(|Base64(bytes)| bytes),
        })
    }
}

fn wrapped(records: Vec<(String, Bytes)>) -> Vec<(String, Base64)> {
    records.into_iter().map(|(key, value)| (key, Base64(value))).collect()
}

fn unwrapped(records: Vec<(String, Base64)>) -> Vec<(String, Bytes)> {
    records.into_iter().map(|(key, Base64(value))| (key, value)).collect()
}

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decoded = STANDARD.decode(String::deserialize(deserializer)?);
        decoded.map(|bytes| Self(bytes.into())).map_err(serde::de::Error::custom)
    }
}
