//! What a node does while its clock is wrong: it has others lead, as one with a slow disk does.

use std::sync::Arc;
use std::time::Duration;

use chassis::jitter;
use futures::future::join_all;
use tracing::{info, warn};

use super::disk;
use crate::control_plane::clock::is_wrong;
use crate::control_plane::host::Host;
use crate::control_plane::meta::access::MetaAccess;
use crate::control_plane::meta::table::Duty;
use crate::control_plane::overview;

/// Between two comparisons: as long as that, a leader may refuse what it should take.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// How long giving everything away may take; it is taken up again.
const RELIEF_TIMEOUT: Duration = Duration::from_secs(10);
/// How many others are asked. With this node they are an odd number.
const WITNESSES: usize = 4;

/// Looks after what this node leads, for as long as it runs.
pub(super) async fn watch(host: Arc<Host>, meta: MetaAccess) {
    let mut was_wrong = false;
    loop {
        compare(&meta, host.node()).await;
        let ahead_ms = meta.clock.ahead_ms();
        host.metrics.set_clock_ahead(ahead_ms);
        let is_wrong = is_wrong(ahead_ms);
        match (was_wrong, is_wrong) {
            (false, true) => {
                warn!(
                    ahead_ms,
                    "this node's clock differs from most others; other nodes should lead"
                );
            }
            (true, false) => info!("the clock is right again; this node may lead"),
            _ => {}
        }
        was_wrong = is_wrong;
        if is_wrong
            && tokio::time::timeout(RELIEF_TIMEOUT, disk::relieve(&host, &meta, true))
                .await
                .is_err()
        {
            warn!("handing leadership to other nodes takes long; trying again");
        }
        jitter::sleep(POLL_INTERVAL).await;
    }
}

/// Holds this node's clock against those of the next nodes on the list, around which everybody is asked by as many.
async fn compare(meta: &MetaAccess, own: u64) {
    let table = meta.group.machine().table();
    let others = table.nodes.iter().filter(|node| node.duty != Duty::Gone && node.id != own);
    let (before, after): (Vec<u64>, Vec<u64>) =
        others.map(|node| node.id).partition(|node| *node < own);
    let asked = after.into_iter().chain(before).take(WITNESSES);
    let ahead_of_ms = asked.map(|node| async move {
        let told_ms = overview::ask(&meta.transport, node).await?.clock_ms;
        // Older versions do not tell.
        (told_ms != 0).then(|| meta.clock.now_ms().saturating_sub(told_ms))
    });
    meta.clock.compare(join_all(ahead_of_ms).await.into_iter().flatten().collect());
}
