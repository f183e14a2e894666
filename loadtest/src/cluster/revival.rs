//! How long a cluster needs after all of its nodes were killed at once.

use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::Stopwatch;
use testkit::query::QueryClient;
use testkit::wait::await_some;

use crate::blast::Blast;
use crate::nodes::Nodes;

/// Longest wait for a node to be ready and to answer.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(300);
/// A node that says nothing for so long is asked again.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Kills all nodes and starts them again. Returns how many seconds passed from then until each was ready and
/// had counted all series of these loads, which were sent.
pub(super) fn seconds(nodes: &mut Nodes, loads: &[Blast]) -> anyhow::Result<f64> {
    let ends_ms = loads.iter().map(|load| load.load.cadence.at(load.ticks.saturating_sub(1)));
    let end_ms = ends_ms.max().context("nothing was sent")?;
    let urls = nodes.urls();
    let clients = urls.iter().map(|url| QueryClient::with_timeout(url, TIMEOUT));
    let clients: Vec<QueryClient> = clients.collect();
    let expected = count(&clients[0], end_ms)?;
    ensure!(expected != "0", "the cluster has no series before it is killed");
    nodes.kill(&(0..nodes.len()).collect::<Vec<_>>())?;
    let watch = Stopwatch::start();
    nodes.start_those_that_are_down()?;
    for (node, client) in clients.iter().enumerate() {
        let answered = await_some(CONVERGENCE_TIMEOUT, || {
            let is_ready = client.get("/-/ready", &[]).is_ok_and(|(status, _)| status == 200);
            let answers = is_ready && count(client, end_ms).is_ok_and(|count| count == expected);
            anyhow::Ok(answers.then_some(()))
        })?;
        answered.with_context(|| {
            format!("node {node} does not count {expected} series within {CONVERGENCE_TIMEOUT:?} of its start")
        })?;
    }
    Ok(watch.seconds())
}

/// How many series of the loads a node has at a time, of those that every query shows.
fn count(client: &QueryClient, time_ms: i64) -> anyhow::Result<String> {
    let counted = client.vector("count(node_cpu_seconds_total)", time_ms)?;
    Ok(counted.into_iter().next().map_or_else(|| "0".to_owned(), |sample| sample.value.1))
}
