//! Builds, tests, checks and benchmarks Varve: `cargo xtask <command>`.
//!
//! A newcomer needs two commands: `dev` starts a node, and `test` runs the tests. The help lists ten; the steps of `test`,
//! `verify` and `fix` are hidden commands, which the help of those three names.

#![expect(clippy::print_stdout, reason = "a command-line tool answers on standard output")]

mod aliases;
mod before;
mod bench;
mod benchmark_chart;
mod build;
mod cache;
mod campaign;
mod checkout;
mod checks;
mod dashboards;
mod decoders;
mod dist;
mod greeting;
mod instructions;
mod loadtest;
mod machine;
mod notices;
mod pages;
mod process;
mod servers;
mod simulate;
mod suite;
mod test_program;
mod tidy;
mod tiers;
mod up;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use build::{Cargo, Profile};
use clap::{Parser, Subcommand};

#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask", about, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,

    #[command(flatten)]
    cargo: Cargo,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Build and start a node or a cluster, with the development build.
    Dev(up::Up),
    /// Build and start a node or a cluster, with the optimized build.
    Up(up::Up),
    /// Run the tests, or those of one crate.
    #[command(
        after_help = "`cargo xtask conformance DIR` runs only the tests that need Prometheus' PromQL test scripts."
    )]
    Test(suite::Test),
    /// Check a change: house rules, dependencies, lints, documentation and tests.
    #[command(after_help = "Changes no files. These steps can also run alone:
  cargo xtask tidy    house rules, in a second
  cargo xtask deny    licenses, sources and duplicate versions of dependencies
  cargo xtask lint    rustfmt and clippy")]
    Verify,
    /// Format the code, apply clippy's fixes, and regenerate documents.
    #[command(after_help = "These commands regenerate one kind of file:
  cargo xtask dashboards         Grafana's dashboards, from xtask/src/dashboards
  cargo xtask benchmark-chart    the chart of docs/benchmarks.md, from its first table
  cargo xtask notices            deploy/NOTICES.txt, from the linked libraries")]
    Fix,
    /// Run a benchmark.
    #[command(subcommand)]
    Bench(bench::Bench),
    /// Run a long fault or comparison campaign.
    #[command(subcommand)]
    Campaign(campaign::Campaign),
    /// Run k6's load scenarios against local nodes.
    K6(loadtest::Forwarded),
    /// Build a program as it is shipped, and print its path.
    Build {
        #[arg(default_value = "varve", value_parser = ["varve", "varve-loadtest"])]
        program: String,
    },
    /// Build the tarball, Debian package, OCI image and Helm chart in `target/dist`.
    Dist(dist::Dist),
    /// Run the tests that need Prometheus' PromQL test scripts.
    #[command(hide = true)]
    Conformance {
        /// The folder with the scripts: `promql/promqltest/testdata` in a checkout of Prometheus.
        #[arg(value_name = "DIR")]
        folder: Option<PathBuf>,
    },
    /// Check the format and the lints, of tests too.
    #[command(hide = true)]
    Lint,
    /// Check the licenses, sources and duplicate versions of dependencies.
    #[command(hide = true)]
    Deny {
        /// Also check them against the RustSec advisory database, which is downloaded.
        #[arg(long)]
        advisories: bool,
    },
    /// Generate Grafana's dashboards again, after their sources have changed.
    #[command(hide = true)]
    Dashboards,
    /// Draw the chart of the benchmarks again, after their first table has changed.
    #[command(hide = true)]
    BenchmarkChart,
    /// Generate the license notices again, after a dependency has changed.
    #[command(hide = true)]
    Notices,
    /// Check the house rules that the compiler does not enforce.
    #[command(hide = true)]
    Tidy,
    #[command(hide = true)]
    Greet(greeting::Greet),
}

fn main() -> ExitCode {
    match parse().and_then(run) {
        Ok(()) => ExitCode::SUCCESS,
        // The causes in one line: a backtrace would be of this tool, not of what went wrong.
        Err(error) => {
            println!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn parse() -> Result<Cli> {
    let args: Vec<_> = std::env::args_os().skip(1).collect();
    let args = args.iter().map(|arg| arg.to_str().with_context(|| format!("{arg:?} is not UTF-8")));
    let args = aliases::translate(&args.collect::<Result<Vec<_>>>()?)?;
    Ok(Cli::parse_from(["xtask"].into_iter().chain(args)))
}

fn run(Cli { command, cargo }: Cli) -> Result<()> {
    match command {
        Command::Up(up) => up.run(&cargo, Profile::Release),
        Command::Build { program } => {
            println!("{}", cargo.shipped()?.program(&program)?.display());
            Ok(())
        }
        Command::Dist(dist) => dist.run(&cargo),
        Command::Test(test) => test.run(&cargo),
        Command::Conformance { folder } => suite::conformance(&cargo, folder.as_deref()),
        Command::Lint => verify::lint(&cargo),
        Command::Deny { advisories } => verify::deny(&cargo, advisories),
        Command::Verify => verify::verify(&cargo),
        Command::Fix => verify::fix(&cargo),
        Command::Bench(bench) => bench.run(&cargo),
        Command::Campaign(campaign) => campaign.run(&cargo),
        Command::K6(args) => campaign::build_and_run_k6(&cargo, args),
        Command::Dev(dev) => dev.run(&cargo, Profile::Dev),
        Command::Dashboards => dashboards::write(&build::root()),
        Command::BenchmarkChart => benchmark_chart::write(&build::root()),
        Command::Notices => notices::write(&build::root()),
        Command::Tidy => tidy::run(&build::root()),
        Command::Greet(greet) => greet.run(),
    }
}
