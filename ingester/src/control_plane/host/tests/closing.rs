//! Replicas that were closed, and of which something lives on.

use cluster::{FrameBuilder, FrameRef};
use head::testing::{BASE_MS, frames, labels, read};
use model::{TenantId, TimeRange};

use super::*;

/// A command with samples of one series, at these seconds.
pub(super) fn samples(seconds: impl IntoIterator<Item = i64>) -> Vec<u8> {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let series = builder.add_series(labels(&[("__name__", "m")]).encoded());
    for second in seconds {
        builder.push(FrameRef::New(series), BASE_MS + second * 1_000, 1.0);
    }
    frames(&[&builder.finish()])
}

pub(super) async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let waits = async {
        while !is_so().await {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, waits).await.unwrap_or_else(|_| panic!("not {what}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_is_not_opened_while_its_last_run_holds_the_storage() {
    let context = Context::new(Arc::new(ManualClock::new(BASE_MS)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let (host, meta) = (ingester.host(), ingester.meta());
    let table = meta.group.machine().table();
    let local = host.partitions.all().remove(0);
    // A full chunk, and some more.
    local.group.execute(samples((0..150).map(|i| 2 * i)).into()).await.unwrap();
    state.hold(true);
    // Whether it is there already is looked up in the store.
    let late = local.group.propose(samples([7]).into()).await.unwrap();
    until("being applied", async || state.waiting() == 1).await;
    host.close_replica(&local).await;
    host.follow(&table, meta).await;
    let is_open = host.partitions.get(local.id).is_some();
    assert_eq!((state.waiting(), is_open), (1, false), "two runs on one storage");
    state.hold(false);
    until("opened again", async || {
        host.follow(&table, meta).await;
        host.partitions.get(local.id).is_some()
    })
    .await;
    drop(late);
    ingester.drain().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_read_is_not_deleted() {
    let context = Context::new(Arc::new(ManualClock::new(BASE_MS)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let (host, meta) = (ingester.host(), ingester.meta());
    let local = host.partitions.all().remove(0);
    local.group.execute(samples(0..500).into()).await.unwrap();
    local.group.checkpoint().await.unwrap();
    let mut table = meta.group.machine().table();
    table.partitions.retain(|partition| partition.id != local.id);
    // A query that has begun.
    let head = Arc::clone(local.group.machine());
    host.follow(&table, meta).await;
    assert!(host.partitions.get(local.id).is_none(), "no other begins");
    let content = read(&head, &[], TimeRange::ALL);
    assert_eq!((content.len(), content.values().flatten().count()), (1, 500));
    drop(head);
    until("deleted", async || {
        host.follow(&table, meta).await;
        !host.storage().log().groups().unwrap().contains(&local.group.id())
    })
    .await;
    ingester.drain().await.unwrap();
}
