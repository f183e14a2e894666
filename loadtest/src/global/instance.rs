//! A running Varve or Prometheus in a temporary directory. Configurations are JSON, which is valid YAML.

use std::path::Path;

use anyhow::ensure;
use serde_json::Value;
use tempfile::TempDir;
use testkit::query::QueryClient;

use crate::counters::Counters;
use crate::server::{Product, ServerProcess};

#[derive(Debug)]
pub(super) struct Instance {
    pub(super) process: ServerProcess,
    pub(super) client: QueryClient,
    _directory: TempDir,
}

impl Instance {
    /// A cluster of one node.
    pub(super) fn varve(program: &Path, config: &Value, flags: &[&str]) -> anyhow::Result<Self> {
        Self::start(Product::Varve, program, config, flags)
    }

    pub(super) fn prometheus(config: &Value) -> anyhow::Result<Self> {
        // It rejects samples that are half a block older than its newest one.
        let flags =
            ["--storage.tsdb.min-block-duration=1y", "--storage.tsdb.max-block-duration=1y"];
        Self::start(Product::Prometheus, Path::new("prometheus"), config, &flags)
    }

    fn start(
        product: Product,
        program: &Path,
        config: &Value,
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("varve-global-").tempdir()?;
        let process = ServerProcess::new(product, program.into(), directory.path().into())?;
        let mut process = process.with_arguments(flags).with_configuration(format!("{config:#}"));
        process.start()?;
        Ok(Self { client: QueryClient::new(&process.url), process, _directory: directory })
    }

    pub(super) fn url(&self) -> &str {
        &self.process.url
    }

    pub(super) fn read_url(&self) -> String {
        format!("{}/api/v1/read", self.url())
    }

    /// Needs `--web.enable-lifecycle`.
    pub(super) fn reload(&self, config: &Value) -> anyhow::Result<()> {
        std::fs::write(self.process.configuration_path(), format!("{config:#}"))?;
        let (status, text) = self.client.post("/-/reload")?;
        ensure!(status == 200, "{config} is rejected: {status} {text}");
        Ok(())
    }

    pub(super) fn counters(&self) -> anyhow::Result<Counters> {
        Counters::read(std::slice::from_ref(&self.process.url))
    }
}
