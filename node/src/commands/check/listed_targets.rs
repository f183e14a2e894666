//! Checks the targets that are known without a server, those of `static_configs` and `file_sd_configs`, after relabeling.

use std::path::Path;
use std::time::Duration;

use chassis::Context;
use config::sections::scrape::Targets;
use config::{ConfigFile, glob, without_passwords};
use discovery::{Discovery, FoundOnce};
use futures::future::{join, join_all};
use gateway::{PreviewOutcome, preview_targets};

use super::findings::Findings;
use super::targets::url_error;
use crate::wiring::roles::alertmanagers::AlertmanagerUrls;

/// For reading the target files of a job.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The most errors that are shown for one job. A wrong relabeling rule affects all of its targets.
const ERRORS_SHOWN_MAX: usize = 5;

/// The listed targets of a job, or of an entry of `alerting.alertmanagers`.
struct Listed {
    name: String,
    found: FoundOnce,
    /// Patterns that match no file.
    unmatched: Vec<String>,
}

/// Checks jobs and Alertmanagers.
pub(super) async fn check(file: &ConfigFile, reads_files: bool, findings: &mut Findings) {
    let discovery = &Discovery::new(&Context::system());
    let jobs = file.scrape_settings(None).jobs;
    let alerting = file.sections().alerting.iter();
    let entries: Vec<_> = alerting.flat_map(|it| it.alertmanagers.iter().flatten()).collect();
    let find = |name, targets| Listed::find(discovery, name, targets, reads_files);
    let of_jobs = jobs.iter().map(|job| find(format!("job {:?}", job.name), &*job.targets));
    let of_entries = (entries.iter().enumerate())
        .map(|(index, entry)| find(format!("alerting.alertmanagers[{index}]"), &entry.inline));
    let (of_jobs, of_entries) = join(join_all(of_jobs), join_all(of_entries)).await;
    for (job, listed) in jobs.iter().zip(of_jobs) {
        let targets = preview_targets(job, &listed.found.groups);
        let unreachable = targets.iter().filter_map(url_error).take(ERRORS_SHOWN_MAX);
        findings.warnings.extend(unreachable.map(|error| format!("{}: {error}", listed.name)));
        let invalid = targets.into_iter().filter_map(|target| match target.outcome {
            PreviewOutcome::Invalid { reason } => Some(reason),
            PreviewOutcome::Scraped { .. } | PreviewOutcome::Dropped { .. } => None,
        });
        listed.report(invalid.collect(), findings);
    }
    for (entry, listed) in entries.iter().zip(of_entries) {
        let urls = AlertmanagerUrls::new(&entry.own);
        let invalid = urls.map(|urls| urls.of(&listed.found.groups).invalid);
        listed.report(invalid.unwrap_or_else(|error| vec![error]), findings);
    }
}

impl Listed {
    async fn find(discovery: &Discovery, name: String, all: &Targets, reads_files: bool) -> Self {
        let mut sections = all.discovery.file_sd_configs.clone().filter(|_| reads_files);
        let mut unmatched = Vec::new();
        for section in sections.iter_mut().flatten() {
            let matches_none = |pattern: &mut String| {
                let found = glob(Path::new(pattern));
                found.malformed.is_empty() && !found.files.iter().any(|file| file.exists())
            };
            unmatched.extend(section.0.files.extract_if(.., matches_none));
        }
        let mut listed = Targets::default();
        listed.discovery.static_configs.clone_from(&all.discovery.static_configs);
        listed.discovery.file_sd_configs = sections;
        let found = discovery.find_once(&name, &listed, READ_TIMEOUT).await;
        Self { name, found, unmatched }
    }

    fn report(self, mut invalid: Vec<String>, findings: &mut Findings) {
        let Self { name, found, unmatched } = self;
        let warning = |pattern| format!("{name}: file {pattern:?} for file_sd does not exist");
        findings.warnings.extend(unmatched.iter().map(warning));
        invalid.dedup();
        let invalid = invalid.into_iter().map(|reason| format!("invalid target: {reason}"));
        let errors = found.failures.into_iter().chain(invalid).take(ERRORS_SHOWN_MAX);
        findings
            .errors
            .extend(errors.map(|error| format!("{name}: {}", without_passwords(&error))));
    }
}
