//! History that `promtool` writes as blocks, and the command that imports it.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use testkit::command::{outcome, program, succeed};
use testkit::query::seconds;
use testkit::varve::Varve;

pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;
pub(crate) const STEP_MS: i64 = 240_000;

/// Writes blocks of a constant, a counter with resets and a gauge with gaps, all with jittered timestamps that avoid whole
/// seconds. Returns the number of samples.
pub(crate) fn write_blocks(directory: &Path, labels: &str, start_ms: i64, end_ms: i64) -> u64 {
    let (mut text, mut count) = (String::new(), 0);
    for metric in ["up", "requests_total", "temperature"] {
        for step in 0..(end_ms - start_ms) / STEP_MS {
            let value = match metric {
                "up" => 1.0,
                "requests_total" => (1_000 + step % 1_777 * 13 + step % 7) as f64,
                _ if step % 500 < 20 => continue,
                _ => (step * 7_919 % 401) as f64 / 8.0 - 5.0,
            };
            let time = seconds(start_ms + step * STEP_MS + 100 + step * step % 11);
            writeln!(text, "{metric}{{{labels}}} {value} {time}").expect("a string grows");
            count += 1;
        }
    }
    let file = directory.with_extension("om");
    fs::write(&file, text + "# EOF\n").expect("the directory is writable");
    let mut promtool = Command::new("promtool");
    promtool.args(["tsdb", "create-blocks-from", "openmetrics", "--max-block-duration=162h"]);
    succeed(promtool.arg(file).arg(directory));
    count
}

/// `varve import`, with a work directory beside `source`.
pub(crate) fn import(node: &Varve, kind: &str, source: &Path) -> Command {
    let mut command = Command::new(program());
    command.args(["import", kind]).arg(source).args(["--url", &node.url()]);
    command.arg("--work-dir").arg(source.with_file_name("work")).stdin(Stdio::null());
    command
}

/// All output of a command that has to exit with 1.
pub(crate) fn fail(command: &mut Command) -> String {
    let (code, text) = outcome(command);
    assert_eq!(code, Some(1), "{command:?}: {text}");
    text
}

/// The result of an import that has to succeed.
pub(crate) fn result(command: &mut Command) -> Value {
    let json: Value = serde_json::from_str(&succeed(command.arg("-ojson"))).expect("it is JSON");
    json["result"].clone()
}
