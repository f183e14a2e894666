//! The clients of these tests.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use testkit::http::{HttpResponse, send};
use testkit::varve::Varve;
use testkit::wait::await_for;

/// `headers` each end with a line break.
pub(crate) fn post(node: &Varve, path: &str, headers: &str, body: &[u8]) -> HttpResponse {
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: varve\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    send(&node.address, &[head.as_bytes(), body].concat())
}

/// Runs a function of `clients.py` in `folder`, and returns what it prints.
pub(crate) fn python(folder: &Path, arguments: &[&str]) -> String {
    let program = std::env::var_os("VARVE_SENDERS_PYTHON3");
    let program = program.expect("run this test with `cargo xtask test`, which installs Python");
    let mut command = Command::new(program);
    command.env_clear().current_dir(folder).args(["-c", include_str!("clients.py")]);
    let output = command.args(arguments).output().expect("Python is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Polls until `is_so`, and fails with the node's log if that takes too long.
pub(crate) fn await_that(what: &str, node: &Varve, mut is_so: impl FnMut() -> bool) {
    let seen = await_for(what, Duration::from_secs(90), || is_so().then_some(()));
    assert!(seen.is_some(), "timed out waiting for {what}:\n{}", node.log());
}
