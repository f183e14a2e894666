//! The program that the tests start.

use std::path::PathBuf;
use std::process::Command;

/// The one that was built with the tests, unless `VARVE_UNDER_TEST` names another, as `cargo xtask test --long` does.
pub fn program() -> PathBuf {
    let path = ["VARVE_UNDER_TEST", "CARGO_BIN_EXE_varve"].into_iter().find_map(std::env::var_os);
    path.expect("cargo says where it is").into()
}

/// Runs a command that has to succeed, and returns what it prints.
pub fn varve(arguments: &[&str]) -> String {
    ask(arguments).expect("the command succeeds")
}

/// Runs a command, and returns what it prints; as an error, what was typed and what it says when it fails.
pub fn ask(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program()).args(arguments).output().expect("the binary was built");
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr)))
}
