//! The figures of the scaling benchmark, and their table.

use std::fmt;

use super::deployment::Topology;
use super::steady_load::LoadFigures;
use crate::peers::table::{Better, Table};
use crate::server::Product;

/// Samples per second and node.
pub(super) const LOW_RATE: u32 = 10_000;
pub(super) const HIGH_RATE: u32 = 50_000;

/// Loads whose CPU per sample is compared: the first is divided by the second.
const COMPARISONS: [(Load, Load); 5] = [
    (load(3, None, HIGH_RATE), load(1, None, HIGH_RATE)),
    (load(3, Some(16), HIGH_RATE), load(1, None, HIGH_RATE)),
    (load(6, None, LOW_RATE), load(3, None, LOW_RATE)),
    (load(12, None, LOW_RATE), load(3, None, LOW_RATE)),
    (load(1, Some(256), HIGH_RATE), load(1, Some(4), HIGH_RATE)),
];

/// A cluster, and the samples per second that each of its nodes receives.
type Load = (Topology, u32);

/// What was measured of one cluster in one round.
#[derive(Debug)]
pub(super) struct ClusterFigures {
    pub(super) product: Product,
    pub(super) topology: Topology,
    pub(super) round: u32,
    pub(super) partitions: Option<usize>,
    pub(super) is_balanced: Option<bool>,
    pub(super) idle_cores: Option<f64>,
    /// By rate; none for a load that failed.
    pub(super) loads: Vec<(u32, Option<LoadFigures>)>,
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.nodes, if self.nodes == 1 { "node" } else { "nodes" })?;
        self.partitions.map_or(Ok(()), |count| write!(f, " with {count} partitions"))
    }
}

const fn load(nodes: usize, partitions: Option<u32>, rate: u32) -> Load {
    (Topology { nodes, partitions }, rate)
}

/// What the table and the progress messages call a load.
pub(super) fn load_name((topology, rate): Load) -> String {
    let each = if topology.nodes == 1 { "" } else { " each" };
    format!("{topology} at {} k/s{each}", rate / 1000)
}

/// The rows of each measurement stand together.
pub(super) fn table(all: &[ClusterFigures]) -> Table {
    let mut table = Table::default();
    add_loads(&mut table, all, "CPU, µs per sample", Better::Less, |it| it.cpu_us_per_sample);
    for (load, base) in COMPARISONS {
        let name = format!("CPU per sample, {} ÷ {}", load_name(load), load_name(base));
        for it in all {
            let mut same_run =
                all.iter().filter(|of| (of.product, of.round) == (it.product, it.round));
            let base_us = same_run.find_map(|of| of.cpu_us(base));
            if let Some((own_us, base_us)) = it.cpu_us(load).zip(base_us) {
                table.add(&name, Better::Less, it.product, Some(own_us / base_us));
            }
        }
    }
    add_clusters(&mut table, all, "Idle, cores", Better::Less, |it| it.idle_cores);
    add_clusters(&mut table, all, "Idle, % of a core per node", Better::Less, |it| {
        Some(it.idle_cores? * 100.0 / it.topology.nodes as f64)
    });
    add_loads(&mut table, all, "Query of one series, ms", Better::Less, |it| it.query_ms);
    add_loads(&mut table, all, "Write p99, ms", Better::Less, |it| it.write_p99_ms);
    add_loads(&mut table, all, "Rate kept, %", Better::Neither, |it| it.kept_percent as f64);
    add_clusters(&mut table, all, "Partitions", Better::Neither, |it| Some(it.partitions? as f64));
    add_clusters(&mut table, all, "Balanced before measuring, 1 for yes", Better::Neither, |it| {
        it.is_balanced.map(f64::from)
    });
    table
}

fn add_loads(
    table: &mut Table,
    all: &[ClusterFigures],
    name: &str,
    better: Better,
    read: fn(LoadFigures) -> f64,
) {
    for it in all {
        for (rate, figures) in &it.loads {
            let name = format!("{name}: {}", load_name((it.topology, *rate)));
            table.add(&name, better, it.product, figures.map(read));
        }
    }
}

fn add_clusters(
    table: &mut Table,
    all: &[ClusterFigures],
    name: &str,
    better: Better,
    read: fn(&ClusterFigures) -> Option<f64>,
) {
    for it in all.iter().filter(|it| read(it).is_some()) {
        table.add(&format!("{name}: {}", it.topology), better, it.product, read(it));
    }
}

impl ClusterFigures {
    fn cpu_us(&self, load: Load) -> Option<f64> {
        let (_, figures) = self.loads.iter().find(|(rate, _)| (self.topology, *rate) == load)?;
        figures.map(|it| it.cpu_us_per_sample)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(product: Product, nodes: usize, cpu_us: Option<f64>) -> ClusterFigures {
        let figures = cpu_us.map(|cpu_us_per_sample| LoadFigures {
            cpu_us_per_sample,
            write_p99_ms: 20.0,
            kept_percent: 100,
            query_ms: 1.0,
        });
        ClusterFigures {
            product,
            topology: Topology { nodes, partitions: None },
            round: 1,
            partitions: (!product.is_peer()).then_some(4 * nodes),
            is_balanced: None,
            idle_cores: Some(0.3),
            loads: vec![(HIGH_RATE, figures)],
        }
    }

    #[test]
    fn ratios_compare_products_and_loads_and_a_failed_load_has_none() {
        let all = [
            cluster(Product::VictoriaMetrics, 1, None),
            cluster(Product::Before, 1, Some(1.0)),
            cluster(Product::Varve, 1, Some(2.0)),
            cluster(Product::VictoriaMetrics, 3, Some(10.0)),
            cluster(Product::Before, 3, Some(8.0)),
            cluster(Product::Varve, 3, Some(4.0)),
        ];
        let mut out = Vec::new();
        table(&all).print(&mut out).unwrap();
        let out = String::from_utf8(out).unwrap();
        for expected in [
            "| | VictoriaMetrics | Varve before | Varve | Varve / before | ratio | noise |",
            "| CPU, µs per sample: 1 node at 50 k/s | – | 1.00 | 2.00 | 2.00 | – | – |",
            "| CPU, µs per sample: 3 nodes at 50 k/s each | 10.0 | 8.00 | 4.00 | 0.50 | 0.40 | – |",
            "| CPU per sample, 3 nodes at 50 k/s each ÷ 1 node at 50 k/s | – | 8.00 | 2.00 | 0.25 | – | – |",
            "| Idle, % of a core per node: 3 nodes | 10.0 | 10.0 | 10.0 | 1.00 | 1.00 | – |",
            "| Partitions: 3 nodes | – | 12 | 12 | – | – | – |",
        ] {
            assert!(out.lines().any(|line| line == expected), "{expected}\n{out}");
        }
    }
}
