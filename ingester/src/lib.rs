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
//! sealed chunks and series that have ended in the state store. The crate has three parts:
//!
//! - [`data_path`] appends to the partitions, reads them, and forwards what they have committed to remote storages. With an
//!   archive, samples leave a day at a time: a partition keeps each until the archive confirms it, and nothing is deleted by
//!   age or size.
//! - [`control_plane`] has the meta group, a Raft group too, whose table says which nodes and partitions there are, who owns
//!   which slot, and where the archive is. It opens this node's replicas, except damaged ones. In a cluster it also moves
//!   replicas and leaders to where the table wants them, and splits partitions. A process without an ingester sees the
//!   cluster through an [`Observer`]. Either kind of process follows the archive's location with a [`ProcessArchive`].
//! - [`coordination`] keeps what gateways and rulers must agree on: who scrapes, which replica of an HA pair is stored, who
//!   evaluates which rules, and the state of alerts.
//!
//! Beside them are the modules that all roles have (`config`, `role`, `metrics`, `http`, `grpc`), and the `simulation` with
//! the bugs that it must find (`planted`).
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
mod gate;
mod grpc;
mod health;
mod http;
mod level;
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
pub use control_plane::cluster_archive::{ArchiveUsers, ProcessArchive};
pub use control_plane::recover::{Recovery, recover, survive};
pub use control_plane::restore::PreparedRestore;
pub use control_plane::succession::successor_id;
pub use gate::volume_bytes;
pub use health::HealthMonitor;
pub use partitions::retention::{RawRetention, RetentionLimits};

pub use control_plane::membership::standalone_querier::ShardListener;
pub use control_plane::observer::Observer;
pub use data_path::retention_agreement::{ClusterRetention, PendingLimits, had_retention_in_file};
pub use error::Error;

pub use role::Ingester;
