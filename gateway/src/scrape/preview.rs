//! What would be scraped, without asking anybody: for `varve check targets`.

use config::scrape_job::ScrapeJob;
use discovery::TargetGroups;
use model::relabel::{LabelMap, RelabelStep, relabel_steps};

use super::target_labels::{discovered_labels, public_labels, target_labels};
use super::url::target_url;

/// A target that was found, and what would become of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetPreview {
    /// Its labels before relabeling.
    pub discovered_labels: LabelMap,
    /// What relabeling makes of it.
    pub outcome: PreviewOutcome,
}

/// What relabeling makes of a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PreviewOutcome {
    /// It is scraped.
    Scraped {
        /// What is asked.
        url: String,
        /// The labels that its series get.
        labels: LabelMap,
    },
    /// A rule drops it.
    Dropped {
        /// Its place among `relabel_configs`, from 0.
        rule: usize,
    },
    /// It cannot be scraped.
    Invalid {
        /// Why.
        reason: String,
    },
}

/// What would become of each target of a job.
#[must_use]
pub fn preview_targets(job: &ScrapeJob, groups: &TargetGroups) -> Vec<TargetPreview> {
    let targets = groups
        .iter()
        .flat_map(|group| group.targets.iter().map(|target| discovered_labels(job, group, target)));
    let preview = targets.map(|discovered_labels| {
        let outcome = outcome(job, &discovered_labels);
        TargetPreview { discovered_labels, outcome }
    });
    preview.collect()
}

fn outcome(job: &ScrapeJob, discovered: &LabelMap) -> PreviewOutcome {
    match target_labels(job, discovered.clone()) {
        Ok(Some(found)) => PreviewOutcome::Scraped {
            url: target_url(&job.request.params, &found.labels),
            labels: public_labels(&found.labels),
        },
        Ok(None) => {
            let steps = relabel_steps(&job.relabel, discovered.clone());
            let rule = steps.iter().position(|RelabelStep { keep, .. }| !keep);
            PreviewOutcome::Dropped { rule: rule.unwrap_or_default() }
        }
        Err(reason) => PreviewOutcome::Invalid { reason },
    }
}
