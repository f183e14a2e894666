//! `varve cluster …`: shows a cluster, and has it do what a person wants. Any of its nodes can be asked. Only
//! certificates, and what is left when most nodes are lost, are a matter of files.

mod certificates;
pub(crate) mod command;
mod problems;
pub(crate) mod progress;
mod show;
mod split_to;
mod status;

use std::io::{IsTerminal, Write};
use std::time::Duration;

use anyhow::Context;
use clap::Subcommand;
use ingester::control_plane::overview::Overview;

use crate::recover::Remains;
use crate::server::Server;
use certificates::Certificates;
use command::{CommandArgs, WaitArgs};
use status::{StatusArgs, StatusSection};

/// Between two looks at a cluster that changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Moves the cursor to the top left and clears what is below.
const CLEAR: &str = "\x1b[H\x1b[J";

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Show the nodes and any problems.
    Status {
        #[command(flatten)]
        args: StatusArgs,
        /// Wait up to this long until there are no problems; exits with 1 if there still are. For scripts
        /// that restart one node after the other.
        #[arg(long, value_name = "DURATION", value_parser = config::parse_duration)]
        wait: Option<Duration>,
    },
    /// List the nodes with their addresses and replicas.
    Nodes(StatusArgs),
    /// List the partitions with their nodes, their leaders, and copies in progress.
    Partitions(StatusArgs),
    /// Create the certificates by which the nodes of a cluster identify each other.
    Certificates(Certificates),
    /// Move all replicas away from a node, so that you can remove it; waits until that is done.
    Drain {
        /// The node's id.
        node: u64,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Cancel a drain: let the node have replicas again.
    Resume {
        /// The node's id.
        node: u64,
        #[command(flatten)]
        args: CommandArgs,
    },
    /// Remove a node that will not come back: its replicas are copied to other nodes at once.
    Forget {
        /// The node's id.
        node: u64,
        #[command(flatten)]
        args: CommandArgs,
    },
    /// Move a replica of a partition to another node; waits until that is done.
    Move {
        /// The partition's id.
        partition: u32,
        /// Node that has the replica.
        #[arg(long, value_name = "NODE")]
        from: u64,
        /// Node that gets the replica.
        #[arg(long, value_name = "NODE")]
        to: u64,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Make another replica the leader of a partition; waits until that is done. To keep nodes balanced,
    /// the cluster may change the leader of another partition in return.
    TransferLeader {
        /// The partition's id.
        partition: u32,
        /// The node whose replica is to lead.
        to: u64,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Change the number of replicas of each partition; waits until that is done.
    SetReplication {
        /// How many.
        replicas: u16,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Split a partition that has become too large or too busy: half of its series move to a new one. Waits
    /// until that is done. Meanwhile, its replicas need their memory and disk space a second time.
    Split {
        /// The partition's id.
        #[arg(required_unless_present = "to")]
        partition: Option<u32>,
        /// Split the largest partitions, one at a time, until the cluster has this many. Run it again to resume
        /// after an interruption.
        #[arg(long, value_name = "COUNT", conflicts_with_all = ["partition", "undo", "no_wait"])]
        to: Option<u32>,
        /// Cancel the split; has no effect once everything is copied.
        #[arg(long)]
        undo: bool,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Have a cluster do what it did not do when an older version created it. `scraping`: the gateways execute
    /// `scrape_configs`. Stop other servers that scrape the same targets, or their samples are stored twice. `rules`: the
    /// rulers evaluate `rule_files`, and tell people of alerts. Stop other servers that do so, or people are told twice.
    /// `forwarding`: samples are forwarded as `remote_write` says, beginning with those that come then.
    Enable {
        /// What to enable.
        #[arg(value_parser = ["scraping", "rules", "forwarding"])]
        feature: String,
        #[command(flatten)]
        args: CommandArgs,
    },
    /// Start a new cluster from the data of one node, when most of the others are lost for good. Other
    /// nodes can join it with empty folders. Data that had not reached this node is lost.
    Recover(Remains),
}

impl Cluster {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status { args, wait: Some(timeout) } => args.await_healthy(timeout),
            Self::Status { args, wait: None } => args.show(StatusSection::Whole),
            Self::Nodes(args) => args.show(StatusSection::Nodes),
            Self::Partitions(args) => args.show(StatusSection::Partitions),
            Self::Certificates(wanted) => wanted.make(),
            Self::Drain { node, args } => {
                args.give(&format!("drain?node={node}"), |now| progress::drain(now, node))
            }
            Self::Resume { node, args } => args.give(&format!("resume?node={node}")),
            Self::Forget { node, args } => args.give(&format!("forget?node={node}")),
            Self::Move { partition, from, to, args } => {
                let command = format!("move?partition={partition}&from={from}&to={to}");
                args.give(&command, |now| progress::relocation(now, partition, from, to))
            }
            Self::TransferLeader { partition, to, args } => {
                let command = format!("transfer-leader?partition={partition}&to={to}");
                args.give(&command, |now| progress::transfer(now, partition, to))
            }
            Self::SetReplication { replicas, args } => {
                let command = format!("set-replication?replicas={replicas}");
                args.give(&command, |now| progress::replication(now, replicas))
            }
            Self::Split { partition: None, to, args, .. } => {
                split_to::run(&args, to.context("name a partition, or set --to")?)
            }
            Self::Split { partition: Some(partition), undo: true, args, .. } => {
                args.give_at_once(&format!("unsplit?partition={partition}"))
            }
            Self::Split { partition: Some(partition), undo: false, args, .. } => {
                let before = overview(args.server())?;
                let command = format!("split?partition={partition}");
                args.give(&command, |now| progress::split(&before, now, partition))
            }
            Self::Enable { feature, args } => {
                let shown = match feature.as_str() {
                    "rules" => show::rules,
                    "forwarding" => show::forwarding,
                    _ => show::scraping,
                };
                args.give_and_show(&format!("enable?feature={feature}"), shown)
            }
            Self::Recover(remains) => remains.go_on(),
        }
    }
}

fn overview(server: &Server) -> anyhow::Result<Overview> {
    server.get("/api/v1/status/cluster")
}

/// Shows `text` instead of what was there before, if this is a terminal; else below it.
fn redraw(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    let clear = if out.is_terminal() { CLEAR } else { "" };
    Ok(writeln!(out, "{clear}{text}")?)
}

#[expect(clippy::disallowed_methods, reason = "a command of its own, with nothing else to do")]
fn pause() {
    std::thread::sleep(POLL_INTERVAL);
}

#[cfg(test)]
mod tests {
    use ingester::control_plane::overview::{PartitionOverview, ReplicaOverview, ReplicaState};

    use super::*;

    /// A cluster with these partitions.
    pub(super) fn cluster(partitions: Vec<PartitionOverview>) -> Overview {
        Overview {
            cluster: "7e0c".to_owned(),
            node: 1,
            level: 2,
            replication_factor: 3,
            nodes: Vec::new(),
            partitions,
            archive: None,
            scraping: None,
            rules: None,
            forwarding: Vec::new(),
            lacks_meta_quorum: false,
            refused_tenants: Vec::new(),
            problems: Vec::new(),
        }
    }

    /// A partition with these replicas, by node.
    pub(super) fn partition(id: u32, replicas: &[(u64, ReplicaState)]) -> PartitionOverview {
        let replica = |(node, state): &(u64, ReplicaState)| ReplicaOverview {
            node: *node,
            state: *state,
            applied: None,
            copied_percent: (*state == ReplicaState::Joins).then_some(38),
            is_straggler: false,
            has_reverted: false,
        };
        let replicas = replicas.iter().map(replica).collect();
        let (made_from, closed_before_ms, left_ms) = (None, None, None);
        PartitionOverview {
            partition: id,
            series: 1000,
            slots: 0,
            made_from,
            closed_before_ms,
            left_ms,
            is_leader_isolated: false,
            writes_refused_by: None,
            replicas,
        }
    }
}
