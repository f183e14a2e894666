//! `varve check targets`: finds the targets of a configuration and relabels them, and scrapes none of them.

use std::fmt::{self, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use chassis::Context;
use config::ConfigFile;
use discovery::Discovery;
use gateway::{PreviewOutcome, TargetPreview, preview_targets};
use model::relabel::LabelMap;

use crate::commands::output::print;

/// Prints the targets of the job `name`, or of all jobs.
pub(super) fn check(path: &Path, name: Option<&str>, timeout: Duration) -> anyhow::Result<()> {
    let file = ConfigFile::reload(path)?;
    let mut n_failures = if name.is_none() { check_alertmanagers(&file)? } else { 0 };
    let jobs = file.scrape_settings(None).jobs;
    let is_wanted = |job: &str| name.is_none_or(|name| job == name);
    if !jobs.iter().any(|job| is_wanted(&job.name)) {
        let names: Vec<_> = jobs.iter().map(|job| format!("{:?}", job.name)).collect();
        let wanted = name.map(|name| format!(" {name:?}")).unwrap_or_default();
        bail!("{} has no job{wanted}; its jobs are: {}", path.display(), names.join(", "));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("failed to start the async runtime")?.block_on(async {
        let discovery = Discovery::new(&Context::system());
        for job in jobs.iter().filter(|job| is_wanted(&job.name)) {
            let found = discovery.find_once(&job.name, &job.targets, timeout).await;
            n_failures += found.failures.len();
            let mut targets = preview_targets(job, &found.groups);
            for target in &mut targets {
                if let Some(reason) = url_error(target) {
                    target.outcome = PreviewOutcome::Invalid { reason };
                }
            }
            print(&shown(&job.name, &targets, &found.failures)?)?;
            for warning in &found.warnings {
                print(&format!("  warning: {warning}"))?;
            }
        }
        anyhow::ensure!(
            n_failures == 0,
            "service discovery failed for some targets; see the errors above"
        );
        Ok(())
    })
}

/// Prints the unsupported discovery mechanisms of external Alertmanagers, and returns their number.
fn check_alertmanagers(file: &ConfigFile) -> anyhow::Result<usize> {
    let entries = file.sections().alerting.iter().flat_map(|it| it.alertmanagers.iter().flatten());
    let errors: Vec<_> = entries.flat_map(|it| it.inline.discovery.unsupported_errors()).collect();
    if !errors.is_empty() {
        print(&format!("alerting.alertmanagers:\n  failed: {}", errors.join("\n  failed: ")))?;
    }
    Ok(errors.len())
}

/// Why every scrape of a target will fail, although relabeling accepts it.
pub(super) fn url_error(target: &TargetPreview) -> Option<String> {
    let PreviewOutcome::Scraped { url, labels } = &target.outcome else { return None };
    let error = client::HttpClient::check_url(url).err()?;
    let instance = labels.get("instance").map_or("", String::as_str);
    Some(config::without_passwords(&format!("{instance:?} cannot be scraped: {error}")))
}

fn shown(job: &str, targets: &[TargetPreview], failures: &[String]) -> Result<String, fmt::Error> {
    let is_scraped =
        |target: &&TargetPreview| matches!(target.outcome, PreviewOutcome::Scraped { .. });
    let n_scraped = targets.iter().filter(is_scraped).count();
    let mut text = format!("job {job:?}: {n_scraped} of {} targets are scraped", targets.len());
    for failure in failures {
        write!(text, "\n  failed: {failure}")?;
    }
    for TargetPreview { discovered_labels, outcome } in targets {
        match outcome {
            PreviewOutcome::Scraped { url, labels } => {
                write!(text, "\n  {url}\n    {}", braced(labels))?;
            }
            PreviewOutcome::Dropped { rule } => {
                let (rule, labels) = (rule + 1, braced(discovered_labels));
                write!(text, "\n  dropped by rule {rule} of relabel_configs\n    {labels}")?;
            }
            PreviewOutcome::Invalid { reason } => {
                write!(text, "\n  not valid: {reason}\n    {}", braced(discovered_labels))?;
            }
        }
    }
    Ok(text)
}

/// `{a="b", c="d"}`.
fn braced(labels: &LabelMap) -> String {
    let labels: Vec<_> = labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
    format!("{{{}}}", labels.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_is_shown_with_what_becomes_of_it() {
        let labels =
            |name: &str, value: &str| LabelMap::from([(name.to_owned(), value.to_owned())]);
        let target =
            |outcome| TargetPreview { discovered_labels: labels("__address__", "a:1"), outcome };
        let targets = [
            target(PreviewOutcome::Scraped {
                url: "http://a:1/metrics".to_owned(),
                labels: labels("instance", "a:1"),
            }),
            target(PreviewOutcome::Dropped { rule: 0 }),
            target(PreviewOutcome::Invalid { reason: "no address".to_owned() }),
        ];
        let expected = r#"job "a": 1 of 3 targets are scraped
  failed: no answer
  http://a:1/metrics
    {instance="a:1"}
  dropped by rule 1 of relabel_configs
    {__address__="a:1"}
  not valid: no address
    {__address__="a:1"}"#;
        assert_eq!(shown("a", &targets, &["no answer".to_owned()]).unwrap(), expected);
    }
}
