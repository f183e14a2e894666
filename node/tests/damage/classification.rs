//! Only corruption and missing files are damage. Advice to restore or truncate intact data would lose samples.

use std::fs;
use std::process::Command;

use loadtest::small_load;
use testkit::command::{outcome, program, varve};

use super::{data_files, written};

#[test]
#[ignore = "slow"]
fn too_many_open_files_are_not_damage() {
    let directory = tempfile::tempdir().unwrap();
    let (mut node, ledger) = written(directory.path());
    node.stop();
    let mut failures = 0;
    // Each limit fails a later step of opening the two databases, until one is sufficient.
    for limit in 8..128 {
        let script =
            format!(r#"ulimit -n {limit} && exec "$0" recover --apply --storage.path "$1""#);
        let (code, output) = outcome(
            Command::new("sh").args(["-c", script.as_str()]).arg(program()).arg(&node.data),
        );
        if code == Some(0) {
            assert!(output.contains("nothing is damaged"), "{limit}: {output}");
            break;
        }
        assert!(output.contains("Too many open files"), "{limit}: {output}");
        assert!(!output.contains("damaged") && !output.contains("backup"), "{limit}: {output}");
        failures += 1;
    }
    assert!(failures > 0, "no limit was too low");
    node.start();
    small_load::assert_all_there(&node.url(), &ledger);
}

#[test]
#[ignore = "slow"]
fn a_missing_manifest_is_damage() {
    let directory = tempfile::tempdir().unwrap();
    let (mut node, _) = written(directory.path());
    node.stop();
    for file in data_files(&node.data.join("state")) {
        if file.file_name().unwrap().to_string_lossy().starts_with("MANIFEST") {
            fs::remove_file(file).unwrap();
        }
    }
    let report = varve(&["recover", &format!("--storage.path={}", node.data.display())]);
    assert!(report.contains("restore the directory from a backup"), "{report}");
}
