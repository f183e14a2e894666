//! The data path: how samples enter this node's partitions, are read, and expire.
//!
//! | modules | job |
//! |---|---|
//! | [`node_service`] | the entry point of reads and writes |
//! | [`out_of_order`] | widens the out-of-order window: by a setting, or after a clock was ahead |
//! | [`fragments`], [`read_proof`], [`split_reads`] | reads: runs query fragments on the heads; makes them linearizable, and complete during a split |
//! | [`emptied`] | fails reads that could miss the archived samples of a lost partition |
//! | [`maintenance`], [`retention_agreement`], [`readmission`], [`idle_series`] | checkpoints, retention, raised retention, and eviction of series that have ended |
//! | [`relief`] | forecasts the memory of open chunks, and seals them early when it is short |
//! | [`block_compaction`] | rewrites the chunks of filled windows into blocks |
//! | [`deletes`] | copies the list of deletes into the partitions, purges them, and erases the node's files |
//! | [`ref_reuse`] | reuses the refs of series that are gone |
//! | [`cleanup`] | deletes the chunks of series that have moved or left |
//! | [`misplaced`] | moves series to the partition that owns their slot |
//! | [`forwarding`] | sends committed samples to remote storages |

pub(crate) mod block_compaction;
mod checkpoints;
pub(crate) mod cleanup;
pub(crate) mod deletes;
pub(crate) mod emptied;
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
pub(crate) mod relief;
pub(crate) mod retention_agreement;
pub(crate) mod split_reads;
