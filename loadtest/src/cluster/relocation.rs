//! A partition moves to another node, and then the node that had it is taken away, while writes and queries go on.
//!
//! ```text
//!  node      1        2        3        4 joins      the partition that 4 lacks moves there from its leader,
//!  has     A B      A B      A B       A             and what that still has goes to whoever lacks it
//! ```

use std::io::Write;
use std::path::Path;

use anyhow::{Context, ensure};
use testkit::query::QueryClient;

use super::traffic::{Felt, Traffic};
use super::{NODES, free_addresses};
use crate::nodes::{Nodes, trust};
use crate::overview::{Overview, Partition};
use crate::splits;

/// With two, the fourth node gets a replica of one by itself, and lacks the other.
const PARTITIONS: u32 = 2;

/// What to do.
#[derive(Debug)]
pub(super) struct Relocation<'a> {
    /// The varve binary.
    pub(super) varve: &'a Path,
    /// Series of the partition that moves.
    pub(super) series: u32,
    /// Samples a second that are written meanwhile.
    pub(super) rate: f64,
    /// Whether nodes speak to each other by TLS.
    pub(super) is_tls: bool,
}

/// A partition that can move, and between which nodes.
#[derive(Debug, Clone, Copy)]
struct Move {
    partition: u32,
    series: u64,
    from: u64,
    to: u64,
}

impl Relocation<'_> {
    /// Does it, and tells what was felt of it.
    pub(super) fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let addresses = free_addresses(NODES + 1)?;
        let (founders, newcomer) = (&addresses[..NODES], addresses[NODES]);
        let partitions = format!("--ingester.partitions={PARTITIONS}");
        let (varve, folder) = (self.varve, folder.path());
        let flags = [&*partitions, &trust(varve, folder, self.is_tls)?];
        let mut nodes = Nodes::prepare(varve, folder, founders, founders, &flags, None)?;
        nodes.set_variables(&splits::variables(0));
        nodes.await_whole().context("form a cluster")?;
        nodes.join(newcomer)?;
        let urls = nodes.urls();
        let staying = &urls[NODES];
        let address = newcomer.to_string();
        let settled = || Overview::await_that(staying, |now| Move::to_newcomer(now, &address));
        settled().context("rebalance to a fourth node")?;
        let mut traffic =
            Traffic::begin(&urls, self.series * PARTITIONS, self.rate, folder.to_owned())?;
        // Under load another one may lead by now.
        let plan = settled()?;
        let Move { partition, series, from, to } = plan;
        let moved = traffic.during(|| {
            order(staying, &format!("move?partition={partition}&from={from}&to={to}"))?;
            Overview::await_that(staying, |now| plan.is_done(now).then_some(()))
        })?;

        let address = Overview::await_that(staying, |now| Some(now.node(from)?.address.clone()))?;
        let leaving = addresses.iter().position(|known| known.to_string() == address);
        let leaving = leaving.with_context(|| format!("no node was started on {address}"))?;
        traffic.avoid(&urls[leaving]);
        let drained = traffic.during(|| {
            order(staying, &format!("drain?node={from}"))?;
            let is_empty = |now: &Overview| now.node(from).is_some_and(|node| node.replicas == 0);
            Overview::await_that(staying, |now| (now.is_whole() && is_empty(now)).then_some(()))?;
            nodes.retire(leaving)?;
            order(staying, &format!("forget?node={from}"))?;
            nodes.await_whole()
        })?;
        print(series, &moved, &drained, out)
    }
}

impl Move {
    /// From its leader to the node at `newcomer`, once that has what it gets by itself.
    fn to_newcomer(now: &Overview, newcomer: &str) -> Option<Self> {
        let to = now.nodes.iter().find(|node| node.address == newcomer)?;
        if !now.is_whole() || to.replicas == 0 {
            return None;
        }
        let lacking = now.partitions.iter().find(|partition| !partition.is_on(to.node))?;
        let Partition { partition, series, replicas, .. } = lacking;
        // The first one should lead, and so will who takes its place.
        let from = replicas.first().map(|replica| replica.node);
        let from = from.filter(|from| lacking.leader() == Some(*from))?;
        Some(Self { partition: *partition, series: *series, from, to: to.node })
    }

    /// Whether the partition is served from its new node, and has left the old one.
    fn is_done(self, now: &Overview) -> bool {
        let moved = now.partitions.iter().find(|partition| partition.partition == self.partition);
        let is_there = moved.is_some_and(|partition| partition.leader() == Some(self.to));
        is_there && now.is_whole()
    }
}

/// Has the cluster do something, by way of the node at `url`.
fn order(url: &str, order: &str) -> anyhow::Result<()> {
    let (status, text) = QueryClient::new(url).post(&format!("/api/v1/cluster/{order}"))?;
    ensure!(status == 200, "{order}: {status} {text}");
    Ok(())
}

fn print(series: u64, moved: &Felt, drained: &Felt, out: &mut impl Write) -> anyhow::Result<()> {
    writeln!(
        out,
        "| a partition of {series} series, while writes and queries go on | moves to a fourth node | \
         its old node is drained and stopped | must |\n|---|---|---|---|"
    )?;
    writeln!(out, "| seconds | {:.1} | {:.1} | |", moved.seconds, drained.seconds)?;
    let mut count = |what: &str, felt: [(u64, u64); 2]| {
        let [(moved, of_moved), (drained, of_drained)] = felt.map(|(all, failed)| (failed, all));
        writeln!(
            out,
            "| {what} that failed | {moved} of {of_moved} | {drained} of {of_drained} | 0 |"
        )
    };
    count("writes", [moved.writes, drained.writes])?;
    count("queries", [moved.queries, drained.queries])?;
    writeln!(
        out,
        "| ack p99, ms | {:.0} | {:.0} | < 50 |",
        moved.write_p99_ms, drained.write_p99_ms
    )?;
    writeln!(out, "| slowest write, ms | {:.0} | {:.0} | |", moved.write_ms, drained.write_ms)?;
    writeln!(out, "| slowest query, ms | {:.0} | {:.0} | |", moved.query_ms, drained.query_ms)?;
    for complaint in [moved, drained].into_iter().filter_map(|felt| felt.complaint.as_ref()) {
        writeln!(out, "\nthe first query that failed: {complaint}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overview::{Member, Replica, ReplicaState};

    /// Nodes 1 to 4, of which the last listens on `new:1`; each partition on its nodes, led by the first.
    fn overview(partitions: [[u64; 3]; 2]) -> Overview {
        let replica = |(at, node): (usize, &u64)| {
            let state = if at == 0 { ReplicaState::Leads } else { ReplicaState::Follows };
            Replica { node: *node, state }
        };
        let partition = |(partition, nodes): (u32, &[u64; 3])| {
            let replicas = nodes.iter().enumerate().map(replica).collect();
            Partition {
                partition,
                series: 7,
                keys: None,
                load_ppm: 0,
                made_from: None,
                left_ms: None,
                recovery: None,
                replicas,
            }
        };
        let node = |node: u64| {
            let address = if node == 4 { "new:1" } else { "old:1" }.to_owned();
            let replicas = partitions.iter().filter(|nodes| nodes.contains(&node)).count();
            Member { node, address, answers: true, replicas, leads: 0 }
        };
        let nodes = (1..=4).map(node).collect();
        Overview {
            meta_voters: Vec::new(),
            scales: false,
            nodes,
            partitions: (0..).zip(&partitions).map(partition).collect(),
        }
    }

    #[test]
    fn the_partition_that_the_newcomer_lacks_moves_from_its_leader() {
        let plan = |now| Move::to_newcomer(&now, "new:1");
        assert!(plan(overview([[1, 2, 3], [2, 3, 1]])).is_none(), "it has nothing yet");
        let plan = plan(overview([[1, 2, 4], [2, 3, 1]])).unwrap();
        assert_eq!((plan.partition, plan.from, plan.to), (1, 2, 4));
        assert!(!plan.is_done(&overview([[1, 2, 4], [2, 4, 1]])), "another one leads");
        assert!(plan.is_done(&overview([[1, 2, 4], [4, 3, 1]])));
    }
}
