//! Nobody takes all query slots, memory or open files of a node, and it works with stores that have strict rules.
//!
//! Every store, proxy and credential service here is a mock on loopback.

#[path = "resources/aws.rs"]
mod aws;
#[path = "resources/memory.rs"]
mod memory;
#[path = "resources/polling.rs"]
mod polling;
#[path = "resources/slots.rs"]
mod slots;
#[path = "resources/stores.rs"]
mod stores;
#[path = "resources/tokens.rs"]
mod tokens;

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use prost::Message;
use proto::remote_write::{TimeSeries, WriteRequest};
use testkit::clock::now_ms;
use testkit::moto::VARIABLES;
use testkit::samples::{series, snappy};
use testkit::varve::Varve;

/// A node with an archive at `url`, and keys for it.
fn node_with_keys(folder: &Path, url: &str) -> Varve {
    Varve::new(folder).with_variable("VARVE_ARCHIVE_URL", url).with_variables(&VARIABLES)
}

/// Writes through a connection that `agent` keeps open.
fn write(agent: &ureq::Agent, node: &Varve, timeseries: Vec<TimeSeries>) {
    let request = WriteRequest { timeseries, metadata: vec![] }.encode_to_vec();
    let body = snappy(&request);
    let request = agent.post(format!("{}/api/v1/write", node.url()));
    let request =
        request.content_type("application/x-protobuf").header("Content-Encoding", "snappy");
    let sent = request.send(&body[..]).and_then(|mut answer| answer.body_mut().read_to_vec());
    assert!(sent.is_ok(), "{sent:?}\n{}", node.log());
}

/// The sum of all samples in `/metrics` whose lines begin with one of `names`.
fn metric(agent: &ureq::Agent, node: &Varve, names: &[&str]) -> f64 {
    let answer = agent.get(format!("{}/metrics", node.url())).call();
    let page = answer.and_then(|mut answer| answer.body_mut().read_to_string());
    assert!(page.is_ok(), "{page:?}\n{}", node.log());
    let lines = page.iter().flat_map(|page| page.lines());
    let lines = lines.filter(|line| names.iter().any(|name| line.starts_with(name)));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

/// The highest number of the databases' tables below `folder`. Each checkpoint writes a new one.
fn newest_table(folder: &Path) -> Option<u64> {
    let paths = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
    let number = |path: &Path| path.file_name()?.to_str()?.strip_suffix(".sst")?.parse().ok();
    paths.filter_map(|path| number(&path).or_else(|| newest_table(&path))).max()
}

#[test]
fn idle_connections_leave_files_for_storage() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path())
        .with_script(r#"ulimit -n 256 && exec "$0" "$@""#)
        .with_variable("VARVE_INGESTER_CHECKPOINT_INTERVAL_MS", "1000");
    node.start();
    let agent = ureq::agent();
    let checkpoints = || {
        write(&agent, &node, vec![series(&[("__name__", "m")], [now_ms()])]);
        newest_table(&node.data)
    };
    checkpoints();
    let address = node.address.parse().expect("it is an address");
    // Connecting fails once the backlog is full.
    let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(2)).ok();
    let idle: Vec<_> = (0..300).map_while(connect).collect();
    assert!(idle.len() > 100, "{} connections", idle.len());
    let before = checkpoints();
    node.await_that("checkpoints", || checkpoints() > before);
    let open = fs::read_dir(format!("/proc/{}/fd", node.pid())).expect("it runs").count();
    assert!(open < 200, "{open} files are open");
    assert!(node.log().contains("ulimit -n"), "{}", node.log());
}

#[test]
fn an_invalid_number_of_threads_is_an_error() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path()).with_variable("TOKIO_WORKER_THREADS", "0");
    let exit = node.start_in_vain(&[]);
    assert_eq!(exit.status.code(), Some(1), "{}", exit.log);
    assert!(exit.log.contains("TOKIO_WORKER_THREADS must be a number"), "{}", exit.log);
}

#[test]
fn any_number_of_connections_can_be_configured() {
    let folder = tempfile::tempdir().expect("there is room");
    let most = usize::MAX.to_string();
    let mut node = Varve::new(folder.path()).with_variable("VARVE_WEB_MAX_CONNECTIONS", &most);
    node.start();
    assert!(node.log().contains("fewer connections than --web.max-connections"), "{}", node.log());
}
