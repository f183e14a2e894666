//! Other processes: their CPU time and memory, from `/proc`, and signals to them.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, ensure};

/// Ticks of `/proc/<pid>/stat` a second: Linux' `USER_HZ`, 100 on every architecture we run on.
const TICKS_PER_SECOND: f64 = 100.0;

/// CPU seconds (user and system) that `pid` has used since it started.
///
/// # Errors
/// There is no such process.
pub fn cpu_seconds(pid: u32) -> anyhow::Result<f64> {
    cpu_seconds_of(Path::new(&format!("/proc/{pid}/stat")))
}

fn cpu_seconds_of(path: &Path) -> anyhow::Result<f64> {
    let place = path.display();
    let stat = fs::read_to_string(path).with_context(|| format!("read {place}"))?;
    // The second field is the name in brackets and may hold spaces; utime and stime are the 14th and
    // 15th field, so the 12th and 13th after it.
    let (_, rest) = stat.rsplit_once(')').with_context(|| format!("{place}: {stat:?}"))?;
    let mut fields = rest.split_whitespace().skip(11);
    let mut next = || -> anyhow::Result<u64> {
        Ok(fields.next().with_context(|| format!("{place}: {stat:?}"))?.parse()?)
    };
    Ok((next()? + next()?) as f64 / TICKS_PER_SECOND)
}

/// The same of its threads with this name; 0 without any.
///
/// # Errors
/// There is no such process.
pub fn thread_cpu_seconds(pid: u32, name: &str) -> anyhow::Result<f64> {
    let path = format!("/proc/{pid}/task");
    let mut seconds = 0.0;
    for thread in fs::read_dir(&path).with_context(|| format!("read {path}"))? {
        let thread = thread?.path();
        let known = fs::read_to_string(thread.join("comm")).unwrap_or_default();
        if known.trim_end() == name {
            seconds += cpu_seconds_of(&thread.join("stat"))?;
        }
    }
    Ok(seconds)
}

/// The most memory `pid` ever had resident (`VmHWM`), in bytes.
///
/// # Errors
/// There is no such process.
pub fn peak_memory_bytes(pid: u32) -> anyhow::Result<u64> {
    status_bytes(pid, "VmHWM:")
}

/// The memory that `pid` has resident now (`VmRSS`), in bytes.
///
/// # Errors
/// There is no such process.
pub fn memory_bytes(pid: u32) -> anyhow::Result<u64> {
    status_bytes(pid, "VmRSS:")
}

fn status_bytes(pid: u32, field: &str) -> anyhow::Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB")).map(str::parse::<u64>);
    Ok(kib.with_context(|| format!("{path} has no {field}"))?? * 1024)
}

/// The number of sockets that `pid` has open.
pub fn sockets(pid: u32) -> anyhow::Result<usize> {
    let path = format!("/proc/{pid}/fd");
    let files = fs::read_dir(&path).with_context(|| format!("read {path}"))?;
    // A file may be closed meanwhile.
    let targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    Ok(targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count())
}

/// Sends `pid` a signal, such as `-TERM`.
///
/// # Errors
/// There is no such process.
pub fn signal(pid: u32, signal: &str) -> anyhow::Result<()> {
    let sent = Command::new("kill").arg(signal).arg(pid.to_string()).status()?;
    ensure!(sent.success(), "process {pid} exited unexpectedly");
    Ok(())
}

/// Sends SIGTERM.
pub fn terminate(child: &Child) {
    signal(child.id(), "-TERM").expect("it runs");
}

#[cfg(test)]
mod tests {
    #[test]
    fn this_process_has_used_memory_and_some_cpu() {
        let pid = std::process::id();
        assert!(super::peak_memory_bytes(pid).unwrap() > 100_000);
        assert!(super::cpu_seconds(pid).unwrap() >= 0.0);
    }
}
