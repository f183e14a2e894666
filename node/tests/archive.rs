//! What a node says of an archive that it cannot use. `hand_over.rs` and `pages/storage.rs` have those that it can.

use std::fs;
use std::process::Command;

use loadtest::shim;
use serde_json::Value;
use testkit::command::{outcome, program};
use testkit::varve::Varve;

/// Waits until what the node says of its archive is as `wanted`.
fn await_status(node: &Varve, wanted: impl Fn(&Value) -> bool) -> Value {
    node.await_for("the archive's status", || {
        let status: Value = node.client().data("/api/v1/status/archive", &[]).ok()?;
        wanted(&status).then_some(status)
    })
}

#[test]
#[ignore = "slow"]
fn a_full_folder_is_told_and_used_once_there_is_room() {
    let folder = tempfile::tempdir().expect("there is room");
    let library = shim::build(folder.path()).expect("the shim compiles");
    let fault = folder.path().join("archive_full");
    fs::write(&fault, "").expect("the folder is writable");
    let archive = folder.path().join("archive").display().to_string();
    let mut node = Varve::new(folder.path())
        .with_variable("VARVE_ARCHIVE_URL", &archive)
        .with_variable(shim::PRELOAD, &library.display().to_string())
        .with_variable(shim::FAULTS, &folder.path().display().to_string());
    node.start();
    let told = await_status(&node, |status| status["error_id"] == "err-varve-archive-away");
    let said = told["error"].as_str().expect("an error is text");
    assert!(said.contains("No space left on device"), "{said}");
    fs::remove_file(&fault).expect("it is there");
    await_status(&node, |status| status["state"] == "used");
}

#[test]
fn commands_that_only_read_find_the_archive_by_the_storage_path() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = Varve::new(folder.path()).started();
    await_status(&node, |status| status["state"] == "used");
    let run = |command: &str, storage_path: &std::path::Path| {
        let mut varve = Command::new(program());
        outcome(varve.args(["archive", command]).env("VARVE_STORAGE_PATH", storage_path))
    };
    let (code, text) = run("ls", &node.data);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains(&node.data.join("archive").display().to_string()), "{text}");
    assert_eq!(run("verify", &node.data).0, Some(0));
    for (code, text) in [run("accept-loss", &node.data), run("ls", &folder.path().join("none"))] {
        assert_eq!(code, Some(1), "{text}");
        assert!(text.contains("set --archive.url"), "{text}");
    }
}

#[test]
fn a_wrong_archive_stops_the_start_and_no_password_is_repeated() {
    let folder = tempfile::tempdir().expect("there is room");
    for (url, text) in [
        ("s3://key:s3cret@metrics", "--archive.url cannot be used: it contains a password"),
        ("s3://metrics?secret_key=s3cret", "it has a parameter \"secret_key\""),
        ("archive", "it must be an absolute path like"),
        ("/dev/null/archive", "cannot use the directory /dev/null/archive as archive"),
    ] {
        let exit = Varve::new(folder.path()).start_in_vain(&[&format!("--archive.url={url}")]);
        assert_eq!(exit.status.code(), Some(1), "{}", exit.log);
        assert!(exit.log.contains(text) && !exit.log.contains("s3cret"), "{}", exit.log);
    }
}
