//! The same load and the same queries for Varve and its peers, in one run.
//!
//! Absolute figures belong to a machine; ratios travel. Each server starts on an empty folder, takes
//! the load, is killed, and starts again; then all answer the queries in turn. CPU is what the server used from the
//! first request to the last ack; work it put off until later is in nobody's figure.

pub mod dashboard;
pub mod mixed;
pub mod queries;
mod rows;
pub mod scraping;
pub mod writes;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::TimestampMs;
use serde::Serialize;
use testkit::clock::pause;

use crate::peers::dashboard::DashboardFigure;
use crate::peers::mixed::MixedFigure;
use crate::peers::queries::{CpuFigure, QueryFigure};
use crate::peers::scraping::{ScrapeFigure, ScrapeLoad};
use crate::peers::writes::{WriteFigure, WriteLoad};
use crate::server::{Product, ServerProcess};

/// How long servers have to finish what they put off while they took their load.
const SETTLE: Duration = Duration::from_secs(5);

/// Arguments of `peers`.
#[derive(Debug, clap::Args)]
pub struct PeersArgs {
    /// The varve binary; without it only the peers are measured.
    #[arg(long, value_parser = crate::shipped::program)]
    varve: Option<PathBuf>,
    /// An earlier varve binary, which gets a column of its own.
    #[arg(long)]
    before: Option<PathBuf>,
    /// Measure the loads `new`, `steady` and `steady-v2` with their queries, then scraping, and then run the benchmark `ranges`.
    #[arg(long, conflicts_with_all = ["loads", "scraping"])]
    all: bool,
    /// Only these parts of --all.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "writes,scraping,ranges")]
    parts: Vec<Part>,
    /// How often everything is measured. The table has the median, and how far the others are from it.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    rounds: u32,
    /// The Prometheus binary (Debian package `prometheus`).
    #[arg(long, default_value = "prometheus")]
    prometheus: PathBuf,
    /// The VictoriaMetrics binary (Debian package `victoria-metrics`).
    #[arg(long, default_value = "victoria-metrics")]
    victoria_metrics: PathBuf,
    /// Only these servers.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Product>,
    /// Loads to write.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "new,steady,million,wide")]
    loads: Vec<WriteLoad>,
    /// Measure scraping instead: these targets, or all.
    #[arg(long, value_enum, value_delimiter = ',', num_args = 0.., default_missing_values = ["gzipped", "plain", "small", "many"])]
    scraping: Vec<ScrapeLoad>,
    /// Skip the queries (they need the loads `new`, `steady` and `wide`).
    #[arg(long)]
    no_queries: bool,
    /// Repetitions of each query in a round.
    #[arg(long, default_value_t = 7)]
    repetitions: usize,
    /// Folder for the servers' data; a new folder below it is made and removed.
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Where to write all figures as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

/// A part of `--all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// With queries of the last hour, and the dashboard.
    Writes,
    Scraping,
    /// The command `ranges`, without Prometheus.
    Ranges,
}

/// Everything measured in one run.
#[derive(Debug, Default, Serialize)]
pub struct Figures {
    /// Write loads.
    pub writes: Vec<WriteFigure>,
    /// Queries.
    pub queries: Vec<QueryFigure>,
    /// What a query costs that reads nothing.
    pub smallest: Vec<CpuFigure>,
    /// Simple queries while samples are written.
    pub mixed: Vec<MixedFigure>,
    /// A dashboard that many look at.
    pub dashboards: Vec<DashboardFigure>,
    /// Scrapes.
    pub scrapes: Vec<ScrapeFigure>,
}

impl PeersArgs {
    /// Measures, prints the table, writes the JSON.
    ///
    /// # Errors
    /// A server does not start, or refuses the load.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let base = self.folder.clone().unwrap_or_else(std::env::temp_dir);
        let folder = base.join(format!("varve-peers-{}", std::process::id()));
        fs::create_dir_all(&folder)?;
        let mut figures = Figures::default();
        let measured = self.measure(&folder, &mut figures);
        fs::remove_dir_all(&folder)?;
        // Also what was measured before something failed.
        rows::of(&figures).print(out)?;
        if let Some(path) = &self.json {
            fs::write(path, serde_json::to_string_pretty(&figures)?)?;
        }
        measured?;
        let mut programs = self.products();
        programs.retain(|(product, _)| *product != Product::Prometheus);
        if self.all && self.parts.contains(&Part::Ranges) && !programs.is_empty() {
            writeln!(out)?;
            crate::ranges::run_all(&programs, &base, self.rounds, out)?;
        }
        Ok(())
    }

    fn measure(&self, folder: &Path, figures: &mut Figures) -> anyhow::Result<()> {
        if !self.scraping.is_empty() {
            return self.measure_scraping(&self.scraping, folder, figures);
        }
        if !self.all {
            return self.loads.iter().try_for_each(|load| self.write(*load, folder, figures));
        }
        self.parts.iter().try_for_each(|part| match part {
            Part::Writes => [WriteLoad::New, WriteLoad::Steady, WriteLoad::SteadyV2]
                .into_iter()
                .try_for_each(|load| self.write(load, folder, figures)),
            Part::Scraping => {
                self.measure_scraping(&[ScrapeLoad::Gzipped, ScrapeLoad::Small], folder, figures)
            }
            // It prints its own tables, after that of the other parts.
            Part::Ranges => Ok(()),
        })
    }

    /// In each round, each server takes the load alone. Those of the last round stand still afterwards, and then queries go to
    /// all of them in turn, so that whatever else the machine does hits each alike.
    fn write(&self, load: WriteLoad, folder: &Path, figures: &mut Figures) -> anyhow::Result<()> {
        let (mut servers, asks) = (Vec::new(), !self.no_queries && load.has_queries());
        for round in 1..=self.rounds {
            let is_asked = asks && round == self.rounds;
            // Prometheus takes ten times as long as the others: unless `--only` names it, it takes what it is asked about.
            let takes =
                |product| product != Product::Prometheus || is_asked || !self.only.is_empty();
            for (product, binary) in self.products() {
                if !load.is_for(product) || !takes(product) {
                    continue;
                }
                progress(&format!("{product} ingests the load {load}, round {round}"))?;
                let mut server =
                    ServerProcess::new(product, binary, folder.join(product.to_string()))?;
                server.start()?;
                figures.writes.push(load.run(&mut server)?);
                if !self.no_queries && load == WriteLoad::Steady {
                    pause(SETTLE);
                    figures.dashboards.push(dashboard::run(&server));
                }
                if is_asked {
                    let end_ms = load.lengthen(&server)?;
                    server.freeze()?;
                    servers.push((server, end_ms));
                } else {
                    server.kill()?;
                    server.remove()?;
                }
            }
        }
        if asks {
            self.ask(load, &servers, figures)?;
        }
        servers.into_iter().try_for_each(|(mut server, _)| {
            server.kill()?;
            server.remove()
        })
    }

    /// One server after the other scrapes the same targets.
    fn measure_scraping(
        &self,
        loads: &[ScrapeLoad],
        folder: &Path,
        figures: &mut Figures,
    ) -> anyhow::Result<()> {
        for load in loads {
            for (product, binary) in self.products() {
                progress(&format!("{product} scrapes {load}"))?;
                let own = folder.join(product.to_string());
                figures.scrapes.extend(load.run(product, &binary, own, self.rounds)?);
            }
        }
        Ok(())
    }

    /// Asks what belongs to a load.
    fn ask(
        &self,
        load: WriteLoad,
        servers: &[(ServerProcess, TimestampMs)],
        figures: &mut Figures,
    ) -> anyhow::Result<()> {
        progress("querying all servers")?;
        servers.iter().try_for_each(|(server, _)| server.thaw())?;
        pause(SETTLE);
        for _ in 0..self.rounds {
            figures.queries.extend(queries::run(load, servers, self.repetitions)?);
        }
        if load != WriteLoad::New {
            return Ok(());
        }
        servers.iter().try_for_each(|(server, _)| server.freeze())?;
        for (server, _) in servers {
            progress(&format!("{} serves queries during writes", server.product))?;
            server.thaw()?;
            for round in 0..self.rounds {
                figures.smallest.push(queries::smallest(server)?);
                figures.mixed.push(mixed::run(server, round)?);
            }
            server.freeze()?;
        }
        Ok(())
    }

    fn products(&self) -> Vec<(Product, PathBuf)> {
        let all = [
            (Product::Prometheus, Some(self.prometheus.clone())),
            (Product::VictoriaMetrics, Some(self.victoria_metrics.clone())),
            (Product::Before, self.before.clone()),
            (Product::Varve, self.varve.clone()),
        ];
        let wanted = |product| self.only.is_empty() || self.only.contains(&product);
        all.into_iter()
            .filter(|(product, _)| wanted(*product))
            .filter_map(|(product, binary)| Some((product, binary?)))
            .collect()
    }
}

/// Progress goes to standard error, the table to standard output.
fn progress(text: &str) -> anyhow::Result<()> {
    Ok(writeln!(std::io::stderr(), "{text}")?)
}
