//! One store of a request, this cluster or a source, and which stores could have the same series.

use std::fmt;
use std::sync::Arc;

use model::{Labels, LabelsBuilder, Matcher, TimestampMs};
use promql::fragment::Fragment;
use sources::{SeriesScope, Source, SourceType};

use super::advertised::AdvertisedLabel;
use crate::federation::external_labels::{ExternalLabels, rewrite_sets};

/// This cluster or a source, as a request sees it.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    /// `None` for this cluster.
    pub(crate) source: Option<Arc<Source>>,
    pub(crate) labels: ExternalLabels,
    /// The labels that deduplication removes.
    pub(crate) replica_labels: Vec<String>,
    /// Its samples count up to this time.
    pub(crate) until_ms: Option<TimestampMs>,
    scope: SeriesScope,
    /// The advertised labels that separate it from another member.
    advertised: Vec<AdvertisedLabel>,
}

impl Member {
    pub(super) fn local(labels: Labels, replica_labels: &[String]) -> Self {
        Self {
            source: None,
            scope: SeriesScope::new(&labels, &[]),
            labels: ExternalLabels::new(labels),
            replica_labels: replica_labels.to_vec(),
            until_ms: None,
            advertised: vec![],
        }
    }

    /// A source with the earlier samples of this cluster inherits its labels and replica labels, so that series continue.
    pub(super) fn of(source: &Arc<Source>, replica_labels: &[String], local: &Self) -> Self {
        let (mut labels, mut replica_labels) = (source.labels.clone(), replica_labels.to_vec());
        if source.until_ms.is_some() && !source.scope.is_disjoint(&local.scope, &[]) {
            let mut inherited = LabelsBuilder::from_labels(&labels);
            for (name, value) in local.labels.iter() {
                inherited.set(name, value);
            }
            labels = inherited.build();
            replica_labels.extend_from_slice(&local.replica_labels);
        }
        Self {
            source: Some(Arc::clone(source)),
            scope: SeriesScope::new(&labels, &source.matchers),
            labels: ExternalLabels::new(labels),
            replica_labels,
            until_ms: source.until_ms,
            advertised: vec![],
        }
    }

    /// The matchers for its store; `None` if it has no such series.
    pub(crate) fn matchers(&self, asked: &[Matcher]) -> Option<Vec<Matcher>> {
        let mut stored = self.labels.matchers(asked)?;
        let Some(source) = &self.source else { return Some(stored) };
        let mut required = source.stock.iter().flat_map(|stock| &stock.required_matchers);
        let is_required =
            required.all(|(name, value)| asked.contains(&Matcher::equal(name, value)));
        stored.extend_from_slice(&source.matchers);
        (is_required && !self.scope.excludes(asked)).then_some(stored)
    }

    /// The same for several selectors.
    pub(crate) fn matcher_sets(&self, asked: &[Vec<Matcher>]) -> Option<Vec<Vec<Matcher>>> {
        rewrite_sets(asked, |set| self.matchers(set))
    }

    /// A stored series as queries see it. `buffer` is reused.
    pub(crate) fn shown(&self, stored: &Labels, buffer: &mut Vec<u8>) -> Labels {
        let labels = self.labels.apply(stored, buffer);
        if self.replica_labels.is_empty() {
            return labels;
        }
        labels.retain(|name| !self.is_replica_label(name))
    }

    /// Whether one endpoint can replace its replica: not if replicas are shown separately, or `matchers` choose among them.
    pub(crate) fn has_equivalent_endpoints(&self, matchers: &[Matcher]) -> bool {
        let Some(source) = &self.source else { return true };
        let is_merged = |name: &String| {
            self.is_replica_label(name) && matchers.iter().all(|it| it.name() != name)
        };
        matches!(source.kind, SourceType::Varve | SourceType::QueryApi)
            || source.replica_labels.iter().all(is_merged)
    }

    /// The fragment for its store, and the labels for the rosters; `None` if it has no such series.
    pub(super) fn fragment(&self, asked: &Fragment) -> Option<(Fragment, ExternalLabels)> {
        let (mut fragment, labels) = self.labels.fragment(asked)?;
        fragment.selector.matchers = self.matchers(&asked.selector.matchers)?;
        Some((fragment, labels))
    }

    /// The replica labels in which its own series can differ.
    pub(super) fn stored_replica_labels(&self) -> impl Iterator<Item = &String> {
        self.replica_labels.iter().filter(|name| self.labels.get(name).is_none())
    }

    /// Whether it can run a fragment by itself.
    pub(super) fn runs_fragments(&self) -> bool {
        match &self.source {
            None => self.stored_replica_labels().next().is_none(),
            Some(source) => source.kind == SourceType::Varve && self.until_ms.is_none(),
        }
    }

    /// Whether both are configured alike, except for the value of a replica label.
    pub(super) fn is_replica_of(&self, other: &Self) -> bool {
        let shown = |member: &Self| member.shown(&Labels::empty(), &mut vec![]);
        let differs = |(name, value)| other.labels.get(name).is_some_and(|it| it != value);
        self.labels.iter().any(differs)
            && shown(self) == shown(other)
            && self.selector() == other.selector()
            && self.until_ms == other.until_ms
    }

    /// Whether all `series` have the advertised labels that separate it from other members.
    pub(super) fn is_as_advertised(&self, series: &[Labels]) -> bool {
        self.advertised.iter().all(|label| series.iter().all(|it| label.matches(it)))
    }

    /// Its settings that change a result, except for its endpoints.
    pub(super) fn cache_key(&self) -> String {
        let Self { source, labels, replica_labels, until_ms, advertised, .. } = self;
        let (name, selector) = (source.as_ref().map(|source| &source.name), self.selector());
        format!("{name:?} {labels:?} {selector:?} {replica_labels:?} {until_ms:?} {advertised:?}")
    }

    fn selector(&self) -> &[Matcher] {
        self.source.as_ref().map_or(&[], |source| &source.matchers)
    }

    fn is_replica_label(&self, name: &str) -> bool {
        self.replica_labels.iter().any(|it| it == name)
    }

    /// A label proves nothing if a configured one replaces it, or deduplication removes it.
    fn is_separated_by(&self, label: &AdvertisedLabel, other: &Self) -> bool {
        self.labels.get(&label.name).is_none()
            && !self.is_replica_label(&label.name)
            && !other.is_replica_label(&label.name)
            && label.contradicts(&other.scope)
    }

    fn may_overlap(&self, other: &Self) -> bool {
        let is_separated =
            |a: &Self, b: &Self| a.advertised.iter().any(|it| a.is_separated_by(it, b));
        if is_separated(self, other) || is_separated(other, self) {
            return false;
        }
        let (own, others) = (&self.replica_labels[..], &other.replica_labels[..]);
        if own == others {
            return !self.scope.is_disjoint(&other.scope, own);
        }
        !self.scope.is_disjoint(&other.scope, &[own, others].concat())
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Some(source) => write!(f, "source {}", source.name),
            None => f.write_str("local cluster"),
        }
    }
}

/// Gives each member the advertised labels that separate it from another one.
pub(super) fn add_advertised(members: &mut [Member]) {
    let needed = |member: &Member| {
        let mut labels = member.source.as_deref().map(AdvertisedLabel::all).unwrap_or_default();
        labels.retain(|label| {
            members
                .iter()
                .any(|other| member.may_overlap(other) && member.is_separated_by(label, other))
        });
        labels
    };
    let needed: Vec<_> = members.iter().map(needed).collect();
    for (member, labels) in members.iter_mut().zip(needed) {
        member.advertised = labels;
    }
}

/// Why a cluster in `group` has no pushdown, if a label would help. Replicas and history are meant to be merged.
pub(super) fn overlap_warning(group: &[Member]) -> Option<String> {
    let mut clusters = group.iter().filter(|member| member.runs_fragments());
    clusters.find_map(|cluster| {
        let mut others = group.iter().filter(|it| !std::ptr::eq(*it, cluster) && it.until_ms.is_none());
        let other = others.find(|it| it.may_overlap(cluster) && !it.is_replica_of(cluster))?;
        Some(format!(
            "no label separates {other} from {cluster}, so their samples are merged without pushdown; if they have \
             different series, give them different values of one label, in query.labels and a source's labels or match"
        ))
    })
}

/// Divides `members` into as many groups with disjoint series as possible, and keeps their order.
pub(super) fn disjoint_groups(members: Vec<Member>) -> Vec<Vec<Member>> {
    // The first member of each member's group.
    let mut firsts: Vec<usize> = (0..members.len()).collect();
    for (i, member) in members.iter().enumerate() {
        for (j, other) in members[..i].iter().enumerate() {
            let (kept, joined) = (firsts[i].min(firsts[j]), firsts[i].max(firsts[j]));
            if kept != joined && member.may_overlap(other) {
                firsts.iter_mut().filter(|first| **first == joined).for_each(|first| *first = kept);
            }
        }
    }
    let mut groups = vec![vec![]; members.len()];
    for (member, first) in members.into_iter().zip(firsts) {
        groups[first].push(member);
    }
    groups.retain(|group| !group.is_empty());
    groups
}
