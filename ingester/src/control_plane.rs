//! The control plane: which nodes, partitions and replicas the cluster has, and what brings each node to that state.
//!
//! | modules | job |
//! |---|---|
//! | [`meta`] | the meta group, whose table is the desired state |
//! | [`membership`], [`clock`] | joining a cluster, finding its nodes, and detecting clock skew |
//! | [`level`], [`feature`] | what nodes of different versions may use |
//! | [`placement`], [`reconciler`], [`split`] | where replicas and leaders belong; moving them there; splitting partitions |
//! | [`opening`], [`host`], [`environment`] | the life cycle of this node's replicas, and what Raft needs from the node |
//! | [`quarantine`], [`recover`], [`lost_writes`] | damaged replicas, and the report of lost writes |
//! | [`cluster_archive`] | where the cluster's archive is: following that location, and moving the archive |
//! | [`deletes`] | the states of deletes, from hidden to erased |
//! | [`restore`], [`succession`] | the first start of a cluster that is restored from an archive; recognizing such a cluster |
//! | [`overview`], [`health`], [`admin`] | the cluster's status, the readiness and problems that follow from it, and admin commands |

pub(crate) mod admin;
pub(crate) mod cluster_archive;
pub(crate) mod deletes;
pub(crate) mod environment;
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
