//! Combines the settings of the files with those of Kubernetes objects. Either side changes without disturbing the other.

use std::sync::Arc;

use alerting::kubernetes::RejectedObjects;
use chassis::Context;
use config::ConfigFile;
use config::scrape_job::ScrapeSettings;
use discovery::Discovery;
use kubernetes::{KubernetesReader, KubernetesSnapshot, KubernetesStatus, ReaderRoles};
use ruler::RulerSettings;
use tokio::sync::watch;

/// What the gateway and the ruler of this process work by. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct CombinedSettings {
    /// Its lock is held while the other channels change.
    objects: watch::Sender<KubernetesSnapshot>,
    file: watch::Sender<Arc<ConfigFile>>,
    pub(super) scraping: watch::Sender<Arc<ScrapeSettings>>,
    pub(super) rules: watch::Sender<Arc<RulerSettings>>,
    /// Set by the ruler, and shown in the status of the objects.
    pub(crate) rejected_rules: watch::Sender<RejectedObjects>,
    external_url: Option<String>,
}

impl CombinedSettings {
    pub(super) fn new(
        file: &Arc<ConfigFile>,
        mut rules: RulerSettings,
        external_url: Option<String>,
    ) -> Self {
        let objects = KubernetesSnapshot::starting(file);
        rules.kubernetes_rules = Arc::clone(&objects.rules);
        Self {
            scraping: watch::Sender::new(scrape_settings(file, &objects, external_url.clone())),
            rules: watch::Sender::new(Arc::new(rules)),
            objects: watch::Sender::new(objects),
            file: watch::Sender::new(Arc::clone(file)),
            rejected_rules: watch::Sender::default(),
            external_url,
        }
    }

    /// Starts to read the objects that the configuration selects, now or after a reload.
    pub(crate) fn read_objects(
        &self,
        roles: ReaderRoles,
        discovery: &Discovery,
        context: &Context,
    ) {
        let (rejected, combined) = (self.rejected_rules.subscribe(), self.clone());
        let reader = KubernetesReader::new(roles, rejected, discovery, context);
        context.tasks.spawn_until_stopping("kubernetes-resources", async move {
            let publish = |objects| combined.set_objects(objects);
            reader.run(combined.file.subscribe(), &publish).await;
        });
    }

    /// What this process knows of the objects.
    pub(crate) fn status(&self) -> Arc<KubernetesStatus> {
        Arc::clone(&self.objects.borrow().status)
    }

    /// Replaces the settings of the files. The jobs and rules of objects stay until they have been translated again.
    pub(super) fn set_file(&self, file: &Arc<ConfigFile>, mut rules: RulerSettings) {
        self.objects.send_modify(|objects| {
            rules.kubernetes_rules = Arc::clone(&objects.rules);
            self.scraping.send_replace(scrape_settings(file, objects, self.external_url.clone()));
            self.rules.send_replace(Arc::new(rules));
            self.file.send_replace(Arc::clone(file));
        });
    }

    /// Tells only the role whose settings have changed.
    fn set_objects(&self, new: KubernetesSnapshot) {
        self.objects.send_modify(|objects| {
            let file = Arc::clone(&self.file.borrow());
            let next = scrape_settings(&file, &new, self.external_url.clone());
            let current = Arc::clone(&self.scraping.borrow());
            let has_same_jobs =
                next.jobs.iter().map(|it| it.id).eq(current.jobs.iter().map(|it| it.id));
            if !has_same_jobs
                || next.kubernetes != current.kubernetes
                || next.outdated_jobs != current.outdated_jobs
            {
                self.scraping.send_replace(next);
            }
            if new.rules != objects.rules {
                let rules = Arc::clone(&new.rules);
                self.rules.send_modify(|settings| Arc::make_mut(settings).kubernetes_rules = rules);
            }
            *objects = new;
        });
    }
}

fn scrape_settings(
    file: &ConfigFile,
    objects: &KubernetesSnapshot,
    external_url: Option<String>,
) -> Arc<ScrapeSettings> {
    let mut settings = file.scrape_settings(external_url);
    // A reload may have added a job of the same name since the objects were translated.
    settings.jobs.extend(objects.jobs.iter().filter(|job| !file.has_job(&job.name)).cloned());
    settings.kubernetes = objects.progress;
    settings.outdated_jobs.clone_from(&objects.outdated_jobs);
    Arc::new(settings)
}

#[cfg(test)]
mod tests {
    use config::scrape_job::KubernetesJobs;

    use super::super::rules::RuleSource;
    use super::*;
    use crate::config::Config;

    #[test]
    fn a_reload_keeps_the_jobs_and_rules_of_objects() {
        let source = RuleSource::new(&Config::from_args(["--target=all"]).unwrap());
        let read = |jobs: &str| {
            let text = format!("kubernetes_resources: {{}}\nscrape_configs: [{jobs}]");
            let file = Arc::new(ConfigFile::from_text("prometheus.yml", &text).unwrap());
            (source.read(&file, 0).0, file)
        };
        let (rules, file) = read("{job_name: a}");
        let combined = CombinedSettings::new(&file, rules, None);
        assert_eq!(combined.scraping.borrow().kubernetes, KubernetesJobs::Awaited);
        let jobs = read("{job_name: b}, {job_name: c}").1.scrape_settings(None).jobs;
        let objects = KubernetesSnapshot { jobs, ..KubernetesSnapshot::starting(&file) };
        combined.set_objects(objects.clone());
        let unchanged = (combined.scraping.subscribe(), combined.rules.subscribe());
        combined.set_objects(objects.clone());
        assert!(!unchanged.0.has_changed().unwrap() && !unchanged.1.has_changed().unwrap());

        let (rules, file) = read("{job_name: c}");
        combined.set_file(&file, rules);
        let settings = Arc::clone(&combined.scraping.borrow());
        assert_eq!(settings.jobs.iter().map(|job| &*job.name).collect::<Vec<_>>(), ["c", "b"]);
        assert_eq!(combined.rules.borrow().kubernetes_rules, objects.rules);
    }
}
