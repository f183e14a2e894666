//! How the costs of a cluster with default settings and tenants grow with its nodes, idle and under a steady load.
//!
//! One cluster runs at a time. All products take their turn at one size before the next size begins, so that the figures of
//! a row are measured close together. A failure leaves a gap in the table, and fails the command at the end.
//!
//! One machine cannot hold the series at which a cluster splits by default. So the minimum is lowered, and a cluster is
//! measured once it has the 1.5 to 3 partitions per node of a loaded one. Most nodes of a large empty cluster have no replica.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, ValueEnum, value_parser};
use testkit::clock::{Stopwatch, pause};

use super::deployment::{Deployment, Interconnect, Topology};
use super::figures::{
    self, ClusterFigures, HIGH_RATE, IN_PHASE, IdleFigures, LOW_RATE, LOWEST_RATE,
    default_topology, load_name,
};
use super::steady_load::{Inflow, SteadyLoad, quiet_query_ms};
use super::{targets, victoria_metrics};
use crate::overview::REPLICAS;
use crate::report::Report;
use crate::server::Product;

/// The largest cluster that two cores sustain at the low rate. The peer runs only up to this size.
const LOW_RATE_NODES_MAX: usize = 12;
const LOWEST_RATE_NODES_MAX: usize = 24;
/// Below what a partition has in any row, so that its share of the load decides about a split.
const SPLIT_SERIES_MIN: u64 = 500;
/// Smaller clusters may have enough partitions from the start.
const SPLIT_NODES_MIN: usize = 6;
/// After so long, each partition has had the checkpoint that a write causes.
const CHECKPOINTED: Duration = Duration::from_secs(65);

/// Which clusters to run, and for how long.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct ScalingArgs {
    /// An earlier varve binary, which gets a column of its own.
    #[arg(long, value_name = "PROGRAM", value_parser = crate::shipped::program)]
    before: Option<PathBuf>,
    /// A folder with vminsert, vmselect and vmstorage, whose cluster gets a column of its own.
    #[arg(long, value_name = "DIR", value_parser = victoria_metrics::programs)]
    victoria_metrics_cluster: Option<PathBuf>,
    /// Only these columns.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Product>,
    /// Numbers of nodes: 1, or at least 3.
    #[arg(long, value_delimiter = ',', default_value = "1,3,6,12,24,48")]
    nodes: Vec<usize>,
    /// Rows to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "idle,query,lowest-rate,low-rate,in-phase,high-rate,partitions,idle-partitions"
    )]
    rows: Vec<Rows>,
    /// Longest wait, in seconds, for splits and moves to stop. After that, the cluster is measured while they continue.
    #[arg(long, default_value_t = 300)]
    balance_s: u64,
    /// Keep the default minimum and wait of automatic splits. These loads then cause none, and idle clusters are empty.
    #[arg(long)]
    default_splits: bool,
    /// Least number of seconds for which a cluster is left alone before its idle CPU is measured.
    #[arg(long, default_value_t = 10)]
    settle_s: u64,
    /// Seconds for which idle CPU is measured. The kernel counts each process' CPU time in steps of 10 ms.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..))]
    idle_s: u64,
    /// Seconds of load between the creation of the series and the measurement.
    #[arg(long, default_value_t = 10)]
    warm_up_s: u64,
    /// Seconds for which a load is measured. The default includes a checkpoint of each partition.
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    load_s: u64,
    /// Series that are sent to each node, rounded up to a multiple of 10,000.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=200_000))]
    series_per_node: u32,
    /// Send each request to a random gateway, as a load balancer does, instead of the sender's own.
    #[arg(long)]
    random_gateways: bool,
    /// Spread the nodes of Varve's clusters over three zones, and show the bytes per sample that are sent between zones.
    #[arg(long)]
    zones: bool,
    /// Decides the senders' targets, the times of their requests, and random gateways.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How often everything is measured. The table has the median.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=9))]
    rounds: u32,
}

/// A group of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Rows {
    /// Default settings, without load. Includes the query, whose series split the cluster, except with --default-splits.
    Idle,
    /// Default settings, a query of one series after one write request to each node.
    Query,
    /// Default settings, 4,000 samples per second to each of 3, or 13 to 24 nodes.
    LowestRate,
    /// Default settings, 10,000 samples per second to each of 3 to 12 nodes.
    LowRate,
    /// That rate for 12 nodes, which all get their requests at the same instants.
    InPhase,
    /// Default settings, 50,000 samples per second to each of up to three nodes.
    HighRate,
    /// That rate for one node with 4 and 256 partitions, and for three nodes with 16.
    Partitions,
    /// Three idle nodes that lead 1 and 50 partitions each.
    IdlePartitions,
}

/// A cluster that is started once for all of its rows.
#[derive(Debug, PartialEq, Eq)]
struct Scenario {
    topology: Topology,
    has_idle_row: bool,
    has_query_row: bool,
    inflows: Vec<Inflow>,
}

/// The latency of a query of one series in milliseconds, and the number of partitions.
type QueryFigures = (f64, Option<usize>);

/// A run in progress.
struct Run<'a> {
    args: &'a ScalingArgs,
    interconnect: Interconnect,
    report: Report,
    failures: Vec<String>,
}

impl ScalingArgs {
    /// Measures, and prints the table.
    pub(super) fn run(
        &self,
        varve: &Path,
        is_tls: bool,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let is_valid = |nodes: &usize| *nodes == 1 || *nodes >= REPLICAS;
        ensure!(self.nodes.iter().all(is_valid), "--nodes must be 1, or at least {REPLICAS}");
        // With random gateways, each shard has a connection to each node.
        rlimit::increase_nofile_limit(u64::MAX)?;
        let mut rows = self.rows.clone();
        if rows.contains(&Rows::Idle) && !self.default_splits {
            rows.push(Rows::Query);
        }
        let scenarios = scenarios(&self.nodes, &rows);
        let split_series_min = (!self.default_splits).then_some(SPLIT_SERIES_MIN);
        let interconnect = Interconnect { is_tls, has_zones: self.zones, split_series_min };
        let mut run =
            Run { args: self, interconnect, report: Report::default(), failures: Vec::new() };
        let mut all = Vec::new();
        for round in 1..=self.rounds {
            for scenario in &scenarios {
                for (product, program) in self.products(varve, scenario.topology) {
                    let figures = run.measure(product, program, scenario, round);
                    all.extend(run.record(&format!("{product}, {}", scenario.topology), figures)?);
                }
            }
        }
        ensure!(all.len() + run.failures.len() > 0, "--nodes, --rows and --only select nothing");
        run.report.tell("done")?;
        figures::table(&all).print(out)?;
        writeln!(out)?;
        targets::report(&all).print(out)?;
        ensure!(run.failures.is_empty(), "some figures are missing:\n{}", run.failures.join("\n"));
        Ok(())
    }

    fn products<'a>(&'a self, varve: &'a Path, topology: Topology) -> Vec<(Product, &'a Path)> {
        let peer = self.victoria_metrics_cluster.as_deref();
        let has_peer = topology.partitions.is_none() && topology.nodes <= LOW_RATE_NODES_MAX;
        let all = [
            (Product::VictoriaMetrics, peer.filter(|_| has_peer)),
            (Product::Before, self.before.as_deref()),
            (Product::Varve, Some(varve)),
        ];
        all.into_iter()
            .filter(|(product, _)| self.only.is_empty() || self.only.contains(product))
            .filter_map(|(product, program)| Some((product, program?)))
            .collect()
    }
}

fn scenarios(sizes: &[usize], rows: &[Rows]) -> Vec<Scenario> {
    let mut scenarios = Vec::new();
    for &nodes in sizes {
        let is_low = (REPLICAS..=LOW_RATE_NODES_MAX).contains(&nodes);
        let is_lowest =
            nodes == REPLICAS || (LOW_RATE_NODES_MAX + 1..=LOWEST_RATE_NODES_MAX).contains(&nodes);
        // Loads that are compared between sizes come first, so that they find an empty cluster at every size.
        let mut inflows: Vec<Inflow> = [
            (Rows::LowRate, is_low, LOW_RATE),
            (Rows::LowestRate, is_lowest, LOWEST_RATE),
            (Rows::InPhase, nodes == LOW_RATE_NODES_MAX, IN_PHASE),
            (Rows::HighRate, nodes <= REPLICAS, HIGH_RATE),
        ]
        .into_iter()
        .filter_map(|(row, fits, inflow)| (fits && rows.contains(&row)).then_some(inflow))
        .collect();
        let second = if inflows.starts_with(&[LOW_RATE, LOWEST_RATE]) {
            inflows.split_off(1)
        } else {
            Vec::new()
        };
        let topology = default_topology(nodes);
        let (has_idle_row, has_query_row) =
            (rows.contains(&Rows::Idle), rows.contains(&Rows::Query));
        // The series of the query would decide how the cluster is split.
        let first = if has_query_row { Vec::new() } else { std::mem::take(&mut inflows) };
        scenarios.push(Scenario { topology, has_idle_row, has_query_row, inflows: first });
        for inflows in [inflows, second] {
            scenarios.push(Scenario {
                topology,
                has_idle_row: false,
                has_query_row: false,
                inflows,
            });
        }
    }
    for (group, nodes, partitions) in [
        (Rows::Partitions, 1, 4),
        (Rows::Partitions, 1, 256),
        (Rows::Partitions, 3, 16),
        (Rows::IdlePartitions, 3, 3),
        (Rows::IdlePartitions, 3, 150),
    ] {
        if rows.contains(&group) && sizes.contains(&nodes) {
            let has_idle_row = group == Rows::IdlePartitions;
            let inflows = if has_idle_row { Vec::new() } else { vec![HIGH_RATE] };
            let topology = Topology { nodes, partitions: Some(partitions) };
            scenarios.push(Scenario { topology, has_idle_row, has_query_row: false, inflows });
        }
    }
    scenarios.retain(|it| it.has_idle_row || it.has_query_row || !it.inflows.is_empty());
    scenarios
}

/// The end of a progress message.
fn with_partitions(partitions: Option<usize>) -> String {
    partitions.map_or_else(String::new, |count| format!(", {count} partitions"))
}

impl Run<'_> {
    fn measure(
        &mut self,
        product: Product,
        program: &Path,
        scenario: &Scenario,
        round: u32,
    ) -> anyhow::Result<ClusterFigures> {
        let topology = scenario.topology;
        let name = format!("{product}, {topology}");
        self.report.tell(&format!("{name}: starting"))?;
        let folder = tempfile::tempdir()?;
        let (interconnect, flags) = (self.interconnect, ["--tenancy.enabled"]);
        let cluster =
            Deployment::start(product, program, topology, interconnect, folder.path(), &flags)?;
        self.report.tell(&format!("{name}: ready, pids {}", cluster.pid_list()?))?;
        let settle_timeout = Duration::from_secs(self.args.balance_s);
        let is_balanced = cluster.await_settled(settle_timeout)?;
        if let Some(is_balanced) = is_balanced {
            let state = if is_balanced { "balanced" } else { "NOT balanced, replicas still move" };
            self.report.tell(&format!("{name}: {state}"))?;
        }
        let partitions = cluster.partitions()?;
        let (idle, query) = self.without_load(&name, &cluster, scenario)?;
        let mut loads = Vec::new();
        for &inflow in &scenario.inflows {
            let name = format!("{product}, {}", load_name((topology, inflow)));
            let load = SteadyLoad {
                inflow,
                series: self.args.series_per_node,
                seed: self.args.seed,
                has_random_gateways: self.args.random_gateways,
                settle_timeout,
                warm_up: Duration::from_secs(self.args.warm_up_s),
                window: Duration::from_secs(self.args.load_s),
            };
            let figures = load.run(&cluster, |phase| self.report.tell(&format!("{name}: {phase}")));
            let figures = self.record(&name, figures)?;
            if let Some(it) = figures {
                let verdict = if it.kept_percent == 100 { "kept" } else { "NOT kept" };
                self.report.tell(&format!(
                    "{name}: {:.2} µs per sample, write p99 {:.1} ms, query {:.2} ms, rate {verdict}{}",
                    it.cpu_us_per_sample, it.write_p99_ms, it.query_ms, with_partitions(it.partitions)
                ))?;
            }
            loads.push((inflow, figures));
        }
        Ok(ClusterFigures {
            product,
            topology,
            round,
            partitions,
            is_balanced,
            idle,
            query_ms: query.map(|(query_ms, _)| query_ms),
            query_partitions: query.and_then(|(_, partitions)| partitions),
            loads,
        })
    }

    /// Idle CPU is measured after the series of the query have split the cluster, if they can.
    fn without_load(
        &mut self,
        name: &str,
        cluster: &Deployment,
        scenario: &Scenario,
    ) -> anyhow::Result<(Option<IdleFigures>, Option<QueryFigures>)> {
        let (nodes, mut idle) = (scenario.topology.nodes, None);
        if scenario.has_idle_row && (self.args.default_splits || !scenario.has_query_row) {
            idle = Some(self.idle(name, cluster, nodes, Duration::ZERO)?);
        }
        let written = Stopwatch::start();
        let query = scenario.has_query_row.then(|| self.query(name, cluster, nodes));
        let query = self.record(&format!("{name}, query"), query.transpose())?.flatten();
        if scenario.has_idle_row && idle.is_none() && query.is_some() {
            let wait = CHECKPOINTED.saturating_sub(written.elapsed());
            idle = Some(self.idle(name, cluster, nodes, wait)?);
        }
        Ok((idle, query))
    }

    fn query(
        &self,
        name: &str,
        cluster: &Deployment,
        nodes: usize,
    ) -> anyhow::Result<QueryFigures> {
        let query_ms = quiet_query_ms(cluster, self.args.seed, || {
            let is_settled = cluster.await_settled(Duration::from_secs(self.args.balance_s))?;
            ensure!(
                is_settled != Some(false),
                "splits and moves have not stopped within --balance-s"
            );
            if self.args.default_splits || nodes < SPLIT_NODES_MIN {
                return Ok(());
            }
            cluster.check_key_ranges()
        })?;
        let partitions = cluster.partitions()?;
        self.report
            .tell(&format!("{name}: query {query_ms:.2} ms{}", with_partitions(partitions)))?;
        Ok((query_ms, partitions))
    }

    fn idle(
        &self,
        name: &str,
        cluster: &Deployment,
        nodes: usize,
        wait: Duration,
    ) -> anyhow::Result<IdleFigures> {
        pause(wait.max(Duration::from_secs(self.args.settle_s)));
        self.report.tell(&format!("{name}: measuring idle CPU for {}s", self.args.idle_s))?;
        let (watch, before) = (Stopwatch::start(), cluster.process_cpu_seconds()?);
        pause(Duration::from_secs(self.args.idle_s));
        let (seconds, after) = (watch.seconds(), cluster.process_cpu_seconds()?);
        let cores = after.iter().zip(&before).map(|(after, before)| (after - before) / seconds);
        let idle = IdleFigures::of(&cores.collect::<Vec<f64>>(), nodes);
        self.report.tell(&format!("{name}: {:.3} cores when idle", idle.cores))?;
        Ok(idle)
    }

    /// Reports a failure at once, and keeps it for the end of the run.
    fn record<T>(&mut self, name: &str, result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        if let Err(error) = &result {
            let failure = format!("{name}: FAILED: {error:#}");
            self.report.tell(&failure)?;
            self.failures.push(failure);
        }
        Ok(result.ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(sizes: &[usize], rows: &[Rows]) -> Vec<String> {
        let describe = |it: &Scenario| {
            let rates: Vec<u32> = it.inflows.iter().map(|inflow| inflow.rate).collect();
            format!("{} {} {rates:?}", it.topology, it.has_idle_row)
        };
        scenarios(sizes, rows).iter().map(describe).collect()
    }

    #[test]
    fn a_cluster_starts_once_for_all_of_its_rows_and_not_without_any() {
        assert_eq!(
            summary(&[1, 3, 12], &[Rows::Idle, Rows::LowRate, Rows::HighRate]),
            ["1 node true [50000]", "3 nodes true [10000, 50000]", "12 nodes true [10000]"]
        );
        assert_eq!(
            summary(
                &[3, 12, 24, 48],
                &[Rows::Query, Rows::LowestRate, Rows::LowRate, Rows::InPhase]
            ),
            [
                "3 nodes false []",
                "3 nodes false [10000]",
                "3 nodes false [4000]",
                "12 nodes false []",
                "12 nodes false [10000, 10000]",
                "24 nodes false []",
                "24 nodes false [4000]",
                "48 nodes false []",
            ]
        );
        assert_eq!(
            summary(&[3, 12], &[Rows::Partitions, Rows::IdlePartitions]),
            [
                "3 nodes with 16 partitions false [50000]",
                "3 nodes with 3 partitions true []",
                "3 nodes with 150 partitions true []",
            ]
        );
    }
}
