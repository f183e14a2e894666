//! After `varve cluster recover`, the printed commands import the partitions that only other data directories have.

use std::fs;
use std::process::Command;

use testkit::command::{succeed, varve};
use testkit::varve::Varve;
use testkit::wait::await_eq;

use crate::{HOUR_MS, SERIES, Site, count};

/// The samples reach into an earlier day, which a repeated import skips by default.
const HOURS: i64 = 26;

/// Starts three nodes with one partition each, and writes samples.
fn filled_cluster(site: &Site, variables: &[(&str, &str)]) -> Vec<Varve> {
    let mut variables = variables.to_vec();
    variables.push(("VARVE_CLUSTER_REPLICATION_FACTOR", "1"));
    let nodes = site.cluster("old", &variables);
    varve(&["cluster", "status", "--wait=2m", "--url", &nodes[0].url()]);
    site.write(&nodes[0], "kept", 0..HOURS);
    nodes
}

/// Kills all nodes, and recovers the first. Returns the output, which has to name the others.
fn recover_first(nodes: &mut [Varve]) -> String {
    nodes.iter_mut().for_each(Varve::kill);
    let path = |node: &Varve| format!("--storage.path={}", node.data.display());
    let advice = varve(&["cluster", "recover", &path(&nodes[0]), "--apply"]);
    for node in &nodes[1..] {
        let preview = varve(&["cluster", "recover", &path(node)]);
        let name = preview.lines().find_map(|line| line.strip_prefix("this is "));
        let name = name.expect("a directory names its node");
        assert!(advice.contains(&format!("its only copy is in {name}")), "{advice}");
    }
    advice
}

/// Returns the arguments of the command in `advice` that begins with `start`.
fn printed<'a>(advice: &'a str, start: &str) -> Vec<&'a str> {
    let line = advice.lines().map(str::trim).find(|line| line.starts_with(start));
    line.expect("the command is printed").split(' ').skip(1).collect()
}

/// Starts `source` on a copy of the directory of `old`, as `advice` says.
fn serve_copy(advice: &str, old: &Varve, source: &mut Varve) {
    let advice = advice.replace("DIR", &old.data.display().to_string());
    succeed(Command::new("cp").args(printed(&advice, "cp ")));
    varve(&printed(&advice, "varve cluster recover"));
    source.data = old.data.with_extension("copy");
    let mut flags = printed(&advice, "varve run").split_off(1);
    // `spawn` adds these two.
    flags.retain(|it| !it.starts_with("--storage.path") && !it.starts_with("--web.listen-address"));
    source.spawn(&flags);
    source.await_log("msg=ready");
    assert!(count(source, "kept") > 0, "{}", source.log());
}

/// Imports the samples of `source`, as `advice` says.
fn import(site: &Site, advice: &str, source: &Varve, recovered: &Varve) {
    let start_seconds = (site.now_ms - HOURS * HOUR_MS) / 1000;
    let advice = advice
        .replace("127.0.0.1:9019", &source.address)
        .replace("DATE", &start_seconds.to_string())
        .replace("URL", &recovered.url());
    varve(&printed(&advice, "varve import"));
}

#[test]
#[ignore = "slow"]
fn the_directories_that_recover_names_can_be_imported_without_shared_storage() {
    let site = Site::new();
    let mut nodes = filled_cluster(&site, &[]);
    let advice = recover_first(&mut nodes);
    assert!(advice.contains("start it without --archive.url and --cluster.*"), "{advice}");
    let mut recovered = site.node("recovered", &[]).on_data_of(&nodes[0]).started();
    let mut source = site.node("source", &[]);
    for old in &nodes[1..] {
        assert!(count(&recovered, "kept") < HOURS * SERIES);
        serve_copy(&advice, old, &mut source);
        import(&site, &advice, &source, &recovered);
        source.stop();
    }
    recovered.stop();
    nodes[0].start();
    assert_eq!(count(&nodes[0], "kept"), HOURS * SERIES);
    let status = nodes[0].await_status("it started empty");
    assert_eq!(status.matches("it started empty").count(), 2, "{status}");
}

#[test]
#[ignore = "slow"]
fn copies_that_start_before_the_recovered_node_leave_the_archive_unchanged() {
    let site = Site::new();
    let archive = site.path("archive");
    let variables = [("VARVE_ARCHIVE_URL", archive.as_str()), ("VARVE_ARCHIVE_COPY_INTERVAL", "0")];
    let mut nodes = filled_cluster(&site, &variables);
    // After an import, ordinary queries of all earlier times need the archive.
    let file = site.path("imported.txt");
    fs::write(&file, format!("imported 1 {}\n", site.now_ms)).unwrap();
    nodes[0].command(&["import", "text", &file, "--yes"]).unwrap();
    let advice = recover_first(&mut nodes);

    let objects = || succeed(Command::new("find").arg(&archive).args(["-printf", "%p %s %T@\n"]));
    let before = objects();
    let mut sources = ["first", "second"].map(|name| site.node(name, &[]));
    for (old, source) in nodes[1..].iter().zip(&mut sources) {
        serve_copy(&advice, old, source);
        source.await_archive("none");
    }
    assert_eq!(objects(), before);

    nodes[0].start();
    nodes[0].await_archive("used");
    for source in &sources {
        import(&site, &advice, source, &nodes[0]);
    }
    await_eq("the samples", &(HOURS * SERIES), || count(&nodes[0], "kept"));
    assert_eq!(count(&nodes[0], "imported"), 1);
}

#[test]
fn a_node_that_serves_a_copy_refuses_settings_that_reach_other_systems() {
    let site = Site::new();
    let variables = [("VARVE_ARCHIVE_READ_ONLY", "true"), ("VARVE_TARGET", "ingester,querier")];
    let mut node = site.node("source", &variables);
    let archive = format!("--archive.url={}", site.path("archive"));
    for (flag, expected) in [
        ("--target=all", "--target=ingester,querier"),
        ("--config.file=prometheus.yml", "remove --config.file"),
        ("--cluster.listen-address=127.0.0.1:0", "remove --cluster."),
        (archive.as_str(), "remove --archive.url"),
    ] {
        let exit = node.start_in_vain(&[flag]);
        assert!(!exit.status.success() && exit.log.contains(expected), "{}", exit.log);
    }
}
