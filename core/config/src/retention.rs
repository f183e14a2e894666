//! What the archive keeps and how long, as the section `storage.archive` says it. Whether that can be is for the compactor to
//! say, which acts on it.

use std::collections::BTreeMap;

use model::Tier;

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
