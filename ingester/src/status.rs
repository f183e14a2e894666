//! What this node reports of itself, what it learns from the reports of others, and the decisions that need all nodes.
//!
//! | module | job |
//! |---|---|
//! | [`overview`] | asks all nodes, and assembles the status of the cluster |
//! | [`health`], [`reported`] | the health of this node, and the problems that other processes report to it |
//! | [`tenant_series`] | adds up the series of tenants that have several key ranges |
//! | [`loads`] | keeps the recent reports of all replicas, for splits and placement |
//! | [`deferral`] | passes on which splits make room in memory |
//! | [`membership`] | confirms that this node is still a member before it acknowledges writes |
//! | [`removal_marker`] | records on disk that this node was removed |
//! | [`levels`] | raises the feature level |
//! | [`announcement`] | notifies all leaders of a merge |

pub(crate) mod announcement;
mod deferral;
pub(crate) mod health;
pub(crate) mod levels;
mod loads;
pub(crate) mod membership;
pub(crate) mod overview;
pub(crate) mod removal_marker;
pub(crate) mod reported;
mod tenant_series;

use std::fmt::Debug;
use std::sync::Arc;

use model::PartitionId;
use parking_lot::Mutex;
use proto::meta::ReportAnswer;

use crate::level;
use crate::meta::access::MetaAccess;
use crate::metrics::SplitMetrics;
use crate::partitions::{LocalPartition, LocalPartitionsView};
use announcement::AnnouncedMerge;
use deferral::MakingRoom;
use health::NodeHealth;
use loads::LoadReports;
use membership::MembershipLease;
use overview::{RecentOverview, ReportCollector};
use tenant_series::TenantLedger;

/// A part of the ingester that has something to report to other nodes.
pub(crate) trait ReportSource: Debug + Send + Sync {
    /// Sets its fields of `report`.
    fn add_to(&self, report: &mut ReportAnswer);

    /// Notes the retention with which `node` has asked for a report.
    fn hear_retention(&self, _node: u64, _retention: &[u8]) {}
}

/// This node among the others. It does not keep the partitions running. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct NodeStatus {
    pub(crate) meta: MetaAccess,
    /// What this node reports of its health, and has heard of other processes.
    pub(crate) health: NodeHealth,
    /// Whether the hand-over should read the store now.
    pub(crate) announced_merge: AnnouncedMerge,
    /// For the health checks of processes without an ingester.
    pub(crate) recent: RecentOverview,
    pub(crate) split_metrics: SplitMetrics,
    collector: Arc<ReportCollector>,
    loads: Arc<LoadReports>,
    tenants: Arc<TenantLedger>,
    making_room: Arc<MakingRoom>,
    lease: Arc<MembershipLease>,
    partitions: LocalPartitionsView,
    sources: Arc<Mutex<Vec<Arc<dyn ReportSource>>>>,
}

impl NodeStatus {
    pub(crate) fn new(
        meta: MetaAccess,
        health: NodeHealth,
        partitions: LocalPartitionsView,
        split_metrics: SplitMetrics,
    ) -> Self {
        let (announced_merge, sources) = (AnnouncedMerge::default(), Arc::default());
        let (recent, collector) = (RecentOverview::default(), Arc::default());
        let (loads, tenants) = (Arc::default(), Arc::default());
        Self {
            meta,
            health,
            announced_merge,
            recent,
            split_metrics,
            collector,
            loads,
            tenants,
            making_room: Arc::default(),
            lease: Arc::default(),
            partitions,
            sources,
        }
    }

    /// Includes `source` in all later reports.
    pub(crate) fn add_source(&self, source: Arc<dyn ReportSource>) {
        self.sources.lock().push(source);
    }

    /// See [`ReportSource::hear_retention`].
    pub(crate) fn hear_retention(&self, node: u64, retention: &[u8]) {
        self.sources.lock().iter().for_each(|source| source.hear_retention(node, retention));
    }

    /// See [`crate::partitions::recent`].
    pub(crate) fn recent_samples_ms(&self) -> Vec<i64> {
        self.partitions.recent().times_ms()
    }

    /// Notes the [`Self::recent_samples_ms`] of another node.
    pub(crate) fn hear_recent_samples(&self, times_ms: &[i64]) {
        self.partitions.recent().note(times_ms, self.meta.clock.now_ms());
    }

    /// What this node reports, without its health, which depends on who asks.
    pub(crate) fn report(&self, is_brief: bool, of_sources: ReportAnswer) -> ReportAnswer {
        ReportAnswer {
            replicas: overview::report_all(&self.partitions.all(), is_brief),
            level: level::NEWEST,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            resources: Some(self.health.resources()),
            clock_ahead_ms: self.meta.clock.ahead_ms(),
            archive_copy: self.health.archive.move_progress.lock().clone(),
            ..of_sources
        }
    }

    /// This node's replica of a partition.
    pub(crate) fn replica(&self, id: PartitionId) -> Option<LocalPartition> {
        self.partitions.all().into_iter().find(|local| local.id == id)
    }

    /// The fields of a report that the sources set.
    pub(crate) fn report_of_sources(&self) -> ReportAnswer {
        let mut report = ReportAnswer::default();
        self.sources.lock().iter().for_each(|source| source.add_to(&mut report));
        report
    }
}
