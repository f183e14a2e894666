//! The folder of the demo, and how its nodes are started: with the configuration that Varve comes with, and one more
//! alert.
//!
//! ```text
//!  prometheus.yml  alertmanager.yml  rules/   what all nodes read
//!  archive/                                   which they share
//!  node-1/  node-2/  node-3/                  what each of them keeps
//!  seed                                       written when all of the past is there
//! ```

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tempfile::TempDir;

use super::archive::{FIVE_MINUTE_DAYS, RAW_DAYS};
use super::families::{CLUSTER, DemoInstance, NAMESPACE};
use super::live::INTERVAL;
use crate::commands::dev::NodeAddresses;
use crate::config::Config;

/// Few enough to start quickly, and one more than there are nodes: each leads something.
const PARTITIONS: u32 = 4;

/// Those of `deploy/rules`, and the demo's own.
const RULES: [(&str, &str); 5] = [
    ("assistant.yml", include_str!("rules.yml")),
    ("slo.yml", include_str!("../../../../deploy/rules/slo.yml")),
    ("targets.yml", include_str!("../../../../deploy/rules/targets.yml")),
    ("varve.yml", include_str!("../../../../deploy/rules/varve.yml")),
    ("windows.yml", include_str!("../../../../deploy/rules/windows.yml")),
];

const SEED: &str = "seed";

/// Where everything is that the demo writes.
#[derive(Debug)]
pub(super) struct DemoFolder {
    path: PathBuf,
    /// Deletes it when this is dropped.
    temporary: Option<TempDir>,
}

impl DemoFolder {
    /// A temporary folder, or the one at `path`.
    ///
    /// # Errors
    /// When there is something else in it.
    pub(super) fn open(path: Option<&Path>) -> anyhow::Result<Self> {
        let Some(path) = path else {
            let folder = tempfile::Builder::new().prefix("varve-demo-").tempdir();
            let folder =
                folder.context("cannot create a temporary directory; set --storage.path")?;
            return Ok(Self { path: folder.path().to_owned(), temporary: Some(folder) });
        };
        let path = std::path::absolute(path)?;
        let shown = path.display();
        fs::create_dir_all(&path).with_context(|| format!("cannot create directory {shown}"))?;
        let is_empty = fs::read_dir(&path)?.next().is_none();
        ensure!(
            is_empty || path.join(SEED).exists(),
            "{shown} is neither empty nor a complete demo; set --storage.path to an empty directory"
        );
        Ok(Self { path, temporary: None })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) const fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    /// The seed of the demo that is there already.
    ///
    /// # Errors
    /// When somebody has changed the file.
    pub(super) fn seed(&self) -> anyhow::Result<Option<u64>> {
        let path = self.path.join(SEED);
        if !path.exists() {
            return Ok(None);
        }
        let text = fs::read_to_string(&path)?;
        let seed = text.trim().parse();
        Ok(Some(seed.with_context(|| format!("{} does not contain a number", path.display()))?))
    }

    /// Notes that all of the past is there.
    ///
    /// # Errors
    /// When there is no room.
    pub(super) fn set_seed(&self, seed: u64) -> anyhow::Result<()> {
        Ok(fs::write(self.path.join(SEED), format!("{seed}\n"))?)
    }

    /// Where the archive is.
    pub(super) fn archive(&self) -> String {
        self.path.join("archive").display().to_string()
    }

    /// Deletes it, if it is temporary.
    ///
    /// # Errors
    /// When something of it is left.
    pub(super) fn close(self) -> anyhow::Result<()> {
        let Some(folder) = self.temporary else { return Ok(()) };
        folder.close().with_context(|| format!("cannot delete {}", self.path.display()))
    }

    /// Writes what nodes read at their start. The assistant shows its metrics at `pages`, and accepts notifications there.
    ///
    /// # Errors
    /// When there is no room.
    pub(super) fn write_configuration(
        &self,
        nodes: &[NodeAddresses],
        instances: &[DemoInstance],
        pages: SocketAddr,
    ) -> anyhow::Result<()> {
        let rules = self.path.join("rules");
        fs::create_dir_all(&rules)?;
        for (name, text) in RULES {
            fs::write(rules.join(name), text)?;
        }
        let routing = format!(
            "route: {{receiver: on-call, group_by: [alertname]}}\n\
             receivers: [{{name: on-call, webhook_configs: [{{url: \"http://{pages}/notifications\"}}]}}]\n"
        );
        fs::write(self.path.join("alertmanager.yml"), routing)?;
        let text = configuration(nodes, instances, pages);
        Ok(fs::write(self.path.join("prometheus.yml"), text)?)
    }

    /// The settings of each node.
    ///
    /// # Errors
    /// When the program does not know its own flags, which a test finds.
    pub(super) fn configs(&self, nodes: &[NodeAddresses]) -> anyhow::Result<Vec<Config>> {
        let peers: Vec<String> = nodes.iter().map(|node| node.internal.to_string()).collect();
        let folder = self.path.display();
        let config = |(node, number): (&NodeAddresses, u32)| {
            let args = [
                format!("--storage.path={folder}/node-{number}"),
                format!("--web.listen-address={}", node.web),
                format!("--cluster.listen-address={}", node.internal),
                format!("--cluster.peers={}", peers.join(",")),
                // They are in one process.
                "--insecure-internal".to_owned(),
                format!("--ingester.partitions={PARTITIONS}"),
                format!("--archive.url={}", self.archive()),
                format!("--storage.retention.time={RAW_DAYS}d"),
                format!("--config.file={folder}/prometheus.yml"),
                format!("--alertmanager.config-file={folder}/alertmanager.yml"),
            ];
            anyhow::Ok(Config::from_args(args.iter().map(String::as_str))?)
        };
        nodes.iter().zip(1..).map(config).collect()
    }
}

/// A `prometheus.yml` that has nodes scrape each other and the assistant.
fn configuration(nodes: &[NodeAddresses], instances: &[DemoInstance], pages: SocketAddr) -> String {
    let seconds = INTERVAL.as_secs();
    let address = |node: &NodeAddresses| chassis::address::reachable(node.web).to_string();
    let nodes: Vec<String> = nodes.iter().map(address).collect();
    // The nodes share one process, whose memory and CPU time must count once.
    let others: Vec<String> = nodes.iter().skip(1).map(|node| regex::escape(node)).collect();
    let mut text = format!(
        "global: {{scrape_interval: {seconds}s, evaluation_interval: 15s}}\n\
         rule_files: [rules/*.yml]\n\
         storage: {{archive: {{retention: {{5m: {FIVE_MINUTE_DAYS}d}}}}}}\n\
         scrape_configs:\n\
         - job_name: varve\n\
         \x20 static_configs:\n\
         \x20 - targets: {nodes:?}\n\
         \x20   labels: {{cluster: {CLUSTER}, namespace: varve}}\n\
         \x20 metric_relabel_configs:\n\
         \x20 - {{source_labels: [__name__, instance], regex: 'process_.*(memory|cpu).*;({})', action: drop}}\n",
        others.join("|")
    );
    let scraped: Vec<&DemoInstance> = instances.iter().filter(|it| it.is_scraped).collect();
    for job in scraped.chunk_by(|a, b| a.job == b.job) {
        text += &format!("- job_name: {}\n  static_configs:\n", job[0].job);
        for DemoInstance { name, .. } in job {
            text += &format!(
                "  - targets: [\"{pages}\"]\n    labels: {{cluster: {CLUSTER}, namespace: {NAMESPACE}, \
                 instance: {name}, __metrics_path__: /{name}}}\n"
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use config::ConfigFile;

    use super::*;
    use crate::commands::demo::families::instances;

    fn nodes() -> Vec<NodeAddresses> {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        (1..=3)
            .map(|port| NodeAddresses { web: address(port), internal: address(10 + port) })
            .collect()
    }

    #[test]
    fn nodes_understand_what_they_are_told() {
        let folder = DemoFolder::open(None).unwrap();
        let pages = SocketAddr::from(([127, 0, 0, 1], 20));
        folder.write_configuration(&nodes(), &instances(1).unwrap(), pages).unwrap();
        let configs = folder.configs(&nodes()).unwrap();
        assert_eq!(configs.len(), 3);
        let file = ConfigFile::load(configs[0].config_file.as_ref().unwrap()).unwrap();
        assert_eq!(file.scrape_settings(None).jobs.len(), 2, "Varve and the assistant");
        assert_eq!((file.scrape_errors().count(), file.rule_errors().count()), (0, 0));
        let path = folder.path().to_owned();
        folder.close().unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn a_folder_with_something_else_is_left_alone() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("demo");
        let folder = DemoFolder::open(Some(&path)).unwrap();
        assert_eq!(folder.seed().unwrap(), None);
        fs::write(path.join("mine"), "").unwrap();
        let error = DemoFolder::open(Some(&path)).unwrap_err().to_string();
        assert!(error.contains("is neither empty nor"), "{error}");
        folder.set_seed(7).unwrap();
        let folder = DemoFolder::open(Some(&path)).unwrap();
        assert_eq!(folder.seed().unwrap(), Some(7));
        folder.close().unwrap();
        assert!(path.join("mine").exists());
    }
}
