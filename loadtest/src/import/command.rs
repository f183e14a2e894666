//! Runs a command to its end, and measures it.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::NamedTempFile;
use testkit::clock::{Stopwatch, pause};
use testkit::process;

use super::source::History;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_mins(30);

/// What a command has used, and the node that it has called.
#[derive(Debug, Default)]
pub(super) struct Cost {
    pub(super) seconds: f64,
    cpu_seconds: f64,
    peak_bytes: u64,
    pub(super) node_cpu_seconds: f64,
    pub(super) node_peak_bytes: u64,
}

pub(super) fn measure(command: &mut Command) -> anyhow::Result<Cost> {
    let (log, mut cost, watch) = (NamedTempFile::new()?, Cost::default(), Stopwatch::start());
    command
        .stdin(Stdio::null())
        .stdout(log.as_file().try_clone()?)
        .stderr(log.as_file().try_clone()?);
    let mut child = command.spawn().with_context(|| format!("start {command:?}"))?;
    let status = loop {
        cost.cpu_seconds = process::cpu_seconds(child.id()).unwrap_or(0.0).max(cost.cpu_seconds);
        cost.peak_bytes = process::peak_memory_bytes(child.id()).unwrap_or(cost.peak_bytes);
        match child.try_wait()? {
            Some(status) => break status,
            None if watch.elapsed() > TIMEOUT => child.kill()?,
            None => pause(POLL_INTERVAL),
        }
    };
    cost.seconds = watch.seconds();
    let output = fs::read(log.path())?;
    let tail = String::from_utf8_lossy(&output[output.len().saturating_sub(2_000)..]);
    ensure!(status.success(), "{command:?} ended with {status}:\n{tail}");
    Ok(cost)
}

impl Cost {
    pub(super) fn describe(&self, history: &History) -> String {
        let Self { seconds, cpu_seconds, node_cpu_seconds, .. } = self;
        format!(
            "{} in {seconds:.1} s; command + node: {cpu_seconds:.1} + {node_cpu_seconds:.1} s of CPU, {}",
            self.rate(history),
            self.memory()
        )
    }

    pub(super) fn against(&self, peer: &Self, history: &History) -> String {
        format!("{:.1} × its {}", peer.seconds / self.seconds, peer.rate(history))
    }

    pub(super) fn memory(&self) -> String {
        format!("{} + {} MB", self.peak_bytes / 1_000_000, self.node_peak_bytes / 1_000_000)
    }

    fn rate(&self, history: &History) -> String {
        format!("{:.2} M samples/s", history.samples() as f64 / 1e6 / self.seconds)
    }
}
