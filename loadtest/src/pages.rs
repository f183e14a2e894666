//! Targets to scrape: pages like those of a node_exporter, whose values change from one scrape to the next.
//!
//! Each target has a loopback address of its own, because whoever scrapes keeps a connection to each. All pages are
//! made before the first scrape, so that serving them costs next to nothing beside the server that is measured.

use std::fmt::Write as _;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;

/// Different pages that a target serves in turn. Behind the last one its counters begin anew.
const PAGES: u32 = 64;
/// The media type of Prometheus' text format.
pub(crate) const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What a host has, with the beginning of the names of its metrics, their help, and how many of it there are.
const SUBSYSTEMS: [(&str, &str, u32, &[&str]); 6] = [
    ("node_memory_", "Memory information field", 1, &MEMORY),
    ("node_netstat_", "Statistic", 1, &NETSTAT),
    ("node_disk_", "Disk statistic", 8, &DISK),
    ("node_filesystem_", "Filesystem statistic", 12, &FILESYSTEM),
    ("node_cpu_", "Time the CPUs spent in each mode, in", 128, &["seconds_total"]),
    ("node_network_", "Network device statistic", 40, &NETWORK),
];
const MEMORY: [&str; 20] = [
    "Active_anon_bytes",
    "Active_file_bytes",
    "AnonPages_bytes",
    "Buffers_bytes",
    "Cached_bytes",
    "CommitLimit_bytes",
    "Committed_AS_bytes",
    "Dirty_bytes",
    "Inactive_anon_bytes",
    "Inactive_file_bytes",
    "KernelStack_bytes",
    "Mapped_bytes",
    "MemAvailable_bytes",
    "MemFree_bytes",
    "MemTotal_bytes",
    "PageTables_bytes",
    "Shmem_bytes",
    "Slab_bytes",
    "SwapFree_bytes",
    "Writeback_bytes",
];
const NETSTAT: [&str; 14] = [
    "Icmp_InErrors",
    "Icmp_InMsgs",
    "Ip_Forwarding",
    "TcpExt_ListenDrops",
    "TcpExt_TCPTimeouts",
    "Tcp_ActiveOpens",
    "Tcp_CurrEstab",
    "Tcp_InErrs",
    "Tcp_InSegs",
    "Tcp_OutSegs",
    "Tcp_PassiveOpens",
    "Tcp_RetransSegs",
    "Udp_InDatagrams",
    "Udp_InErrors",
];
const DISK: [&str; 12] = [
    "discards_completed_total",
    "flush_requests_total",
    "io_now",
    "io_time_seconds_total",
    "read_bytes_total",
    "read_time_seconds_total",
    "reads_completed_total",
    "reads_merged_total",
    "write_time_seconds_total",
    "writes_completed_total",
    "writes_merged_total",
    "written_bytes_total",
];
const FILESYSTEM: [&str; 7] =
    ["avail_bytes", "device_error", "files", "files_free", "free_bytes", "readonly", "size_bytes"];
const NETWORK: [&str; 18] = [
    "carrier",
    "mtu_bytes",
    "receive_bytes_total",
    "receive_compressed_total",
    "receive_drop_total",
    "receive_errs_total",
    "receive_fifo_total",
    "receive_frame_total",
    "receive_multicast_total",
    "receive_packets_total",
    "speed_bytes",
    "transmit_bytes_total",
    "transmit_carrier_total",
    "transmit_colls_total",
    "transmit_drop_total",
    "transmit_errs_total",
    "transmit_packets_total",
    "up",
];

/// What is there to scrape.
#[derive(Debug, Clone, Copy)]
pub struct PagePlan {
    /// Number of targets.
    pub targets: u32,
    /// Samples of a page; about a thousand at most.
    pub samples: usize,
    /// Whether pages are compressed.
    pub is_gzipped: bool,
}

/// Targets that answer until this is dropped.
#[derive(Debug)]
pub struct PageServer {
    listener: PageListener,
    scrapes: Arc<AtomicU64>,
}

impl PageServer {
    /// Starts the targets.
    ///
    /// # Errors
    /// No port is free.
    pub fn start(plan: PagePlan) -> anyhow::Result<Self> {
        let pages = (0..PAGES).map(|number| served_page(plan, number));
        let pages = pages.collect::<io::Result<Vec<_>>>()?;
        let next: Vec<AtomicUsize> = (0..plan.targets).map(|_| AtomicUsize::new(0)).collect();
        let scrapes = Arc::new(AtomicU64::new(0));
        let addresses = target_addresses(Ipv4Addr::new(127, 1, 0, 1), plan.targets)?;
        let counted = Arc::clone(&scrapes);
        let listener = PageListener::start(addresses, move |target, _| {
            counted.fetch_add(1, Ordering::Relaxed);
            pages[next[target].fetch_add(1, Ordering::Relaxed) % pages.len()].clone()
        })?;
        Ok(Self { listener, scrapes })
    }

    /// Where each target is.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.listener.addresses
    }

    /// How many pages have been served.
    #[must_use]
    pub fn scrapes(&self) -> u64 {
        self.scrapes.load(Ordering::Relaxed)
    }
}

/// An address for each target, from `first` on, all with the same port.
pub(crate) fn target_addresses(first: Ipv4Addr, targets: u32) -> anyhow::Result<Vec<SocketAddr>> {
    let (first, port) = (u32::from(first), free_socket_address()?.port());
    Ok((first..first + targets).map(|it| SocketAddr::from((Ipv4Addr::from(it), port))).collect())
}

/// The answer to a scrape, with the page of this number.
fn served_page(plan: PagePlan, number: u32) -> io::Result<ServedPage> {
    let body = page(plan.samples, number);
    if plan.is_gzipped {
        return ServedPage::gzipped("200 OK", TEXT, &body);
    }
    Ok(ServedPage::new("200 OK", TEXT, &body))
}

/// The page of this number with so many samples.
pub(crate) fn page(samples: usize, number: u32) -> String {
    let families = SUBSYSTEMS.iter().flat_map(|(prefix, help, count, fields)| {
        fields
            .iter()
            .map(move |field| (format!("{prefix}{field}"), format!("{help} {field}."), *count))
    });
    let (mut text, mut written) = (String::new(), 0);
    for (name, help, count) in families {
        let count = count.min(u32::try_from(samples).unwrap_or(u32::MAX) - written);
        if count == 0 {
            break;
        }
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for i in 0..count {
            let value = number_text(value(written + i, number));
            let _ = writeln!(text, "{name}{} {value}", labels(&name, i));
        }
        written += count;
    }
    text
}

/// The labels of the series `i` of a metric.
fn labels(name: &str, i: u32) -> String {
    const MODES: [&str; 8] =
        ["idle", "iowait", "irq", "nice", "softirq", "steal", "system", "user"];
    let subsystem = name.split('_').nth(1).unwrap_or_default();
    match subsystem {
        "cpu" => format!("{{cpu=\"{}\",mode=\"{}\"}}", i / 8, MODES[i as usize % MODES.len()]),
        "disk" => format!("{{device=\"nvme{i}n1\"}}"),
        "filesystem" => format!(
            "{{device=\"/dev/mapper/vg0-volume{i}\",fstype=\"ext4\",mountpoint=\"/srv/volume{i}\"}}"
        ),
        "network" => format!("{{device=\"veth{:07x}\"}}", 0x2b_5c3d * (i + 1)),
        _ => String::new(),
    }
}

/// A quarter of all samples is always 0, and a quarter never changes.
fn value(series: u32, number: u32) -> f64 {
    let (series, number) = (f64::from(series), f64::from(number));
    match series % 4.0 {
        0.0 => 0.0,
        1.0 => 4096.0 * (series + 1.0) * 1_031.0,
        2.0 => series * 97_003.0 + number * (series + 15.0),
        _ => series * 31.25 + (number * 7.0) % 13.0 + 0.37,
    }
}

/// A number as Go's exporters write it: `1.234567e+06`.
fn number_text(value: f64) -> String {
    let text = format!("{value:e}");
    match text.split_once('e') {
        Some((digits, exponent)) if value >= 1e6 => format!("{digits}e+{exponent:0>2}"),
        _ => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;
    use testkit::query::QueryClient;

    #[test]
    fn a_page_is_like_that_of_a_node_exporter() {
        for samples in [100, 1_014] {
            let text = page(samples, 0);
            let series: HashSet<_> = text
                .lines()
                .filter(|line| !line.starts_with('#'))
                .filter_map(|line| line.rsplit_once(' '))
                .map(|(series, _)| series)
                .collect();
            assert_eq!(series.len(), samples);
            assert!((60..160).contains(&(text.len() / samples)), "{}", text.len());
            let next = page(samples, 1);
            let changed = text.lines().zip(next.lines()).filter(|(a, b)| a != b).count();
            assert!((samples / 3..samples * 2 / 3).contains(&changed), "{changed}");
        }
        assert!(page(1_014, 0).contains(" 4.282097664e+09\n"));
    }

    #[test]
    fn targets_answer_one_scrape_after_the_other() {
        let plan = PagePlan { targets: 3, samples: 50, is_gzipped: false };
        let server = PageServer::start(plan).unwrap();
        for address in server.addresses() {
            let client = QueryClient::new(&format!("http://{address}"));
            for number in 0..3 {
                let (status, body) = client.get("/metrics", &[]).unwrap();
                assert_eq!((status, body), (200, page(50, number)));
            }
        }
        assert_eq!(server.scrapes(), 9);
    }

    #[test]
    fn pages_may_be_compressed() {
        let plan = PagePlan { targets: 0, samples: 1_014, is_gzipped: true };
        let answer = served_page(plan, 5).unwrap().bytes;
        let head = answer.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
        let mut text = String::new();
        GzDecoder::new(&answer[head..]).read_to_string(&mut text).unwrap();
        assert_eq!(text, page(1_014, 5));
        assert!(answer.len() < text.len() / 4);
    }
}
