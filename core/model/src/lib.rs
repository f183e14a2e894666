//! The vocabulary: what a series, a sample, a matcher, a chunk and a partition are.
//!
//! Every word here is Prometheus' word for the same thing. This floor neither awaits, nor does
//! IO, nor reads a clock; everything above it depends on it and it depends on nothing of ours.
//!
//! ```text
//!  labels ──► series (key) ──► shard (position) ──► region (partition)
//!  sample, histogram ──► chunk (xor)     time, size, clock     matcher     failure
//!  sample ──► rollup: what the tiers of the archive keep of old samples
//!  sample, rollup ──► block: the compact encoding of a series' two-hour window
//!  frame ──► append: what is written, and what became of it
//!  relabel: rules that change labels
//!  matcher ──► deletes: samples that are hidden, and later purged
//!  records: small things that are replicated beside samples, such as alerts
//!  machine ──► storage: what a Raft group replicates, and where that keeps its state
//! ```

pub mod append;
pub mod block;
pub mod cache;
pub mod calendar;
pub mod cardinality;
pub mod chunk;
pub mod clock;
pub mod closed_days;
pub mod codec;
pub mod csv;
mod day;
pub mod deletes;
pub mod exemplar;
pub mod failure;
pub mod forwarded;
pub mod frame;
pub mod histogram;
pub mod kahan;
pub mod labels;
pub mod machine;
pub mod matcher;
pub mod metadata;
pub mod no_proxy;
pub mod prefetch;
pub mod recent_map;
pub mod records;
mod region;
mod region_map;
pub mod relabel;
pub mod resume_point;
pub mod rollup;
pub mod sample;
pub mod series;
pub mod shard;
pub mod size;
mod slot_set;
pub mod source;
pub mod storage;
pub mod tenant;
pub mod tier;
pub mod time;
pub mod varint;

pub use clock::Clock;
pub use day::Day;
pub use failure::{Failure, FailureKind};
pub use histogram::Histogram;
pub use labels::{Labels, LabelsBuilder};
pub use matcher::{GoCaptures, GoRegex, GoSearch, GoTemplate, MatchOp, Matcher};
pub use region::{Cut, Region};
pub use region_map::RegionMap;
pub use rollup::Rollup;
pub use sample::Sample;
pub use series::{SeriesKey, SeriesRef};
pub use shard::{Key, KeyRange, PartitionId, Position, Slot};
pub use slot_set::SlotSet;
pub use tenant::{TenantId, Tenants};
pub use tier::Tier;
pub use time::{TimeRange, TimestampMs};
