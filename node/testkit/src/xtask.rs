//! A command of `cargo xtask` that builds, and runs nodes until it is told to stop.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::process::signal;

/// Where nothing was built before, RocksDB is compiled first.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The running command. If the test fails, it is told to stop all the same, and stops its nodes.
#[derive(Debug)]
pub struct Running {
    /// Where its node, or the first one, listens.
    pub address: SocketAddr,
    child: Child,
    lines: Receiver<String>,
    said: String,
    _folder: TempDir,
}

impl Running {
    /// Starts `cargo xtask` with `command`, on an empty folder and a free port.
    pub fn start(command: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("there is room");
        let free = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
        let address = free.expect("a port is free");
        let xtask = std::env::var_os("CARGO_BIN_EXE_xtask").expect("cargo says where it is");
        let mut child = Command::new(xtask)
            .args(command)
            .arg("--storage.path")
            .arg(folder.path().join("data"))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it was built");
        let lines = lines(&mut child);
        Self { address, child, lines, said: String::new(), _folder: folder }
    }

    /// Waits until it says `text`.
    pub fn await_text(&mut self, text: &str) {
        while !self.said.contains(text) {
            let line = self.lines.recv_timeout(TIMEOUT).ok();
            assert!(line.is_some(), "it has ended, or takes too long:\n{}", self.said);
            self.said.extend(line);
            self.said.push('\n');
        }
    }

    /// Tells it to stop, and waits until it has.
    pub fn stop(mut self) {
        assert!(self.terminate(), "it runs");
        let status = self.child.wait().expect("it is ours");
        assert!(status.success(), "{status}:\n{}", self.said);
    }

    fn terminate(&self) -> bool {
        signal(self.child.id(), "-TERM").is_ok()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if self.child.try_wait().is_ok_and(|ended| ended.is_none()) {
            self.terminate();
            self.child.wait().ok();
        }
    }
}

/// What it says, line by line, until it ends.
fn lines(child: &mut Child) -> Receiver<String> {
    let output = child.stdout.take().expect("it is piped");
    let (said, lines) = mpsc::sync_channel(1000);
    thread::spawn(move || {
        // To the end, whoever listens: a command that cannot say anything stands still.
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            said.try_send(line).ok();
        }
    });
    lines
}
