//! `varve check …`: answers a question with the exit code, and says why on standard error.

use std::fmt::Write;
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Subcommand;
use compactor::Retention;
use config::{ArchiveRetention, ConfigFile, parse_duration};
use forward::ForwardSettings;

use crate::cli::print;
use crate::server::Server;

mod alertmanager_config;
mod limits;
mod logins;
pub(crate) mod rules;
mod targets;

/// The most of a page that is read.
const PAGE_BYTES_MAX: u64 = 1 << 30;

/// What to check.
#[derive(Debug, Subcommand)]
pub(crate) enum Check {
    /// Check configuration files.
    Config {
        /// Files in Prometheus' format. Defaults to the file that `varve run` reads.
        #[arg(value_name = "FILE", env = "VARVE_CONFIG_FILE")]
        files: Vec<PathBuf>,
        /// Retention of raw samples on the nodes. Archive tiers must be retained at least as long.
        #[arg(
            long = "storage.retention.time",
            alias = "storage.tsdb.retention.time",
            default_value = "15d",
            value_parser = parse_duration
        )]
        retention_time: Duration,
    },
    /// Check rule files, as `promtool check rules` does.
    Rules(rules::Rules),
    /// Show the targets that a configuration file discovers, their labels, and which ones relabeling drops. No target
    /// is scraped.
    Targets {
        /// File in Prometheus' format.
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Check only this job.
        #[arg(value_name = "JOB")]
        job: Option<String>,
        /// Timeout for a job's service discovery.
        #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = parse_duration)]
        timeout: Duration,
    },
    /// Check Alertmanager configuration files and the templates that they reference.
    AlertmanagerConfig {
        /// Files in Alertmanager's format.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Check files for `--web.config.file` and the certificates that they reference, as `promtool check web-config`
    /// does.
    WebConfig {
        /// Web configuration files in Prometheus' format.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Check files for `--web.logins.file`, and show each login's permissions.
    Logins {
        /// Logins files.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Check per-tenant limits files.
    Limits {
        /// Files in the format of `--limits.file`.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Lint the metric names and help texts on standard input, as `promtool check metrics` does.
    Metrics,
    /// Check whether a node accepts writes and serves queries.
    Ready(Server),
    /// Check whether a node is alive.
    Healthy(Server),
}

impl Check {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Config { files, retention_time } => check_files(&files, retention_time),
            Self::Rules(rules) => rules.run(),
            Self::Targets { file, job, timeout } => targets::check(&file, job.as_deref(), timeout),
            Self::AlertmanagerConfig { files } => alertmanager_config::check(&files),
            Self::WebConfig { files } => logins::check_web_config(&files),
            Self::Logins { files } => logins::check(&files),
            Self::Limits { files } => limits::check(&files),
            Self::Metrics => check_metrics(),
            Self::Ready(server) => print(&server.text("/-/ready")?),
            Self::Healthy(server) => print(&server.text("/-/healthy")?),
        }
    }
}

/// Checks every file, so that one mistake does not hide the next file's.
fn check_files(files: &[PathBuf], retention_time: Duration) -> anyhow::Result<()> {
    if files.is_empty() {
        return print("there is no configuration file to check, and none is needed");
    }
    let mut errors = Vec::new();
    for path in files {
        let name = path.display();
        let checked = ConfigFile::check(path, &rules::mistakes).map_err(|error| error.to_string());
        let checked = checked.and_then(|file| {
            let retention = Retention::new(retention_time, file.archive_retention());
            let retention = retention.map_err(|error| format!("{name}: {error}"))?;
            let forwarding = ForwardSettings::new(&file, false);
            match forwarding.refused.is_empty() {
                true => Ok((file, retention, forwarding.unused)),
                false => Err(format!("{name}: {}", forwarding.refused.join("\n"))),
            }
        });
        match checked {
            Ok((file, retention, unused)) => {
                let mut text = format!("{name} is valid");
                if *file.archive_retention() != ArchiveRetention::default() {
                    let ages = retention.to_string().replace('\n', "\n    ");
                    write!(text, "\n  archive retention by age:\n    {ages}")
                        .context("a String takes any text")?;
                }
                for warning in file.warnings().iter().chain(&unused) {
                    write!(text, "\n  warning: {warning}").context("a String takes any text")?;
                }
                print(&text)?;
            }
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() { Ok(()) } else { bail!(errors.join("\n")) }
}

fn check_metrics() -> anyhow::Result<()> {
    let mut page = Vec::new();
    let read = io::stdin().lock().take(PAGE_BYTES_MAX).read_to_end(&mut page);
    read.context("cannot read standard input")?;
    let problems = gateway::lint_page(&page).map_err(anyhow::Error::msg)?;
    for problem in &problems {
        print(&format!("{} {}", problem.metric, problem.text))?;
    }
    anyhow::ensure!(problems.is_empty(), "{} problems", problems.len());
    Ok(())
}
