//! The overview of this node's last health check, which saves a call to all nodes for each check of a process without an
//! ingester.
//!
//! It is kept only while nothing is wrong or undecided. So such a process notices a fault a few seconds later, and follows it
//! with current overviews.

use std::sync::Arc;
use std::time::Duration;

use cluster::overview::Overview;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::watch::is_healthy;

/// A little more than the time between two health checks.
const VALIDITY: Duration = Duration::from_secs(5);

/// Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct RecentOverview(Arc<Mutex<Option<Noted>>>);

#[derive(Debug)]
struct Noted {
    at: Instant,
    overview: Arc<Overview>,
}

impl RecentOverview {
    /// Takes the result of a health check.
    pub(crate) fn note(&self, overview: &Arc<Overview>) {
        // A ruler must learn without delay that its cluster is a copy.
        let mut archive = overview.archive.iter();
        let is_settled = archive
            .all(|it| it.waiting_nodes.is_empty() && it.copied_nodes.is_empty())
            && overview.problems.is_empty()
            && !overview.lacks_meta_quorum
            && is_healthy(overview);
        *self.0.lock() =
            is_settled.then(|| Noted { at: Instant::now(), overview: Arc::clone(overview) });
    }

    /// `None` if the last check has found something, or is too long ago.
    pub(crate) fn get(&self) -> Option<Arc<Overview>> {
        let noted = self.0.lock();
        noted.as_ref().filter(|it| it.at.elapsed() < VALIDITY).map(|it| Arc::clone(&it.overview))
    }
}

#[cfg(test)]
mod tests {
    use cluster::overview::ArchiveOverview;

    use super::*;
    use crate::status::overview::tests::moving;

    fn healthy() -> Overview {
        let mut overview = moving();
        overview.nodes.retain(|node| node.answers);
        overview
    }

    #[tokio::test(start_paused = true)]
    async fn an_overview_is_kept_until_it_is_old_or_a_check_finds_something() {
        let recent = RecentOverview::default();
        let archive = ArchiveOverview { waiting_nodes: vec![2], ..ArchiveOverview::default() };
        let undecided = Overview { archive: Some(archive), ..healthy() };
        for unsettled in [moving(), undecided, Overview { lacks_meta_quorum: true, ..healthy() }] {
            recent.note(&Arc::new(healthy()));
            assert!(recent.get().is_some());
            recent.note(&Arc::new(unsettled));
            assert!(recent.get().is_none());
        }
        recent.note(&Arc::new(healthy()));
        tokio::time::advance(VALIDITY).await;
        assert!(recent.get().is_none());
    }
}
