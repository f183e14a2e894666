//! Raft groups on a node: logs, votes, snapshots, transport and storage, for any state machine.
//!
//! A [`RaftNode`] opens the groups that have a replica on this node. A [`Group`] takes commands, has a majority agree on
//! their order, and hands them to its [`Machine`], which alone knows what they mean.
//!
//! ```text
//!  propose ─► Group ─► openraft ─► raft_log ─► log_writer ─► Storage       one fdatasync for all groups of a node
//!                          │
//!                          └─ committed ─► Machine::apply                  memory only
//!                                              └─ checkpoint ─► Storage    it is the snapshot
//!  other nodes ◄── Transport ◄── openraft ◄── service ◄── other nodes
//! ```
//!
//! **Hosting a machine.** Implement [`Machine`], and [`Environment`], which tells where other nodes are; open a
//! [`Storage`], make a [`RaftNode`] of it, and have it open a group. `tests/records.rs` does so, for a map of records
//! that can be watched, on one node and on three.
//!
//! **Guarantees.** A proposal's reply means: committed, synced by a majority, and applied here. A replica that lost
//! something it had acknowledged is not opened ([`OpenError::Damaged`]); [`repair`] says what is wrong with it.
//!
//! **Limits.** What another node sends is checked, and refused by name if it is not for a replica here. Queues, caches
//! and what is on its way to others are bounded by constants beside them.
//!
//! openraft and RocksDB are named here and nowhere else. What is on disk and on the wire is in formats of our own, so
//! that a new version of either reads what an old one wrote.

// A future holds those that it awaits; the compiler counts how deep that goes.
#![recursion_limit = "256"]

mod batching;
mod codec;
mod commit_conflict;
mod early_election;
mod election;
mod environment;
mod fork;
mod group;
mod heartbeat;
mod identity;
mod integrity;
mod lease;
mod liveness;
mod log_writer;
mod message;
mod metrics;
mod network;
mod node;
mod orphans;
mod raft_log;
mod random;
pub mod repair;
mod replicas;
mod service;
pub mod simulation;
mod snapshot;
mod state_machine;
pub mod storage;
mod term;
mod transport;
mod types;

#[cfg(test)]
mod suite;
#[cfg(test)]
mod testing;

pub use election::ElectionTimeout;
pub use environment::{COPY_BYTES_PER_SECOND, Environment};
pub use fork::Fork;
pub use group::claim::LeaderClaim;
pub use group::fence::TermFence;
pub use group::members::Members;
pub use group::status::{Candidate, EntryId, ReplicaStatus};
pub use group::{Group, GroupError, Proposal};
pub use identity::{FIRST_NODE, NodeIdentity};
pub use log_writer::DiskLatency;
pub use message::COMMAND_BYTES_MAX;
pub use model::machine::{Checkpointed, GroupId, Machine, ReplicaLocation};
pub use node::RaftNode;
pub use raft_log::commands::LoggedCommands;
pub use service::RaftService;
pub use storage::{OpenError, Storage};
pub use transport::{Transport, TransportError};
