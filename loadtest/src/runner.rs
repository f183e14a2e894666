//! The runner of the benchmarks that load a data set into several servers, and then query them.
//!
//! ```text
//!  Programs ─► entrants ─┬─► load: each in turn, until background work ends ─► contenders ─► CPU, memory, disk ─► table
//!             Samples ───┘                                    query sets ─► rounds, or totals ──────────────────────┘
//! ```
//!
//! A benchmark provides its [`Samples`] and its query sets. [`rounds`] times a set as a browser loads it, warm or after a
//! restart. [`totals`] times each query of a large set alone, and adds the times. All servers get the same samples and the
//! same requests, and a time counts only if their responses agree.

pub(crate) mod background;
pub(crate) mod contender;
pub(crate) mod query;
mod responses;
pub(crate) mod rounds;
pub(crate) mod table;
pub(crate) mod totals;

use std::fs;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context, anyhow};
use model::Day;
use serde::Serialize;
use serde::de::DeserializeOwned;
use testkit::clock::now_ms;

use crate::report::Report;
use crate::server::{Product, version};
use crate::shipped;
use crate::year::load::DAY_MS;
use contender::{Contender, Entrant};

/// 11:55 UTC: five minutes before an even hour, the most samples are not yet in blocks.
pub(crate) const END_MINUTE: u32 = 715;

/// The programs that a benchmark compares.
#[derive(Debug, clap::Args)]
pub(crate) struct Programs {
    /// The varve binary.
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) varve: String,
    /// Accept a varve binary that is not the shipped build, for profiling.
    #[arg(long)]
    any_build: bool,
    /// An earlier varve binary, which gets a column of its own.
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) before: Option<PathBuf>,
    /// The binary of single-node VictoriaMetrics; without it, there are no ratios.
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) victoria_metrics: Option<PathBuf>,
}

/// The samples of a benchmark. Every call sends the same ones.
pub(crate) trait Samples {
    /// The range of their timestamps.
    fn range_ms(&self) -> Range<i64>;

    /// Sends all of them in the order of time. `urls` are the base URLs of the entrant's nodes.
    fn send(&self, entrant: Entrant<'_>, urls: &[String]) -> anyhow::Result<()>;

    /// Whether Prometheus and an earlier Varve keep their default query limits, as the current Varve always does.
    fn tests_query_limits(&self) -> bool {
        false
    }

    /// Whether to skip the fixed waits that only make figures repeatable.
    fn is_smoke_test(&self) -> bool {
        false
    }
}

impl Programs {
    /// The programs that were given, with Varve last. Fails if Varve is not the shipped build.
    pub(crate) fn checked(&self) -> anyhow::Result<Vec<(Product, PathBuf)>> {
        if !self.any_build {
            shipped::program(&self.varve).map_err(|reason| anyhow!("--varve: {reason}"))?;
        }
        let programs = [
            (Product::VictoriaMetrics, self.victoria_metrics.clone()),
            (Product::Before, self.before.clone()),
            (Product::Varve, Some(PathBuf::from(&self.varve))),
        ];
        Ok(programs.into_iter().filter_map(|(product, path)| Some((product, path?))).collect())
    }
}

pub(crate) fn print_versions(
    programs: &[(Product, PathBuf)],
    out: &mut impl Write,
) -> anyhow::Result<()> {
    for (product, program) in programs {
        writeln!(out, "- {product}: {}", version(program)?)?;
    }
    Ok(())
}

/// The last time up to `now_ms` at which a UTC day reached this minute. Data sets end at a fixed time of day, because
/// results depend on how much of them is in chunks, blocks and the archive.
pub(crate) fn end_ms(now_ms: i64, minute: u32) -> i64 {
    now_ms - (now_ms - i64::from(minute) * 60_000).rem_euclid(DAY_MS)
}

/// The last [`END_MINUTE`] before the first call, so that all loads and queries of a run agree on it.
pub(crate) fn default_end_ms() -> i64 {
    static END_MS: LazyLock<i64> = LazyLock::new(|| end_ms(now_ms(), END_MINUTE));
    *END_MS
}

/// The end of the days that a data set may import. A node that receives writes still has the last three.
pub(crate) fn imported_until_ms(end_ms: i64) -> i64 {
    Day::of(end_ms - 3 * DAY_MS).end_ms()
}

/// The settings with which an earlier run has loaded `folder`. If there are none, records and returns `new`.
pub(crate) fn kept_or<T: Serialize + DeserializeOwned>(folder: &Path, new: T) -> anyhow::Result<T> {
    let path = folder.join("dataset.json");
    if path.exists() {
        return serde_json::from_slice(&fs::read(&path)?)
            .with_context(|| format!("read {}", path.display()));
    }
    fs::create_dir_all(folder)?;
    fs::write(path, serde_json::to_vec(&new)?)?;
    Ok(new)
}

/// Starts the entrants below `folder`, sends the samples to those that lack them, and waits for all background work.
///
/// List Varve first, so that the wait for its next checkpoint passes while the others are loaded.
pub(crate) fn load<'a>(
    entrants: impl IntoIterator<Item = Entrant<'a>>,
    folder: &Path,
    samples: &impl Samples,
    report: &Report,
) -> anyhow::Result<Vec<Contender>> {
    let mut contenders = Vec::new();
    for entrant in entrants {
        contenders.push(Contender::start(entrant, folder, samples, report)?);
    }
    for contender in &mut contenders {
        report.tell(&format!("waiting for {}", contender.product))?;
        contender.settle(samples)?;
    }
    Ok(contenders)
}
