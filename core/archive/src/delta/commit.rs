//! One commit, and the object that holds it.
//!
//! Its lines are `protocol` and `metaData` if the table changes, then `txn`, `remove`, `add`, and `commitInfo` with the
//! checksum.

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::path::Path;
use serde_json::json;

use super::LogObject;
use super::action::{
    self, ActionLine, Add, Protocol, Provenance, Remove, TableMetadata, Transaction,
};
use super::change::TableOperation;
use super::file::{self, DataFile};
use super::snapshot::Metadata;
use crate::checksum::{self, ChecksumError};

/// How the `engineInfo` of our commits begins.
const ENGINE: &str = "varve/";

/// What one commit has changed.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Commit {
    /// Its number, which is its name.
    pub(super) version: u64,
    /// Tells it from all other commits: its `txnId`.
    pub(super) id: String,
    /// The id of the commit before; the first one has none.
    pub(super) previous: Option<String>,
    /// Program and version that wrote it.
    pub(super) engine: String,
    /// What it was for.
    pub(super) operation: String,
    /// When it was written, by its writer's clock.
    pub(super) written_ms: i64,
    /// The table itself, if the commit creates it or adds columns.
    pub(super) metadata: Option<Metadata>,
    /// How far applications have got with it.
    pub(super) transactions: BTreeMap<String, i64>,
    pub(super) removed: Vec<Path>,
    pub(super) added: Vec<Arc<DataFile>>,
}

/// Why an object of the log cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ObjectError {
    /// These are not the bytes that its writer stored.
    Damaged(String),
    /// Another program wrote it.
    Foreign { engine: String },
    /// It needs this feature, which a later version of Varve has.
    Newer { feature: String },
}

impl Commit {
    /// This program and its version.
    pub(super) fn engine() -> String {
        format!("{ENGINE}{}", env!("CARGO_PKG_VERSION"))
    }

    /// The bytes of its object.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut object = Vec::new();
        for line in self.lines() {
            object.extend(json!(line).to_string().into_bytes());
            object.push(b'\n');
        }
        checksum::seal(&LogObject::Commit(self.version).name(), &mut object);
        object
    }

    fn lines(&self) -> impl Iterator<Item = ActionLine> {
        let data_change = self.operation != TableOperation::Optimize.name();
        let table = self.metadata.iter().flat_map(|metadata| {
            let protocol = Some(Protocol::ours());
            let meta_data = Some(TableMetadata::new(metadata));
            let protocol = ActionLine { protocol, ..ActionLine::default() };
            [protocol, ActionLine { meta_data, ..ActionLine::default() }]
        });
        let transactions = self.transactions.iter().map(|(app_id, version)| {
            let txn = Some(Transaction { app_id: app_id.clone(), version: *version });
            ActionLine { txn, ..ActionLine::default() }
        });
        let removed = self.removed.iter().map(move |path| {
            let (path, deletion_timestamp) = (file::to_uri(path), self.written_ms);
            let remove = Some(Remove { path, deletion_timestamp, data_change });
            ActionLine { remove, ..ActionLine::default() }
        });
        let added = self.added.iter().map(move |file| {
            let add = Some(Add::new(file, data_change));
            ActionLine { add, ..ActionLine::default() }
        });
        let commit_info = Some(Provenance {
            timestamp: self.written_ms,
            operation: self.operation.clone(),
            operation_parameters: BTreeMap::new(),
            engine_info: self.engine.clone(),
            previous_txn_id: self.previous.clone(),
            txn_id: self.id.clone(),
            checksum: checksum::UNSEALED.to_owned(),
        });
        let last = ActionLine { commit_info, ..ActionLine::default() };
        table.chain(transactions).chain(removed).chain(added).chain([last])
    }

    /// Reads the object of commit `version`.
    pub(super) fn decode(version: u64, object: &[u8]) -> Result<Self, ObjectError> {
        match checksum::verify(&LogObject::Commit(version).name(), object) {
            Ok(()) => {}
            Err(ChecksumError::Absent) => return Err(unsealed(object)),
            Err(wrong) => return Err(ObjectError::Damaged(wrong.to_string())),
        }
        let mut commit = Self { version, ..Self::default() };
        for line in lines(object) {
            let line = serde_json::from_slice(line);
            let line = line.map_err(|error| ObjectError::Damaged(error.to_string()))?;
            commit.take(line)?;
        }
        Ok(commit)
    }

    fn take(&mut self, line: ActionLine) -> Result<(), ObjectError> {
        if let Some(protocol) = line.protocol.filter(Protocol::is_newer) {
            return Err(ObjectError::Newer { feature: protocol.to_string() });
        }
        if let Some(table) = line.meta_data {
            self.metadata = Some(table.read()?);
        }
        self.transactions.extend(line.txn.map(|txn| (txn.app_id, txn.version)));
        if let Some(remove) = line.remove {
            self.removed.push(action::read_path(&remove.path)?);
        }
        if let Some(add) = line.add {
            self.added.push(Arc::new(add.read()?));
        }
        if let Some(info) = line.commit_info {
            (self.id, self.previous) = (info.txn_id, info.previous_txn_id);
            self.engine = info.engine_info;
            (self.operation, self.written_ms) = (info.operation, info.timestamp);
        }
        Ok(())
    }
}

impl From<String> for ObjectError {
    fn from(damage: String) -> Self {
        Self::Damaged(damage)
    }
}

/// What an object without our checksum is: the beginning of one of ours, or another program's.
fn unsealed(object: &[u8]) -> ObjectError {
    let engine = lines(object).find_map(|line| {
        let line: serde_json::Value = serde_json::from_slice(line).ok()?;
        Some(line.get("commitInfo")?.get("engineInfo")?.as_str()?.to_owned())
    });
    match engine {
        Some(engine) if !engine.starts_with(ENGINE) => ObjectError::Foreign { engine },
        _ => ObjectError::Damaged(ChecksumError::Absent.to_string()),
    }
}

fn lines(object: &[u8]) -> impl Iterator<Item = &[u8]> {
    object.split(|byte| *byte == b'\n').filter(|line| !line.is_empty())
}
