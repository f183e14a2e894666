//! `varve dev`: a cluster on one machine, to see what it does when nodes come and go.
//!
//! Each node is a process of its own, with its own folder and ports. One that ends is started again after
//! a moment: `kill -9` shows what a crash costs. Its process ID is in a file beside its folder.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use futures::future::try_join_all;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::commands::output::print;
use crate::commands::run::Stop;

/// How long a node that has ended stays away.
const AWAY: Duration = Duration::from_secs(3);
/// Ports that are tried for a node before giving up.
const TRIES: usize = 100;
/// What a node logs once it serves.
const READY: &str = "msg=ready";

/// What to run.
#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9), value_name = "COUNT")]
    nodes: u16,

    /// Data directory, with one subdirectory per node.
    #[arg(long = "storage.path", default_value = "./data/dev", value_name = "DIR")]
    storage_path: PathBuf,

    /// Address of the first node; the others use the next free ports.
    #[arg(long = "web.listen-address", default_value = "127.0.0.1:9009", value_name = "ADDRESS")]
    #[arg(value_parser = chassis::address::parse_listen_address)]
    web_listen_address: SocketAddr,

    /// Additional arguments for each `varve run`.
    #[arg(last = true, value_name = "ARGS")]
    args: Vec<String>,
}

/// Where a node of a cluster on this machine listens.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeAddresses {
    pub(crate) web: SocketAddr,
    /// For the other nodes.
    pub(crate) internal: SocketAddr,
}

/// One node, running or about to.
#[derive(Debug)]
struct DevNode {
    number: u16,
    arguments: Vec<String>,
    /// Has the ID of its process while that runs.
    pid_file: PathBuf,
    /// Where nodes serve that have become ready, by their numbers; the last one tells how to go on.
    ready: watch::Sender<BTreeMap<u16, String>>,
}

impl Dev {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.context("failed to start the async runtime")?.block_on(self.live())
    }

    async fn live(self) -> anyhow::Result<()> {
        let mut stop = Stop::listen()?;
        let ready = watch::Sender::new(BTreeMap::new());
        let nodes = self.nodes(&ready)?;
        std::fs::create_dir_all(&self.storage_path)
            .with_context(|| format!("cannot create {}", self.storage_path.display()))?;
        let (asked, stopping) = watch::channel(false);
        let running = try_join_all(nodes.iter().map(|node| node.keep(stopping.clone())));
        let told = async {
            ready.subscribe().wait_for(|urls| urls.len() >= nodes.len()).await.ok();
            print(&greeting(&ready.borrow()))?;
            std::future::pending::<anyhow::Result<()>>().await
        };
        let stopped = async {
            stop.asked().await;
            asked.send_replace(true);
            std::future::pending::<anyhow::Result<()>>().await
        };
        tokio::select! {
            ended = running => ended.map(|_| ()),
            failed = told => failed,
            failed = stopped => failed,
        }
    }

    fn nodes(&self, ready: &watch::Sender<BTreeMap<u16, String>>) -> anyhow::Result<Vec<DevNode>> {
        let addresses = node_addresses(self.web_listen_address, self.nodes)?;
        let peers = addresses.iter().map(|node| node.internal.to_string());
        let peers = peers.collect::<Vec<_>>().join(",");
        let node = |(number, NodeAddresses { web, internal }): (u16, &NodeAddresses)| {
            let folder = self.storage_path.join(format!("node-{number}"));
            let mut arguments = vec![
                "run".to_owned(),
                format!("--storage.path={}", folder.display()),
                format!("--web.listen-address={web}"),
            ];
            if self.nodes > 1 {
                arguments.push(format!("--cluster.listen-address={internal}"));
                arguments.push(format!("--cluster.peers={peers}"));
                // They are on one machine.
                arguments.push("--insecure-internal".to_owned());
            }
            arguments.extend(self.args.iter().cloned());
            let pid_file = folder.with_extension("pid");
            DevNode { number, arguments, pid_file, ready: ready.clone() }
        };
        Ok((1..).zip(&addresses).map(node).collect())
    }
}

impl DevNode {
    /// Runs the node until all are told to stop, and starts it again when it ends before.
    async fn keep(&self, mut stopping: watch::Receiver<bool>) -> anyhow::Result<()> {
        let mut was_ready = false;
        loop {
            let mut child = self.start()?;
            std::fs::write(&self.pid_file, format!("{}\n", child.id().unwrap_or_default()))
                .with_context(|| format!("cannot write {}", self.pid_file.display()))?;
            let lines = child.stderr.take().map(|lines| BufReader::new(lines).lines());
            let mut lines = lines.context("cannot capture the node's log")?;
            let show = async {
                while let Ok(Some(line)) = lines.next_line().await {
                    was_ready |= self.is_ready(&line);
                    print(&format!("{} | {line}", self.number))?;
                }
                anyhow::Ok(())
            };
            let asked = async {
                stopping.wait_for(|asked| *asked).await.ok();
                // The node may have ended by itself.
                if let Some(pid) = child.id() {
                    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM).ok();
                }
                std::future::pending::<anyhow::Result<()>>().await
            };
            // The log ends with the process.
            tokio::select! {
                shown = show => shown?,
                stopped = asked => stopped?,
            }
            let status = child.wait().await?;
            // Another process may get the ID.
            std::fs::remove_file(&self.pid_file).ok();
            if *stopping.borrow() {
                return Ok(());
            }
            let number = self.number;
            if !was_ready {
                bail!("node {number} exited before it was ready ({status}); see its log");
            }
            print(&format!("node {number} exited ({status}); restarting it in {AWAY:?}"))?;
            tokio::time::sleep(AWAY).await;
        }
    }

    /// Whether this `line` of the node's log says that it serves, and where, which is remembered.
    fn is_ready(&self, line: &str) -> bool {
        if !line.contains(READY) {
            return false;
        }
        let url = line.split(' ').find_map(|field| field.strip_prefix("url="));
        let url = url.unwrap_or_default().to_owned();
        self.ready.send_modify(|urls| drop(urls.insert(self.number, url)));
        true
    }

    /// In a process group of its own: Ctrl-C is for this process, which stops all nodes in good order.
    fn start(&self) -> anyhow::Result<Child> {
        let varve = std::env::current_exe().context("cannot locate the varve executable")?;
        let mut command = Command::new(varve);
        command.args(&self.arguments).stdin(Stdio::null()).stderr(Stdio::piped());
        command.process_group(0).kill_on_drop(true);
        command.spawn().with_context(|| format!("cannot start node {}", self.number))
    }
}

fn greeting(urls: &BTreeMap<u16, String>) -> String {
    let mut text = format!("{} nodes are ready; each serves all data:", urls.len());
    for (number, url) in urls {
        text += &format!("\n  node {number}  {url}");
    }
    text + "\nvarve cluster status shows them; Ctrl-C stops them"
}

/// Addresses for so many nodes: `web` for the first one, and the next free ports for the others.
///
/// # Errors
/// When something listens on `web`, or there are not enough free ports.
pub(crate) fn node_addresses(
    mut web: SocketAddr,
    nodes: u16,
) -> anyhow::Result<Vec<NodeAddresses>> {
    if free_port(web)? != web {
        bail!("{web} is already in use; choose another --web.listen-address");
    }
    let mut internal = SocketAddr::from((Ipv4Addr::LOCALHOST, 9095));
    let next = |address: &mut SocketAddr| {
        let free = free_port(*address)?;
        address.set_port(free.port().saturating_add(1));
        anyhow::Ok(free)
    };
    (0..nodes)
        .map(|_| Ok(NodeAddresses { web: next(&mut web)?, internal: next(&mut internal)? }))
        .collect()
}

/// The first free port at or above `address`.
pub(crate) fn free_port(address: SocketAddr) -> anyhow::Result<SocketAddr> {
    let ports = (address.port()..=u16::MAX).take(TRIES);
    let mut addresses = ports.map(|port| SocketAddr::new(address.ip(), port));
    let free = addresses.find(|address| chassis::address::bind(*address).is_ok());
    free.with_context(|| format!("no free port at or above {address}"))
}
