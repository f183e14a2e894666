//! What operators reach for while a node runs: its log level, and profiles as `promtool` collects them.
//!
//! Needs `promtool` of the package `prometheus`.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use testkit::clock::this_second_ms;
use testkit::command::succeed;
use testkit::varve::Varve;
use testkit::wait::await_for;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_component_logs_more_as_soon_as_its_level_is_changed() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path()).with_variable("VARVE_WEB_ENABLE_LIFECYCLE", "true");
    node.start();
    let answer = node.request("PUT /-/log-level?level=openraft=trace", "", b"");
    assert_eq!(answer.status, 200, "{}", answer.text());
    assert!(answer.text().contains("openraft=trace,"), "{}", answer.text());
    let is_quiet = answer.text().contains("openraft::raft=off");
    assert!(
        is_quiet,
        "abandoned calls, and calls to a stopped replica, are not errors: {}",
        answer.text()
    );
    // Its timer logs at this level, and by default nothing but errors.
    node.await_log("level=debug target=openraft");
    node.stop();
}

fn run(folder: &Path, program: &str, arguments: &[&str]) -> String {
    succeed(Command::new(program).args(arguments).current_dir(folder))
}

#[test]
#[ignore = "needs promtool"]
fn promtool_collects_all_that_it_asks_for() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path()).with_variable("VARVE_WEB_ENABLE_PPROF", "true");
    node.start();
    let mut promtool = Command::new("promtool")
        .args(["debug", "all", &node.url()])
        .current_dir(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool is installed");
    // The queries use CPU time, which is to be found.
    let (client, now_ms) = (node.client(), this_second_ms());
    let ended = await_for("promtool to end", 3 * TIMEOUT, || {
        client.vector("sum_over_time(vector(1)[1h:10ms])", now_ms).expect("the node answers");
        promtool.try_wait().expect("the child is ours")
    });
    assert!(ended.is_some(), "{}", node.log());
    let said = promtool.wait_with_output().expect("it has ended");
    assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    run(folder.path(), "tar", &["-xzf", "debug.tar.gz"]);
    // The names in a profile stand in it as text.
    for (file, name) in [
        ("cpu.pb", "tokio::runtime"),
        ("heap.pb", "in use"),
        ("goroutine.pb", "http-connection"),
        ("threadcreate.pb", "varve-worker"),
        ("block.pb", "does not measure"),
        ("mutex.pb", "does not measure"),
        ("trace.pb", "Only Go programs"),
        ("metrics.txt", "varve_http_requests_total"),
    ] {
        let text =
            run(folder.path(), "grep", &["--recursive", "--text", "--include", file, name, "."]);
        assert!(!text.is_empty(), "{file} lacks {name}");
    }
    node.stop();
}
