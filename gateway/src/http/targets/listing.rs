//! One request's calls to the gateways of the cluster, and the lists that it writes page by page.
//!
//! A gateway that has failed once is not asked again, so it delays a list by one timeout.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::relabel::LabelMap;
use model::{Failure, FailureKind};
use serde::de::DeserializeOwned;

use super::TargetsApi;
use super::output::JsonOutput;
use crate::scrape::Scraper;
use crate::scrape::paging::Cursor;
use crate::scrape::question::{MetadataFilter, MetadataReport, Question, pack, unpack};
use crate::scrape::report::{TargetFilter, TargetsReport};

/// Asking for the dropped targets of a pool that does not exist returns only the counts, in every version.
const NO_POOL: &str = "__none__";

/// A gateway: another one by its name, or that of this process.
type Source = Option<String>;

/// The gateways that a request asks.
pub(super) struct Listing {
    api: Arc<TargetsApi>,
    /// How many targets each pool of each gateway has dropped. That of this process comes first.
    pools: BTreeMap<Source, BTreeMap<String, usize>>,
    /// Why pools may lack targets, from any gateway that has a reason.
    pub(super) discovery_errors: BTreeMap<String, String>,
    /// The gateways that have failed, with the reason.
    silent: BTreeMap<String, Failure>,
}

impl Listing {
    /// Asks all gateways for their pools.
    ///
    /// # Errors
    /// When running gateways have scrape jobs, and none of them answers.
    pub(super) async fn start(api: Arc<TargetsApi>) -> Result<Self, Failure> {
        let filter =
            TargetFilter { pool: NO_POOL.to_owned(), dropped: true, ..TargetFilter::default() };
        let own = api.scraper.as_ref().map(|scraper| (None, scraper.targets(&filter)));
        let mut listing = Self {
            api,
            pools: BTreeMap::new(),
            discovery_errors: BTreeMap::new(),
            silent: BTreeMap::new(),
        };
        let others = listing.ask::<TargetsReport>(&Question::Targets(filter), &[]).await;
        let others = others.into_iter().map(|(name, report)| (Some(name), report));
        for (source, report) in own.into_iter().chain(others) {
            listing.discovery_errors.extend(report.discovery_errors);
            let pools = report.dropped_target_counts.filter(|pools| !pools.is_empty());
            listing.pools.extend(pools.map(|pools| (source, pools)));
        }
        let failure = listing.silent.values().find(|it| it.kind == FailureKind::Unavailable);
        match failure.filter(|_| listing.pools.is_empty()).cloned() {
            Some(failure) => Err(failure),
            None => Ok(listing),
        }
    }

    /// All pools, with the number of dropped targets. Gateways differ while their files do.
    pub(super) fn dropped_counts(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::<String, usize>::new();
        for (pool, count) in self.pools.values().flatten() {
            let known = counts.entry(pool.clone()).or_default();
            *known = (*count).max(*known);
        }
        counts
    }

    /// One line for each gateway that has failed.
    pub(super) fn warnings(&self) -> Vec<String> {
        let silent = self.silent.iter();
        silent
            .map(|(name, failure)| format!("the list may be incomplete without {name}: {failure}"))
            .collect()
    }

    /// Asks another gateway that has `pool`; `None` if there is none.
    pub(super) async fn ask_about<T: DeserializeOwned>(
        mut self,
        pool: &str,
        question: &Question,
    ) -> Option<Result<T, Failure>> {
        let name = self.source_of(pool, 0)??;
        let answer = self.ask_one(question, &name).await;
        answer.map(Ok).or_else(|| self.silent.remove(&name).map(Err))
    }

    /// Writes the active targets. Each gateway knows the health of its own.
    pub(super) async fn write_active(&mut self, filter: &TargetFilter, output: &mut JsonOutput) {
        let mut next = Some(Cursor::default());
        while let Some(after) = next {
            let filter =
                TargetFilter { dropped: false, after: Some(after.clone()), ..filter.clone() };
            let mut reports = Vec::from_iter(self.own().map(|scraper| scraper.targets(&filter)));
            let others: Vec<String> = self.sources().into_iter().flatten().collect();
            if !others.is_empty() {
                let answers = self.ask::<TargetsReport>(&Question::Targets(filter), &others).await;
                reports.extend(answers.into_iter().map(|(_, report)| report));
            }
            let page = TargetsReport::merged(reports, &after, &self.silent);
            page.active_targets.into_iter().for_each(|target| output.value(&target));
            next = page.end;
            output.flush().await;
        }
    }

    /// Writes the dropped targets of a pool. All gateways drop the same ones, so any can send the next page.
    pub(super) async fn write_dropped(&mut self, pool: &str, output: &mut JsonOutput) {
        let mut after = Some(Cursor::default());
        while after.is_some() {
            let Some(source) = self.source_of(pool, 1) else { return };
            let filter = TargetFilter {
                pool: pool.to_owned(),
                dropped: true,
                after: after.clone(),
                ..TargetFilter::default()
            };
            let page = match source {
                None => self.own().map(|scraper| scraper.targets(&filter)),
                Some(name) => self.ask_one(&Question::Targets(filter), &name).await,
            };
            let Some(page) = page else { continue };
            page.dropped_targets.into_iter().for_each(|target| output.value(&target));
            after = page.end;
            output.flush().await;
        }
    }

    /// Writes the metric families of targets, from one gateway after the other.
    pub(super) async fn write_metadata(
        &mut self,
        filter: &MetadataFilter,
        output: &mut JsonOutput,
    ) {
        let (mut count, mut target) = (0, None::<LabelMap>);
        for source in self.sources() {
            let mut after = Some(Cursor::default());
            while after.is_some() {
                let page =
                    self.metadata(source.clone(), MetadataFilter { after, ..filter.clone() }).await;
                let families;
                (families, after) = match page {
                    Some(MetadataReport::Page { families, end }) => (families, end),
                    Some(MetadataReport::Whole(families)) => (families, None),
                    None => (Vec::new(), None),
                };
                let has_room = |count: usize| filter.limit.is_none_or(|limit| count < limit);
                let mut families = families.into_iter();
                // As in Prometheus, the limit does not cut the families of a target short.
                while let Some(family) =
                    families.find(|it| has_room(count) || target.as_ref() == Some(&it.target))
                {
                    output.value(&family);
                    (count, target) = (count + 1, Some(family.target));
                }
                if !has_room(count) {
                    return;
                }
                output.flush().await;
            }
        }
    }

    async fn metadata(&mut self, source: Source, filter: MetadataFilter) -> Option<MetadataReport> {
        match source {
            // Its only error is an invalid selector, which was checked before.
            None => self.own()?.metadata(&filter).await.ok(),
            Some(name) => self.ask_one(&Question::Metadata(filter), &name).await,
        }
    }

    fn own(&self) -> Option<&Scraper> {
        self.api.scraper.as_ref()
    }

    /// The gateways that have pools, and have not failed.
    fn sources(&self) -> Vec<Source> {
        let responds = |source: &&Source| {
            Option::as_ref(source).is_none_or(|name| !self.silent.contains_key(name))
        };
        self.pools.keys().filter(responds).cloned().collect()
    }

    /// The first of those whose `pool` has dropped at least so many targets.
    fn source_of(&self, pool: &str, dropped_min: usize) -> Option<Source> {
        let has_it =
            |source: &Source| self.pools[source].get(pool).is_some_and(|it| *it >= dropped_min);
        self.sources().into_iter().find(has_it)
    }

    /// `None` if the gateway fails, which then counts as silent.
    async fn ask_one<T: DeserializeOwned>(&mut self, question: &Question, name: &str) -> Option<T> {
        self.ask(question, &[name.to_owned()]).await.pop().map(|(_, answer)| answer)
    }

    /// Asks the gateways in `only`, or all others if that is empty.
    async fn ask<T: DeserializeOwned>(
        &mut self,
        question: &Question,
        only: &[String],
    ) -> Vec<(String, T)> {
        let answers = self.api.others.ask(pack(question), only).await;
        let mut given = Vec::new();
        for (name, answer) in answers {
            match answer.and_then(|answer| unpack(&answer)) {
                Ok(answer) => given.push((name, answer)),
                Err(failure) => drop(self.silent.insert(name, failure)),
            }
        }
        given
    }
}
