//! The responses of the import routes, for the server and the command.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;

use model::{Day, Matcher, Tier, TimestampMs};
use serde::{Deserialize, Serialize};

use super::PieceId;
use crate::as_text::{self, Text as _};

/// What an import has to know about a tenant's archive to make its plan. Days and tiers in maps are text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImportTarget {
    /// The server's time.
    pub now_ms: TimestampMs,
    /// Whether tenancy is enabled. The HTTP route sets it.
    pub has_tenants: bool,
    /// The newest day that partitions have handed over. They may still have this one and later ones.
    pub archived: Day,
    /// The size limit of the archive.
    pub bytes_max: Option<u64>,
    /// For each tier, the oldest day of which it keeps any series.
    pub first_days: BTreeMap<String, String>,
    /// For each day in the archive, its finest tier.
    pub stored: BTreeMap<String, String>,
    /// For each day, the pieces that were merged.
    pub imported: BTreeMap<String, BTreeSet<PieceId>>,
    /// For each day, the pieces that wait for a merge.
    pub waiting: BTreeMap<String, BTreeSet<PieceId>>,
    /// The first and last time of each delete that can no longer be undone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<(TimestampMs, TimestampMs)>,
    /// For each day that these overlap, the pieces that were rejected.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rejected: BTreeMap<String, BTreeSet<PieceId>>,
    /// Series that satisfy all matchers of one of these sets get distributions.
    #[serde(with = "as_text")]
    pub distributions: Vec<Vec<Matcher>>,
}

/// How far a piece has got.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceStatus {
    /// Its state.
    pub state: PieceState,
    /// The merge that has taken it.
    pub merge: Option<u64>,
    /// What has become of its samples.
    pub counts: ImportCounts,
    /// Why it has failed.
    pub error: Option<String>,
}

/// The state of a piece.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PieceState {
    /// The archive has no complete upload of it.
    #[default]
    Unknown,
    /// It waits for its merge, or is being merged.
    Waiting,
    /// The tables have it.
    Merged,
    /// All partitions have the receipt, so every query sees it.
    Queryable,
    /// The merge has rejected it.
    Failed,
}

/// Numbers of imported samples, without staleness markers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportCounts {
    /// Added to the archive.
    pub added: u64,
    /// Left out because the archive has samples at that time.
    pub dropped: u64,
    /// Left out because no tier keeps their series for so long.
    pub expired: u64,
}

impl ImportTarget {
    /// The finest tier in which a day will be stored; `None` if it is past retention.
    #[must_use]
    pub fn tier(&self, day: Day) -> Option<Tier> {
        let first = |tier: &Tier| Day::parse(self.first_days.get(tier.name())?);
        let kept = Tier::ALL.into_iter().find(|tier| first(tier).is_some_and(|it| it <= day))?;
        Some(self.stored_tier(day).unwrap_or(kept))
    }

    /// The finest tier that has a day already. A coarser piece may be rejected, if that tier cannot exclude its series.
    #[must_use]
    pub fn stored_tier(&self, day: Day) -> Option<Tier> {
        Tier::from_text(self.stored.get(&day.to_string())?)
    }

    /// Whether a piece has been merged successfully.
    #[must_use]
    pub fn is_imported(&self, day: Day, id: PieceId) -> bool {
        self.imported.get(&day.to_string()).is_some_and(|ids| ids.contains(&id))
    }

    /// Whether a day has a piece besides this one, merged or waiting.
    #[must_use]
    pub fn has_other_import(&self, day: Day, id: PieceId) -> bool {
        let of_day = [&self.imported, &self.waiting].map(|days| days.get(&day.to_string()));
        of_day.into_iter().flatten().flatten().any(|other| *other != id)
    }

    /// Whether a piece has been uploaded, and waits for its merge.
    #[must_use]
    pub fn is_waiting(&self, day: Day, id: PieceId) -> bool {
        self.waiting.get(&day.to_string()).is_some_and(|ids| ids.contains(&id))
    }

    /// Whether samples of a day may have been purged.
    #[must_use]
    pub fn has_delete(&self, day: Day) -> bool {
        self.deleted.iter().any(|(start_ms, end_ms)| {
            *start_ms <= day.end_ms() && *end_ms > day.previous().end_ms()
        })
    }

    /// Whether a piece of such a day was rejected, so that repeating it may restore deleted samples.
    #[must_use]
    pub fn is_rejected(&self, day: Day, id: PieceId) -> bool {
        self.rejected.get(&day.to_string()).is_some_and(|ids| ids.contains(&id))
    }

    /// The value for [`super::PieceOptions::distributions`].
    #[must_use]
    pub fn distributions(&self) -> Vec<Vec<Matcher>> {
        self.distributions.clone()
    }
}

impl AddAssign for ImportCounts {
    fn add_assign(&mut self, other: Self) {
        self.added += other.added;
        self.dropped += other.dropped;
        self.expired += other.expired;
    }
}
