//! `meta.json`, with the section that Thanos, Mimir and Cortex add. Unknown keys are ignored.

use std::collections::BTreeMap;

use model::{Tier, TimeRange, TimestampMs};
use serde::{Deserialize, Deserializer, Serialize};

use crate::files::BufferedFile;
use crate::{BlockFiles, FormatProblem, TsdbError, Ulid};

/// Describes a block. It is uploaded last and deleted first, so a block without it is incomplete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BlockMeta {
    /// Its id.
    pub ulid: Ulid,
    /// The start of its time range.
    pub min_time: TimestampMs,
    /// The end, which is excluded.
    pub max_time: TimestampMs,
    /// Its size.
    #[serde(default)]
    pub stats: BlockStats,
    /// What it was made from.
    #[serde(default)]
    pub compaction: BlockLineage,
    /// 1, or 2 from Prometheus 2.1.
    pub version: u32,
    /// Empty in Prometheus' own blocks.
    #[serde(default, skip_serializing, deserialize_with = "nullable")]
    pub thanos: ThanosMeta,
}

/// The size of a block.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BlockStats {
    /// Samples, including deleted ones.
    pub num_samples: u64,
    /// Series.
    pub num_series: u64,
    /// Chunks.
    pub num_chunks: u64,
}

/// What a block was made from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockLineage {
    /// 1 before the first compaction.
    pub level: u32,
    /// The blocks of level 1, ascending.
    #[serde(deserialize_with = "nullable")]
    pub sources: Vec<Ulid>,
    /// The inputs of the last compaction.
    #[serde(skip_serializing, deserialize_with = "nullable")]
    pub parents: Vec<BlockParent>,
    /// Whether Prometheus is about to delete the block.
    #[serde(skip_serializing)]
    pub deletable: bool,
}

/// An input of a compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct BlockParent {
    /// Its id.
    pub ulid: Ulid,
}

/// The section `thanos`. Blocks in which these fields are equal form one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ThanosMeta {
    /// External labels.
    #[serde(deserialize_with = "nullable")]
    pub labels: BTreeMap<String, String>,
    /// The resolution.
    pub downsample: ThanosResolution,
    /// Cortex states here which partition of the series the block has.
    pub extensions: serde_json::Value,
}

/// The resolution of a block.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ThanosResolution {
    /// In milliseconds; 0 for raw samples.
    pub resolution: i64,
}

/// Go writes an empty map or list as `null`.
fn nullable<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(from)?.unwrap_or_default())
}

impl BlockMeta {
    /// The name of the file.
    pub const FILE: &'static str = "meta.json";

    /// Reads the file of a block.
    ///
    /// # Errors
    /// When it cannot be read or parsed.
    pub fn read(files: &dyn BlockFiles) -> Result<Self, TsdbError> {
        let mut file = BufferedFile::open(files, Self::FILE)?;
        Self::parse(file.whole()?).map_err(|problem| problem.at(Self::FILE, 0))
    }

    /// Parses the file.
    ///
    /// # Errors
    /// When it is invalid, or has an unknown version or resolution.
    pub fn parse(json: &[u8]) -> Result<Self, FormatProblem> {
        let mut meta: Self =
            serde_json::from_slice(json).map_err(|error| FormatProblem::Json(error.to_string()))?;
        if !matches!(meta.version, 1 | 2) {
            return Err(FormatProblem::Version(meta.version));
        }
        if meta.min_time > meta.max_time {
            return Err(FormatProblem::Invalid("time range: minTime is after maxTime"));
        }
        if meta.tier() == Tier::Raw && meta.thanos.downsample.resolution != 0 {
            return Err(FormatProblem::Invalid("resolution: Thanos has 5m and 1h"));
        }
        meta.compaction.sources.sort_unstable();
        Ok(meta)
    }

    /// The resolution.
    #[must_use]
    pub fn tier(&self) -> Tier {
        let is_own = |tier: &Tier| tier.resolution_ms() == Some(self.thanos.downsample.resolution);
        Tier::ALL.into_iter().find(is_own).unwrap_or(Tier::Raw)
    }

    /// The timestamps of its samples, or the ends of its windows if it is downsampled.
    #[must_use]
    pub fn range(&self) -> TimeRange {
        let (first_ms, last_ms) = (self.min_time, self.max_time.saturating_sub(1));
        match self.tier().resolution_ms() {
            None => TimeRange::new(first_ms, last_ms),
            Some(width_ms) => TimeRange::new(
                first_ms.saturating_add(1),
                crate::downsampled::window_end(last_ms, width_ms),
            ),
        }
    }

    /// Whether this block is evidently a replacement for all of `other`. Two blocks never replace each other.
    #[must_use]
    pub fn replaces(&self, other: &Self) -> bool {
        let covers = self.min_time <= other.min_time && other.max_time <= self.max_time;
        if !covers || self.ulid <= other.ulid || self.thanos != other.thanos {
            return false;
        }
        let (ours, theirs) = (&self.compaction.sources, &other.compaction.sources);
        let has_sources =
            !theirs.is_empty() && theirs.iter().all(|it| ours.binary_search(it).is_ok());
        // Blocks with equal sources may be shards of them.
        (has_sources && ours.len() > theirs.len())
            || self.compaction.parents.iter().any(|parent| parent.ulid == other.ulid)
    }
}
