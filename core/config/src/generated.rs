//! Scrape jobs that were generated from Kubernetes objects. They are read and checked as those of the file are.

use serde_json::Value;

use super::ConfigFile;
use super::inline::{Checked, With};
use super::scrape_job::ScrapeJob;
use super::sections::global::Global;
use super::sections::scrape::Job;
use super::{shown, yaml};

/// Keys that a file shows, but whose values an object may take from a Secret.
const REFERENCED_KEYS: [&str; 4] = ["username", "client_id", "ca", "cert"];

impl ConfigFile {
    /// Whether the file, or one that it names, has a job with this name.
    #[must_use]
    pub fn has_job(&self, name: &str) -> bool {
        self.jobs.iter().any(|job| job.name == name)
    }

    /// Reads one job in the format of `scrape_configs`. It inherits from `global`, and its `kubernetes_sd_configs` use the
    /// connection of `kubernetes_resources`, unless they name an API server.
    ///
    /// # Errors
    /// When the job is invalid. The text quotes no secret.
    pub fn generated_job(&self, job: &Value) -> Result<ScrapeJob, String> {
        if self.has_wrong_global {
            return Err("the global section of the configuration is invalid".to_owned());
        }
        let mut job: Job = yaml::read(&yaml::from_json(job)).map_err(|error| error.reason)?;
        let clusters = job.inline.discovery.kubernetes_sd_configs.as_deref().unwrap_or_default();
        let names_api_server = clusters.iter().any(|entry| entry.own.api_server.is_some());
        if let Some(With { own, inline }) = &self.sections.kubernetes_resources {
            let entries = job.inline.discovery.kubernetes_sd_configs.iter_mut().flatten();
            for entry in entries.filter(|entry| entry.own.api_server.is_none()) {
                entry.own.api_server.clone_from(&own.api_server);
                entry.own.kubeconfig_file.clone_from(&own.kubeconfig_file);
                entry.inline.clone_from(inline);
            }
        }
        let usual = Global::default();
        let global = self.sections.global.as_ref().map_or(&usual, |Checked(global)| global);
        ScrapeJob::with_shown(job, global, |job| {
            let mut value = shown::value(job)?;
            cover(&mut value, &REFERENCED_KEYS);
            cover_discovery(&mut value, names_api_server);
            shown::section(&value)
        })
    }
}

/// Covers the credentials that an object gives its service discovery.
///
/// The connection of `kubernetes_resources` is shown as in the file. The shown text is part of a job's ID, on which gateways
/// of different versions must agree.
fn cover_discovery(job: &mut Value, names_api_server: bool) {
    for (key, entries) in job.as_object_mut().into_iter().flatten() {
        if key.ends_with("_sd_configs") && (names_api_server || key != "kubernetes_sd_configs") {
            for entry in entries.as_array_mut().into_iter().flatten() {
                cover(entry, &REFERENCED_KEYS);
                cover(entry, &["access_key"]);
            }
        }
    }
}

fn cover(value: &mut Value, keys: &[&str]) {
    for (key, value) in value.as_object_mut().into_iter().flatten() {
        match keys.contains(&key.as_str()) && value.is_string() {
            true => *value = crate::values::COVER.into(),
            false => cover(value, keys),
        }
    }
}
