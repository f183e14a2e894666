//! What counts as the removal of a rule file, and what as a missing input.

use std::fs;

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
    ] {
        fs::write(path("prometheus.yml"), config).unwrap();
        let (settings, _) = read_settings(&ConfigFile::load(&path("prometheus.yml")).unwrap(), 0);
        let name = path(file).display().to_string();
        let removed = [false, true].map(|was_seen| is_removed(&settings, &name, was_seen));
        assert_eq!(removed, expected, "{config}: {file}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_nobody_has_stays_until_it_is_deleted_over_http() {
    let site = RulerSite::start(GROUP);
    site.at(10).await;
    let next = site.restart_with(RulerSettings { rule_files: vec![], ..settings_of(GROUP, 0) });
    next.at(600).await;
    assert_eq!(next.keys("unit/rules/").await.len(), 1);
    let path = format!("/config/v1/rules/{}", FILE.replace('/', "%2F"));
    assert_eq!(next.ask("DELETE", &path, "").await.0, 202);
    assert_eq!(next.keys("unit/rules/").await, [""; 0]);
    let restored = next.restart(GROUP);
    restored.at(610).await;
    assert_eq!(restored.keys("unit/rules/").await.len(), 1, "it needs no reload");
}
