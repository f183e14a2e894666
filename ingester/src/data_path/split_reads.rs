//! Reads while a partition is split: each series is found once, whichever routes the caller has.
//!
//! By newer routes callers ask the new partition too, so the old one answers them only once it has let the
//! other's series go. By older ones they do not, so from then on it refuses them. A partition lets go in one
//! entry of its log, and never takes back: what was so before a read, or still is after it, was so during it.

use std::sync::Arc;
use std::time::Duration;

use cluster::FragmentMessage;
use cluster::client::FragmentStream;
use cluster::client::node::{NodeError, ReadScope};
use futures::StreamExt;
use head::Head;
use model::{Failure, FailureKind};
use tokio::time::Instant;

use crate::meta::Meta;

/// How long a read waits for a partition to let go of series. Those who ask look for another replica then.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits until `heads` have nothing that callers by the routes of `scope` find elsewhere.
pub(crate) async fn await_split_end(
    meta: &Meta,
    heads: &[Arc<Head>],
    scope: &ReadScope,
) -> Result<(), NodeError> {
    if meta.is_unsplit(scope.epoch) {
        return Ok(());
    }
    let give_up = Instant::now() + SPLIT_TIMEOUT;
    for head in heads {
        while !meta.has_ended_split(head.partition(), scope.epoch, head.ownership_epoch()) {
            if Instant::now() >= give_up {
                let failure = crate::partitions::append::no_leader(head.partition());
                return Err(NodeError::NotLeader { failure, leader: None });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Whether `heads` still have all that callers by the routes of `scope` look for in them.
pub(crate) fn check_not_split(heads: &[Arc<Head>], scope: &ReadScope) -> Result<(), NodeError> {
    match heads.iter().find(|head| head.ownership_epoch() > scope.epoch) {
        Some(head) => Err(NodeError::from(was_split(head))),
        None => Ok(()),
    }
}

/// As [`check_not_split`] for an answer that is still to be made: a partition has selected its series when it
/// sends their roster.
pub(crate) fn check_stream(
    heads: Vec<Arc<Head>>,
    scope: ReadScope,
    messages: FragmentStream,
) -> FragmentStream {
    let messages = messages.map(move |message| {
        if let Ok(FragmentMessage::Roster { source, .. }) = &message {
            let mut heads =
                heads.iter().filter(|head| source.partition() == Some(head.partition()));
            if let Some(head) = heads.find(|head| head.ownership_epoch() > scope.epoch) {
                return Err(was_split(head));
            }
        }
        message
    });
    messages.boxed()
}

fn was_split(head: &Head) -> Failure {
    let id = head.partition().0;
    let text = format!("partition {id} was split while the query was running; please retry");
    Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", text)
}
