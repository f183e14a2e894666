//! The control plane: which nodes, partitions and replicas the cluster has, and what brings each node to that state.
//!
//! | modules | job |
//! |---|---|
//! | [`membership`], [`founders`] | joining a cluster, and finding its nodes; the feature level of a new one |
//! | [`reconciler`], [`split`] | moving replicas and leaders to where they belong; splitting partitions |
//! | [`opening`], [`host`], [`environment`] | the life cycle of this node's replicas, and what Raft needs from the node |
//! | [`quarantine`], [`recover`], [`lost_writes`] | damaged replicas, and the report of lost writes |
//! | [`deletes`] | the states of deletes, from hidden to erased |
//! | [`restore`], [`succession`] | the first start of a cluster that is restored from an archive; recognizing such a cluster |
//! | [`admin`], [`observer`] | admin commands; the view of a process without an ingester |

pub(crate) mod admin;
pub(crate) mod deletes;
pub(crate) mod environment;
pub(crate) mod founders;
pub(crate) mod host;
pub(crate) mod lost_writes;
pub(crate) mod membership;
pub(crate) mod observer;
pub(crate) mod opening;
pub(crate) mod quarantine;
pub(crate) mod reconciler;
pub(crate) mod recover;
pub(crate) mod restore;
pub(crate) mod split;
pub(crate) mod succession;
