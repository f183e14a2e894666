//! Campaigns and the benchmark of the global query endpoint, with real processes.
//!
//! ```text
//!  scripts, fuzzer ─ cases ─┬─▶ one cluster ─────────────────┐
//!                           └─▶ deployment: several servers ─┴─ equivalence
//!  targets ─▶ two Prometheus servers, killed in turns ─▶ Varve ─ ha_pair
//!  a real Thanos ◀─▶ Varve ─ thanos
//! ```

pub mod bench;
pub mod cases;
mod deployment;
pub mod equivalence;
pub mod ha_pair;
mod instance;
mod thanos;

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use testkit::clock::Stopwatch;

pub use self::deployment::SourceLayout;
use self::ha_pair::PairSchedule;

/// Arguments of `global`.
#[derive(Debug, clap::Args)]
pub struct GlobalArgs {
    /// The varve binary.
    #[arg(long)]
    varve: PathBuf,
    #[command(subcommand)]
    campaign: Campaign,
}

#[derive(Debug, clap::Subcommand)]
enum Campaign {
    /// Distribute series over several servers, and compare the results with those of one cluster.
    Compare(CompareArgs),
    /// Query two Prometheus servers that are killed in turns, and look for gaps, duplicates and false resets.
    HaPair {
        /// Minimum duration.
        #[arg(long, default_value_t = 600)]
        seconds: u64,
    },
    /// Compare Varve with Thanos Query over real Thanos stores that are stopped in turn, and let Thanos Query read Varve.
    Thanos {
        /// The Thanos program.
        program: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
struct CompareArgs {
    /// How the series are distributed.
    #[arg(value_enum, default_values = ["dealt", "regions", "cut"])]
    layouts: Vec<SourceLayout>,
    /// Also run the PromQL test scripts in this directory.
    #[arg(long, value_name = "DIR")]
    scripts: Option<PathBuf>,
    /// Number of random queries.
    #[arg(long, default_value_t = 20_000)]
    queries: usize,
    /// Seed of the first random series.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl GlobalArgs {
    /// Runs the campaign, and returns whether it passed.
    ///
    /// # Errors
    /// A server does not start, or rejects its configuration.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        match &self.campaign {
            Campaign::Compare(args) => self.compare(args, out),
            Campaign::HaPair { seconds } => {
                let duration = Duration::from_secs(*seconds);
                let schedule = PairSchedule { duration, interval_ms: 1_000, phase_scrapes: 20 };
                let report = ha_pair::run(&self.varve, schedule)?;
                writeln!(out, "{report}")?;
                Ok(report.is_clean())
            }
            Campaign::Thanos { program } => thanos::run(&self.varve, program, out),
        }
    }

    fn compare(&self, args: &CompareArgs, out: &mut impl Write) -> anyhow::Result<bool> {
        let scripts = args.scripts.as_deref().map(cases::of_scripts).transpose()?;
        let mut is_clean = true;
        for &layout in &args.layouts {
            let mut run = |name: &str, cases: &mut dyn Iterator<Item = cases::QueryCase>| {
                let watch = Stopwatch::start();
                let report = equivalence::compare(&self.varve, layout, cases)?;
                is_clean &= report.is_clean();
                anyhow::Ok(writeln!(out, "{layout:?}, {name}, {:.0} s: {report}", watch.seconds())?)
            };
            if let Some(scripts) = &scripts {
                run("scripts", &mut scripts.iter().cloned())?;
            }
            if args.queries > 0 {
                run("random queries", &mut cases::random(args.seed, args.queries))?;
            }
        }
        Ok(is_clean)
    }
}
