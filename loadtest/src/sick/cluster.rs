//! The processes of a trial. Each has a loopback address of its own, from which it also calls the others.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use testkit::process::Process;
use testkit::query::QueryClient;

use crate::counters::Counters;
use crate::overview::Overview;
use crate::shim;

pub(super) const CLUSTER_PORT: u16 = 9095;
const FIRST_WEB_PORT: usize = 9_000;
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The processes of a cluster, and its victim.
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
    command: Command,
    /// The end of its name in the status.
    pub(super) name: String,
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
                command,
                name: format!(":{}", FIRST_WEB_PORT + at),
                serves,
            });
        }
        members.iter_mut().try_for_each(Member::await_ready)?;
        Self::choose_victim(members, layout)
    }

    fn choose_victim(mut members: Vec<Member>, layout: Layout) -> anyhow::Result<Self> {
        let overview = Overview::await_that(&members[0].url, |overview| {
            overview.is_balanced().then(|| overview.clone())
        })?;
        let mut leads = 0;
        for node in &overview.nodes {
            let is_it = |it: &Member| node.address == format!("{}:{CLUSTER_PORT}", it.host);
            let at = members.iter().position(is_it).context("find a node's process")?;
            members[at].name = format!("node {}", node.node);
            if overview.partitions[0].leader() == Some(node.node) {
                leads = at;
            }
        }
        let ingesters = overview.nodes.len();
        let other = if members.len() > ingesters { ingesters } else { (leads + 1) % ingesters };
        Ok(match layout {
            Layout::Front => Self { members, victim: other, other: leads },
            _ => Self { members, victim: leads, other },
        })
    }

    /// Makes the process that has sent notifications the victim, unless the victim has no ruler.
    pub(super) fn choose_notifier(&mut self) -> anyhow::Result<()> {
        if self.members[self.victim].serves {
            let notifies = |it: &Member| it.metric("varve_notifications_total") > 0.0;
            self.victim = self.members.iter().position(notifies).context("find the notifier")?;
        }
        Ok(())
    }

    /// The members that have a rule group. Groups are placed by their hashes, so a healthy ruler can have none.
    pub(super) fn evaluating(&self) -> BTreeSet<&str> {
        let rulers = self.members.iter().filter(|it| it.metric("varve_rule_group_rules") > 0.0);
        rulers.map(|member| &*member.name).collect()
    }

    /// A node that is not the victim.
    pub(super) fn observer(&self) -> &Member {
        &self.members[usize::from(self.victim == 0)]
    }
}

impl Member {
    /// Stops it with SIGTERM, and starts it again.
    pub(super) fn restart(&mut self) -> anyhow::Result<()> {
        self.process.stop(START_TIMEOUT)?;
        self.process = Process::start(&mut self.command, &self.folder.join("log"))?;
        self.await_ready()
    }

    fn await_ready(&mut self) -> anyhow::Result<()> {
        let client = QueryClient::new(&self.url);
        self.process.await_ready(START_TIMEOUT, &|| client.is_ok("/-/ready"))
    }

    /// The sum of its series of a metric, or 0 if it does not answer.
    pub(super) fn metric(&self, name: &str) -> f64 {
        Counters::read(std::slice::from_ref(&self.url)).map_or(0.0, |counters| counters.sum(name))
    }
}
