//! How samples get from the ingesters into the archive, so that each is answered once, always.
//!
//! ```text
//!  partition's log    close ──────────────── close ────────────────────────────── receipt ─► a day leaves
//!  its leader           └► shipment ─► inbox   └► shipment ─► inbox                  ▲
//!  compactor                                           └───────┴► merge N ─► days ───┘
//!  querier            asks the partitions first, and the archive after them
//! ```
//!
//! **One rule carries all others: a partition keeps a sample until it has a receipt for it, and until then it is
//! asked.** Nothing else has to be right at the same moment in two places. A latecomer needs no way of its own: it
//! waits for the next `close`, travels in a shipment of its day, and that day is merged again. What a partition that
//! began anew still has, and what a split has copied, goes the same way.
//!
//! **A partition says for which days it has everything**: those after the newest one that has left. If it is asked for
//! more, the querier reads the archive as well, and only after the partitions have answered. Whatever one of them had
//! given up by then, the archive had before. Each speaks for its own region, so a query asks only those that can have its series.
//!
//! **Imports and restores bypass the partitions.** Their merges raise [`FinishedMerge::reach_ms`], and a partition with
//! that receipt has everything only after the reach (`docs/internals/decisions/recovery.md`).
//!
//! Here are the decisions, as functions of what is known; who knows it, and who writes, are the ingester and the
//! compactor. The store itself tells everybody what is closed and merged. What a partition's log itself decides is in [`model::closed_days`], since a head applies it.
//! `docs/internals/decisions/archive.md` explains why, and `hand_over/tests.rs` tries it in random order.

mod finished_merge;
mod merge;
mod shipment;
mod step;
mod time;

pub use finished_merge::{FinishedMerge, ImportOutcome, Merged, TableMerges};
pub use merge::{
    MERGE_TRIES_MAX, MergePart, NextMerge, SET_ASIDE_MAX, next_merge, set_aside_after,
};
pub use shipment::{PartitionLog, Shipment, shipments_due};
pub use step::{ArchiveStep, DayStep, ImportStep, PurgedStep};
pub(crate) use time::WINDOW_MS;
pub use time::closed_before;

#[cfg(test)]
mod tests;
