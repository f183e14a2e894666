//! The clients of these tests.

use std::path::Path;
use std::process::Command;

use testkit::command::succeed;
use testkit::http::HttpResponse;
use testkit::installed::installed;
use testkit::varve::Varve;

/// `headers` each end with a line break.
pub(crate) fn post(node: &Varve, path: &str, headers: &str, body: &[u8]) -> HttpResponse {
    node.request(&format!("POST {path}"), headers, body)
}

/// Runs a function of `clients.py` in `folder`, and returns what it prints.
pub(crate) fn python(folder: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(installed("VARVE_SENDERS_PYTHON3"));
    command.env_clear().current_dir(folder).args(["-c", include_str!("clients.py")]);
    succeed(command.args(arguments)).trim().to_owned()
}
