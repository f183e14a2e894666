//! Shares the targets of an outdated job, the last valid version of an invalid Kubernetes object, among the gateways that
//! have it. A gateway that has started since lacks the job, so its share would otherwise not be scraped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::scrapers::{ScraperList, ScrapersOfCluster};
use parking_lot::RwLock;

use super::question::{Question, pack, unpack};
use super::target::Target;
use super::{Scraper, Shared};

/// Between two rounds of questions, while there are outdated jobs.
const INTERVAL: Duration = Duration::from_secs(2);

/// The gateways that have each outdated job, this one included.
#[derive(Debug, Default)]
pub(super) struct OutdatedJobs(RwLock<BTreeMap<String, ScraperList>>);

impl OutdatedJobs {
    /// The gateway that scrapes `target` instead of `owner`, if that one lacks its job.
    pub(super) fn substitute(&self, target: &Target, owner: &str) -> Option<String> {
        let jobs = self.0.read();
        let holders = jobs.get(&target.job.settings.name)?;
        let is_lacking = holders.names().all(|name| **name != *owner);
        holders.owner(target.key()).filter(|_| is_lacking).map(str::to_owned)
    }
}

impl Scraper {
    /// Keeps track of which of the `others` have this gateway's outdated jobs, until the process stops.
    pub fn share_outdated_jobs(&self, others: Arc<dyn ScrapersOfCluster>) {
        let shared = Arc::clone(&self.shared);
        self.shared.context.tasks.spawn_until_stopping("scrape-outdated-jobs", async move {
            loop {
                shared.context.tasks.ticker().next(INTERVAL).await;
                shared.find_holders(&*others).await;
            }
        });
    }
}

impl Shared {
    /// A gateway that does not answer counts as lacking the jobs: two scrapes make one sample, but none makes a gap.
    pub(super) async fn find_holders(&self, others: &dyn ScrapersOfCluster) {
        let outdated = self.settings.borrow().outdated_jobs.clone();
        let mut holders: BTreeMap<_, _> =
            outdated.into_iter().map(|job| (job, vec![Arc::clone(&self.name)])).collect();
        let answers = match holders.is_empty() {
            true => Vec::new(),
            false => others.ask(pack(&Question::Pools), &[]).await,
        };
        for (gateway, answer) in answers {
            let jobs: Vec<String> = answer.and_then(|it| unpack(&it)).unwrap_or_default();
            for job in jobs {
                holders.entry(job).and_modify(|names| names.push(gateway.as_str().into()));
            }
        }
        let lists = holders.into_iter().map(|(job, names)| (job, ScraperList::new(0, names)));
        *self.outdated.0.write() = lists.collect();
    }
}

#[cfg(test)]
mod tests {
    use chassis::Context;

    use super::super::testing::{Others, Pages, Site, schedule};
    use super::*;

    #[tokio::test]
    async fn the_share_of_a_gateway_without_an_outdated_job_is_scraped_once() {
        let mut servers = Vec::new();
        for _ in 0..30 {
            let pages = Pages::start(&Context::system()).await;
            pages.expose("/metrics", "a 1\n");
            servers.push(pages);
        }
        let targets: Vec<_> = servers.iter().map(|pages| pages.address.as_str()).collect();
        let yaml = format!(
            "scrape_configs: [{{job_name: web, static_configs: [{{targets: {targets:?}}}]}}]"
        );
        let (a, b) = (Site::start("a", &yaml), Site::start("b", &yaml));
        let restarted = Site::start("c", "scrape_configs: [{job_name: other}]");
        for site in [&a, &b] {
            site.schedule.send_replace(schedule(&[(0, &["a", "b", "c"])]));
            site.settings.send_modify(|it| Arc::make_mut(it).outdated_jobs = vec!["web".into()]);
            site.targets(servers.len()).await;
        }
        for (site, name, other) in [(&a, "b", &b), (&b, "a", &a)] {
            let others =
                vec![(name, Ok(other.scraper.clone())), ("c", Ok(restarted.scraper.clone()))];
            site.scraper.shared.find_holders(&Others(others)).await;
            site.pass(60_000).await;
        }
        let scrapes: Vec<_> = servers.iter().map(|pages| pages.requests.lock().len()).collect();
        assert_eq!(scrapes, [1; 30]);
        let targets = a.targets(servers.len()).await;
        assert!(targets.iter().all(|it| matches!(it.owner.as_deref(), Some("a" | "b"))));
    }
}
