//! One node with millions of series, through the sealing of all its chunks, beside `VictoriaMetrics`.
//!
//! ```text
//!  workload ─► sender ─► trial: creation, timed load with rules, queries, kill ─► read_back ─► figures ─► results
//! ```
//!
//! A trial has the machine to itself, and takes most of an hour. So each stores its figures in a file, and the tables show
//! all stored trials of the same load.

mod checkpoints;
mod figures;
mod queries;
mod read_back;
mod results;
mod rules;
mod sender;
mod trial;
mod workload;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::value_parser;
use testkit::clock::now_ms;

use crate::runner::Programs;
use crate::server::{Product, version};
use figures::Figures;
use results::Results;
use trial::Trial;
use workload::{Profile, REQUEST_SERIES, Workload};

/// The IDs of series, including replaced ones, must stay far below 2^32.
const SERIES_MAX: u32 = 50_000_000;

/// Arguments of `large`.
#[derive(Debug, clap::Args)]
pub struct LargeArgs {
    #[command(flatten)]
    programs: Programs,
    /// Numbers of active series, such as 5M or 200k.
    #[arg(long, value_delimiter = ',', value_parser = parse_series, default_value = "1M,5M,10M")]
    series: Vec<u32>,
    /// Run only these servers.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Product>,
    /// Send as fast as the server accepts, without rules, and with checkpoints after the same number of samples.
    #[arg(long)]
    short: bool,
    /// Number of timed scrapes. The default lasts 35 minutes.
    #[arg(long, default_value_t = Profile::STANDARD.scrapes, value_parser = value_parser!(u32).range(8..=240))]
    scrapes: u32,
    /// Scrape interval. Rules, checkpoints and waits are shortened with it, to check the benchmark itself.
    #[arg(long, default_value_t = Profile::STANDARD.interval_ms, value_parser = value_parser!(u32).range(250..=15_000))]
    interval_ms: u32,
    /// Directory for the figures of each server and size, and for the data of the running server.
    #[arg(long, value_name = "DIR", default_value = "target/bench-large")]
    keep: PathBuf,
    /// Run nothing, and print the figures that are kept.
    #[arg(long)]
    print: bool,
}

impl LargeArgs {
    /// Runs each server with each size, and prints the tables of these and earlier trials.
    ///
    /// # Errors
    /// A server fails, Varve loses or changes a sample, or its rules see no samples. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let profile =
            Profile { is_paced: !self.short, scrapes: self.scrapes, interval_ms: self.interval_ms };
        let folder = std::path::absolute(self.keep.join(profile.name()))?;
        let programs = if self.print { Vec::new() } else { self.selected_programs()? };
        let mut failures = Vec::new();
        for series in &self.series {
            for (product, program) in &programs {
                let workload = Workload::new(profile, *series, now_ms());
                if let Err(error) = measure(*product, program, &workload, &folder) {
                    failures.push(format!("{product} with {series} series: {error:#}"));
                }
            }
        }
        let printed = Results::read(&folder).and_then(|results| results.print(profile, out));
        ensure!(failures.is_empty(), "some trials have failed:\n{}", failures.join("\n"));
        printed
    }

    fn selected_programs(&self) -> anyhow::Result<Vec<(Product, PathBuf)>> {
        let mut programs = self.programs.checked()?;
        for product in &self.only {
            let is_given = programs.iter().any(|(given, _)| given == product);
            ensure!(is_given, "--only: no program is given for {product}");
        }
        programs.retain(|(product, _)| self.only.is_empty() || self.only.contains(product));
        Ok(programs)
    }
}

/// Stores the figures after each step, so that a failure or an interruption keeps the earlier ones.
fn measure(
    product: Product,
    program: &Path,
    workload: &Workload,
    folder: &Path,
) -> anyhow::Result<()> {
    let figures = Figures::new(product, workload.series(), version(program)?);
    let mut trial = Trial::start(program, workload, figures, folder)?;
    trial.create_series()?;
    for step in [Trial::load, Trial::query, Trial::kill, Trial::read_back] {
        let outcome = step(&mut trial);
        if let Err(error) = &outcome {
            trial.figures.notes.push(format!("The trial has failed: {error:#}."));
        }
        trial.figures.store(folder)?;
        outcome?;
    }
    trial.finish()
}

fn parse_series(text: &str) -> anyhow::Result<u32> {
    let series: u32 = text.replace('M', "000000").replace('k', "000").parse()?;
    ensure!(
        (1..=SERIES_MAX).contains(&series) && series.is_multiple_of(REQUEST_SERIES),
        "it must be a multiple of {REQUEST_SERIES}, and at most {SERIES_MAX}"
    );
    Ok(series)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_a_whole_number_of_requests() {
        let sizes = ["10M", "200k", "4000", "1k", "0", "51M"].map(|text| parse_series(text).ok());
        assert_eq!(sizes, [Some(10_000_000), Some(200_000), Some(4_000), None, None, None]);
    }
}
