//! Applies the files of this node to the cluster, and notices those that have gone.

pub(crate) mod lost_jobs;
pub(crate) mod proposal;
pub(crate) mod removal;

use std::collections::BTreeSet;
use std::sync::Arc;

use alerting::record_key::{key, prefix};
use chassis::problems::ProblemHandle;
use cluster::records::RulerLease;
use model::{Failure, TenantId};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::config::Config;
use crate::node_files::RulerSettings;
use crate::node_files::rule_files::RULES;
use crate::question::RulerQuestion;
use crate::records::packed::{pack, unpack};
use crate::routing::CONFIGURATION;

/// Begins the keys of scrape jobs.
const SCRAPED: &str = "scraped";

/// The most files or jobs that a message names.
const NAMED_MAX: usize = 5;

/// The files and scrape jobs that rulers have, by the keys of their records. A key that ends with a slash stands for all below it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadedFiles(BTreeSet<String>);

/// Finds out which files the rulers have.
#[derive(Debug, Clone)]
pub(crate) struct FileInventory {
    pub(crate) config: Arc<Config>,
    pub(crate) lease: Arc<dyn RulerLease>,
    pub(crate) settings: watch::Receiver<Arc<RulerSettings>>,
}

impl FileInventory {
    /// Those of this process. One that is invalid counts, too.
    pub(crate) fn of_process(&self) -> LoadedFiles {
        let (settings, tenant) = (self.settings.borrow(), self.config.tenant_of_files());
        let mut keys: BTreeSet<String> =
            settings.rule_files.iter().map(|file| file.key.clone()).collect();
        keys.extend(settings.scrape_jobs.names.iter().map(|name| job_key(name)));
        if !settings.is_complete {
            keys.insert(prefix(RULES, &[tenant.as_str()]));
        }
        if self.config.notifications.alertmanager_config_file.is_some() {
            keys.insert(key(CONFIGURATION, &[tenant.as_str()]));
        }
        LoadedFiles(keys)
    }

    /// Those of all running rulers.
    ///
    /// # Errors
    /// When one does not answer, or is too old to understand the question.
    pub(crate) async fn of_cluster(&self) -> Result<LoadedFiles, Failure> {
        let mut all = self.of_process();
        for (_, answer) in self.lease.ask(pack(&RulerQuestion::Files)).await {
            all.0.extend(unpack::<LoadedFiles>(&answer?)?.0);
        }
        Ok(all)
    }
}

impl LoadedFiles {
    pub(crate) fn has_rule_file(&self, tenant: &TenantId, name: &str) -> bool {
        self.0.contains(&key(RULES, &[tenant.as_str(), name]))
            || self.0.contains(&prefix(RULES, &[tenant.as_str()]))
    }

    pub(crate) fn has_scrape_job(&self, name: &str) -> bool {
        self.0.contains(&job_key(name))
    }

    pub(crate) fn has_alertmanager_file(&self, tenant: &TenantId) -> bool {
        self.0.contains(&key(CONFIGURATION, &[tenant.as_str()]))
    }
}

/// Sets a problem with a message that lists the first few `names`, or clears it if there are none.
pub(crate) fn report_missing(
    problem: &ProblemHandle,
    names: &[&str],
    message: impl FnOnce(String) -> String,
) {
    let (named, rest) = names.split_at(names.len().min(NAMED_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    problem.report((!names.is_empty()).then(|| message(named.join(", ") + &more)));
}

/// The key of a job's record.
fn job_key(name: &str) -> String {
    key(SCRAPED, &[name])
}
