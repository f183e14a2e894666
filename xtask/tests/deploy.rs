//! The files in `deploy`, checked with the programs that read them. Tests that also need Varve are in `node/tests`.

#![cfg(test)]

#[path = "deploy/chart.rs"]
mod chart;
#[path = "deploy/compose.rs"]
mod compose;
#[path = "deploy/control_plane.rs"]
mod control_plane;
#[path = "deploy/debian.rs"]
mod debian;
#[path = "deploy/kubernetes.rs"]
mod kubernetes;

use std::fs::{self, File};
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Mutex;

use serde_json::Value;

const CHART: &str = "../deploy/helm/varve";

/// A server that ends with its test, and prints the end of its log if that fails.
struct Server {
    child: Child,
    log: PathBuf,
}

impl Server {
    fn start(command: &mut Command, log: &Path) -> Self {
        let file = File::create(log).unwrap();
        let child = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        Self { child, log: log.to_owned() }
    }
}

impl Drop for Server {
    #[expect(clippy::print_stderr, reason = "explains a failed test")]
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).unwrap();
        if std::thread::panicking() {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            eprintln!(
                "{}:\n{}",
                self.log.display(),
                lines[lines.len().saturating_sub(10)..].join("\n")
            );
        }
    }
}

/// A free port below the ephemeral range, because servers bind it seconds later. As in `loadtest::server::free_address`, the
/// UDP port of the same number reserves it against other tests.
fn free_port() -> u16 {
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let reserve = |port| {
        let reservation = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok()?;
        RESERVED.lock().unwrap().push(reservation);
        Some(port)
    };
    (20_000..32_000).find_map(reserve).unwrap()
}

/// The path of a program that `cargo xtask test` installs.
fn installed(variable: &str) -> PathBuf {
    std::env::var_os(variable)
        .unwrap_or_else(|| panic!("{variable} is not set; use `cargo xtask test`"))
        .into()
}

/// The standard output of a command that must succeed.
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        output.status.success(),
        "{command:?}: {text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    text
}

/// Runs a Helm command on the chart, for the release `varve` in the namespace `monitoring`.
fn helm(arguments: &[&str], values: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, values).unwrap();
    let mut helm = Command::new(installed("VARVE_HELM"));
    output(
        helm.args(arguments)
            .args(["varve", CHART, "--namespace=monitoring", "--values"])
            .arg(file.path()),
    )
}

fn yaml(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
