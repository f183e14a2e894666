//! The partitions that have a replica on this node, as requests find them.

pub(crate) mod append;
pub(crate) mod busy;
pub(crate) mod permits;
pub(crate) mod recent;
pub(crate) mod retention;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use append::Appender;
use arc_swap::ArcSwap;
use busy::BusyMeter;
use consensus::Group;
use head::{Extent, Head};
use model::{Day, PartitionId, TimestampMs};
use recent::RecentSamples;
use serde::Serialize;

/// One of them.
#[derive(Debug, Clone)]
pub(crate) struct LocalPartition {
    /// Which.
    pub(crate) id: PartitionId,
    /// Its group.
    pub(crate) group: Arc<Group<Head>>,
    /// What writes to it.
    pub(crate) appender: Arc<Appender>,
    /// How busy it is.
    pub(crate) busy: Arc<BusyMeter>,
}

/// All of them, in order of id. Clones are the same; replicas come and go while requests run.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalPartitions(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    replicas: ArcSwap<BTreeMap<PartitionId, LocalPartition>>,
    recent: RecentSamples,
}

/// How far a partition has handed its samples over to the archive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) struct ArchiveProgress {
    /// Older samples are closed: what comes for them now is archived later, by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) closed_before_ms: Option<TimestampMs>,
    /// The end of the newest day that has left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) left_ms: Option<TimestampMs>,
}

/// Looks at them for as long as somebody else keeps them.
#[derive(Debug, Clone)]
pub(crate) struct LocalPartitionsView(Weak<Shared>);

impl LocalPartition {
    /// Whether it is a copy of another partition, which has all of it as well.
    pub(crate) fn is_copy(&self) -> bool {
        self.group.id().partition != self.id.0 || self.group.machine().is_copy()
    }
}

impl ArchiveProgress {
    /// What the partition's log says.
    pub(crate) fn of(local: &LocalPartition) -> Self {
        let closed = local.group.machine().closed().days;
        let closed_before_ms = closed.last().before_ms;
        Self {
            closed_before_ms: (closed_before_ms > TimestampMs::MIN).then_some(closed_before_ms),
            left_ms: (closed.left() > Day::NONE).then(|| closed.left().end_ms()),
        }
    }
}

impl LocalPartitionsView {
    /// Those that are here at this moment.
    pub(crate) fn all(&self) -> Vec<LocalPartition> {
        self.0.upgrade().map(|partitions| LocalPartitions(partitions).all()).unwrap_or_default()
    }

    /// As [`LocalPartitions::recent`].
    pub(crate) fn recent(&self) -> RecentSamples {
        self.0.upgrade().map(|shared| shared.recent.clone()).unwrap_or_default()
    }

    /// The time range of all their samples, up to the newest that is known of any node.
    pub(crate) fn extent(&self) -> Extent {
        let Some(shared) = self.0.upgrade() else { return Extent::NONE };
        let partitions = shared.replicas.load();
        let extents = partitions.values().map(|local| local.group.machine().extent());
        extents.fold(Extent { newest_ms: shared.recent.newest_ms(), ..Extent::NONE }, Extent::join)
    }
}

impl LocalPartitions {
    /// One partition, if it is here.
    pub(crate) fn get(&self, id: PartitionId) -> Option<LocalPartition> {
        self.0.replicas.load().get(&id).cloned()
    }

    /// Those that are here at this moment.
    pub(crate) fn all(&self) -> Vec<LocalPartition> {
        self.0.replicas.load().values().cloned().collect()
    }

    /// Those that this node leads, without the copies that a split is still filling.
    pub(crate) fn led(&self) -> Vec<LocalPartition> {
        self.0
            .replicas
            .load()
            .values()
            .filter(|local| local.group.leads() && !local.is_copy())
            .cloned()
            .collect()
    }

    /// When the cluster has received its newest samples, here or on other nodes.
    pub(crate) fn recent(&self) -> &RecentSamples {
        &self.0.recent
    }

    /// A view that does not keep them running.
    pub(crate) fn view(&self) -> LocalPartitionsView {
        LocalPartitionsView(Arc::downgrade(&self.0))
    }

    /// Requests find it from now on.
    pub(crate) fn insert(&self, local: &LocalPartition) {
        self.change(|partitions| partitions.insert(local.id, local.clone()));
    }

    /// Requests do not find it any more; those that have are not disturbed.
    pub(crate) fn remove(&self, id: PartitionId) {
        self.change(|partitions| partitions.remove(&id));
    }

    fn change<T>(&self, change: impl Fn(&mut BTreeMap<PartitionId, LocalPartition>) -> T) {
        self.0.replicas.rcu(|partitions| {
            let mut partitions = BTreeMap::clone(partitions);
            change(&mut partitions);
            partitions
        });
    }
}

/// The filled windows of these replicas that are not compacted yet, for any reason.
pub(crate) fn pending_windows(partitions: &[LocalPartition]) -> usize {
    let backlogs = partitions.iter().map(|local| local.group.machine().compaction_backlog());
    backlogs.map(|backlog| backlog.due + backlog.awaiting_checkpoint).sum()
}
