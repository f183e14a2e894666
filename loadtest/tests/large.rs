//! The benchmark `large` at a tiny size, from its command line to its table.

use std::process::Command;

use testkit::command::succeed;

#[test]
#[ignore = "needs victoria-metrics"]
fn a_trial_fills_the_table_and_its_figures_are_kept() {
    let folder = tempfile::tempdir().expect("there is room");
    let run = |flag: &str| {
        let program = std::env::var_os("CARGO_BIN_EXE_varve-loadtest").expect("cargo sets it");
        let mut command = Command::new(program);
        command.args(["large", "--varve=unused", "--any-build", "--series=4k", "--scrapes=8"]);
        command.args(["--interval-ms=250", "--victoria-metrics=victoria-metrics", flag, "--keep"]);
        succeed(command.arg(folder.path()))
    };
    let table = run("--only=victoria-metrics");
    let figure = |name: &str| -> f64 {
        let row = table.lines().find_map(|line| line.strip_prefix(&format!("| {name} | ")));
        let cell = row.and_then(|row| row.split(' ').next()?.parse().ok());
        cell.unwrap_or_else(|| panic!("there is no figure for {name}:\n{table}"))
    };
    for name in [
        "CPU per sample, µs",
        "bytes written per sample",
        "longest write, ms",
        "peak memory, MB",
        "join over a fifth of the series, ms",
        "all series with limit=100, ms",
    ] {
        assert!(figure(name) > 0.0, "{name}:\n{table}");
    }
    // Of the 13 scrapes, one has staleness markers. The server loses those of its last seconds.
    let correct = figure("samples read back correctly");
    assert!(correct > 0.0, "{table}");
    assert_eq!(correct + figure("… acknowledged, but lost"), 12_000.0, "{table}");
    assert_eq!(figure("… changed, duplicated or never sent"), 0.0, "{table}");
    assert_eq!(run("--print"), table);
}
