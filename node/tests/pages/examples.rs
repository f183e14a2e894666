//! Runs the pages in `docs/examples`, with the real Prometheus, SeaweedFS and k6.
//!
//! These pages run several servers from one shell. The test stands in for that shell's job control and `export`, and
//! replaces the well-known ports with free ones.

use std::fs;
use std::process::Command;

use testkit::command::outcome;
use testkit::installed::installed;
use testkit::ports::{free_address, free_socket_address};
use testkit::terminal::Terminal;
use testkit::varve::Varve;

use super::{DEFAULT, steps, take};

/// The addresses of the second node and of Prometheus on the pages.
const OTHER_ADDRESSES: [&str; 2] = ["127.0.0.1:9010", "127.0.0.1:9090"];
/// The last command of a page that starts servers.
const STOP_JOBS: &str = "kill $(jobs -p)";

fn read(name: &str) -> String {
    fs::read_to_string(format!("../docs/examples/{name}")).expect("a page is text")
}

/// Runs the commands of `page`, and checks their output.
fn check(page: &str) {
    let mut terminal = Terminal::new();
    let mut page = page.replace(DEFAULT, &terminal.address);
    for address in OTHER_ADDRESSES {
        page = page.replace(address, &free_address());
    }
    // A query's value follows its timestamp. Without the `Z`, a digit of the timestamp would match the value.
    let steps = steps(&page.replace("}  …  ", "}  …Z  "));
    assert!(steps.iter().any(|step| !step.answer.is_empty()), "the page shows no output to check");
    let mut jobs = Vec::new();
    for step in steps {
        println!("{}", step.command);
        if let Some(assignments) = step.command.strip_prefix("export ") {
            terminal.variables.extend(assignments.split(' ').map(variable));
        } else if let Some(command) = step.command.strip_suffix(" &") {
            jobs.push(start_job(&terminal, command));
        } else if step.command == STOP_JOBS {
            jobs.clear();
        } else {
            take(&mut terminal, &step);
        }
    }
    assert!(jobs.is_empty(), "the page leaves servers running");
}

fn variable(assignment: &str) -> (&'static str, String) {
    let (name, value) = assignment.split_once('=').expect("a variable has a value");
    (name.to_owned().leak(), value.trim_matches('\'').to_owned())
}

/// Starts a server with the directory and variables of `parent`. Dropping the result kills the server.
fn start_job(parent: &Terminal, command: &str) -> Terminal {
    // Without the redirection, a failing test prints the end of the server's log.
    let (command, _) = command.split_once(" &> ").expect("a server logs to a file");
    let mut job = Terminal::new();
    job.variables.clone_from(&parent.variables);
    job.start(&format!("env --chdir='{}' {command}", parent.folder.path().display()));
    job
}

#[test]
#[ignore = "needs curl, prometheus"]
fn prometheus_writes_to_a_node() {
    check(&read("remote_write.md"));
}

#[test]
#[ignore = "needs curl, seaweedfs"]
fn imported_history_reaches_all_tiers_in_a_bucket() {
    let free_port = || free_socket_address().expect("a port is free").port();
    let s3_port = free_port();
    let http = ["master", "volume", "filer"].map(|part| format!("-{part}.port={}", free_port()));
    let grpc = ["master", "volume", "filer", "s3"]
        .map(|part| format!("-{part}.port.grpc={}", free_port()));
    // A new server stalls for over ten seconds if it creates several volumes at once.
    let server = format!(
        "WEED_MASTER_VOLUME_GROWTH_COPY_1=1 '{}' server -s3.port={s3_port} {} {}",
        installed("VARVE_WEED").display(),
        http.join(" "),
        grpc.join(" ")
    );
    check(&read("s3.md").replace(":8333", &format!(":{s3_port}")).replace("weed server", &server));
}

#[test]
#[ignore = "needs curl, prometheus"]
fn a_global_endpoint_reads_two_regions_and_reports_a_failed_one() {
    check(&read("global.md"));
}

#[test]
#[ignore = "needs k6, python"]
fn the_k6_smoke_test_loses_no_sample() {
    let script = fs::canonicalize("../loadtest/k6/run").expect("the script is in the repository");
    let command = format!("$ '{}' --k6 '{}'", script.display(), installed("VARVE_K6").display());
    check(&read("k6.md").replace("$ loadtest/k6/run", &command));
}

#[test]
#[ignore = "needs k6"]
fn k6_fails_if_it_cannot_count_the_acknowledged_samples() {
    let folder = tempfile::tempdir().unwrap();
    let node = Varve::new(folder.path()).started();
    let mut k6 = Command::new(installed("VARVE_K6"));
    k6.args(["run", "--no-usage-report", "--address", &free_address(), "../loadtest/k6/test.js"]);
    k6.env("URLS", node.url()).env("API", node.url().trim_start_matches("http://"));
    let (code, output) = outcome(&mut k6);
    assert!(code != Some(0) && output.contains("cannot check for lost samples"), "{output}");
    assert!(!output.contains("rw_lost_samples") && !output.contains("\"fails\""), "{output}");
}

#[test]
#[ignore = "needs k6, python"]
fn the_k6_script_names_a_missing_program_and_a_stopped_node() {
    let stopped = format!("http://{}", free_address());
    for (flag, value, cause) in [
        ("--varve", "missing/varve", "--varve: cannot find the program missing/varve"),
        ("--k6", "missing/k6", "--k6: cannot find the program missing/k6"),
        ("--url", stopped.as_str(), "does not respond: dial: connection refused"),
    ] {
        let mut script = Command::new("../loadtest/k6/run");
        script.arg("--k6").arg(installed("VARVE_K6")).args([flag, value, "smoke"]);
        let (code, output) = outcome(&mut script);
        assert!(code != Some(0) && output.contains(cause), "{output}");
    }
}
