//! Applies the files of this node to the cluster, and notices those that have gone.

pub(crate) mod lost_jobs;
pub(crate) mod proposal;
pub(crate) mod removal;
