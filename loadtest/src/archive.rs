//! Five days of samples go to a node, and then to a cluster, while days leave for the archive, and nodes, compactors and
//! the store are killed: is every acked sample there once?
//!
//! ```text
//!  one node       five days ─► node ─► a folder            killed again and again
//!  three nodes    five days ─► nodes ─► SeaweedFS          a node or the store is killed, a partition is split
//!                    └ ledgers ─► verify, when the first days have left the partitions
//! ```

pub mod object_store;
mod one_node;
mod stores;
mod three_nodes;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use testkit::clock::now_ms;

use crate::blast::{Blast, BlastReport, Pace};
use crate::fleet::{Fleet, Shape};
use crate::identity::{Cadence, mix};
use crate::ledger::LoadPlan;
use crate::overview::Overview;
use crate::verify::{VerifyReport, verify};
pub use stores::StoresArgs;
pub(crate) use stores::verdict;

const DAY_MS: i64 = 24 * 3_600_000;
/// How far the samples reach back.
const SPAN_MS: i64 = 5 * DAY_MS;
/// So much leaves the partitions at any hour of the day: samples stay until two more days are closed, and half a day.
const LEAVES_MS: i64 = 2 * DAY_MS;
/// Faults come after so many milliseconds without any.
const CALM_MS: std::ops::Range<u64> = 1_000..8_000;

/// What to run.
#[derive(Debug, clap::Args)]
pub struct ArchiveArgs {
    /// The varve binary.
    #[arg(long)]
    pub varve: PathBuf,
    /// The SeaweedFS binary, for the cluster's archive (package `seaweedfs` of conda-forge).
    #[arg(long, default_value = "weed")]
    pub weed: PathBuf,
    /// Folder for data, logs and ledgers. It is removed if the run passes.
    #[arg(long, default_value = "archive")]
    pub folder: PathBuf,
    /// Simulated hosts of a thousand series each.
    #[arg(long, default_value_t = 2)]
    pub hosts: u32,
    /// Seconds between two samples of a series.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    pub step_s: u32,
    /// Duration of the load, in seconds; 0 sends at the maximum rate.
    #[arg(long, default_value_t = 120)]
    pub length_s: u32,
    /// Random seed for the faults. Defaults to the current time.
    #[arg(long)]
    pub seed: Option<u64>,
}

/// What was sent, and what is there.
type LoadResult = (BlastReport, VerifyReport);

impl ArchiveArgs {
    /// Runs both parts. Says whether every acked sample was there once.
    ///
    /// # Errors
    /// When a node does not come back, takes no load, or keeps days that should have left.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let seed = self.seed.unwrap_or_else(|| mix(now_ms().unsigned_abs()) % 1_000_000);
        writeln!(out, "seed {seed}")?;
        let [one, three] = ["one-node", "three-nodes"].map(|name| self.folder.join(name));
        fs::create_dir_all(&one).with_context(|| format!("create {}", one.display()))?;
        fs::create_dir_all(&three).with_context(|| format!("create {}", three.display()))?;
        let is_clean = report("one node", &one_node::run(self, seed, &one, out)?, out)?
            && report("three nodes", &three_nodes::run(self, seed, &three, out)?, out)?;
        if is_clean {
            fs::remove_dir_all(&one)?;
            fs::remove_dir_all(&three)?;
        } else {
            writeln!(out, "data and logs are in {}", self.folder.display())?;
        }
        Ok(is_clean)
    }

    /// Numbers, and native histograms.
    fn loads(&self, url: &str, folder: &Path) -> [Blast; 2] {
        [Shape::Node, Shape::Histograms].map(|shape| self.load(url, shape, folder))
    }

    /// Five days that end now, with a ledger in `folder`.
    fn load(&self, url: &str, shape: Shape, folder: &Path) -> Blast {
        let (run, hosts, series_per_host) = match shape {
            Shape::Histograms => ("histograms", 1, 100),
            _ => ("numbers", self.hosts, 1_000),
        };
        let (series, step_ms) = (hosts * series_per_host, i64::from(self.step_s) * 1_000);
        let ticks = u32::try_from(SPAN_MS / step_ms).unwrap_or(u32::MAX);
        let samples = f64::from(series) * f64::from(ticks);
        let load = LoadPlan {
            fleet: Fleet { hosts, series_per_host, run: run.to_owned(), shape },
            cadence: Cadence { start_ms: now_ms() / step_ms * step_ms - SPAN_MS, step_ms },
            samples_per_request: series.min(500),
        };
        Blast {
            pace: Pace {
                rate: (self.length_s > 0).then(|| samples / f64::from(self.length_s)),
                resend_percent: 5,
                patience: Duration::from_secs(300),
                has_late: true,
                ..Pace::default()
            },
            ledger: Some(folder.join(run)),
            ..Blast::new(url.to_owned(), load, ticks)
        }
    }
}

/// How long to wait before the next fault.
fn calm(seed: u64, fault: u64) -> Duration {
    let random = mix(seed << 16 | fault);
    Duration::from_millis(CALM_MS.start + random % (CALM_MS.end - CALM_MS.start))
}

/// Waits until the first days of some loads have left all partitions, and reads them back.
fn read_back(
    url: &str,
    loads: &[Blast],
    sent: Vec<BlastReport>,
) -> anyhow::Result<Vec<LoadResult>> {
    let start_ms = loads.iter().map(|blast| blast.load.cadence.start_ms).max().unwrap_or_default();
    let has_left = |now: &Overview| {
        let mut partitions = now.partitions.iter();
        let left_ms = start_ms + LEAVES_MS;
        let has_left = partitions.all(|one| one.left_ms.is_some_and(|left| left >= left_ms));
        (has_left && !now.partitions.is_empty()).then_some(())
    };
    Overview::await_that(url, has_left).context("archive the first days")?;
    let ledgers = loads.iter().filter_map(|blast| blast.ledger.as_deref());
    sent.into_iter().zip(ledgers).map(|(sent, ledger)| Ok((sent, verify(url, ledger)?))).collect()
}

/// Tells what has come of a part, and whether all is well.
fn report(part: &str, loads: &[LoadResult], out: &mut impl Write) -> anyhow::Result<bool> {
    let mut is_clean = true;
    for (sent, found) in loads {
        let (samples, rate) = (sent.samples_acked, sent.samples_per_second / 1e3);
        write!(out, "{part}: {samples} samples acked, {rate:.0} k a second")?;
        if found.is_clean() {
            writeln!(out, ", each stored once")?;
            continue;
        }
        is_clean = false;
        writeln!(out, ", {:?}", found.violations)?;
        found.examples.iter().try_for_each(|example| writeln!(out, "  {example}"))?;
    }
    Ok(is_clean)
}
