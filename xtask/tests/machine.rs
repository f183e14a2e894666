//! Builds and suites on a machine that has other checkouts, or lacks programs.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::command::{outcome, succeed};
use testkit::installed::installed;

/// Creates a package with the repository's settings for Cargo. Its program prints `word`.
fn create_checkout(root: &Path, word: &str) -> std::io::Result<()> {
    fs::create_dir_all(root.join("src"))?;
    fs::create_dir_all(root.join(".cargo"))?;
    for file in [".gitattributes", ".cargo/config.toml", ".cargo/workspace-wrapper"] {
        fs::copy(Path::new("..").join(file), root.join(file))?;
    }
    fs::write(root.join("Cargo.toml"), "[package]\nname = 'word'\nedition = '2024'\n")?;
    fs::write(root.join("src/main.rs"), format!("fn main() {{ print!({word:?}) }}"))
}

/// `cargo run` in the checkout `name` of a machine.
fn cargo_run(machine: &Path, name: &str) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.args(["run", "--quiet"]).current_dir(machine.join(name));
    cargo.env("CARGO_BUILD_BUILD_DIR", machine.join("build"));
    cargo.env_remove("CARGO_TARGET_DIR").env_remove("RUSTC_WORKSPACE_WRAPPER");
    cargo
}

#[test]
fn checkouts_that_share_a_build_directory_run_their_own_programs() {
    let machine = tempfile::tempdir().unwrap();
    for name in ["a", "b"] {
        create_checkout(&machine.path().join(name), name).unwrap();
    }
    for name in ["b", "a", "b"] {
        assert_eq!(succeed(&mut cargo_run(machine.path(), name)), name);
    }
}

#[test]
#[ignore = "needs git"]
fn a_clone_with_the_line_endings_of_git_for_windows_builds() {
    let machine = tempfile::tempdir().unwrap();
    create_checkout(&machine.path().join("origin"), "a").unwrap();
    for arguments in [
        "-C origin init",
        "-C origin add --all",
        "-C origin -c user.name=test -c user.email=test@example.com commit --message=test",
        "clone --config core.autocrlf=true origin clone",
    ] {
        let mut git = Command::new("git");
        git.args(arguments.split(' ')).env("GIT_CONFIG_GLOBAL", "/dev/null");
        succeed(git.current_dir(machine.path()));
    }
    assert_eq!(succeed(&mut cargo_run(machine.path(), "clone")), "a");
}

#[test]
#[ignore = "needs sccache"]
fn a_checkout_builds_with_sccache() {
    let machine = tempfile::tempdir().unwrap();
    create_checkout(&machine.path().join("a"), "a").unwrap();
    let sccache = installed("VARVE_TEST_SCCACHE");
    let server =
        [("SCCACHE_DIR", "cache"), ("SCCACHE_SERVER_UDS", "socket"), ("SCCACHE_CONF", "none")];
    let server = server.map(|(variable, name)| (variable, machine.path().join(name)));
    let mut cargo = cargo_run(machine.path(), "a");
    let result = outcome(cargo.env("RUSTC_WRAPPER", &sccache).envs(server.clone()));
    succeed(Command::new(sccache).arg("--stop-server").envs(server));
    assert_eq!(result, (Some(0), "a".to_owned()));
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
