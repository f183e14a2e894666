//! Splitting a partition: half of its slots become a partition of their own, while it is written to and read.
//!
//! ```text
//!  learners  the new partition's replicas copy everything, as learners of the old group
//!  fork      they have come to the entry with the split, and go on from it as a group of their own
//!  steps     the leaders of both partitions take one step after the other until the slots have moved
//!  table     what the meta group knows of that, and which partition owns which slots meanwhile
//!  reads     each series is found once, whichever routes a caller has
//!  cleanup   the old partition deletes what is left on disk of series that have moved
//! ```
//!
//! [`head::split`] is what the two partitions do with their series. Why each order of steps is the only one that is
//! right is told in `docs/decisions/0014-slot-split.md`.

mod fork;
mod learners;
pub(crate) mod steps;
