//! What a node does while its clock is wrong: it has others lead, as one with a slow disk does.

use std::sync::Arc;
use std::time::Duration;

use chassis::jitter;
use chassis::problems::ProblemKind;
use cluster::clock::WRONG_MESSAGE;
use futures::future::join_all;
use model::TimestampMs;
use model::time::millis;
use tokio::time::Instant;
use tracing::{info, warn};

use super::disk;
use crate::control_plane::host::Host;
use crate::meta::access::MetaAccess;
use crate::meta::clock::is_wrong;
use crate::status::overview;

/// Between two checks: for so long, a leader may refuse what it should take.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Between two comparisons with other nodes, while this clock is right and runs steadily.
const STEADY_INTERVAL: Duration = Duration::from_secs(15);
/// A clock has been set if it has moved by so much more or less than the monotonic one.
const JUMP_MS_MIN: u64 = 1_000;
/// How long giving everything away may take; it is taken up again.
const RELIEF_TIMEOUT: Duration = Duration::from_secs(10);
/// How many others are asked. With this node they are an odd number.
const WITNESSES: usize = 4;

/// When all witnesses last agreed, and what this node's clock showed then.
#[derive(Debug, Clone, Copy)]
struct Compared {
    at: Instant,
    clock_ms: TimestampMs,
}

impl Compared {
    /// Whether its result can be used at `now`, when the clock shows `clock_ms`.
    fn is_valid(self, now: Instant, clock_ms: TimestampMs) -> bool {
        let passed = now - self.at;
        passed < STEADY_INTERVAL
            && clock_ms.abs_diff(self.clock_ms.saturating_add(millis(passed))) < JUMP_MS_MIN
    }
}

/// Looks after what this node leads, for as long as it runs.
pub(super) async fn watch(host: Arc<Host>) {
    let meta = &host.status.meta;
    let (mut was_wrong, mut last) = (false, None::<Compared>);
    let unfit = host.context.problems.handle(ProblemKind::NodeUnfit);
    loop {
        let (at, clock_ms) = (Instant::now(), meta.clock.now_ms());
        if was_wrong || !last.is_some_and(|last| last.is_valid(at, clock_ms)) {
            last = compare(meta, host.node()).await.then_some(Compared { at, clock_ms });
        }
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
            (true, false) => info!("the clock is back in sync; this node may lead"),
            _ => {}
        }
        was_wrong = is_wrong;
        unfit.report(is_wrong.then(|| WRONG_MESSAGE.to_owned()));
        if is_wrong
            && tokio::time::timeout(RELIEF_TIMEOUT, disk::relieve(&host, true)).await.is_err()
        {
            warn!("leadership transfer timed out; retrying");
        }
        jitter::sleep(POLL_INTERVAL).await;
    }
}

/// Holds this node's clock against those of the next nodes on the list, around which everybody is asked by as many.
/// Returns whether there were enough for a majority, and all have answered and agree.
async fn compare(meta: &MetaAccess, own: u64) -> bool {
    let begun = meta.clock.read();
    let others = meta.group.machine().with_table(|table| table.other_nodes(own));
    if others.is_empty() {
        // A single node is its own majority.
        meta.clock.compare(&[Some(0)], begun);
        return false;
    }
    let (before, after): (Vec<u64>, Vec<u64>) = others.into_iter().partition(|node| *node < own);
    let asked = after.into_iter().chain(before).take(WITNESSES);
    let ahead_of_ms = asked.map(|node| async move {
        let told_ms = overview::ask_briefly(&meta.transport, node).await?.clock_ms;
        // Older versions do not tell.
        (told_ms != 0).then(|| meta.clock.now_ms().saturating_sub(told_ms))
    });
    let ahead_of_ms = join_all(ahead_of_ms).await;
    let all_agree =
        ahead_of_ms.len() > 1 && ahead_of_ms.iter().all(|it| it.is_some_and(|ms| !is_wrong(ms)));
    meta.clock.compare(&ahead_of_ms, begun);
    all_agree
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_nodes_are_asked_again_when_the_clock_jumps_or_after_a_while() {
        let compared = Compared { at: Instant::now(), clock_ms: 50_000 };
        let is_valid = |after_s, clock_ms| {
            compared.is_valid(compared.at + Duration::from_secs(after_s), clock_ms)
        };
        assert!(is_valid(3, 53_010));
        assert!(!is_valid(3, 93_000) && !is_valid(3, 13_000));
        assert!(!is_valid(15, 65_000));
    }
}
