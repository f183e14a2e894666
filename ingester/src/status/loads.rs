//! The recent reports of all replicas, by which the leader of the meta group splits and places partitions.
//!
//! They arrive with the health checks of the nodes. A node is asked only if it has sent none: it is older, not ready, or has
//! not found this leader yet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use model::{Key, PartitionId};
use parking_lot::Mutex;
use proto::meta::{LoadReport, MedianKey, ReportRequest};
use tokio::time::Instant;

use super::NodeStatus;
use super::overview::{ask, ask_at, report_all};

/// How long the report of a health check is used: a little more than two of their intervals.
const SENT_VALIDITY: Duration = Duration::from_secs(8);
/// How long a response is used.
const ASKED_VALIDITY: Duration = Duration::from_secs(2);
/// The reports of more replicas might not fit into a request.
const SENT_REPLICAS_MAX: usize = 256;

/// The last report of each node, and until when it is used.
#[derive(Debug, Default)]
pub(super) struct LoadReports(Mutex<BTreeMap<u64, (Instant, LoadReport)>>);

impl NodeStatus {
    /// What this node sends with a health check.
    pub(super) fn load_to_send(&self) -> Option<LoadReport> {
        Some(self.own_load()).filter(|load| load.replicas.len() <= SENT_REPLICAS_MAX)
    }

    /// Takes what a member has sent.
    pub(crate) fn note_load(&self, node: u64, load: LoadReport) {
        self.loads.0.lock().insert(node, (Instant::now() + SENT_VALIDITY, load));
    }

    /// The reports of this node, and of those of `nodes` that have sent one or respond.
    pub(crate) async fn recent_loads(&self, nodes: &BTreeSet<u64>) -> BTreeMap<u64, LoadReport> {
        let (own, now) = (self.health.node, Instant::now());
        let mut reports: BTreeMap<u64, LoadReport> = {
            let mut known = self.loads.0.lock();
            known.retain(|_, (until, _)| now < *until);
            nodes.iter().filter_map(|node| Some((*node, known.get(node)?.1.clone()))).collect()
        };
        reports.insert(own, self.own_load());
        let missing: Vec<u64> =
            nodes.iter().copied().filter(|it| !reports.contains_key(it)).collect();
        let answers = missing.into_iter().map(|node| async move {
            let answer = ask(&self.meta.transport, node).await?;
            Some((node, LoadReport { replicas: answer.replicas, resources: answer.resources }))
        });
        let answers = join_all(answers).await;
        for (node, load) in answers.into_iter().flatten() {
            self.loads.0.lock().entry(node).or_insert((now + ASKED_VALIDITY, load.clone()));
            reports.insert(node, load);
        }
        reports
    }

    fn own_load(&self) -> LoadReport {
        let replicas = report_all(&self.partitions.all(), false);
        LoadReport { replicas, resources: Some(self.health.resources()) }
    }

    /// The median key of a partition, if it has a voter here.
    pub(crate) fn own_median_key(&self, id: PartitionId) -> Option<MedianKey> {
        let local = self.partitions.all().into_iter().find(|local| local.id == id)?;
        let median = || local.group.machine().median_key().map(|Key(key)| key);
        local.group.is_voter().then(|| MedianKey { key: median() })
    }

    /// The same for the replica on `node`; `None` also if that does not respond.
    pub(crate) async fn median_key(&self, id: PartitionId, node: u64) -> Option<MedianKey> {
        if node == self.health.node {
            return self.own_median_key(id);
        }
        let transport = &self.meta.transport;
        let request = ReportRequest {
            is_brief: true,
            median_key_of: Some(id.0),
            ..self.health.request(transport)
        };
        ask_at(transport.channel(node).ok()?, request).await?.median_key
    }
}
