//! All settings of a node: each role's own, and what only the node itself needs.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use chassis::address::parse_listen_address;
use chassis::process;
use config::parse_duration;

mod flags;
pub(crate) mod prometheus;
pub(crate) mod retention;
pub(crate) mod target;

use flags::Flags;
use prometheus::PrometheusFlags;
use target::Target;

/// What `varve run` can be told. Every flag has a default and a `VARVE_…` variable.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "node")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct Config {
    #[command(flatten)]
    pub(crate) flags: Flags,

    /// Roles of this process, separated by commas: gateway, ingester, querier, compactor, ruler, or all. Without an
    /// ingester, `--cluster.peers` lists the nodes of the cluster.
    #[arg(long = "target", default_value = "all", value_name = "ROLES")]
    pub target: Target,

    /// Configuration file (prometheus.yml), with scrape jobs and retention. Sections that have no effect in
    /// this version are reported. Reloaded on `SIGHUP`.
    #[arg(long = "config.file", value_name = "FILE")]
    pub config_file: Option<PathBuf>,

    /// Reload the configuration when the file changes, or a rule or scrape configuration file that it references.
    #[arg(long = "config.auto-reload")]
    pub config_auto_reload: bool,

    /// Interval between checks for configuration changes; at least one second.
    #[arg(
        long = "config.auto-reload-interval",
        default_value = "30s",
        value_name = "DURATION",
        value_parser = parse_duration
    )]
    pub config_auto_reload_interval: Duration,

    /// File with per-tenant limits, such as the `overrides` of Mimir's runtime configuration. Reloaded when it changes.
    #[arg(long = "limits.file", value_name = "FILE")]
    pub limits_file: Option<PathBuf>,

    /// Require each request to specify its tenant in the `X-Scope-OrgID` header. Without this flag, everything belongs
    /// to the tenant `anonymous`.
    #[arg(long = "tenancy.enabled")]
    pub tenancy_enabled: bool,

    #[command(flatten)]
    pub(crate) storage: Storage,

    /// Where and how HTTP is served.
    #[command(flatten)]
    pub web: chassis::server::Config,

    /// Directory with Grafana dashboards (JSON files) that the web UI shows in addition to the bundled ones. Changes
    /// need no reload. All logins and tenants can read these files.
    #[arg(long = "web.dashboards.path", value_name = "DIR", help_heading = "Web")]
    pub web_dashboards_path: Option<PathBuf>,

    /// Address for OTLP over gRPC, usually port 4317; disabled by default. Only gateways listen on it, with the TLS
    /// settings and logins of the API.
    #[arg(long = "otlp.grpc.listen-address", value_name = "ADDRESS", value_parser = parse_listen_address)]
    pub otlp_grpc_listen_address: Option<SocketAddr>,

    /// Address for Thanos' StoreAPI, usually port 10901; disabled by default. Only queriers listen on it, with the TLS
    /// settings and logins of the API.
    #[arg(long = "thanos.grpc.listen-address", value_name = "ADDRESS", value_parser = parse_listen_address)]
    pub thanos_grpc_listen_address: Option<SocketAddr>,

    /// How the node logs.
    #[command(flatten)]
    pub log: chassis::telemetry::Config,

    /// The gateway's settings.
    #[command(flatten)]
    pub gateway: gateway::Config,

    /// The ingester's settings.
    #[command(flatten)]
    pub ingester: ingester::Config,

    /// The other nodes.
    #[command(flatten)]
    pub cluster: ingester::ClusterConfig,

    /// File that contains the zone, for when `--cluster.zone` is empty. Read once at startup.
    #[arg(long = "cluster.zone-file", value_name = "FILE", help_heading = "Cluster")]
    pub cluster_zone_file: Option<PathBuf>,

    /// Where samples are archived.
    #[command(flatten)]
    pub archive: archive::store::Config,

    /// Only serve queries, without a cluster, and never write to an archive. With --target=querier, serve the archive or
    /// backup at --archive.url. With --target=ingester,querier, serve the data directory without its archive.
    #[arg(long = "archive.read-only")]
    pub archive_read_only: bool,

    /// With --archive.read-only and a backup: the generation to serve. Defaults to the newest at the start.
    #[arg(long = "archive.generation", value_name = "N", requires = "archive_read_only")]
    pub archive_generation: Option<u64>,

    /// The querier's settings.
    #[command(flatten)]
    pub querier: querier::Config,

    /// The ruler's settings.
    #[command(flatten)]
    pub ruler: ruler::Config,

    #[command(flatten)]
    pub(crate) prometheus: PrometheusFlags,
}

/// `./data` unless told otherwise; the same flag for each command that needs the folder.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[group(id = "storage")]
pub(crate) struct Storage {
    /// Data directory; created if it does not exist.
    #[arg(long = "storage.path", default_value = "./data", value_name = "DIR")]
    pub(crate) storage_path: PathBuf,
}

impl Config {
    /// How often the node looks whether its configuration has changed. Prometheus 2 had a feature for it.
    pub(crate) fn auto_reload(&self) -> Option<Duration> {
        let mut features = self.querier.features.iter().flat_map(|names| names.split(','));
        let is_on = self.config_auto_reload || features.any(|name| name == "auto-reload-config");
        is_on.then_some(self.config_auto_reload_interval)
    }

    /// Stores data where `--storage.agent.path` says, which may be the only persistent volume. Earlier versions ignored that
    /// flag, so a node that has its data in the default directory keeps it there.
    pub(crate) fn with_agent_path(mut self) -> Self {
        let (name, default) = ("storage.agent.path", &self.storage.storage_path);
        let path = self.flags.values.get(name).filter(|_| !self.flags.is_given("storage.path"));
        let is_used = |path: &PathBuf| path.join("retention.json").exists() || !default.exists();
        if let Some(path) = path.map(PathBuf::from).filter(is_used) {
            self.storage.storage_path = path;
            self.flags.set_used(name);
        }
        self
    }

    /// Takes the zone from `--cluster.zone-file`, unless `--cluster.zone` names one. An empty file names none.
    pub(crate) fn read_zone_file(&mut self) -> anyhow::Result<()> {
        let lacks_zone = self.cluster.zone.as_deref().is_none_or(str::is_empty);
        if let Some(path) = self.cluster_zone_file.as_ref().filter(|_| lacks_zone) {
            let text = std::fs::read_to_string(path)
                .with_context(|| format!("cannot read --cluster.zone-file={}", path.display()))?;
            self.cluster.zone = Some(text.trim().to_owned()).filter(|zone| !zone.is_empty());
        }
        Ok(())
    }

    /// The URL by which other machines reach the node, unless `--web.external-url` names another one.
    pub(crate) fn own_url(&self) -> String {
        let port = self.web.web_listen_address.port();
        format!("{}://{}:{port}", self.web.scheme(), process::hostname())
    }

    /// The settings that `varve run` would have with these arguments.
    ///
    /// # Errors
    /// When an argument is not known or its value not valid.
    pub fn from_args<'a>(args: impl IntoIterator<Item = &'a str>) -> Result<Self, clap::Error> {
        let command = <Self as clap::Args>::augment_args(clap::Command::new("varve run"));
        let args = std::iter::once("varve run").chain(args).map(Into::into);
        let args = prometheus::without_negations(&command, args);
        let matches = command.try_get_matches_from(args)?;
        <Self as clap::FromArgMatches>::from_arg_matches(&matches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zone_comes_from_its_file_unless_the_flag_names_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("zone");
        let file = format!("--cluster.zone-file={}", path.display());
        let zone = |flag: &str| {
            let mut config = Config::from_args([file.as_str(), flag]).unwrap();
            config.read_zone_file().map(|()| config.cluster.zone).map_err(|it| it.to_string())
        };
        assert_eq!(zone("--cluster.zone="), Err(format!("cannot read {file}")));
        assert_eq!(zone("--cluster.zone=a"), Ok(Some("a".to_owned())));
        for (text, expected) in [("b\n", Some("b")), ("", None)] {
            std::fs::write(&path, text).unwrap();
            for flag in ["--cluster.zone=", "--target=all"] {
                assert_eq!(zone(flag).unwrap().as_deref(), expected);
            }
        }
    }
}
