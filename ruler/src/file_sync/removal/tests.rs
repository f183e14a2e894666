//! What counts as the removal of a rule file, and what as a missing input.

use std::fs;
use std::path::Path;

use cluster::records::Records;
use config::ConfigFile;

use super::*;
use crate::testing::{FILE, RulerSite, read_settings, settings_of};

const GROUP: &str = "groups: [{name: g, rules: [{record: one, expr: vector(1)}]}]";

#[test]
fn only_a_node_that_could_have_found_a_file_removes_it() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    for folder in ["empty", "full", "invalid"] {
        fs::create_dir(path(folder)).unwrap();
    }
    fs::write(path("full/a.yml"), GROUP).unwrap();
    fs::write(path("invalid/a.yml"), "groups: 7").unwrap();
    // A directory that even the superuser cannot list.
    std::os::unix::fs::symlink("loop", path("loop")).unwrap();
    // Whether it is removed for a process that starts, and for one that had it before a reload.
    for (config, file, expected) in [
        ("rule_files: [full/*.yml]", "full/b.yml", [true, true]),
        ("rule_files: [full/a.yml, full/b.yml]", "full/b.yml", [true, true]),
        ("rule_files: [full/*.yml]", "elsewhere/b.yml", [true, true]),
        ("rule_files: []", "full/b.yml", [true, true]),
        ("global: {}", "full/b.yml", [false, true]),
        ("rule_files: [empty/*.yml]", "empty/b.yml", [false, true]),
        ("rule_files: [empty/*.yml]", "elsewhere/b.yml", [false, true]),
        ("rule_files: [full/*.yml, empty/b.yml]", "empty/b.yml", [false, true]),
        ("rule_files: [full/*.yml, missing/*.yml]", "missing/b.yml", [false, false]),
        ("rule_files: [full/*.yml, invalid/*.yml]", "full/b.yml", [false, false]),
        ("rule_files: ['f?ll/*.yml']", "full/b.yml", [true, true]),
        ("rule_files: ['f?ll/*.yml']", "fall/b.yml", [true, true]),
        ("rule_files: ['????/*.yml']", "loop/b.yml", [false, false]),
        ("rule_files: [full/*.yml, 'loop/?/*.yml']", "loop/a/b.yml", [false, false]),
        ("rule_files: [full/*.yml, 'missing/?/*.yml']", "missing/a/b.yml", [false, false]),
        ("rule_files: [full/*.yml, 'empty/?/*.yml']", "empty/a/b.yml", [false, true]),
        ("rule_files: [full/a.yml, 'full/[b.yml']", "full/b.yml", [false, false]),
    ] {
        fs::write(path("prometheus.yml"), config).unwrap();
        let (settings, _) = read_settings(&ConfigFile::load(&path("prometheus.yml")).unwrap(), 0);
        let name = path(file).display().to_string();
        let removed = [false, true]
            .map(|was_seen| is_removed(&settings, &name, &Holding::default(), was_seen));
        assert_eq!(removed, expected, "{config}: {file}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_nobody_has_stays_and_is_reported_until_it_is_deleted_over_http() {
    let site = RulerSite::start(GROUP);
    site.at(10).await;
    let next = site.restart_with(RulerSettings { rule_files: vec![], ..settings_of(GROUP, 0) });
    next.at(600).await;
    assert_eq!(next.keys("unit/rules/").await.len(), 1);
    let (_, rules) = next.ask("GET", "/api/v1/rules", "").await;
    assert!(rules.contains("no running node has their file: /etc/rules.yml;"), "{rules}");
    let alerts = next.get("/api/v1/alerts").await;
    assert_eq!(alerts["alerts"][0]["labels"]["alertname"], "VarveRulesWithoutFile");
    let path = format!("/config/v1/rules/{}", FILE.replace('/', "%2F"));
    assert_eq!(next.ask("DELETE", &path, "").await.0, 202);
    assert_eq!(next.keys("unit/rules/").await, [""; 0]);
    next.at(630).await;
    assert_eq!(next.get("/api/v1/alerts").await["alerts"], serde_json::json!([]));
    let restored = next.restart(GROUP);
    restored.at(640).await;
    assert_eq!(restored.keys("unit/rules/").await.len(), 1, "it needs no reload");
}

/// A process of a node that has read `rule_files: [rules/*.yml]` below `root`, after the process of `site` has crashed.
fn start_next(site: &RulerSite, node: Option<u64>, root: &Path) -> RulerSite {
    let path = root.join("prometheus.yml");
    fs::write(&path, "rule_files: [rules/*.yml]").unwrap();
    site.replace_with(node, read_settings(&ConfigFile::load(&path).unwrap(), 0).0)
}

/// A folder with these files in its folder `rules`.
fn folder_with(files: &[&str]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("rules")).unwrap();
    files.iter().for_each(|file| fs::write(root.path().join("rules").join(file), GROUP).unwrap());
    root
}

#[tokio::test(start_paused = true)]
async fn a_file_stays_while_the_nodes_that_have_it_are_down() {
    let (site, root) = (RulerSite::start("groups: []"), folder_with(&["a.yml", "b.yml"]));
    let holder = start_next(&site, Some(1), root.path());
    holder.at(10).await;
    fs::remove_file(root.path().join("rules/b.yml")).unwrap();
    let other = start_next(&holder, Some(2), root.path());
    other.at(600).await;
    assert_eq!(other.keys("unit/rules/").await.len(), 2);
    let holder = start_next(&other, Some(1), root.path());
    holder.at(620).await;
    assert_eq!(holder.keys("unit/rules/").await.len(), 1);
    assert_eq!(holder.keys("holder/").await.len(), 2, "those of a.yml");
    assert!(!holder.parts.context.problems.has(ProblemKind::RulesWithoutFile));
}

#[tokio::test(start_paused = true)]
async fn an_empty_file_ends_its_rules_only_as_a_removed_one_does() {
    let (site, root) = (RulerSite::start("groups: []"), folder_with(&["a.yml"]));
    let holder = start_next(&site, Some(1), root.path());
    holder.at(10).await;
    fs::write(root.path().join("rules/a.yml"), "").unwrap();
    let other = start_next(&holder, Some(2), root.path());
    other.at(100).await;
    assert_eq!(other.keys("unit/rules/").await.len(), 1);
    let holder = start_next(&other, Some(1), root.path());
    holder.at(120).await;
    assert_eq!(holder.keys("unit/rules/").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_last_file_of_a_folder_ends_with_a_restart_but_not_with_a_missing_volume() {
    let (site, root) = (RulerSite::start("groups: []"), folder_with(&["a.yml"]));
    let (rules, volume) = (root.path().join("rules"), root.path().join("volume"));
    let first = start_next(&site, None, root.path());
    first.at(10).await;
    fs::rename(&rules, &volume).unwrap();
    fs::create_dir(&rules).unwrap();
    let unmounted = start_next(&first, None, root.path());
    unmounted.at(600).await;
    assert_eq!(unmounted.keys("unit/rules/").await.len(), 1);
    fs::remove_dir(&rules).unwrap();
    fs::rename(&volume, &rules).unwrap();
    fs::remove_file(rules.join("a.yml")).unwrap();
    let emptied = start_next(&unmounted, None, root.path());
    emptied.at(620).await;
    assert_eq!(emptied.keys("unit/rules/").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_holder_has_its_documented_form() {
    let site = RulerSite::start(GROUP);
    site.at(1).await;
    let record = site.records.read("holder/").await.unwrap().records.remove(0);
    assert_eq!(&*record.key, "holder/anonymous/%2Fetc%2Frules.yml/stateless");
    assert_eq!(record.value, r#"{"folder":null}"#);
    let holding: Holding = unpack(br#"{"folder":"131-1767361020000000000","later":1}"#).unwrap();
    assert_eq!(holding.folder.as_deref(), Some("131-1767361020000000000"));
}

#[tokio::test(start_paused = true)]
async fn a_file_belongs_to_other_rulers_if_they_have_had_it_for_longer_than_a_rollout() {
    let (mut foreign, files) = (ForeignFiles::default(), ["replaced", "other"]);
    for running in [&files[..], &files[..], &files[1..]] {
        running.iter().for_each(|file| foreign.observe(file));
        tokio::time::advance(Duration::from_mins(6)).await;
    }
    assert_eq!(files.map(|file| foreign.contains(file)), [false, true]);
    foreign.retain(|_| false);
    assert!(!foreign.contains("other"));
}
