//! Starting and ending Debian's programs.

#![expect(clippy::panic, reason = "called by tests only; a missing package fails the test")]

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use loadtest::query::QueryClient;

use crate::varve::await_for;

/// The longest wait for a program to answer or to end.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const INSTALL: &str = "apt-get install -y prometheus prometheus-node-exporter";

/// Starts a Prometheus with the `prometheus.yml` in `folder`, and its data below it; waits until it is
/// ready.
pub(crate) fn start_prometheus(folder: &Path, address: &str) -> Child {
    start_prometheus_with(folder, address, &[])
}

/// The same with further flags.
pub(crate) fn start_prometheus_with(folder: &Path, address: &str, flags: &[&str]) -> Child {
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
pub(crate) fn await_ok(client: &QueryClient, path: &str) {
    let answered = await_for(path, TIMEOUT, || {
        client.get(path, &[]).is_ok_and(|(status, _)| status == 200).then_some(())
    });
    answered.expect("the program answers");
}

/// Kills a program.
pub(crate) fn end(child: &mut Child) {
    child.kill().expect("the child is ours");
    child.wait().expect("the child is ours");
}
