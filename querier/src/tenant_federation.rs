//! Requests that ask several tenants at once, as Mimir's tenant federation does: `X-Scope-OrgID: a|b`.
//!
//! There, each series has the label `__tenant_id__`, which is not stored: each tenant is asked without it, and it is added
//! to what comes back. A label that a series has been stored with under that name gets another one.
//!
//! ```text
//!  sum by (__tenant_id__, job) (up{__tenant_id__!="c"})      of a|b|c
//!     a ─► sum by (job) (up) ─► {job="x"} ─► {__tenant_id__="a", job="x"} ┐ merged as
//!     b ─► sum by (job) (up) ─► {job="x"} ─► {__tenant_id__="b", job="x"} ┘ those of partitions are
//! ```
//!
//! So partitions, archive and cache do the same for one tenant and for several, and an aggregation sends groups, never
//! series.
//!
//! Invariant: the result is that of the same query over one tenant who has all of these series, with that label. A
//! request that asks one tenant is passed on as it is, and its series do not get the label.

mod index;

use std::iter::once;

use model::tenant::{ORIGINAL_TENANT_LABEL, TENANT_LABEL};
use model::{Labels, LabelsBuilder, Matcher, TenantId, Tenants};
use promql::ast::{AggregateOp, Grouping};
use promql::fragment::Fragment;
use promql::plan::{Program, Stage};

pub(crate) use index::{FederatedIndex, SeriesQuery};

/// One of the tenants that a request asks.
#[derive(Debug, Clone)]
pub(crate) struct FederatedTenant {
    id: TenantId,
    /// Whether no other is asked.
    is_alone: bool,
}

/// A fragment as one tenant is asked for it.
#[derive(Debug)]
pub(crate) struct TenantFragment {
    pub(crate) fragment: Fragment,
    /// Whether its series, or groups, get the tenant's label.
    pub(crate) is_labeled: bool,
}

impl FederatedTenant {
    /// All of `tenants`.
    pub(crate) fn all(tenants: &Tenants) -> impl Iterator<Item = Self> {
        let is_alone = tenants.single().is_some();
        tenants.ids().iter().map(move |id| Self { id: id.clone(), is_alone })
    }

    /// Whose series.
    pub(crate) const fn id(&self) -> &TenantId {
        &self.id
    }

    /// Whether no other tenant is asked.
    pub(crate) const fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// What a label is called in this tenant's store.
    pub(crate) fn stored_name<'a>(&self, name: &'a str) -> &'a str {
        if self.is_alone { name } else { stored_name(name) }
    }

    /// What selects in this tenant's store the series that satisfy `asked`; `None` if these choose other tenants.
    pub(crate) fn matchers(&self, asked: &[Matcher]) -> Option<Vec<Matcher>> {
        if self.is_alone {
            return Some(asked.to_vec());
        }
        let mut stored = vec![];
        for matcher in asked {
            match matcher.name() {
                TENANT_LABEL if matcher.matches(self.id.as_str()) => {}
                TENANT_LABEL => return None,
                name => stored.push(matcher.clone().on_label(stored_name(name))),
            }
        }
        Some(stored)
    }

    /// The same of sets of which any may hold; `None` if all of them choose other tenants.
    pub(crate) fn matcher_sets(&self, asked: &[Vec<Matcher>]) -> Option<Vec<Vec<Matcher>>> {
        let stored: Vec<_> = asked.iter().filter_map(|set| self.matchers(set)).collect();
        // No set stands for all series.
        (asked.is_empty() || !stored.is_empty()).then_some(stored)
    }

    /// What this tenant is asked for `asked`; `None` if that is for other tenants.
    pub(crate) fn fragment(&self, asked: &Fragment) -> Option<TenantFragment> {
        if self.is_alone {
            return Some(TenantFragment { fragment: asked.clone(), is_labeled: false });
        }
        let matchers = self.matchers(&asked.selector.matchers)?;
        let mut fragment = Fragment { tenant: self.id.clone(), ..asked.clone() };
        fragment.selector.matchers = matchers;
        let mut is_labeled = true;
        if let Some(aggregate) = &mut fragment.aggregate {
            (aggregate.grouping, is_labeled) = stored_grouping(&aggregate.grouping);
        }
        // It chooses series by a hash of all labels, so that is left to the end of the query, which chooses once more.
        fragment.choice = fragment.choice.filter(|choice| choice.op != AggregateOp::LimitRatio);
        if let Some(choice) = &mut fragment.choice {
            choice.grouping = stored_grouping(&choice.grouping).0;
        }
        Some(TenantFragment { fragment, is_labeled })
    }

    /// How series look that are stored with `labels`, or groups of them. `buffer` is recycled.
    pub(crate) fn labels(&self, stored: &Labels, is_labeled: bool, buffer: &mut Vec<u8>) -> Labels {
        let original = stored.get(TENANT_LABEL).filter(|_| !self.is_alone);
        if let Some(original) = original {
            let mut labels = LabelsBuilder::from_labels(stored);
            labels.set(ORIGINAL_TENANT_LABEL, original);
            labels.set(TENANT_LABEL, if is_labeled { self.id.as_str() } else { "" });
            return labels.build();
        }
        if self.is_alone || !is_labeled {
            return stored.clone();
        }
        let before = stored.iter().take_while(|(name, _)| *name < TENANT_LABEL).count();
        let (head, tail) = (stored.iter().take(before), stored.iter().skip(before));
        Labels::from_sorted(head.chain(once((TENANT_LABEL, self.id.as_str()))).chain(tail), buffer)
    }
}

/// Whether `count_values` makes one of the labels that are added here. Partitions cannot do that: where they have the
/// tenant for a group, there would be a number.
pub(crate) fn counts_tenant_labels(program: &Program) -> bool {
    program.stages.iter().any(|stage| {
        let Stage::Set(body) = stage else { return false };
        let mut aggregates = body.fragments.iter().filter_map(|it| it.aggregate.as_ref());
        aggregates.any(|aggregate| {
            let label = aggregate.value_label.as_deref();
            matches!(label, Some(TENANT_LABEL | ORIGINAL_TENANT_LABEL))
        })
    })
}

/// What a label of several tenants' series is called in each store.
fn stored_name(name: &str) -> &str {
    if name == ORIGINAL_TENANT_LABEL { TENANT_LABEL } else { name }
}

/// The groups that one tenant has, and whether the tenant is a part of what they are called.
fn stored_grouping(asked: &Grouping) -> (Grouping, bool) {
    let is_listed = asked.labels.iter().any(|label| label == TENANT_LABEL);
    let stored = asked.labels.iter().filter(|label| *label != TENANT_LABEL);
    let labels = stored.map(|label| stored_name(label).to_owned()).collect();
    (Grouping { labels, ..*asked }, is_listed != asked.is_without)
}

#[cfg(test)]
mod tests;
