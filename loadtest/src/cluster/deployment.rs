//! A running cluster of any product, as the benchmark sees it: URLs and processes.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::pause;
use testkit::process;
use testkit::query::QueryClient;
use testkit::wait::await_some;

use super::free_addresses;
use super::victoria_metrics::VictoriaMetricsCluster;
use crate::nodes::{Nodes, trust};
use crate::overview::{Overview, REPLICAS};
use crate::server::{Product, ServerProcess};
use crate::splits::{self, PlacementWatch};

/// Longest wait for every node of a new cluster to be ready.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// Between two overviews of a cluster that is splitting. Each calls all nodes.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// The size of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Topology {
    pub(crate) nodes: usize,
    /// None for the default.
    pub(crate) partitions: Option<u32>,
}

/// How the nodes of a Varve cluster are connected, and when they split partitions.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Interconnect {
    pub(crate) is_tls: bool,
    /// Whether the nodes are assigned in turn to as many zones as a partition has replicas.
    pub(crate) has_zones: bool,
    /// Partitions with so many series are split within seconds. None for the defaults.
    pub(crate) split_series_min: Option<u64>,
}

/// Its processes are killed when it is dropped.
#[derive(Debug)]
pub(crate) enum Deployment {
    /// One process; Varve has no cluster flag, as users run a single node.
    Single(ServerProcess),
    Varve(Nodes),
    VictoriaMetrics(VictoriaMetricsCluster),
}

impl Deployment {
    /// Starts it below `folder`, with further `flags` for Varve, and waits until it is ready. For the peer, `program` is the
    /// folder with its programs.
    pub(crate) fn start(
        product: Product,
        program: &Path,
        topology: Topology,
        interconnect: Interconnect,
        folder: &Path,
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        if product.is_peer() {
            let cluster = VictoriaMetricsCluster::start(program, folder, topology.nodes)?;
            return Ok(Self::VictoriaMetrics(cluster));
        }
        let partitions = topology.partitions.map(|count| format!("--ingester.partitions={count}"));
        let mut flags: Vec<&str> = flags.iter().copied().chain(partitions.as_deref()).collect();
        if topology.nodes == 1 {
            let node = ServerProcess::new(product, program.to_owned(), folder.to_owned())?;
            let mut node = node.with_arguments(&flags);
            node.start()?;
            return Ok(Self::Single(node));
        }
        let Interconnect { is_tls, has_zones, split_series_min } = interconnect;
        let (trust, addresses) = (trust(program, folder, is_tls)?, free_addresses(topology.nodes)?);
        flags.push(&trust);
        let mut nodes = Nodes::prepare(program, folder, &addresses, &addresses, &flags, None)?;
        if let Some(series_min) = split_series_min {
            nodes.set_variables(&splits::variables(series_min));
        }
        if has_zones {
            for node in 0..topology.nodes {
                let zone = format!("zone-{}", node % REPLICAS);
                nodes.at(node).set_variable("VARVE_CLUSTER_ZONE", zone);
            }
        }
        nodes.start_those_that_are_down()?;
        let is_ready = |url: &String| {
            QueryClient::new(url).get("/-/ready", &[]).is_ok_and(|(status, _)| status == 200)
        };
        let ready = await_some(START_TIMEOUT, || {
            anyhow::Ok(nodes.urls().iter().all(is_ready).then_some(()))
        })?;
        ready.with_context(|| format!("a node is not ready after {START_TIMEOUT:?}"))?;
        Ok(Self::Varve(nodes))
    }

    /// Waits until as many nodes as possible have replicas and lead partitions. Returns whether that happened in time; none
    /// if nothing can move.
    pub(crate) fn await_balance(&self, timeout: Duration) -> anyhow::Result<Option<bool>> {
        let Self::Varve(nodes) = self else { return Ok(None) };
        let client = QueryClient::new(&nodes.urls()[0]);
        let is_balanced = |now: Overview| {
            let replicas = || now.nodes.iter().map(|node| node.replicas);
            // Nodes are balanced by load, so their numbers of replicas may differ.
            let is_spread = replicas().min() > Some(0) || replicas().max() <= Some(1);
            now.nodes.len() == nodes.len() && now.is_balanced() && is_spread
        };
        let balanced = await_some(timeout, || {
            anyhow::Ok(Overview::ask(&client).is_ok_and(is_balanced).then_some(()))
        })?;
        Ok(Some(balanced.is_some()))
    }

    /// Like [`Self::await_balance`], but a cluster that splits by load has to have stopped splitting and moving partitions.
    pub(crate) fn await_settled(&self, timeout: Duration) -> anyhow::Result<Option<bool>> {
        let Self::Varve(nodes) = self else { return Ok(None) };
        let client = QueryClient::new(&nodes.urls()[0]);
        if !Overview::ask(&client)?.scales {
            return self.await_balance(timeout);
        }
        let mut watch = PlacementWatch::start();
        let settled = await_some(timeout, || {
            pause(LOOK_PAUSE);
            let now = Overview::ask(&client);
            anyhow::Ok(now.is_ok_and(|now| watch.is_settled(&now, nodes.len())).then_some(()))
        })?;
        Ok(Some(settled.is_some()))
    }

    /// Fails if the cluster splits by load, and a node has no partition with a key range.
    pub(crate) fn check_key_ranges(&self) -> anyhow::Result<()> {
        let Self::Varve(nodes) = self else { return Ok(()) };
        let now = Overview::ask(&QueryClient::new(&nodes.urls()[0]))?;
        let has_range = |node| now.partitions.iter().any(|it| it.keys.is_some() && it.is_on(node));
        let lacking = now.nodes.iter().filter(|it| !has_range(it.node)).count();
        ensure!(!now.scales || lacking == 0, "{lacking} nodes have no partition with a key range");
        Ok(())
    }

    /// The base URL for remote write of each node.
    pub(crate) fn write_urls(&self) -> Vec<String> {
        match self {
            Self::Single(node) => vec![node.url.clone()],
            Self::Varve(nodes) => nodes.urls(),
            Self::VictoriaMetrics(cluster) => cluster.write_urls(),
        }
    }

    /// The base URL of each process that stores samples.
    pub(crate) fn storage_urls(&self) -> Vec<String> {
        match self {
            Self::Single(_) | Self::Varve(_) => self.write_urls(),
            Self::VictoriaMetrics(cluster) => cluster.storage_urls(),
        }
    }

    /// A client of each process that answers queries.
    pub(crate) fn query_clients(&self) -> Vec<QueryClient> {
        let urls = match self {
            Self::Single(_) | Self::Varve(_) => self.write_urls(),
            Self::VictoriaMetrics(cluster) => vec![cluster.query_url()],
        };
        urls.iter().map(|url| QueryClient::new(url)).collect()
    }

    /// Its process ids, in the form that `perf record -p` takes.
    pub(crate) fn pid_list(&self) -> anyhow::Result<String> {
        Ok(self.process_ids()?.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    }

    pub(crate) fn process_ids(&self) -> anyhow::Result<Vec<u32>> {
        match self {
            Self::Single(node) => Ok(vec![node.pid()?]),
            Self::Varve(nodes) => Ok(nodes.process_ids()),
            Self::VictoriaMetrics(cluster) => cluster.process_ids(),
        }
    }

    /// The CPU time of all processes since their start.
    pub(crate) fn cpu_seconds(&self) -> anyhow::Result<f64> {
        Ok(self.process_cpu_seconds()?.iter().sum())
    }

    /// That of each process, in the order of the nodes. The peer has two such sequences, and then `vmselect`.
    pub(crate) fn process_cpu_seconds(&self) -> anyhow::Result<Vec<f64>> {
        self.process_ids()?.into_iter().map(process::cpu_seconds).collect()
    }

    /// The number of partitions that it reports; the peer has none.
    pub(crate) fn partitions(&self) -> anyhow::Result<Option<usize>> {
        match self {
            Self::Single(_) | Self::Varve(_) => {
                Ok(Some(Overview::ask(&self.query_clients()[0])?.partitions.len()))
            }
            Self::VictoriaMetrics(_) => Ok(None),
        }
    }
}
