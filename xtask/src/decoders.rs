//! `cargo xtask fuzz --decoders`: runs the fuzz targets of the decoders for a long time.
//!
//! A target is a property test that mutates valid input. `cargo xtask test` runs a few cases of each, from a fixed seed.
//! Coverage-guided fuzzers would need a nightly compiler and a second build of all dependencies.

use std::hash::{BuildHasher, RandomState};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::build::Cargo;
use crate::process::succeed;

/// Crate and test.
const TARGETS: [(&str, &str); 5] = [
    ("gateway", "fuzz::otlp_protobuf"),
    ("gateway", "fuzz::otlp_json"),
    ("gateway", "fuzz::influx"),
    ("gateway", "fuzz::pushed_text"),
    ("tsdb", "fuzz::tsdb"),
];

/// Runs `cases` of each target whose name contains one of `filters`, or of all.
///
/// # Errors
/// When the tests do not compile, or a case fails. The test then prints the smallest failing input.
pub(crate) fn fuzz(cargo: &Cargo, cases: u32, filters: &[String]) -> Result<()> {
    let mut targets = TARGETS.to_vec();
    targets.retain(|(_, test)| {
        filters.is_empty() || filters.iter().any(|it| test.contains(it.as_str()))
    });
    ensure!(!targets.is_empty(), "no such target; there are {}", TARGETS.map(|it| it.1).join(", "));
    let seed = std::env::var_os("PROPTEST_RNG_SEED")
        .unwrap_or_else(|| RandomState::new().hash_one(0).to_string().into());
    for (package, test) in targets {
        println!("{test}: {cases} cases with PROPTEST_RNG_SEED={}", seed.display());
        let mut tests = Command::new(cargo.quick()?.unit_tests(package)?);
        succeed(
            tests
                .arg(test)
                .env("PROPTEST_CASES", cases.to_string())
                .env("PROPTEST_RNG_SEED", &seed),
        )?;
    }
    Ok(())
}
