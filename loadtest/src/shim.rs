//! A disk and a clock that go wrong on demand, for processes that are started with them.
//!
//! What it can do is said in `shim/machine.c`, which stands between the process and the C library.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

const SOURCE: &str = include_str!("../shim/machine.c");

/// Names the library that a process loads first.
pub const PRELOAD: &str = "LD_PRELOAD";
/// Names the folder whose files switch faults on.
pub const FAULTS: &str = "VARVE_TEST_FAULTS";
/// Has the disk say that it has what it was never asked to keep.
pub const LIE: &str = "VARVE_TEST_LIE";
/// Lets the fault `low` change how much free space a volume reports.
pub const STATFS: &str = "VARVE_TEST_STATFS";
/// By how many seconds the clock is wrong.
pub const SKEW_S: &str = "VARVE_TEST_SKEW_S";
/// By how many seconds the fault `step` shifts the clock.
pub const STEP_S: &str = "VARVE_TEST_STEP_S";

/// Compiles the shim into `folder`; a C compiler is there, since RocksDB needs one.
///
/// # Errors
/// When it is not, or the shim does not compile.
pub fn build(folder: &Path) -> anyhow::Result<PathBuf> {
    let (source, library) = (folder.join("machine.c"), folder.join("machine.so"));
    fs::write(&source, SOURCE)?;
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o"]).arg(&library).arg(&source);
    let status = cc.arg("-ldl").status().context("cc is missing (apt-get install gcc)")?;
    ensure!(status.success(), "the shim does not compile");
    Ok(library)
}
