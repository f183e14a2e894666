//! The schedule, and its tasks on a real node.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use chassis::Readiness;
use cluster::{FrameBuilder, FrameRef};
use head::testing::metric_of;
use model::TenantId;
use model::clock::ManualClock;
use tokio::sync::watch;

use super::*;
use crate::config::Config;
use crate::local_node::LocalNode;
use crate::role::Ingester;

const HOUR_MS: i64 = 3_600_000;
const NOW_MS: i64 = 472_201 * HOUR_MS;
const DEADLINE: Duration = Duration::from_secs(60);

/// Gives each partition a window that is due.
async fn fill_windows(ingester: &Ingester) {
    let routes = ingester.routes().current();
    for route in &routes.partitions {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        let series = builder.add_series(metric_of(&routes.regions, route.id, 0).encoded());
        for t in [NOW_MS - 4 * HOUR_MS, NOW_MS] {
            builder.push(FrameRef::New(series), t, 1.0);
        }
        ingester.client().append(routes.destination(route), builder.finish()).await.unwrap();
    }
    for local in ingester.partitions() {
        local.group.checkpoint().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn eight_replicas_use_all_turns_and_pass_one_that_is_blocked() {
    const TURNS: usize = 4;
    let folder = tempfile::tempdir().unwrap();
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    let config = Config { partitions: 8, disable_block_compaction: true, ..Config::default() };
    let ingester =
        Ingester::start(config, &context, folder.path(), Readiness::new()).await.unwrap();
    fill_windows(&ingester).await;
    assert_eq!(pending_windows(&ingester.partitions()), 8);

    // Each of the first steps reports itself, and waits until its sender is dropped.
    let (held, mut holds) = tokio::sync::mpsc::channel(TURNS);
    let (completed, mut windows) = watch::channel(0);
    let steps = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&steps);
    let LocalNode { partitions, status, gate, .. } = ingester.node();
    let mut compaction = BlockCompaction::new(partitions.clone(), status.clone(), gate.clone());
    compaction.shared.turns = Arc::new(Semaphore::new(TURNS));
    compaction.shared.take_step = Arc::new(move |head| {
        if counted.fetch_add(1, Ordering::SeqCst) < TURNS {
            let (hold, released) = mpsc::sync_channel::<()>(0);
            held.try_send(hold).unwrap();
            released.recv().unwrap_err();
        }
        let step = head.compact_blocks()?;
        completed.send_modify(|count| *count += usize::from(step.is_some_and(|it| it.ends_window)));
        Ok(step)
    });
    let turns = Arc::clone(&compaction.shared.turns);
    context.tasks.spawn_until_stopping("block compaction", compaction.run(context.tasks.clone()));
    let scenario = async {
        let mut blocked = Vec::new();
        while blocked.len() < TURNS {
            blocked.push(holds.recv().await.unwrap());
        }
        assert_eq!(turns.available_permits(), 0);
        assert_eq!(steps.load(Ordering::SeqCst), TURNS);
        blocked.truncate(1);
        windows.wait_for(|count| *count == 7).await.unwrap();
        assert_eq!(pending_windows(&ingester.partitions()), 1);
        drop(blocked);
        windows.wait_for(|count| *count == 8).await.unwrap();
    };
    tokio::time::timeout(DEADLINE, scenario).await.unwrap();
    assert_eq!(pending_windows(&ingester.partitions()), 0);
    ingester.drain().await.unwrap();
    drop(ingester);
    context.tasks.drain(DEADLINE).await.unwrap();
}

#[test]
fn turns_follow_cores_and_memory_and_a_small_node_has_one() {
    for (cores, limit_gib, expected) in
        [(1, 64, 1), (2, 64, 1), (64, 1, 1), (64, 4, 1), (8, 27, 4), (64, 27, 9), (64, 200, 32)]
    {
        assert_eq!(turns_max(cores, limit_gib << 30), expected, "{cores} cores, {limit_gib} GiB");
    }
}

#[test]
fn extra_checkpoints_are_rare_and_only_follow_a_pause_in_writes() {
    let start = Instant::now();
    let mut replica = ReplicaSchedule::default();
    let is_due = |second: &u64| {
        replica.begin_checkpoint(5.min(*second), start + Duration::from_secs(*second))
    };
    assert_eq!((0..30).filter(is_due).collect::<Vec<_>>(), [6, 16, 26]);
}

#[test]
fn retries_slow_down_to_one_a_minute() {
    let start = Instant::now();
    let mut retry = Retry::default();
    let mut attempts = Vec::new();
    for second in 0..200 {
        let now = start + Duration::from_secs(second);
        if retry.is_over(now) {
            assert_eq!(retry.fail(now), second == 0);
            attempts.push(second);
        }
    }
    assert_eq!(attempts, [0, 1, 3, 7, 15, 31, 63, 123, 183]);
}
