//! `varve usage`: which metrics and labels nothing reads, and what drop rules would break. Files are analyzed here, and only
//! their selectors are sent to the node.

mod rule_files;
mod show;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use axum::http::Method;
use clap::{Args, Subcommand};
use config::parse_duration;
use serde_json::{Value, json};
use transfer::api::ApiRequest;
use url::form_urlencoded;

use crate::commands::check::rules::read;
use crate::commands::output::{ExitWith, Output, print, report};
use crate::commands::server::{Server, explain, runtime};
use crate::dashboard::{self, elements, text};
use crate::readers::{FileReaders, dashboards};

/// The exit code if a rule drops series that are in use.
const BREAKS_EXIT_CODE: u8 = 3;

/// Rows of the table by default.
const TABLE_LIMIT: usize = 50;

/// A report, or a subcommand.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct UsageArgs {
    #[command(subcommand)]
    command: Option<UsageCommand>,
    /// Report only on these series, such as `{job="node"}`.
    #[arg(long, value_name = "MATCHERS")]
    selector: Option<String>,
    /// Number of metrics to list, largest savings first; 0 for all. Defaults to 50 for text, and to all for JSON.
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
    #[command(flatten)]
    flags: UsageFlags,
}

#[derive(Debug, Subcommand)]
enum UsageCommand {
    /// List the queries, rules and dashboards that drop rules would break. Changes nothing.
    ///
    /// Exits with 0 if no known reader loses series, 3 if one does, and 1 if the check fails.
    Check {
        /// A limits file or a list of `metric_relabel_configs`, or `-` for standard input.
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        flags: UsageFlags,
    },
}

/// What counts as usage, and where it is recorded.
#[derive(Debug, Args)]
struct UsageFlags {
    /// Count the queries of this period.
    #[arg(long, default_value = "30d", value_name = "DURATION", value_parser = parse_duration)]
    since: Duration,
    /// Count the series that have a sample in this period. Defaults to 20m for a report, and to 25h for a check.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    lookback: Option<Duration>,
    /// Also count the queries of a Grafana dashboard file, or of all `*.json` files below a directory. The
    /// dashboards of the web UI always count. Can be repeated.
    #[arg(long, value_name = "PATH")]
    dashboards: Vec<PathBuf>,
    /// Also count a rule file, or the `*.yml`, `*.yaml` and `*.rules` files in a directory. Loaded rules always count. Can be repeated.
    #[arg(long, value_name = "PATH")]
    rules: Vec<PathBuf>,
    /// Do not count recorded queries with exactly this selector, such as a one-time `{job="node"}`. If it selects only by
    /// name, the bundled dashboards do not count for its metrics either. Can be repeated.
    #[arg(long, value_name = "MATCHERS")]
    ignore: Vec<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "text", value_name = "FORMAT")]
    output: Output,
    /// How long to wait for a response.
    #[arg(long, default_value = "150s", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    /// Tenant to report on.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    server: Server,
}

impl UsageArgs {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        if let Some(UsageCommand::Check { file, flags }) = &self.command {
            return flags.check(file);
        }
        let default_limit = if self.flags.output == Output::Text { TABLE_LIMIT } else { 0 };
        let parameters = [
            ("limit", self.limit.unwrap_or(default_limit).to_string()),
            ("selector", self.selector.clone().unwrap_or_default()),
        ];
        let result = self.flags.request("/api/v1/usage", &parameters, None)?;
        self.flags.print(&result, show::report)
    }
}

impl UsageFlags {
    fn check(&self, file: &Path) -> anyhow::Result<()> {
        let rules = if file == Path::new("-") {
            read(io::stdin().lock())
        } else {
            File::open(file).and_then(read)
        };
        let rules = rules.with_context(|| format!("cannot read {}", file.display()))?;
        let result = self.request("/api/v1/usage/check", &[], Some(&rules)).map_err(|error| {
            // The node knows the file only as the parameter `rules`.
            anyhow::Error::msg(format!("{error:#}").replacen(
                "rules: rules:",
                &format!("rules: {}:", file.display()),
                1,
            ))
        })?;
        self.print(&result, show::check)?;
        match elements(&result["broken"]) {
            [] => Ok(()),
            _ => Err(ExitWith(BREAKS_EXIT_CODE).into()),
        }
    }

    fn read_files(&self) -> anyhow::Result<FileReaders> {
        let mut readers = FileReaders::new();
        if !self.dashboards.is_empty() {
            for (path, dashboard) in dashboard::read_all(&self.dashboards)? {
                dashboards::add(&mut readers, &path, &dashboard);
            }
        }
        for path in &self.rules {
            rule_files::add(&mut readers, path)?;
        }
        Ok(readers)
    }

    /// The data of the response, with the `warnings` of the node and of the files.
    fn request(
        &self,
        path: &str,
        parameters: &[(&str, String)],
        rules: Option<&str>,
    ) -> anyhow::Result<Value> {
        let readers = self.read_files()?;
        let periods =
            [("since", self.since)].into_iter().chain(self.lookback.map(|it| ("lookback", it)));
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(periods.map(|(name, period)| (name, format!("{}ms", period.as_millis()))))
            .extend_pairs(parameters)
            .extend_pairs(self.ignore.iter().map(|selector| ("ignore[]", selector)))
            .finish();
        let runtime = runtime()?;
        let client = self.server.client(self.tenant.as_deref(), runtime.handle())?;
        let body = json!({"readers": readers.to_json(), "rules": rules}).to_string();
        let request = ApiRequest {
            is_idempotent: true,
            timeout: self.timeout,
            hint: "is a node running there (--url), and is --timeout long enough?",
            ..ApiRequest::new(Method::POST, &format!("{path}?{query}"))
        };
        let response =
            client.call(&request.with_body("application/json", body.into())).map_err(explain)?;
        let envelope: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let mut result: Value = response.data()?;
        // Another server's response must not pass as a check that found nothing.
        let is_conclusive = result["conclusive"]
            .as_bool()
            .context("the response is not a usage report; check --url")?;
        result["conclusive"] = Value::from(is_conclusive && readers.warnings.is_empty());
        let of_node = elements(&envelope["warnings"]).iter().map(text);
        result["warnings"] = readers.warnings.iter().map(String::as_str).chain(of_node).collect();
        Ok(result)
    }

    fn print(&self, result: &Value, as_text: fn(&Value) -> String) -> anyhow::Result<()> {
        if self.output == Output::Json {
            return print(&format!("{result:#}"));
        }
        print(&as_text(result))?;
        for warning in elements(&result["warnings"]) {
            report(&format!("warning: {}", show::printable(warning)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
