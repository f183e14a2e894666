//! The compactor: merges what ingesters have shipped into the archive, a day at a time.
//!
//! ```text
//!  inbox ──► history   what comes next, by all finished merges
//!              └─► merge   each tenant gets its part, by whichever node claims it
//!                    └─► part   for each touched range of metrics, on any thread or node:
//!                               shipments + the day's files ─► one sorted run ─► new files ─► compared; then one commit
//!  archive ◄── backlog  days that have no rollups yet are merged once more
//!          ◄── purge    deleted samples are removed, in steps that take the place of a merge
//!          ◄── import   imported days, a merge each, when nothing else is due
//!          ◄── upkeep   once an hour: retention, joined days, and what nobody needs any more
//! ```
//!
//! Merges are numbered, and follow each other (`archive::hand_over`). The store has all there is to know about them, so
//! any node can go on where another has ended.
//!
//! # Guarantees
//! - A tenant's part is there as a whole or not at all, and once: its tables' logs count merges.
//! - Before files are committed they are read back, and compared with what went in: series, times, start timestamps,
//!   and the bits of each value.
//! - A day's samples are rolled up when they are merged, into all tiers, and in the same pass. A day leaves a tier only when
//!   the next one has it, from the same samples.
//! - Data is deleted only by the retention and the deletes that are stored with the archive. A missing setting never
//!   shortens the retention.
//! - Several compactors may make the same part. The first commit counts, and the other's files are garbage. Claims only
//!   save work.
//! - A damaged shipment ends a merge without receipts, so its partition ships the samples again. A tenant's day that
//!   cannot be merged three times is set aside, and the others go on.
//!
//! # Limits
//! Each thread takes less than 1 GB, whatever the size of the day: series are merged one after the other, from at most
//! 160 shipments at a time. Tenants, their ranges, and whatever else rewrites files wait for a thread in one queue
//! (`turns`). Together the threads use at most half of the cores and of the free memory, but one thread always runs.

mod archive;
mod backlog;
mod day_rollups;
mod day_sets;
mod error;
mod history;
mod import;
mod looker;
mod merge;
mod metrics;
mod new_files;
mod next_series;
mod part;
mod progress;
mod purge;
mod resources;
mod restore;
mod retention;
mod role;
mod store_failure;
mod turns;
mod upkeep;
mod workers;

pub use import::ImportService;
pub use progress::MergeProgress;
pub use retention::{
    Config, EarlierRetention, PendingRetention, Retention, RetentionError, RetentionInEffect,
    RetentionSettings, RetentionSummary, StoredRetention,
};
pub use role::Compactor;

#[cfg(test)]
mod tests;
