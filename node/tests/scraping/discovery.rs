//! What `varve check` reports about service discovery and file patterns.

use std::fs;
use std::process::Command;

use testkit::command::{outcome, program};

const JOB: &str = "scrape_configs: [{job_name: a, file_sd_configs: [{files: ['node?.json']}]}]";
const NOMAD_JOB: &str = "scrape_configs: [{job_name: a, nomad_sd_configs: [{}]}]";

/// Whether the check passes, and its output.
fn check(what: &str, configuration: &str) -> (bool, String) {
    let directory = tempfile::tempdir().expect("there is room for a directory");
    for (name, bytes) in [
        ("prometheus.yml", configuration.as_bytes()),
        ("jobs.yml", NOMAD_JOB.as_bytes()),
        ("node1.json", b"[{\"Targets\": [\"a:1\"], \"labels\": {\"city\": \"K\xf6ln\"}}]"),
    ] {
        fs::write(directory.path().join(name), bytes).expect("there is room for a file");
    }
    let mut command = Command::new(program());
    let (code, text) =
        outcome(command.args(["check", what, "prometheus.yml"]).current_dir(&directory));
    (code == Some(0), text)
}

#[test]
fn an_unsupported_mechanism_is_a_warning_and_fails_the_check_of_targets() {
    let alerting = format!("{JOB}\nalerting: {{alertmanagers: [{{nomad_sd_configs: [{{}}]}}]}}");
    for configuration in [&alerting, NOMAD_JOB, "scrape_config_files: ['job*.yml']"] {
        let (passes, output) = check("config", configuration);
        assert!(passes && output.contains("warning: nomad_sd_configs of "), "{output}");
        let (passes, output) = check("targets", configuration);
        assert!(!passes && output.contains("failed: nomad_sd_configs: "), "{output}");
    }
    assert!(check("targets", &NOMAD_JOB.replace("[{}]", "[]")).0);
}

#[test]
fn target_files_are_found_and_decoded_as_in_prometheus() {
    let (passes, output) = check("targets", JOB);
    assert!(passes && output.contains("city=\"K\u{fffd}ln\""), "{output}");
}

#[test]
fn a_malformed_pattern_is_an_error() {
    for text in ["rule_files: ['[a*']", "scrape_config_files: ['[a*']", &JOB.replace('?', "[")] {
        let (passes, output) = check("config", text);
        assert!(!passes && output.contains("syntax error in pattern"), "{output}");
    }
}
