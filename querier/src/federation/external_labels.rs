//! Labels that are not stored, but added to all series of a tenant, a cluster or a source.
//!
//! A request is rewritten to select and group without them, and they are added to the response. So an aggregation still
//! transfers groups, and the cached results of partitions never contain them.
//!
//! A stored label with the same name is renamed to `original_NAME`, so that different series stay different. It is not
//! renamed if it has the same value: Prometheus adds its external labels to everything that it sends.

use std::collections::HashSet;

use model::tenant::TENANT_LABEL;
use model::{Labels, LabelsBuilder, MatchOp, Matcher, TenantId};
use promql::ast::{AggregateOp, Grouping};
use promql::fragment::Fragment;
use promql::meter::Meter;
use promql::op::OpError;
use promql::plan::{Program, Stage};
use promql::roster::{Roster, SharedRoster, labels_bytes};

/// The prefix of a stored label that conflicts with an external one.
pub(super) const ORIGINAL: &str = "original_";

/// The external labels of one store.
#[derive(Debug, Clone, Default)]
pub(crate) struct ExternalLabels {
    labels: Labels,
    /// Those that no grouping or deduplication has removed.
    added: Labels,
    /// Whether a stored label is renamed even if it has the same value.
    renames_equal: bool,
    /// Whether they are added to groups, which are merged if they become equal.
    is_grouped: bool,
}

impl ExternalLabels {
    /// The labels of a cluster or a source.
    pub(crate) fn new(labels: Labels) -> Self {
        Self { added: labels.clone(), labels, renames_equal: false, is_grouped: false }
    }

    /// The label of a tenant. As in Mimir, a stored one is always renamed.
    pub(crate) fn of_tenant(tenant: &TenantId) -> Self {
        let labels = Labels::from_pairs([(TENANT_LABEL, tenant.as_str())]);
        Self { renames_equal: true, ..Self::new(labels) }
    }

    /// The same, but `names` are not added. Matchers still see them.
    pub(crate) fn without(&self, names: &[String]) -> Self {
        let added = self.added.retain(|name| !names.iter().any(|it| it == name));
        Self { added, ..self.clone() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.labels.get(name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels.iter()
    }

    /// The name of a label in the store.
    pub(crate) fn stored_name<'a>(&self, name: &'a str) -> &'a str {
        name.strip_prefix(ORIGINAL).filter(|stored| self.get(stored).is_some()).unwrap_or(name)
    }

    /// The label names of series that are stored with `names`; not sorted.
    pub(crate) fn names(&self, mut names: Vec<String>) -> Vec<String> {
        if names.is_empty() {
            return names;
        }
        for name in names.iter_mut().filter(|name| self.get(name).is_some()) {
            name.insert_str(0, ORIGINAL);
        }
        names.extend(self.added.iter().map(|(name, _)| name.to_owned()));
        names
    }

    /// The matchers for the store; `None` if `asked` excludes all of its series.
    pub(crate) fn matchers(&self, asked: &[Matcher]) -> Option<Vec<Matcher>> {
        let mut stored = Vec::with_capacity(asked.len());
        for matcher in asked {
            let name = self.stored_name(matcher.name());
            match (self.get(matcher.name()), self.get(name)) {
                (Some(value), _) if matcher.matches(value) => {}
                (Some(_), _) => return None,
                (None, None) => stored.push(matcher.clone()),
                (None, Some(_)) if self.renames_equal => {
                    stored.push(matcher.clone().on_label(name));
                }
                (None, Some(value)) => stored.extend(on_original(matcher, name, value)),
            }
        }
        Some(stored)
    }

    /// The fragment for the store, and the labels for its rosters; `None` if `asked` excludes all of its series.
    pub(crate) fn fragment(&self, asked: &Fragment) -> Option<(Fragment, Self)> {
        let matchers = self.matchers(&asked.selector.matchers)?;
        let (mut fragment, mut labels) = (asked.clone(), self.clone());
        if self.is_empty() {
            return Some((fragment, labels));
        }
        fragment.selector.matchers = matchers;
        if let Some(aggregate) = &mut fragment.aggregate {
            let grouping = &aggregate.grouping;
            let is_listed = |name: &str| grouping.labels.iter().any(|it| it == name);
            labels.added = self.added.retain(|name| is_listed(name) != grouping.is_without);
            labels.is_grouped = true;
            aggregate.grouping = self.grouping(grouping);
        }
        // It chooses series by a hash of all labels, so only the final stage can.
        fragment.choice = fragment.choice.filter(|choice| choice.op != AggregateOp::LimitRatio);
        if let Some(choice) = &mut fragment.choice {
            choice.grouping = self.grouping(&choice.grouping);
        }
        Some((fragment, labels))
    }

    /// A stored series, or a group, as queries see it. `buffer` is reused.
    pub(crate) fn apply(&self, stored: &Labels, buffer: &mut Vec<u8>) -> Labels {
        if self.iter().any(|(name, value)| self.conflict(stored, name, value).is_some()) {
            return self.renamed(stored);
        }
        if self.added.is_empty() && !self.is_stored_in(stored) {
            return stored.clone();
        }
        let mut own = stored.iter().filter(|(name, _)| self.get(name).is_none()).peekable();
        let mut added = self.added.iter().peekable();
        let pairs = std::iter::from_fn(|| match (own.peek(), added.peek()) {
            (Some(left), Some(right)) if left.0 < right.0 => own.next(),
            (_, Some(_)) => added.next(),
            (_, None) => own.next(),
        });
        Labels::from_sorted(pairs, buffer)
    }

    /// Applies the labels to all rosters of the store's answer to a fragment.
    ///
    /// # Errors
    /// When the query exceeds a limit or is canceled.
    pub(crate) fn apply_to_rosters(
        &self,
        rosters: &mut [SharedRoster],
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        let (mut buffer, ambiguous) = (vec![], self.ambiguous(rosters));
        let renaming = Self { renames_equal: true, ..self.clone() };
        for roster in rosters {
            let series = roster.series.iter().map(|stored| {
                let mut labels = self.apply(stored, &mut buffer);
                if ambiguous.contains(&labels) {
                    labels = renaming.apply(stored, &mut buffer);
                }
                meter.series(labels_bytes(&labels))?;
                Ok(labels)
            });
            *roster = Roster::shared(series.collect::<Result<_, OpError>>()?);
        }
        Ok(())
    }

    /// The label sets that two series would get, because one is stored with an external label and one without.
    fn ambiguous(&self, rosters: &[SharedRoster]) -> HashSet<Labels> {
        let series = || rosters.iter().flat_map(|roster| &roster.series);
        let is_mixed = |(name, value): (&str, &str)| {
            series().any(|it| it.get(name) == Some(value))
                && series().any(|it| it.get(name).is_none())
        };
        if self.renames_equal || self.is_grouped || !self.iter().any(is_mixed) {
            return HashSet::new();
        }
        let (mut seen, mut buffer) = (HashSet::new(), vec![]);
        // A roster without metric names repeats label sets anyway.
        let distinct: HashSet<&Labels> = series().collect();
        let shown = distinct.into_iter().map(|stored| self.apply(stored, &mut buffer));
        shown.filter_map(|labels| seen.replace(labels)).collect()
    }

    fn is_stored_in(&self, stored: &Labels) -> bool {
        self.iter().any(|(name, _)| stored.get(name).is_some())
    }

    /// The stored value of the external label `name`, if it has to be renamed.
    fn conflict<'a>(&self, stored: &'a Labels, name: &str, value: &str) -> Option<&'a str> {
        stored.get(name).filter(|original| self.renames_equal || *original != value)
    }

    fn renamed(&self, stored: &Labels) -> Labels {
        let mut labels = LabelsBuilder::from_labels(stored);
        for (name, value) in self.iter() {
            if let Some(original) = self.conflict(stored, name, value) {
                labels.set(&format!("{ORIGINAL}{name}"), original);
            }
            labels.set(name, self.added.get(name).unwrap_or(""));
        }
        labels.build()
    }

    fn grouping(&self, asked: &Grouping) -> Grouping {
        let stored = asked.labels.iter().filter(|name| self.get(name).is_none());
        Grouping {
            labels: stored.map(|name| self.stored_name(name).to_owned()).collect(),
            ..*asked
        }
    }
}

/// Rewrites each of several selectors; `None` if all are excluded. No selector stands for all series.
pub(crate) fn rewrite_sets(
    asked: &[Vec<Matcher>],
    rewrite: impl Fn(&[Matcher]) -> Option<Vec<Matcher>>,
) -> Option<Vec<Vec<Matcher>>> {
    if asked.is_empty() {
        return rewrite(&[]).map(|set| if set.is_empty() { vec![] } else { vec![set] });
    }
    let stored: Vec<_> = asked.iter().filter_map(|set| rewrite(set)).collect();
    (!stored.is_empty()).then_some(stored)
}

/// Whether `count_values` writes an external label. That cannot be pushed down: the label would replace the value.
pub(crate) fn counts_into(program: &Program, is_external: impl Fn(&str) -> bool) -> bool {
    program.stages.iter().any(|stage| {
        let Stage::Set(body) = stage else { return false };
        let aggregates = body.fragments.iter().filter_map(|it| it.aggregate.as_ref());
        let mut names = aggregates.filter_map(|aggregate| aggregate.value_label.as_deref());
        names.any(|name| is_external(name) || name.strip_prefix(ORIGINAL).is_some_and(&is_external))
    })
}

/// Rewrites a matcher on `original_NAME`, which is absent where the stored label `name` is `value`.
fn on_original(matcher: &Matcher, name: &str, value: &str) -> Vec<Matcher> {
    let same = matcher.clone().on_label(name);
    match (matcher.matches_empty(), matcher.matches(value), matcher.op()) {
        (false, true, _) => {
            [same].into_iter().chain(Matcher::new(name, MatchOp::NotEqual, value)).collect()
        }
        (true, false, MatchOp::NotEqual) => vec![],
        (true, false, MatchOp::Equal | MatchOp::Regex) => {
            let quoted = value.replace(r"\E", r"\E\\E\Q");
            let either = format!(r"(?:{})|\Q{quoted}\E", matcher.value());
            vec![
                chassis::blocking::regex_budget()
                    .matcher(name, MatchOp::Regex, &either)
                    .unwrap_or(same),
            ]
        }
        // A negated regular expression cannot have an exception, so it sees the stored value.
        _ => vec![same],
    }
}
