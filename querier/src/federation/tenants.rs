//! Requests that ask several tenants at once, as Mimir's tenant federation does: `X-Scope-OrgID: a|b`.
//!
//! There, each series has the label `__tenant_id__`, which is not stored: each tenant is asked without it, and it is added
//! to what comes back. A label that a series has been stored with under that name gets another one ([`ExternalLabels`]).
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

use model::{Labels, Matcher, TenantId, Tenants};
use promql::fragment::Fragment;

use crate::federation::external_labels::{ExternalLabels, rewrite_sets};
pub(crate) use index::{FederatedIndex, SeriesQuery};

/// One of the tenants that a request asks.
#[derive(Debug, Clone)]
pub(crate) struct FederatedTenant {
    id: TenantId,
    /// `None` if no other tenant is asked.
    label: Option<ExternalLabels>,
}

impl FederatedTenant {
    /// All of `tenants`.
    pub(crate) fn all(tenants: &Tenants) -> impl Iterator<Item = Self> {
        let are_several = tenants.single().is_none();
        tenants.ids().iter().map(move |id| Self {
            id: id.clone(),
            label: are_several.then(|| ExternalLabels::of_tenant(id)),
        })
    }

    /// Whose series.
    pub(crate) const fn id(&self) -> &TenantId {
        &self.id
    }

    /// Whether no other tenant is asked.
    pub(crate) const fn is_alone(&self) -> bool {
        self.label.is_none()
    }

    /// What a label is called in this tenant's store.
    pub(crate) fn stored_name<'a>(&self, name: &'a str) -> &'a str {
        self.label.as_ref().map_or(name, |label| label.stored_name(name))
    }

    /// What selects in this tenant's store the series that satisfy `asked`; `None` if these choose other tenants.
    pub(crate) fn matchers(&self, asked: &[Matcher]) -> Option<Vec<Matcher>> {
        self.label.as_ref().map_or_else(|| Some(asked.to_vec()), |label| label.matchers(asked))
    }

    /// The same of sets of which any may hold; `None` if all of them choose other tenants.
    pub(crate) fn matcher_sets(&self, asked: &[Vec<Matcher>]) -> Option<Vec<Vec<Matcher>>> {
        rewrite_sets(asked, |set| self.matchers(set))
    }

    /// The fragment for this tenant, and the label for its rosters; `None` if `asked` is for other tenants.
    pub(crate) fn fragment(&self, asked: &Fragment) -> Option<(Fragment, Option<ExternalLabels>)> {
        let Some(label) = &self.label else { return Some((asked.clone(), None)) };
        let (fragment, label) = label.fragment(asked)?;
        Some((Fragment { tenant: self.id.clone(), ..fragment }, Some(label)))
    }

    /// A stored series as queries see it. `buffer` is reused.
    pub(crate) fn labels(&self, stored: &Labels, buffer: &mut Vec<u8>) -> Labels {
        self.label.as_ref().map_or_else(|| stored.clone(), |label| label.apply(stored, buffer))
    }
}

#[cfg(test)]
pub(crate) mod tests;
