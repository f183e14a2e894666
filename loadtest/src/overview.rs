//! A cluster as one of its nodes sees it: who answers, and what each replica does.

use std::time::Duration;

use anyhow::Context;
use serde::Deserialize;
use testkit::query::QueryClient;
use testkit::wait::await_some;

/// How many replicas the partitions of our clusters have.
pub(crate) const REPLICAS: usize = 3;
/// Partition 0 has so many once it is isolated.
const ISOLATED_REPLICAS: usize = 5;
/// A node that says nothing for so long is asked again.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for what was ordered: some copies are of many series.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(600);
/// Days with millions of series take their time: a node rests three quarters of it.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3_600);

/// What `/api/v1/status/cluster` tells, as far as it matters here.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Overview {
    /// Whether it splits and balances partitions by load.
    #[serde(default)]
    pub(crate) scales: bool,
    /// The nodes that belong to it.
    pub(crate) nodes: Vec<Member>,
    /// The nodes that vote in the meta group.
    #[serde(default)]
    pub(crate) meta_voters: Vec<u64>,
    /// All of its partitions.
    pub(crate) partitions: Vec<Partition>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Member {
    /// Its id.
    pub(crate) node: u64,
    /// Where the others reach it.
    pub(crate) address: String,
    /// Whether it answers them.
    pub(crate) answers: bool,
    /// How many replicas belong on it.
    pub(crate) replicas: usize,
    /// How many partitions it leads.
    pub(crate) leads: usize,
}

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Partition {
    /// Its id.
    pub(crate) partition: u32,
    /// How many series it has.
    pub(crate) series: u64,
    /// Its key range, unless it has all keys.
    #[serde(default)]
    pub(crate) keys: Option<String>,
    /// Its share of the load by which the cluster plans, in millionths.
    #[serde(default)]
    pub(crate) load_ppm: u32,
    /// The partition that it is being split from.
    #[serde(default)]
    pub(crate) made_from: Option<u32>,
    /// The end of the newest day that has left for the archive.
    #[serde(default)]
    pub(crate) left_ms: Option<i64>,
    /// The last recovery from a lost quorum.
    #[serde(default)]
    pub(crate) recovery: Option<Recovery>,
    /// Where it lives.
    pub(crate) replicas: Vec<Replica>,
}

/// The recovery of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Recovery {
    /// The time of the survivors' newest sample, if they had any.
    pub(crate) lost_after_ms: Option<i64>,
    /// The time at which the partition resumed, if it has.
    pub(crate) resumed_ms: Option<i64>,
}

/// One replica.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Replica {
    /// The node that it is on.
    pub(crate) node: u64,
    /// What it does.
    pub(crate) state: ReplicaState,
}

/// What a replica does, in the product's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ReplicaState {
    /// It takes the writes.
    Leads,
    /// It has what the leader has.
    Follows,
    /// It is getting what it lacks.
    Lags,
    /// It is being made.
    Joins,
    /// It is being given up.
    Leaves,
    /// Its node does not answer.
    Silent,
}

impl Overview {
    /// Asks a node.
    pub(crate) fn ask(client: &QueryClient) -> anyhow::Result<Self> {
        client.data("/api/v1/status/cluster", &[])
    }

    /// Asks the node at `url` again and again until the cluster is as `wanted`.
    pub(crate) fn await_that<T>(
        url: &str,
        wanted: impl Fn(&Self) -> Option<T>,
    ) -> anyhow::Result<T> {
        Self::await_within(url, CONVERGENCE_TIMEOUT, wanted)
    }

    fn await_within<T>(
        url: &str,
        timeout: Duration,
        wanted: impl Fn(&Self) -> Option<T>,
    ) -> anyhow::Result<T> {
        let client = QueryClient::with_timeout(url, TIMEOUT);
        let mut last = String::new();
        let seen = await_some(timeout, || {
            let now = Self::ask(&client);
            last = format!("{now:?}");
            anyhow::Ok(now.ok().as_ref().and_then(&wanted))
        })?;
        seen.with_context(|| {
            format!("the cluster is not in the expected state after {timeout:?}: {last}")
        })
    }

    /// Waits until all samples before `left_ms` have left for the archive.
    pub(crate) fn await_left(url: &str, left_ms: i64) -> anyhow::Result<()> {
        Self::await_within(url, HAND_OVER_TIMEOUT, |now| {
            let mut partitions = now.partitions.iter();
            let has_left = partitions.all(|one| one.left_ms.is_some_and(|left| left >= left_ms));
            (has_left && !now.partitions.is_empty()).then_some(())
        })
        .context("archive days")
    }

    /// Whether every node answers and every partition has all of its replicas, and no others.
    pub(crate) fn is_whole(&self) -> bool {
        let answer = self.nodes.iter().all(|node| node.answers);
        answer && !self.partitions.is_empty() && self.partitions.iter().all(Partition::is_whole)
    }

    /// Whether it is whole and as many nodes as possible lead something, so that whichever is lost is missed.
    pub(crate) fn is_balanced(&self) -> bool {
        let leaders = self.nodes.iter().filter(|node| node.leads > 0).count();
        self.is_whole() && leaders >= self.nodes.len().min(self.partitions.len())
    }

    /// How many partitions have a key range.
    pub(crate) fn partitions_with_keys(&self) -> usize {
        self.partitions.iter().filter(|partition| partition.keys.is_some()).count()
    }

    /// The node with this id, unless it has left.
    pub(crate) fn node(&self, id: u64) -> Option<&Member> {
        self.nodes.iter().find(|node| node.node == id)
    }
}

impl Partition {
    fn is_whole(&self) -> bool {
        let follow = self.replicas.iter().filter(|replica| replica.state == ReplicaState::Follows);
        let count = self.replicas.len();
        let has_all = count == REPLICAS || (self.partition == 0 && count == ISOLATED_REPLICAS);
        has_all
            && follow.count() == count - 1
            && self.leader().is_some()
            && self.made_from.is_none()
    }

    /// The node that takes the writes.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leads = |replica: &&Replica| replica.state == ReplicaState::Leads;
        self.replicas.iter().find(leads).map(|replica| replica.node)
    }

    /// Whether a node has a replica, or gets one.
    pub(crate) fn is_on(&self, node: u64) -> bool {
        self.replicas.iter().any(|replica| replica.node == node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One partition on nodes 1, 2, …
    fn overview(states: &[&str]) -> Overview {
        let replicas: Vec<_> = (1..)
            .zip(states)
            .map(|(node, state)| serde_json::json!({"node": node, "state": state, "applied": 7}))
            .collect();
        let node = serde_json::json!(
            {"node": 1, "address": "a:1", "zone": "", "answers": true, "replicas": 1, "leads": 1}
        );
        let partition = serde_json::json!({"partition": 0, "series": 5, "replicas": replicas});
        let overview = serde_json::json!({"nodes": [node], "partitions": [partition]});
        serde_json::from_value(overview).unwrap()
    }

    #[test]
    fn a_cluster_is_whole_when_nothing_moves_and_nobody_is_missing() {
        assert!(overview(&["follows", "leads", "follows"]).is_whole());
        for states in [
            &["follows", "follows", "follows"][..],
            &["leads", "follows"],
            &["leads", "follows", "joins"],
            &["leads", "follows", "lags"],
            &["leads", "follows", "silent"],
            &["leads", "follows", "follows", "leaves"],
        ] {
            assert!(!overview(states).is_whole(), "{states:?}");
        }
        let mut silent = overview(&["leads", "follows", "follows"]);
        silent.nodes[0].answers = false;
        assert!(!silent.is_whole());
        let mut splitting = overview(&["leads", "follows", "follows"]);
        splitting.partitions[0].made_from = Some(1);
        assert!(!splitting.is_whole());
    }

    #[test]
    fn a_cluster_is_balanced_when_every_node_leads_something() {
        let mut whole = overview(&["leads", "follows", "follows"]);
        assert!(whole.is_balanced());
        whole.nodes.push(Member { node: 2, leads: 0, ..whole.nodes[0].clone() });
        assert!(whole.is_balanced(), "there is only one partition to lead");
        whole.partitions.push(whole.partitions[0].clone());
        assert!(whole.is_whole() && !whole.is_balanced());
        whole.nodes[1].leads = 1;
        assert!(whole.is_balanced());
        whole.partitions[0].replicas.pop();
        assert!(!whole.is_balanced());
    }
}
