//! What the kernel and the allocator say about this process: what it may use, and what it does, under the
//! names every Prometheus client library uses, read at each scrape.

mod cgroup;

use std::fmt;
use std::fs;
use std::path::Path;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

use crate::allocator::allocated_bytes;

/// Clock ticks a second in `/proc`. The kernel's internal rate varies; what it shows to programs is
/// scaled to 100 on every architecture we build for.
const TICKS_PER_S: f64 = 100.0;

/// Address space that is mapped for each resident byte, with a margin. Each arena of the allocator keeps the ranges that it
/// has freed, and each thread reserves a stack: 2.4 was measured under load.
const MAPPED_PER_RESIDENT: u64 = 3;

/// Registers the `process_*` metrics and the allocator's `varve_memory_*`.
pub fn register(registry: &mut Registry) {
    registry.register_collector(Box::new(Process));
}

/// Bytes of this process that are in physical memory, `None` without a `/proc`.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    field_kib(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// The part of [`resident_bytes`] that the kernel cannot reclaim: all but the pages of the program's file.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    field_kib(&fs::read_to_string("/proc/self/status").ok()?, "RssAnon:")
}

/// Bytes of memory that this process may use: the least of its cgroup's limit, the machine's memory, and what fits into
/// its address space. `None` if none of them is known.
#[must_use]
pub fn usable_memory_bytes() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let cgroup = cgroup::memory_limit_bytes(Path::new("/sys/fs/cgroup"), &groups);
    let machine = fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.and_then(|text| field_kib(&text, "MemTotal:"));
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    cgroup.into_iter().chain(machine).chain(within_address_space(&limits)).min()
}

/// The resident memory that `ulimit -v` and `ulimit -d` allow, if either is set.
fn within_address_space(limits: &str) -> Option<u64> {
    let names = ["Max address space", "Max data size"];
    let mapped_bytes = names.into_iter().filter_map(|name| soft_limit(limits, name)).min()?;
    Some(mapped_bytes / MAPPED_PER_RESIDENT)
}

/// A soft limit in the text of `/proc/self/limits`; `None` if it is `unlimited`.
fn soft_limit(limits: &str, name: &str) -> Option<u64> {
    limits.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// The machine's name; empty without a `/proc`.
#[must_use]
pub fn hostname() -> String {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim_end().to_owned()
}

/// What the process was called with, each argument ended by a zero byte.
pub(crate) fn command_line() -> Vec<u8> {
    fs::read("/proc/self/cmdline").unwrap_or_default()
}

/// The name of each thread; empty without a `/proc`.
pub(crate) fn thread_names() -> Vec<String> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    // A thread may end between the two looks.
    let names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
    names.map(|name| name.trim_end().to_owned()).collect()
}

#[derive(Debug)]
struct Process;

/// One reading; `None` for what this system does not tell.
#[derive(Debug, Default, PartialEq)]
struct Reading {
    cpu_s: Option<f64>,
    start_s: Option<f64>,
    threads: Option<u64>,
    resident_bytes: Option<u64>,
    virtual_bytes: Option<u64>,
    open_fds: Option<u64>,
    max_fds: Option<u64>,
    allocated_bytes: Option<u64>,
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let now = Reading::take();
        let seconds = Unit::Seconds;
        let bytes = Unit::Bytes;
        counter(&mut encoder, "process_cpu", "User and system CPU time", &seconds, now.cpu_s)?;
        let help = "Start time since the Unix epoch";
        gauge(&mut encoder, "process_start_time", help, Some(&seconds), now.start_s)?;
        gauge(&mut encoder, "process_threads", "Threads", None, now.threads)?;
        let help = "Memory in physical RAM";
        gauge(&mut encoder, "process_resident_memory", help, Some(&bytes), now.resident_bytes)?;
        let help = "Virtual memory";
        gauge(&mut encoder, "process_virtual_memory", help, Some(&bytes), now.virtual_bytes)?;
        gauge(&mut encoder, "process_open_fds", "Open file descriptors", None, now.open_fds)?;
        let help = "Maximum number of open file descriptors";
        gauge(&mut encoder, "process_max_fds", help, None, now.max_fds)?;
        let help = "Memory allocated by the program";
        gauge(&mut encoder, "varve_memory_allocated", help, Some(&bytes), now.allocated_bytes)
    }
}

impl Reading {
    fn take() -> Self {
        let text = |path| fs::read_to_string(path).unwrap_or_default();
        let now = Self::parse(
            &text("/proc/self/stat"),
            &text("/proc/stat"),
            &text("/proc/self/status"),
            &text("/proc/self/limits"),
        );
        let open_fds = fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as u64);
        Self { open_fds, allocated_bytes: allocated_bytes(), ..now }
    }

    /// Fields as in proc(5); numbered from 3 after the command's name, which may hold spaces.
    fn parse(stat: &str, system: &str, status: &str, limits: &str) -> Self {
        let fields: Vec<&str> =
            stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
        let ticks = |n: usize| fields.get(n - 3).and_then(|field| field.parse::<f64>().ok());
        let boot_s = system
            .lines()
            .find_map(|line| line.strip_prefix("btime "))
            .and_then(|seconds| seconds.trim().parse::<f64>().ok());
        Self {
            cpu_s: ticks(14).zip(ticks(15)).map(|(user, system)| (user + system) / TICKS_PER_S),
            start_s: boot_s.zip(ticks(22)).map(|(boot_s, start)| boot_s + start / TICKS_PER_S),
            threads: fields.get(20 - 3).and_then(|field| field.parse().ok()),
            resident_bytes: field_kib(status, "VmRSS:"),
            virtual_bytes: field_kib(status, "VmSize:"),
            open_fds: None,
            max_fds: soft_limit(limits, "Max open files"),
            allocated_bytes: None,
        }
    }
}

/// `VmRSS:    1234 kB` in bytes.
fn field_kib(status: &str, name: &str) -> Option<u64> {
    let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

fn counter(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: &Unit,
    value: Option<f64>,
) -> Result<(), fmt::Error> {
    let Some(value) = value else { return Ok(()) };
    let metric = ConstCounter::new(value);
    metric.encode(encoder.encode_descriptor(name, help, Some(unit), metric.metric_type())?)
}

fn gauge<N>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: Option<N>,
) -> Result<(), fmt::Error>
where
    ConstGauge<N>: EncodeMetric,
{
    let Some(value) = value else { return Ok(()) };
    let metric = ConstGauge::new(value);
    metric.encode(encoder.encode_descriptor(name, help, unit, metric.metric_type())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_read_by_field() {
        let stat = "7 (a b) c) S 1 7 7 0 -1 4194560 1 0 0 0 150 50 0 0 20 0 9 0 1000 5 6 7";
        let reading = Reading::parse(
            stat,
            "cpu 1 2\nbtime 1700000000\n",
            "VmSize:\t 2048 kB\nVmRSS:\t 1024 kB\n",
            "Limit Soft Hard\nMax open files            1024                 4096      files\n",
        );
        let expected = Reading {
            cpu_s: Some(2.0),
            start_s: Some(1_700_000_010.0),
            threads: Some(9),
            resident_bytes: Some(1 << 20),
            virtual_bytes: Some(2 << 20),
            open_fds: None,
            max_fds: Some(1024),
            allocated_bytes: None,
        };
        assert_eq!(reading, expected);
        assert_eq!(Reading::parse("", "", "", ""), Reading::default());
    }

    #[test]
    fn a_process_may_use_more_than_it_does() {
        let (usable, used) = (usable_memory_bytes().unwrap(), resident_bytes().unwrap());
        assert!(used > 0 && used < usable, "{used} of {usable} bytes");
    }

    #[test]
    fn a_third_of_a_limited_address_space_is_usable() {
        let usable = |data: &str, all: &str| {
            within_address_space(&format!(
                "Max data size  {data}  unlimited  bytes\nMax address space  {all}  unlimited  bytes\n"
            ))
        };
        assert_eq!(usable("unlimited", "unlimited"), None);
        assert_eq!(usable("unlimited", "3000"), Some(1_000));
        assert_eq!(usable("900", "3000"), Some(300));
    }

    #[test]
    fn names_are_those_every_dashboard_knows() {
        let mut registry = Registry::default();
        register(&mut registry);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        for name in [
            "process_cpu_seconds_total ",
            "process_start_time_seconds ",
            "process_resident_memory_bytes ",
            "process_open_fds ",
            "process_max_fds ",
            "varve_memory_allocated_bytes ",
        ] {
            assert!(text.lines().any(|line| line.starts_with(name)), "{name} in {text}");
        }
    }
}
