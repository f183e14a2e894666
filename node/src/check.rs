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
        /// Files in Prometheus' format; unless given, the one that `varve run` reads.
        #[arg(value_name = "FILE", env = "VARVE_CONFIG_FILE")]
        files: Vec<PathBuf>,
        /// How long the nodes keep raw samples: tiers of the archive have to be kept at least as long.
        #[arg(
            long = "storage.retention.time",
            alias = "storage.tsdb.retention.time",
            default_value = "15d",
            value_parser = parse_duration
        )]
        retention_time: Duration,
    },
    /// Check files with rules, as `promtool check rules` does.
    Rules(rules::Rules),
    /// Show which targets a configuration file finds, with the labels that they get, and which ones its rules drop.
    /// No target is scraped.
    Targets {
        /// File in Prometheus' format.
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Only this job.
        #[arg(value_name = "JOB")]
        job: Option<String>,
        /// Longest wait for what knows the targets of a job.
        #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = parse_duration)]
        timeout: Duration,
    },
    /// Check files that say who is told of alerts, and the templates that they name.
    AlertmanagerConfig {
        /// Files in Alertmanager's format.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Check files for `--web.config.file` and the certificates that they name, as `promtool check web-config` does.
    WebConfig {
        /// Files in the format that all of Prometheus' servers share.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Check files for `--web.logins.file`, and show who may do what.
    Logins {
        /// Files with logins.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Check files with limits of single tenants.
    Limits {
        /// Files as `--limits.file` takes them.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Check the names and texts of a page of metrics on standard input, as `promtool check metrics` does.
    Metrics,
    /// Check whether a node accepts writes and answers queries.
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
                    write!(text, "\n  the archive keeps, by age:\n    {ages}")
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
