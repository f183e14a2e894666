//! The command line of a Prometheus 3.14 starts a node as it is.
//!
//! A flag that means the same here has Prometheus' name, as its own or as an alias. All others are accepted without
//! effect, and one warning names those that were given. Switches may be written as for Prometheus:
//! `--web.enable-lifecycle`, `--web.enable-lifecycle=false`, and with `no-` before the name.

use std::ffi::{OsStr, OsString};

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// Our flags that Prometheus has under another name, with that name.
pub(super) const ALIASES: [(&str, &str); 3] = [
    ("storage.path", "storage.tsdb.path"),
    ("storage.retention.time", "storage.tsdb.retention.time"),
    ("storage.retention.size", "storage.tsdb.retention.size"),
];

/// Flags of the lists below that have an effect in some cases: the receivers if they are off, and the directory as
/// [`Config::with_agent_path`](super::Config::with_agent_path) says.
pub(crate) const HONORED: [&str; 3] =
    ["storage.agent.path", "web.enable-otlp-receiver", "web.enable-remote-write-receiver"];

/// Prometheus' switches that have no effect here, with the value that describes what a node does anyway.
const SWITCHES: [(&str, bool); 14] = [
    ("agent", false),
    ("alertmanager.drain-notification-queue-on-shutdown", true),
    ("auto-gomaxprocs", true),
    ("auto-gomemlimit", true),
    ("scrape.adjust-timestamps", true),
    ("storage.agent.checkpoint-from-in-memory-series", false),
    ("storage.agent.no-lockfile", false),
    ("storage.agent.wal-compression", true),
    ("storage.tsdb.allow-overlapping-compaction", true),
    ("storage.tsdb.no-lockfile", false),
    ("storage.tsdb.wal-compression", true),
    ("web.enable-otlp-receiver", true),
    ("web.enable-remote-write-receiver", true),
    ("write-documentation", false),
];

/// Prometheus' other flags that have no effect here.
const VALUES: [&str; 32] = [
    "auto-gomemlimit.ratio",
    "auto-gomemlimit.refresh-interval",
    "scrape.discovery-reload-interval",
    "scrape.timestamp-tolerance",
    "storage.agent.checkpoint-batch-size",
    "storage.agent.path",
    "storage.agent.retention.max-time",
    "storage.agent.retention.min-time",
    "storage.agent.wal-compression-type",
    "storage.agent.wal-segment-size",
    "storage.agent.wal-truncate-frequency",
    "storage.remote.flush-deadline",
    "storage.remote.read-concurrent-limit",
    "storage.remote.read-max-bytes-in-frame",
    "storage.remote.read-sample-limit",
    "storage.tsdb.block-reload-interval",
    "storage.tsdb.delay-compact-file.path",
    "storage.tsdb.delayed-compaction.max-percent",
    "storage.tsdb.head-chunks-write-queue-size",
    "storage.tsdb.max-block-chunk-segment-size",
    "storage.tsdb.max-block-duration",
    "storage.tsdb.min-block-duration",
    "storage.tsdb.samples-per-chunk",
    "storage.tsdb.wal-compression-type",
    "storage.tsdb.wal-segment-size",
    "web.console.libraries",
    "web.console.templates",
    "web.max-notifications-subscribers",
    "web.page-title",
    "web.remote-write-receiver.accepted-protobuf-messages",
    "web.search.max-limit",
    "web.user-assets",
];

/// Adds Prometheus' flags, aliases and forms of switches to a node's command line.
///
/// Stands last in [`Config`](super::Config), since it changes the flags before it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PrometheusFlags;

impl Args for PrometheusFlags {
    fn augment_args(command: Command) -> Command {
        let command = command.mut_args(|flag| {
            let name = flag.get_long().unwrap_or_default();
            match ALIASES.iter().find(|(ours, _)| *ours == name) {
                // Both may be given; `Flags` looks whether they agree.
                Some((_, theirs)) => flag.alias(*theirs).action(ArgAction::Append),
                None if matches!(flag.get_action(), ArgAction::SetTrue) => {
                    switch(flag).default_value("false").value_name("BOOL")
                }
                None => flag,
            }
        });
        let unused = |name: &'static str| Arg::new(name).long(name).hide(true);
        let switches = SWITCHES.iter().map(|(name, _)| switch(unused(name)));
        let values = VALUES
            .iter()
            .map(|name| unused(name).action(ArgAction::Append).allow_hyphen_values(true));
        command.args(switches).args(values)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for PrometheusFlags {
    fn from_arg_matches(_: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self)
    }

    fn update_from_arg_matches(&mut self, _: &ArgMatches) -> Result<(), clap::Error> {
        Ok(())
    }
}

/// `--flag`, `--flag=true`, `--flag=false`.
fn switch(flag: Arg) -> Arg {
    flag.action(ArgAction::Set)
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
        .value_parser(parse_switch)
}

/// Reads what Go's flags take for true and false.
pub(super) fn parse_switch(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
        _ => Err("must be true or false".to_owned()),
    }
}

/// Whether a flag of Prometheus with this value asks for something that a node does not do.
pub(super) fn is_unused(name: &str, value: &str) -> bool {
    match SWITCHES.iter().find(|(switch, _)| *switch == name) {
        Some(_) if HONORED.contains(&name) => false,
        Some((_, actual)) => parse_switch(value) != Ok(*actual),
        None => VALUES.contains(&name),
    }
}

/// The arguments with each `--no-flag` as `--flag=false`, for the switches of `command`.
pub(crate) fn without_negations(
    command: &Command,
    args: impl IntoIterator<Item = OsString>,
) -> Vec<OsString> {
    let is_switch = |name: &str| {
        let flag = command.get_arguments().find(|flag| flag.get_long() == Some(name));
        flag.is_some_and(|flag| flag.get_num_args().is_some_and(|count| count.min_values() == 0))
    };
    let positive = |arg: &OsStr| {
        let name = arg.to_str()?.strip_prefix("--no-").filter(|name| is_switch(name))?;
        Some(format!("--{name}=false").into())
    };
    args.into_iter().map(|arg| positive(&arg).unwrap_or(arg)).collect()
}

#[cfg(test)]
mod tests {
    use crate::Config;

    #[test]
    fn the_command_line_of_a_prometheus_starts_a_node() {
        // As Debian, the operator, Docker's image and many a blog start it.
        let args = [
            "--config.file=/etc/prometheus/prometheus.yml",
            "--storage.tsdb.path=/prometheus",
            "--storage.tsdb.retention.time=24h",
            "--storage.tsdb.retention.size",
            "10GB",
            "--storage.tsdb.wal-compression",
            "--no-storage.tsdb.allow-overlapping-compaction",
            "--web.console.templates=/etc/prometheus/consoles",
            "--web.console.libraries",
            "/etc/prometheus/console_libraries",
            "--web.enable-lifecycle",
            "--web.enable-remote-write-receiver",
            "--web.enable-admin-api=false",
            "--web.external-url=http://prometheus.example.org/",
            "--web.route-prefix=/",
            "--web.listen-address=:9090",
            "--query.max-samples=5e7",
            "--enable-feature=exemplar-storage,promql-experimental-functions",
            "--enable-feature=native-histograms",
            "--log.level=info",
        ];
        let config = Config::from_args(args).unwrap();
        assert_eq!(config.storage.storage_path.to_str(), Some("/prometheus"));
        assert_eq!(config.ingester.retention_time.as_secs(), 86_400);
        assert_eq!(config.ingester.retention_size, 10 << 30);
        assert_eq!(config.querier.samples_max, 50_000_000);
        assert_eq!(
            config.flags.unused().as_deref(),
            Some(
                "--storage.tsdb.allow-overlapping-compaction=false, \
                 --web.console.libraries=/etc/prometheus/console_libraries, \
                 --web.console.templates=/etc/prometheus/consoles"
            ),
        );
        let config = Config::from_args(["--storage.path=data"]).unwrap();
        assert_eq!(config.flags.unused(), None);
    }

    #[test]
    fn two_names_of_a_flag_have_to_agree() {
        let agreed = ["--storage.path=a", "--storage.tsdb.path=a"];
        assert_eq!(Config::from_args(agreed).unwrap().storage.storage_path.to_str(), Some("a"));
        for (args, expected) in [
            (
                ["--storage.path=a", "--storage.tsdb.path=b"],
                "--storage.path is a and b; --storage.tsdb.path is an alias for it, so set only one of them",
            ),
            (
                ["--storage.tsdb.retention.time=1d", "--storage.retention.time=2d"],
                "--storage.retention.time is 1d and 2d",
            ),
        ] {
            let error = Config::from_args(args).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_switch_has_all_forms_of_gos() {
        for (arg, expected) in [
            ("--tenancy.enabled", true),
            ("--tenancy.enabled=true", true),
            ("--tenancy.enabled=1", true),
            ("--tenancy.enabled=False", false),
            ("--no-tenancy.enabled", false),
        ] {
            assert_eq!(Config::from_args([arg]).unwrap().tenancy_enabled, expected, "{arg}");
        }
        assert!(!Config::from_args([]).unwrap().tenancy_enabled);
        assert!(Config::from_args(["--tenancy.enabled=maybe"]).is_err());
        assert!(Config::from_args(["--no-storage.path"]).is_err());
    }

    #[test]
    fn a_size_and_a_time_may_have_a_unit_wherever_a_flag_is_one() {
        use clap::Args;

        let command = Config::augment_args(clap::Command::new("run"));
        let mut count = 0;
        for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
            let name = flag.get_long().unwrap();
            let unit = name.trim_end_matches("-max").rsplit(['-', '.']).next();
            let value = match unit {
                // It is a number of alerts, and Prometheus' name for it.
                _ if name == "alertmanager.notification-batch-size" => continue,
                Some("bytes" | "limit" | "size") => "64MiB",
                Some("ms" | "time" | "timeout" | "delta") => "5s",
                _ => continue,
            };
            count += 1;
            let config = Config::from_args([format!("--{name}={value}").as_str()]);
            assert!(config.is_ok(), "{name}: {}", config.unwrap_err());
        }
        assert!(count > 15, "{count} flags are sizes and times");
    }
}
