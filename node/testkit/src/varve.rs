//! A real `varve` process on a folder of its own: started, killed, stopped, asked.
//!
//! Waiting is polling with a deadline. A process that does not do what is expected of it fails the
//! test with its whole log.

mod requests;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use crate::command::program;
use crate::ports::free_address;
use crate::process::{Process, signal};
use crate::wait::await_for;

/// Longest wait for a process to start or to stop.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The gauge of windows that are not blocks yet.
pub const PENDING_WINDOWS: &str = "varve_ingester_block_compaction_pending_windows";
/// The counter of samples that have become blocks.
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
    process: Option<Process>,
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
    /// A node that does not run yet. Creates `folder`.
    pub fn new(folder: &Path) -> Self {
        fs::create_dir_all(folder).expect("there is room");
        Self {
            folder: folder.to_owned(),
            data: folder.join("data"),
            address: free_address(),
            environment: Vec::new(),
            script: None,
            process: None,
            starts: 0,
        }
    }

    /// Sets a variable of its environment.
    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets several variables.
    pub fn with_variables(self, variables: &[(&str, &str)]) -> Self {
        variables.iter().fold(self, |node, (name, value)| node.with_variable(name, value))
    }

    /// Writes a `prometheus.yml` into its folder, and uses it.
    pub fn with_configuration(self, text: &str) -> Self {
        let path = self.folder.join("prometheus.yml");
        fs::write(&path, text).expect("the folder is writable");
        self.with_variable("VARVE_CONFIG_FILE", &path.display().to_string())
    }

    /// Lets other processes reach it at `address`, without certificates.
    pub fn listening(self, address: &str) -> Self {
        self.with_variable("VARVE_CLUSTER_LISTEN_ADDRESS", address)
            .with_variable("VARVE_INSECURE_INTERNAL", "true")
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
        self.process.as_ref().expect("it runs").id()
    }

    /// Starts it and waits until it says that it is ready.
    pub fn start(&mut self) {
        if let Err(exit) = self.try_start() {
            panic!("the node ended instead of becoming ready: {}\n{}", exit.status, exit.log);
        }
    }

    /// The same, for a node that is being built.
    pub fn started(mut self) -> Self {
        self.start();
        self
    }

    /// Starts it and waits until it is ready, or has ended.
    pub fn try_start(&mut self) -> Result<(), Exit> {
        self.spawn(&[]);
        let outcome = await_for("the node to be ready", TIMEOUT, || {
            if let Some(status) = self.process.as_mut().expect("it runs").exit_status() {
                self.process = None;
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

    /// Starts the process without waiting for it to be ready.
    pub fn spawn(&mut self, arguments: &[&str]) {
        assert!(self.process.is_none(), "it runs already");
        self.starts += 1;
        // Another node may have used this folder before.
        File::create(self.log_path()).expect("the folder is writable");
        let mut command = Command::new(self.script.map_or_else(program, |_| "sh".into()));
        if let Some(script) = self.script {
            command.args(["-c", script]).arg(program());
        }
        command
            .arg("run")
            .arg(format!("--storage.path={}", self.data.display()))
            .arg(format!("--web.listen-address={}", self.address))
            .args(arguments)
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
        self.process =
            Some(Process::start(&mut command, &self.log_path()).expect("the binary was built"));
    }

    /// Kills it with SIGKILL: nothing is flushed, nothing is said.
    pub fn kill(&mut self) {
        self.process.take().expect("it runs").kill();
    }

    /// Stops it with SIGTERM and waits until it has drained.
    pub fn stop(&mut self) -> Exit {
        signal(self.pid(), "-TERM").expect("it runs");
        let exit = self.await_exit();
        assert!(exit.status.success(), "{}\n{}", exit.status, exit.log);
        exit
    }

    /// Waits until it has ended.
    pub fn await_exit(&mut self) -> Exit {
        let status = self.process.take().expect("it runs").await_exit(TIMEOUT);
        let log = self.log();
        Exit { status: status.unwrap_or_else(|error| panic!("{error}:\n{log}")), log }
    }

    /// What it has said since its last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> PathBuf {
        self.folder.join(format!("log-{}", self.starts))
    }
}
