//! Who owns which series, and how to reach them.
//!
//! ```text
//!  gateway ── routes (region → partition, generation) ─ frame ─► client.append ─► ingester
//!  querier ── routes ───────────────────────────────── fragment ► client.run ──► ingester
//! ```
//!
//! The client is a [`ClusterClient`], also on a single node, which is a cluster of one. It finds the node that leads
//! each partition, and calls its ingester: in the same process by a method, otherwise over gRPC.
//!
//! ```text
//!  ClusterClient ─ topology ─► router ─┬─► the ingester of this node
//!                                      └─► RemoteNode ─ wire ═══ gRPC ═══ wire ─ service ─► that of another one
//! ```
//!
//! Ingesters know routes and topology from the meta group, of which each has a replica. A process without one is told
//! by a node that has one ([`client::follow()`]). Who leads a partition is known by the nodes that have a replica of it;
//! everybody else hears it from them as soon as it matters.

mod append;
pub mod client;
pub mod clock;
pub mod deletes;
mod evaluate;
pub mod ha_pairs;
pub mod origins;
pub mod overview;
mod pacing;
pub mod records;
mod rendezvous;
pub mod ring;
pub mod routing_table;
pub mod rule_filter;
pub mod scrapers;
pub mod service;
pub mod shards;
#[cfg(test)]
mod testing;
mod time_series;
pub mod topology;
mod wire;

pub use append::{Append, Appended};
pub use client::{
    AppendAck, ClusterClient, Destination, FragmentMessage, IngesterClient, RejectReason, Written,
};
pub use evaluate::{Evaluate, Evaluated, Evaluation, Expression};
pub use model::frame::{self, FrameBuilder, FrameError, FrameRef, FrameView};
pub use pacing::Pacer;
pub use rendezvous::Rendezvous;
pub use routing_table::{PartitionRoute, RoutingTable, RoutingTableWatch};
pub use time_series::TimeSeries;
pub use topology::{
    ArchiveLocation, ClusterArchive, Leader, NodeLocation, PartitionReplicas, Topology,
    TopologyWatch,
};
pub use wire::pushdown;
