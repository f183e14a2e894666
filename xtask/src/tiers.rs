//! Campaigns for the archive's tiers: random queries, and years of retention.
//!
//! Both are tests that stop early in a suite. An environment variable makes them run for longer.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::build::Cargo;
use crate::test_program;

/// The querier's tests that compare tiers with samples: while all tiers exist, and after the finer ones have expired.
const TESTS: [&str; 2] = [
    "storage::archive::tests::tiers::tiers_give_the_results_of_samples",
    "storage::archive::tests::tiers::expired::expired_tiers_keep_the_promises_of_each_function",
];
/// The tests print this after each batch of queries, followed by their number.
const COMPARED: &str = "compared\t";
/// The number of queries between two lines of progress.
const PROGRESS_QUERIES: u32 = 6_000;

/// Compares tiers with raw samples for at least this many queries.
///
/// # Errors
/// When the tests do not compile, or a result is wrong.
pub(crate) fn fuzz(cargo: &Cargo, queries: u32) -> Result<()> {
    let mut tests = Command::new(cargo.shipped()?.unit_tests("querier")?);
    tests.args(TESTS).arg("--exact").env("VARVE_TIERS_QUERIES", queries.div_ceil(2).to_string());
    // Otherwise proptest records a failure in the source tree. It still prints the input.
    tests.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
    let mut compared = 0;
    let outcome = test_program::run_with(&mut tests, |line| {
        // The name of the test may stand before it.
        let Some((_, more)) = line.split_once(COMPARED) else {
            println!("{line}");
            return Ok(());
        };
        let before = compared / PROGRESS_QUERIES;
        compared += more.parse::<u32>()?;
        if compared / PROGRESS_QUERIES > before {
            println!("{compared} queries compared");
        }
        Ok(())
    });
    outcome.with_context(|| format!("after {compared} queries"))?;
    ensure!(compared >= queries, "only {compared} queries were compared");
    println!("{compared} queries of tiers have the results of samples, or are within their bounds");
    Ok(())
}

/// Runs the compactor's test of retention for three simulated years.
///
/// # Errors
/// When the tests do not compile, or a tier has too much or too little.
pub(crate) fn retention(cargo: &Cargo) -> Result<()> {
    let mut tests = Command::new(cargo.shipped()?.unit_tests("compactor")?);
    println!("three simulated years take about five minutes");
    test_program::run(tests.arg("tests::years").env("RETENTION_CAMPAIGN", "1"))
}
