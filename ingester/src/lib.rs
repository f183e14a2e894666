//! The ingester: keeps recent series, replicated through Raft, on this node's disk.
//!
//! ```text
//!  node_service, called by gateway and querier of this process, and by other nodes over gRPC
//!   append ─► append (gate, admission, batches) ─► consensus::Group ─► raft log, one fdatasync for all groups
//!                                                     │
//!   ack ◄── reply of apply ◄── head (memory) ◄────────┘ committed
//!                               │  ▲
//!   run, series, … ─► fragments ┘  └─ checkpoint (maintenance) ─► state store
//! ```
//!
//! Each partition is a Raft group ([`consensus`]) whose machine is a [`head`]: series, index and open chunks in memory,
//! sealed chunks and series that have ended in the state store.
//!
//! **Layers.** A module imports only those below it.
//!
//! | modules | job |
//! |---|---|
//! | [`role`] | builds the parts, and passes calls on to them |
//! | [`http`], [`health`] | status pages and admin commands; readiness and problems |
//! | [`fitness`] | which nodes are sick, and which links are broken |
//! | [`archiving`] | samples leave a day at a time, and a partition keeps each until the archive confirms it |
//! | [`control_plane`] | opens and repairs replicas, moves them to where the table wants them, and splits partitions |
//! | [`data_path`] | reads and writes, checkpoints, retention and forwarding |
//! | [`coordination`] | what gateways and rulers must agree on |
//! | [`local_node`] | the state that these share |
//! | [`status`], [`grpc`], [`metrics`] | the reports of all nodes, and feature levels; who may call what |
//! | [`partitions`], [`meta`] | the local replicas, and appends to them; the meta group, whose table has the nodes, partitions and slots |
//! | [`mod@config`], [`error`], [`gate`], [`level`] | settings, errors, shortage of disk and memory, and what each version knows |
//!
//! A process without an ingester sees the cluster through an [`Observer`]. The `simulation` runs whole nodes, and has to find
//! the bugs that are `planted`.
//!
//! **Guarantees.** An ack means: committed, synced by a majority of the partition's replicas, applied, and
//! visible to every read that starts later. A frame is applied whole or not at all. After a crash the node
//! is in the state that its log says, to the bit. What cannot be proven to be complete is not served.
//!
//! **Limits.** Whoever has a certificate of the cluster is trusted, and what it says is checked. Queues, caches
//! and buffers are bounded (`--ingester.*`); beyond, and when disk or memory run short, writes get a 503
//! that a retry cures.

// A future holds those that it awaits; the compiler counts how deep that goes.
#![recursion_limit = "256"]

mod archiving;
mod config;
mod control_plane;
mod coordination;
mod data_path;
mod error;
mod fitness;
mod gate;
mod grpc;
mod health;
mod http;
mod level;
mod local_node;
mod meta;
mod metrics;
mod partitions;
mod planted;
mod role;
#[cfg(test)]
mod simulation;
mod status;

pub use self::config::{ClusterConfig, Config};
pub use archiving::hand_over::ShipmentProgress;
pub use control_plane::recover::{Recovery, recover, survive};
pub use control_plane::restore::{OtherPeers, PreparedRestore};
pub use control_plane::succession::successor_id;
pub use fitness::SLOW_DISK_MESSAGE;
pub use gate::volume_bytes;
pub use health::HealthMonitor;
pub use partitions::retention::{RawRetention, RetentionLimits};

pub use control_plane::membership::standalone_querier::ShardListener;
pub use control_plane::observer::Observer;
pub use data_path::retention_agreement::{ClusterRetention, PendingLimits, had_retention_in_file};
pub use error::Error;

pub use role::Ingester;
pub use status::overview::VERSION_TOO_OLD;
