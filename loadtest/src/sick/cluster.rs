//! The processes of a trial. Each has a loopback address of its own, from which it also calls the others.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use testkit::process::Process;
use testkit::query::QueryClient;

use crate::overview::Overview;
use crate::shim;

pub(super) const CLUSTER_PORT: u16 = 9095;
const FIRST_WEB_PORT: usize = 9_000;
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Which processes a cluster has, and which of them is the victim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Layout {
    /// Three nodes with all roles. The victim leads partition 0.
    Three,
    /// The same with six nodes.
    Six,
    /// Three ingesters, and two processes with the other roles. The victim leads partition 0.
    Roles,
    /// The same, but the victim has no ingester.
    Front,
}

/// One process.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) host: String,
    pub(super) url: String,
    pub(super) folder: PathBuf,
    pub(super) process: Process,
    /// Whether it accepts writes and queries.
    pub(super) serves: bool,
}

/// A running cluster.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) members: Vec<Member>,
    pub(super) victim: usize,
    /// The other end of a broken link.
    pub(super) other: usize,
    /// The end of what the status calls the victim.
    pub(super) victim_name: String,
}

impl Cluster {
    /// Starts the processes with the configuration in `folder`. The shim can set their clocks by `step_s`.
    pub(super) fn start(
        varve: &Path,
        folder: &Path,
        layout: Layout,
        step_s: i64,
    ) -> anyhow::Result<Self> {
        let ingesters = if layout == Layout::Six { 6 } else { 3 };
        let fronts = if matches!(layout, Layout::Roles | Layout::Front) { 2 } else { 0 };
        let host = |at: usize| format!("127.0.0.{}", 10 + at);
        let address = |at| format!("{}:{CLUSTER_PORT}", host(at));
        let peers = (0..ingesters).map(address).collect::<Vec<_>>().join(",");
        let library = shim::build(folder)?;
        let mut members = Vec::new();
        for at in 0..ingesters + fronts {
            let own = folder.join(format!("process-{at}"));
            fs::create_dir_all(&own)?;
            let web = format!("127.0.0.1:{}", FIRST_WEB_PORT + at);
            let serves = fronts == 0 || at >= ingesters;
            let mut command = Command::new(varve);
            command.args(["run", "--insecure-internal", "--cluster.peers", &peers]);
            command.args(["--web.listen-address", &web, "--cluster.listen-address", &address(at)]);
            command.arg("--storage.path").arg(own.join("data"));
            if fronts > 0 {
                command
                    .args(["--target", if serves { "gateway,querier,ruler" } else { "ingester" }]);
            }
            if serves {
                command.arg("--config.file").arg(folder.join("prometheus.yml"));
                command.arg("--alertmanager.config-file").arg(folder.join("alertmanager.yml"));
            }
            command.env(shim::PRELOAD, &library).env(shim::FAULTS, &own);
            command.env(shim::STEP_S, step_s.to_string());
            let process = Process::start(&mut command, &own.join("log"))?;
            members.push(Member {
                host: host(at),
                url: format!("http://{web}"),
                folder: own,
                process,
                serves,
            });
        }
        for member in &mut members {
            let client = QueryClient::new(&member.url);
            member.process.await_ready(START_TIMEOUT, &|| client.is_ok("/-/ready"))?;
        }
        let leader = Overview::await_that(&members[0].url, |overview| {
            let leader = overview.partitions.first()?.leader()?;
            overview.node(leader).filter(|_| overview.is_balanced()).cloned()
        })?;
        let leads =
            (0..ingesters).find(|at| address(*at) == leader.address).context("find the leader")?;
        let other = if fronts > 0 { ingesters } else { (leads + 1) % ingesters };
        Ok(match layout {
            Layout::Front => Self {
                members,
                victim: other,
                other: leads,
                victim_name: format!(":{}", FIRST_WEB_PORT + other),
            },
            _ => {
                Self { members, victim: leads, other, victim_name: format!("node {}", leader.node) }
            }
        })
    }

    /// A node that is not the victim.
    pub(super) fn observer(&self) -> &Member {
        &self.members[usize::from(self.victim == 0)]
    }
}
