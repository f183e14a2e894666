//! Deletes in the partitions that this node leads: copies the meta group's list into their logs, and proposes the steps of
//! their purges. Both follow from replicated state, so any leader continues. [`erasure`] then cleans the node's files.

mod erasure;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use chassis::{Tasks, Ticker, blocking};
use consensus::Storage;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use head::command::{encode_deletes, encode_purge};
use model::deletes::DeleteList;
use model::machine::Machine as _;
use model::{Failure, FailureKind, PartitionId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::meta::access::MetaAccess;
use crate::partitions::{LocalPartition, LocalPartitions};

/// Between two checks for work. A new list does not wait for it.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A partition without a majority does not commit.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// After the disk has failed a purge or an erasure.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a step of a purge is this many times as long as the step.
const PAUSE_FACTOR: u32 = 2;

/// What applies the cluster's deletes to this node.
pub(crate) struct LocalDeletes {
    pub(crate) meta: MetaAccess,
    pub(crate) partitions: LocalPartitions,
    pub(crate) storage: Storage,
    /// The version of the list of deletes up to which the files are erased.
    pub(crate) erased: Arc<AtomicU64>,
}

/// Starts the task.
pub(crate) fn start(node: LocalDeletes, tasks: &Tasks) {
    let changes = node.meta.group.machine().epoch();
    let (ticker, stopping) = (tasks.ticker(), tasks.stopping());
    tasks.spawn("partition deletes", async move {
        tokio::select! {
            biased;
            () = stopping => {}
            () = copy_lists(&node, changes, ticker).boxed() => {}
            () = purge(&node, ticker).boxed() => {}
            () = erasure::run(&node, ticker).boxed() => {}
        }
    });
}

/// Whether `own` lacks a delete of `list`.
const fn lacks_delete(own: &DeleteList, list: &DeleteList) -> bool {
    own.version < list.version && own.last_id < list.last_id
}

/// Waits briefly until `is_current`, so that a new delete does not fail the writes that arrive while it is copied.
pub(crate) async fn await_current(is_current: impl Fn() -> bool + Send) {
    let deadline = Instant::now() + POLL_INTERVAL * 2;
    while !is_current() && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }
}

/// Delays writes to a partition that lacks a delete. If it was just split off, or its log is from an older copy, the delete may
/// already be confirmed. It will purge that range, including what it would accept now.
///
/// # Errors
/// Until the partition has all deletes of `list`, the meta group's.
pub(crate) fn check_current(list: &DeleteList, local: &LocalPartition) -> Result<(), Failure> {
    if list.version == 0
        || !local.group.leads()
        || !lacks_delete(&local.group.machine().deletes(), list)
    {
        return Ok(());
    }
    let text =
        format!("partition {} has not applied the current list of deletes yet; retry", local.id.0);
    Err(Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text))
}

/// The partitions that this node leads; none before the first delete.
fn led(node: &LocalDeletes) -> Vec<LocalPartition> {
    if node.meta.group.machine().deletes().version == 0 {
        return Vec::new();
    }
    node.partitions.led()
}

/// Whether the command was applied. If not, this or another leader finds the same work again.
async fn execute(local: &LocalPartition, command: Vec<u8>) -> bool {
    matches!(timeout(COMMAND_TIMEOUT, local.group.execute(command.into())).await, Ok(Ok(_)))
}

async fn copy_lists(node: &LocalDeletes, mut changes: watch::Receiver<u64>, ticker: Ticker) {
    let mut running = FuturesUnordered::<BoxFuture<'_, PartitionId>>::new();
    let mut busy = BTreeSet::new();
    loop {
        let list = node.meta.group.machine().deletes();
        for local in led(node) {
            if local.group.machine().deletes().version < list.version && busy.insert(local.id) {
                running.push(copy_list(local, Arc::clone(&list)).boxed());
            }
        }
        tokio::select! {
            biased;
            Some(id) = running.next() => {
                busy.remove(&id);
            }
            Ok(()) = changes.changed() => {}
            () = ticker.next(POLL_INTERVAL) => {}
        }
    }
}

async fn copy_list(local: LocalPartition, list: Arc<DeleteList>) -> PartitionId {
    if !execute(&local, encode_deletes(&list)).await
        || local.group.machine().deletes().version < list.version
    {
        sleep(POLL_INTERVAL).await;
    }
    local.id
}

/// Purges one partition at a time.
async fn purge(node: &LocalDeletes, ticker: Ticker) {
    let mut retry_at = BTreeMap::<PartitionId, Instant>::new();
    loop {
        ticker.next(POLL_INTERVAL).await;
        let mut due = led(node);
        retry_at.retain(|_, at| *at > Instant::now());
        due.retain(|it| {
            !retry_at.contains_key(&it.id) && it.group.machine().purge_position().is_some()
        });
        for local in due {
            let pause = purge_partition(&local).await;
            retry_at.insert(local.id, Instant::now() + pause);
        }
    }
}

/// Takes steps until none is left or one fails. Returns the pause before the next attempt.
async fn purge_partition(local: &LocalPartition) -> Duration {
    let head = local.group.machine();
    while head.purge_position().is_some() {
        // Otherwise writes would wait for the flush, and a full disk would stop the replica.
        if head.needs_checkpoint(&encode_purge())
            && !matches!(timeout(RETRY_INTERVAL, local.group.checkpoint()).await, Ok(Ok(())))
        {
            return RETRY_INTERVAL;
        }
        let (began, checked) = (Instant::now(), Arc::clone(head));
        let Ok(checked) = blocking::run(move || checked.check_purge()).await else { break };
        if let Err(error) = checked {
            warn!(partition = local.id.0, %error, "failed to purge deleted samples; they stay hidden, will retry");
            return RETRY_INTERVAL;
        }
        if !execute(local, encode_purge()).await {
            break;
        }
        sleep(began.elapsed() * PAUSE_FACTOR).await;
    }
    Duration::ZERO
}

#[cfg(test)]
mod tests {
    use model::deletes::{Delete, DeleteChange};
    use model::{TenantId, TimeRange};

    use super::*;

    #[test]
    fn writes_wait_for_a_hidden_delete_but_not_for_its_later_steps() {
        let delete = Delete::new(TenantId::anonymous(), vec![vec![]], TimeRange::ALL);
        let mut list = DeleteList::default();
        for (change, waits) in
            [(DeleteChange::Add(Arc::new(delete)), true), (DeleteChange::Purge(1), false)]
        {
            let own = list.clone();
            list.apply(&change, 0).unwrap();
            assert_eq!((lacks_delete(&own, &list), lacks_delete(&list, &own)), (waits, false));
        }
    }
}
