//! A replica that stops at the wrong moment.

use super::*;
use crate::integrity::inspect;
use crate::simulation::SlowSync;
use crate::storage::log::Mark;

/// How long the follower's disk takes. Its replica has stopped long before.
const SYNC: Duration = Duration::from_millis(300);

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_stops_while_it_takes_a_checkpoint_is_whole_at_the_next_start() {
    let leader = Node::start(1).await;
    leader.group.execute(Bytes::from_static(b"a")).await.unwrap();
    // What is in no log any more has to be sent as a checkpoint.
    leader.group.checkpoint().await.unwrap();
    let disk = Disk::default();
    let (slow, log) = (SlowSync::new(disk.log(), SYNC), Arc::clone(&disk.log));
    let follower = Node::start_through(Arc::new(slow), disk, 2, "127.0.0.1:0").await;
    leader.meet(&follower);
    let puts = log.puts(Mark::Replica);
    leader.group.add_learner(2, 2).await.unwrap();
    until("it is about to go on from the checkpoint", || log.puts(Mark::Replica) > puts).await;
    let Disk { log, state } = follower.stop().await;
    let health = inspect(&*log, &*state, GroupId { partition: 0, replica: 2 }).unwrap();
    assert_eq!(health.damage, None, "{health}");
    assert!(health.applied.log_id.is_some(), "{health}");
    leader.stop().await;
}
