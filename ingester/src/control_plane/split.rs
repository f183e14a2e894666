//! Splitting a partition: a part of its region becomes a partition of its own, while it is written to and read.
//!
//! ```text
//!  learners  the new partition's replicas copy everything, as learners of the old group
//!  fork      they have come to the entry with the split, and go on from it as a group of their own
//!  steps     the leaders of both partitions take one step after the other until that part has moved
//!  watchdog  restarts the split if writes wait for a node that has stopped
//! ```
//!
//! [`crate::meta::splits`] has what the meta group knows of it, and [`crate::data_path::split_reads`] keeps reads complete.
//! [`head::split`] is what the two partitions do with their series.
//! `docs/internals/decisions/replication.md` explains the order of the steps.

mod fork;
mod learners;
pub(crate) mod loopback;
pub(crate) mod start;
pub(crate) mod steps;
pub(crate) mod watchdog;
