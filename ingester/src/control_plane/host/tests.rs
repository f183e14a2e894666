//! Replicas that take long to read, or cannot be deleted, as the rest of their node sees them.

mod closing;
mod misplaced;
mod writes;

use chassis::Readiness;
use consensus::simulation::{HeldState, MemoryLog, replica_record};
use consensus::storage::log::LogStore;
use model::clock::ManualClock;
use model::storage::memory::MemoryState;
use model::storage::{Column, StateStore};

use super::*;
use crate::gate::System;
use crate::meta::{MetaCommand, MetaReply};
use crate::role::Ingester;

/// Nothing here takes as long, unless it hangs.
const DEADLINE: Duration = Duration::from_secs(30);

async fn ingester(state: &HeldState, context: &Context) -> Arc<Ingester> {
    ingester_on(Arc::new(MemoryLog::default()), state, context).await
}

async fn ingester_on(
    log: Arc<dyn LogStore>,
    state: &HeldState,
    context: &Context,
) -> Arc<Ingester> {
    let storage = Storage::for_test(log, Arc::new(state.clone()), &context.tasks);
    let config = Config { partitions: 4, ..Config::default() };
    let measure = Box::new(System::new(std::env::temp_dir()));
    Ingester::start_on(storage, None, config, context, measure, Readiness::new()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_takes_long_is_read_once_and_holds_up_nobody() {
    let context = Context::new(Arc::new(ManualClock::new(1_700_000_000_000)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let (host, meta) = (ingester.host(), ingester.meta());
    let table = meta.group.machine().table();
    let look = async || tokio::time::timeout(DEADLINE, host.follow(&table, meta)).await.unwrap();
    let local = host.partitions.all().remove(0);
    local.group.checkpoint().await.unwrap();
    host.close_replica(&local).await;
    state.hold(true);
    look().await;
    look().await;
    assert_eq!((state.waiting(), host.partitions.all().len()), (1, 3));
    state.hold(false);
    let comes_back = async {
        while host.partitions.get(local.id).is_none() {
            look().await;
        }
    };
    tokio::time::timeout(DEADLINE, comes_back).await.unwrap();
    ingester.drain().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_whose_deletion_failed_is_deleted_by_a_later_look() {
    let context = Context::new(Arc::new(ManualClock::new(1_700_000_000_000)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let (host, meta) = (ingester.host(), ingester.meta());
    // Replica 3 is of partition 1.
    let (group, state_id) = (GroupId { partition: 0, replica: 3 }, 99);
    host.storage().write(vec![replica_record(group, state_id)]).await.unwrap();
    let key = [&state_id.to_be_bytes()[..], b"key"].concat();
    let mut batch = state.batch();
    batch.put(Column::Chunks, &key, b"chunk");
    state.write(batch).unwrap();
    let table = meta.group.machine().table();
    state.break_off_after(0);
    host.follow(&table, meta).await;
    state.break_off_after(usize::MAX);
    host.follow(&table, meta).await;
    host.storage().write(Vec::new()).await.unwrap();
    let groups = host.storage().log().groups().unwrap();
    assert!(!groups.contains(&group), "{groups:?}");
    assert_eq!(state.get(Column::Chunks, &key).unwrap(), None);
    ingester.drain().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_of_the_meta_group_that_has_stopped_runs_again() {
    let context = Context::new(Arc::new(ManualClock::new(1_700_000_000_000)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let (host, meta) = (ingester.host(), ingester.meta());
    state.fail_flushes(Some(StorageError::Closed));
    meta.group.checkpoint().await.unwrap_err();
    let stops = async {
        while meta.group.failure().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, stops).await.unwrap();
    state.fail_flushes(None);
    let table = meta.group.machine().table();
    let runs_again = async {
        while meta.group.failure().is_some() {
            host.follow(&table, meta).await;
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, runs_again).await.unwrap();
    host.await_revival().await;
    let reply = meta.execute(&MetaCommand::Replicate { replication: 2 }).await.unwrap();
    assert_eq!(reply, MetaReply::Changed);
    ingester.drain().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_replica_is_opened_again_however_often_it_stops() {
    let context = Context::new(Arc::new(ManualClock::new(1_700_000_000_000)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let (host, meta) = (ingester.host(), ingester.meta());
    let table = meta.group.machine().table();
    let id = host.partitions.all()[0].id;
    for _ in 0..2 {
        let local = host.partitions.get(id).unwrap();
        state.fail_flushes(Some(StorageError::Closed));
        local.group.checkpoint().await.unwrap_err();
        state.fail_flushes(None);
        let comes_back = async {
            let runs = |now: LocalPartition| !Arc::ptr_eq(&now.group, &local.group);
            while !host.partitions.get(id).is_some_and(runs) {
                host.follow(&table, meta).await;
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, comes_back).await.unwrap();
    }
    assert_eq!(host.closed(), [0; 0]);
    ingester.drain().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_be_read_stays_closed() {
    let context = Context::new(Arc::new(ManualClock::new(1_700_000_000_000)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let (host, table) = (ingester.host(), ingester.meta().group.machine().table());
    let local = host.partitions.all().remove(0);
    for (refusal, closed) in [
        (Error::Failed("the disk is busy".to_owned()), vec![]),
        (Error::Unreadable("a table is damaged".to_owned()), vec![local.group.id().replica]),
    ] {
        host.refused(&table, local.group.id(), &refusal);
        assert_eq!(host.closed(), closed, "{refusal}");
    }
    ingester.drain().await.unwrap();
}
