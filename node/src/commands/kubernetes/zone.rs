//! `varve kubernetes zone`: reads a Node's zone, which pods get as a label only from Kubernetes 1.35.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use chassis::atomic_file;
use clap::Args;
use config::parse_duration;
use serde_json::Value;

use super::{ConnectionFlags, Progress};
use crate::commands::output::report;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

#[derive(Debug, Args)]
pub(crate) struct NodeZone {
    /// Name of the Kubernetes node.
    #[arg(long, value_name = "NAME")]
    node: String,
    /// File to write; empty if the node has no zone. If the node cannot be read, an existing file is kept.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
    /// Maximum time to retry failed requests.
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl NodeZone {
    pub(super) fn run(&self) -> anyhow::Result<()> {
        let output = self.output.display();
        match self.read() {
            Ok(zone) => {
                atomic_file::write(&self.output, zone.as_bytes(), atomic_file::DEFAULT_MODE)
                    .with_context(|| format!("cannot write {output}"))?;
                report(&format!("node {} has {ZONE_LABEL}={zone:?}", self.node));
            }
            // Init containers run again after a reboot, which does not move the pod.
            Err(error) if self.output.is_file() => report(&format!("keeping {output}: {error:#}")),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn read(&self) -> anyhow::Result<String> {
        let connection = self.connection.connect()?;
        let path = ["api", "v1", "nodes", self.node.as_str()];
        let mut zone = String::new();
        connection.repeat(self.timeout, || {
            let node = connection.runtime.block_on(connection.api.get::<Value>(&path, &[]));
            let node = node.with_context(|| format!("cannot read node {}", self.node))?;
            zone = node["metadata"]["labels"][ZONE_LABEL].as_str().unwrap_or_default().to_owned();
            Ok(Progress::Done)
        })?;
        Ok(zone)
    }
}
