//! The command line. Each command lives in a file of its own; here is only who is called.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::output::{ExitWith, print};
use crate::commands::{
    archive, backup, check, cluster, delete, demo, dev, export, hash_password, import, kubernetes,
    promql, query, recover, routes, rules, run, test, usage,
};
use crate::config::Config;
use crate::config::prometheus::without_negations;
use crate::version;

mod completions;
mod manual;
mod reference;
mod variables;

/// The flags that `varve run -h` shows. `--help` shows all.
const COMMON_FLAGS: [&str; 15] = [
    "alertmanager.config-file",
    "archive.url",
    "cluster.certificates",
    "cluster.listen-address",
    "cluster.peers",
    "config.file",
    "log.level",
    "storage.path",
    "storage.retention.size",
    "storage.retention.time",
    "target",
    "web.config.file",
    "web.enable-admin-api",
    "web.external-url",
    "web.listen-address",
];

/// A Prometheus-compatible metrics store: remote write in, PromQL out, one binary.
#[derive(Debug, Parser)]
#[command(name = "varve", version, max_term_width = 100)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node. It needs no configuration and stores its data in ./data.
    Run(Box<Config>),

    /// Run a demo: three nodes in one process, with three months of metrics from an AI assistant.
    Demo(demo::Demo),

    /// Run a local cluster for testing. Each node is a process, and is restarted when it exits.
    Dev(dev::Dev),

    /// Check a configuration file or a running node. Exits with 0 on success, 1 on failure, and 3 for lint problems.
    #[command(subcommand)]
    Check(check::Check),

    /// Run unit tests. Does not require a running node.
    #[command(subcommand)]
    Test(test::Test),

    /// Manage the rules of a cluster.
    #[command(subcommand)]
    Rules(rules::Rules),

    /// Inspect and manage a cluster.
    #[command(subcommand)]
    Cluster(cluster::Cluster),

    /// Inspect the archive, or restore it or a backup. These commands use the store directly and do not require a running node.
    #[command(subcommand)]
    Archive(archive::Archive),

    /// Import history into a running node or cluster. Run it again to resume.
    #[command(subcommand)]
    Import(Box<import::Import>),

    /// Export samples as Prometheus blocks or OpenMetrics.
    #[command(subcommand)]
    Export(export::Export),

    /// Delete samples by selector and time range, after a preview. The node needs --web.enable-admin-api.
    Delete(Box<delete::DeleteArgs>),

    /// Add a generation to the backup of a running node or cluster. The node needs --web.enable-admin-api.
    Backup(Box<backup::BackupArgs>),

    /// Query a running node with PromQL or SQL. With --since, --start, --end or --step, PromQL runs as a range query, by default until now.
    Query(Box<query::QueryArgs>),

    /// Show the metrics and labels that no query, rule or dashboard uses, and how many series would be left without them.
    Usage(Box<usage::UsageArgs>),

    /// PromQL tools. Does not require a running node.
    #[command(subcommand)]
    Promql(promql::Promql),

    /// Show how an Alertmanager configuration file routes alerts. Does not require a running node.
    #[command(subcommand)]
    Routes(routes::Routes),

    /// Read a password from standard input, and print its hash for `--web.config.file` or `--web.logins.file`.
    HashPassword(hash_password::HashPassword),

    /// Show the damage in the data directory of a node that fails to start, and repair it by truncating the log.
    Recover(recover::Recover),

    /// Commands that the Helm chart runs.
    #[command(subcommand, hide = true)]
    Kubernetes(kubernetes::Kubernetes),

    /// Print a shell completion script.
    Completions {
        /// Shell to generate the script for.
        shell: Shell,
    },

    /// Print the man page, or write the man pages of all commands to a directory.
    Man {
        /// Output directory; created if it does not exist.
        #[arg(value_name = "DIR")]
        folder: Option<PathBuf>,
    },

    /// Print the version.
    Version {
        /// Print it as a JSON object.
        #[arg(long)]
        json: bool,
    },
}

impl Cli {
    /// What this process was called with; prints help or a mistake, and ends the process, like
    /// [`Parser::parse`].
    #[must_use]
    pub fn from_process() -> Self {
        let mut command = Self::command_with_variables();
        let args = normalized(&command, std::env::args_os().collect());
        let matches = command.try_get_matches_from_mut(args).unwrap_or_else(|error| error.exit());
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
    }

    /// All commands and flags as a page of Markdown, for `docs/reference/flags.md`.
    #[must_use]
    pub fn reference() -> String {
        let mut command = Self::command_with_variables();
        command.build();
        reference::page(&command)
    }

    /// Each setting `--web.listen-address` can also be given as the variable
    /// `VARVE_WEB_LISTEN_ADDRESS`. Derived here, for all roles alike, so that no flag can lack its
    /// variable or have one of another name; its heading and the name of its value, too.
    fn command_with_variables() -> clap::Command {
        Self::command().mut_subcommands(with_variables)
    }

    /// Does what was asked: 0 when it worked, 1 with the reason on standard error when it did not.
    pub fn run(self) -> ExitCode {
        let done = match self.command {
            Command::Run(config) => run::run(config.with_agent_path(), variables::report_unknown),
            Command::Demo(demo) => demo.run(),
            Command::Dev(dev) => dev.run(),
            Command::Check(check) => check.run(),
            Command::Test(test) => test.run(),
            Command::Rules(rules) => rules.run(),
            Command::Cluster(cluster) => cluster.run(),
            Command::Archive(archive) => archive.run(),
            Command::Import(import) => import.run(),
            Command::Export(export) => export.run(),
            Command::Delete(delete) => delete.run(),
            Command::Backup(backup) => backup.run(),
            Command::Query(query) => query.run(),
            Command::Usage(usage) => usage.run(),
            Command::Promql(promql) => promql.run(),
            Command::Routes(routes) => routes.run(),
            Command::HashPassword(hash_password) => hash_password.run(),
            Command::Recover(recover) => recover.run(),
            Command::Kubernetes(kubernetes) => kubernetes.run(),
            Command::Completions { shell } => {
                print(&completions::script(shell, Self::command_with_variables()))
            }
            Command::Man { folder: None } => manual::show(Self::command_with_variables()),
            Command::Man { folder: Some(folder) } => {
                manual::write(Self::command_with_variables(), &folder)
            }
            Command::Version { json } => print(&version::text(json)),
        };
        match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                if let Some(ExitWith(code)) = error.downcast_ref() {
                    return ExitCode::from(*code);
                }
                // Nobody is left to tell when standard error is closed.
                let _ = writeln!(io::stderr(), "varve: {}", explained(&error));
                ExitCode::FAILURE
            }
        }
    }
}

/// Rewrites the command line of a Prometheus, which has no subcommands and negates switches with `--no-`.
fn normalized(command: &clap::Command, mut args: Vec<OsString>) -> Vec<OsString> {
    if args.get(1).is_some_and(|first| is_flag_of_run(command, first)) {
        args.insert(1, "run".into());
    }
    match command.find_subcommand("run") {
        Some(run) if args.get(1).is_some_and(|first| first == "run") => {
            without_negations(run, args)
        }
        _ => args,
    }
}

/// Whether `argument` is a flag of `varve run`.
fn is_flag_of_run(command: &clap::Command, argument: &OsStr) -> bool {
    let flag = argument.to_str().and_then(|it| it.strip_prefix("--")?.split('=').next());
    let Some(name) = flag.map(|it| it.strip_prefix("no-").unwrap_or(it)) else { return false };
    let mut flags =
        command.find_subcommand("run").into_iter().flat_map(clap::Command::get_arguments);
    flags.any(|it| {
        it.get_long() == Some(name) || it.get_all_aliases().is_some_and(|all| all.contains(&name))
    })
}

/// The error and its causes in one line. Many of our texts quote their cause already, because they are
/// also logged and answered on their own; such a cause is not said twice.
fn explained(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

fn with_variables(command: clap::Command) -> clap::Command {
    let headings = headings(&command);
    let is_node = command.get_name() == "run";
    let command = command.mut_args(|arg| match arg.get_long().map(str::to_owned) {
        // What only a Prometheus knows has no variable of ours.
        Some(_) if arg.is_hide_set() => arg,
        Some(long) if is_node || is_setting(&arg) => {
            let arg = match headings.get(arg.get_id()) {
                Some(heading) => arg.help_heading(*heading),
                None => arg,
            };
            let arg = arg.hide_short_help(is_node && !COMMON_FLAGS.contains(&long.as_str()));
            with_value_name(arg, &long).env(variable(&long))
        }
        _ => arg,
    });
    command.mut_subcommands(with_variables)
}

/// Flags stand together by whose they are: those of each `Config` are a group of clap's.
fn headings(command: &clap::Command) -> BTreeMap<clap::Id, &'static str> {
    let headings = command.get_groups().filter_map(|group| {
        let heading = match group.get_id().as_str() {
            "gateway" | "ha_tracker" => "Ingestion",
            "querier" => "Queries",
            "alertmanagers" | "notifications" => "Rules and alerts",
            "ingester" | "storage" | "archive" => "Storage",
            "cluster" => "Cluster",
            "web" => "Web",
            "log" => "Logging",
            _ => return None,
        };
        Some(group.get_args().map(move |flag| (flag.clone(), heading)))
    });
    // Groups with other groups in them have no flags of their own: those of the gateway and the ruler.
    let others = command.get_arguments().filter_map(|flag| {
        let heading = match flag.get_long()?.split_once('.')? {
            ("rules", _) => "Rules and alerts",
            ("archive", "read-only" | "generation") => "Storage",
            ("thanos", _) => "Queries",
            ("limits", "file") => return None,
            ("gateway" | "otlp" | "scrape" | "limits", _) => "Ingestion",
            _ => return None,
        };
        Some((flag.get_id().clone(), heading))
    });
    others.chain(headings.flatten()).collect()
}

/// The unit, where the flag's name ends in one and the flag says nothing better.
fn with_value_name(arg: clap::Arg, long: &str) -> clap::Arg {
    let derived = arg.get_id().as_str().to_uppercase();
    let names = arg.get_value_names().unwrap_or_default();
    if names.first().is_some_and(|name| name.to_uppercase() != derived) {
        return arg;
    }
    let long = long.trim_end_matches("-max");
    let unit = match long.rsplit(['-', '.']).next() {
        Some("bytes" | "limit" | "size") => "BYTES",
        Some("ms") => "MILLISECONDS",
        Some("time" | "timeout" | "delta" | "late") => "DURATION",
        Some("url") => "URL",
        Some("tenant") => "TENANT",
        _ => "COUNT",
    };
    arg.value_name(unit)
}

/// Whether a flag describes a node, as all of `varve run` do. One that says what to do now, like `--apply`, must be said now.
fn is_setting(arg: &clap::Arg) -> bool {
    let takes_value = arg.get_action().takes_values();
    takes_value || arg.get_long().is_some_and(|long| long.contains('.'))
}

fn variable(flag: &str) -> String {
    format!("VARVE_{}", flag.to_uppercase().replace(['.', '-'], "_"))
}

#[cfg(test)]
mod tests;
