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
//! **Duty.** Each partition is a Raft group ([`consensus`]) whose machine is a [`head`]: series, index and open chunks in
//! memory, sealed chunks and series that have ended (`idle_series`) in the state store. The meta group, a Raft group too, says which nodes and partitions there are
//! and who owns which slot. `opening` starts them, and none that is damaged; `quarantine` says whether the others can do
//! without it; `recover` cuts what is damaged, on a person's word.
//!
//! **With other nodes.** `membership` gets the node into a cluster, `grpc` answers what others ask, and the `reconciler`
//! brings replicas and leaders to where the meta group's table says that they should be. A partition that has become too
//! large is split (`split`). Alone, nothing of this runs. `overview` shows a person what there is, also through a
//! process without an ingester ([`Observer`]), and an `admin` command changes it. Nodes may be of different versions
//! (`level`).
//!
//! **With an archive.** Samples leave for it, a day after the other (`hand_over`). A partition has each until the archive
//! confirms it, and nothing is deleted by age or size. Where it is, the meta group's table says (`cluster_archive`).
//!
//! **With rulers.** One partition's log also keeps small records, by which alerts outlive a node; and whoever leads it says
//! which ruler has which rules (`records`).
//!
//! **With HA pairs.** Of senders that scrape the same targets, the meta group elects one whose samples are stored (`ha_pairs`).
//!
//! **With remote storages.** The leader of each partition forwards what its log has committed (`forwarding`).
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

mod admin;
mod append;
mod clock;
mod cluster_archive;
mod config;
mod environment;
mod feature;
mod forwarding;
mod fragments;
mod gate;
mod grpc;
mod ha_pairs;
mod hand_over;
mod host;
mod http;
mod idle_series;
mod level;
mod maintenance;
mod membership;
mod meta;
mod metrics;
mod misplaced;
mod node_service;
mod opening;
pub mod overview;
mod partitions;
mod placement;
mod planted;
mod quarantine;
mod questions;
mod reconciler;
mod records;
mod recover;
mod remote_archive;
mod retention;
mod role;
mod scrapers;
#[cfg(test)]
mod simulation;
mod split;

pub use self::config::{ClusterConfig, Config};
pub use cluster_archive::MoveProgress;
pub use hand_over::{DamagedWindow, ShipmentProgress};
pub use http::observer::Observer;
pub use recover::{Recovery, recover, survive};
pub use role::{Error, Ingester};
