//! The nodes of a trial, each within its memory limit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::ports::free_socket_address;
use testkit::process::peak_memory_bytes;
use testkit::query::QueryClient;
use testkit::wait::await_some;

use super::cgroup::MemoryCgroup;
use crate::server::{Product, ServerProcess};

const START_TIMEOUT: Duration = Duration::from_secs(180);

/// The nodes and their memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Setup {
    /// One node with 512 MiB.
    #[value(name = "512m")]
    Small,
    /// One node with 1 GiB.
    #[value(name = "1g")]
    Medium,
    /// One node with 4 GiB.
    #[value(name = "4g")]
    Large,
    /// Two nodes with 1 GiB, and one with 512 MiB.
    Three,
}

/// The running nodes.
#[derive(Debug)]
pub(super) struct Site {
    varve: PathBuf,
    pub(super) folder: PathBuf,
    nodes: Vec<Node>,
}

#[derive(Debug)]
struct Node {
    server: ServerProcess,
    /// It is dropped after the process. Without it, only flags tell the node its limit.
    cgroup: Option<MemoryCgroup>,
    limit_mib: u64,
    peak_mib: u64,
}

impl Setup {
    /// The limit of the smallest node.
    pub(super) fn smallest_mib(self) -> u64 {
        self.limits_mib().iter().copied().min().unwrap_or_default()
    }

    const fn limits_mib(self) -> &'static [u64] {
        match self {
            Self::Small => &[512],
            Self::Medium => &[1_024],
            Self::Large => &[4_096],
            Self::Three => &[1_024, 1_024, 512],
        }
    }
}

impl Node {
    fn resize(&mut self, limit_mib: u64) -> anyhow::Result<()> {
        let cgroup =
            self.cgroup.as_ref().context("no cgroup could be made, so no limit can change")?;
        self.limit_mib = limit_mib;
        Ok(cgroup.set_limit(limit_mib << 20)?)
    }
}

impl Site {
    /// Starts nodes with default settings, apart from the `configuration` and what the manual's way out needs.
    pub(super) fn start(
        varve: &Path,
        folder: &Path,
        setup: Setup,
        configuration: &str,
    ) -> anyhow::Result<Self> {
        let limits_mib = setup.limits_mib();
        let peers = limits_mib.iter().map(|_| Ok(free_socket_address()?.to_string()));
        let peers: Vec<String> = peers.collect::<anyhow::Result<_>>()?;
        let mut site =
            Self { varve: varve.to_owned(), folder: folder.to_owned(), nodes: Vec::new() };
        fs::write(site.limits_file(), "overrides: {}\n")?;
        for (at, limit_mib) in limits_mib.iter().copied().enumerate() {
            let mut flags = vec![format!("--limits.file={}", site.limits_file().display())];
            flags.push("--web.enable-admin-api".to_owned());
            if peers.len() > 1 {
                flags.push("--insecure-internal".to_owned());
                flags.push(format!("--cluster.peers={}", peers.join(",")));
                flags.push(format!("--cluster.listen-address={}", peers[at]));
                flags.push(format!("--archive.url={}", folder.join("archive").display()));
            }
            let cgroup = MemoryCgroup::create(&at.to_string(), limit_mib << 20).ok();
            if cgroup.is_none() {
                flags.push(format!("--ingester.memory-limit={}MiB", limit_mib * 85 / 100));
                flags.push(format!("--query.total-memory-bytes-max={}MiB", limit_mib / 4));
            }
            let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
            let server = ServerProcess::new(
                Product::Varve,
                varve.to_owned(),
                folder.join(format!("node-{at}")),
            )?;
            let mut server = server
                .with_default_limits()
                .with_arguments(&flags)
                .with_configuration(configuration.to_owned());
            if let Some(cgroup) = &cgroup {
                let processes = cgroup.processes().display().to_string();
                server = server
                    .with_launcher("sh", &["-ec", r#"echo $$ > "$0"; exec "$@""#, &processes]);
            }
            server.start_until(|| true)?;
            site.nodes.push(Node { server, cgroup, limit_mib, peak_mib: 0 });
        }
        let clients: Vec<_> = site.urls().iter().map(|url| QueryClient::new(url)).collect();
        site.await_that("be ready", START_TIMEOUT, || {
            clients.iter().all(|it| it.is_ok("/-/ready"))
        })?;
        Ok(site)
    }

    pub(super) fn limits_file(&self) -> PathBuf {
        self.folder.join("limits.yml")
    }

    /// The last one is that of the smallest node.
    pub(super) fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.server.url.clone()).collect()
    }

    /// Notes the peak memory of each node. Fails if one has ended, or has passed a limit that no cgroup enforces.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        for node in &mut self.nodes {
            node.server.check_running()?;
            node.peak_mib = node.peak_mib.max(peak_memory_bytes(node.server.pid()?)? >> 20);
            let is_within = node.cgroup.is_some() || node.peak_mib <= node.limit_mib;
            ensure!(is_within, "a node with {} MiB has used {} MiB", node.limit_mib, node.peak_mib);
        }
        Ok(())
    }

    /// Waits until the nodes do `what`, for as long as all of them run.
    pub(super) fn await_that(
        &mut self,
        what: &str,
        timeout: Duration,
        is_so: impl Fn() -> bool,
    ) -> anyhow::Result<()> {
        let outcome = await_some(timeout, || self.check().map(|()| is_so().then_some(())))?;
        outcome.with_context(|| format!("the nodes did not {what} within {timeout:?}"))
    }

    /// Kills the smallest node, and starts it again.
    pub(super) fn restart(&mut self) -> anyhow::Result<()> {
        self.check()?;
        let server = &mut self.smallest()?.server;
        server.kill()?;
        server.start().map(drop)
    }

    /// Kills the smallest node if it runs, and starts it with another limit.
    pub(super) fn restart_with(&mut self, limit_mib: u64) -> anyhow::Result<()> {
        let node = self.smallest()?;
        node.server.kill()?;
        node.resize(limit_mib)?;
        node.peak_mib = 0;
        node.server.start().map(drop)
    }

    /// Doubles the limits of the running nodes.
    pub(super) fn double_limits(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().try_for_each(|node| node.resize(2 * node.limit_mib))
    }

    /// The log of the smallest node.
    pub(super) fn log(&self) -> anyhow::Result<String> {
        let folder = self.folder.join(format!("node-{}", self.nodes.len() - 1));
        Ok(fs::read_to_string(folder.join("log"))?)
    }

    fn smallest(&mut self) -> anyhow::Result<&mut Node> {
        self.nodes.last_mut().context("there is no node")
    }

    /// Runs a command of `varve` against the first node, and returns its output.
    pub(super) fn command(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output =
            Command::new(&self.varve).args(arguments).args(["--url", &self.urls()[0]]).output()?;
        ensure!(
            output.status.success(),
            "varve {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The peak resident memory of each node, as of the last check.
    pub(super) fn peaks(&self) -> String {
        let peak = |node: &Node| {
            let note = if node.cgroup.is_none() { " (no cgroup could be made)" } else { "" };
            format!("{} of {} MiB{note}", node.peak_mib, node.limit_mib)
        };
        self.nodes.iter().map(peak).collect::<Vec<_>>().join(", ")
    }
}
