//! The work of a merge that has begun.

use model::closed_days::ClosedSpan;
use model::{Day, TenantId};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use crate::as_text;
use crate::deletes::PurgeStep;
use crate::format::names_key_range;
use crate::hand_over::PartitionLog;

/// The work of a merge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergePlan {
    /// The merge takes objects of one day.
    Day(DayPlan),
    /// The merge takes an imported day.
    Import(ImportedDayPlan),
    /// The merge takes a step of a purge.
    Purge {
        /// The number of the merge.
        number: u64,
        /// The newest archived day.
        archived: Day,
        /// The step to take.
        step: PurgeStep,
    },
    /// A step without work has taken the number.
    Reserved {
        /// The number of the merge.
        number: u64,
        /// The newest archived day afterwards.
        archived: Day,
    },
}

/// The objects of a day that a merge takes. Without any, it rewrites the day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayPlan {
    /// The number of the merge.
    pub number: u64,
    /// The day to merge.
    pub day: Day,
    /// The newest archived day afterwards.
    pub archived: Day,
    /// The shipments, in the order in which values count.
    pub inputs: Vec<MergeInput>,
    /// The objects of a lost cluster. No partition gets a receipt for them.
    pub recovered: Vec<Path>,
}

/// The imported day that a merge takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedDayPlan {
    /// The number of the merge.
    pub number: u64,
    /// The imported day.
    pub day: Day,
    /// The newest archived day.
    pub archived: Day,
    /// The samples to merge.
    pub input: ImportInput,
}

/// Names the samples of an imported day.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImportInput {
    /// The owner of the samples.
    pub tenant: TenantId,
    /// Identifies their source and options.
    pub id: String,
}

/// An object of the inbox that a merge takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeInput {
    /// The path of the object.
    #[serde(with = "as_text")]
    pub path: Path,
    /// The log that has fixed its samples.
    #[serde(flatten)]
    pub log: PartitionLog,
    /// The samples of the day that it has.
    #[serde(flatten)]
    pub span: ClosedSpan,
}

impl MergePlan {
    /// The number of the merge; the first one is 1.
    #[must_use]
    pub const fn number(&self) -> u64 {
        match self {
            Self::Day(DayPlan { number, .. })
            | Self::Import(ImportedDayPlan { number, .. })
            | Self::Purge { number, .. }
            | Self::Reserved { number, .. } => *number,
        }
    }

    /// The day that is merged, or [`Day::NONE`].
    #[must_use]
    pub const fn day(&self) -> Day {
        match self {
            Self::Day(DayPlan { day, .. }) | Self::Import(ImportedDayPlan { day, .. }) => *day,
            Self::Purge { .. } | Self::Reserved { .. } => Day::NONE,
        }
    }

    /// The shipments that are merged.
    #[must_use]
    pub fn inputs(&self) -> &[MergeInput] {
        match self {
            Self::Day(plan) => &plan.inputs,
            Self::Import(_) | Self::Purge { .. } | Self::Reserved { .. } => &[],
        }
    }
}

impl DayPlan {
    /// Merge `number` archives `day` without any input.
    #[must_use]
    pub const fn new(number: u64, day: Day) -> Self {
        Self { number, day, archived: day, inputs: Vec::new(), recovered: Vec::new() }
    }

    /// The paths of all objects, in the order in which values count.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.inputs.iter().map(|input| &input.path).chain(&self.recovered)
    }

    /// Whether it has any object. Otherwise it rewrites its day.
    #[must_use]
    pub fn takes_samples(&self) -> bool {
        self.paths().next().is_some()
    }

    /// Whether an object has a key range.
    #[must_use]
    pub fn has_key_ranges(&self) -> bool {
        self.paths().any(names_key_range)
    }
}
