//! The same load and the same queries for Varve and its peers, in one run.
//!
//! Absolute figures belong to a machine; ratios travel. Each server starts on an empty folder, takes
//! the load, is killed, and starts again; then all answer the queries in turn. CPU is what the server used from the
//! first request to the last ack; work it put off until later is in nobody's figure.

pub mod archiving;
pub mod dashboard;
pub mod mixed;
pub mod old_samples;
pub mod queries;
pub mod scraping;
pub mod table;
pub mod writes;

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use model::TimestampMs;
use serde::Serialize;

use crate::clock::pause;
use crate::peers::dashboard::DashboardFigure;
use crate::peers::mixed::MixedFigure;
use crate::peers::old_samples::{OldSamplesBench, OldSamplesFigure};
use crate::peers::queries::{CpuFigure, QueryFigure};
use crate::peers::scraping::{ScrapeFigure, ScrapeLoad};
use crate::peers::writes::{WriteFigure, WriteLoad};
use crate::server::{Product, ServerProcess};

/// How long servers have to finish what they put off while they took their load.
const SETTLE: Duration = Duration::from_secs(5);

/// What to run.
#[derive(Debug, clap::Args)]
pub struct PeersArgs {
    /// The varve binary; without it only the peers are measured.
    #[arg(long)]
    varve: Option<PathBuf>,
    /// The Prometheus binary (Debian package `prometheus`).
    #[arg(long, default_value = "/usr/bin/prometheus")]
    prometheus: PathBuf,
    /// The VictoriaMetrics binary (Debian package `victoria-metrics`).
    #[arg(long, default_value = "/usr/bin/victoria-metrics")]
    victoria_metrics: PathBuf,
    /// Only these servers.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Product>,
    /// Loads to write.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "new,steady,million,wide")]
    loads: Vec<WriteLoad>,
    /// Measure samples that are days old instead: five days of 1,000 series, which leave for Varve's archive. Prometheus
    /// takes too long for that, unless `--only` names it.
    #[arg(long)]
    old_samples: bool,
    /// Measure scraping instead: these targets, or all.
    #[arg(long, value_enum, value_delimiter = ',', num_args = 0.., default_missing_values = ["gzipped", "plain", "small", "many"])]
    scraping: Vec<ScrapeLoad>,
    /// The program of SeaweedFS, where Varve has its archive then (package `seaweedfs` of conda-forge).
    #[arg(long, default_value = "weed")]
    weed: PathBuf,
    /// Skip the queries (they need the loads `new`, `steady` and `wide`).
    #[arg(long)]
    no_queries: bool,
    /// Repetitions of each query.
    #[arg(long, default_value_t = 20)]
    repetitions: usize,
    /// Folder for the servers' data; a new folder below it is made and removed.
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Where to write all figures as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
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
    /// Samples that are days old.
    pub old_samples: Vec<OldSamplesFigure>,
    /// Scrapes.
    pub scrapes: Vec<ScrapeFigure>,
}

// === impl PeersArgs ===

impl PeersArgs {
    /// Measures, prints the table, writes the JSON.
    ///
    /// # Errors
    /// A server does not start, or refuses the load.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let base = self.folder.clone().unwrap_or_else(std::env::temp_dir);
        let folder = base.join(format!("varve-peers-{}", std::process::id()));
        fs::create_dir_all(&folder)?;
        let measured = match (self.old_samples, self.scraping.is_empty()) {
            (true, _) => self.measure_old(&folder),
            (false, true) => self.measure(&folder),
            (false, false) => self.measure_scraping(&folder),
        };
        fs::remove_dir_all(&folder)?;
        let figures = measured?;
        table::print(&figures, out)?;
        if let Some(path) = &self.json {
            fs::write(path, serde_json::to_string_pretty(&figures)?)?;
        }
        Ok(())
    }

    /// Each server takes the load alone, the others stand still meanwhile. Queries go to all of them in turn,
    /// so that whatever else the machine does hits each alike.
    fn measure(&self, folder: &std::path::Path) -> anyhow::Result<Figures> {
        let mut figures = Figures::default();
        for load in &self.loads {
            let mut servers = Vec::new();
            for (product, binary) in self.products() {
                progress(&format!("{product} takes the load {load}"))?;
                let data = folder.join(format!("{product}-{load}"));
                let mut server = ServerProcess::new(product, binary, data)?;
                server.start()?;
                figures.writes.push(load.run(&mut server)?);
                let asks = !self.no_queries && load.has_queries();
                let end_ms = if asks { load.lengthen(&server)? } else { 0 };
                if !self.no_queries && *load == WriteLoad::Steady {
                    progress(&format!("{product} shows a dashboard"))?;
                    pause(SETTLE);
                    figures.dashboards.push(dashboard::run(&server));
                }
                server.freeze()?;
                servers.push((server, end_ms));
            }
            if !self.no_queries && load.has_queries() {
                self.ask(*load, &servers, &mut figures)?;
            }
            for (mut server, _) in servers {
                server.kill()?;
                server.remove()?;
            }
        }
        Ok(figures)
    }

    /// One server after the other: most of them go on with old samples for a while.
    fn measure_old(&self, folder: &std::path::Path) -> anyhow::Result<Figures> {
        let mut figures = Figures::default();
        let is_measured = |product| product != Product::Prometheus || !self.only.is_empty();
        for (product, binary) in self.products() {
            if !is_measured(product) {
                continue;
            }
            progress(&format!("{product} takes five days of samples"))?;
            let own = folder.join(product.to_string());
            let bench = OldSamplesBench {
                product,
                binary: &binary,
                weed: &self.weed,
                folder: &own,
                repetitions: self.repetitions,
            };
            figures.old_samples.push(bench.run()?);
        }
        Ok(figures)
    }

    /// One server after the other scrapes the same targets.
    fn measure_scraping(&self, folder: &std::path::Path) -> anyhow::Result<Figures> {
        let mut figures = Figures::default();
        for load in &self.scraping {
            for (product, binary) in self.products() {
                progress(&format!("{product} scrapes {load}"))?;
                let own = folder.join(product.to_string());
                figures.scrapes.push(load.run(product, &binary, own)?);
            }
        }
        Ok(figures)
    }

    /// Asks what belongs to a load.
    fn ask(
        &self,
        load: WriteLoad,
        servers: &[(ServerProcess, TimestampMs)],
        figures: &mut Figures,
    ) -> anyhow::Result<()> {
        progress("all answer queries")?;
        servers.iter().try_for_each(|(server, _)| server.thaw())?;
        pause(SETTLE);
        figures.queries.extend(queries::run(load, servers, self.repetitions)?);
        if load != WriteLoad::New {
            return Ok(());
        }
        servers.iter().try_for_each(|(server, _)| server.freeze())?;
        for (server, _) in servers {
            progress(&format!("{} answers queries beside writes", server.product))?;
            server.thaw()?;
            figures.smallest.push(queries::smallest(server)?);
            figures.mixed.push(mixed::run(server)?);
            server.freeze()?;
        }
        Ok(())
    }

    fn products(&self) -> Vec<(Product, PathBuf)> {
        let all = [
            (Product::Prometheus, Some(self.prometheus.clone())),
            (Product::VictoriaMetrics, Some(self.victoria_metrics.clone())),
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
