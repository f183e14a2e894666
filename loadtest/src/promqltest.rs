//! `varve-loadtest promqltest`: all scripts of a folder through each engine, with a line for each.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use promql_oracle::engines::StartEngine;
use promql_oracle::promqltest::suite::{complaints, run_file, run_mutated, scripts};
use promql_oracle::{Engine, MetricNameRemoval};

/// Arguments of `promqltest`.
#[derive(Debug, Args)]
pub struct SuiteArgs {
    /// The folder whose `*.test` files are run.
    folder: PathBuf,
    /// Run only this engine; may be given several times.
    #[arg(long = "engine", value_name = "ENGINE")]
    engines: Vec<String>,
    /// Instead change one expectation of each file, and check that the file fails.
    #[arg(long)]
    mutate: bool,
    /// Run only the files whose names contain this text.
    #[arg(long, default_value = "")]
    only: String,
}

/// Statements and queries of many scripts.
#[derive(Debug, Default)]
struct Counts {
    passed: usize,
    failed: usize,
    executions: usize,
}

impl SuiteArgs {
    /// Runs the scripts through each engine that was asked for, or through `all`.
    ///
    /// # Errors
    /// When there are no scripts, one cannot be read, or an engine does not start.
    pub fn run(
        &self,
        all: &[&str],
        start: StartEngine,
        out: &mut impl Write,
    ) -> anyhow::Result<ExitCode> {
        let chosen: Vec<_> = self.engines.iter().map(String::as_str).collect();
        let mut total = Counts::default();
        for name in if chosen.is_empty() { all } else { &chosen } {
            writeln!(out, "{name}")?;
            let mut engine = start(name, MetricNameRemoval::Delayed)?;
            let counts = self.run_engine(&mut *engine, out)?;
            engine.proves_something().map_err(anyhow::Error::msg)?;
            let Counts { passed, failed, executions } = counts;
            writeln!(out, "  {passed} passed, {failed} failed, {executions} queries")?;
            total.passed += passed;
            total.failed += failed;
        }
        writeln!(out, "{} passed, {} failed", total.passed, total.failed)?;
        Ok(if total.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn run_engine(&self, engine: &mut dyn Engine, out: &mut impl Write) -> anyhow::Result<Counts> {
        let mut counts = Counts::default();
        for path in scripts(&self.folder)? {
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            if !name.contains(&self.only) {
                continue;
            }
            if self.mutate {
                let line = run_mutated(&path, engine)?;
                writeln!(out, "  {name}: fails as expected with line {line} changed")?;
                counts.passed += 1;
                continue;
            }
            let report = run_file(&path, engine)?;
            let failed = report.evals - report.passed;
            writeln!(out, "  {name}: {}/{failed}", report.passed)?;
            write!(out, "{}", complaints(&name, &report))?;
            counts.passed += report.passed;
            counts.failed += failed;
            counts.executions += report.executions;
        }
        Ok(counts)
    }
}
