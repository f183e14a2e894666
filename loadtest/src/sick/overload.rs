//! A healthy cluster without enough CPU: no node may count as sick, and work must stay where it is.

use std::fs;
use std::num::NonZero;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use anyhow::ensure;
use testkit::clock::{Stopwatch, pause};
use testkit::query::QueryClient;
use testkit::webhooks::WebhookSink;

use super::cluster::{Cluster, Layout};
use super::traffic::{LARGE, SMALL, Switches};
use super::{fault, trial};
use crate::overview::{Overview, Partition};

/// The number of threads that compete with the nodes for each core.
const BUSY_THREADS_PER_CORE: usize = 8;
/// The number of clients that send large requests to each node.
const LARGE_CLIENTS: usize = 2;
/// The time between two observations.
const INTERVAL: Duration = Duration::from_secs(3);
/// The time after a restart or a split in which work may move to its place.
const SETTLING: Duration = Duration::from_secs(60);

/// The place of all work.
#[derive(Debug, PartialEq)]
struct Work {
    /// By partition.
    leaders: Vec<Option<u64>>,
    /// The number of rules, by node.
    rules: Vec<f64>,
}

/// Returns the figures of a trial that has passed.
pub(super) fn run(varve: &Path, folder: &Path, minutes: u16) -> anyhow::Result<String> {
    fault::prepare_network()?;
    let webhook = WebhookSink::start()?;
    trial::configure(folder, &webhook.url)?;
    let mut cluster = Cluster::start(varve, folder, Layout::Three, 0)?;
    let urls: Vec<String> = cluster.members.iter().map(|member| member.url.clone()).collect();
    trial::silence(&urls[0])?;
    let switches = &Switches::default();
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let moves = thread::scope(|scope| {
        for url in &urls {
            for requests in [LARGE; LARGE_CLIENTS].into_iter().chain([SMALL]) {
                scope.spawn(move || requests.send(url, switches));
            }
        }
        for _ in 0..BUSY_THREADS_PER_CORE * cores {
            scope.spawn(|| {
                while !switches.is_over.load(Ordering::Relaxed) {
                    std::hint::black_box((0..100_000_u64).map(std::hint::black_box).max());
                }
            });
        }
        let moves = operate(varve, &mut cluster, Duration::from_mins(minutes.into()));
        switches.is_over.store(true, Ordering::Relaxed);
        moves
    });
    let notifications = webhook.received();
    fs::write(folder.join("notifications"), format!("{notifications:#?}"))?;
    let moves = moves?;
    for notification in &notifications {
        let name = notification.body["groupLabels"]["alertname"].as_str().unwrap_or_default();
        ensure!(!name.starts_with("Varve") && name != "Silenced", "{name} was sent");
        ensure!(notification.alerts("resolved").next().is_none(), "{name} was resolved");
    }
    Ok(format!("work moved {moves} times, {} notifications", notifications.len()))
}

/// Restarts all nodes after a third of `length`, and splits a partition after two. Returns how often work has moved besides.
fn operate(varve: &Path, cluster: &mut Cluster, length: Duration) -> anyhow::Result<usize> {
    let url = cluster.members[0].url.clone();
    let await_whole = || Overview::await_that(&url, |it| it.is_whole().then_some(()));
    let mut moves = observe(cluster, length / 3)?;
    for member in &mut cluster.members {
        member.restart()?;
        await_whole()?;
    }
    moves += observe(cluster, length / 3)?;
    let split = Command::new(varve).args(["cluster", "split", "1", "--url", &url]).output()?;
    ensure!(split.status.success(), "the split fails: {}", String::from_utf8_lossy(&split.stderr));
    await_whole()?;
    Ok(moves + observe(cluster, length / 3)?)
}

/// Returns how often work has moved after [`SETTLING`], and fails if it has moved back.
fn observe(cluster: &Cluster, length: Duration) -> anyhow::Result<usize> {
    let began = Stopwatch::start();
    let client = QueryClient::new(&cluster.members[0].url);
    let mut places: Vec<Work> = Vec::new();
    pause(SETTLING);
    while began.elapsed() < length {
        let overview = Overview::ask(&client)?;
        let work = Work {
            leaders: overview.partitions.iter().map(Partition::leader).collect(),
            rules: cluster.members.iter().map(|it| it.metric("varve_rule_group_rules")).collect(),
        };
        // A node whose report is late leads nothing in this overview.
        let is_known = !work.leaders.contains(&None);
        if is_known && places.last() != Some(&work) {
            ensure!(!places.contains(&work), "work has moved back to {work:?} after {places:?}");
            places.push(work);
        }
        pause(INTERVAL);
    }
    ensure!(!places.is_empty(), "no overview had all leaders");
    Ok(places.len() - 1)
}
