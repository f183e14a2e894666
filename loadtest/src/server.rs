//! A server under measurement: one process of ours on a free port and a folder of its own.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use serde::{Deserialize, Serialize};
use testkit::clock::{Stopwatch, pause};
use testkit::ports::free_socket_address;
use testkit::process::{self, Process};
use testkit::query::QueryClient;

/// Longest wait for a server to become ready, or to shut down.
const START_DEADLINE: Duration = Duration::from_secs(180);
const INSTALLATION: &str = "the peers are Debian packages: apt-get install prometheus prometheus-alertmanager victoria-metrics";
/// Samples that one query may read: the wide query reads more than the servers' defaults allow.
const SAMPLES_MAX: u64 = 2_000_000_000;

/// Whose server it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub enum Product {
    /// Debian's Prometheus, as a remote-write receiver.
    Prometheus,
    /// Debian's single-node `VictoriaMetrics`, or its cluster version in the cluster benchmark.
    VictoriaMetrics,
    /// An earlier version of this project.
    Before,
    /// This project.
    Varve,
}

/// One server.
#[derive(Debug)]
pub struct ServerProcess {
    /// Whose it is.
    pub product: Product,
    /// Its base URL: the same after every start, so that senders find it again.
    pub url: String,
    binary: PathBuf,
    folder: PathBuf,
    /// Those that each of its kind gets.
    base_arguments: Vec<String>,
    /// Besides those that each of its kind gets.
    arguments: Vec<String>,
    environment: Vec<(&'static str, String)>,
    /// The file that Prometheus always gets.
    configuration: String,
    process: Option<Process>,
}

impl fmt::Display for Product {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Prometheus => "Prometheus",
            Self::VictoriaMetrics => "VictoriaMetrics",
            Self::Before => "Varve before",
            Self::Varve => "Varve",
        })
    }
}

impl Product {
    /// Whether it is another project's.
    #[must_use]
    pub const fn is_peer(self) -> bool {
        matches!(self, Self::Prometheus | Self::VictoriaMetrics)
    }

    const fn ready_path(self) -> &'static str {
        match self {
            Self::Prometheus | Self::Before | Self::Varve => "/-/ready",
            Self::VictoriaMetrics => "/health",
        }
    }

    fn arguments(self, folder: &Path, address: &str) -> Vec<String> {
        let data = folder.join("data");
        let data = data.display();
        match self {
            Self::Prometheus => vec![
                format!("--config.file={}", folder.join("prometheus.yml").display()),
                format!("--storage.tsdb.path={data}"),
                format!("--web.listen-address={address}"),
                "--web.enable-remote-write-receiver".to_owned(),
                "--log.level=warn".to_owned(),
                format!("--query.max-samples={SAMPLES_MAX}"),
            ],
            // Without the offset the newest samples are hidden for half a minute.
            Self::VictoriaMetrics => vec![
                format!("-storageDataPath={data}"),
                format!("-httpListenAddr={address}"),
                "-retentionPeriod=1".to_owned(),
                "-search.latencyOffset=0".to_owned(),
                "-search.maxUniqueTimeseries=2000000".to_owned(),
                format!("-search.maxSamplesPerQuery={SAMPLES_MAX}"),
                "-search.maxQueryDuration=2m".to_owned(),
            ],
            Self::Before | Self::Varve => vec![
                "run".to_owned(),
                format!("--storage.path={data}"),
                format!("--web.listen-address={address}"),
                format!("--query.max-samples={SAMPLES_MAX}"),
            ],
        }
    }
}

impl ServerProcess {
    /// A server that does not run yet, on a port that was free a moment ago.
    ///
    /// # Errors
    /// No port is free.
    pub fn new(product: Product, binary: PathBuf, folder: PathBuf) -> anyhow::Result<Self> {
        let address = free_socket_address()?.to_string();
        let (url, arguments) = (format!("http://{address}"), Vec::new());
        let configuration = "global: {}\n".to_owned();
        let base_arguments = product.arguments(&folder, &address);
        Ok(Self {
            product,
            url,
            base_arguments,
            binary,
            folder,
            arguments,
            environment: Vec::new(),
            configuration,
            process: None,
        })
    }

    /// A process of `VictoriaMetrics`' cluster version, which gets only its HTTP address and these arguments.
    pub(crate) fn of_victoria_metrics_cluster(
        binary: PathBuf,
        folder: PathBuf,
        arguments: &[String],
    ) -> anyhow::Result<Self> {
        let mut process = Self::new(Product::VictoriaMetrics, binary, folder)?;
        let address = process.url.trim_start_matches("http://");
        process.base_arguments = vec![format!("-httpListenAddr={address}")];
        process.arguments = arguments.to_vec();
        Ok(process)
    }

    /// Debian's Alertmanager with this configuration file, and without a cluster port.
    pub(crate) fn of_alertmanager(folder: PathBuf, configuration: &Path) -> anyhow::Result<Self> {
        let mut process = Self::new(Product::Prometheus, "prometheus-alertmanager".into(), folder)?;
        process.base_arguments = vec![
            format!("--config.file={}", configuration.display()),
            format!("--storage.path={}", process.folder.join("data").display()),
            format!("--web.listen-address={}", process.url.trim_start_matches("http://")),
            "--cluster.listen-address=".to_owned(),
        ];
        Ok(process)
    }

    /// The same with these arguments from its next start on.
    #[must_use]
    pub fn with_arguments(mut self, arguments: &[&str]) -> Self {
        self.arguments = arguments.iter().map(ToString::to_string).collect();
        self
    }

    /// Leaves the query limits of Varve and Prometheus at their defaults.
    pub(crate) fn with_default_limits(mut self) -> Self {
        self.base_arguments.retain(|argument| !argument.starts_with("--query.max-samples="));
        self
    }

    /// The same on only these CPUs, listed as for `taskset`.
    pub(crate) fn with_affinity(self, cpus: &str) -> Self {
        self.with_launcher("taskset", &["--cpu-list", cpus])
    }

    /// The same through a `launcher`, which gets its `arguments` and then the server's command, and replaces itself by that.
    pub(crate) fn with_launcher(mut self, launcher: &str, arguments: &[&str]) -> Self {
        let program = std::mem::replace(&mut self.binary, PathBuf::from(launcher));
        let before = arguments.iter().map(ToString::to_string);
        self.base_arguments.splice(..0, before.chain([program.display().to_string()]));
        self
    }

    /// Fails if it has ended by itself.
    pub(crate) fn check_running(&mut self) -> anyhow::Result<()> {
        let status = self.process.as_mut().and_then(Process::exit_status);
        status.map_or(Ok(()), |status| Err(anyhow!("{} has ended with {status}", self.product)))
    }

    /// The same with a `prometheus.yml` that says what it scrapes, from its next start on.
    #[must_use]
    pub fn with_configuration(mut self, configuration: String) -> Self {
        let path = self.configuration_path();
        let path = path.display();
        match self.product {
            Product::Prometheus => {}
            Product::VictoriaMetrics => self.arguments.push(format!("-promscrape.config={path}")),
            Product::Before | Product::Varve => {
                self.arguments.push(format!("--config.file={path}"));
            }
        }
        self.configuration = configuration;
        self
    }

    /// Replaces the configuration file of a Prometheus, for its next reload or start.
    pub(crate) fn write_configuration(&mut self, configuration: String) -> anyhow::Result<()> {
        self.configuration = configuration;
        Ok(fs::write(self.configuration_path(), &self.configuration)?)
    }

    /// Sets an environment variable from its next start on.
    pub(crate) fn set_variable(&mut self, name: &'static str, value: &str) {
        self.environment.push((name, value.to_owned()));
    }

    /// Starts it; returns how long it took until it was ready.
    ///
    /// # Errors
    /// It is not installed, or not ready in time.
    pub fn start(&mut self) -> anyhow::Result<Duration> {
        let (client, path) = (QueryClient::new(&self.url), self.product.ready_path());
        self.start_until(|| client.is_ok(path))
    }

    /// The same for a server that has to be asked in another way whether it `is_ready`.
    ///
    /// # Errors
    /// As [`ServerProcess::start`].
    pub fn start_until(&mut self, is_ready: impl Fn() -> bool) -> anyhow::Result<Duration> {
        fs::create_dir_all(&self.folder)?;
        fs::write(self.configuration_path(), &self.configuration)?;
        let mut command = Command::new(&self.binary);
        command
            .args(&self.base_arguments)
            .args(&self.arguments)
            .envs(self.environment.iter().cloned());
        let watch = Stopwatch::start();
        let process =
            Process::start(&mut command, &self.folder.join("log")).context(INSTALLATION)?;
        self.process.insert(process).await_ready(START_DEADLINE, &is_ready)?;
        Ok(watch.elapsed())
    }

    /// The process id.
    ///
    /// # Errors
    /// It does not run.
    pub fn pid(&self) -> anyhow::Result<u32> {
        self.process.as_ref().map(Process::id).with_context(|| format!("{} runs", self.product))
    }

    /// Seconds of CPU that it uses in so much time from now on.
    ///
    /// # Errors
    /// It does not run.
    pub fn cpu_seconds_within(&self, time: Duration) -> anyhow::Result<f64> {
        let pid = self.pid()?;
        let before = process::cpu_seconds(pid)?;
        pause(time);
        Ok(process::cpu_seconds(pid)? - before)
    }

    /// Kills it with SIGKILL.
    ///
    /// # Errors
    /// It does not run.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.process.take().with_context(|| format!("{} runs", self.product))?.kill();
        Ok(())
    }

    /// Shuts it down with SIGTERM, so that it saves what it has in memory.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        let mut process = self.process.take().with_context(|| format!("{} runs", self.product))?;
        process.stop(START_DEADLINE).map(drop)
    }

    /// Has it stand still, as if it were not there.
    ///
    /// # Errors
    /// It does not run.
    pub fn freeze(&self) -> anyhow::Result<()> {
        process::signal(self.pid()?, "-STOP")
    }

    /// Has it go on.
    ///
    /// # Errors
    /// It does not run.
    pub fn thaw(&self) -> anyhow::Result<()> {
        process::signal(self.pid()?, "-CONT")
    }

    /// Bytes allocated on disk for its data.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn disk_bytes(&self) -> anyhow::Result<u64> {
        allocated_bytes(&self.folder.join("data"))
    }

    /// Removes what it stored.
    ///
    /// # Errors
    /// It runs, or the folder cannot be removed.
    pub fn remove(&self) -> anyhow::Result<()> {
        ensure!(self.process.is_none(), "{} still runs", self.product);
        Ok(fs::remove_dir_all(&self.folder)?)
    }

    pub(crate) fn configuration_path(&self) -> PathBuf {
        self.folder.join("prometheus.yml")
    }
}

/// What a program prints for `--version`.
pub(crate) fn version(program: &Path) -> anyhow::Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("run {}", program.display()))?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok(text.lines().find(|line| !line.is_empty()).unwrap_or("unknown version").to_owned())
}

/// Bytes that the files in a folder take on disk.
pub(crate) fn allocated_bytes(path: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // A server may delete a file between the listing and the look.
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += if metadata.is_dir() {
            allocated_bytes(&entry.path())?
        } else {
            // Linux counts blocks of 512 bytes, whatever the file system's are (stat(2)).
            metadata.blocks() * 512
        };
    }
    Ok(bytes)
}
