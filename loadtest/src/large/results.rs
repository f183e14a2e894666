//! The stored figures of all trials as tables: one for each size, and one for the targets.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::Context;

use super::figures::{Figure, Figures};
use super::workload::Profile;
use crate::report::Report;
use crate::runner::table::Table;
use crate::server::Product;

const MILLION: u32 = 1_000_000;

/// The highest acceptable value of one of Varve's figures.
#[derive(Debug)]
struct Target {
    millions: u32,
    figure: Figure,
    divisor: Divisor,
    limit: f64,
}

/// The trial to which a figure is relative.
#[derive(Debug, Clone, Copy)]
enum Divisor {
    None,
    /// Another server with the same size.
    Server(Product),
    /// Varve with a million series.
    OneMillion,
}

const PEER: Divisor = Divisor::Server(Product::VictoriaMetrics);
const TARGETS: [Target; 11] = [
    target(5, Figure::Cpu, PEER, 0.25),
    target(5, Figure::WrittenBytes, Divisor::None, 50.0),
    target(5, Figure::WrittenBytes, Divisor::OneMillion, 1.2),
    target(5, Figure::LongestWrite, Divisor::None, 500.0),
    target(5, Figure::PeakMemory, Divisor::Server(Product::Before), 1.15),
    target(5, Figure::Ready, Divisor::None, 30.0),
    target(1, Figure::Ready, Divisor::None, 8.0),
    target(5, Figure::Join, PEER, 0.25),
    target(5, Figure::SeriesList, Divisor::None, 100.0),
    target(10, Figure::LongestDelay, Divisor::None, 15.0),
    target(10, Figure::FailedWrites, Divisor::None, 0.0),
];

const fn target(millions: u32, figure: Figure, divisor: Divisor, limit: f64) -> Target {
    Target { millions, figure, divisor, limit }
}

/// Trials, ordered by size.
#[derive(Debug)]
pub(super) struct Results(Vec<Figures>);

impl Results {
    pub(super) fn read(folder: &Path) -> anyhow::Result<Self> {
        let mut trials: Vec<Figures> = Vec::new();
        let entries = fs::read_dir(folder);
        for entry in entries.with_context(|| format!("read figures in {}", folder.display()))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json") {
                let figures = serde_json::from_slice(&fs::read(&path)?);
                trials.push(figures.with_context(|| format!("read {}", path.display()))?);
            }
        }
        trials.sort_by_key(|trial| (trial.series, trial.name()));
        Ok(Self(trials))
    }

    pub(super) fn print(&self, profile: Profile, out: &mut impl Write) -> anyhow::Result<()> {
        for trials in self.0.chunk_by(|trial, next| trial.series == next.series) {
            writeln!(out, "**{} series**: {profile}.\n", trials[0].series)?;
            for Figures { product, version, notes, .. } in trials {
                writeln!(out, "- {product}: {version}")?;
                notes.iter().try_for_each(|note| writeln!(out, "  - {note}"))?;
            }
            writeln!(out)?;
            table(trials).print(out)?;
            writeln!(out)?;
        }
        if profile == Profile::STANDARD {
            self.targets().print(out)?;
        }
        Ok(())
    }

    fn get(&self, product: Product, millions: u32, figure: Figure) -> Option<f64> {
        let is_it = |it: &&Figures| it.product == product && it.series == millions * MILLION;
        self.0.iter().find(is_it)?.get(figure)
    }

    fn targets(&self) -> Report {
        let mut report = Report::default();
        for Target { millions, figure, divisor, limit } in TARGETS {
            let (suffix, divisor) = match divisor {
                Divisor::None => (String::new(), Some(1.0)),
                Divisor::Server(other) => {
                    (format!(" ÷ {other}"), self.get(other, millions, figure))
                }
                Divisor::OneMillion => (" ÷ 1M".to_owned(), self.get(Product::Varve, 1, figure)),
            };
            let measured = match self.get(Product::Varve, millions, figure).zip(divisor) {
                Some((own, other)) if own / other <= limit => format!("{:.2}, met", own / other),
                Some((own, other)) => format!("{:.2}, **not met**", own / other),
                None => "–".to_owned(),
            };
            let name = format!("{millions}M: {}{suffix}", figure.row().0);
            report.add(&name, &format!("≤ {limit}"), measured);
        }
        report
    }
}

fn table(trials: &[Figures]) -> Table {
    let figures: BTreeSet<Figure> =
        trials.iter().flat_map(|it| it.values.keys()).copied().collect();
    let mut table = Table::default();
    for figure in figures {
        let (name, better) = figure.row();
        for trial in trials {
            table.add(name, better, trial.product, trial.get(figure));
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separate_trials_form_one_table_and_a_repetition_replaces_its_figures() {
        let folder = tempfile::tempdir().unwrap();
        for (product, millions, cpu_us, bytes) in [
            (Product::Varve, 5, 9.0, 9.0),
            (Product::VictoriaMetrics, 5, 5.0, 10.0),
            (Product::Varve, 1, 1.0, 30.0),
            (Product::Varve, 5, 1.0, 45.0),
        ] {
            let mut figures = Figures::new(product, millions * MILLION, "1.0".to_owned());
            figures.set(Figure::Cpu, cpu_us);
            figures.set(Figure::WrittenBytes, bytes);
            figures.store(folder.path()).unwrap();
        }
        let mut out = Vec::new();
        Results::read(folder.path()).unwrap().print(Profile::STANDARD, &mut out).unwrap();
        let out = String::from_utf8(out).unwrap();
        for line in [
            "| CPU per sample, µs | 1.00 | – | – |",
            "| CPU per sample, µs | 5.00 | 1.00 | 0.20 | – |",
            "| 5M: CPU per sample, µs ÷ VictoriaMetrics | ≤ 0.25 | 0.20, met |",
            "| 5M: bytes written per sample | ≤ 50 | 45.00, met |",
            "| 5M: bytes written per sample ÷ 1M | ≤ 1.2 | 1.50, **not met** |",
            "| 10M: failed writes | ≤ 0 | – |",
        ] {
            assert!(out.lines().any(|it| it == line), "{line}\n{out}");
        }
    }
}
