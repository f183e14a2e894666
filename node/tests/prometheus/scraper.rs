//! A real Prometheus that scrapes an exporter, and sends to the node.

use std::fs;
use std::path::{Path, PathBuf};

use testkit::peer::PeerServer;
use testkit::ports::free_address;
use testkit::process::signal;
use testkit::query::QueryClient;

/// A `prometheus` that scrapes the exporter and itself every second.
#[derive(Debug)]
pub(crate) struct Prometheus {
    folder: PathBuf,
    exporter: String,
    varve: String,
    server: PeerServer,
}

impl Prometheus {
    pub(crate) fn start(folder: &Path, exporter: &str, varve: &str) -> Self {
        let address = free_address();
        fs::write(folder.join("prometheus.yml"), config(&address, exporter, varve, true))
            .expect("the folder is writable");
        let server = PeerServer::prometheus(folder, &address, &[]);
        Self {
            folder: folder.to_owned(),
            exporter: exporter.to_owned(),
            varve: varve.to_owned(),
            server,
        }
    }

    pub(crate) fn client(&self) -> QueryClient {
        self.server.client()
    }

    /// Takes its targets away; their series end with stale markers.
    pub(crate) fn drop_targets(&self) {
        self.configure(false);
        signal(self.server.process.id(), "-HUP").expect("it runs");
    }

    /// Stopped and started again, with its targets.
    pub(crate) fn restart(&mut self) {
        self.configure(true);
        self.server.stop();
        self.server.restart();
    }

    fn configure(&self, has_targets: bool) {
        let text = config(&self.server.address, &self.exporter, &self.varve, has_targets);
        fs::write(self.folder.join("prometheus.yml"), text).expect("the folder is writable");
    }
}

fn config(prometheus: &str, exporter: &str, varve: &str, has_targets: bool) -> String {
    // A job that is taken away whole leaves no stale markers; one that lost its targets does.
    let target = |address: &str| if has_targets { format!("'{address}'") } else { String::new() };
    let (exporter, prometheus) = (target(exporter), target(prometheus));
    // One shard keeps the order of the scrapes; the short deadline sends each scrape at once.
    format!(
        "global: {{scrape_interval: 1s, scrape_timeout: 1s}}
remote_write:
  - url: {varve}/api/v1/write
    queue_config: {{max_shards: 1, batch_send_deadline: 100ms, max_backoff: 500ms}}
scrape_configs:
  - job_name: node
    static_configs: [{{targets: [{exporter}]}}]
  - job_name: prometheus
    static_configs: [{{targets: [{prometheus}]}}]
"
    )
}
