//! The records as JSON, sealed as commits are.

use std::collections::{BTreeMap, BTreeSet};

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, PartitionId, TenantId, TimestampMs};
use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{ImportInput, MergeInput, MergePlan};
use crate::deletes::PurgeStep;
use crate::error::ArchiveError;
use crate::hand_over::{FinishedMerge, ImportOutcome, PartitionLog, TableMerges};
use crate::{checksum, sealed_json};

/// The format of records that all versions read.
const FIRST_FORMAT: u32 = 1;

/// The format for imports and restores. Older versions would ignore their keys, but reject a newer format.
const IMPORTS_FORMAT: u32 = 2;

/// The newest format, for purges.
const FORMAT: u32 = 3;

/// What a merge leaves in the store.
pub(super) trait Record: Sized + Send + Sync {
    /// How its name ends.
    const EXTENSION: &str;

    /// Its JSON.
    type Json: Serialize + DeserializeOwned;

    fn number(&self) -> u64;

    fn uses_format_2(&self) -> bool;

    fn has_purge(&self) -> bool;

    fn to_json(&self) -> Self::Json;

    /// `None` if a value is none of ours.
    fn of_json(json: Self::Json) -> Option<Self>;

    /// What it means that a move of the archive has taken its place.
    fn instead(hold: Hold) -> ArchiveError;

    /// The bytes of its object.
    fn encode(&self, path: &Path) -> Result<Vec<u8>, ArchiveError> {
        let older = if self.uses_format_2() { IMPORTS_FORMAT } else { FIRST_FORMAT };
        encode(path, if self.has_purge() { FORMAT } else { older }, self.to_json())
    }

    fn decode(path: &Path, object: &[u8]) -> Result<Self, ArchiveError> {
        let damaged = |reason| ArchiveError::Damaged { object: path.clone(), reason };
        sealed_json::verify(path, object, FORMAT, damaged)?;
        let unread = |error: serde_json::Error| damaged(error.to_string());
        if let Some(hold) = Hold::read(object) {
            return Err(Self::instead(hold));
        }
        let object: Object<Self::Json> = serde_json::from_slice(object).map_err(unread)?;
        Self::of_json(object.merge).ok_or_else(|| damaged("it contains an invalid value".into()))
    }
}

/// Takes the place of a merge that never begins, because the archive moves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hold {
    /// The new place.
    pub(super) moves_to: String,
    /// Tells one move from another.
    pub(super) version: u64,
}

fn encode(path: &Path, format: u32, merge: impl Serialize) -> Result<Vec<u8>, ArchiveError> {
    let object = Object { format, merge, checksum: checksum::UNSEALED.to_owned() };
    sealed_json::encode(path, &object)
}

impl Hold {
    pub(super) fn encode(&self, path: &Path) -> Result<Vec<u8>, ArchiveError> {
        encode(path, FIRST_FORMAT, self)
    }

    /// `None` if `object` is the record of a merge.
    pub(super) fn read(object: &[u8]) -> Option<Self> {
        serde_json::from_slice::<Object<Self>>(object).ok().map(|object| object.merge)
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Object<T> {
    format: u32,
    merge: T,
    /// Behind everything that users have named.
    checksum: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PlanJson {
    number: u64,
    day: String,
    archived: String,
    inputs: Vec<InputJson>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    imports: Vec<ImportJson>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    recovered: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    purge: Option<PurgeJson>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PurgeJson {
    list: u64,
    delete: u64,
    before: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct ImportJson {
    tenant: String,
    id: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct OutcomeJson {
    tenant: String,
    id: String,
    taken: u64,
    dropped: u64,
    expired: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct InputJson {
    path: String,
    #[serde(flatten)]
    span: SpanJson,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FinishedJson {
    number: u64,
    day: String,
    archived: String,
    received: Vec<SpanJson>,
    set_aside: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    tables: BTreeMap<String, TableMerges>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reach_ms: Option<TimestampMs>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineage: Option<u32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    restoring: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    imported: Vec<OutcomeJson>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    recovered: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    purge: Option<PurgeJson>,
}

/// Which samples of a partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct SpanJson {
    partition: u32,
    generation: u64,
    /// Entry, and the instant before which it has closed.
    from: (u64, TimestampMs),
    to: (u64, TimestampMs),
}

impl SpanJson {
    fn new(log: PartitionLog, span: ClosedSpan) -> Self {
        let pair = |closing: Closing| (closing.entry, closing.before_ms);
        let (from, to) = (pair(span.from), pair(span.to));
        Self { partition: log.partition.0, generation: log.generation, from, to }
    }

    fn read(self) -> (PartitionLog, ClosedSpan) {
        let closing = |(entry, before_ms)| Closing { entry, before_ms };
        let log =
            PartitionLog { partition: PartitionId(self.partition), generation: self.generation };
        (log, ClosedSpan { from: closing(self.from), to: closing(self.to) })
    }
}

impl PurgeJson {
    fn new(PurgeStep { list, delete, before }: PurgeStep) -> Self {
        Self { list, delete, before: before.to_string() }
    }

    fn read(self) -> Option<PurgeStep> {
        Some(PurgeStep { list: self.list, delete: self.delete, before: Day::parse(&self.before)? })
    }
}

impl ImportJson {
    fn new(input: &ImportInput) -> Self {
        Self { tenant: input.tenant.to_string(), id: input.id.clone() }
    }

    fn read(self) -> Option<ImportInput> {
        Some(ImportInput { tenant: TenantId::new(&self.tenant).ok()?, id: self.id })
    }
}

impl OutcomeJson {
    fn new(outcome: &ImportOutcome) -> Self {
        let ImportOutcome { tenant, id, taken, dropped, expired, error } = outcome.clone();
        Self { tenant: tenant.to_string(), id, taken, dropped, expired, error }
    }

    fn read(self) -> Option<ImportOutcome> {
        let Self { tenant, id, taken, dropped, expired, error } = self;
        Some(ImportOutcome {
            tenant: TenantId::new(&tenant).ok()?,
            id,
            taken,
            dropped,
            expired,
            error,
        })
    }
}

fn read_paths(paths: Vec<String>) -> Option<Vec<Path>> {
    paths.into_iter().map(|path| Path::parse(path).ok()).collect()
}

impl Record for MergePlan {
    const EXTENSION: &str = "json";
    type Json = PlanJson;

    fn number(&self) -> u64 {
        self.number
    }

    fn has_purge(&self) -> bool {
        self.purge.is_some()
    }

    fn instead(hold: Hold) -> ArchiveError {
        ArchiveError::Moving { to: hold.moves_to }
    }

    fn uses_format_2(&self) -> bool {
        !self.imports.is_empty() || !self.recovered.is_empty()
    }

    fn to_json(&self) -> PlanJson {
        let input = |input: &MergeInput| InputJson {
            path: input.path.to_string(),
            span: SpanJson::new(input.log, input.span),
        };
        PlanJson {
            number: self.number,
            day: self.day.to_string(),
            archived: self.archived.to_string(),
            inputs: self.inputs.iter().map(input).collect(),
            imports: self.imports.iter().map(ImportJson::new).collect(),
            recovered: self.recovered.iter().map(ToString::to_string).collect(),
            purge: self.purge.map(PurgeJson::new),
        }
    }

    fn of_json(json: PlanJson) -> Option<Self> {
        let input = |input: InputJson| {
            let (log, span) = input.span.read();
            Some(MergeInput { path: Path::parse(input.path).ok()?, log, span })
        };
        Some(Self {
            number: json.number,
            day: Day::parse(&json.day)?,
            archived: Day::parse(&json.archived)?,
            inputs: json.inputs.into_iter().map(input).collect::<Option<_>>()?,
            imports: json.imports.into_iter().map(ImportJson::read).collect::<Option<_>>()?,
            recovered: read_paths(json.recovered)?,
            purge: json.purge.map_or(Some(None), |purge| purge.read().map(Some))?,
        })
    }
}

impl Record for FinishedMerge {
    const EXTENSION: &str = "done";
    type Json = FinishedJson;

    fn number(&self) -> u64 {
        self.number
    }

    fn has_purge(&self) -> bool {
        self.purge.is_some()
    }

    fn instead(hold: Hold) -> ArchiveError {
        ArchiveError::Moved { to: hold.moves_to }
    }

    fn uses_format_2(&self) -> bool {
        self.reach_ms > TimestampMs::MIN
            || self.owner.is_some()
            || self.is_restoring
            || !self.imported.is_empty()
            || !self.recovered.is_empty()
    }

    fn to_json(&self) -> FinishedJson {
        let aside = self.set_aside.iter();
        FinishedJson {
            number: self.number,
            day: self.day.to_string(),
            archived: self.archived.to_string(),
            received: self.received.iter().map(|(log, span)| SpanJson::new(*log, *span)).collect(),
            set_aside: aside.map(|(tenant, day)| (tenant.to_string(), day.to_string())).collect(),
            tables: self.tables.iter().map(|(tenant, of)| (tenant.to_string(), *of)).collect(),
            reach_ms: (self.reach_ms > TimestampMs::MIN).then_some(self.reach_ms),
            owner: self.owner.clone(),
            lineage: (self.lineage > 0).then_some(self.lineage),
            restoring: self.is_restoring,
            imported: self.imported.iter().map(OutcomeJson::new).collect(),
            recovered: self.recovered.iter().map(ToString::to_string).collect(),
            purge: self.purge.map(PurgeJson::new),
        }
    }

    fn of_json(json: FinishedJson) -> Option<Self> {
        let aside = json.set_aside.into_iter();
        let aside =
            aside.map(|(tenant, day)| Some((TenantId::new(&tenant).ok()?, Day::parse(&day)?)));
        let tables = json.tables.into_iter();
        let tables = tables.map(|(tenant, of)| Some((TenantId::new(&tenant).ok()?, of)));
        Some(Self {
            number: json.number,
            day: Day::parse(&json.day)?,
            archived: Day::parse(&json.archived)?,
            received: json.received.into_iter().map(SpanJson::read).collect(),
            set_aside: aside.collect::<Option<BTreeSet<_>>>()?,
            tables: tables.collect::<Option<_>>()?,
            reach_ms: json.reach_ms.unwrap_or(TimestampMs::MIN),
            owner: json.owner,
            lineage: json.lineage.unwrap_or_default(),
            is_restoring: json.restoring,
            imported: json.imported.into_iter().map(OutcomeJson::read).collect::<Option<_>>()?,
            recovered: read_paths(json.recovered)?,
            purge: json.purge.map_or(Some(None), |purge| purge.read().map(Some))?,
        })
    }
}
