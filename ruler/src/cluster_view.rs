//! The state of the cluster that decides whether this ruler sends notifications.

use std::sync::Arc;

use cluster::TopologyWatch;
use cluster::records::RulerLease;

/// The cluster as the senders of notifications see it.
#[derive(Debug)]
pub(crate) struct ClusterView {
    pub(crate) lease: Arc<dyn RulerLease>,
    /// Says whether the cluster is a drill, which sends no notifications.
    pub(crate) topology: TopologyWatch,
}
