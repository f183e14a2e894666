//! Series that have ended: the leader of their partition has them sealed, so that each replica can evict them with its next
//! checkpoint (`core/head/src/evicted.rs`).
//!
//! Retention seals them too, but only after four to six hours. With churn, that is several times the active series.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::{Tasks, Ticker};
use head::command::encode_seal_pages;
use tracing::warn;

use crate::level::{self, NotRaised};
use crate::local_node::LocalNode;
use crate::partitions::permits::is_ahead;

/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After one that could not be acted on. During an upgrade, each asks all nodes for their levels.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// Fewer idle pages take less than a megabyte, and are left to retention.
const PAGES_MIN: usize = 16;
/// Pages of one command. Writes to the partition wait for it, some ten milliseconds.
const PAGES_AT_ONCE: usize = 64;

/// Starts sealing series that have had no sample for `timeout`, unless that is zero.
pub(crate) fn start(node: &Arc<LocalNode>, timeout: Duration, tasks: &Tasks) {
    if timeout.is_zero() {
        return;
    }
    let idle_ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
    tasks.spawn_until_stopping("idle series", run(Arc::downgrade(node), idle_ms, tasks.ticker()));
}

async fn run(node: Weak<LocalNode>, idle_ms: i64, ticker: Ticker) {
    let mut pause = POLL_INTERVAL;
    loop {
        ticker.next(pause).await;
        let Some(node) = node.upgrade() else { return };
        pause = match seal(&node, idle_ms).await {
            Ok(()) => POLL_INTERVAL,
            Err(reason) => {
                warn!(%reason, "failed to evict inactive series from memory; will retry");
                RETRY_INTERVAL
            }
        };
    }
}

/// Seals the idle pages of the partitions that this node leads.
async fn seal(node: &LocalNode, idle_ms: i64) -> Result<(), NotRaised> {
    for local in node.partitions.all().iter().filter(|local| local.group.leads()) {
        // Measured from a sample in the future, all series would be idle.
        if is_ahead(local.group.machine(), node.context.clock.now_ms()) {
            continue;
        }
        let pages = local.group.machine().idle_pages(idle_ms);
        if pages.len() < PAGES_MIN {
            continue;
        }
        node.status.begin_level(level::EVICTION).await?;
        for part in pages.chunks(PAGES_AT_ONCE) {
            // Then another node leads, and finds the same pages.
            if local.group.execute(encode_seal_pages(part).into()).await.is_err() {
                break;
            }
        }
    }
    Ok(())
}
