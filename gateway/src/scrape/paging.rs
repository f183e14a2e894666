//! Divides the lists of targets into pages, so that listing them needs the memory of one page.
//!
//! A page continues after a key, not at an index. So a target that exists throughout a listing appears once, whatever service
//! discovery changes meanwhile, and a gateway keeps no state between two pages.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Shared;
use super::pool::{ActiveTarget, PoolTargets};
use super::report::{DroppedTarget, TenantFilter};

/// Targets in a page. With the labels of Kubernetes, they take a few megabytes.
const PAGE_TARGETS: usize = 500;
/// The most targets for a process that predates pages, and asks for all at once.
const UNPAGED_TARGETS_MAX: usize = 10_000;

/// Where a page ends. The default is before the first target.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pool: String,
    /// The URL of an active target, or the source of the group of a dropped one.
    key: String,
    /// How many dropped targets with that source have been listed.
    listed: usize,
}

/// Which page of which targets is wanted.
pub(super) struct PageRequest<'a> {
    shared: &'a Shared,
    /// Empty for all.
    pool: &'a str,
    after: Cursor,
    size: usize,
}

impl Cursor {
    /// The position of the active targets with this URL.
    pub(super) fn of_active(pool: &str, url: &str) -> Self {
        Self { pool: pool.to_owned(), key: url.to_owned(), listed: 0 }
    }
}

impl<'a> PageRequest<'a> {
    pub(super) fn new(shared: &'a Shared, pool: &'a str, after: Option<&Cursor>) -> Self {
        let size = if after.is_some() { PAGE_TARGETS } else { UNPAGED_TARGETS_MAX };
        Self { shared, pool, after: after.cloned().unwrap_or_default(), size }
    }

    /// Active targets by pool and URL, and the end of the page unless it is the last. Equal URLs stay in one page.
    pub(super) fn active(&self, tenants: &TenantFilter) -> (Vec<ActiveTarget>, Option<Cursor>) {
        let mut page = Vec::new();
        for (name, targets) in self.pools() {
            let after = if name == self.after.pool { self.after.key.as_str() } else { "" };
            let active = targets.active.values();
            let mut rest: Vec<&ActiveTarget> = active
                .filter(|it| it.target.url() > after && tenants.shows(it.target.tenant()))
                .collect();
            let (room, mut end) = (self.size - page.len(), None);
            if rest.len() >= room {
                let (_, last, _) = rest
                    .select_nth_unstable_by(room - 1, |a, b| a.target.url().cmp(b.target.url()));
                let cursor = Cursor::of_active(&name, last.target.url());
                rest.retain(|it| it.target.url() <= cursor.key.as_str());
                end = Some(cursor);
            }
            rest.sort_by(|a, b| a.target.url().cmp(b.target.url()));
            page.extend(rest.into_iter().cloned());
            if end.is_some() {
                return (page, end);
            }
        }
        (page, None)
    }

    /// Dropped targets by pool and source, and the end of the page unless it is the last.
    pub(super) fn dropped(&self) -> (Vec<DroppedTarget>, Option<Cursor>) {
        let mut page = Vec::new();
        for (name, targets) in self.pools() {
            let after =
                if name == self.after.pool { self.after.clone() } else { Cursor::default() };
            let (mut source, mut listed) = (after.key.as_str(), 0);
            for (group, index) in targets.dropped_from(&after.key) {
                if group.source != source {
                    (source, listed) = (group.source.as_str(), 0);
                }
                listed += 1;
                if source == after.key && listed <= after.listed {
                    continue;
                }
                let discovered_labels = targets.discovered_labels(group, index);
                page.push(DroppedTarget { discovered_labels, scrape_pool: name.clone() });
                if page.len() == self.size {
                    return (page, Some(Cursor { pool: name, key: source.to_owned(), listed }));
                }
            }
        }
        (page, None)
    }

    /// The wanted pools from the cursor on, by name.
    fn pools(&self) -> Vec<(String, Arc<PoolTargets>)> {
        let pools = self.shared.pools().into_iter().filter(|(name, pool)| {
            (self.pool.is_empty() || self.pool == name.as_str())
                && *name >= self.after.pool
                && pool.job().is_some()
        });
        pools.map(|(name, pool)| (name, pool.targets())).collect()
    }
}
