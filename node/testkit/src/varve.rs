//! A real `varve` process on a folder of its own: started, killed, stopped, asked.
//!
//! Waiting is polling with a deadline. A process that does not do what is expected of it fails the
//! test with its whole log.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use crate::command::program;
use crate::ports::free_address;
use crate::process::terminate;
use crate::query::QueryClient;
use crate::wait::await_for;

/// Longest wait for a process to start or to stop.
const TIMEOUT: Duration = Duration::from_secs(120);

pub const PENDING_WINDOWS: &str = "varve_ingester_block_compaction_pending_windows";
pub const COMPACTED_SAMPLES: &str = "varve_ingester_block_compaction_samples_total";

/// A node and where it keeps its data.
#[derive(Debug)]
pub struct Varve {
    /// Where its logs are; its data is below it.
    pub folder: PathBuf,
    /// Where it stores.
    pub data: PathBuf,
    /// `127.0.0.1:<port>`: the same after every start, so that senders find it again.
    pub address: String,
    environment: Vec<(String, String)>,
    /// A shell script that runs the program, `$0`, with its arguments.
    script: Option<&'static str>,
    child: Option<Child>,
    starts: u32,
}

/// How a process ended, and what it had said.
#[derive(Debug)]
pub struct Exit {
    /// Its status.
    pub status: ExitStatus,
    /// Standard output and standard error.
    pub log: String,
}

impl Varve {
    /// A node on `folder` that does not run yet.
    pub fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            data: folder.join("data"),
            address: free_address(),
            environment: Vec::new(),
            script: None,
            child: None,
            starts: 0,
        }
    }

    /// Sets a variable of its environment.
    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Starts it through a shell script, which ends in `exec "$0" "$@"`.
    pub const fn with_script(mut self, script: &'static str) -> Self {
        self.script = Some(script);
        self
    }

    /// Removes a variable from its environment.
    pub fn without_variable(mut self, name: &str) -> Self {
        self.environment.retain(|(known, _)| known != name);
        self
    }

    /// Its base URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Its process, which runs.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// A client for its queries.
    pub fn client(&self) -> QueryClient {
        QueryClient::new(&self.url())
    }

    /// The value of one of its own metrics, named with its labels as `/metrics` shows them.
    pub fn own_metric(&self, series: &str) -> u64 {
        let (_, page) = self.client().get("/metrics", &[]).expect("the node responds");
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
        value.unwrap_or_else(|| panic!("{series} is missing:\n{page}"))
    }

    /// Waits until all filled windows are blocks. Returns the samples that it has compacted since its start.
    pub fn await_blocks(&self) -> u64 {
        let is_done = || (self.own_metric(PENDING_WINDOWS) == 0).then_some(());
        assert!(await_for("block compaction", TIMEOUT, is_done).is_some(), "{}", self.log());
        self.own_metric(COMPACTED_SAMPLES)
    }

    /// Starts it and waits until it says that it is ready.
    pub fn start(&mut self) {
        if let Err(exit) = self.try_start() {
            panic!("the node ended instead of becoming ready: {}\n{}", exit.status, exit.log);
        }
    }

    /// Starts it and waits until it is ready, or has ended.
    pub fn try_start(&mut self) -> Result<(), Exit> {
        self.spawn(&[]);
        let outcome = await_for("the node to be ready", TIMEOUT, || {
            if let Some(status) = self.child_mut().try_wait().expect("the child is ours") {
                self.child = None;
                return Some(Err(Exit { status, log: self.log() }));
            }
            let is_ready = self.log().lines().any(|line| line.contains("msg=ready"));
            is_ready.then_some(Ok(()))
        });
        outcome.unwrap_or_else(|| panic!("the node is not ready:\n{}", self.log()))
    }

    /// A process on `folder` with the settings of this node, which plays only the roles of `target`.
    pub fn beside(&self, folder: &Path, target: &str) -> Self {
        let mut other = Self::new(folder);
        other.environment.clone_from(&self.environment);
        other.with_variable("VARVE_TARGET", target)
    }

    /// The same folder as another node's.
    pub fn on_data_of(mut self, other: &Self) -> Self {
        self.data = other.data.clone();
        self
    }

    /// Starts it and expects that it ends by itself.
    pub fn start_in_vain(&mut self, arguments: &[&str]) -> Exit {
        self.spawn(arguments);
        self.await_exit()
    }

    fn spawn(&mut self, arguments: &[&str]) {
        assert!(self.child.is_none(), "it runs already");
        self.starts += 1;
        let log = File::create(self.log_path()).expect("the folder is writable");
        let mut command = Command::new(self.script.map_or_else(program, |_| "sh".into()));
        if let Some(script) = self.script {
            command.args(["-c", script]).arg(program());
        }
        let child = command
            .arg("run")
            .arg(format!("--storage.path={}", self.data.display()))
            .arg(format!("--web.listen-address={}", self.address))
            .args(arguments)
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file can be shared"))
            .stderr(log)
            .spawn();
        self.child = Some(child.expect("the binary was built"));
    }

    /// Kills it with SIGKILL: nothing is flushed, nothing is said.
    pub fn kill(&mut self) {
        let mut child = self.child.take().expect("it runs");
        child.kill().expect("the child is ours");
        child.wait().expect("the child is ours");
    }

    /// Stops it with SIGTERM and waits until it has drained.
    pub fn stop(&mut self) -> Exit {
        terminate(self.child_mut());
        let exit = self.await_exit();
        assert!(exit.status.success(), "{}\n{}", exit.status, exit.log);
        exit
    }

    /// Waits until it has ended.
    pub fn await_exit(&mut self) -> Exit {
        let mut child = self.child.take().expect("it runs");
        let status =
            await_for("the node to end", TIMEOUT, || child.try_wait().expect("the child is ours"));
        let log = self.log();
        let Some(status) = status else {
            child.kill().expect("the child is ours");
            panic!("the node did not end:\n{log}");
        };
        Exit { status, log }
    }

    /// What it has said since its last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> PathBuf {
        self.folder.join(format!("log-{}", self.starts))
    }

    fn child_mut(&mut self) -> &mut Child {
        self.child.as_mut().expect("it runs")
    }
}

impl Drop for Varve {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("the child is ours");
            child.wait().expect("the child is ours");
        }
    }
}
