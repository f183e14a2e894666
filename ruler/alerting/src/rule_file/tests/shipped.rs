//! The rules in `deploy/rules`: valid, about metrics that there are, and each alert with a test and a runbook.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use model::labels::METRIC_NAME;

use super::*;
use crate::group::AlertingRule;
use crate::lint::DuplicateRules;
use crate::unit_test::UnitTestFile;

/// From the folder of this crate, where tests run.
const RULES: &str = "../../deploy/rules";
const RUNBOOKS: &str = "docs/operations/runbooks.md";
const EXTERNAL_URL: &str = "{{ $externalURL }}";

/// Metrics that whoever scrapes writes, and the beginning of those of a node_exporter.
const SCRAPED: &str = "up";
const HOST: &str = "node_";

/// The names of a histogram's series end so.
const OF_HISTOGRAMS: [&str; 3] = ["_bucket", "_count", "_sum"];

fn text(path: &str) -> String {
    fs::read_to_string(Path::new("../..").join(path)).unwrap()
}

fn files(folder: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|it| it == "yml")).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{folder} has no files");
    paths
}

fn read_groups(path: &Path) -> Vec<RuleGroup> {
    let text = fs::read_to_string(path).unwrap();
    let file = RuleFile::read(&path.display().to_string(), &text, &RuleFileOptions::default());
    let file = file.unwrap_or_else(|mistakes| panic!("{mistakes:#?}"));
    assert_eq!(DuplicateRules::find(&file.groups).map(|it| it.to_string()), None);
    file.groups
}

fn groups() -> Vec<RuleGroup> {
    files(RULES).iter().flat_map(|path| read_groups(path)).collect()
}

fn alerts(groups: &[RuleGroup]) -> Vec<&AlertingRule> {
    let rules = groups.iter().flat_map(|group| &group.rules);
    let alerts = rules.filter_map(|rule| match rule {
        Rule::Alerting(alert) => Some(alert),
        Rule::Recording(_) => None,
    });
    alerts.collect()
}

#[test]
fn shipped_rules_ask_for_metrics_that_there_are() {
    let groups = groups();
    let page = text("docs/reference/metrics.md") + &text("docs/reference/dashboard_metrics.md");
    let documented = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let rules = || groups.iter().flat_map(|group| &group.rules);
    let known: BTreeSet<&str> =
        documented.chain(rules().map(Rule::name)).chain([SCRAPED]).collect();
    let is_known = |name: &str| {
        let histogram = OF_HISTOGRAMS.iter().find_map(|end| name.strip_suffix(end));
        name.starts_with(HOST)
            || known.contains(name)
            || histogram.is_some_and(|it| known.contains(it))
    };
    for rule in rules() {
        for selector in rule.expression().expr().selectors() {
            let name = selector.iter().find(|matcher| matcher.name() == METRIC_NAME);
            let name = name.expect("each selector names its metric").value();
            assert!(is_known(name), "{}: there is no metric {name}", rule.name());
        }
    }
}

#[test]
fn each_shipped_alert_has_a_severity_a_runbook_and_a_test() {
    let page = text(RUNBOOKS);
    // The ruler checks the runbooks of its built-in alerts.
    let (runbooks, _) = page.split_once("\n## Built-in alerts\n").unwrap();
    let headings: BTreeSet<&str> =
        runbooks.lines().filter_map(|line| line.strip_prefix("### ")).collect();
    let tests = files(&format!("{RULES}/tests"));
    let tests: String = tests.iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    let groups = groups();
    let alerts = alerts(&groups);
    for alert in &alerts {
        let name = alert.name.as_str();
        let severity = alert.labels["severity"].text();
        assert!(["critical", "warning", "info"].contains(&severity), "{name}: {severity}");
        assert!(!alert.annotations["summary"].text().is_empty(), "{name}");
        assert!(!alert.annotations["description"].text().is_empty(), "{name}");
        let runbook = format!("{EXTERNAL_URL}/{RUNBOOKS}#{}", name.to_lowercase());
        assert_eq!(alert.annotations["runbook_url"].text(), runbook);
        assert!(headings.contains(name), "{RUNBOOKS} has no section {name}");
        let in_tests = [format!("alertname: {name}\n"), format!("alertname=\"{name}\"")];
        assert!(in_tests.iter().any(|it| tests.contains(it)), "{name} has no test");
    }
    let names: BTreeSet<&str> = alerts.iter().map(|alert| alert.name.as_str()).collect();
    assert_eq!(
        headings.difference(&names).collect::<Vec<_>>(),
        [&""; 0],
        "runbooks without an alert"
    );
}

#[test]
#[ignore = "slow"]
fn shipped_alerts_fire_when_they_should() {
    let folder = format!("{RULES}/tests");
    for path in files(&folder) {
        let name = path.display().to_string();
        let text = fs::read_to_string(&path).unwrap();
        let file = UnitTestFile::read(&name, &text, &RuleFileOptions::default()).unwrap();
        let rules = file.rule_files.iter().map(|rules| Path::new(&folder).join(rules));
        let groups: Vec<RuleGroup> = rules.flat_map(|path| read_groups(&path)).collect();
        let failures = file.tests.iter().flat_map(|test| file.run(test, &groups, false).failures);
        assert_eq!(failures.collect::<String>(), "", "{name}");
    }
}
