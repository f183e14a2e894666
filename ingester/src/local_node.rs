//! The state that the parts of an ingester share. It has no behavior of any part, and no part's own state.
//!
//! Only the parts that need most of it hold it. The others get clones of the fields that they use.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use archive::copies::lineage;
use chassis::Context;
use chassis::grpc::Dialer;
use cluster::{RoutingTableWatch, TopologyWatch};
use cluster_archive::ArchiveUse;
use consensus::RaftNode;
use uuid::Uuid;

use crate::config::Config;
use crate::gate::Gate;
use crate::meta::access::MetaAccess;
use crate::metrics::SplitMetrics;
use crate::partitions::LocalPartitions;
use crate::partitions::retention::CurrentRetention;
use crate::status::NodeStatus;
use crate::status::health::NodeHealth;
use crate::status::removal_marker::RemovalMarker;

/// This node: its settings, its replicas, and its view of the cluster.
#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) id: u64,
    pub(crate) config: Config,
    pub(crate) context: Context,
    /// Has the storage.
    pub(crate) raft: RaftNode,
    pub(crate) meta: MetaAccess,
    pub(crate) partitions: LocalPartitions,
    /// Which partition owns which slots.
    pub(crate) routes: RoutingTableWatch,
    /// Where the nodes, the replicas and the archive are.
    pub(crate) topology: TopologyWatch,
    /// Reaches other nodes. `None` if this one does not listen for any.
    pub(crate) dialer: Option<Dialer>,
    pub(crate) status: NodeStatus,
    /// Rejects writes when disk or memory run short.
    pub(crate) gate: Gate,
    pub(crate) retention: CurrentRetention,
    pub(crate) archive: ArchiveUse,
    /// The version of the list of deletes up to which its files are erased.
    pub(crate) erased_deletes: Arc<AtomicU64>,
    /// The version of the archive's list of deletes when this process first opened the archive for writing.
    pub(crate) first_archive_deletes: OnceLock<u64>,
}

impl LocalNode {
    /// It has no partitions yet.
    pub(crate) fn new(
        config: Config,
        context: &Context,
        (raft, topology): (RaftNode, TopologyWatch),
        meta: MetaAccess,
        dialer: Option<Dialer>,
        gate: Gate,
    ) -> Self {
        let (id, partitions) = (raft.id(), LocalPartitions::default());
        let cluster = Uuid::from_slice(meta.transport.cluster()).unwrap_or_default();
        let removal = config.storage_path.as_deref().map(|path| RemovalMarker::new(path, cluster));
        let health = NodeHealth::new(id, gate.clone(), topology.clone(), removal, context);
        let split_metrics = SplitMetrics::register(&mut context.metrics.lock());
        Self {
            routes: meta.group.machine().routes(),
            status: NodeStatus::new(meta.clone(), health, partitions.view(), split_metrics),
            retention: CurrentRetention::of(&config),
            archive: ArchiveUse::new(config.has_archive, topology.clone()),
            erased_deletes: Arc::default(),
            first_archive_deletes: OnceLock::new(),
            context: context.clone(),
            id,
            config,
            raft,
            meta,
            partitions,
            topology,
            dialer,
            gate,
        }
    }

    /// The cluster's id, which an archive is claimed for. Only `varve cluster recover` changes it.
    pub(crate) fn cluster_id(&self) -> Uuid {
        Uuid::from_bytes(self.meta.group.machine().table().cluster)
    }

    /// The lineage of all generations of this cluster; 0 unless it was restored.
    pub(crate) fn lineage(&self) -> u32 {
        self.routes.current().partitions.first().map_or(0, |route| lineage(route.generation))
    }

    /// A dialer, also on a single node.
    pub(crate) fn any_dialer(&self) -> Dialer {
        self.dialer.clone().unwrap_or_else(|| Dialer::new(self.context.tasks.clone(), None))
    }

    /// No file of this node has samples of the deletes that had ended by this version of the list.
    pub(crate) fn erased_deletes_version(&self) -> u64 {
        self.erased_deletes.load(Ordering::Relaxed)
    }
}
