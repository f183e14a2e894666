//! What is valid in a configuration and has no effect in this version, with what to do instead.

use serde_json::Value;

use super::inline::Checked;
use super::scrape_job::ScrapeJob;
use super::sections::Sections;
use super::shown;

/// Sections that have none at all.
const SECTIONS: [(&str, &str); 4] = [
    ("runtime", "it configures the Go runtime"),
    ("remote_read", "queries read this node only"),
    ("tracing", "no traces are exported yet"),
    ("otlp", "OTLP is not supported yet"),
];

/// Where targets are looked for.
const DISCOVERY: [&str; 8] = [
    "static_configs",
    "file_sd_configs",
    "http_sd_configs",
    "dns_sd_configs",
    "kubernetes_sd_configs",
    "consul_sd_configs",
    "docker_sd_configs",
    "ec2_sd_configs",
];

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
    if present.contains(&"storage") && !sections.is_archive_all_of_storage() {
        let line = "storage has no effect except for archive: use the --storage.* flags";
        lines.push(line.to_owned());
    }
    lines
}

/// One line for each place where the targets of a job are not looked for.
pub(super) fn discovery(job: &ScrapeJob) -> Vec<String> {
    let Ok(Value::Object(places)) = shown::value(&job.targets.discovery) else { return vec![] };
    let unused = places.keys().filter(|place| !DISCOVERY.contains(&place.as_str()));
    let line = |place| {
        format!(
            "{place} of the job {:?} has no effect: this service discovery is not supported yet; serve the \
             targets over HTTP, and add the URL to http_sd_configs",
            job.name
        )
    };
    unused.map(line).collect()
}
