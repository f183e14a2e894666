//! Deletes by tenant, selector and time range, and the versioned list of them.
//!
//! ```text
//!  hidden ──► purging (partitions, then tables) ──► ended ──► erased
//!     └─────► undone
//! ```
//!
//! **Until a delete has ended, it is a filter on all samples of its tenant, selectors and range, wherever they are and
//! whenever they came. Afterwards the range is free, and nothing old comes back.**
//!
//! The meta group has the list. Partitions and the archive have copies, which only a higher version replaces. Shipments
//! and recovery copies carry the version that their writer knew, so a merge can distinguish deleted samples from
//! those that were written into the range later.

mod change;
mod codec;
mod filter;

use std::sync::Arc;

pub use self::change::{DELETE_BYTES_MAX, DeleteChange, DeleteRefusal, OPEN_DELETES_MAX};
pub use self::filter::{DeleteFilter, DeletedRanges};
use crate::{Labels, Matcher, TenantId, TimeRange, TimestampMs};

/// The [`Delete::purge_at_ms`] of a delete that only a request can purge: the end of the year 9999.
pub const HELD_PURGE_AT_MS: TimestampMs = 253_402_300_799_000;

/// How far a delete is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DeleteState {
    /// Reads omit the samples, which are still stored.
    Hidden,
    /// The samples are visible again.
    Undone,
    /// The samples are being removed.
    Purging,
    /// Partitions and tables are clean, and the range accepts writes.
    Ended,
    /// No replaced file, shipment or recovery copy has the samples either.
    Erased,
}

/// What a purge has removed from partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PurgeCounts {
    /// Series that have lost samples.
    pub series: u64,
    /// Samples.
    pub samples: u64,
}

/// What a purge has removed from the archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchivePurge {
    /// Samples by tier, in the order of [`crate::Tier::ALL`]. A rollup counts as the samples that it was made of.
    pub samples: [u64; 4],
    /// Files that were rewritten or removed.
    pub files: u64,
}

/// One delete, with its receipt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delete {
    /// Assigned by the list, from 1.
    pub id: u64,
    /// Whose samples.
    pub tenant: TenantId,
    /// A series has to match one of them. A selector without matchers matches all series.
    pub selectors: Vec<Vec<Matcher>>,
    /// The deleted times. Either end may be the limit of `i64`.
    pub range: TimeRange,
    /// The range before it was limited to the present and widened to whole rollups.
    pub requested_range: TimeRange,
    /// Who requested it; empty without authentication.
    pub user: String,
    /// When it was requested.
    pub requested_ms: TimestampMs,
    /// The end of the grace period.
    pub purge_at_ms: TimestampMs,
    /// How far it is.
    pub state: DeleteState,
    /// The time of its last step.
    pub changed_ms: TimestampMs,
    /// The first version of the list at which all partitions were known to be purged.
    pub heads_clean_version: Option<u64>,
    /// The first version of the list in which it has ended.
    pub ended_version: Option<u64>,
    /// When it ended.
    pub ended_ms: Option<TimestampMs>,
    /// What the partitions have removed.
    pub heads: PurgeCounts,
    /// What the compactor has removed.
    pub archive: ArchivePurge,
}

/// All deletes that still have an effect, and the receipts of recent others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteList {
    /// Increases with each change; 0 before the first delete.
    pub version: u64,
    /// The highest id that was assigned.
    pub last_id: u64,
    /// Sorted by id.
    pub deletes: Vec<Arc<Delete>>,
}

impl DeleteState {
    /// All states, in the order of their encoding.
    pub const ALL: [Self; 5] =
        [Self::Hidden, Self::Undone, Self::Purging, Self::Ended, Self::Erased];

    /// The name in receipts and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hidden => "hidden",
            Self::Undone => "undone",
            Self::Purging => "purging",
            Self::Ended => "ended",
            Self::Erased => "erased",
        }
    }

    /// Whether reads are filtered and writes rejected.
    #[must_use]
    pub const fn is_open(self) -> bool {
        matches!(self, Self::Hidden | Self::Purging)
    }

    /// Whether the samples may be removed.
    #[must_use]
    pub const fn is_irreversible(self) -> bool {
        matches!(self, Self::Purging | Self::Ended | Self::Erased)
    }

    /// Whether no step follows, and only the receipt is left.
    #[must_use]
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Undone | Self::Erased)
    }
}

impl PurgeCounts {
    /// The sums.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            series: self.series.saturating_add(other.series),
            samples: self.samples.saturating_add(other.samples),
        }
    }
}

impl Delete {
    /// A hidden delete that is in no list yet.
    #[must_use]
    pub fn new(tenant: TenantId, selectors: Vec<Vec<Matcher>>, range: TimeRange) -> Self {
        Self {
            id: 0,
            tenant,
            selectors,
            range,
            requested_range: range,
            user: String::new(),
            requested_ms: 0,
            purge_at_ms: 0,
            state: DeleteState::Hidden,
            changed_ms: 0,
            heads_clean_version: None,
            ended_version: None,
            ended_ms: None,
            heads: PurgeCounts::default(),
            archive: ArchivePurge::default(),
        }
    }

    /// Whether it selects all series of its tenant.
    #[must_use]
    pub fn is_whole_tenant(&self) -> bool {
        self.selectors.iter().any(Vec::is_empty)
    }

    /// Whether it selects this series of its tenant.
    #[must_use]
    pub fn matches(&self, labels: &Labels) -> bool {
        self.matches_by(|name| labels.get(name).unwrap_or_default())
    }

    /// As [`Self::matches`]. `value_of` returns the empty string for a missing label.
    #[must_use]
    pub fn matches_by<'a>(&self, value_of: impl Fn(&str) -> &'a str) -> bool {
        let matches = |matcher: &Matcher| matcher.matches(value_of(matcher.name()));
        self.selectors.iter().any(|selector| selector.iter().all(matches))
    }

    /// Whether it waits for an operator to purge or undo it. See [`DeleteList::holding_after`].
    #[must_use]
    pub const fn is_held(&self) -> bool {
        matches!(self.state, DeleteState::Hidden) && self.purge_at_ms == HELD_PURGE_AT_MS
    }

    /// Its range. One without an end, that of a tenant, covers nothing after the delete has ended.
    #[must_use]
    pub const fn bounded_range(&self) -> TimeRange {
        match self.ended_ms {
            Some(ended_ms) if self.range.end_ms == TimestampMs::MAX => {
                TimeRange::new(self.range.start_ms, ended_ms)
            }
            _ => self.range,
        }
    }

    /// Whether the partitions are clean, and the archive's tables are next.
    #[must_use]
    pub const fn awaits_tables(&self) -> bool {
        matches!(self.state, DeleteState::Purging) && self.heads_clean_version.is_some()
    }
}

impl DeleteList {
    /// The delete with this id.
    #[must_use]
    pub fn get(&self, id: u64) -> Option<&Arc<Delete>> {
        self.deletes.iter().find(|delete| delete.id == id)
    }

    /// The hidden and purging deletes of all tenants.
    pub fn open(&self) -> impl Iterator<Item = &Arc<Delete>> {
        self.deletes.iter().filter(|delete| delete.state.is_open())
    }

    /// What reads omit, and what writes and imports must not contain.
    #[must_use]
    pub fn hidden(&self, tenant: &TenantId) -> DeleteFilter {
        self.open().filter(|delete| delete.tenant == *tenant).cloned().collect()
    }

    /// What a merge drops of a shipment or recovery copy whose writer knew `version`.
    #[must_use]
    pub fn for_shipment(&self, tenant: &TenantId, version: u64) -> DeleteFilter {
        // A newer list may have replaced a purging delete by a held one. Otherwise its purge of the tables is still to come.
        let applies = |it: &Delete| version < it.heads_clean_version.unwrap_or(self.version + 1);
        let all = self.deletes.iter().filter(|it| it.state.is_irreversible());
        all.filter(|it| it.tenant == *tenant && applies(it)).cloned().collect()
    }
}

#[cfg(test)]
mod tests;
