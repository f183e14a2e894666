//! `varve check …`: answers a question with the exit code, and says why on standard error.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use config::parse_duration;
use transfer::api::{ApiRequest, RetryLimit};

use crate::commands::output::print;
use crate::commands::server::{SHORT_TIMEOUT, Server};

mod alertmanager_config;
mod clients;
mod findings;
mod limits;
mod listed_targets;
mod logins;
mod manifests;
mod metrics;
mod prometheus_config;
pub(crate) mod rules;
mod targets;

/// promtool's exit code for valid input with lint problems.
const LINT_EXIT_CODE: u8 = 3;

/// What to check.
#[derive(Debug, Subcommand)]
pub(crate) enum Check {
    /// Check configuration files and the files that they reference, as `promtool check config` does.
    Config(prometheus_config::ConfigCheck),
    /// Check rule files, as `promtool check rules` does.
    Rules(rules::Rules),
    /// Check ServiceMonitor, PodMonitor, Probe, ScrapeConfig and PrometheusRule manifests. No API server is contacted.
    Manifests(manifests::ManifestCheck),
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
    Metrics(metrics::MetricsCheck),
    /// Check whether a node accepts writes and serves queries.
    Ready(Server),
    /// Check whether a node is alive.
    Healthy(Server),
}

impl Check {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Config(config) => config.run(),
            Self::Rules(rules) => rules.run(),
            Self::Manifests(manifests) => manifests.run(),
            Self::Targets { file, job, timeout } => targets::check(&file, job.as_deref(), timeout),
            Self::AlertmanagerConfig { files } => alertmanager_config::check(&files),
            Self::WebConfig { files } => logins::check_web_config(&files),
            Self::Logins { files } => logins::check(&files),
            Self::Limits { files } => limits::check(&files),
            Self::Metrics(metrics) => metrics.run(),
            Self::Ready(server) => probe(&server, "/-/ready"),
            Self::Healthy(server) => probe(&server, "/-/healthy"),
        }
    }
}

/// Makes one attempt, since health checks have their own retries.
fn probe(server: &Server, path: &str) -> anyhow::Result<()> {
    let request =
        ApiRequest { timeout: SHORT_TIMEOUT, retry: RetryLimit::NONE, ..ApiRequest::get(path) };
    print(server.call(&request)?.text().trim_end())
}
