//! The rounds of a running node.

use chassis::Readiness;
use cluster::{FrameBuilder, FrameRef};
use head::testing::{metric_of, read};
use model::clock::ManualClock;
use model::{TenantId, TimeRange};
use tokio::time::{sleep, timeout};

use super::*;
use crate::config::Config;
use crate::role::Ingester;

const NOW_MS: i64 = 1_700_000_000_000;
const HALF_DAY_MS: i64 = 12 * 3_600_000;
const DEADLINE: Duration = Duration::from_secs(60);

/// Writes two samples a day for 17 days, which is two days more than the default retention.
async fn write_history(ingester: &Arc<Ingester>) {
    let (client, routes) = (ingester.client(), ingester.routes().current());
    let route = &routes.partitions[0];
    let labels = metric_of(&routes.regions, route.id, 0);
    for step in (0..=34).rev() {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        let series = builder.add_series(labels.encoded());
        builder.push(FrameRef::New(series), NOW_MS - step * HALF_DAY_MS, 1.5);
        let ack = client.append(routes.destination(route), builder.finish()).await.unwrap();
        assert_eq!(ack.accepted, 1);
    }
}

/// The samples in the only partition.
fn sample_count(ingester: &Ingester) -> usize {
    let local = ingester.partitions().remove(0);
    read(local.group.machine(), &[], TimeRange::ALL).into_values().flatten().count()
}

fn dropped_before_ms(ingester: &Ingester) -> i64 {
    ingester.partitions()[0].group.machine().stats().dropped_before_ms
}

#[tokio::test(flavor = "multi_thread")]
async fn a_settled_node_requests_a_round_and_deletes_only_after_it() {
    let folder = tempfile::tempdir().unwrap();
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    let config = Config { partitions: 1, ..Config::default() };
    let started = Ingester::start(config, &context, folder.path(), Readiness::new()).await;
    let ingester = started.unwrap();
    let (agreement, status) = (ingester.retention_agreement(), &ingester.node().status);

    // The node cannot begin a round while the test has the turn.
    let turn = agreement.turn.lock().await;
    // The first round numbers the record, and the second finds it unchanged.
    for _ in 0..2 {
        assert!(agreement.round(status).await);
    }
    assert!(agreement.may_delete());
    agreement.state.lock().agreed.as_mut().unwrap().0 -= ROUND_VALIDITY;
    assert!(!agreement.may_delete());
    assert!(!agreement.is_outdated(status), "a settled node has no periodic round");

    let uncut_ms = dropped_before_ms(&ingester);
    write_history(&ingester).await;
    // Each pass requests one, so a whole pass lies between the second and the third.
    for _ in 0..3 {
        timeout(DEADLINE, agreement.changed.notified()).await.expect("a round is requested");
    }
    assert_eq!((sample_count(&ingester), dropped_before_ms(&ingester)), (35, uncut_ms));

    drop(turn);
    let deleted = async {
        while dropped_before_ms(&ingester) <= NOW_MS - 31 * HALF_DAY_MS {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(DEADLINE, deleted).await.expect("the round allows deleting");
    assert_eq!(sample_count(&ingester), 31);

    ingester.drain().await.unwrap();
    drop(ingester);
    context.tasks.drain(DEADLINE).await.unwrap();
}
