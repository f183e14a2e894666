//! `storage`: how long and how much a Prometheus stores, and how long Varve's archive keeps it.

use model::Tier;
use serde::{Deserialize, Serialize};

use crate::inline::Check;
use crate::retention::{ArchiveRetention, RetentionOverride, SeriesSetting, TierAges};
use crate::values::{Period, Size, Text};

/// What a Prometheus keeps.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Storage {
    pub tsdb: Option<Tsdb>,
    pub exemplars: Option<Exemplars>,
    pub archive: Option<Archive>,
}

/// What the archive keeps. Prometheus has no such section.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Archive {
    pub retention: Option<TierPeriods>,
    pub overrides: Option<Vec<Override>>,
    pub distributions: Option<Vec<ChosenSeries>>,
}

/// How long the tiers are kept. That of raw samples is `tsdb.retention.time`, or a flag.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TierPeriods {
    #[serde(rename = "5m")]
    pub five_minutes: Option<Period>,
    #[serde(rename = "1h")]
    pub one_hour: Option<Period>,
    #[serde(rename = "1d")]
    pub one_day: Option<Period>,
}

/// How long some series are kept.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Override {
    pub tenant: Option<Text>,
    pub r#match: Option<Text>,
    pub raw: Option<Period>,
    #[serde(rename = "5m")]
    pub five_minutes: Option<Period>,
    #[serde(rename = "1h")]
    pub one_hour: Option<Period>,
    #[serde(rename = "1d")]
    pub one_day: Option<Period>,
}

/// Some series.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ChosenSeries {
    pub tenant: Option<Text>,
    pub r#match: Option<Text>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Tsdb {
    pub out_of_order_time_window: Option<Period>,
    pub retention: Option<Retention>,
    pub stale_series_compaction_threshold: Option<f64>,
    pub chunk_encoding: Option<ChunkEncoding>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    pub time: Option<Period>,
    pub size: Option<Size>,
    pub percentage: Option<f64>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ChunkEncoding {
    pub floats: Option<FloatEncoding>,
}

#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FloatEncoding {
    Xor,
    Xor2,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Exemplars {
    /// None are kept from 0 down.
    pub max_exemplars: Option<i64>,
}

impl Storage {
    /// Its keys that have no effect.
    pub fn unused(&self) -> impl Iterator<Item = &'static str> {
        let tsdb = self.tsdb.as_ref();
        let threshold = tsdb.and_then(|tsdb| tsdb.stale_series_compaction_threshold);
        let encoding = tsdb.and_then(|tsdb| tsdb.chunk_encoding.as_ref());
        let threshold = threshold.map(|_| "tsdb.stale_series_compaction_threshold");
        threshold.into_iter().chain(encoding.map(|_| "tsdb.chunk_encoding"))
    }
}

impl Check for Storage {
    fn check(&self, (): &()) -> Result<(), String> {
        let tsdb = self.tsdb.as_ref();
        let percentage = tsdb.and_then(|tsdb| tsdb.retention.as_ref()?.percentage);
        if percentage.is_some_and(|percentage| !(0.0..=100.0).contains(&percentage)) {
            return Err("storage.tsdb.retention.percentage must be between 0 and 100".to_owned());
        }
        Ok(())
    }
}

impl Archive {
    /// What it says, for whoever acts on it.
    pub fn retention(&self) -> ArchiveRetention {
        let tiers = self.retention.as_ref().map(TierPeriods::ages).unwrap_or_default();
        let overrides = self.overrides.iter().flatten().map(Override::read).collect();
        let distributions = self.distributions.iter().flatten().map(ChosenSeries::read).collect();
        ArchiveRetention { tiers, overrides, distributions }
    }
}

impl TierPeriods {
    fn ages(&self) -> TierAges {
        ages([None, self.five_minutes, self.one_hour, self.one_day])
    }
}

impl Override {
    fn read(&self) -> RetentionOverride {
        RetentionOverride {
            tenant: text(self.tenant.as_ref()),
            selector: text(self.r#match.as_ref()),
            ages_ms: ages([self.raw, self.five_minutes, self.one_hour, self.one_day]),
        }
    }
}

impl ChosenSeries {
    fn read(&self) -> SeriesSetting {
        SeriesSetting { tenant: text(self.tenant.as_ref()), selector: text(self.r#match.as_ref()) }
    }
}

fn text(text: Option<&Text>) -> Option<String> {
    text.map(|Text(text)| text.clone())
}

fn ages(periods: [Option<Period>; 4]) -> TierAges {
    let tiers = Tier::ALL.into_iter().zip(periods);
    tiers.filter_map(|(tier, period)| Some((tier, period?.ms))).collect()
}
