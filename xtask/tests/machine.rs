//! Builds and suites on a machine that has other checkouts, or lacks programs.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::command::{outcome, succeed};

/// Creates a package with the repository's settings for Cargo. Its program prints `word`.
fn create_checkout(root: &Path, word: &str) -> std::io::Result<()> {
    fs::create_dir_all(root.join("src"))?;
    fs::create_dir_all(root.join(".cargo"))?;
    for file in [".cargo/config.toml", ".cargo/workspace-wrapper"] {
        fs::copy(Path::new("..").join(file), root.join(file))?;
    }
    fs::write(root.join("Cargo.toml"), "[package]\nname = 'word'\nedition = '2024'\n")?;
    fs::write(root.join("src/main.rs"), format!("fn main() {{ print!({word:?}) }}"))
}

#[test]
fn checkouts_that_share_a_build_directory_run_their_own_programs() {
    let machine = tempfile::tempdir().unwrap();
    for name in ["a", "b"] {
        create_checkout(&machine.path().join(name), name).unwrap();
    }
    for name in ["b", "a", "b"] {
        let mut cargo = Command::new("cargo");
        cargo.args(["run", "--quiet"]).current_dir(machine.path().join(name));
        cargo.env("CARGO_BUILD_BUILD_DIR", machine.path().join("build"));
        cargo.env_remove("CARGO_TARGET_DIR").env_remove("RUSTC_WORKSPACE_WRAPPER");
        assert_eq!(succeed(&mut cargo), name);
    }
}

#[test]
fn the_full_suite_lists_each_missing_program_once_and_installs_nothing() {
    let empty = tempfile::tempdir().unwrap();
    let mut xtask = Command::new(std::env::var_os("CARGO_BIN_EXE_xtask").unwrap());
    xtask.args(["test", "--full"]).env("PATH", empty.path()).env("XDG_CACHE_HOME", empty.path());
    let (code, text) = outcome(&mut xtask);
    assert_eq!(code, Some(1), "{text}");
    for program in ["g++", "chromium", "prometheus", "cargo-nextest", "node", "moto", "virtualenv"]
    {
        assert_eq!(text.matches(&format!("\n  {program} ")).count(), 1, "{program}: {text}");
    }
    assert!(text.contains("micromamba") && text.contains("--install"), "{text}");
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 0);
}
