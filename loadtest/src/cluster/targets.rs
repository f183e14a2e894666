//! The figures of the scaling benchmark that have a target. Each is computed within one round, and the median is shown.

use super::figures::{
    ClusterFigures, HIGH_RATE, IN_PHASE, LOW_RATE, LOWEST_RATE, Round, default_topology,
};
use super::steady_load::Inflow;
use crate::report::{Report, median};
use crate::server::Product;

/// A figure of one product; none if a part of it was not measured.
type Figure = fn(Round<'_>) -> Option<f64>;

/// The name, the highest acceptable value, and the figure.
const TARGETS: [(&str, f64, Figure); 9] = [
    ("CPU per sample, 12 ÷ 3 nodes at 10 k/s each", 1.5, |it| {
        Some(cpu_us(it, 12, LOW_RATE)? / cpu_us(it, 3, LOW_RATE)?)
    }),
    ("CPU per sample, 24 ÷ 3 nodes at 4 k/s each", 2.5, |it| {
        Some(cpu_us(it, 24, LOWEST_RATE)? / cpu_us(it, 3, LOWEST_RATE)?)
    }),
    ("CPU per sample, 12 nodes at 10 k/s each ÷ VictoriaMetrics", 0.35, |it| {
        relative(it, Product::VictoriaMetrics, 12, LOW_RATE)
    }),
    ("Write p99, 12 nodes in phase, ms", 150.0, |it| {
        Some(it.load((default_topology(12), IN_PHASE))?.write_p99_ms)
    }),
    ("Idle, 12 nodes, cores", 0.1, |it| Some(it.cluster(12, |of| of.idle)?.cores)),
    ("Idle CPU of the median node, 48 ÷ 3 nodes", 1.3, |it| {
        let cores = |nodes| it.cluster(nodes, |of| of.idle).map(|idle| idle.median_node_cores);
        Some(cores(48)? / cores(3)?)
    }),
    ("Query of one series, 48 ÷ 12 nodes", 1.5, |it| {
        Some(it.cluster(48, |of| of.query_ms)? / it.cluster(12, |of| of.query_ms)?)
    }),
    ("CPU per sample, 1 node at 50 k/s ÷ before", 1.0, |it| {
        relative(it, Product::Before, 1, HIGH_RATE)
    }),
    ("CPU per sample, 3 nodes at 50 k/s each ÷ before", 1.0, |it| {
        relative(it, Product::Before, 3, HIGH_RATE)
    }),
];

pub(super) fn report(all: &[ClusterFigures]) -> Report {
    let rounds = all.iter().map(|it| it.round).max().unwrap_or(0);
    let mut report = Report::default();
    for (name, target, figure) in TARGETS {
        let of = |product| {
            let values = (1..=rounds).map(|number| figure(Round { all, product, number }));
            let values: Vec<f64> = values.collect::<Option<_>>()?;
            Some(median(&values)).filter(|value| value.is_finite())
        };
        let own = of(Product::Varve).map_or_else(
            || "–".to_owned(),
            |value| format!("{value:.3}, {}", if value <= target { "met" } else { "**not met**" }),
        );
        let before = of(Product::Before).map(|value| format!(" (before: {value:.3})"));
        report.add(name, &format!("≤ {target}"), format!("{own}{}", before.unwrap_or_default()));
    }
    report
}

fn cpu_us(round: Round<'_>, nodes: usize, inflow: Inflow) -> Option<f64> {
    Some(round.load((default_topology(nodes), inflow))?.cpu_us_per_sample)
}

/// CPU per sample, divided by that of another product.
fn relative(round: Round<'_>, product: Product, nodes: usize, inflow: Inflow) -> Option<f64> {
    let other = cpu_us(Round { product, ..round }, nodes, inflow)?;
    (product != round.product).then_some(cpu_us(round, nodes, inflow)? / other)
}
