//! Starting and ending Debian's programs.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::ports::free_address;
use crate::query::QueryClient;
use crate::wait::await_for;

/// The longest wait for a program to answer or to end.
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const INSTALL: &str = "apt-get install -y prometheus prometheus-node-exporter";

/// Starts a Prometheus with the `prometheus.yml` in `folder`, and its data below it; waits until it is
/// ready.
pub fn start_prometheus(folder: &Path, address: &str) -> Child {
    start_prometheus_with(folder, address, &[])
}

/// The same with further flags.
pub fn start_prometheus_with(folder: &Path, address: &str, flags: &[&str]) -> Child {
    let log = File::options().append(true).create(true).open(folder.join("prometheus.log"));
    let log = log.expect("the folder is writable");
    let child = Command::new("/usr/bin/prometheus")
        .arg(format!("--config.file={}", folder.join("prometheus.yml").display()))
        .arg(format!("--storage.tsdb.path={}", folder.join("prometheus").display()))
        .arg(format!("--web.listen-address={address}"))
        .args(flags)
        .stdin(Stdio::null())
        .stdout(log.try_clone().expect("a file can be shared"))
        .stderr(log)
        .spawn()
        .unwrap_or_else(|error| panic!("{error}; install the package: {INSTALL}"));
    await_ok(&QueryClient::new(&format!("http://{address}")), "/-/ready");
    child
}

/// Waits until a GET of `path` succeeds.
pub fn await_ok(client: &QueryClient, path: &str) {
    let answered = await_for(path, TIMEOUT, || {
        client.get(path, &[]).is_ok_and(|(status, _)| status == 200).then_some(())
    });
    answered.expect("the program answers");
}

/// Kills a program.
pub fn end(child: &mut Child) {
    child.kill().expect("the child is ours");
    child.wait().expect("the child is ours");
}

/// A `prometheus-node-exporter`.
#[derive(Debug)]
pub struct Exporter {
    /// Where it is scraped.
    pub address: String,
    child: Child,
}

impl Exporter {
    pub fn start() -> Self {
        let address = free_address();
        let child = Self::spawn(&address);
        Self { address, child }
    }

    /// Killed and started again: its counters of its own start at zero.
    pub fn restart(&mut self) {
        end(&mut self.child);
        self.child = Self::spawn(&self.address);
    }

    fn spawn(address: &str) -> Child {
        let child = Command::new("/usr/bin/prometheus-node-exporter")
            .arg(format!("--web.listen-address={address}"))
            // What these collectors show differs between machines, or takes longer than a scrape.
            .args(["--no-collector.systemd", "--no-collector.textfile"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("{error}; install the package: {INSTALL}"));
        let client = QueryClient::new(&format!("http://{address}"));
        await_ok(&client, "/metrics");
        child
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        end(&mut self.child);
    }
}
