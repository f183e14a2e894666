//! Notices scrape jobs that a restart has lost, and sets that as a problem.
//!
//! A cluster with rule groups has a record `scraped/JOB` for each job that a ruler's configuration has had. The record is
//! deleted when no running ruler has the job, and a valid configuration that lists jobs omits it. A missing or invalid
//! configuration is no evidence of a removal: the job is lost.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use alerting::record_key::{parts, prefix};
use bytes::Bytes;
use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use cluster::records::{RecordWrite, RecordWriteError, Records};
use tracing::debug;

use super::{FileInventory, SCRAPED, job_key, report_missing};
use crate::book::RuleBook;

/// Between two surveys.
const INTERVAL: Duration = Duration::from_secs(2);

/// Jobs must be missing in so many surveys in a row: a new leader knows all rulers only after three seconds.
const SURVEYS_MIN: u32 = 3;

/// Looks for lost jobs.
#[derive(Debug)]
pub(crate) struct LostJobs {
    files: FileInventory,
    records: Arc<dyn Records>,
    problem: ProblemHandle,
    book: RuleBook,
    /// The recorded jobs that this process has had. It has dropped them by a reload, which accepts only a valid file.
    seen: BTreeSet<String>,
    /// In how many surveys in a row jobs were missing.
    surveys: u32,
}

impl LostJobs {
    pub(crate) fn new(
        files: FileInventory,
        records: Arc<dyn Records>,
        problems: &Problems,
        book: &RuleBook,
    ) -> Self {
        let problem = problems.handle(ProblemKind::ScrapeJobsLost).logged();
        Self { files, records, problem, book: book.clone(), seen: BTreeSet::new(), surveys: 0 }
    }

    /// Never completes.
    pub(crate) async fn run(mut self) {
        let mut groups = self.book.subscribe();
        drop(groups.wait_for(Option::is_some).await);
        loop {
            if let Err(error) = self.survey().await {
                debug!(%error, "failed to check for lost scrape jobs");
                self.surveys = 0;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn survey(&mut self) -> Result<(), RecordWriteError> {
        // A cluster without rules may not have records enabled.
        if self.book.groups().is_none_or(|groups| groups.is_empty()) {
            self.report(&[]);
            return Ok(());
        }
        let settings = Arc::clone(&self.files.settings.borrow());
        let own = &settings.scrape_jobs;
        let found = self.records.read(&prefix(SCRAPED, &[])).await?.records;
        let recorded: BTreeSet<String> =
            found.iter().filter_map(|record| parts(SCRAPED, &record.key)?.pop()).collect();
        self.seen.retain(|name| recorded.contains(name));
        self.seen.extend(own.names.iter().cloned());
        let mut missing: Vec<&str> = recorded.difference(&own.names).map(String::as_str).collect();
        // A gateway with any job gets a share of the targets of all jobs, also of those that it has skipped.
        let loses_share = own.has_errors && !own.names.is_empty();
        if !missing.is_empty() && !loses_share {
            let loaded = self.files.of_cluster().await?;
            missing.retain(|name| !loaded.has_scrape_job(name));
        }
        self.surveys = if missing.is_empty() { 0 } else { self.surveys.saturating_add(1) };
        let new = own.names.difference(&recorded);
        let puts = new.map(|name| (job_key(name), Bytes::from_static(b"{}"))).collect();
        let mut write = RecordWrite { puts, ..RecordWrite::default() };
        if missing.is_empty() || self.surveys >= SURVEYS_MIN {
            let is_removed =
                |name: &&str| !own.has_errors && (own.is_listed || self.seen.contains(*name));
            let (removed, lost): (Vec<&str>, Vec<&str>) = missing.into_iter().partition(is_removed);
            write.deletes = removed.into_iter().map(job_key).collect();
            self.report(&lost);
        }
        if !write.is_empty() {
            self.records.write(write).await?;
        }
        Ok(())
    }

    fn report(&self, lost: &[&str]) {
        report_missing(&self.problem, lost, |jobs| {
            format!(
                "scrape jobs have stopped because --config.file is missing or invalid: {jobs}; correct the \
                 configuration, or remove all jobs with scrape_configs: []"
            )
        });
    }
}

#[cfg(test)]
mod tests {
    use cluster::records::Records;
    use config::ConfigFile;

    use super::*;
    use crate::node_files::{ConfiguredJobs, RulerSettings};
    use crate::testing::{RulerSite, settings_of};

    const RULES: &str = "groups: [{name: g, rules: [{record: one, expr: vector(1)}]}]";
    const BOTH: &str = "scrape_configs: [{job_name: a}, {job_name: b}]";

    fn settings(config: &str) -> RulerSettings {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("prometheus.yml");
        std::fs::write(&path, config).unwrap();
        let scrape_jobs = ConfiguredJobs::new(&ConfigFile::load(&path).unwrap());
        RulerSettings { scrape_jobs, ..settings_of(RULES, 0) }
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_is_lost_unless_a_valid_configuration_has_removed_it() {
        let invalid = "scrape_configs: [{job_name: a}, {job_name: b, scrape_timeout: 1h}]";
        for (config, lost, recorded) in [
            (BOTH, None, 2),
            ("", Some(": a, b;"), 2),
            (invalid, Some(": b;"), 2),
            ("scrape_configs: [{job_name: a}]", None, 1),
            ("scrape_configs: []", None, 0),
        ] {
            let first = RulerSite::start(RULES).restart_with(settings(BOTH));
            first.at(10).await;
            let record = first.records.read("scraped/").await.unwrap().records.remove(0);
            assert_eq!((&*record.key, &*record.value), ("scraped/a", &b"{}"[..]));
            let next = first.restart_with(settings(config));
            next.at(20).await;
            let problem =
                next.parts.context.problems.current().remove(&ProblemKind::ScrapeJobsLost);
            assert_eq!(problem.is_some(), lost.is_some(), "{config}");
            assert!(problem.zip(lost).is_none_or(|(text, lost)| text.contains(lost)), "{config}");
            assert_eq!(next.keys("scraped/").await.len(), recorded, "{config}");
            next.parts.context.tasks.stop();
        }
    }
}
