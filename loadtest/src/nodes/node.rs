//! One node: its process, its folder, and what can happen to both.
//!
//! Whatever happens has happened when the call returns: a killed process is gone, a frozen one silent, a bit
//! turned. If it has not, the call fails, because a fault that nobody felt proves nothing.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::ports::free_socket_address;
use testkit::process::{self, Process};
use testkit::query::QueryClient;
use testkit::wait::await_true;

use super::damage;
use crate::overview::Overview;
use crate::shim;

/// Longest wait for a node to end that was told to, or whose disk fails.
const END_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest wait for a node to notice that its disk is slow, for which it has to sync for five seconds.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(60);
/// A node that runs says something within this time, if not what it was asked for.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// Longest wait for all threads of a node to stand still.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait for a look at the cluster.
const LOOK_TIMEOUT: Duration = Duration::from_secs(10);
/// What `kill -9` sends.
const SIGKILL: i32 = 9;

/// What the nodes of a cluster have in common.
#[derive(Debug)]
pub(super) struct Recipe {
    pub(super) varve: PathBuf,
    /// Each has a folder of its own below it.
    pub(super) folder: PathBuf,
    /// Whom a node asks for the cluster.
    pub(super) peers: String,
    pub(super) flags: Vec<String>,
    pub(super) variables: Vec<(&'static str, String)>,
    /// What stands between a node and its disk and clock.
    pub(super) shim: Option<PathBuf>,
}

/// A node that runs, or does not.
#[derive(Debug)]
pub(crate) struct Node {
    number: usize,
    varve: PathBuf,
    folder: PathBuf,
    url: String,
    arguments: Vec<String>,
    environment: Vec<(&'static str, String)>,
    process: Option<Process>,
    /// Whether it may lack some of what it has stored, and refuse to start.
    is_damaged: bool,
}

impl Recipe {
    /// A node that does not run yet. It listens on one address, and is known to the others by another.
    pub(super) fn node(
        &self,
        number: usize,
        listen: SocketAddr,
        known: SocketAddr,
        clock_off_by_s: i64,
    ) -> anyhow::Result<Node> {
        let folder = self.folder.join(format!("node-{number}"));
        let web = free_socket_address()?;
        fs::create_dir_all(&folder)?;
        let own = [
            "run".to_owned(),
            format!("--storage.path={}", folder.join("data").display()),
            format!("--web.listen-address={web}"),
            format!("--cluster.listen-address={listen}"),
            format!("--cluster.advertise-address={known}"),
            format!("--cluster.peers={}", self.peers),
        ];
        let mut environment = self.variables.clone();
        if let Some(library) = &self.shim {
            environment.push((shim::PRELOAD, library.display().to_string()));
            environment.push((shim::FAULTS, folder.display().to_string()));
            environment.push((shim::SKEW_S, clock_off_by_s.to_string()));
        }
        Ok(Node {
            number,
            varve: self.varve.clone(),
            folder,
            url: format!("http://{web}"),
            arguments: own.into_iter().chain(self.flags.iter().cloned()).collect(),
            environment,
            process: None,
            is_damaged: false,
        })
    }
}

impl Node {
    /// Where it is asked.
    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// The program that it runs, or ran last.
    pub(crate) fn program(&self) -> &Path {
        &self.varve
    }

    /// Whether something has happened to its disk since that was last empty.
    pub(super) const fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Its process, if it runs.
    pub(super) fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Sets a variable of its environment from its next start on.
    pub(crate) fn set_variable(&mut self, name: &'static str, value: String) {
        self.environment.push((name, value));
    }

    /// Has it run another program from its next start on.
    pub(super) fn change_program(&mut self, varve: &Path) {
        self.varve = varve.to_owned();
    }

    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        let mut command = Command::new(&self.varve);
        command.args(&self.arguments).envs(self.environment.iter().cloned());
        self.process = Some(Process::start(&mut command, &self.folder.join("log"))?);
        Ok(())
    }

    /// Has it stop in good order.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        self.signal("-TERM")?;
        let status = self.await_end()?;
        ensure!(status.success(), "node {} did not shut down cleanly: {status}", self.number);
        Ok(())
    }

    /// Begins to kill it; [`Node::fall`] ends that.
    pub(super) fn shoot(&self) -> anyhow::Result<()> {
        self.signal("-KILL")
    }

    /// Waits until it is gone, and sees that it was there until it was killed.
    pub(super) fn fall(&mut self) -> anyhow::Result<()> {
        let (status, number) = (self.await_end()?, self.number);
        let was_killed = status.signal() == Some(SIGKILL);
        ensure!(was_killed, "node {number} had ended before it was killed: {status}");
        ensure!(self.is_silent(), "node {number} answers although it was killed");
        Ok(())
    }

    /// Has it stand still until [`Node::thaw`].
    pub(crate) fn freeze(&self) -> anyhow::Result<()> {
        self.signal("-STOP")?;
        // Its threads stop a moment after the signal was sent, and may have answered in between.
        let is_silent = await_true(STOP_TIMEOUT, || self.is_silent());
        ensure!(is_silent, "node {} answers although it is frozen", self.number);
        Ok(())
    }

    /// Has it go on.
    pub(crate) fn thaw(&self) -> anyhow::Result<()> {
        self.signal("-CONT")
    }

    /// Has its disk go wrong, as `shim/machine.c` says, until [`Node::repair_disk`]. It ends by that: what a
    /// disk did with writes that failed is unknown.
    pub(crate) fn break_disk(&mut self, how: &str) -> anyhow::Result<()> {
        fs::write(self.folder.join(how), "")?;
        let status = self.await_end().context("its disk has failed")?;
        ensure!(
            !status.success(),
            "node {} exited without reporting its disk failure",
            self.number
        );
        self.is_damaged = true;
        Ok(())
    }

    /// Has its disk take long, as `shim/machine.c` says, until [`Node::repair_disk`], and waits until it has noticed.
    pub(crate) fn slow_disk(&self, how: &str) -> anyhow::Result<()> {
        fs::write(self.folder.join(how), "")?;
        let client = QueryClient::with_timeout(&self.url, LOOK_TIMEOUT);
        let says_so =
            |(_, metrics): (u16, String)| metrics.contains("\nvarve_ingester_slow_disk 1\n");
        let has_noticed =
            await_true(NOTICE_TIMEOUT, || client.get("/metrics", &[]).is_ok_and(says_so));
        let number = self.number;
        ensure!(
            has_noticed,
            "node {number} has not noticed its slow disk after {NOTICE_TIMEOUT:?}"
        );
        Ok(())
    }

    /// Repairs its disk.
    pub(crate) fn repair_disk(&self, how: &str) -> anyhow::Result<()> {
        Ok(fs::remove_file(self.folder.join(how))?)
    }

    /// Deletes all that it has stored.
    pub(crate) fn wipe(&mut self) -> anyhow::Result<()> {
        fs::remove_dir_all(self.folder.join("data"))?;
        self.is_damaged = false;
        Ok(())
    }

    /// Changes one bit of what it has stored.
    pub(crate) fn flip_a_bit(&mut self, random: u64) -> anyhow::Result<()> {
        self.is_damaged = true;
        damage::flip_a_bit(&self.folder.join("data"), random)
    }

    /// Starts it if it does not run. If it refuses to start from what was damaged, or runs and can store no checkpoint
    /// because of that, it gets an empty folder, as its log advises where there are other replicas.
    pub(super) fn revive(&mut self) -> anyhow::Result<()> {
        let Some(process) = &mut self.process else { return self.start() };
        let ended = process.exit_status();
        if ended.is_none() && !self.is_damaged {
            return Ok(());
        }
        let said = process.log();
        if let Some(status) = ended {
            let last = said.lines().last().unwrap_or_default();
            let refuses = self.is_damaged && last.contains("cannot start from");
            ensure!(refuses, "node {} exited unexpectedly ({status}): {last}", self.number);
        } else if said.lines().any(stores_nothing) {
            self.shoot()?;
            self.fall()?;
        } else {
            return Ok(());
        }
        self.wipe()?;
        self.start()
    }

    /// Whether the cluster is as `wanted`, as this node sees it.
    pub(super) fn look(&self, wanted: fn(&Overview) -> bool) -> Result<(), String> {
        match Overview::ask(&QueryClient::with_timeout(&self.url, LOOK_TIMEOUT)) {
            Ok(overview) if wanted(&overview) => Ok(()),
            Ok(overview) => Err(format!("node {} sees {overview:?}", self.number)),
            Err(error) => Err(format!("node {}: {error:#}", self.number)),
        }
    }

    fn signal(&self, signal: &str) -> anyhow::Result<()> {
        let id = self.process_id();
        let id = id.with_context(|| format!("node {} does not run", self.number))?;
        process::signal(id, signal).with_context(|| format!("node {}", self.number))
    }

    fn await_end(&mut self) -> anyhow::Result<ExitStatus> {
        let number = self.number;
        let process =
            self.process.as_mut().with_context(|| format!("node {number} does not run"))?;
        let status = process.await_exit(END_TIMEOUT).with_context(|| format!("node {number}"))?;
        self.process = None;
        Ok(status)
    }

    fn is_silent(&self) -> bool {
        QueryClient::with_timeout(&self.url, ANSWER_TIMEOUT).get("/-/ready", &[]).is_err()
    }
}

/// Whether a line of a node's log says that a damaged file keeps it from storing checkpoints. It goes on without, but not
/// for ever.
fn stores_nothing(line: &str) -> bool {
    line.contains("no checkpoint could be taken") && line.contains("found a damaged file")
}
