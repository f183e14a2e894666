//! The data path: how samples enter this node's partitions, are read, and leave.
//!
//! | modules | job |
//! |---|---|
//! | [`node_service`], [`partitions`] | the entry point of reads and writes, and the local replicas that they go to |
//! | [`append`], [`gate`] | writes: admission, batching, and rejection when disk or memory run short |
//! | [`out_of_order`] | widens the out-of-order window: by a setting, or after a clock was ahead |
//! | [`fragments`], [`read_proof`] | reads: runs query fragments on the heads; makes them linearizable |
//! | [`maintenance`], [`retention`], [`readmission`], [`idle_series`] | checkpoints, retention, raised retention, and eviction of series that have ended |
//! | [`block_compaction`] | rewrites the chunks of filled windows into blocks |
//! | [`deletes`] | copies the list of deletes into the partitions, purges them, and erases the node's files |
//! | [`ref_reuse`] | reuses the refs of series that are gone |
//! | [`misplaced`] | moves series to the partition that owns their slot |
//! | [`hand_over`], [`remote_archive`] | ships samples to the archive; reads an archive in another node's folder |
//! | [`copies`] | copies recent samples, rules and silences to the archive, for a restore |
//! | [`forwarding`] | sends committed samples to remote storages |

pub(crate) mod block_compaction;
pub(crate) mod cleanup;
pub(crate) mod deletes;
pub(crate) mod forwarding;
pub(crate) mod fragments;
pub(crate) mod idle_series;
pub(crate) mod maintenance;
pub(crate) mod misplaced;
pub(crate) mod node_service;
pub(crate) mod out_of_order;
mod read_proof;
pub(crate) mod readmission;
pub(crate) mod ref_reuse;
pub(crate) mod remote_archive;
pub(crate) mod retention_agreement;
pub(crate) mod split_reads;
