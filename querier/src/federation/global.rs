//! Queries over this cluster and its sources: other clusters, Prometheus servers and Thanos stores.
//!
//! ```text
//!  request ─► SourceView ─► for each fragment and tenant:
//!    members   the cluster and the sources that matchers and time range do not exclude
//!    origins   members that could have the same series form one origin
//!                the cluster alone       through the result cache
//!                a `varve` source alone  the fragment is pushed down
//!                all others              `crate::federation::merged` fetches samples, and runs the fragment here
//! ```
//!
//! Origins have disjoint series, and are partitions of the fragment's plan node. The result is that of one cluster with all
//! these series. A store is complete in it, or named in a warning ([`failures`], [`stores`]).
//! Old steps of merged origins are [`cached`].

mod advertised;
mod cached;
mod failures;
pub(crate) mod inventory;
pub(crate) mod lists;
mod member;
mod missing_labels;
pub(crate) mod origins;
mod readers;
mod stores;

use std::sync::Arc;

use chassis::blocking::regex_budget;
use cluster::client::reads::SourceResolution;
use model::{Matcher, TenantId, Tenants, TimeRange};
use parking_lot::Mutex;
use promql::parse::parse_selector_within;
use sources::varve::ServeOptions;
use sources::{Source, SourceSet};
use tokio::time::Instant;

use crate::federation::external_labels::ORIGINAL;
use crate::federation::merged::Merger;
use crate::storage::cache::Cache;
use failures::Outcomes;
pub(crate) use member::Member;

/// Which sources a request reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SourceScope {
    /// None, and `query.labels` are not added. Stored replicas are still deduplicated.
    Cluster,
    /// Those in `query.sources`, and all must respond, unless a partial response is allowed.
    Rules,
    /// Those in `query.sources` and `remote_read`.
    All,
}

/// The parameters of a request that concern sources and replicas.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct SourceOptions {
    pub(crate) scope: SourceScope,
    /// Whether replicas are deduplicated.
    pub(crate) dedup: bool,
    /// Replaces all configured replica labels.
    pub(crate) replica_labels: Option<Vec<String>>,
    /// Whether a source may be missing; by default, only an optional one.
    pub(crate) partial_response: Option<bool>,
    /// The valid selectors of `storeMatch[]`. If there are any, only the endpoints whose address one of them matches are read.
    pub(crate) store_matchers: Vec<String>,
    /// Whether label names and values of other systems are taken from their series, which are checked against the
    /// matchers. A plain list cannot be checked, and some servers ignore its matchers.
    pub(crate) verifies_labels: bool,
    /// How downsampled data of sources is read.
    pub(crate) resolution: SourceResolution,
}

/// The sources as one request sees them: a reload changes nothing, and a source that has failed is not called again.
#[derive(Debug)]
pub(crate) struct SourceView {
    set: Option<Arc<SourceSet>>,
    options: SourceOptions,
    deadline: Instant,
    /// The engine's own, for the time of a tenant's oldest sample.
    cache: Arc<Cache>,
    merger: Merger,
    outcomes: Mutex<Outcomes>,
}

impl SourceOptions {
    /// Those of a request without parameters.
    pub(crate) const fn new(scope: SourceScope) -> Self {
        Self {
            scope,
            dedup: true,
            replica_labels: None,
            partial_response: None,
            store_matchers: Vec::new(),
            verifies_labels: false,
            resolution: SourceResolution::EXACT,
        }
    }

    /// The labels to remove from a store whose replica labels are `configured`.
    fn replica_labels<'a>(&'a self, configured: &'a [String]) -> &'a [String] {
        if self.dedup { self.replica_labels.as_deref().unwrap_or(configured) } else { &[] }
    }
}

impl SourceView {
    /// `None` if the request reads only this cluster, as it is stored.
    pub(crate) fn new(
        set: Option<Arc<SourceSet>>,
        options: &SourceOptions,
        deadline: Instant,
        cache: &Arc<Cache>,
        merger: &Merger,
    ) -> Option<Arc<Self>> {
        let configured = set.as_ref().map_or(&[][..], |set| &set.replica_labels);
        let is_global = set.is_some() && options.scope != SourceScope::Cluster;
        let has_parameters =
            !(options.replica_labels(configured).is_empty() && options.store_matchers.is_empty());
        if !is_global && !has_parameters {
            return None;
        }
        let merger = merger.with_mode(options.resolution.mode);
        let (options, cache) = (options.clone(), Arc::clone(cache));
        Some(Arc::new(Self { set, options, deadline, cache, merger, outcomes: Mutex::default() }))
    }

    /// The stores that `tenant` sees and that may have such series, in order of preference. No set stands for all series.
    pub(crate) async fn members(
        &self,
        tenant: &TenantId,
        matcher_sets: &[Vec<Matcher>],
        range: TimeRange,
    ) -> Vec<Member> {
        let labels = self.global_set().map(|set| set.labels.clone()).unwrap_or_default();
        let configured = self.set.as_ref().map_or(&[][..], |set| &set.replica_labels);
        let local = Member::local(labels, self.options.replica_labels(configured));
        let (mut members, selectors) = (vec![], self.store_selectors(tenant));
        for source in self.sources(tenant) {
            let chosen = match selectors.is_empty() {
                true => Some(Arc::clone(source)),
                false => source.with_matching_stores(&selectors).map(Arc::new),
            };
            let Some(source) = &chosen else { continue };
            let replica_labels = self.options.replica_labels(&source.replica_labels);
            let mut member = Member::of(source, replica_labels, &local);
            if member.matcher_sets(matcher_sets).is_none() {
                continue;
            }
            if source.stock.as_ref().is_some_and(|stock| !stock.read_recent) {
                member.until_ms = Some(self.merger.oldest_ms(&self.cache, tenant).await);
            }
            if member.until_ms.is_none_or(|until_ms| range.start_ms <= until_ms) {
                members.push(member);
            }
        }
        // As in Thanos, a store without an address matches no `storeMatch[]`.
        if selectors.is_empty() && local.matcher_sets(matcher_sets).is_some() {
            members.insert(0, local);
        }
        members
    }

    /// Makes a `varve` source deduplicate the replicas that it stores: by its own labels, unless others are given here.
    pub(crate) fn serve_options(&self, member: &Member) -> ServeOptions {
        let stored: Vec<String> = member.stored_replica_labels().cloned().collect();
        let are_all_external = self.options.replica_labels.is_some() && stored.is_empty();
        ServeOptions {
            dedup: self.options.dedup && !are_all_external,
            replica_labels: (!stored.is_empty()).then_some(stored),
            ..ServeOptions::default()
        }
    }

    /// Whether the label `name` is added to any series of `tenants`.
    pub(crate) fn adds_label(&self, tenants: &Tenants, name: &str) -> bool {
        let mut sources = tenants.ids().iter().flat_map(|tenant| self.sources(tenant));
        self.global_set().is_some_and(|set| set.labels.get(name).is_some())
            || sources.any(|source| source.labels.get(name).is_some())
    }

    /// Whether a matcher on the label `name` may do more than filter the series that a selector returns.
    ///
    /// It chooses among replicas, whose label is then removed; a source can have replica labels of its own, and
    /// `required_matchers`. A matcher on a renamed label may see the stored value.
    pub(crate) fn interprets_matchers_on(&self, tenants: &Tenants, name: &str) -> bool {
        let configured = self.set.as_ref().map_or(&[][..], |set| &set.replica_labels);
        self.options.replica_labels(configured).iter().any(|it| it == name)
            || name.starts_with(ORIGINAL)
            || tenants.ids().iter().any(|tenant| self.has_sources(tenant))
    }

    /// Whether `tenant` sees any source.
    pub(crate) fn has_sources(&self, tenant: &TenantId) -> bool {
        !self.sources(tenant).is_empty()
    }

    /// The selectors of `storeMatch[]`, if `tenant` has sources to choose from.
    fn store_selectors(&self, tenant: &TenantId) -> Vec<Vec<Matcher>> {
        let texts = self.options.store_matchers.iter();
        let selectors: Vec<_> = texts
            .filter_map(|text| parse_selector_within(text, &mut regex_budget()).ok())
            .collect();
        if !selectors.is_empty() && !self.has_sources(tenant) {
            self.warn_of_parameter("\"storeMatch[]\" was ignored, because there are no sources");
            return vec![];
        }
        if selectors.iter().flatten().any(|matcher| matcher.name() != "__address__") {
            self.warn_of_parameter("\"storeMatch[]\" ignores all labels except __address__");
        }
        selectors
    }

    fn global_set(&self) -> Option<&SourceSet> {
        self.set.as_deref().filter(|_| self.options.scope != SourceScope::Cluster)
    }

    fn sources<'a>(&'a self, tenant: &'a TenantId) -> Vec<&'a Arc<Source>> {
        let visible = self.global_set().into_iter().flat_map(|set| set.visible_to(tenant));
        visible.filter(|it| it.stock.is_none() || self.options.scope == SourceScope::All).collect()
    }
}

#[cfg(test)]
mod tests;
