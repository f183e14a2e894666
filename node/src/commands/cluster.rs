//! `varve cluster …`: shows a cluster, and has it do what a person wants. Any of its nodes can be asked. Only
//! certificates, and what is left when most nodes are lost, are a matter of files.

pub(super) mod certificates;
pub(crate) mod command;
mod loss;
mod problems;
pub(crate) mod progress;
pub(super) mod remove;
mod show;
mod split_to;
mod status;

use std::io::{IsTerminal, Write};
use std::time::Duration;

use anyhow::Context;
use clap::Subcommand;
use cluster::overview::Overview;

use crate::commands::recover::Remains;
use crate::commands::server::{SHORT_TIMEOUT, Server};
use certificates::Certificates;
use command::{CommandArgs, WaitArgs};
use status::{StatusArgs, StatusSection};
use transfer::api::ApiRequest;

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
        /// Wait up to this long until a node can be restarted safely; exits with 1 otherwise. Useful for scripted rolling
        /// restarts.
        #[arg(long, value_name = "DURATION", value_parser = config::parse_duration)]
        wait: Option<Duration>,
    },
    /// List the nodes with their addresses and replicas.
    Nodes(StatusArgs),
    /// List the partitions with their nodes, their leaders, and copies in progress.
    Partitions(StatusArgs),
    /// Create the certificates that the nodes of a cluster use to authenticate each other.
    Certificates(Certificates),
    /// Move all replicas off a node so that it can be removed. Waits for completion.
    Drain {
        /// Node ID.
        node: u64,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Cancel a drain, so that the node can host replicas again.
    Resume {
        /// Node ID.
        node: u64,
        #[command(flatten)]
        args: CommandArgs,
    },
    /// Forget a node that is drained or down, without waiting. Prefer `varve cluster remove`.
    Forget {
        /// Node ID.
        node: u64,
        #[command(flatten)]
        args: CommandArgs,
    },
    /// Remove nodes, dead or alive. Live nodes are drained first. If data can be lost, it only shows the loss. Waits for
    /// completion. After an interruption, run it again for the remaining nodes.
    Remove {
        /// Node IDs, or cluster addresses with or without the port. If a node is unknown, nothing is changed, unless it is
        /// given as `HOST:*`.
        #[arg(required = true)]
        nodes: Vec<String>,
        /// Confirm that the nodes will never run again, and accept the loss. Partitions without a quorum continue from their
        /// furthest surviving replica. Refused while one of the nodes responds.
        #[arg(long)]
        permanently_stopped: bool,
        #[command(flatten)]
        server: Server,
    },
    /// Move a replica of a partition to another node. Waits for completion.
    Move {
        /// Partition ID.
        partition: u32,
        /// Source node.
        #[arg(long, value_name = "NODE")]
        from: u64,
        /// Destination node.
        #[arg(long, value_name = "NODE")]
        to: u64,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Make another replica the leader of a partition. Waits for completion. To keep nodes balanced, the cluster may
    /// change the leader of another partition in return.
    TransferLeader {
        /// Partition ID.
        partition: u32,
        /// Node to transfer leadership to.
        to: u64,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Change the number of replicas of each partition. Waits for completion.
    SetReplication {
        /// Number of replicas.
        replicas: u16,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Split a partition that has become too large or too busy: half of its series move to a new one. Waits for
    /// completion. During the split, its replicas need twice their memory and disk space.
    Split {
        /// Partition ID.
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
    /// Enable a feature on a cluster created by an older version. `scraping`: gateways run `scrape_configs`. Stop other
    /// servers that scrape the same targets, or samples are stored twice. `rules`: rulers evaluate `rule_files` and
    /// send alert notifications. Stop other servers that do so, or notifications are duplicated. `forwarding`: new
    /// samples are forwarded as configured in `remote_write`. `scaling`: partitions are split by tenant and metric,
    /// and balanced, automatically. Upgrade standalone gateways, queriers, rulers and compactors first: older ones are
    /// not detected, and stay ready but fail requests. A downgrade is impossible afterwards.
    Enable {
        /// Feature to enable.
        #[arg(value_parser = ["scraping", "rules", "forwarding", "scaling"])]
        feature: String,
        #[command(flatten)]
        args: CommandArgs,
    },
    /// End the drill of a cluster that was restored with --drill or --samples-only: it sends notifications and forwards
    /// samples from now on. Stop the original cluster first, or notifications are duplicated.
    EndDrill(CommandArgs),
    /// Start a new cluster from the data of one node, after the meta group has permanently lost its quorum. Names the data
    /// directories that have the partitions which this node lacks, and shows how to import them.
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
            Self::Remove { nodes, permanently_stopped, server } => {
                remove::run(&server, &nodes, permanently_stopped)
            }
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
                split_to::run(&args, to.context("specify a partition, or set --to")?)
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
                    "scaling" => show::scaling,
                    _ => show::scraping,
                };
                args.give_and_show(&format!("enable?feature={feature}"), shown)
            }
            Self::EndDrill(args) => args.give("end-drill"),
            Self::Recover(remains) => remains.go_on(),
        }
    }
}

pub(crate) fn overview(server: &Server) -> anyhow::Result<Overview> {
    let request = ApiRequest::get("/api/v1/status/cluster");
    Ok(server.call(&ApiRequest { timeout: SHORT_TIMEOUT, ..request })?.data()?)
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
    use cluster::overview::{PartitionOverview, ReplicaOverview, ReplicaState};

    use super::*;

    /// A cluster with these partitions.
    pub(super) fn cluster(partitions: Vec<PartitionOverview>) -> Overview {
        Overview {
            cluster: "7e0c".to_owned(),
            node: 1,
            level: 2,
            oldest_version: None,
            replication_factor: 3,
            scales: false,
            nodes: Vec::new(),
            partitions,
            archive: None,
            awaits_archive: false,
            scraping: None,
            rules: None,
            forwarding: Vec::new(),
            lacks_meta_quorum: false,
            meta_voters: Vec::new(),
            forgotten_voters: Vec::new(),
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
            newest_ms: None,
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
            keys: None,
            load_ppm: None,
            made_from,
            closed_before_ms,
            left_ms,
            is_leader_isolated: false,
            writes_refused_by: None,
            recovery: None,
            replicas,
        }
    }
}
