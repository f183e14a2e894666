//! What it costs to scrape: each server has the same targets, and the same file that names them.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde::Serialize;
use testkit::clock::{now_ms, pause};
use testkit::process;
use testkit::query::QueryClient;

use crate::counters::Counters;
use crate::pages::{PagePlan, PageServer};
use crate::server::{Product, ServerProcess};

/// How long a server without targets is looked at.
const IDLE: Duration = Duration::from_secs(5);
/// How long servers have to meet all series.
const WARM_UP: Duration = Duration::from_secs(15);
/// How long scrapes are measured in a round, at least; it is a whole number of intervals.
const ROUND_S: u32 = 12;

/// Targets, and how often they are scraped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
pub enum ScrapeLoad {
    /// 40 targets of 1,014 samples every 2 s.
    Gzipped,
    /// The same without compression.
    Plain,
    /// 400 targets of 100 samples every 4 s.
    Small,
    /// 10,000 targets of 100 samples every 10 s: four jobs on each of 2,500 hosts.
    Many,
}

/// What one server did with one load.
#[derive(Debug, Serialize)]
pub struct ScrapeFigure {
    /// Whose server.
    pub product: Product,
    /// The load.
    pub load: ScrapeLoad,
    /// Pages served while the server was measured.
    pub scrapes: u64,
    /// CPU of the server for a scrape, microseconds.
    pub cpu_us_per_scrape: f64,
    /// The same for a sample.
    pub cpu_us_per_sample: f64,
    /// What of a core it takes without targets. It is in the figures above, too.
    pub idle_cores: f64,
    /// Largest resident size beyond that of a server without targets, bytes for each target.
    pub bytes_per_target: f64,
    /// How late scrapes begin, 99th percentile in milliseconds, if the server counts that.
    pub late_p99_ms: Option<f64>,
}

impl fmt::Display for ScrapeLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gzipped => "40 targets × 1,014 samples every 2 s",
            Self::Plain => "40 targets × 1,014 samples every 2 s, no gzip",
            Self::Small => "400 targets × 100 samples every 4 s",
            Self::Many => "10,000 targets × 100 samples every 10 s",
        })
    }
}

impl ScrapeLoad {
    const fn plan(self) -> PagePlan {
        match self {
            Self::Gzipped => PagePlan { targets: 40, samples: 1_014, is_gzipped: true },
            Self::Plain => PagePlan { targets: 40, samples: 1_014, is_gzipped: false },
            Self::Small => PagePlan { targets: 400, samples: 100, is_gzipped: true },
            Self::Many => PagePlan { targets: 2_500, samples: 100, is_gzipped: true },
        }
    }

    const fn interval_s(self) -> u32 {
        match self {
            Self::Gzipped | Self::Plain => 2,
            Self::Small => 4,
            Self::Many => 10,
        }
    }

    /// How many jobs scrape each address, every one over a connection of its own.
    const fn jobs(self) -> u32 {
        match self {
            Self::Gzipped | Self::Plain | Self::Small => 1,
            Self::Many => 4,
        }
    }

    const fn targets(self) -> u32 {
        self.plan().targets * self.jobs()
    }

    /// Has a server scrape the targets, in a new folder, and measures it so many times.
    ///
    /// # Errors
    /// The server does not start, or does not scrape all of them.
    pub fn run(
        self,
        product: Product,
        binary: &Path,
        folder: PathBuf,
        rounds: u32,
    ) -> anyhow::Result<Vec<ScrapeFigure>> {
        let mut server = ServerProcess::new(product, binary.to_path_buf(), folder)?;
        server.start()?;
        let idle_cpu_s = server.cpu_seconds_within(IDLE)?;
        let idle_bytes = process::peak_memory_bytes(server.pid()?)?;
        server.kill()?;
        server.remove()?;

        // Each target takes a socket, here and in the server.
        rlimit::increase_nofile_limit(u64::MAX)?;
        let plan = self.plan();
        let pages = PageServer::start(plan)?;
        let mut server = server.with_configuration(self.configuration(&pages));
        server.start()?;
        pause(WARM_UP);
        let counters = || Counters::read(std::slice::from_ref(&server.url));
        let round = Duration::from_secs(ROUND_S.next_multiple_of(self.interval_s()).into());
        let measure = |_| {
            let (counted, before) = (counters()?, pages.scrapes());
            let cpu_s = server.cpu_seconds_within(round)?;
            let scrapes = pages.scrapes() - before;
            let bytes = process::peak_memory_bytes(server.pid()?)?;
            let cpu_us_per_scrape = cpu_s * 1e6 / scrapes as f64;
            Ok(ScrapeFigure {
                product,
                load: self,
                scrapes,
                cpu_us_per_scrape,
                cpu_us_per_sample: cpu_us_per_scrape / plan.samples as f64,
                idle_cores: idle_cpu_s / IDLE.as_secs_f64(),
                bytes_per_target: (bytes as f64 - idle_bytes as f64) / f64::from(self.targets()),
                late_p99_ms: counters()?.since(&counted).p99_ms("varve_scrape_late_seconds"),
            })
        };
        let figures = (0..rounds).map(measure).collect::<anyhow::Result<_>>()?;
        check(&server, self)?;
        server.kill()?;
        server.remove()?;
        Ok(figures)
    }

    fn configuration(self, pages: &PageServer) -> String {
        let interval = self.interval_s();
        let targets: Vec<_> = pages.addresses().iter().map(|it| format!("\"{it}\"")).collect();
        let targets = targets.join(", ");
        let job =
            |job| format!("- job_name: job{job}\n  static_configs: [{{targets: [{targets}]}}]\n");
        format!(
            "global: {{scrape_interval: {interval}s, scrape_timeout: {interval}s}}\nscrape_configs:\n{}",
            (0..self.jobs()).map(job).collect::<String>()
        )
    }
}

/// Whoever skips targets or samples is no peer.
fn check(server: &ServerProcess, load: ScrapeLoad) -> anyhow::Result<()> {
    let (product, plan) = (server.product, load.plan());
    let query = format!("count(scrape_samples_scraped == {}) or vector(0)", plan.samples);
    let counted = QueryClient::new(&server.url).vector(&query, now_ms())?;
    let (_, targets) = &counted.first().with_context(|| format!("{product} answers"))?.value;
    let wanted = load.targets();
    ensure!(*targets == wanted.to_string(), "{product} scrapes {targets} targets of {wanted}");
    Ok(())
}
