//! The leader of the meta group polls the archive's bucket for its cluster.
//!
//! It tells the other processes in its health report whether the bucket is idle. Without that report, as without a quorum or
//! beside an older node, each process polls for itself.

use std::convert::Infallible;
use std::sync::atomic::Ordering;

use archive::leases::POLL_INTERVAL;
use archive::store::{ActivityWatch, Stores};
use cluster::ArchiveLocation;
use tokio::time::{sleep, timeout};

use crate::ArchiveNode;

pub(crate) async fn run(ingester: &ArchiveNode, stores: &Stores) -> Infallible {
    let mut watched: Option<(String, ActivityWatch)> = None;
    loop {
        let url = match ingester.topology.current().archive.location.clone() {
            Some(ArchiveLocation::Url(url)) if ingester.meta.leads() => Some(url),
            _ => None,
        };
        if watched.as_ref().map(|(url, _)| url) != url.as_ref() {
            watched = url.and_then(|url| {
                let store = stores.at(&url).ok().filter(|store| store.is_remote())?;
                Some((url, ActivityWatch::new(store)))
            });
        }
        let is_idle = match &mut watched {
            // A slow store must not keep the nodes from responding to a restore's probe.
            Some((_, watch)) => matches!(timeout(POLL_INTERVAL, watch.poll()).await, Ok(Ok(true))),
            None => false,
        };
        ingester.report.is_archive_idle.store(is_idle, Ordering::Relaxed);
        sleep(POLL_INTERVAL).await;
    }
}
