//! The retention settings of `storage.archive`, `storage.tsdb.retention` and the flags. Compactor and ingester act on them.

use std::collections::BTreeMap;

use model::Tier;
use serde::{Deserialize, Serialize};

/// The shortest retention of raw samples: two hours, which is one window.
pub const RETENTION_MS_MIN: i64 = 2 * 3_600_000;

/// The longest one: 100 years. It also stands for no limit.
pub const RETENTION_MS_MAX: i64 = 100 * 365 * 24 * 3_600_000;

/// How long a shorter retention is pending.
pub const RETENTION_DELAY_MS: i64 = 24 * 3_600_000;

/// How long samples are kept in tiers, in milliseconds; of each tier that is set.
pub type TierAges = BTreeMap<Tier, i64>;

/// `storage.archive` of a configuration file.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct ArchiveRetention {
    /// `retention`, which holds for all series without an override.
    pub tiers: TierAges,
    /// `overrides`, in their order.
    pub overrides: Vec<RetentionOverride>,
    /// `distributions`: of which series it keeps how their values are spread.
    pub distributions: Vec<SeriesSetting>,
}

/// Series that a setting names.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct SeriesSetting {
    /// `tenant`: whose series; without it, everybody's.
    pub tenant: Option<String>,
    /// `match`: which series; all without it.
    pub selector: Option<String>,
}

/// Series that are kept for another time than the others.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct RetentionOverride {
    /// `tenant`: whose series; without it, everybody's.
    pub tenant: Option<String>,
    /// `match`: which series; all without it.
    pub selector: Option<String>,
    /// How long they are kept.
    pub ages_ms: TierAges,
}

/// `storage.tsdb.retention` of a configuration file.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub struct TsdbRetention {
    /// `time`, within the range of the flag.
    pub age_ms: Option<i64>,
    /// `size`; 0 for no limit.
    pub bytes: Option<u64>,
    /// `percentage` of the volume, unless it is 0. It replaces `size`.
    pub percentage: Option<f64>,
    /// Whether `storage` has a mistake, so that a longer retention may have been intended.
    pub is_uncertain: bool,
}

/// The raw retention that the flags and the configuration file of one process request.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestedRetention {
    /// The longer of the flag and the key.
    pub age_ms: Option<i64>,
    /// The larger of the flag and the key; 0 for no limit.
    pub bytes: Option<u64>,
    /// `--storage.retention.time`.
    pub flag_age_ms: Option<i64>,
    /// `--storage.retention.size`.
    pub flag_bytes: Option<u64>,
    /// The longest retention of any tenant in the limits file; 0 without any.
    pub tenants_age_ms: i64,
    /// Whether a missing or invalid file may hide a longer setting. Then only an operator can shorten the retention.
    pub is_uncertain: bool,
}

impl RequestedRetention {
    /// The request of a process that has only flags.
    #[must_use]
    pub fn of_flags(age_ms: Option<i64>, bytes: Option<u64>) -> Self {
        Self { age_ms, bytes, flag_age_ms: age_ms, flag_bytes: bytes, ..Self::default() }
    }

    /// Adds the file's settings. `volume_bytes` is the size that a percentage refers to.
    #[must_use]
    pub fn with_file(self, file: &TsdbRetention, volume_bytes: Option<u64>) -> Self {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "at most 100 %"
        )]
        let share = |(percent, total): (f64, u64)| ((total as f64 * percent / 100.0) as u64).max(1);
        let bytes = match file.percentage {
            Some(_) => file.percentage.zip(volume_bytes).map(share),
            None => file.bytes,
        };
        let is_unmeasured = file.percentage.is_some() && bytes.is_none();
        Self {
            age_ms: self.age_ms.max(file.age_ms),
            bytes: self.bytes.into_iter().chain(bytes).reduce(larger_size_limit),
            is_uncertain: self.is_uncertain || file.is_uncertain || is_unmeasured,
            ..self
        }
    }

    /// The request without `storage.tsdb.retention`, which had no effect up to version 0.3.0.
    #[must_use]
    pub const fn without_file(self) -> Self {
        Self { age_ms: self.flag_age_ms, bytes: self.flag_bytes, ..self }
    }

    /// The raw retention that `storage.archive` is validated against. A longer key extends the tiers instead, because earlier
    /// versions have started with such a file.
    #[must_use]
    pub fn validated_age_ms(&self) -> i64 {
        let default_ms = Tier::Raw.retention_default_ms();
        self.flag_age_ms.unwrap_or_else(|| self.age_ms.map_or(default_ms, |ms| ms.min(default_ms)))
    }
}

/// The size limit that keeps more; 0 is no limit.
#[must_use]
pub fn larger_size_limit(one: u64, other: u64) -> u64 {
    if one == 0 || other == 0 { 0 } else { one.max(other) }
}

/// A retention period of Prometheus or Mimir, in which 0 is no limit, within the range of the flag.
#[must_use]
pub fn retention_age_ms(period_ms: i64) -> i64 {
    if period_ms == 0 {
        RETENTION_MS_MAX
    } else {
        period_ms.clamp(RETENTION_MS_MIN, RETENTION_MS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConfigFile;

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn of_the_flag_and_the_key_the_longer_one_applies() {
        let flags = RequestedRetention::of_flags(Some(30 * DAY_MS), Some(2_048));
        let none = RequestedRetention::default();
        for (flags, tsdb, expected) in [
            (flags, "{}", (Some(30 * DAY_MS), Some(2_048), false)),
            (flags, "{retention: {time: 1y, size: 1KB}}", (Some(365 * DAY_MS), Some(2_048), false)),
            (flags, "{retention: {time: 3d, size: 4KB}}", (Some(30 * DAY_MS), Some(4_096), false)),
            (flags, "{retention: {time: 0, size: 0}}", (Some(RETENTION_MS_MAX), Some(0), false)),
            (none, "{retention: {time: 1m}}", (Some(RETENTION_MS_MIN), None, false)),
            (none, "{retention: {size: 1KB, percentage: 25}}", (None, Some(250), false)),
            (none, "{retention: {size: 1KB, percentage: 0}}", (None, Some(1_024), false)),
            (none, "{retention: {percentage: 200}}", (None, None, true)),
            (none, "{retention: {time: 1y, size: big}}", (Some(365 * DAY_MS), None, true)),
            (none, "{retention: {time: 1y}, typo: 1}", (Some(365 * DAY_MS), None, true)),
            (flags, "{retention: {tiem: 1y}}", (Some(30 * DAY_MS), Some(2_048), true)),
        ] {
            let file = ConfigFile::from_text("a.yml", &format!("storage: {{tsdb: {tsdb}}}"));
            let request = flags.with_file(file.unwrap().tsdb_retention(), Some(1_000));
            assert_eq!((request.age_ms, request.bytes, request.is_uncertain), expected, "{tsdb}");
        }
    }
}
