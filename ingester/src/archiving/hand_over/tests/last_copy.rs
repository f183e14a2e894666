//! A last recovery copy races with other nodes that stop at the same time, and copy the same partition.

use std::future::poll_fn;
use std::task::Poll;

use ::archive::copies::{CopyManifest, CopyPlan, RecoveryCopies};
use futures::future::BoxFuture;

use super::copies::recoverable;
use super::*;
use crate::archiving::copies::Copier;

/// Delays each request, so that a test can suspend its sender before the store executes it.
#[derive(Debug, Default)]
struct SteppedStore {
    has_new_request: AtomicBool,
}

/// The request before which the other nodes interfere. The object of the last copy is stored by then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    HeadObject,
    CreateManifest,
}

impl StoreConditions for SteppedStore {
    fn fate(&self) -> RequestFate {
        self.has_new_request.store(true, Ordering::Relaxed);
        RequestFate { way: Duration::from_millis(1), is_done: true, is_answered: true }
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

impl SteppedStore {
    /// Runs `copy` until it sends its next request. Needs a single-threaded runtime, where no timer fires during a poll.
    async fn step(&self, copy: &mut BoxFuture<'_, ()>) {
        self.has_new_request.store(false, Ordering::Relaxed);
        poll_fn(|context| {
            assert!(copy.as_mut().poll(context).is_pending(), "the copy ended before the race");
            if self.has_new_request.load(Ordering::Relaxed) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}

/// The log that has an object of its second copy, if there is one.
async fn log_with_second_copy(copies: &RecoveryCopies) -> Option<PartitionLog> {
    let objects = copies.inventory().await.unwrap().objects;
    objects.iter().find(|it| it.copy.number == 2).map(|it| it.copy.log)
}

async fn newest_manifest(copies: &RecoveryCopies, log: PartitionLog) -> CopyManifest {
    let manifests = copies.inventory().await.unwrap().manifests;
    manifests.into_iter().find(|it| it.log == log).unwrap()
}

/// Other nodes cancel a last copy, and then commit `other_copies` that lack its samples.
async fn interfere(others: &RecoveryCopies, log: PartitionLog, other_copies: u64) {
    others.prepare(log).await.unwrap();
    assert_eq!(log_with_second_copy(others).await, None, "the uncommitted object is deleted");
    for _ in 0..other_copies {
        let mut manifest = newest_manifest(others, log).await;
        manifest.number += 1;
        let plan = CopyPlan { from: manifest.entry, lacks_older: false, manifest };
        assert!(others.commit(plan).await.unwrap());
        others.prepare(log).await.unwrap();
    }
}

async fn assert_last_copy_survives(before: Before, other_copies: u64) {
    let folder = tempfile::tempdir().unwrap();
    let stepped = Arc::new(SteppedStore::default());
    let store = simulated(Arc::<SteppedStore>::clone(&stepped));
    let others = RecoveryCopies::new(store.clone());
    let archive = TestArchive { store, samples: SamplesBySeries::new() };
    let node = Node::start(folder.path(), &archive).await;
    let archiver = node.ingester.archiver();
    let copier = Copier::new(archive.store.clone(), archiver.copies.status.clone());
    let mut written = SamplesBySeries::new();

    // After a first copy, the partitions are copied one at a time, so the order of requests is fixed.
    node.write(0, NOW_MS - 1_000, &mut written).await;
    copier.copy_all(archiver).await.unwrap();
    node.write(0, NOW_MS, &mut written).await;
    *archiver.copies.running.lock() = Some(Arc::new(copier));
    let mut copy: BoxFuture<'_, ()> =
        Box::pin(archiver.write_last_copy(archiver.led_partitions(), DEADLINE));
    let log = loop {
        stepped.step(&mut copy).await;
        if let Some(log) = log_with_second_copy(&others).await {
            break log;
        }
    };
    if before == Before::CreateManifest {
        stepped.step(&mut copy).await;
    }

    interfere(&others, log, other_copies).await;
    copy.await;
    assert_eq!(recoverable(&archive).await, written);
    assert_eq!(newest_manifest(&others, log).await.number, 3 + other_copies);
    node.stop().await;
}

#[tokio::test]
async fn a_last_copy_is_repeated_if_another_node_deletes_its_object() {
    assert_last_copy_survives(Before::HeadObject, 0).await;
}

#[tokio::test]
async fn a_last_copy_is_repeated_if_other_nodes_have_used_and_freed_its_number() {
    // The store keeps two manifests, so the one that canceled the last copy is deleted.
    assert_last_copy_survives(Before::CreateManifest, 2).await;
}
