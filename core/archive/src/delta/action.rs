//! Delta's actions as they stand in the log: one a line, as JSON.
//!
//! Fields that we do not know are ignored, as the protocol asks; what we could not ignore needs a newer `protocol`,
//! which is refused.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::file::{self, DataFile, FileStatistics};
use super::schema;
use super::snapshot::Metadata;

/// The newest protocol that we know, and the one that our tables need.
const READER_VERSION: i32 = 1;
const WRITER_VERSION: i32 = 2;

/// One line: exactly one of these, or something that we do not need.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ActionLine {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) protocol: Option<Protocol>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) meta_data: Option<TableMetadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) txn: Option<Transaction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) remove: Option<Remove>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) add: Option<Add>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) commit_info: Option<Provenance>,
}

/// What a program has to know in order to read and write the table.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Protocol {
    pub(super) min_reader_version: i32,
    pub(super) min_writer_version: i32,
}

/// The table itself.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TableMetadata {
    pub(super) id: String,
    pub(super) format: FileFormat,
    pub(super) schema_string: String,
    pub(super) partition_columns: Vec<String>,
    pub(super) configuration: BTreeMap<String, String>,
    pub(super) created_time: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FileFormat {
    pub(super) provider: String,
    pub(super) options: BTreeMap<String, String>,
}

/// How far an application has got.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Transaction {
    pub(super) app_id: String,
    pub(super) version: i64,
}

/// A file leaves the table.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Remove {
    pub(super) path: String,
    pub(super) deletion_timestamp: i64,
    pub(super) data_change: bool,
}

/// A file joins the table.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Add {
    pub(super) path: String,
    pub(super) partition_values: BTreeMap<String, String>,
    pub(super) size: i64,
    pub(super) modification_time: i64,
    pub(super) data_change: bool,
    pub(super) stats: String,
    pub(super) tags: BTreeMap<String, String>,
}

/// Who committed, and why. The checksum has to stand last.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Provenance {
    pub(super) timestamp: i64,
    #[serde(default)]
    pub(super) operation: String,
    #[serde(default)]
    pub(super) operation_parameters: BTreeMap<String, serde_json::Value>,
    #[serde(default)]
    pub(super) engine_info: String,
    /// The `txnId` of the commit before, so that commits of different logs never mix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) previous_txn_id: Option<String>,
    #[serde(default)]
    pub(super) txn_id: String,
    #[serde(default)]
    pub(super) checksum: String,
}

impl Protocol {
    /// What our tables need.
    pub(super) const fn ours() -> Self {
        Self { min_reader_version: READER_VERSION, min_writer_version: WRITER_VERSION }
    }

    /// Whether this program can neither read nor write the table.
    pub(super) const fn is_newer(&self) -> bool {
        self.min_reader_version > READER_VERSION || self.min_writer_version > WRITER_VERSION
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { min_reader_version: reader, min_writer_version: writer } = self;
        write!(f, "version {reader} of the Delta protocol for readers, {writer} for writers")
    }
}

impl TableMetadata {
    pub(super) fn new(metadata: &Metadata) -> Self {
        Self {
            id: metadata.id.clone(),
            format: FileFormat { provider: "parquet".to_owned(), options: BTreeMap::new() },
            schema_string: schema::to_json(&metadata.schema),
            partition_columns: metadata.partition_columns.clone(),
            configuration: BTreeMap::new(),
            created_time: metadata.created_ms,
        }
    }

    pub(super) fn read(self) -> Result<Metadata, String> {
        Ok(Metadata {
            id: self.id,
            schema: Arc::new(schema::from_json(&self.schema_string)?),
            partition_columns: self.partition_columns,
            created_ms: self.created_time,
        })
    }
}

impl Add {
    pub(super) fn new(file: &DataFile, data_change: bool) -> Self {
        Self {
            path: file::to_uri(&file.path),
            partition_values: file.partition.clone(),
            size: file.bytes.cast_signed(),
            modification_time: file.written_ms,
            data_change,
            stats: file.statistics.to_json(),
            tags: file.tags.clone(),
        }
    }

    pub(super) fn read(self) -> Result<DataFile, String> {
        Ok(DataFile {
            path: read_path(&self.path)?,
            partition: self.partition_values,
            bytes: self.size.cast_unsigned(),
            written_ms: self.modification_time,
            statistics: FileStatistics::from_json(&self.stats)
                .map_err(|error| error.to_string())?,
            tags: self.tags,
        })
    }
}

/// The path that a URI in the log stands for.
pub(super) fn read_path(uri: &str) -> Result<Path, String> {
    file::from_uri(uri).map_err(|error| error.to_string())
}
