//! Runs a test again as a process in new namespaces, which a thread of the test program cannot enter by itself.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// Set only for the isolated process.
const DIRECTORY: &str = "ISOLATED_TEST_DIRECTORY";

/// Shows that the isolated process ran the test: a test program also succeeds if no test has the given name.
const PASSED: &str = "passed";

/// The test's directory, if this is the isolated process.
pub(crate) fn directory() -> Option<PathBuf> {
    std::env::var_os(DIRECTORY).map(PathBuf::from)
}

/// The isolated process calls this at the end of its test.
pub(crate) fn pass(directory: &Path) {
    fs::write(directory.join(PASSED), "").unwrap();
}

/// Appends the calling test to `wrapper`, which creates the namespaces, and runs it. Keeps `directory` if the test fails.
pub(crate) fn run_again(wrapper: &mut Command, directory: TempDir) {
    wrapper.arg(std::env::current_exe().unwrap());
    wrapper.args(["--exact", "--include-ignored", "--nocapture"]);
    wrapper.arg(std::thread::current().name().unwrap());
    let status = wrapper.env(DIRECTORY, directory.path()).status().unwrap();
    if !(status.success() && directory.path().join(PASSED).exists()) {
        panic!("the isolated test failed; its logs are in {}", directory.keep().display());
    }
}
