//! The chart as a dependency of another chart.

use std::process::Command;

use testkit::command::succeed;
use testkit::installed::installed;

use super::Release;
use crate::parent_chart;

#[test]
#[ignore = "needs helm"]
fn a_parent_chart_can_enable_it_under_an_alias() {
    let parent = parent_chart();
    let render = |values: &str| {
        let mut helm = Command::new(installed("VARVE_HELM"));
        helm.args(["template", "varve"]).arg(parent.path());
        succeed(helm.args(["--namespace=monitoring", "--set", values]))
    };
    let enabled = Release::parse(&render("metrics.enabled=true,global.team=a"));
    assert_eq!(enabled.0, Release::render("").0);
    assert_eq!(render("metrics.enabled=false").trim(), "");
    assert_eq!(Release::render("enabled: false").ignored_keys(), ["enabled"]);
}
