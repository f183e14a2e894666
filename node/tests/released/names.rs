//! The routes of a released version still answer, and the manual still has its metrics and error ids.
//!
//! Other checks tie the manual to the program: `inside/reference.rs` for metrics, `cargo xtask tidy` for error ids.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde::Deserialize;
use testkit::answers::read;

use crate::{archive, files_below};

const EXPECTED: &str = "names.json";
pub(crate) const FILES: [&str; 1] = [EXPECTED];

const MANUAL: &str = "../docs";
const METRIC_TYPES: [&str; 4] = ["counter", "gauge", "histogram", "summary"];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Names {
    routes: Vec<String>,
    metrics: Vec<String>,
    errors: Vec<String>,
}

pub(crate) fn check(version: &str) {
    let Names { routes, metrics, errors } = read(version, EXPECTED);
    let manual = manual();
    let documented: BTreeSet<_> = manual.lines().filter_map(metric).collect();
    assert_all_exist(&metrics, "varve_planted_total", |name| documented.contains(name));
    let documented: BTreeSet<_> = manual.lines().filter_map(error_id).collect();
    assert_all_exist(&errors, "err-planted", |id| documented.contains(id));

    // Routes of the ruler answer 404 to a tenant without rules or an Alertmanager configuration.
    let folder = tempfile::tempdir().expect("there is room");
    let node = archive::start(version, folder.path());
    let client = node.client().of_tenant(archive::TENANT);
    let answers = |route: &str| client.get(route, &[]).expect("the node answers").0 != 404;
    assert_all_exist(&routes, "/planted", answers);
}

/// `planted` has never existed: it shows that `exists` can fail.
fn assert_all_exist(names: &[String], planted: &str, exists: impl Fn(&str) -> bool) {
    assert!(!names.is_empty(), "{EXPECTED} has no names like {planted}");
    let names = names.iter().map(String::as_str).chain([planted]);
    assert_eq!(names.filter(|name| !exists(name)).collect::<Vec<_>>(), [planted]);
}

/// The text of all pages.
fn manual() -> String {
    let files = files_below(Path::new(MANUAL)).into_iter();
    let pages = files.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let pages = pages.map(|path| fs::read_to_string(path).expect("a page is text"));
    pages.collect::<Vec<_>>().join("\n")
}

/// The metric that a row of a table describes.
fn metric(line: &str) -> Option<&str> {
    let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
    METRIC_TYPES.iter().any(|kind| rest.starts_with(kind)).then_some(name)
}

/// The error id in a heading.
fn error_id(line: &str) -> Option<&str> {
    let mut words = line.strip_prefix('#')?.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    words.find(|word| word.starts_with("err-varve-"))
}
