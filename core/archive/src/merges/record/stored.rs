//! The keys of plans and records, as `docs/internals/formats/archive.md` lists them.
//!
//! They name no kind of step, so it is inferred here from the keys that are present. No version has written more than one
//! import into a merge, or an import beside other inputs.

use std::collections::{BTreeMap, BTreeSet};

use model::closed_days::ClosedSpan;
use model::{Day, TenantId, TimestampMs};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use crate::as_text;
use crate::deletes::PurgeStep;
use crate::format::names_key_range;
use crate::hand_over::{FinishedMerge, ImportOutcome, Merged, PartitionLog, TableMerges};
use crate::merges::{DayPlan, ImportInput, ImportedDayPlan, MergeInput, MergePlan};

/// The format of records that all versions read.
pub(super) const FIRST_FORMAT: u32 = 1;

/// The format for imports and restores. Older versions would ignore their keys, but reject a newer format.
const IMPORTS_FORMAT: u32 = 2;

/// The format for purges.
const PURGES_FORMAT: u32 = 3;

/// The newest format, for key ranges. Older versions would not find the inputs, and end the merge without them.
pub(super) const FORMAT: u32 = 4;

/// `merges/<number>.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::merges) struct StoredPlan {
    number: u64,
    day: Day,
    archived: Day,
    inputs: Vec<MergeInput>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    imports: Vec<ImportInput>,
    #[serde(default, with = "as_text::paths", skip_serializing_if = "Vec::is_empty")]
    recovered: Vec<Path>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    purge: Option<PurgeStep>,
}

/// `merges/<number>.done`.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::merges) struct StoredMerge {
    number: u64,
    day: Day,
    archived: Day,
    received: Vec<ReceivedSpan>,
    set_aside: BTreeSet<(TenantId, Day)>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    tables: BTreeMap<TenantId, TableMerges>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reach_ms: Option<TimestampMs>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineage: Option<u32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    restoring: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    imported: Vec<ImportOutcome>,
    #[serde(default, with = "as_text::paths", skip_serializing_if = "Vec::is_empty")]
    recovered: Vec<Path>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    purge: Option<PurgeStep>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    key_ranges: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct ReceivedSpan {
    #[serde(flatten)]
    log: PartitionLog,
    #[serde(flatten)]
    span: ClosedSpan,
}

impl StoredPlan {
    const fn without_work(number: u64, day: Day, archived: Day) -> Self {
        Self {
            number,
            day,
            archived,
            inputs: Vec::new(),
            imports: Vec::new(),
            recovered: Vec::new(),
            purge: None,
        }
    }

    pub(super) fn format(&self) -> u32 {
        if self.inputs.iter().map(|input| &input.path).chain(&self.recovered).any(names_key_range) {
            FORMAT
        } else if self.purge.is_some() {
            PURGES_FORMAT
        } else if !self.imports.is_empty() || !self.recovered.is_empty() {
            IMPORTS_FORMAT
        } else {
            FIRST_FORMAT
        }
    }
}

impl StoredMerge {
    pub(super) const fn format(&self) -> u32 {
        let is_restored = self.owner.is_some() || self.restoring || !self.recovered.is_empty();
        if self.key_ranges {
            FORMAT
        } else if self.purge.is_some() {
            PURGES_FORMAT
        } else if is_restored || self.reach_ms.is_some() || !self.imported.is_empty() {
            IMPORTS_FORMAT
        } else {
            FIRST_FORMAT
        }
    }
}

impl From<&MergePlan> for StoredPlan {
    fn from(plan: &MergePlan) -> Self {
        match plan.clone() {
            MergePlan::Day(DayPlan { number, day, archived, inputs, recovered }) => {
                Self { inputs, recovered, ..Self::without_work(number, day, archived) }
            }
            MergePlan::Import(ImportedDayPlan { number, day, archived, input }) => {
                Self { imports: vec![input], ..Self::without_work(number, day, archived) }
            }
            MergePlan::Purge { number, archived, step } => {
                Self { purge: Some(step), ..Self::without_work(number, Day::NONE, archived) }
            }
            MergePlan::Reserved { number, archived } => {
                Self::without_work(number, Day::NONE, archived)
            }
        }
    }
}

impl From<StoredPlan> for MergePlan {
    fn from(stored: StoredPlan) -> Self {
        let StoredPlan { number, day, archived, inputs, imports, recovered, purge } = stored;
        if let Some(step) = purge {
            Self::Purge { number, archived, step }
        } else if let Some(input) = imports.into_iter().next() {
            Self::Import(ImportedDayPlan { number, day, archived, input })
        } else if day == Day::NONE && inputs.is_empty() && recovered.is_empty() {
            Self::Reserved { number, archived }
        } else {
            Self::Day(DayPlan { number, day, archived, inputs, recovered })
        }
    }
}

impl From<&FinishedMerge> for StoredMerge {
    fn from(merge: &FinishedMerge) -> Self {
        let merged = &merge.merged;
        let imported = match merged {
            Merged::Import { outcome, .. } => vec![outcome.clone()],
            Merged::NoDay | Merged::Day { .. } => Vec::new(),
        };
        let received = merged.received().iter().map(|&(log, span)| ReceivedSpan { log, span });
        Self {
            number: merge.number,
            day: merged.day(),
            archived: merge.archived,
            received: received.collect(),
            set_aside: merge.set_aside.clone(),
            tables: merge.tables.clone(),
            reach_ms: Some(merge.reach_ms).filter(|reach_ms| *reach_ms != TimestampMs::MIN),
            owner: merge.owner.clone(),
            lineage: Some(merge.lineage).filter(|lineage| *lineage > 0),
            restoring: merge.is_restoring,
            imported,
            recovered: merged.recovered().to_vec(),
            purge: merge.purge,
            key_ranges: merge.has_key_ranges,
        }
    }
}

impl From<StoredMerge> for FinishedMerge {
    fn from(stored: StoredMerge) -> Self {
        let received = stored.received.iter().map(|it| (it.log, it.span)).collect();
        let merged = match stored.imported.into_iter().next() {
            Some(outcome) => Merged::Import { day: stored.day, outcome },
            None => Merged::of_day(stored.day, received, stored.recovered),
        };
        Self {
            number: stored.number,
            merged,
            archived: stored.archived,
            set_aside: stored.set_aside,
            tables: stored.tables,
            reach_ms: stored.reach_ms.unwrap_or(TimestampMs::MIN),
            owner: stored.owner,
            lineage: stored.lineage.unwrap_or_default(),
            is_restoring: stored.restoring,
            purge: stored.purge,
            has_key_ranges: stored.key_ranges,
        }
    }
}
