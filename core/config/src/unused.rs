//! What is valid in a configuration and has no effect in this version, with what to do instead.

use super::inline::Checked;
use super::scrape_job::ScrapeJob;
use super::sections::discovery::{Discovery, UNSUPPORTED};
use super::sections::{Sections, kubernetes};
use super::yaml::YamlDocument;

/// Sections that have none at all.
const SECTIONS: [(&str, &str); 2] =
    [("runtime", "it configures the Go runtime"), ("tracing", "no traces are exported yet")];

/// One line for each of the `present` sections that has no effect, or for what has none in it.
pub(super) fn sections(present: &[&str], sections: &Sections) -> Vec<String> {
    let is_present = |(key, _): &&(&str, &str)| present.contains(key);
    let unused = SECTIONS.iter().filter(is_present);
    let mut lines: Vec<_> =
        unused.map(|(key, why)| format!("{key} has no effect: {why}")).collect();
    if sections.global.as_ref().is_some_and(|Checked(global)| global.query_log_file.is_some()) {
        let line = "global.query_log_file has no effect: --query.log-slower-than logs queries";
        lines.push(line.to_owned());
    }
    let storage = sections.storage.iter().flat_map(|Checked(storage)| storage.unused());
    lines.extend(
        storage.map(|key| format!("storage.{key} has no effect: it tunes Prometheus' TSDB")),
    );
    let alertmanagers = sections.alerting.iter().flat_map(|it| it.alertmanagers.iter().flatten());
    for (i, entry) in alertmanagers.enumerate() {
        let owner = format!("entry {} in alerting.alertmanagers", i + 1);
        lines.extend(unsupported(&entry.inline.discovery, &owner));
    }
    lines
}

/// A line if `kubernetes_resources` has no value. It needs no key, so that looks as if it were enabled.
pub(super) fn empty_section(document: &YamlDocument<'_>) -> Option<String> {
    let key = kubernetes::KEY;
    let is_empty = document.root().entry(key).is_some_and(|entry| entry.node.is_null());
    is_empty
        .then(|| format!("{key} has no effect without a value: to enable it, write {key}: {{}}"))
}

/// One line for each unsupported discovery mechanism of a job.
pub(super) fn discovery(job: &ScrapeJob) -> Vec<String> {
    unsupported(&job.targets.discovery, &format!("the job {:?}", job.name))
}

fn unsupported(discovery: &Discovery, owner: &str) -> Vec<String> {
    let keys = discovery.unsupported().map(|(key, _)| key);
    keys.map(|key| format!("{key} of {owner} has no effect: {UNSUPPORTED}")).collect()
}
